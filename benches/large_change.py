#!/usr/bin/env python3
"""Saves many jobs as one change on three servers, and takes it back: first undisturbed, then while the leader is
killed after each part in turn. Fails if a server ever shows some of the jobs.

    benches/large_change.py PROGRAM [JOBS [KILLS]]"""

import contextlib
import json
import pathlib
import subprocess
import sys
import tempfile
import threading
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator

PROGRAM = sys.argv[1]
JOBS = int(sys.argv[2]) if len(sys.argv) > 2 else 100_000
KILLS = int(sys.argv[3]) if len(sys.argv) > 3 else 10
SERVERS = range(3)
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def address(server: int) -> str:
    return f"127.0.52.{server + 1}"


def call(server: int, path: str, body: bytes | None = None, timeout: float = 600) -> tuple[int, dict[str, str], bytes]:
    """Returns status, headers and body. The status is 0 without an answer."""
    try:
        with OPENER.open(f"http://{address(server)}:8080{path}", body, timeout) as answer:
            return answer.status, {key.lower(): value for key, value in answer.headers.items()}, answer.read()
    except urllib.error.HTTPError as error:
        return error.code, {}, error.read()
    except OSError:
        return 0, {}, b""


def look(server: int, query: str = "&stale") -> tuple[int, int] | None:
    """Returns the number of jobs and the index of the log, if the server answers."""
    status, headers, _ = call(server, f"/v1/jobs?_end=1{query}", timeout=30)
    if status != 200:
        return None
    return int(headers["x-total-count"]), int(headers.get("x-cronclave-index", 0))


def wait(what: str, holds: Callable[[], object]) -> None:
    end = time.monotonic() + 180
    while not holds():
        if time.monotonic() > end:
            sys.exit(f"waited in vain for {what}")
        time.sleep(0.005)


def leader() -> int:
    found: list[int] = []

    def is_elected() -> bool:
        found.extend(it for it in SERVERS if call(it, "/v1/isleader")[0] == 200)
        return bool(found)

    wait("a leader", is_elected)
    return found[0]


def count() -> int:
    """Returns the number of jobs on which all servers agree."""
    seen: list[tuple[int, int] | None] = []

    def agree() -> bool:
        seen[:] = [look(server, "") for server in SERVERS]
        return None not in seen and len(set(seen)) == 1

    wait("equal servers", agree)
    return seen[0][0] if seen[0] else -1


@contextlib.contextmanager
def watched() -> Iterator[list[float]]:
    """Reads from all servers meanwhile. Gives the durations of the reads, and ends the program at a partial change."""
    is_over, durations, partial = threading.Event(), [0.0], []

    def watch(server: int) -> None:
        while not is_over.wait(0.05):
            begun = time.monotonic()
            status = call(server, "/v1/timezone?stale", timeout=30)[0]
            durations.extend([time.monotonic() - begun] if status else [])
            seen = look(server)
            partial.extend([seen] if seen and seen[0] not in (0, JOBS) else [])

    threads = [threading.Thread(target=watch, args=(server,), daemon=True) for server in SERVERS]
    for thread in threads:
        thread.start()
    yield durations
    is_over.set()
    for thread in threads:
        thread.join()
    if partial:
        sys.exit(f"a server showed a part of the change: {partial[0]}")


def change(server: int, what: str, body: bytes, expected: int) -> None:
    begun = time.monotonic()
    with watched() as durations:
        status, _, answer = call(server, "/v1/apply", body)
        took = time.monotonic() - begun
    if status != 200 or count() != expected:
        sys.exit(f"{what} has failed with {status}: {answer[-300:]!r}")
    print(f"{what}: {took:.1f} s; the slowest read took {max(durations):.2f} s", flush=True)


def main(data: pathlib.Path, processes: dict[int, "subprocess.Popen[bytes]"]) -> None:
    def start(server: int) -> None:
        name, here = f"s{server}", address(server)
        flags = f"--server --bootstrap-expect 3 --node-name {name} --bind-addr {here} --http-addr {here}:8080"
        joins = [flag for other in SERVERS for flag in ("--retry-join", address(other))]
        with open(data / f"{name}.log", "ab") as log:
            command = [PROGRAM, "agent", *flags.split(), *joins, "--data-dir", str(data / name)]
            processes[server] = subprocess.Popen(command, stdout=log, stderr=log)

    for server in SERVERS:
        start(server)
    job = {"schedule": "0 30 2 1 1 *", "executor": "shell", "executor_config": {"command": "true"}}
    jobs = json.dumps({"jobs": [{"name": f"job-{number}", **job} for number in range(JOBS)]}).encode()
    undo = b'{"undo": "last"}'
    count()
    change(leader(), f"apply of {JOBS} jobs", jobs, JOBS)
    change(leader(), "undo", undo, 0)
    for kill in range(KILLS):
        victim = leader()
        # Every other time, the server that was asked dies with the leader.
        asked, statuses = (victim + kill % 2) % len(SERVERS), []
        _, index = look(victim, "") or (0, 0)
        client = threading.Thread(target=lambda: statuses.append(call(asked, "/v1/apply", jobs)[0]), daemon=True)
        with watched():
            client.start()
            wait("the part", lambda: not client.is_alive() or (look(victim) or (0, 0))[1] > index + kill)
            processes[victim].kill()
            processes[victim].wait()
            client.join()
            start(victim)
            saved = count()
        print(f"leader killed after part {kill + 1}: status {statuses[0] or 'none'}, {saved} jobs", flush=True)
        if saved not in (0, JOBS) or (statuses[0] == 200 and not saved):
            sys.exit("the change is neither whole nor absent, or was acknowledged and is lost")
        if saved:
            change(leader(), "  undo", undo, 0)


running: dict[int, "subprocess.Popen[bytes]"] = {}
with tempfile.TemporaryDirectory() as directory:
    try:
        main(pathlib.Path(directory), running)
    finally:
        for process in running.values():
            process.kill()
            process.wait()
