"""Plays a machine of Kubernetes: takes every pod, and runs the command of its first container as a process.

Arguments: the address of the API, a token that may do everything, the own port, and a directory for outputs.
"""

import http.server
import json
import os
import signal
import ssl
import subprocess
import sys
import threading
import time
import urllib.error
import urllib.request

API, TOKEN, PORT, DIR = sys.argv[1], sys.argv[2], int(sys.argv[3]), sys.argv[4]
TLS = ssl.create_default_context()
TLS.check_hostname, TLS.verify_mode = False, ssl.CERT_NONE
RUNS = {}


def ask(method, path, body=None, kind="application/json"):
    data = None if body is None else json.dumps(body).encode()
    headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": kind}
    call = urllib.request.Request(API + path, data, headers, method=method)
    with urllib.request.urlopen(call, context=TLS) as answer:
        return json.load(answer)


def tell(pod, state, phase):
    """Says how the container of a pod stands."""
    container = {"name": pod["spec"]["containers"][0]["name"], "state": state, "ready": False, "restartCount": 0}
    container |= {"image": "none", "imageID": "none"}
    status = {"phase": phase, "podIP": "10.0.0.9", "hostIP": "127.0.0.1", "containerStatuses": [container]}
    path = f"/api/v1/namespaces/{pod['metadata']['namespace']}/pods/{pod['metadata']['name']}/status"
    ask("PATCH", path, {"status": status}, "application/strategic-merge-patch+json")


def run(pod):
    container, uid = pod["spec"]["containers"][0], pod["metadata"]["uid"]
    now = lambda: time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
    started = now()
    env = os.environ | {one["name"]: one.get("value", "") for one in container.get("env", [])}
    with open(f"{DIR}/{pod['metadata']['name']}", "wb") as output:
        child = subprocess.Popen(container["command"], stdout=output, stderr=output, env=env, start_new_session=True)
    RUNS[uid] = child
    tell(pod, {"running": {"startedAt": started}}, "Running")
    code = child.wait()
    code = code if code >= 0 else 128 - code
    ended = {"exitCode": code, "reason": "Error" if code else "Completed", "startedAt": started, "finishedAt": now()}
    tell(pod, {"terminated": ended}, "Failed" if code else "Succeeded")


class Logs(http.server.BaseHTTPRequestHandler):
    """What `kubectl logs --follow` reads."""

    protocol_version = "HTTP/1.1"

    def log_message(self, *_):
        pass

    def do_GET(self):
        _, _, _, name, _ = self.path.split("?")[0].split("/")
        self.send_response(200)
        self.send_header("Transfer-Encoding", "chunked")
        self.end_headers()
        child = next(child for uid, child in RUNS.items() if NAMES[uid] == name)
        is_line_start = True
        with open(f"{DIR}/{name}", "rb") as output:
            while True:
                has_ended = child.poll() is not None
                if new := output.readline():
                    if is_line_start and "timestamps=true" in self.path:
                        # All lines are in one second, so sinceTime leaves none out.
                        new = b"2026-01-01T00:00:00.%09dZ %s" % (output.tell() - len(new), new)
                    is_line_start = new.endswith(b"\n")
                    self.wfile.write(b"%x\r\n%s\r\n" % (len(new), new))
                    self.wfile.flush()
                elif has_ended:
                    break
                else:
                    time.sleep(0.02)
        self.wfile.write(b"0\r\n\r\n")


NAMES = {}
server = http.server.ThreadingHTTPServer(("127.0.0.1", PORT), Logs)
context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain(f"{DIR}/../kubelet.crt", f"{DIR}/../kubelet.key")
server.socket = context.wrap_socket(server.socket, server_side=True)
threading.Thread(target=server.serve_forever, daemon=True).start()
ask("POST", "/api/v1/nodes", {"metadata": {"name": "machine"}})
status = {
    "addresses": [{"type": "InternalIP", "address": "127.0.0.1"}],
    "daemonEndpoints": {"kubeletEndpoint": {"Port": PORT}},
}
ask("PATCH", "/api/v1/nodes/machine/status", {"status": status}, "application/strategic-merge-patch+json")
print("ready", flush=True)
while True:
    for pod in ask("GET", "/api/v1/pods")["items"]:
        meta = pod["metadata"]
        path = f"/api/v1/namespaces/{meta['namespace']}/pods/{meta['name']}"
        try:
            if meta["uid"] not in NAMES:
                NAMES[meta["uid"]] = meta["name"]
                if not pod["spec"].get("nodeName"):
                    target = {"apiVersion": "v1", "kind": "Node", "name": "machine"}
                    ask("POST", f"{path}/binding", {"metadata": {"name": meta["name"]}, "target": target})
                if pod["spec"]["containers"][0].get("command"):
                    threading.Thread(target=run, args=(pod,), daemon=True).start()
            elif meta.get("deletionTimestamp"):
                child = RUNS.get(meta["uid"])
                if child and child.poll() is None:
                    os.killpg(child.pid, signal.SIGTERM)
                else:
                    ask("DELETE", path, {"gracePeriodSeconds": 0})
        except (urllib.error.HTTPError, ProcessLookupError) as error:
            print(meta["name"], error, flush=True)
    time.sleep(0.1)
