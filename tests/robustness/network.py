"""The network: a namespace with a TUN device for each machine, and a router between them.

The router drops and delays packets itself, because many kernels are built without netem.
"""

import collections
import fcntl
import heapq
import itertools
import os
import random
import select
import struct
from typing import NamedTuple

from system import background, now, run

# From linux/if_tun.h.
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x0001, 0x1000

# The number of the machine of the clients. Those of nodes begin at 0.
CLIENTS = 99


class Link(NamedTuple):
    """What happens to packets in one direction: the share that is lost, and seconds of delay."""

    loss: float = 0
    delay: float = 0
    jitter: float = 0


WELL, CUT = Link(), Link(loss=1)


def address(host: int) -> str:
    """Returns the address of a machine, in a range that is reserved for documentation."""
    return f"192.0.2.{host + 1}"


def namespace(host: int) -> str:
    """Returns the file of the network namespace of a machine."""
    return f"/run/netns/n{host + 1}"


class Network:
    """Passes packets between machines. `links` has the faulty links, and `carried` the bytes, by sender and receiver."""

    def __init__(self, machines: int) -> None:
        self.links: dict[tuple[int, int], Link] = {}
        self.carried: collections.Counter[tuple[int, int]] = collections.Counter()
        self.dropped = self.delayed = 0
        self.devices = {host: self._plug(host) for host in [*range(machines), CLIENTS]}
        background(self._route)

    @staticmethod
    def _plug(host: int) -> int:
        name = f"n{host + 1}"
        device = os.open("/dev/net/tun", os.O_RDWR)
        fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", name.encode(), IFF_TUN | IFF_NO_PI))
        ip = ["ip"]
        if host != CLIENTS:
            run("ip", "netns", "add", name)
            run("ip", "link", "set", name, "netns", name)
            ip = ["nsenter", f"--net={namespace(host)}", "ip"]
        run(*ip, "address", "add", f"{address(host)}/24", "dev", name)
        run(*ip, "link", "set", name, "mtu", 9000, "up")
        run(*ip, "link", "set", "lo", "up")
        return device

    def _route(self) -> None:
        senders = {device: host for host, device in self.devices.items()}
        held: list[tuple[float, int, int, bytes]] = []
        numbers = itertools.count()
        while True:
            timeout = max(0, held[0][0] - now()) if held else None
            for device in select.select(senders, [], [], timeout)[0]:
                packet = os.read(device, 9000)
                receiver = packet[19] - 1
                if packet[0] >> 4 != 4 or receiver not in self.devices:
                    continue
                self.carried[senders[device], receiver] += len(packet)
                link = self.links.get((senders[device], receiver), WELL)
                if random.random() < link.loss:
                    self.dropped += 1
                elif link.delay:
                    self.delayed += 1
                    due = now() + link.delay + random.random() * link.jitter
                    heapq.heappush(held, (due, next(numbers), receiver, packet))
                else:
                    os.write(self.devices[receiver], packet)
            while held and held[0][0] <= now():
                _, _, receiver, packet = heapq.heappop(held)
                os.write(self.devices[receiver], packet)
