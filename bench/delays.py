"""A delay for each flush, and one for each request between brokers. FLUSH_MS and NETWORK_MS add them to any row.

DISK_MODE chooses how the flushes of a broker share the disk: see slow_flush.c.
"""

import contextlib
import os
import struct
import subprocess
from collections.abc import Iterator
from pathlib import Path

from bench import measure
from tests.harness.clusters import BROKER, Cluster, Node
from tests.harness.ports import reserve_ports

FLUSH_MS, NETWORK_MS = (float(os.environ.get(name, "0")) for name in ("FLUSH_MS", "NETWORK_MS"))
DISK_MODES = ("overlapping", "serial", "3000-ops")
DISK_MODE = os.environ.get("DISK_MODE", DISK_MODES[0])
# Whether all rows need slow_flush.c.
IS_DISK_SLOWER = FLUSH_MS > 0 or DISK_MODE != DISK_MODES[0]
# One report measured this on Amazon's gp3.
CLOUD_FLUSH_MS = 2.6


def flush_environment(folder, delay_ms):
    """Builds slow_flush.c in a folder. Returns the environment variables that delay the flushes of a program."""
    library, delay = folder / "slow_flush.so", folder / "flush_us"
    source = Path(__file__).with_name("slow_flush.c")
    subprocess.run(["cc", "-std=c23", "-O2", "-shared", "-fPIC", "-o", library, source], check=True)
    delay.write_bytes(encoded(delay_ms))
    return {"LD_PRELOAD": str(library), "FLUSH_US_FILE": str(delay)}


def encoded(delay_ms):
    return struct.pack("l", round(delay_ms * 1000))


@contextlib.contextmanager
def flushes_slower_by(delay_ms: float) -> Iterator[None]:
    """Delays the flushes of the running brokers during the block. The row needs `delays_flushes`."""
    # The brokers have mapped the file, so it must never be truncated.
    with open(os.environ["FLUSH_US_FILE"], "r+b") as file:
        os.pwrite(file.fileno(), encoded(FLUSH_MS + delay_ms), 0)
        try:
            yield
        finally:
            os.pwrite(file.fileno(), encoded(FLUSH_MS), 0)


class DistantNode(Node):
    """Other brokers reach this node through a relay. Clients and the controllers' quorum have no delay."""

    def __init__(self, cluster, *arguments):
        super().__init__(cluster, *arguments)
        self.inner, self.relayed = (f"127.0.0.1:{port}" for port in reserve_ports(2))
        relay = measure.begin("relay", self.relayed, to=self.inner, delay=NETWORK_MS)
        cluster.stack.callback(measure.finish, relay)

    def properties(self):
        properties = super().properties()
        if BROKER not in self.roles:
            return properties
        return properties | {
            "listeners": f"{properties['listeners']},BROKERS://{self.inner}",
            "advertised.listeners": f"PLAINTEXT://{self.bootstrap},BROKERS://{self.relayed}",
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,BROKERS:PLAINTEXT",
            "inter.broker.listener.name": "BROKERS",
        }


class DistantCluster(Cluster):
    """A round trip between two brokers takes NETWORK_MS longer. The relays run until `stack` ends."""

    node_class = DistantNode

    def __init__(self, stack, *arguments, **options):
        self.stack = stack
        super().__init__(*arguments, **options)
