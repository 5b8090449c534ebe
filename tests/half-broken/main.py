"""Half-broken servers lose no write, and each scheduled time has one record. run.sh starts this in namespaces."""

import collections
import datetime
import json
import os
import pathlib
import signal
import subprocess
import tempfile
import threading
import time
from typing import Any

from servers import call, start, timed_wait

NEW = os.environ["CRONCLAVE"]
OLD = os.environ.get("CRONCLAVE_UPGRADE_FROM")
WORK = pathlib.Path(tempfile.mkdtemp(prefix="half-broken-"))
CONFIG = "server: true\nbootstrap-expect: 3\nretry-join:\n- fd00::1\n- fd00::2\n- fd00::3\n"
WRITES_MAX = 20_000


def ip(words: str) -> None:
    subprocess.run(["ip", *words.split()], check=True)


class Server:
    def __init__(self, number: int) -> None:
        self.name, self.address = f"s{number}", f"fd00::{number}"
        self.data, self.hang = WORK / self.name, WORK / f"{self.name}.hang"
        ip(f"netns add {self.name}")
        ip(f"link add {self.name} type veth peer name eth0 netns {self.name}")
        ip(f"link set {self.name} master lan up")
        ip(f"-n {self.name} link set lo up")
        ip(f"-n {self.name} link set eth0 up")
        ip(f"-n {self.name} address add {self.address}/64 dev eth0 nodad")

    def start(self, program: str = NEW, *more: str) -> None:
        command = ["ip", "netns", "exec", self.name, program, "agent", "--config", str(WORK / "cronclave.yml")]
        command += ["--node-name", self.name, "--data-dir", str(self.data), "--snapshot-after", "64KiB"]
        command += ["--bind-addr", "[::]:8946", "--advertise-addr", f"{self.name}.test"]
        command += ["--http-addr", "[::]:8080", "--http-open", *more]
        environment = os.environ | {"LD_PRELOAD": str(WORK / "hang.so"), "HANG_WHILE": str(self.hang)}
        self.process = start(str(self.data), *command, **environment)

    def stop(self, how: signal.Signals = signal.SIGTERM) -> None:
        self.process.send_signal(how)
        self.process.wait(60)

    def move(self) -> None:
        ip(f"-n {self.name} address del {self.address}/64 dev eth0")
        self.address += "0"
        ip(f"-n {self.name} address add {self.address}/64 dev eth0 nodad")

    def call(self, path: str, body: object = None, timeout: int = 2) -> Any:
        return call(self.address, path, body, timeout)

    def says(self, text: str) -> bool:
        return text in json.dumps(self.call("/health?verbose"))


def publish() -> None:
    (WORK / "hosts").write_text("".join(f"{it.address} {it.name}.test\n" for it in servers))


def wait_until_whole(after: str) -> None:
    whole = "3 of 3 answer; can lose 1 more"
    timed_wait(after, lambda: all(it.call("/health?ready") and it.says(whole) for it in servers))
    time.sleep(1)


def job(name: str, schedule: str) -> dict[str, object]:
    command = {"command": "true"}
    return dict(name=name, schedule=schedule, executor="shell", executor_config=command, tags={"server": "true:1"})


def write() -> None:
    for number in range(WRITES_MAX):
        if done.wait(0.03):
            return
        if servers[number % 3].call("/v1/jobs", job(f"w{number}", "@manually")):
            acknowledged.add(f"w{number}")


def replace_all(what: str, program: str, *more: str) -> None:
    for server in servers:
        server.stop()
        server.start(program, *more)
        wait_until_whole(f"{server.name} {what}")


def break_in_all_ways(server: Server) -> None:
    server.stop(signal.SIGKILL)
    for segment in server.data.glob("log/*.log"):
        segment.unlink()
    server.start()
    wait_until_whole(f"{server.name} votes again after the loss of its log")
    assert list(server.data.glob("replaced-*"))

    server.hang.touch()
    others = [it for it in servers if it is not server]
    timed_wait(f"the disk of {server.name} is reported", lambda: all(it.says("disk_stalled") for it in others))
    timed_wait("no server is spare", lambda: all(it.says("can lose 0 more") for it in others))
    assert not server.call("/health?ready")
    time.sleep(3)
    server.hang.unlink()
    wait_until_whole(f"the disk of {server.name} works again")

    server.stop()
    server.move()
    server.start()
    time.sleep(3)
    publish()
    wait_until_whole(f"{server.name} is back at a new address")


def records() -> list[Any]:
    return list(servers[0].call("/v1/jobs/tick/executions?_end=1000", timeout=20) or [])


print(f"the logs are in {WORK}")
ip("link add lan up type bridge mcast_snooping 0")
ip("address add fd00::ffff/64 dev lan nodad")
servers = [Server(number) for number in (1, 2, 3)]
acknowledged: set[str] = set()
done = threading.Event()
(WORK / "cronclave.yml").write_text(CONFIG)
source = pathlib.Path(__file__).with_name("hang.c")
subprocess.run(["cc", "-shared", "-fPIC", "-o", WORK / "hang.so", source], check=True)
publish()
subprocess.run(["mount", "--bind", WORK / "hosts", "/etc/hosts"], check=True)

for each in servers:
    each.start(OLD or NEW)
wait_until_whole("the cluster is bootstrapped")
assert servers[0].call("/v1/jobs", job("tick", "* * * * * *"), timeout=20)
began = time.time()
writer = threading.Thread(target=write, daemon=True)
writer.start()
if OLD:
    replace_all("is upgraded under upgrade-hold", NEW, "--upgrade-hold")
    replace_all("has the old version again", OLD)
    replace_all("is upgraded", NEW)
for each in servers:
    break_in_all_ways(each)
done.set()
writer.join()
ended = time.time()
time.sleep(3)

for each in servers:
    stored = {it["name"] for it in each.call(f"/v1/jobs?_end={WRITES_MAX + 1}", timeout=60)}
    assert len(acknowledged) > 100 and acknowledged <= stored, (each.name, acknowledged - stored)
history = records()
times = collections.Counter(int(datetime.datetime.fromisoformat(it["due"]).timestamp()) for it in history)
wrong = {second: times[second] for second in range(int(began) + 2, int(ended)) if times[second] != 1}
assert not wrong, wrong
outcomes = dict(collections.Counter(it["outcome"] for it in history))
print(f"all servers have the {len(acknowledged)} writes; {len(times)} scheduled times have one record: {outcomes}")
for each in servers:
    each.stop()
subprocess.run(["rm", "-rf", WORK], check=True)
