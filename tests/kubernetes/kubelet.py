"""Plays a node of Kubernetes: takes every pod, and runs its init containers and its first container as processes.

Arguments: the address of the API, a token that may do everything, the own port, and a directory with certificates.
"""

import base64
import contextlib
import http.server
import json
import os
import re
import signal
import ssl
import subprocess
import sys
import threading
import time
import urllib.error
import urllib.request
from typing import Any

API, TOKEN, PORT, DIR = sys.argv[1], sys.argv[2], int(sys.argv[3]), sys.argv[4]
TLS = ssl.create_default_context(cafile=f"{DIR}/api.crt")
# The processes, by the files with their logs.
CHILDREN: dict[str, subprocess.Popen[bytes]] = {}
# The UIDs of the pods that are not deleted.
wanted: set[str] = set()


def ask(method: str, path: str, body: object = None) -> Any:
    kind = "application/strategic-merge-patch+json" if method == "PATCH" else "application/json"
    data = None if body is None else json.dumps(body).encode()
    headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": kind}
    with urllib.request.urlopen(urllib.request.Request(API + path, data, headers, method=method), context=TLS) as got:
        return json.load(got)


def expand(text: str, env: dict[str, str]) -> str:
    return re.sub(r"\$\$|\$\(([^)]*)\)", lambda found: "$" if found[0] == "$$" else env.get(found[1], found[0]), text)


def now() -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())


class Pod:
    def __init__(self, pod: Any) -> None:
        self.spec, self.name, self.uid = pod["spec"], pod["metadata"]["name"], pod["metadata"]["uid"]
        self.namespace = f"/api/v1/namespaces/{pod['metadata']['namespace']}"
        self.path = f"{self.namespace}/pods/{self.name}"
        self.deadline: float = time.time() + self.spec.get("activeDeadlineSeconds", 600)
        self.states: dict[str, object] = {}

    def report(self, phase: str, reason: str = "") -> None:
        status: dict[str, object] = {"phase": phase, "reason": reason}
        rest = {"ready": False, "restartCount": 0, "image": "none", "imageID": "none"}
        waiting = {"waiting": {"reason": "PodInitializing"}}
        for kind in ["initContainer", "container"]:
            names = [one["name"] for one in self.spec.get(f"{kind}s", [])]
            status[f"{kind}Statuses"] = [{"name": it, "state": self.states.get(it, waiting), **rest} for it in names]
        with contextlib.suppress(urllib.error.HTTPError):
            ask("PATCH", f"{self.path}/status", {"status": status})

    def secret(self, name: str, key: str) -> str:
        while self.uid in wanted:
            with contextlib.suppress(urllib.error.HTTPError):
                return base64.b64decode(ask("GET", f"{self.namespace}/secrets/{name}")["data"][key]).decode()
            time.sleep(0.1)
        return ""

    def run(self, container: Any, phase: str) -> bool:
        """Runs a container, and returns whether it has exited with 0."""
        env = {"PATH": os.environ["PATH"]}
        for one in container.get("env", []):
            source = one.get("valueFrom", {}).get("secretKeyRef")
            env[one["name"]] = self.secret(**source) if source else expand(one.get("value", ""), env)
        words = [expand(word, env) for word in container["command"] + container.get("args", [])]
        log = f"{DIR}/outputs/{self.name}.{container['name']}"
        with open(log, "wb") as to:
            child = CHILDREN[log] = subprocess.Popen(words, stdout=to, stderr=to, env=env, start_new_session=True)
        self.states[container["name"]] = {"running": {"startedAt": now()}}
        self.report(phase)
        while child.poll() is None and self.uid in wanted and time.time() < self.deadline:
            time.sleep(0.05)
        if child.poll() is None:
            # The controllers see the deletion first, as they do with a real node.
            time.sleep(3)
            os.killpg(child.pid, signal.SIGTERM)
        code = child.wait()
        ended = {"exitCode": code if code >= 0 else 128 - code, "reason": "Error" if code else "Completed"}
        self.states[container["name"]] = {"terminated": {**ended, "finishedAt": now()}}
        self.report(phase)
        return code == 0

    def live(self) -> None:
        target = {"apiVersion": "v1", "kind": "Node", "name": "machine"}
        ask("POST", f"{self.path}/binding", {"metadata": {"name": self.name}, "target": target})
        if "command" in self.spec["containers"][0]:
            is_good = all(self.run(one, "Pending") for one in self.spec.get("initContainers", []))
            is_good = is_good and self.run(self.spec["containers"][0], "Running")
            reason = "DeadlineExceeded" if time.time() >= self.deadline else ""
            # The kubelet reports the last phase and its reason only when it has stopped the sandbox.
            time.sleep(1)
            self.report("Succeeded" if is_good and not reason else "Failed", reason)
        while self.uid in wanted:
            time.sleep(0.1)
        with contextlib.suppress(urllib.error.HTTPError):
            ask("DELETE", self.path, {"gracePeriodSeconds": 0})


class Logs(http.server.BaseHTTPRequestHandler):
    """Serves what `kubectl logs --timestamps` reads."""

    def log_message(self, format: str, *args: object) -> None:
        pass

    def do_GET(self) -> None:
        _, _, _, pod, container = self.path.split("?")[0].split("/")
        log, is_line_start = f"{DIR}/outputs/{pod}.{container}", True
        self.send_response(200)
        self.end_headers()
        with open(log, "rb") as output:
            while True:
                is_last = CHILDREN[log].returncode is not None or "follow=true" not in self.path
                if new := output.readline():
                    # All lines are in one second, so sinceTime leaves none out.
                    stamp = b"2026-01-01T00:00:00.%09dZ " % (output.tell() - len(new))
                    self.wfile.write(stamp + new if is_line_start else new)
                    is_line_start = new.endswith(b"\n")
                elif is_last:
                    return
                else:
                    time.sleep(0.02)


server = http.server.ThreadingHTTPServer(("127.0.0.1", PORT), Logs)
context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain(f"{DIR}/kubelet.crt", f"{DIR}/kubelet.key")
server.socket = context.wrap_socket(server.socket, server_side=True)
threading.Thread(target=server.serve_forever, daemon=True).start()
node = {
    "addresses": [{"type": "InternalIP", "address": "127.0.0.1"}],
    "daemonEndpoints": {"kubeletEndpoint": {"Port": PORT}},
}
ask("POST", "/api/v1/nodes", {"metadata": {"name": "machine"}, "status": node})
signal.signal(signal.SIGTERM, lambda *_: sys.exit())
try:
    while True:
        listed = ask("GET", "/api/v1/pods")["items"]
        pods = {pod["metadata"]["uid"]: pod for pod in listed if "deletionTimestamp" not in pod["metadata"]}
        known, wanted = wanted, set(pods)
        for uid in wanted - known:
            threading.Thread(target=Pod(pods[uid]).live, daemon=True).start()
        time.sleep(0.2)
finally:
    for left in list(CHILDREN.values()):
        if left.poll() is None:
            os.killpg(left.pid, signal.SIGKILL)
