"""A network namespace for each zone. A thread passes the packets between them: it delays, counts and drops them.

The calling thread reaches all zones over other links, which have no delay and do not count.
"""

import contextlib
import fcntl
import os
import select
import socket
import struct
import threading
import time
from collections import deque
from collections.abc import Sequence

from tests.harness.network import Network, ip, private_network

DELAY_SECONDS = 0.001
# The size of packets between the zones of AWS.
MTU = 9001
# From <linux/if_tun.h>: a device for IP packets without a prefix.
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x0001, 0x1000
DESTINATION = slice(16, 20)


def address(zone: int) -> str:
    return f"10.0.{zone}.2"


class Links:
    """The calling thread is in a private network until `stack` ends."""

    def __init__(self, zones: Sequence[int], stack: contextlib.ExitStack) -> None:
        # The bytes of all IP packets from one zone to another.
        self.bytes = 0
        self.cut_zone: int | None = None
        self.has_ended = threading.Event()

        stack.enter_context(private_network())
        # The words that run a command in a zone.
        self.wrappers = {zone: Network.add_namespace(zone, stack) for zone in zones}
        self.devices = {zone: self.add_device(zone, stack) for zone in zones}
        thread = threading.Thread(target=self.forward)
        thread.start()
        stack.callback(thread.join)
        stack.callback(self.has_ended.set)

    def add_device(self, zone: int, stack: contextlib.ExitStack) -> int:
        device = os.open("/dev/net/tun", os.O_RDWR)
        stack.callback(os.close, device)
        fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", b"zones", IFF_TUN | IFF_NO_PI))

        wrapper = self.wrappers[zone]
        ip(f"link set zones netns {wrapper[1].removeprefix('--target=')}")
        routes = [
            f"route add {address(other)} dev zones src {address(zone)}" for other in self.wrappers if other != zone
        ]
        ip(f"link set zones mtu {MTU} txqueuelen 10000 up", *routes, wrapper=wrapper)
        return device

    def forward(self) -> None:
        sources = {device: zone for zone, device in self.devices.items()}
        targets = {socket.inet_aton(address(zone)): zone for zone in self.devices}
        delayed: deque[tuple[float, int, bytes]] = deque()
        while not self.has_ended.is_set():
            wait_seconds = max(0, delayed[0][0] - time.monotonic()) if delayed else 0.1
            for device in select.select(sources, [], [], wait_seconds)[0]:
                packet = os.read(device, MTU)
                target = targets.get(packet[DESTINATION])
                if target is not None and self.cut_zone not in (sources[device], target):
                    self.bytes += len(packet)
                    delayed.append((time.monotonic() + DELAY_SECONDS, target, packet))

            while delayed and delayed[0][0] <= time.monotonic():
                _, target, packet = delayed.popleft()
                os.write(self.devices[target], packet)
