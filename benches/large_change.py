#!/usr/bin/env python3
"""Saves many jobs as one change on three servers, and takes it back: first undisturbed, then while the leader is
killed after each part in turn. Fails if a server ever shows some of the jobs.

    benches/large_change.py PROGRAM [JOBS [KILLS]]"""

import contextlib
import json
import os
import pathlib
import sys
import threading
import time
from collections.abc import Iterator

sys.dont_write_bytecode = True
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "tests/support"))

from servers import processes, request, scratch_directory, server_arguments, start, wait  # noqa: E402

PROGRAM = os.path.abspath(sys.argv[1])
JOBS = int(sys.argv[2]) if len(sys.argv) > 2 else 100_000
KILLS = int(sys.argv[3]) if len(sys.argv) > 3 else 10
SERVERS = range(3)
HOSTS = [f"127.0.52.{server + 1}" for server in SERVERS]
CALL_SECS, WAIT_SECS = 600, 180


def look(server: int, query: str = "&stale") -> tuple[int, int] | None:
    """Returns the number of jobs and the index of the log, if the server answers."""
    status, headers, _ = request(HOSTS[server], f"/v1/jobs?_end=1{query}", timeout=30)
    if status != 200:
        return None
    return int(headers["x-total-count"]), int(headers.get("x-cronclave-index", 0))


def leader() -> int:
    leaders = lambda: [it for it in SERVERS if request(HOSTS[it], "/v1/isleader")[0] == 200]
    return int(wait("a leader", leaders, WAIT_SECS)[0])


def count() -> int:
    """Returns the number of jobs on which all servers agree."""
    seen: list[tuple[int, int] | None] = []

    def agree() -> bool:
        seen[:] = [look(server, "") for server in SERVERS]
        return None not in seen and len(set(seen)) == 1

    wait("equal servers", agree, WAIT_SECS)
    return seen[0][0] if seen[0] else -1


@contextlib.contextmanager
def watched() -> Iterator[list[float]]:
    """Reads from all servers meanwhile. Gives the durations of the reads, and ends the program at a partial change."""
    is_over, durations, partial = threading.Event(), [0.0], []

    def watch(server: int) -> None:
        while not is_over.wait(0.05):
            begun = time.monotonic()
            status = request(HOSTS[server], "/v1/timezone?stale", timeout=30)[0]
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
        status, _, answer = request(HOSTS[server], "/v1/apply", body, CALL_SECS)
        took = time.monotonic() - begun
    if status != 200 or count() != expected:
        sys.exit(f"{what} has failed with {status}: {answer[-300:]!r}")
    print(f"{what}: {took:.1f} s; the slowest read took {max(durations):.2f} s", flush=True)


def start_server(server: int) -> None:
    start(f"s{server}", PROGRAM, *server_arguments(f"s{server}", HOSTS[server], HOSTS), **os.environ)


def main() -> None:
    for server in SERVERS:
        start_server(server)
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
        apply = lambda: statuses.append(request(HOSTS[asked], "/v1/apply", jobs, CALL_SECS)[0])
        client = threading.Thread(target=apply, daemon=True)
        with watched():
            client.start()
            has_part = lambda: not client.is_alive() or (look(victim) or (0, 0))[1] > index + kill
            wait("the part", has_part, WAIT_SECS, every=0.005)
            processes[f"s{victim}"].kill()
            processes[f"s{victim}"].wait()
            client.join()
            start_server(victim)
            saved = count()
        print(f"leader killed after part {kill + 1}: status {statuses[0] or 'none'}, {saved} jobs", flush=True)
        if saved not in (0, JOBS) or (statuses[0] == 200 and not saved):
            sys.exit("the change is neither whole nor absent, or was acknowledged and is lost")
        if saved:
            change(leader(), "  undo", undo, 0)


with scratch_directory():
    main()
