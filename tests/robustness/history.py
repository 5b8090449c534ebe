"""The recorded history: a line of JSON for each event. sim/src/recording/events.rs reads it."""

import json
import threading
import time

from system import now


class History:
    """Events with the microseconds since the start of the run."""

    def __init__(self, directory, machines):
        self.file = open(directory / "history.jsonl", "w", buffering=1, encoding="utf-8")
        self.processes = directory / "processes"
        self.processes.touch()
        self.lock = threading.Lock()
        self.begun = now()
        self.record("begin", at=self.begun, wall=time.time_ns() // 1000, machines=machines)

    def record(self, event, at=None, **fields):
        """Adds an event that happens now, or at `at`."""
        with self.lock:
            micros = round(((at or now()) - self.begun) * 1e6)
            self.file.write(json.dumps({"at": micros, "event": event, **fields}) + "\n")

    def close(self):
        """Adds the starts and ends that the processes of jobs have reported."""
        for line in self.processes.read_text().splitlines():
            event, uptime, host, boot, execution, job, due, attempt, op, code = line.split()
            numbers = {"host": host, "boot": boot, "attempt": attempt, "op": op, "code": code}
            numbers = {name: int(text) for name, text in numbers.items()}
            # /proc/uptime rounds down to 10 ms. No event may be recorded before it happened.
            self.record(event, float(uptime) + 0.01, execution=execution, job=job, due=due, **numbers)
        self.file.close()


def reporting(op, work):
    """Returns a shell command that does `work`, and reports its start and end. `op` saves its job."""
    report = (
        'report() { read -r up _ </proc/uptime; echo "$1 $up $ROBUSTNESS_NODE $CRONCLAVE_EXECUTION '
        f'$CRONCLAVE_JOB $CRONCLAVE_DUE $CRONCLAVE_ATTEMPT {op} $2" >>"$ROBUSTNESS_PROCESSES"; }}'
    )
    # The times are rounded up by 10 ms, so no client may see the result before those have passed.
    return f"{report}; report started 0; {work}; code=$?; report ended $code; sleep 0.01; exit $code"
