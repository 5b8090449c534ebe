"""Runs the cases that share a node and an ending, and judges each by its lock.

The work takes its lock exclusively. The test and the next run only probe it with a shared lock, so they do not disturb
each other. Each probe follows the event that it judges, so a slow test can miss an overlap, but never invents one.
"""

import contextlib
import fcntl
import json
import re
import threading
import time
from pathlib import Path
from typing import Any, Optional, TextIO

from nodes import CHAIN, PROGRAM, WORK, Cluster, kill
from overlaps import is_allowed
from servers import PATIENCE, Failure, request, wait
from table import ENDINGS, LEASE, LOST_AFTER, NODES, SHAPES, TIMEOUT, Case

# Seconds that a busy machine may add to each deadline. The work would live far longer.
SLACK = 20

# Reasons that say that the work has ended, and that it may not have.
CLAIMS_END, DOUBTS_END = "has ended the run|were ended", "may still|still run"

OPEN = ("waiting", "claimed", "running")


class Spoiled(Failure):
    """A run has ended before all were ready, as when a busy machine lets a lease expire."""


def locked(path: Path) -> TextIO:
    """Creates a file, and holds its lock until it is closed."""
    file = path.open("w")
    fcntl.flock(file, fcntl.LOCK_EX)
    return file


class Run:
    """The first execution of a case, and what was seen of it."""

    def __init__(self, case: Case, folder: Path) -> None:
        self.case, self.folder, self.job = case, folder, folder.name
        self.id = ""
        # Its record when it was first seen to have ended, and whether the lock was held after that.
        self.record: Optional[dict[str, Any]] = None
        self.has_outlived_record = False
        # Whether the work was still there when the test released it.
        self.has_survived = False
        folder.mkdir()
        folder.chmod(0o777)
        (folder / "lock").touch()

    def __str__(self) -> str:
        work = "overlapped" if self.has_overlapped() else "was waited for" if self.has_survived else "was ended"
        history = f"{self.record['outcome']}: {self.record['reason']}" if self.record else "active"
        return f"{self.case}: the work {work} ({history})"

    def definition(self, timeout: int) -> dict[str, object]:
        """Returns the job. Its first execution starts the work, and later ones probe the lock."""
        folder, root = self.folder, "" if NODES[self.case.node].is_root else "sudo -n"
        work = SHAPES[self.case.shape].format(work=f"{WORK} {folder}", root=root, chain=CHAIN)
        work = f"{{ {work}; }} &" if self.case.ending == "success" else f"{work};"
        command = f"""if [ -e {folder}/first ]; then
            flock --shared --nonblock {folder}/lock true && lock=free || lock=taken; echo $lock > {folder}/next
        else
            : > {folder}/first; {work} flock --shared --timeout 300 {folder}/../exit true
        fi"""
        job: dict[str, object] = {"name": self.job, "schedule": "@manually", "command": command}
        job |= {"nodes": 1, "prefer": {"tested": "yes"}, "concurrency": "queue"}
        job |= {"retries": 1, "retry_on": "other", "retry_backoff": "1ms"}
        job |= {"lease": f"{LEASE}s"} if self.case.has_lease else {}
        return job | ({"timeout": f"{timeout}s"} if self.case.ending == "timeout" else {})

    def note(self, name: str) -> str:
        """Returns what an execution has written to this file."""
        path = self.folder / name
        return path.read_text().strip() if path.exists() else ""

    def is_held(self) -> bool:
        with open(self.folder / "lock") as file:
            try:
                fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
            except BlockingIOError:
                return True
        return False

    def is_over(self) -> bool:
        return self.record is not None and bool(self.note("next"))

    def has_overlapped(self) -> bool:
        return self.has_outlived_record or self.note("next") == "taken"

    def faults(self) -> list[str]:
        """Returns the promises that were broken."""
        case, ending, found = self.case, ENDINGS[self.case.ending], []
        if not is_allowed(case):
            if self.note("next") == "taken":
                found.append("the next run found the lock taken")
            if self.has_outlived_record:
                found.append("it was recorded as ended while the lock was held")
            if self.has_survived and case.may_be_killed():
                found.append("the work was not ended")
        if self.record is None:
            return [*found, "it is still active although the work has ended"]
        if not self.note("next"):
            found.append("no run has followed it")
        outcome, reason = self.record["outcome"], self.record["reason"]
        if (self.has_outlived_record or self.has_survived) and re.search(CLAIMS_END, reason):
            found.append("the reason claims an end")
        if not self.has_outlived_record:
            if not re.fullmatch(ending.outcome, outcome) or not re.search(ending.reason, reason):
                found.append("the history has another cause")
            elif ending.is_reported and re.search(DOUBTS_END, reason):
                found.append("the reason doubts an end that the node has seen")
        return [*found[:-1], f"{found[-1]} ({outcome}: {reason})"] if found else []


class Trial:
    """One cluster, whose runs all end in the same way. `patience` multiplies the timeout of the jobs."""

    def __init__(self, cluster: Cluster, cases: list[Case], patience: int) -> None:
        self.cluster, self.timeout = cluster, TIMEOUT * patience
        self.runs = [Run(case, cluster.folder / f"job{n}") for n, case in enumerate(cases)]
        self.ending = self.runs[0].case.ending
        # The first lock keeps the commands from exiting, and the second one their work.
        self.exit, self.release = locked(cluster.folder / "exit"), locked(cluster.folder / "release")
        self.index = ""

    def perform(self) -> None:
        with contextlib.closing(self.cluster), self.exit, self.release:
            self.cluster.start()
            started = self._start_runs()
            self._check_cgroups()
            delay = ENDINGS[self.ending].delay
            if self.ending == "timeout":
                delay = started + self.timeout - time.monotonic()
            # The last renewal of a lease can be a second old.
            hurry = threading.Timer(delay - 1.5, (self.cluster.folder / "hurry").touch)
            hurry.start()
            try:
                self._end()
                self._watch(time.monotonic() + delay)
            finally:
                hurry.cancel()

    def _start_runs(self) -> float:
        """Waits until each run holds its lock. Returns the time at which the first one was started."""
        cluster = self.cluster
        jobs = [it.definition(self.timeout) for it in self.runs]
        wait("the jobs to be saved", lambda: cluster.call("/v1/restore?strict", jobs), every=0.3)
        started = time.monotonic()
        for run in self.runs:
            status, headers, text = request(cluster.api, f"/v1/jobs/{run.job}/run", b"", timeout=30)
            if status not in (200, 202):
                raise Failure(f"{run.case}: the start has failed: {status} {text!r}")
            run.id = headers["X-Cronclave-Run"]

        def is_ready() -> bool:
            active = self._look()
            for run in self.runs:
                if run.record:
                    raise Spoiled(f"{run.case}: it has ended early: {run.record['reason']} {run.record['output']}")
                if active.get(run.id) == "server":
                    raise Spoiled(f"{run.case}: it has started on the server")
            return all(it.note("held") and it.is_held() for it in self.runs)

        wait("the work to take its locks", is_ready)
        if self.ending in ("success", "cancel"):
            # These have no retry, so a second run waits in the queue.
            for run in self.runs:
                cluster.post(f"/v1/jobs/{run.job}/run", {})
        return started

    def _check_cgroups(self) -> None:
        """Fails if the login of `su -` has not changed the cgroup, which would make that shape too easy."""
        for run in self.runs:
            if run.case.shape == "su -" and run.note("cgroup").endswith("/session") != self.cluster.kind.has_cgroups:
                raise Failure(f"{run.case}: the work is in the cgroup {run.note('cgroup')}")

    def _end(self) -> None:
        cluster = self.cluster
        match self.ending:
            case "success":
                self.exit.close()
            case "timeout":
                pass
            case "cancel":
                for run in self.runs:
                    cluster.post(f"/v1/jobs/{run.job}/executions/{run.id}/cancel", {})
            case "drain":
                cluster.agent.terminate()
            case "no quorum":
                cluster.server.kill()
                cluster.server.wait()
                until = time.monotonic() + LEASE + SLACK
                while time.monotonic() < until and any(it.is_held() and it.case.may_be_killed() for it in self.runs):
                    time.sleep(0.2)
                for run in self.runs:
                    run.has_survived = run.is_held()
                time.sleep(max(0, until - SLACK - time.monotonic()))
                cluster.start_server()
            case "cut off":
                cluster.cut_off()
            case "agent killed":
                kill([cluster.agent.pid])
            case "supervisor killed":
                kill(cluster.supervisors())
            case "both killed":
                kill([cluster.agent.pid, *cluster.supervisors()])
            case "killed by name":
                kill(cluster.named(PROGRAM.name))
            case "all killed":
                kill(cluster.processes(lambda it: (it / "exe").samefile(PROGRAM)))
            case _:
                raise NotImplementedError(self.ending)

    def _watch(self, deadline: float) -> None:
        """Follows the runs to their ends. `deadline` is the time at which the node has to kill their work."""
        # A run whose work cannot be killed has to stay active for longer than a lease could keep it so.
        patient_until = deadline + LOST_AFTER + 2

        def is_settled(run: Run) -> bool:
            if run.is_over():
                return is_allowed(run.case) or not run.is_held()
            return (
                not run.case.may_be_killed() and ENDINGS[self.ending].is_reported and time.monotonic() > patient_until
            )

        while time.monotonic() < deadline + LOST_AFTER + SLACK and not all(map(is_settled, self.runs)):
            self._look()
        for run in self.runs:
            run.has_survived |= run.is_held()
        self.release.close()
        if self.ending == "drain" and not all(it.record for it in self.runs):
            # A node stops without the work that it cannot kill. Only its next start can report the end of that.
            self.cluster.agent.wait(PATIENCE)
            self.cluster.start_agent()
        until = time.monotonic() + PATIENCE
        while time.monotonic() < until and not all(it.is_over() for it in self.runs):
            self._look()

    def _look(self) -> dict[str, str]:
        """Waits a moment for a change, and judges the runs that have ended. Returns the nodes of the active ones."""
        query = f"&index={self.index}&wait=500ms" if self.index else ""
        status, headers, text = request(self.cluster.api, f"/v1/busy?waiting{query}", timeout=30)
        if status != 200:
            time.sleep(0.2)
            return {}
        self.index = headers["X-Cronclave-Index"]
        active = {it["id"]: it["node_name"] for it in json.loads(text) if it["outcome"] in OPEN}
        ended = [(it, it.is_held()) for it in self.runs if it.record is None and it.id not in active]
        for run, is_held in ended:
            run.has_outlived_record |= is_held
            record = self.cluster.call(f"/v1/jobs/{run.job}/executions/{run.id}")
            if record and record["outcome"] not in OPEN:
                run.record = record
        return active
