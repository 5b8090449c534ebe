"""Clock, commands and threads, for the other modules."""

import glob
import os
import subprocess
import threading
import time
import traceback
from collections.abc import Callable


def now() -> float:
    """Returns the seconds since the machine started. Jobs read the same clock in /proc/uptime."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)


def run(*command: object) -> None:
    """Runs a command that has to succeed."""
    words = [str(word) for word in command]
    done = subprocess.run(words, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise OSError(f"{' '.join(words)}: {done.stderr.strip()}")


def library(name: str) -> str:
    """Returns the path of an installed library."""
    return [path for depth in ("", "*/", "*/*/") for path in glob.glob(f"/usr/lib*/{depth}{name}")][0]


def background(work: Callable[..., object], *arguments: object) -> threading.Thread:
    """Starts a thread. An error in it ends the suite, whose recording would be incomplete."""

    def guarded() -> None:
        try:
            work(*arguments)
        except Exception:
            traceback.print_exc()
            os._exit(2)

    thread = threading.Thread(target=guarded, daemon=True)
    thread.start()
    return thread
