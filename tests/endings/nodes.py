"""The accounts of the test, and a cluster of one server and the node under test."""

import contextlib
import itertools
import os
import shutil
import signal
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

from servers import Failure, call, start, wait
from system import run
from table import NodeKind

# No path but that of the program has the product's name, so that only its processes match it.
ROOT = Path("/run/endings")
PROGRAM, WORK, CHAIN = ROOT / "cronclave", ROOT / "work.sh", ROOT / "chain.py"

# The cgroup below which the test may create others, or nothing, and where cgroups are mounted.
CGROUP, CGROUP_MOUNT = os.environ["CGROUP"], os.environ["CGROUP_MOUNT"]

ACCOUNTS = {"node": 61001, "app": 61002}
KEY = "AAECAwQFBgcICQoLDA0ODw=="

# Moves su to the cgroup of a login session, as pam_systemd does.
LOGIN = f"""#!/bin/sh
procs={CGROUP or ROOT}/session/cgroup.procs
[ "$PAM_TYPE" != open_session ] || [ ! -w $procs ] || echo $PPID > $procs
"""

numbers = itertools.count(1)


def prepare() -> None:
    """Installs the programs, and the accounts with their rules. They exist only in this mount namespace."""
    if os.getppid() != 1:
        raise SystemExit("Start the test with run.sh, which gives it namespaces of its own.")
    os.umask(0o022)
    (ROOT / "pam.d").mkdir(parents=True)
    here, program = Path(__file__).parent, Path(os.environ["CRONCLAVE"])
    for source, target in [(program, PROGRAM), (here / WORK.name, WORK), (here / CHAIN.name, CHAIN)]:
        shutil.copyfile(source, target)
        target.chmod(0o755)
    pam = "auth sufficient pam_rootok.so\naccount required pam_permit.so\nsession required pam_permit.so\n"
    files = {
        "passwd": "root:x:0:0::/:/bin/sh\n" + "".join(f"{k}:x:{v}:{v}::/:/bin/sh\n" for k, v in ACCOUNTS.items()),
        "group": "root:x:0:\n" + "".join(f"{k}:x:{v}:\n" for k, v in ACCOUNTS.items()),
        "sudoers": "Defaults !fqdn, !syslog\nroot, node ALL = (ALL) NOPASSWD: ALL\n",
        "pam.d/other": pam,
        "pam.d/su-l": f"{pam}session required pam_exec.so {ROOT}/login\n",
        "login": LOGIN,
    }
    for name, text in files.items():
        (ROOT / name).write_text(text)
    (ROOT / "login").chmod(0o755)
    for name in ["passwd", "group", "sudoers", "pam.d"]:
        run("mount", "--bind", ROOT / name, f"/etc/{name}")
    if CGROUP:
        Path(CGROUP, "session").mkdir()
    run("ip", "link", "set", "lo", "up")
    os.environ["PATH"] = "/usr/local/bin:/usr/bin:/bin:/usr/sbin:/sbin"


class Cluster:
    """A server, and an agent in a network namespace of its own. Both run jobs."""

    def __init__(self, kind: NodeKind) -> None:
        self.kind, self.number = kind, next(numbers)
        self.name = f"c{self.number}"
        self.folder, self.namespace = ROOT / self.name, Path("/run/netns", self.name)
        self.api = f"127.0.126.{self.number}"
        # The range is reserved for tests.
        self.server_address, self.agent_address = (f"198.18.{self.number}.{it}" for it in (1, 2))
        self.folder.mkdir()

    def start(self) -> None:
        run("ip", "netns", "add", self.name)
        run("ip", "link", "add", "name", self.name, "type", "veth", "peer", "name", "eth0", "netns", self.name)
        inside = ["nsenter", f"--net={self.namespace}"]
        for prefix, device, address in [([], self.name, self.server_address), (inside, "eth0", self.agent_address)]:
            run(*prefix, "ip", "address", "add", f"{address}/24", "dev", device)
            run(*prefix, "ip", "link", "set", "dev", device, "up")
        run(*inside, "ip", "link", "set", "lo", "up")
        self.start_server()
        self.start_agent()
        # The agent is a member some time before it gets runs.
        job = {"name": "ready", "schedule": "@manually", "tags": {"tested": "yes:1"}, "lease": "1m"}
        wait("a leader", lambda: self.call("/v1/jobs", job | {"command": "true"}), every=0.3)
        wait("the agent to join", lambda: self.call("/v1/jobs/ready/run", {}), every=0.3)
        wait("a run on the agent", lambda: (self.call("/v1/jobs/ready") or {}).get("success_count"), every=0.3)

    def start_agent(self) -> None:
        flags = f"--retry-join={self.server_address} --retry-interval=200ms --drain-timeout=4s --tag=tested=yes"
        self.agent = self._start("agent", self.kind, ["nsenter", f"--net={self.namespace}"], self.agent_address, flags)

    def start_server(self) -> None:
        self.server = self._start(
            "server", NodeKind(True, False), [], self.server_address, "--server --bootstrap-expect=1"
        )

    def _start(self, name: str, kind: NodeKind, prefix: list[str], host: str, flags: str) -> "subprocess.Popen[bytes]":
        owner = 0 if kind.is_root else ACCOUNTS["node"]
        data = self.folder / name
        data.mkdir(exist_ok=True)
        os.chown(data, owner, owner)
        if kind.has_cgroups:
            # As systemd does for a unit with Delegate=yes.
            group = Path(CGROUP, self.name)
            group.mkdir(exist_ok=True)
            for file in ["", "cgroup.procs", "cgroup.subtree_control", "cgroup.threads"]:
                os.chown(group / file, owner, owner)
            setup = f"echo $$ > {group}/cgroup.procs"
        else:
            # As in a container.
            setup = f"mount -o remount,bind,ro {CGROUP_MOUNT}" if CGROUP_MOUNT else ":"
        command = [*prefix, "unshare", "--mount", "sh", "-ec", f'{setup}; cd /; exec "$@"', "sh"]
        command += f"setpriv --reuid={owner} --regid={owner} --clear-groups {PROGRAM} agent {flags}".split()
        command += f"--node-name={name} --data-dir={data} --bind-addr={host} --http-addr={self.api}:8080".split()
        return start(str(data), *command, f"--encrypt={KEY}", "--log-segment-size=1MiB")

    def call(self, path: str, body: object = None) -> Any:
        """Calls the API of the server. Returns None if that fails."""
        return call(self.api, path, body, timeout=30)

    def post(self, path: str, body: object) -> None:
        """Sends a request that has to succeed."""
        if self.call(path, body) is None:
            raise Failure(f"POST {path} has failed")

    def cut_off(self) -> None:
        run("ip", "link", "set", "dev", self.name, "down")

    def processes(self, matches: Callable[[Path], bool] = lambda _: True) -> list[int]:
        """Returns the processes of the agent's machine whose folder in /proc matches."""
        found = []
        for process in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                if (process / "ns/net").samefile(self.namespace) and matches(process):
                    found.append(int(process.name))
        return found

    def named(self, text: str) -> list[int]:
        """Returns those that have this text in their command line."""
        return self.processes(lambda it: text.encode() in (it / "cmdline").read_bytes())

    def supervisors(self) -> list[int]:
        found = self.named("cronclave-supervisor")
        if not found:
            raise Failure("the agent has no supervisor")
        return found

    def close(self) -> None:
        """Ends the processes of both nodes."""
        if hasattr(self, "server"):
            self.server.kill()
            self.server.wait()
        wait("the end of the agent's processes", lambda: not kill(self.processes()))
        if hasattr(self, "agent"):
            self.agent.wait()


def kill(processes: list[int]) -> int:
    """Kills these processes at once: none of them sees another one die. Returns their number."""
    for number in (signal.SIGSTOP, signal.SIGKILL):
        for process in processes:
            with contextlib.suppress(ProcessLookupError):
                os.kill(process, number)
    return len(processes)
