#!/usr/bin/env python3
"""Measures how a new server catches up with three others over slow links, and prints a Markdown table.

Each server has a network namespace and a link of its own, with an MTU of 9,000 and a queue of 50 ms. So the data for
the new server shares the leader's link with heartbeats and writes. The data is random, and takes about nine seconds at
the link's rate. It is saved once for each program and rate, and each case starts from a copy. A plain TCP transfer of
the same size is the reference.

The time runs from the start of the new server until it has applied all that was committed before. The necessary bytes
are the saved data. The bytes on the link are all IP packets from other servers to the new one, until the link is quiet.
Elections are counted as terms. On Cronclave, a job runs each second meanwhile.

Needs root, /dev/net/tun, iproute2 and util-linux. Each case has its own namespaces for network, mounts and processes,
so no packet leaves them and no process is left. Exits with 1 if a case has no result.
"""

import abc
import argparse
import base64
import contextlib
import datetime
import itertools
import json
import math
import os
import shutil
import signal
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

sys.dont_write_bytecode = True
sys.path[:0] = [str(Path(__file__).resolve().parents[1] / "tests" / it) for it in ("robustness", "support")]

from network import CLIENTS, Link, Network, address, namespace  # noqa: E402
from servers import Failure, call, start, wait  # noqa: E402
from system import background, now, run  # noqa: E402

VOTERS, NEW = range(3), 3
HOSTS = [*VOTERS, NEW]
TRANSFER_SECS = 9
VALUE_LEN = 100_000
# Time for the servers to adapt their timeouts to the slow links.
SETTLE_SECS = 3
# Time that a case may take in addition to the catch-up.
SETUP_SECS_MAX = 150
# The aims. A job is on time if it starts before its next scheduled time.
SHARE_MIN, BYTES_FACTOR_MAX, DELAY_SECS_MAX = 0.7, 1.2, 1.0
COLUMNS = [
    "link",
    "from",
    "program",
    "necessary",
    "time (until first data)",
    "share of the link's rate",
    "bytes / necessary",
    "elections",
    "start delay, p50 / max",
    "missed aims",
]


class Case(NamedTuple):
    """One row of the table. `kind` is "cronclave", "etcd" or "tcp".

    `source` is "log" or "snapshot". It is empty for plain TCP, and for the step that only saves the data.
    """

    mbits: int
    round_trip_ms: int
    source: str
    name: str
    kind: str
    program: str
    timeout: int

    @property
    def bytes_per_sec(self) -> int:
        return self.mbits * 125_000

    @property
    def size(self) -> int:
        return self.bytes_per_sec * TRANSFER_SECS // VALUE_LEN * VALUE_LEN


class Transfer(NamedTuple):
    """Measurements of a transfer. `secs` is None if it did not finish, and `first_secs` if it did not begin."""

    carried: int
    secs: float | None
    first_secs: float | None


def random_base64(count: int) -> str:
    return base64.b64encode(os.urandom(count)).decode()


def in_parallel(work: Callable[[int], object], numbers: range, threads: int) -> None:
    with ThreadPoolExecutor(threads) as pool:
        list(pool.map(work, numbers))


class Status(NamedTuple):
    """Raft state of one server."""

    is_leader: bool
    term: int
    applied: int


class Cluster(abc.ABC):
    """Three voters and the new server. None of the processes is stopped here: they end with their namespace."""

    def __init__(self, case: Case, logs: Path) -> None:
        self.case, self.logs = case, logs
        self.processes: dict[int, subprocess.Popen[bytes]] = {}

    @abc.abstractmethod
    def arguments(self, host: int) -> list[str]:
        """Returns the arguments of a server. The new one must not create a snapshot of its own."""

    @abc.abstractmethod
    def status(self, host: int) -> Status | None:
        """Returns the state of a server, if it answers."""

    @abc.abstractmethod
    def save_value(self, host: int, name: str, length: int) -> None:
        """Saves random data through a server."""

    @abc.abstractmethod
    def prepare_join(self) -> None:
        """Makes the last writes before the new server starts."""

    @abc.abstractmethod
    def has_snapshot(self, host: int) -> bool:
        """Returns whether a server has a snapshot on its disk."""

    def start_delays(self, seconds: range) -> list[float]:
        """Returns the delay of the job for each scheduled time, infinite if it did not start. Empty without jobs."""
        return []

    def start(self, host: int) -> None:
        command = ["nsenter", f"--net={namespace(host)}", self.case.program, *self.arguments(host)]
        self.processes[host] = start(str(self.logs / f"n{host + 1}"), *command)

    def checked_status(self, host: int) -> Status | None:
        """Returns the state of a server, and fails if any server has exited."""
        for each, process in self.processes.items():
            if process.poll() is not None:
                last = (self.logs / f"n{each + 1}.log").read_text(errors="replace").splitlines()[-1:]
                raise Failure(f"n{each + 1} exited with {process.returncode}: {''.join(last)}")
        return self.status(host)

    def leader(self) -> tuple[int, Status]:
        def find() -> tuple[int, Status] | None:
            found = ((host, self.checked_status(host)) for host in self.processes)
            return next(((host, status) for host, status in found if status and status.is_leader), None)

        return wait("a leader", find)

    def start_voters(self) -> int:
        """Starts the voters, and returns the leader."""
        for host in VOTERS:
            self.start(host)
        return self.leader()[0]

    def wait_for_voters(self) -> None:
        index = self.leader()[1].applied
        wait("all voters to have the data", lambda: all(self.has_applied(host, index) for host in VOTERS))

    def has_applied(self, host: int, index: int) -> bool:
        status = self.checked_status(host)
        return status is not None and status.applied >= index


class Cronclave(Cluster):
    def arguments(self, host: int) -> list[str]:
        flags = f"agent --server --node-name n{host + 1} --data-dir n{host + 1} --bind-addr {address(host)}"
        flags += f" --http-addr {address(host)}:8080 --http-open --retry-interval 1s"
        flags += "".join(f" --retry-join {address(voter)}" for voter in VOTERS)
        if host != NEW:
            flags += f" --bootstrap-expect {len(VOTERS)}"
        if host != NEW and self.case.source == "snapshot":
            flags += f" --snapshot-after {self.case.size * 9 // 10 // 1024}KiB --log-keep-size 0 --log-keep-entries 0"
        else:
            flags += " --snapshot-after 4GiB"
        return [*flags.split(), "--log-max-size", "8GiB"]

    def status(self, host: int) -> Status | None:
        if not (answer := call(address(host), "/v1", timeout=2)):
            return None
        raft = answer["raft"]
        return Status(raft["leader"] == f"n{host + 1}", int(raft["term"]), int(raft["applied_index"] or 0))

    def save(self, host: int, name: str, schedule: str, **more: object) -> None:
        job = {"name": name, "schedule": schedule, "executor": "shell", "executor_config": {"command": "true"}, **more}
        wait(f"the job {name} to be saved", lambda: call(address(host), "/v1/jobs", job, timeout=10))

    def save_value(self, host: int, name: str, length: int) -> None:
        # A job holds only text. Servers do not compress it.
        self.save(host, name, "@manually", metadata={"text": random_base64(length * 3 // 4)})

    def prepare_join(self) -> None:
        self.save(self.leader()[0], "tick", "* * * * * *", tags={"server": "true:1"})

    def has_snapshot(self, host: int) -> bool:
        return any(Path(f"n{host + 1}/snapshots").glob("*.snap"))

    def start_delays(self, seconds: range) -> list[float]:
        def timestamp(text: str) -> float:
            return datetime.datetime.fromisoformat(text).timestamp()

        delays = dict.fromkeys(seconds, math.inf)
        until = now() + 5
        while math.inf in delays.values() and now() < until:
            path = "/v1/jobs/tick/executions?_end=1000"
            for execution in wait("the executions", lambda: call(address(self.leader()[0]), path, timeout=10)):
                due = int(timestamp(execution["due"]))
                if due in delays and execution["outcome"] == "succeeded":
                    delays[due] = timestamp(execution["started_at"]) - due
            time.sleep(0.2)
        return list(delays.values())


class Etcd(Cluster):
    # etcd keeps 5,000 entries before a snapshot, so only a later snapshot drops the start of the log.
    SNAPSHOT_ENTRIES = 5_010

    def arguments(self, host: int) -> list[str]:
        members = ",".join(f"n{it + 1}=http://{address(it)}:2380" for it in (HOSTS if host == NEW else VOTERS))
        clients, peers = f"http://{address(host)}:2379", f"http://{address(host)}:2380"
        entries = self.SNAPSHOT_ENTRIES if host != NEW and self.case.source == "snapshot" else 100_000
        flags = f"--name n{host + 1} --data-dir n{host + 1} --snapshot-count {entries} --strict-reconfig-check=false"
        flags += f" --listen-client-urls {clients} --advertise-client-urls {clients}"
        flags += f" --listen-peer-urls {peers} --initial-advertise-peer-urls {peers}"
        flags += f" --initial-cluster {members} --initial-cluster-state {'existing' if host == NEW else 'new'}"
        return flags.split()

    def status(self, host: int) -> Status | None:
        if not (answer := call(address(host), "/v3/maintenance/status", {}, timeout=2, port=2379)):
            return None
        is_leader = answer.get("leader") == answer["header"]["member_id"]
        return Status(is_leader, int(answer.get("raftTerm", 0)), int(answer.get("raftAppliedIndex", 0)))

    def save_value(self, host: int, name: str, length: int) -> None:
        body = {"key": base64.b64encode(name.encode()).decode(), "value": random_base64(length)}
        wait(f"the key {name} to be saved", lambda: call(address(host), "/v3/kv/put", body, timeout=10, port=2379))

    def prepare_join(self) -> None:
        leader, _ = self.leader()
        if self.case.source == "snapshot":
            padding = range(self.case.size // VALUE_LEN, self.SNAPSHOT_ENTRIES + 1)
            in_parallel(lambda _: self.save_value(leader, "padding", 1), padding, 32)
        learner = {"peerURLs": [f"http://{address(NEW)}:2380"], "isLearner": True}
        if not call(address(self.leader()[0]), "/v3/cluster/member/add", learner, timeout=10, port=2379):
            raise Failure("etcd did not add the learner")

    def has_snapshot(self, host: int) -> bool:
        return any(Path(f"n{host + 1}/member/snap").glob("*.snap"))


def slow_down(network: Network, case: Case) -> None:
    """Limits the rate at which each server sends, and delays the packets between servers."""
    burst = max(case.bytes_per_sec // 200, 20_000)
    for host in HOSTS:
        name = f"n{host + 1}"
        run(*f"tc -n {name} qdisc add dev {name} root tbf rate {case.mbits}mbit burst {burst} latency 50ms".split())
    network.links = dict.fromkeys(itertools.permutations(HOSTS, 2), Link(delay=case.round_trip_ms / 2000))


def watch(network: Network, case: Case, is_done: Callable[[], bool]) -> Transfer:
    """Measures a transfer to the new server that has just been started."""

    def carried() -> int:
        return sum(network.carried[voter, NEW] for voter in VOTERS)

    def note_first_data() -> None:
        while carried() < VALUE_LEN and now() < begun + case.timeout:
            time.sleep(0.05)
        if carried() >= VALUE_LEN:
            first_data.append(now() - begun)

    begun = now()
    first_data: list[float] = []
    background(note_first_data)
    while not is_done():
        if now() > begun + case.timeout:
            return Transfer(carried(), None, min(first_data, default=None))
        time.sleep(0.1)
    secs = now() - begun
    # Duplicates can still be on their way.
    for _ in range(20):
        before = carried()
        time.sleep(0.5)
        if carried() - before < case.bytes_per_sec / 20:
            break
    return Transfer(carried(), secs, min(first_data, default=None))


def transfer_cells(case: Case, transfer: Transfer) -> tuple[list[str], list[str]]:
    """Returns the cells about a transfer, and the aims that it missed."""
    factor = transfer.carried / case.size
    first = "none" if transfer.first_secs is None else f"{transfer.first_secs:.1f} s"
    if transfer.secs is None:
        share, time_cells = 0.0, [f"not finished in {case.timeout} s ({first})", ""]
    else:
        share = case.size / transfer.secs / case.bytes_per_sec
        time_cells = [f"{transfer.secs:.1f} s ({first})", f"{share * 100:.0f} %"]
    missed = ["rate"] * (share < SHARE_MIN) + ["bytes"] * (factor > BYTES_FACTOR_MAX)
    return [f"{case.size / 1e6:.1f} MB", *time_cells, f"{factor:.2f}"], missed


def socket_of(host: int) -> socket.socket:
    """Returns a TCP socket in the network namespace of a host."""
    ours, theirs = socket.socketpair()
    with ours, theirs:
        script = "import socket; it = socket.socket(); socket.send_fds(socket.socket(fileno=0), [b'.'], [it.fileno()])"
        command = ["nsenter", f"--net={namespace(host)}", sys.executable, "-c", script]
        subprocess.run(command, stdin=theirs.fileno(), check=True)
        return socket.socket(fileno=socket.recv_fds(ours, 1, 1)[1][0])


def measure_tcp(network: Network, case: Case) -> list[str]:
    def send() -> None:
        with listener.accept()[0] as connection:
            connection.sendall(bytes(case.size))

    def receive() -> None:
        receiver.connect(listener.getsockname())
        while receiver.recv(1 << 18, socket.MSG_WAITALL):
            pass

    slow_down(network, case)
    listener, receiver = socket_of(VOTERS[0]), socket_of(NEW)
    listener.bind((address(VOTERS[0]), 0))
    listener.listen()
    background(send)
    receiving = background(receive)
    cells, missed = transfer_cells(case, watch(network, case, lambda: not receiving.is_alive()))
    return [*cells, "", "", ", ".join(missed)]


def fill(case: Case, cluster: Cluster) -> None:
    leader = cluster.start_voters()
    in_parallel(
        lambda number: cluster.save_value(leader, f"data-{number}", VALUE_LEN), range(case.size // VALUE_LEN), 4
    )
    cluster.wait_for_voters()


def measure_cluster(network: Network, case: Case, cluster: Cluster) -> list[str]:
    cluster.start_voters()
    cluster.prepare_join()
    cluster.wait_for_voters()
    if case.source == "snapshot":
        wait("the snapshots", lambda: all(cluster.has_snapshot(host) for host in VOTERS))
    slow_down(network, case)
    time.sleep(SETTLE_SECS)

    _, before = cluster.leader()
    begun = time.time()
    cluster.start(NEW)
    transfer = watch(network, case, lambda: cluster.has_applied(NEW, before.applied))
    delays = cluster.start_delays(range(math.ceil(begun), math.ceil(time.time())))
    elections = cluster.leader()[1].term - before.term
    if transfer.secs is not None and cluster.has_snapshot(NEW) != (case.source == "snapshot"):
        raise Failure(f"the new server did not catch up from the {case.source}")

    cells, missed = transfer_cells(case, transfer)
    missed += ["elections"] * (elections > 0) + ["jobs"] * any(delay >= DELAY_SECS_MAX for delay in delays)
    started = [delay * 1000 for delay in delays if delay != math.inf]
    jobs = [f"{statistics.median(started):.0f} / {max(started):.0f} ms"] if started else []
    if len(started) < len(delays):
        jobs.append(f"{len(delays) - len(started)} of {len(delays)} did not run")
    return [*cells, str(elections), ", ".join(jobs), ", ".join(missed)]


def measure(case: Case, logs: Path) -> None:
    """Prints the cells of a case as JSON, or saves the data. Runs as the first process of new namespaces."""
    if os.getpid() != 1:
        sys.exit("a case runs only in its own namespaces")
    run("mount", "-t", "tmpfs", "none", "/run")
    # The router's thread inherits a high priority, so that other load adds little delay to packets.
    priority = os.getpriority(os.PRIO_PROCESS, 0)
    with contextlib.suppress(PermissionError):
        os.setpriority(os.PRIO_PROCESS, 0, -10)
    network = Network(len(HOSTS))
    os.setpriority(os.PRIO_PROCESS, 0, priority)
    sys.setswitchinterval(0.0005)
    # The voters are filled at full speed, which overflows the default queue of a TUN device.
    for host in [*HOSTS, CLIENTS]:
        name = f"n{host + 1}"
        run("ip", *([] if host == CLIENTS else ["-n", name]), "link", "set", name, "txqueuelen", 5000)
    cluster = (Etcd if case.kind == "etcd" else Cronclave)(case, logs)
    try:
        if case.kind == "tcp":
            print(json.dumps(measure_tcp(network, case)))
        elif case.source:
            print(json.dumps(measure_cluster(network, case, cluster)))
        else:
            fill(case, cluster)
    except Failure as failure:
        sys.exit(str(failure))


def isolated(case: Case, directory: Path, logs: Path | None) -> str:
    """Runs `measure` in new namespaces, and returns its output."""
    if logs:
        logs = logs.resolve() / f"{case.mbits}-{case.round_trip_ms}-{case.source}-{case.name}".replace("/", "-")
        logs.mkdir(parents=True, exist_ok=True)
    command = "unshare --net --mount --pid --mount-proc --kill-child".split()
    command += [sys.executable, os.path.abspath(__file__), "--case", json.dumps(case), str(logs or directory)]
    pipe, limit = subprocess.PIPE, case.timeout + SETUP_SECS_MAX
    with subprocess.Popen(command, cwd=directory, stdin=subprocess.DEVNULL, stdout=pipe, stderr=pipe) as process:
        try:
            output, errors = (it.decode(errors="replace") for it in process.communicate(timeout=limit))
        except subprocess.TimeoutExpired:
            raise Failure(f"stopped after {limit} s") from None
        finally:
            if process.poll() is None:
                process.kill()
                # The servers must be gone before their directory is deleted.
                time.sleep(1)
    if process.returncode != 0:
        print(errors, end="", file=sys.stderr)
        raise Failure("".join(errors.splitlines()[-1:]) or f"exit code {process.returncode}")
    return output


def copy_synced(source: str, target: str) -> None:
    """Copies a file and syncs it, so that the disk is idle during the measurement."""
    shutil.copy(source, target)
    with open(target, "rb") as file:
        os.fsync(file.fileno())


def run_case(case: Case, work: Path, logs: Path | None) -> list[str]:
    """Returns the cells of a case. `work` keeps the data directories of the voters for later cases."""
    filled = work / f"{case.mbits}-{case.program.replace('/', '-')}"
    with tempfile.TemporaryDirectory(dir=work) as name:
        directory = Path(name) / "case"
        directory.mkdir()
        if case.source:
            if not filled.exists():
                isolated(case._replace(source=""), directory, logs)
                directory.rename(filled)
            shutil.copytree(filled, directory, copy_function=copy_synced, dirs_exist_ok=True)
        return list(json.loads(isolated(case, directory, logs)))


def positive(text: str) -> int:
    if int(text) < 1:
        raise ValueError(text)
    return int(text)


def parse_options() -> tuple[list[Case], Path | None]:
    """Returns the cases, and the directory for logs."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("--program", action="append", default=[], metavar="NAME=PATH", help="a build of Cronclave; repeatable")
    etcd_help = "also measure etcd 3.4 or later (default: from PATH); `make bench-peers` builds target/peers/etcd"
    add("--etcd", nargs="?", const="etcd", metavar="PATH", help=etcd_help)
    add("--rates", nargs="+", type=positive, default=[20, 100], metavar="MBITS", help="up to 200 (default: 20 100)")
    add("--round-trips", nargs="+", type=positive, default=[1, 100], metavar="MS", help="(default: 1 100)")
    add("--sources", nargs="+", choices=["log", "snapshot"], default=["log", "snapshot"], help="(default: both)")
    add("--timeout", type=positive, default=40, metavar="SECS", help="longest time for a catch-up (default: 40)")
    add("--no-reference", action="store_true", help="leave out the plain TCP transfers")
    add("--logs", type=Path, metavar="DIR", help="keep the output of the servers in this directory")
    options = parser.parse_args()

    def find(program: str, remedy: str) -> str:
        return os.path.abspath(shutil.which(program) or parser.error(f"cannot find the program {program}: {remedy}"))

    programs = []
    for text in options.program:
        name, _, path = text.partition("=")
        if not name or not path:
            parser.error(f"--program {text} has no name or no path: write NAME=PATH")
        programs.append((name, "cronclave", find(path, "check the path")))
    if options.etcd:
        path = find(options.etcd, "install it, or run `make bench-peers` and give --etcd target/peers/etcd")
        version = subprocess.run([path, "--version"], capture_output=True, text=True, check=True).stdout.split()[2]
        programs.append((f"etcd {version}", "etcd", path))
    if max(options.rates) > 200:
        parser.error(f"--rates {max(options.rates)} is more than the router sustains: use at most 200")
    if os.geteuid() != 0:
        parser.error("network namespaces need root: use sudo")
    for tool, package in [("ip", "iproute2"), ("tc", "iproute2"), ("unshare", "util-linux"), ("nsenter", "util-linux")]:
        find(tool, f"install {package}")

    rows = [] if options.no_reference else [("", "plain TCP", "tcp", "")]
    rows += [(source, *program) for source in options.sources for program in programs]
    links = itertools.product(options.rates, options.round_trips)
    return [Case(mbits, ms, *row, options.timeout) for mbits, ms in links for row in rows], options.logs


def print_row(cells: list[str]) -> None:
    print("|", " | ".join(cells), "|", flush=True)


def main() -> int:
    if sys.argv[1:2] == ["--case"]:
        measure(Case(*json.loads(sys.argv[2])), Path(sys.argv[3]))
        return 0
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    cases, logs = parse_options()
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda *_: sys.exit(1))
    congestion_control = Path("/proc/sys/net/ipv4/tcp_congestion_control").read_text().strip()
    print(
        f"Aims: at least {SHARE_MIN * 100:.0f} % of the link's rate, at most {BYTES_FACTOR_MAX} times the necessary "
        f"bytes, no election, and jobs that start within {DELAY_SECS_MAX:.0f} s. TCP uses {congestion_control}.\n"
    )
    print_row(COLUMNS)
    print("|---" * len(COLUMNS) + "|")
    exit_code = 0
    with tempfile.TemporaryDirectory(prefix="catch-up-") as work:
        for case in cases:
            cells = [f"{case.mbits} Mbit/s, {case.round_trip_ms} ms", case.source, case.name]
            try:
                cells += run_case(case, Path(work), logs)
            except Failure as failure:
                cells += [""] * (len(COLUMNS) - len(cells) - 1) + [f"no result: {failure}"]
                exit_code = 1
            print_row(cells)
    return exit_code


if __name__ == "__main__":
    sys.exit(main())
