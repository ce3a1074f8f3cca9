"""A network that delays and drops packets. It is a TUN device, because not every kernel has netem.

Each packet to `SUBNET` comes back with its two addresses swapped, which keeps its checksums valid. A connection to any
address there thus reaches the same port of `POD_IP`, and both of its directions pass through here.
"""

import asyncio
import fcntl
import os
import random
import socket
import struct
import subprocess
from dataclasses import dataclass, field

from .cluster import POD_IP

SUBNET = "10.8.0.0/24"
PODS = "10.8.0.1", "10.8.0.2"
# Like a cluster IP, it gives each connection to one of the ready pods.
VIRTUAL = "10.8.0.100"
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x1, 0x1000
IPV4_WITHOUT_OPTIONS, SYN = 0x45, 0x2

# The address that was dialed, and the dialer's port.
Flow = tuple[str, int]


@dataclass
class Link:
    """The way to one port of the pods."""

    rng: random.Random
    round_trip: float = 0
    # The number of coming connections that lead nowhere.
    lost_dials: int = 0
    # The share of SYNs that is dropped.
    syn_loss: float = 0
    ready: list[str] = field(default_factory=lambda: list(PODS))
    alive: set[str] = field(default_factory=lambda: set(PODS))
    pods: dict[Flow, str | None] = field(default_factory=dict)
    dropped: int = 0

    def carries(self, flow: Flow, flags: int) -> bool:
        """Returns whether a packet arrives."""
        if flow not in self.pods:
            pod = self.rng.choice(self.ready) if flow[0] == VIRTUAL else flow[0]
            self.pods[flow] = None if self.lost_dials else pod
            self.lost_dials = max(0, self.lost_dials - 1)
        is_lost = self.pods[flow] not in self.alive or (flags & SYN and self.rng.random() < self.syn_loss)
        self.dropped += bool(is_lost)
        return not is_lost


class Router:
    """Carries the packets of its `links`, whose keys are ports. It runs in the current event loop."""

    def __init__(self) -> None:
        self.links: dict[int, Link] = {}
        self._loop, self._device = asyncio.get_running_loop(), os.open("/dev/net/tun", os.O_RDWR)
        fcntl.ioctl(self._device, TUNSETIFF, struct.pack("16sH22x", b"pods", IFF_TUN | IFF_NO_PI))
        # Large packets keep this program from limiting the throughput.
        for command in "link set pods mtu 65000 txqueuelen 10000 up", f"route add {SUBNET} dev pods src {POD_IP}":
            subprocess.run(f"PATH=$PATH:/usr/sbin ip {command}", shell=True, check=True)
        os.set_blocking(self._device, False)
        self._loop.add_reader(self._device, self._drain)

    def _drain(self) -> None:
        try:
            while True:
                self._route(os.read(self._device, 1 << 16))
        except BlockingIOError:
            pass

    def _route(self, packet: bytes) -> None:
        if packet[0] != IPV4_WITHOUT_OPTIONS or packet[9] != socket.IPPROTO_TCP:
            return
        source, destination, *ports, flags = struct.unpack_from(">4s4sHH9xB", packet, 12)
        # The links' ports are below those that the kernel assigns.
        link = self.links.get(min(ports))
        if link and link.carries((socket.inet_ntoa(destination), max(ports)), flags):
            swapped = packet[:12] + destination + source + packet[20:]
            self._loop.call_later(link.round_trip / 2, os.write, self._device, swapped)
