"""Starts nodes, calls their API and waits for them, for the tests and benchmarks in Python."""

import contextlib
import http.client
import json
import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Collection, Iterator
from typing import Any, Optional, TypeVar

T = TypeVar("T")

# Longest wait for anything, in seconds. It finds a cluster that is stuck, not one that is slow, and
# is enough for a debug build on a busy machine.
PATIENCE = 120

# The last process that was started with each name.
processes: dict[str, "subprocess.Popen[bytes]"] = {}


class Failure(Exception):
    """The cluster did not do what a test waited for."""


def start(name: str, /, *command: str, **variables: str) -> "subprocess.Popen[bytes]":
    """Starts a process with only PATH and these variables. Its output is appended to NAME.log."""
    with open(f"{name}.log", "ab") as log:
        environment = {"PATH": os.environ["PATH"], **variables}
        processes[name] = subprocess.Popen(command, stdout=log, stderr=log, env=environment)
    return processes[name]


def server_arguments(name: str, host: str, voters: Collection[str]) -> list[str]:
    """Returns the arguments of a server that bootstraps a cluster with the servers at these addresses."""
    flags = f"--node-name {name} --data-dir {name} --bind-addr {host} --http-addr {host}:8080"
    joins = [f"--retry-join={voter}" for voter in voters]
    return ["agent", "--server", f"--bootstrap-expect={len(voters)}", *flags.split(), *joins]


@contextlib.contextmanager
def scratch_directory() -> Iterator[None]:
    """Works in a temporary directory. Kills all started processes at the end, also after SIGTERM."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as directory:
        os.chdir(directory)
        try:
            yield
        finally:
            for process in processes.values():
                process.kill()
                process.wait()


def request(
    host: str, path: str, body: Optional[bytes] = None, timeout: float = 5, port: int = 8080
) -> tuple[int, http.client.HTTPMessage, bytes]:
    """Sends a GET, or a POST with a body. Returns status, headers and body. The status is 0 without an answer."""
    with contextlib.closing(http.client.HTTPConnection(host, port, timeout=timeout)) as connection:
        try:
            connection.request("GET" if body is None else "POST", path, body, {"Content-Type": "application/json"})
            answer = connection.getresponse()
            return answer.status, answer.headers, answer.read()
        except (OSError, http.client.HTTPException):
            return 0, http.client.HTTPMessage(), b""


def call(host: str, path: str, body: object = None, timeout: float = 5, port: int = 8080) -> Any:
    """Sends a request with JSON. Returns the JSON answer, or None if the call has failed."""
    status, _, answer = request(host, path, None if body is None else json.dumps(body).encode(), timeout, port)
    return json.loads(answer) if 200 <= status < 300 else None


def wait(what: str, look: Callable[[], Optional[T]], patience: float = PATIENCE, every: float = 0.1) -> T:
    """Calls `look` until it returns something, and returns that."""
    until = time.monotonic() + patience
    while not (found := look()):
        if time.monotonic() > until:
            raise Failure(f"waited {patience} s for {what}")
        time.sleep(every)
    return found


def timed_wait(what: str, holds: Callable[[], object], patience: float = PATIENCE, every: float = 0.1) -> None:
    """Waits until a condition holds, and prints how long that took."""
    begun = time.monotonic()
    wait(what, holds, patience, every)
    print(f"{what}: {time.monotonic() - begun:.2f} s")
