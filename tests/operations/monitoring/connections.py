"""Idle, slow and short connections cost little, and do not hinder other clients."""

import socket
import struct
import time
from pathlib import Path

import pytest

from tests.harness.broker import frame, lists_a_broker, receive
from tests.harness.checks import wait_until
from tests.operations.monitoring.seen import ANSWER_SECONDS, connect, connections, get

IDLE_CONNECTIONS = 10_000
IDLE_BYTES_MAX = 12_000


def resident(pid):
    for line in Path(f"/proc/{pid}/smaps_rollup").read_text().splitlines():
        if line.startswith("Rss:"):
            return int(line.split()[1]) * 1024
    raise ValueError("no Rss")


def test_incomplete_headers_over_http_do_not_block_the_metrics(broker, stack):
    """Many HTTP clients send incomplete headers. The broker still answers `/metrics`, before these connections time out."""
    address = ("127.0.0.1", broker.http_port)
    half = [stack.enter_context(socket.create_connection(address, timeout=ANSWER_SECONDS)) for _ in range(1200)]
    for connection in half:
        connection.sendall(b"GET /metrics HTTP/1.1\r\nX-Slow: ")
    assert get(broker, "/metrics")[0] == 200, "the broker does not answer `/metrics`"

    # The last incomplete request has received nothing yet.
    half[-1].setblocking(False)
    with pytest.raises(BlockingIOError):
        print(half[-1].recv(1))
    assert lists_a_broker(broker.port), "the broker does not respond to Kafka clients"


def test_ten_thousand_idle_connections_use_little_memory(broker):
    """Ten thousand idle connections use little memory, and the broker continues to serve other clients."""
    before = resident(broker.pid())
    idle = []

    try:
        for _ in range(IDLE_CONNECTIONS):
            idle.append(connect(broker))
        wait_until(
            lambda: connections(broker) >= IDLE_CONNECTIONS, ANSWER_SECONDS, "the broker accepts all connections"
        )
        assert lists_a_broker(broker.port), "the broker does not respond to another client"
        each = (resident(broker.pid()) - before) / IDLE_CONNECTIONS
        assert each < IDLE_BYTES_MAX, f"each connection uses {each:.0f} bytes"
    finally:
        for connection in idle:
            connection.close()

    wait_until(lambda: connections(broker) < 100, 60, "the broker has closed all connections")
    print(f"{each:.0f} bytes per connection")


def test_a_client_that_never_reads_uses_little_memory(broker):
    """A client sends requests continuously and never reads. The broker must not collect the responses in memory without limit."""
    before = resident(broker.pid())
    request = frame(3, 1, struct.pack(">i", -1))

    with connect(broker) as connection:
        connection.settimeout(1)
        try:
            while True:
                connection.sendall(request * 1000)
        except TimeoutError:
            pass
        assert lists_a_broker(broker.port), "the broker does not respond to another client"
        grown = resident(broker.pid()) - before

    assert grown < 50_000_000, f"the broker's memory grew by {grown / 1e6:.0f} MB"
    print(f"{grown / 1e6:.1f} MB more")


def test_a_request_that_arrives_byte_by_byte_gets_its_response(broker):
    """A client sends a request byte by byte. The broker responds when the request is complete, and serves other clients meanwhile."""
    request = frame(3, 1, struct.pack(">i", 0))
    with connect(broker) as connection:
        for place in range(len(request)):
            connection.sendall(request[place : place + 1])
            assert lists_a_broker(broker.port), "the broker does not respond to another client"
        (size,) = struct.unpack(">i", receive(connection, 4))
        receive(connection, size)


def test_short_connections_leave_nothing_behind(broker):
    """After 2,000 short connections, half of them closed by a reset, the broker has no open connections and its memory has not grown."""
    before = resident(broker.pid())
    begin = time.monotonic()
    count = 2_000

    for number in range(count):
        connection = connect(broker)
        if number % 2:
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        connection.close()

    rate = count / (time.monotonic() - begin)
    assert lists_a_broker(broker.port), "the broker does not respond to a new client"

    wait_until(lambda: connections(broker) < 100, ANSWER_SECONDS, "the broker has closed all connections")
    grown = resident(broker.pid()) - before
    assert grown < 50_000_000, f"the broker's memory grew by {grown / 1e6:.0f} MB"
    print(f"{rate:.0f} connections per second, {grown / 1e6:.1f} MB more")
