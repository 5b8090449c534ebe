#!/usr/bin/env python3
"""Compares a rehearsal with reality. Takes four minutes.

Three servers and an agent run 100 jobs. A backup is rehearsed with a power cut of the leader and a stop of the agent,
and then the same is done to the real processes. Both have to name the same late, missed, lost, skipped and repeated runs.
"""

import argparse
import collections
import contextlib
import datetime
import json
import os
import pathlib
import signal
import subprocess
import sys
import tempfile
import time
import urllib.request

NODES = ["s1", "s2", "s3", "db"]
# Jobs are due at multiples of 15 s. Faults and limits stay some seconds away from these, so a busy machine decides
# nothing. Times count from the start of the period.
INTERVAL, PERIOD, LATE_AFTER = 30, 162, 5
DOWN, STOPPED = (21, 111), (36, 96)
# The duration of a job, and its options.
KINDS = [
    (0.1, {}),
    (0.1, {"misfire_grace": "30s"}),
    (0.1, {"misfire": "latest"}),
    (0.1, {"misfire": "none"}),
    (0.1, {"node_wait": "15s"}),
    (0.1, {"concurrency": "forbid"}),
    (10, {}),
    (10, {"retries": 1}),
]
COMPARED = ["late", "missed", "lost", "skipped", "twice"]


def freeze(pid):
    """Stops a process and its descendants, so that none reports the end of another. Returns their ids."""
    found, gone = [], contextlib.suppress(FileNotFoundError, ProcessLookupError)
    with gone:
        os.kill(pid, signal.SIGSTOP)
        found.append(pid)
        for thread in pathlib.Path(f"/proc/{pid}/task").iterdir():
            with gone:
                found += [it for child in (thread / "children").read_text().split() for it in freeze(int(child))]
    return found


class Cluster:
    def __init__(self, binary, network, directory):
        self.binary, self.directory, self.processes = binary, directory, {}
        self.ip = {name: f"{network}.{number}" for number, name in enumerate(NODES, 1)}

    def start(self, name):
        command = [self.binary, "agent", "--node-name", name, "--data-dir", f"{self.directory}/{name}"]
        command += ["--bind-addr", f"{self.ip[name]}:8946", "--http-addr", f"{self.ip[name]}:8080"]
        command += ["--tag", f"host={name}"] + [f"--retry-join={self.ip[it]}:8946" for it in NODES[:3]]
        command += ["--server", "--bootstrap-expect", "3"] if name != "db" else []
        self.processes[name] = subprocess.Popen(command + ["--log-level", "error"])

    def call(self, path, body=None):
        data = body and json.dumps(body).encode()
        request = urllib.request.Request(f"http://{self.ip['s1']}:8080/v1/{path}", data)
        request.add_header("Content-Type", "application/json")
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=30) as answer:
            return answer.read()

    def found(self):
        for name in NODES:
            self.start(name)
        for _ in range(60):
            time.sleep(1)
            try:
                if self.call("jobs") and len(json.loads(self.call("members"))) == len(NODES):
                    return
            except OSError:
                pass
        sys.exit("the cluster has not formed within a minute")

    def cut_power(self, name):
        """Kills a node together with its supervisor and its jobs, which would survive the node alone."""
        process = self.processes[name]
        if process.poll() is None:
            for pid in reversed(freeze(process.pid)):
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
        process.wait()

    def end(self):
        for name in self.processes:
            self.cut_power(name)


def job(number):
    duration, options = KINDS[number // 8 % len(KINDS)]
    return options | {
        "name": f"job-{number:02}",
        "schedule": f"{number // 4 % 2 * 15}/{INTERVAL} * * * * *",
        "tags": {"host": NODES[number % 4]},
        "executor": "shell",
        "executor_config": {"command": f"sleep {duration}"},
    }


def lines(backup, key):
    return [line[key] for line in map(json.loads, backup.splitlines()) if key in line]


def offsets(row, start):
    """Returns the scheduled times of a record that are in the period, in seconds since its start."""
    first, last = (int(datetime.datetime.fromisoformat(row[key]).timestamp()) - start for key in ("due", "due_last"))
    return [due for due in range(first, last + 1, INTERVAL) if 0 <= due < PERIOD]


def rehearsed(binary, backup, start):
    """Returns the lateness of each affected run, by job, scheduled time and kind."""
    command = [binary, "rehearse", "-", "--json", f"--hours={PERIOD / 3600}", f"--late-after={LATE_AFTER}s"]
    command += ["--from", time.strftime("%FT%TZ", time.gmtime(start))]
    command += ["--down=leader@+%ds..+%ds" % DOWN, "--stop=db@+%ds..+%ds" % STOPPED]
    done = subprocess.run(command, input=backup, stdout=subprocess.PIPE, check=False)
    if done.returncode != 1:
        sys.exit(f"the rehearsal has ended with {done.returncode}, and not with 1 for missed runs")
    rows = [row for row in json.loads(done.stdout)["scenarios"][1]["incidents"] if row["kind"] in COMPARED]
    return {(row["job"], due, row["kind"]): row["lateness"] for row in rows for due in offsets(row, start)}


def happened(backup, start):
    """Returns the same from a real execution history."""
    found = {}
    for row in lines(backup, "execution"):
        kinds = [row["outcome"]]
        if (row["lateness"] or 0) > LATE_AFTER:
            kinds.append("late" if row["attempt"] == 1 else "twice")
        for kind in set(kinds) & set(COMPARED):
            found |= {(row["job_name"], due, kind): row["lateness"] for due in offsets(row, start)}
    return found


def play(cluster):
    cluster.found()
    for number in range(100):
        cluster.call("jobs", job(number))
    time.sleep(INTERVAL + 15)
    backup = cluster.call("backup?history")
    start = (int(time.time()) // INTERVAL + 1) * INTERVAL
    expected = rehearsed(cluster.binary, backup, start)
    leader = next(node["name"] for node in lines(backup, "node") if node["leader"])

    def cut_power_of_leader():
        if json.loads(cluster.call("leader"))["Name"] != leader:
            sys.exit("the leader has changed by itself, so this machine is too busy: try again")
        cluster.cut_power(leader)

    def restart(name):
        cluster.processes[name].wait(timeout=1)
        cluster.start(name)

    for at, action in [
        (DOWN[0], cut_power_of_leader),
        (STOPPED[0], lambda: cluster.processes["db"].terminate()),
        (STOPPED[1], lambda: restart("db")),
        (DOWN[1], lambda: restart(leader)),
        (PERIOD, lambda: None),
    ]:
        time.sleep(max(0, start + at - time.time()))
        action()
    return expected, happened(cluster.call("backup?history"), start)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", default="target/debug/cronclave", help="with cronclave-rehearse beside it")
    parser.add_argument("--network", default="127.44.1", help="the first three bytes of the nodes' addresses")
    arguments = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    with tempfile.TemporaryDirectory() as directory:
        cluster = Cluster(arguments.binary, arguments.network, directory)
        try:
            expected, real = play(cluster)
        finally:
            cluster.end()
    same, different = expected.keys() & real.keys(), sorted(expected.keys() ^ real.keys())
    counts = [collections.Counter(kind for _, _, kind in runs) for runs in (expected, real, same)]
    print(f"{'':8}{'rehearsed':>10}{'real':>10}{'both':>10}")
    for kind in COMPARED:
        print(f"{kind:8}" + "".join(f"{count[kind]:10}" for count in counts))
    error = max((abs(expected[run] - real[run]) for run in same if run[2] == "late"), default=0)
    print(f"delays differ by at most {error:.1f} s")
    for run in different:
        print("%s, due after %d s, is %s only in" % run, "reality" if run in real else "the rehearsal")
    return 1 if different or len(counts[2]) < len(COMPARED) else 0


if __name__ == "__main__":
    sys.exit(main())
