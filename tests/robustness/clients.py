"""Clients, which record every request and its answer, and the jobs that they save."""

import http.client
import itertools
import json
import random
import threading
from typing import NamedTuple

from history import reporting
from network import address
from servers import wait
from system import background

# A server answers within 3 s. After this many, the outcome of a request counts as unknown.
TIMEOUT = 5

# Jobs that never run. All clients save, toggle and delete them at the same time.
CONTESTED = ["a", "b", "c", "d"]

# Jobs that run: their shell command and their options. By default, one node runs them.
RUNNING = {
    "second": (":", {"schedule": "* * * * * *"}),
    "everywhere": (":", {"schedule": "*/5 * * * * *", "tags": {"pool": "all"}}),
    "alone": ("sleep 2.5", {"schedule": "@every 2s", "concurrency": "forbid"}),
    "queued": ("sleep 1", {"schedule": "@every 7s", "concurrency": "queue", "retries": 1}),
    "retried": ('[ "$CRONCLAVE_ATTEMPT" -gt 1 ]', {"schedule": "@every 6s", "retries": 2}),
    "child": (":", {"parent_job": "retried"}),
    "manual": (":", {"schedule": "@manually"}),
}

# The fields of answers that are recorded, and compared with the log.
JOB_FIELDS = "name displayname disabled success_count error_count next".split()
EXECUTION_FIELDS = """id job_name node_name attempt trigger due due_count started_at finished_at
    outcome reason exit_code""".split()


class Reply(NamedTuple):
    """An answer. The status is "unsent" or "unanswered" if there is none."""

    status: object
    headers: object = None
    body: object = None


def call(host, method, path, body=None):
    """Sends one request, and never repeats it."""
    connection = http.client.HTTPConnection(address(host), 8080, timeout=TIMEOUT)
    status = "unsent"
    try:
        connection.connect()
        status = "unanswered"
        connection.request(method, path, body and json.dumps(body))
        answer = connection.getresponse()
        return Reply(answer.status, answer.headers, json.loads(answer.read()))
    except (OSError, http.client.HTTPException):
        return Reply(status)
    finally:
        connection.close()


def only(fields, value):
    """Returns these fields of a JSON object."""
    return {field: value[field] for field in fields if field in value}


class Clients:
    """The requests of a run. Each returns its reply if it succeeded."""

    def __init__(self, history, servers):
        self.history, self.servers = history, servers
        self.numbers = itertools.count(1)
        self.read_path = "/v1/jobs"
        self.requests = self.writes = 0
        self.acknowledged, self.stopping = threading.Event(), threading.Event()
        self.threads = []

    def _ask(self, op, host, kind, job, method, path, body=None):
        self.history.record("asked", op=op, host=host, kind=kind, job=job, body=body)
        reply = call(host, method, path, body)
        succeeded = reply.status in (200, 201, 202)
        if not succeeded:
            shown = reply.body or {}
        elif kind == "read":
            jobs = [only(JOB_FIELDS, job) for job in reply.body]
            shown = {"index": int(reply.headers["X-Cronclave-Index"]), "jobs": jobs}
        elif kind == "run":
            shown = {"execution": reply.headers["Location"].rpartition("/")[2]}
        else:
            shown = {"job": only(JOB_FIELDS, reply.body)}
        self.history.record("answered", op=op, status=reply.status, **shown)
        self.requests += 1
        if succeeded and kind != "read":
            self.writes += 1
            self.acknowledged.set()
        return reply if succeeded else None

    def put(self, host, name, **more):
        """Saves a job. Its display name and its command identify the request."""
        op = next(self.numbers)
        job = {"name": name, "displayname": f"op-{op}", "executor": "shell"}
        if name in RUNNING:
            work, options = RUNNING[name]
            config = {"shell": "true", "command": reporting(op, work)}
            job |= {"tags": {"pool": "all:1"}, "executor_config": config, **options}
        else:
            job |= {"schedule": "@manually", "executor_config": {"command": "true"}}
        return self._ask(op, host, "put", name, "POST", "/v1/jobs", job | more)

    def read(self, host):
        """Reads all jobs."""
        return self._ask(next(self.numbers), host, "read", None, "GET", self.read_path)

    def change(self, host, kind, name):
        """Sends "toggle", "run" or "delete" for a job."""
        method, action = ("DELETE", "") if kind == "delete" else ("POST", f"/{kind}")
        return self._ask(next(self.numbers), host, kind, name, method, f"/v1/jobs/{name}{action}")

    def save_running(self, **more):
        """Saves all jobs that run."""
        for name in RUNNING:
            wait(f"the job {name} to be saved", lambda name=name: self.put(0, name, **more))

    def start(self, seed, rate):
        """Starts two clients for each server. Together they send up to `rate` requests a second."""
        count = 2 * self.servers
        for number in range(count):
            chance = random.Random(f"{seed} client {number}")
            self.threads.append(background(self._work, number // 2, chance, count / rate))

    def _work(self, host, chance, pause):
        while not self.stopping.wait(chance.expovariate(1 / pause)):
            kinds = {"read": 40, "put": 35, "toggle": 10, "delete": 8, "run": 5, "redefine": 2}
            [kind] = chance.choices(list(kinds), kinds.values())
            if kind == "read":
                self.read(host)
            elif kind == "put":
                self.put(host, chance.choice(CONTESTED))
            elif kind == "redefine":
                self.put(host, chance.choice(list(RUNNING)))
            else:
                self.change(host, kind, "manual" if kind == "run" else chance.choice(CONTESTED))

    def stop(self):
        """Waits for the last answers."""
        self.stopping.set()
        for thread in self.threads:
            thread.join()

    @staticmethod
    def executions(host):
        """Returns all executions that a server has, if it answers and all of them have ended."""
        found = []
        for name in RUNNING:
            for start in itertools.count(0, 500):
                page = f"_order=ASC&_start={start}&_end={start + 500}"
                reply = call(host, "GET", f"/v1/jobs/{name}/executions?{page}")
                if reply.status != 200:
                    return None
                found += [only(EXECUTION_FIELDS, execution) for execution in reply.body]
                if len(reply.body) < 500:
                    break
        is_open = any(it["outcome"] in ("claimed", "running", "waiting") for it in found)
        return None if is_open else found
