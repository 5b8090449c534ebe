"""Runs jobs that take one lock under partitions, kills and stopped agents. Only a job without a lease may overlap."""

import argparse
import contextlib
import os
import random
import shutil
import signal
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from clients import call
from cluster import Cluster
from machine import Machine
from main import isolate
from network import CUT, namespace
from servers import Failure, wait
from system import now

# The jobs with their leases. Each ignores SIGTERM, so it keeps its lock for as long as it is allowed to.
JOBS = {"short": "5s", "medium": "8s", "long": "15s", "plain": None}
COMMAND = """exec 9>>"/run/$CRONCLAVE_JOB.lock"
flock -n 9 && lock=free || lock=taken
echo "$lock $CRONCLAVE_FENCING_TOKEN $ROBUSTNESS_NODE" >>"/run/$CRONCLAVE_JOB.starts"
trap '' TERM
[ $lock = free ] && sleep 100"""

# A node has to be silent for longer than a minute before a job without a lease overlaps.
BEYOND_PATIENCE = 75


def starts(job: str) -> list[list[str]]:
    """Returns the state of the lock, the token, the machine and its boot for each start of a job."""
    path = Path(f"/run/{job}.starts")
    return [line.split() for line in path.read_text().splitlines()] if path.exists() else []


def holder(cluster: Cluster, job: str) -> Machine:
    """Returns the machine that has got the lock of a job last."""
    found = wait(f"a run of {job}", lambda: [it for it in starts(job) if it[0] == "free"])
    return cluster.machines[int(found[-1][2])]


@contextlib.contextmanager
def partition(cluster: Cluster, machines: list[Machine]) -> Iterator[None]:
    """Cuts these machines off from all others."""
    others = [it.host for it in cluster.machines if it not in machines]
    pairs = [(it.host, other) for it in machines for other in others]
    cluster.network.links = {link: CUT for pair in pairs for link in (pair, pair[::-1])}
    yield
    cluster.network.links = {}


@contextlib.contextmanager
def stop(_: Cluster, machines: list[Machine]) -> Iterator[None]:
    """Stops the agents, while their supervisors and jobs go on."""
    for machine in machines:
        machine.send(signal.SIGSTOP)
    yield
    for machine in machines:
        machine.send(signal.SIGCONT)


@contextlib.contextmanager
def kill(_: Cluster, machines: list[Machine]) -> Iterator[None]:
    """Kills the agents."""
    for machine in machines:
        machine.stop()
    yield
    for machine in machines:
        machine.start()


@contextlib.contextmanager
def kill_supervisor(cluster: Cluster, machines: list[Machine]) -> Iterator[None]:
    """Kills the agents and their supervisors, but not their jobs."""
    with kill(cluster, machines):
        for process in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                is_there = any((process / "ns/net").samefile(namespace(it.host)) for it in machines)
                if is_there and (process / "cmdline").read_bytes().startswith(b"cronclave-supervisor"):
                    os.kill(int(process.name), signal.SIGKILL)
        yield


def exercise(cluster: Cluster, chance: random.Random, minutes: float) -> None:
    """Aims faults at the holders of the locks, at the leader, and at all servers."""
    for machine in cluster.machines:
        machine.start()
    cluster.recover()
    for name, lease in JOBS.items():
        job = {"name": name, "schedule": "@every 1s", "command": COMMAND, "nodes": 1, "lease": lease}
        job |= {"concurrency": "forbid", "retries": 2, "retry_on": "any"}
        wait(f"the save of {name}", lambda: call(0, "POST", "/v1/jobs", job).status in (200, 201))
    until, fault, seconds = now() + minutes * 60, partition, BEYOND_PATIENCE
    machines = [holder(cluster, "plain")]
    while now() < until:
        print(f"{fault.__name__} {','.join(it.name for it in machines)} for {seconds} s")
        with fault(cluster, machines):
            time.sleep(seconds)
        cluster.recover()
        time.sleep(chance.uniform(0, 3))
        leader, held = cluster.leader(), holder(cluster, chance.choice(list(JOBS)[:-1]))
        machines = chance.choice([[held], [held], [held], [leader], list({held, leader}), cluster.servers])
        fault = chance.choice([partition, partition, stop, kill, kill_supervisor])
        seconds = chance.choice([1, 4, 7, 9, 12, 22])


def judge() -> None:
    """Fails if a job with a lease has overlapped, or the other one has not."""
    failures = []
    for name, lease in JOBS.items():
        taken = sum(it[0] == "taken" for it in starts(name))
        print(f"lease {lease or 'none':5}{len(starts(name)):5} starts, {taken} found the lock taken")
        tokens = [int(it[1]) for it in starts(name)]
        if bool(taken) == bool(lease):
            failures.append(f"{name} has found its lock taken {taken} times")
        if lease and (len(tokens) < 2 or tokens != sorted(set(tokens))):
            failures.append(f"the tokens of {name} do not rise: {tokens}")
    if failures:
        raise Failure("; ".join(failures))


def main() -> int:
    """Returns the exit code: 1 if a promise is broken."""
    parser = argparse.ArgumentParser(prog="run.sh leases", description=__doc__)
    parser.add_argument("--minutes", type=int, default=10, choices=range(3, 121), metavar="3..120")
    parser.add_argument("--seed", type=int, default=random.randrange(10**6), help="chooses the faults")
    options = parser.parse_args()
    isolate(parser, ["CRONCLAVE"])
    directory = Path(tempfile.mkdtemp(prefix="leases-"))
    print(f"leases: seed {options.seed}, logs in {directory}")
    cluster = Cluster(directory, 3, 2)
    try:
        exercise(cluster, random.Random(options.seed), options.minutes)
        judge()
    except Failure as failure:
        print(f"leases: FAILED: {failure}")
        return 1
    finally:
        cluster.close()
    shutil.rmtree(directory)
    print("leases: all is well")
    return 0


if __name__ == "__main__":
    sys.exit(main())
