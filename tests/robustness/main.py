"""Runs real nodes under faults, records what clients and jobs see, and has the simulator judge it."""

import argparse
import collections
import contextlib
import os
import random
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import falsify
import faults
from cluster import Cluster
from servers import Failure
from system import library, now, run

# The disks have space for the executions of a run of this length.
MINUTES_MAX = 120

# Seconds that a fault lasts after the first round, with their weights. After a minute, a leader
# gives up the executions of a node that does not answer.
DURATIONS = {0.2: 15, 1: 25, 3: 35, 8: 20, 20: 4, 70: 1}


def read_options():
    """Returns the checked options of the command line, and prepares the namespaces."""
    parser = argparse.ArgumentParser(prog="run.sh", description=__doc__)
    add = parser.add_argument
    add("--minutes", type=float, default=10, help="duration; each fault happens at least once (10)")
    add("--seed", type=int, default=random.randrange(10**6), help="chooses faults and requests")
    add("--servers", type=int, default=3, choices=range(3, 8), help="number of servers (3)")
    add("--agents", type=int, default=1, choices=range(9), help="number of agents (1)")
    add("--rate", type=int, default=10, help="requests a second, 1 to 200 (10)")
    add(
        "--faults",
        nargs="+",
        default=faults.NAMES,
        choices=faults.NAMES,
        metavar="FAULT",
        help=f"some of: {' '.join(faults.NAMES)}",
    )
    add("--keep", type=Path, metavar="DIR", help="a new directory in which the recording stays")
    add("--falsify", action="store_true", help="also judge falsified copies, which have to fail")
    add("--plant", choices=["stale-reads", "no-syncs"], help="break a promise: the run has to fail")
    options = parser.parse_args()
    if not 0 <= options.minutes <= MINUTES_MAX:
        parser.error(f"--minutes is {options.minutes:g}, but must be 0 to {MINUTES_MAX}")
    if not 1 <= options.rate <= 200:
        parser.error(f"--rate is {options.rate}, but must be 1 to 200")
    if options.keep and options.keep.exists():
        parser.error(f"{options.keep} exists: --keep needs a new directory")
    isolate(parser, ["CRONCLAVE", "CRONCLAVE_SIM"])
    return options


def isolate(parser, programs):
    """Hides what nodes would share with this machine. Copies the programs, which a build may replace."""
    if Path("/proc/1/cmdline").read_bytes().split(b"\0")[3:4] != [b"robustness"]:
        parser.error("start this with run.sh, which creates the namespaces")
    for program in programs:
        if not os.access(os.environ[program], os.X_OK):
            parser.error(f"{os.environ[program]} is missing: use `make robustness`, or set {program}")
    for path in ("/run", "/dev/shm", "/sys/fs/cgroup", "/etc/cronclave", "/etc/dkron"):
        if os.path.isdir(path):
            access = "rw" if path in ("/run", "/dev/shm") else "ro"
            run("mount", "-n", "-t", "tmpfs", "-o", access, "tmpfs", path)
    for program in programs:
        os.environ[program] = shutil.copy(os.environ[program], f"/run/{program.lower()}")


def plan(names, chance, until):
    """Yields faults that happen together, and their seconds: first each alone, then at random."""
    for name in chance.sample(names, len(names)):
        yield [name], 1.5
    of_machines = [name for name in names if name in faults.OF_MACHINES]
    while now() < until:
        together = [chance.choice(names)]
        if together[0] in faults.OF_LINKS and of_machines and chance.random() < 0.5:
            together.append(chance.choice(of_machines))
        [seconds] = chance.choices(list(DURATIONS), DURATIONS.values())
        yield together, min(seconds, max(1, until - now()))


def disturb(cluster, chance, names, seconds):
    """Lets faults happen together. Returns how long the cluster needed to recover after them."""
    source = faults.Faults(cluster, chance, cluster.leader())
    active = [getattr(source, name)() for name in names]
    begun = now()
    affected = [next(fault) for fault in active]
    hosts = sorted({machine.host for machines in affected for machine in machines})
    cluster.history.record("disturbed", begun, hosts=hosts, faults=names)
    texts = [f"{name} {','.join(it.name for it in machines)}" for name, machines in zip(names, affected)]
    print(f"{begun - cluster.history.begun:7.1f}  {' and '.join(texts)} for {seconds:.1f} s", end="")
    try:
        writes = cluster.clients.writes
        time.sleep(seconds)
        print(f" (leader {source.leader.name}): {cluster.clients.writes - writes} writes", end="")
        for fault in active:
            next(fault, None)
        healed = now()
        cluster.recover()
        print(f", recovered in {now() - healed:.1f} s", end="")
    finally:
        print()
    cluster.history.record("calm", hosts=hosts)
    return now() - healed


def exercise(cluster, options):
    """Runs the cluster from its founding until it has settled after the last fault."""
    names = options.faults
    if limitation := next(filter(None, (it.disk.limitation for it in cluster.machines)), None):
        skip = Path(__file__).parent.parent / "skip.sh"
        if subprocess.run([skip, "power cuts", f"they need root and loop devices ({limitation})"]).returncode:
            sys.exit(2)
        names = [name for name in names if not name.startswith("power_cut")]
        if not names:
            sys.exit(2)
    cluster.found()
    if options.plant == "stale-reads":
        cluster.clients.read_path += "?stale"
    if options.plant == "no-syncs":
        for machine in cluster.machines:
            machine.preload.append(library("libeatmydata.so*"))
            machine.stop()
            machine.start()
        cluster.recover()
    cluster.clients.start(options.seed, options.rate)
    chance, recoveries = random.Random(options.seed), collections.defaultdict(list)
    for together, seconds in plan(names, chance, now() + options.minutes * 60):
        recovery = disturb(cluster, chance, together, seconds)
        for name in together:
            recoveries[name].append(recovery)
        time.sleep(chance.uniform(0, min(seconds, 5)))
    cluster.settle()
    report(cluster, recoveries)


def report(cluster, recoveries):
    """Prints what has happened. Fails if faults had no effect."""
    print(f"\n{'fault':16}{'times':>6}  seconds to recover: median, longest")
    for name, times in sorted(recoveries.items()):
        print(f"{name:16}{len(times):6}{sorted(times)[len(times) // 2]:8.1f}{max(times):8.1f}")
    output = "".join(it.output.read_text(errors="replace") for it in cluster.machines)
    effects = [
        ("partition", cluster.network.dropped, "packets dropped"),
        ("delay", cluster.network.delayed, "packets delayed"),
        ("power_cut_all", sum(it.disk.losses for it in cluster.machines), "disks lost unsynced data"),
        ("full_disk", output.count("disk is full"), "reports of a full disk"),
    ]
    starts = cluster.history.processes.read_text().count("started ")
    print(f"\n{cluster.clients.requests} requests, {cluster.clients.writes} acknowledged writes, {starts} executions")
    print(", ".join(f"{count} {text}" for _, count, text in effects), end="\n\n")
    for name, count, text in effects:
        if name in recoveries and not count:
            raise Failure(f"the fault {name} had no effect: 0 {text}")


def main():
    """Returns the exit code: 1 if a promise is broken."""
    options = read_options()
    directory = (options.keep or Path(tempfile.mkdtemp(prefix="robustness-"))).absolute()
    directory.mkdir(parents=True, exist_ok=True)
    print(f"robustness: seed {options.seed}, recording in {directory}")
    cluster, failures = Cluster(directory, options.servers, options.agents), []

    @contextlib.contextmanager
    def step():
        try:
            yield
        except Failure as failure:
            failures.append(str(failure))

    with step():
        exercise(cluster, options)
    cluster.close()
    if subprocess.run([os.environ["CRONCLAVE_SIM"], "judge", directory], check=False).returncode:
        failures.append("the checkers reject the history")
    if options.falsify and not failures:
        with step():
            falsify.prove(directory)
    if failures:
        for machine in cluster.machines:
            if machine.data.exists():
                shutil.copytree(machine.data, directory / f"{machine.name}.data")
        print(f"robustness: FAILED: {'; '.join(failures)}. History, logs and data are in {directory}")
        return 1
    if not options.keep:
        shutil.rmtree(directory)
    print("robustness: all is well")
    return 0


if __name__ == "__main__":
    sys.exit(main())
