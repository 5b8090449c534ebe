#!/usr/bin/env python3
"""Starts three servers and many real agents. Prints the leader's memory and traffic, how soon a dead agent is shown as
failed, and how the agents come back after an outage of all servers. Needs `ss`.

    benches/fleet.py PROGRAM [AGENTS [connect|gossip]]"""

import json
import os
import pathlib
import re
import signal
import subprocess
import sys
import tempfile
import time
import urllib.request

PROGRAM = os.path.abspath(sys.argv[1])
AGENTS = int(sys.argv[2]) if len(sys.argv) > 2 else 200
KIND = sys.argv[3] if len(sys.argv) > 3 else "connect"
SERVERS = {f"s{n}": f"127.0.56.{n}" for n in (1, 2, 3)}
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))
IDLE_SECS, OUTAGE_SECS = 10, 15
nodes = {}


def call(server, path, body=None, timeout=5):
    try:
        data = None if body is None else json.dumps(body).encode()
        with OPENER.open(f"http://{SERVERS[server]}:8080{path}", data, timeout) as answer:
            return json.load(answer)
    except OSError:
        return None


def wait(what, holds):
    """Returns the seconds until it holds."""
    begun = time.monotonic()
    while not holds():
        if time.monotonic() > begun + 300:
            sys.exit(f"waited in vain for {what}")
        time.sleep(0.05)
    return time.monotonic() - begun


def start(name, flags):
    flags += f" --node-name {name} --data-dir {name} --encrypt AAECAwQFBgcICQoLDA0ODw== --retry-interval 1s"
    with open(f"{name}.log", "a") as log:
        command = [PROGRAM, "agent", *flags.split()]
        nodes[name] = subprocess.Popen(command, stdout=log, stderr=log, env={"PATH": os.environ["PATH"]})


def start_servers():
    joins = each("--retry-join {}")
    for name, host in SERVERS.items():
        start(name, f"--server --bootstrap-expect 3 --bind-addr {host} --http-addr {host}:8080 {joins}")
    wait("a leader", lambda: call("s1", "/v1/leader"))
    return call("s1", "/v1/leader")["Name"]


def each(flag):
    return " ".join(flag.format(host) for host in SERVERS.values())


def agents(server, status):
    members = call(server, "/v1/members") or []
    return {it["Name"] for it in members if it["statusText"] == status and it["Name"] not in SERVERS}


def memory(name):
    return int(re.search(r"VmRSS:\s+(\d+)", pathlib.Path(f"/proc/{nodes[name].pid}/status").read_text())[1]) / 1024


def traffic(name):
    """Returns the bytes of each open TCP connection of a node, in both directions."""
    text = subprocess.run(["ss", "-HtinpO"], check=True, capture_output=True, text=True).stdout
    lines = [line for line in text.splitlines() if f"pid={nodes[name].pid}," in line]
    return {tuple(it.split()[3:5]): sum(map(int, re.findall(r"bytes_(?:sent|received):(\d+)", it))) for it in lines}


def measure(what, leader, work):
    before, begun = traffic(leader), time.monotonic()
    work()
    took = time.monotonic() - begun
    moved = sum(count - before.get(ends, 0) for ends, count in traffic(leader).items())
    print(f"leader, {what}: {memory(leader):.1f} MiB, {moved / took / 1024:.1f} KiB/s over TCP in {took:.1f} s")


def main():
    leader = start_servers()
    print(f"{AGENTS} agents by {KIND}; traffic is the payload of both directions, without gossip")
    measure("no agents", leader, lambda: time.sleep(3))
    for n in range(AGENTS):
        by_gossip = f"--bind-addr 127.0.{57 + n // 250}.{1 + n % 250} {each('--retry-join {}')}"
        start(f"a{n}", f"--tag kind=agent {each('--connect http://{}:8080') if KIND == 'connect' else by_gossip}")
        time.sleep(0.02)
    wait("all agents", lambda: all(len(agents(server, "alive")) == AGENTS for server in SERVERS))
    time.sleep(3)
    leader = call("s1", "/v1/leader")["Name"]
    measure("idle", leader, lambda: time.sleep(IDLE_SECS))
    print(f"an agent: {memory('a0'):.1f} MiB")
    job = {"name": "all", "schedule": "@manually", "tags": {"kind": "agent"}, "executor": "shell"}
    wait("the job", lambda: call(leader, "/v1/jobs", {**job, "executor_config": {"command": "echo hello"}}))

    def run_each_second():
        for _ in range(5):
            begun = time.monotonic()
            ran = call(leader, "/v1/jobs/all/run?wait=60s", {}, 70)
            assert ran and ran.get("success") and len(ran["executions"]) == AGENTS, ran
            time.sleep(max(0, begun + 1 - time.monotonic()))

    measure("5 runs on all agents, at most one a second", leader, run_each_second)
    for name, how in [("a0", signal.SIGKILL), ("a1", signal.SIGSTOP)]:
        nodes[name].send_signal(how)
        print(f"shown as failed after {how.name}: {wait(name, lambda: name in agents(leader, 'failed')):.2f} s")
    for name in ["a1", *SERVERS]:
        nodes[name].kill()
        nodes[name].wait()
    time.sleep(OUTAGE_SECS)
    begun, back = time.monotonic(), {}
    leader = start_servers()
    print(f"after {OUTAGE_SECS} s without servers, a leader after {time.monotonic() - begun:.1f} s")

    def are_back():
        for name in agents(leader, "alive"):
            back.setdefault(name, time.monotonic() - begun)
        return len(back) >= AGENTS - 2

    wait("the agents to come back", are_back)
    seconds = [int(at) for at in back.values()]
    print("agents back in each second since the start:", *(seconds.count(it) for it in range(max(seconds) + 1)))


if KIND not in ("connect", "gossip") or not 3 <= AGENTS <= 5_000:
    sys.exit(__doc__)
signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
with tempfile.TemporaryDirectory() as directory:
    os.chdir(directory)
    try:
        main()
    finally:
        for node in nodes.values():
            node.kill()
            node.wait()
