"""Clock, commands, threads and waiting, for the other modules."""

import glob
import os
import subprocess
import threading
import time
import traceback
from collections.abc import Callable
from typing import Optional, TypeVar

T = TypeVar("T")

# Longest wait for anything, in seconds. It finds a cluster that is stuck, not one that is slow, and
# is enough for a debug build on a busy machine.
PATIENCE = 120


class Failure(Exception):
    """The cluster did not do what the suite waited for."""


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


def wait(what: str, look: Callable[[], Optional[T]]) -> T:
    """Calls `look` until it returns something, and returns that."""
    until = now() + PATIENCE
    while not (found := look()):
        if now() > until:
            raise Failure(f"waited {PATIENCE} s for {what}")
        time.sleep(0.1)
    return found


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
