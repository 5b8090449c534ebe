"""Proves that the judge can fail: each change of a correct history has to be found by its checker."""

import json
import os
import subprocess
import tempfile
from pathlib import Path

from servers import Failure


def _all(events, name, **fields):
    return [it for it in events if it["event"] == name and fields.items() <= it.items()]


def _reads(events):
    return [it for it in _all(events, "answered") if "index" in it]


def stale_read(events):
    """The last read shows what the first one did."""
    first, *_, last = _reads(events)
    last.update(index=first["index"], jobs=first["jobs"])


def wrong_value(events):
    """A read shows a job that nobody saved."""
    _reads(events)[-1]["jobs"][0]["displayname"] = "op-0"


def lost_write(events):
    """An acknowledged write is not in the log."""
    answer = _all(events, "answered", status=201)[0]
    [request] = _all(events, "asked", op=answer["op"])
    events += [request | {"op": 0}, answer | {"op": 0, "job": answer["job"] | {"displayname": "op-0"}}]


def rejected_write(events):
    """A write that is in the log was rejected."""
    _all(events, "answered", status=201)[0].update(status=409, code="conflict")


def second_start(events):
    """An execution starts twice."""
    events.append(_all(events, "started")[0])


def early_start(events):
    """An execution starts long before its scheduled time."""
    _all(events, "started", job="second")[-1]["at"] = 1


def invented_result(events):
    """The processes of a job failed, but its executions are recorded as succeeded."""
    for end in _all(events, "ended", job="second"):
        end["code"] = 1


def missing_execution(events):
    """The execution history of one server lacks an execution."""
    _all(events, "history")[0]["executions"].pop()


FOUND_BY = {
    stale_read: "linearizability",
    wrong_value: "recording",
    lost_write: "durability",
    rejected_write: "durability",
    second_start: "run ledger",
    early_start: "run ledger",
    invented_result: "run ledger",
    missing_execution: "equal histories",
}


def prove(directory):
    """Judges a changed copy of the recording in `directory` for each change."""
    lines = (directory / "history.jsonl").read_text().splitlines()
    with tempfile.TemporaryDirectory() as copy:
        for logs in filter(Path.is_dir, directory.iterdir()):
            Path(copy, logs.name).symlink_to(logs)
        for change, checker in FOUND_BY.items():
            events = [json.loads(line) for line in lines]
            change(events)
            Path(copy, "history.jsonl").write_text("".join(json.dumps(it) + "\n" for it in events))
            command = [os.environ["CRONCLAVE_SIM"], "judge", copy]
            done = subprocess.run(command, capture_output=True, text=True, check=False)
            if done.returncode != 129 or f"VIOLATED {checker}:" not in done.stdout:
                raise Failure(f"`{checker}` does not find this: {change.__doc__}\n{done.stdout}{done.stderr}")
    print(f"all {len(FOUND_BY)} falsified histories were found")
