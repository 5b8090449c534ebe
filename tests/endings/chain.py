"""Work that keeps changing its process ID and session: each process starts the next one, and exits.

It is slow until the file `hurry` appears, shortly before the node has to kill it. That saves processor time.
"""

import fcntl
import os
import signal
import sys
import time

# The descriptor that work.sh has opened. The test holds its lock until the work may end.
RELEASE = 8

SECONDS_MAX, FAST_FORKS_MAX = 300, 2000


def is_released() -> bool:
    try:
        fcntl.flock(RELEASE, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


signal.signal(signal.SIGTERM, signal.SIG_IGN)
until, fast_forks = time.monotonic() + SECONDS_MAX, 0
while time.monotonic() < until and not is_released():
    if os.fork():
        os._exit(0)
    os.setsid()
    is_fast = fast_forks < FAST_FORKS_MAX and os.path.exists(f"{sys.argv[1]}/../hurry")
    fast_forks += is_fast
    time.sleep(0.001 if is_fast else 0.1)
