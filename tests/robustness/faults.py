"""The faults. Each is a generator: it begins the fault, yields the affected machines, and ends it."""

import itertools
import signal
import time

from network import CLIENTS, CUT, Link


class Faults:
    """Faults for a cluster. Half of those for some machines affect `leader`."""

    def __init__(self, cluster, chance, leader):
        self.cluster, self.chance, self.leader = cluster, chance, leader
        self.machines = cluster.machines

    def _some(self):
        """Returns as many machines as the cluster can lose servers, or fewer."""
        count = self.chance.randint(1, max(1, (len(self.cluster.servers) - 1) // 2))
        order = self.chance.sample(self.machines, len(self.machines))
        if self.chance.random() < 0.5:
            order.sort(key=lambda machine: machine is not self.leader)
        return order[:count]

    def _crash(self, machines, loses_power):
        # A write that was just acknowledged is the easiest one to lose.
        self.cluster.clients.acknowledged.clear()
        self.cluster.clients.acknowledged.wait(1)
        for machine in machines:
            machine.send(signal.SIGKILL)
        for machine in machines:
            if loses_power:
                machine.cut_power()
            else:
                machine.stop()
        yield machines
        for machine in machines:
            machine.start()

    def _links(self, pairs, link, machines):
        self.cluster.network.links = dict.fromkeys(pairs, link)
        yield machines
        self.cluster.network.links = {}

    def _from(self, machines):
        return [(a.host, b.host) for a in machines for b in self.machines if b not in machines]

    def _clocks(self, machines, seconds):
        for machine in machines:
            machine.set_clock(seconds)
        time.sleep(2)
        yield machines
        for machine in machines:
            machine.set_clock(0)
        time.sleep(2)

    def kill(self):
        """SIGKILL for some nodes. The processes of their jobs go on."""
        return self._crash(self._some(), loses_power=False)

    def kill_all(self):
        """SIGKILL for all nodes at once."""
        return self._crash(self.machines, loses_power=False)

    def power_cut(self):
        """Some machines lose their processes, and what was not synced."""
        return self._crash(self._some(), loses_power=True)

    def power_cut_all(self):
        """All machines lose their power at once."""
        return self._crash(self.machines, loses_power=True)

    def restart(self):
        """SIGTERM for a node, which has to exit with 0."""
        machine = self._some()[0]
        machine.stop(signal.SIGTERM)
        yield [machine]
        machine.start()

    def fall_behind(self):
        """A server is down until the others have purged its next entry, so that it needs a snapshot."""
        behind, *others = self.chance.sample(self.cluster.servers, len(self.cluster.servers))
        behind.stop()
        read = self.cluster.wait("a read", lambda: self.cluster.clients.read(others[0].host))
        # More entries than a log keeps after a snapshot.
        beyond = int(read.headers["X-Cronclave-Index"]) + 20

        def have_snapshots():
            self.cluster.grow_log(others[0])
            return all(server.snapshot() > beyond for server in others)

        self.cluster.wait("new snapshots", have_snapshots)
        yield [behind]
        behind.start()

    def pause(self):
        """SIGSTOP for some nodes."""
        machines = self._some()
        for machine in machines:
            machine.send(signal.SIGSTOP)
        yield machines
        for machine in machines:
            machine.send(signal.SIGCONT)

    def partition(self):
        """Some machines are cut off from the others. Clients reach all."""
        machines = self._some()
        pairs = self._from(machines)
        return self._links(pairs + [pair[::-1] for pair in pairs], CUT, machines)

    def one_way(self):
        """Some machines can only send to the others, or only receive."""
        machines, direction = self._some(), self.chance.choice([1, -1])
        return self._links([pair[::direction] for pair in self._from(machines)], CUT, machines)

    def partial(self):
        """The leader reaches only one other server, which reaches all."""
        others = [server for server in self.cluster.servers if server is not self.leader]
        others.remove(self.chance.choice(others))
        pairs = [(self.leader.host, other.host) for other in others]
        return self._links(pairs + [pair[::-1] for pair in pairs], CUT, [self.leader, *others])

    def loss(self):
        """All links lose packets, also those of clients."""
        pairs = itertools.permutations([*range(len(self.machines)), CLIENTS], 2)
        return self._links(pairs, Link(loss=self.chance.uniform(0.05, 0.4)), self.machines)

    def delay(self):
        """All links between nodes delay packets, and change their order."""
        delay = self.chance.choice([0.005, 0.02, 0.05, 0.2])
        pairs = itertools.permutations(range(len(self.machines)), 2)
        return self._links(pairs, Link(delay=delay, jitter=delay / 2), self.machines)

    def clock(self):
        """The clock of one machine jumps, and jumps back."""
        seconds = self.chance.choice([1, -1]) * self.chance.choice([3, 60, 600])
        return self._clocks(self._some()[:1], seconds)

    def clock_all(self):
        """All clocks are put back, and later corrected."""
        return self._clocks(self.machines, -self.chance.randint(3, 20))

    def full_disk(self):
        """Some disks, or all, are full. One of their nodes is killed, and starts on its full disk."""
        machines = self.chance.choice([self._some(), self.machines])
        for machine in machines:
            machine.disk.fill()
        # Large jobs use up the space that the logs have allocated in advance.
        for _ in range(12):
            if not self.cluster.grow_log(self.leader):
                break
        restarted = self.chance.choice(machines)
        restarted.stop()
        restarted.start()
        yield machines
        for machine in machines:
            machine.disk.free()


NAMES = [name for name in vars(Faults) if not name.startswith("_")]

# One fault of each of these lists may happen at the same time.
OF_LINKS = ["partition", "one_way", "partial", "loss", "delay"]
OF_MACHINES = ["kill", "power_cut", "pause", "full_disk"]
