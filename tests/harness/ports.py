"""Reserves ports for the servers of the tests, so that no two of them get the same port, even while one is down.

A process locks blocks of ports, and keeps them until it ends. The locks are on files, so they hold for all users and
in all network namespaces. A process that has its share of the blocks uses them again, beginning with the oldest.
"""

import contextlib
import fcntl
import itertools
import os
import socket
import threading
from collections.abc import Iterator
from pathlib import Path

from tests.harness.checks import Failure

# Linux takes the ports of outgoing connections from above this range, and the inventory example takes its ports from below.
PORTS = range(15_000, 32_000)
PORTS_PER_BLOCK = 100
# The share of a process. A server that is down keeps its ports until the process has reserved so many further blocks.
BLOCKS_MAX = 20
# It does not follow TMPDIR, which differs between the processes of the tests.
LOCK_FOLDER = Path("/tmp")
LOCK = threading.Lock()


def lock_block(first_port: int) -> bool:
    """Reserves a block until this process ends. False if the block is reserved already."""
    path = LOCK_FOLDER / f"yeoul-test-ports-{first_port}.lock"
    # Linux can refuse O_CREAT for the file of another user, so only the first process uses that flag.
    with contextlib.suppress(FileExistsError):
        path.touch(exist_ok=False)
        path.chmod(0o444)

    descriptor = os.open(path, os.O_RDONLY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        os.close(descriptor)
        return False
    return True


def own_ports() -> Iterator[int]:
    """The ports of this process, in an endless circle. It locks each block only when it needs the block."""
    locked = itertools.islice(filter(lock_block, PORTS[::PORTS_PER_BLOCK]), BLOCKS_MAX)
    return itertools.cycle(port for first in locked for port in range(first, first + PORTS_PER_BLOCK))


OWN_PORTS = own_ports()


def reserve_ports(count: int) -> list[int]:
    """A list of consecutive free ports. No other test process gets them until this process ends."""
    ports: list[int] = []
    with LOCK:
        for port in itertools.islice(OWN_PORTS, BLOCKS_MAX * PORTS_PER_BLOCK):
            if ports and port != ports[-1] + 1:
                ports.clear()
            if is_free(port):
                ports.append(port)
            if len(ports) == count:
                return ports
    raise Failure(f"the tests use all their ports, and need {count} more")


def reserve_port() -> int:
    """A single free port."""
    return reserve_ports(1)[0]


def reserve_server_port() -> int:
    """A value for `--port` of `yeoul server` or `yeoul demo`. The controller and the console can listen on the next three ports."""
    return reserve_ports(4)[0]


def reserve_local_cluster_port() -> int:
    """A value for `yeoul local-cluster --port`. Its brokers, controllers and consoles listen on the following ports."""
    return reserve_ports(32)[0]


def is_free(port: int) -> bool:
    """Whether a server could listen on the port now."""
    with socket.socket() as listener:
        try:
            listener.bind(("", port))
        except OSError:
            return False
    return True
