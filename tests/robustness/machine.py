"""A machine with its disk and its clock, and the process of its node."""

import contextlib
import json
import os
import signal
import subprocess
from pathlib import Path

from disk import Disk
from network import address, namespace
from servers import Failure, wait
from system import library

# Small logs, so that snapshots are frequent. The history keeps every execution.
SERVER_FLAGS = """--server --http-open --snapshot-after 96KiB --log-max-size 2MiB
    --log-keep-entries 10 --history-rows-per-job 1000000""".split()
NODE_FLAGS = "--log-segment-size 64KiB --retry-interval 1s".split()


class Machine:
    """The machine with the number `host`. The first `servers` machines are servers."""

    def __init__(self, host, servers, key, directory, history):
        self.host, self.name, self.is_server = host, f"n{host + 1}", host < servers
        self.history = history
        self.disk = Disk(Path("/run") / self.name)
        self.data = self.disk.path / "data"
        self.output = directory / f"{self.name}.log"
        self.copies, self.copied = directory / self.name, {}
        self.copies.mkdir()
        self.clock = Path(f"/run/{self.name}.clock")
        self.set_clock(0)
        self.preload = [library("libfaketimeMT.so.1")]
        self.process, self.boot = None, 0
        self.tags = {"pool": "all", "kind": "server" if self.is_server else "agent"}
        self.flags = [f"--node-name={self.name}", f"--bind-addr={address(host)}", *NODE_FLAGS]
        self.flags += [f"--data-dir={self.data}", f"--encrypt={key}"]
        self.flags += [f"--tag={name}={value}" for name, value in self.tags.items()]
        self.flags += [f"--retry-join={address(server)}" for server in range(servers)]
        if self.is_server:
            self.flags += [f"--bootstrap-expect={servers}", f"--http-addr={address(host)}:8080"]
            self.flags += SERVER_FLAGS

    def start(self):
        """Starts the node, unless it runs."""
        if self.process:
            return
        self.boot += 1
        self.history.record("boot", host=self.host, boot=self.boot)
        variables = [
            "PATH=/usr/bin:/bin",
            f"LD_PRELOAD={':'.join(self.preload)}",
            f"FAKETIME_TIMESTAMP_FILE={self.clock}",
            "FAKETIME_CACHE_DURATION=1",
            "FAKETIME_DONT_FAKE_MONOTONIC=1",
            "NO_FAKE_STAT=1",
            f"ROBUSTNESS_NODE={self.host} {self.boot}",
            f"ROBUSTNESS_PROCESSES={self.history.processes}",
        ]
        command = ["nsenter", f"--net={namespace(self.host)}", "env", "-i", *variables]
        command += [os.environ["CRONCLAVE"], "agent", *self.flags]
        with open(self.output, "ab") as output:
            self.process = subprocess.Popen(command, cwd="/run", stdin=subprocess.DEVNULL, stdout=output, stderr=output)

    def record_identity(self):
        """Records the id that the node has drawn at its first start."""
        node = json.loads((self.data / "node.json").read_text())
        self.history.record(
            "node", host=self.host, id=node["id"], name=self.name, server=self.is_server, tags=self.tags
        )

    def check(self):
        """Fails if the node has ended by itself."""
        if self.process and self.process.poll() is not None:
            self._halted()

    def _halted(self):
        last = self.output.read_text(errors="replace").splitlines()[-1:]
        reason = f"exit code {self.process.returncode}: {''.join(last)}"
        self.history.record("halted", host=self.host, reason=reason)
        self.process = None
        raise Failure(f"{self.name} has ended with {reason}")

    def send(self, number):
        """Sends a signal to the node, if it runs."""
        if self.process:
            self.process.send_signal(number)

    def stop(self, number=signal.SIGKILL):
        """Ends the node by a signal. The processes of its jobs are left to it."""
        if not self.process:
            return
        self.send(number)
        wait(f"{self.name} to end", lambda: self.process.poll() is not None)
        if self.process.returncode != (0 if number == signal.SIGTERM else -number):
            self._halted()
        self.process = None
        self.history.record("down", host=self.host)

    def cut_power(self):
        """Ends all processes of the machine, and loses what they have not synced."""
        self.stop()
        wait(f"the jobs on {self.name} to end", lambda: not self._kill_jobs())
        self.disk.cut_power()

    def _kill_jobs(self):
        killed = 0
        for process in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(FileNotFoundError, ProcessLookupError, PermissionError):
                if (process / "ns/net").samefile(namespace(self.host)):
                    os.kill(int(process.name), signal.SIGKILL)
                    killed += 1
        return killed

    def set_clock(self, seconds):
        """Makes the wall clock wrong by `seconds`. The node sees that within two seconds."""
        new = self.clock.with_suffix(".new")
        new.write_text(f"{seconds:+d}\n")
        new.rename(self.clock)

    def snapshot(self):
        """Returns the last entry that a snapshot on this disk covers."""
        return max((int(path.stem) for path in self.data.glob("snapshots/*.snap")), default=0)

    def copy_log(self):
        """Copies the segments of the log, which the server deletes some time after a snapshot."""
        with self.disk.lock:
            found = {}
            for segment in self.data.glob("log/*"):
                with contextlib.suppress(FileNotFoundError):
                    content = segment.read_bytes()
                    # The header has the number. A spare file is an old segment until it is reused.
                    number = int.from_bytes(content[24:32], "little")
                    if content.startswith(b"CRONCLOG") and number == int(segment.stem):
                        if segment.exists():
                            found[number] = content
            for number, content in found.items():
                if self.copied.get(number) != content:
                    (self.copies / f"{number:020}.log").write_bytes(content)
            self.copied = found
