"""Reserves ports for the servers of the tests, so that no two of them get the same port, even while one is down."""

import functools
import socket
import threading

from tests.harness.checks import Failure

# Linux takes the ports of outgoing connections from above this range, and the inventory example takes its ports from below.
UNUSED = iter(range(15_000, 32_000))
PORTS_PER_BLOCK = 64
LOCK = threading.Lock()


def reserve_ports(count):
    """A list of consecutive free ports. No test process gets them again until this process ends."""
    ports = []
    with LOCK:
        for port in UNUSED:
            if reserve_block(port // PORTS_PER_BLOCK) and is_free(port):
                ports.append(port)
            else:
                ports.clear()
            if len(ports) == count:
                return ports
    raise Failure(f"the tests have used all their ports, and need {count} more")


def reserve_port():
    return reserve_ports(1)[0]


def reserve_server_port():
    """A value for `--port` of `yeoul server` or `yeoul demo`. The controller and the console can listen on the next three ports."""
    return reserve_ports(4)[0]


def reserve_local_cluster_port():
    """A value for `yeoul local-cluster --port`. Its brokers, controllers and consoles listen on the following ports."""
    return reserve_ports(32)[0]


@functools.cache
def reserve_block(number):
    """A socket whose name reserves a block of ports until this process ends. None if another process has the block."""
    reservation = socket.socket(socket.AF_UNIX)
    try:
        reservation.bind(f"\0yeoul-test-ports-{number}")
    except OSError:
        reservation.close()
        return None
    return reservation


def is_free(port):
    with socket.socket() as listener:
        try:
            listener.bind(("", port))
        except OSError:
            return False
    return True
