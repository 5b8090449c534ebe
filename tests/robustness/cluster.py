"""The cluster under test, with its network and its clients."""

import base64
import os
import signal
import time

from clients import Clients, call
from history import History
from machine import Machine
from network import Network
from servers import wait
from system import background


class Cluster:
    """Servers and agents, and the history that is recorded about them."""

    def __init__(self, directory, servers, agents):
        count = servers + agents
        key = base64.b64encode(os.urandom(32)).decode()
        self.history = History(directory, count)
        self.network = Network(count)
        self.machines = [Machine(host, servers, key, directory, self.history) for host in range(count)]
        self.servers = self.machines[:servers]
        self.clients = Clients(self.history, servers)

    def found(self):
        """Starts all nodes, and saves the jobs that run."""
        for machine in self.machines:
            machine.start()
        background(self._copy_logs)
        self.recover()
        for machine in self.machines:
            machine.record_identity()
        self.clients.save_running()

    def _copy_logs(self):
        while True:
            time.sleep(0.5)
            for server in self.servers:
                server.copy_log()

    def wait(self, what, look):
        """Waits until `look` returns something. Fails at once if a node has ended by itself."""

        def checked():
            for machine in self.machines:
                machine.check()
            return look()

        return wait(what, checked)

    def grow_log(self, server):
        """Saves a large job. Returns whether that was acknowledged."""
        reply = self.clients.put(server.host, "a", metadata={"text": "x" * 30_000})
        for each in self.servers:
            each.copy_log()
        return reply is not None

    def leader(self):
        """Returns the machine of the leader."""

        def leads(server):
            return call(server.host, "GET", "/v1/isleader").status == 200

        return self.wait("a leader", lambda: next(filter(leads, self.servers), None))

    def recover(self):
        """Waits until every server accepts writes, answers reads, and sees all nodes alive."""

        def sees_all(host):
            reply = call(host, "GET", "/v1/members")
            states = [member["statusText"] for member in reply.body] if reply.status == 200 else []
            return states == ["alive"] * len(self.machines)

        for server in self.servers:
            host, name = server.host, server.name
            self.wait(f"{name} to accept a write", lambda: self.clients.put(host, "a"))
            self.wait(f"{name} to answer a read", lambda: self.clients.read(host))
            self.wait(f"{name} to see all nodes alive", lambda: sees_all(host))

    def settle(self):
        """Lets all runs end, and records the execution history of each server."""

        def has_caught_up():
            reply = self.clients.read(0)
            return reply and not any(job["late"] for job in reply.body)

        def histories():
            time.sleep(0.5)
            before = self.clients.read(0)
            found = [self.clients.executions(server.host) for server in self.servers]
            after = self.clients.read(0)
            if not (before and after and all(found)) or before.body != after.body:
                return None
            return int(after.headers["X-Cronclave-Index"]), found

        self.clients.stop()
        self.wait("all late runs to start", has_caught_up)
        self.clients.save_running(disabled=True)
        index, found = self.wait("all executions to end", histories)
        for host, executions in enumerate(found):
            self.history.record("history", host=host, index=index, executions=executions)

    def close(self):
        """Ends all nodes, and completes the recording."""
        self.clients.stop()
        for machine in self.machines:
            machine.send(signal.SIGKILL)
        for machine in self.machines:
            if machine.process:
                machine.process.wait()
        for server in self.servers:
            server.copy_log()
        self.history.close()
