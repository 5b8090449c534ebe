#!/usr/bin/env python3
"""Starts three servers and many real agents. Prints the leader's memory and traffic, how soon a dead agent is shown as
failed, and how the agents come back after an outage of all servers. Needs `ss`.

    benches/fleet.py PROGRAM [AGENTS [connect|gossip]]"""

import os
import pathlib
import re
import signal
import subprocess
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "tests/support"))

from servers import call, processes, scratch_directory, server_arguments, start, timed_wait, wait  # noqa: E402

PROGRAM = os.path.abspath(sys.argv[1])
AGENTS = int(sys.argv[2]) if len(sys.argv) > 2 else 200
KIND = sys.argv[3] if len(sys.argv) > 3 else "connect"
SERVERS = {f"s{n}": f"127.0.56.{n}" for n in (1, 2, 3)}
FLAGS = "--encrypt AAECAwQFBgcICQoLDA0ODw== --retry-interval 1s".split()
IDLE_SECS, OUTAGE_SECS, WAIT_SECS = 10, 15, 300


def start_servers():
    for name, host in SERVERS.items():
        start(name, PROGRAM, *server_arguments(name, host, SERVERS.values()), *FLAGS)
    return wait("a leader", lambda: call(SERVERS["s1"], "/v1/leader"), WAIT_SECS, 0.05)["Name"]


def each(flag):
    return " ".join(flag.format(host) for host in SERVERS.values())


def agents(server, status):
    members = call(SERVERS[server], "/v1/members") or []
    return {it["Name"] for it in members if it["statusText"] == status and it["Name"] not in SERVERS}


def memory(name):
    return int(re.search(r"VmRSS:\s+(\d+)", pathlib.Path(f"/proc/{processes[name].pid}/status").read_text())[1]) / 1024


def traffic(name):
    """Returns the bytes of each open TCP connection of a node, in both directions."""
    text = subprocess.run(["ss", "-HtinpO"], check=True, capture_output=True, text=True).stdout
    lines = [line for line in text.splitlines() if f"pid={processes[name].pid}," in line]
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
        joins = each("--connect http://{}:8080") if KIND == "connect" else by_gossip
        start(f"a{n}", PROGRAM, *f"agent --node-name a{n} --data-dir a{n} --tag kind=agent {joins}".split(), *FLAGS)
        time.sleep(0.02)
    wait("all agents", lambda: all(len(agents(server, "alive")) == AGENTS for server in SERVERS), WAIT_SECS)
    time.sleep(3)
    leader = call(SERVERS["s1"], "/v1/leader")["Name"]
    measure("idle", leader, lambda: time.sleep(IDLE_SECS))
    print(f"an agent: {memory('a0'):.1f} MiB")
    job = {"name": "all", "schedule": "@manually", "tags": {"kind": "agent"}, "executor": "shell"}
    wait("the job", lambda: call(SERVERS[leader], "/v1/jobs", {**job, "executor_config": {"command": "echo hello"}}))

    def run_each_second():
        for _ in range(5):
            begun = time.monotonic()
            ran = call(SERVERS[leader], "/v1/jobs/all/run?wait=60s", {}, 70)
            assert ran and ran.get("success") and len(ran["executions"]) == AGENTS, ran
            time.sleep(max(0, begun + 1 - time.monotonic()))

    measure("5 runs on all agents, at most one a second", leader, run_each_second)
    for name, how in [("a0", signal.SIGKILL), ("a1", signal.SIGSTOP)]:
        processes[name].send_signal(how)
        timed_wait(f"shown as failed after {how.name}", lambda: name in agents(leader, "failed"), WAIT_SECS, 0.05)
    for name in ["a1", *SERVERS]:
        processes[name].kill()
        processes[name].wait()
    time.sleep(OUTAGE_SECS)
    begun, back = time.monotonic(), {}
    leader = start_servers()
    print(f"after {OUTAGE_SECS} s without servers, a leader after {time.monotonic() - begun:.1f} s")

    def are_back():
        for name in agents(leader, "alive"):
            back.setdefault(name, time.monotonic() - begun)
        return len(back) >= AGENTS - 2

    wait("the agents to come back", are_back, WAIT_SECS, 0.05)
    seconds = [int(at) for at in back.values()]
    print("agents back in each second since the start:", *(seconds.count(it) for it in range(max(seconds) + 1)))


if KIND not in ("connect", "gossip") or not 3 <= AGENTS <= 5_000:
    sys.exit(__doc__)
with scratch_directory():
    main()
