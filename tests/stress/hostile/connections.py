"""Many connections at once, and connections that send incomplete requests: the broker limits them and continues to serve other clients."""

import os
import socket
import struct
from functools import partial
from pathlib import Path

import pytest

from tests.harness.batch import batch, produce_body, record
from tests.harness.broker import Broker, ask, frame, lists_a_broker, receive
from tests.harness.checks import wait_until
from tests.harness.ports import reserve_port
from tests.harness.small_machines import BACKLOG

pytestmark = pytest.mark.area("frames")

TOPIC = "hostile"
PRODUCE, METADATA, CREATE_TOPICS = 0, 3, 19
GROWTH_BYTES_MAX = 200_000_000
EACH = 1_000
PROMISES = 4_100
DEAF = 50
DEAF_TOPICS = 50
IDLE_MS = 10_000
CLOSE_SECONDS_MAX = 60
ANSWER_SECONDS = 20
# Long enough to conclude that the broker sends no response.
SILENCE_SECONDS = 1.0
PING = frame(METADATA, 1, struct.pack(">i", 0))
# Enough requests that the last use of two connections differs clearly.
PINGS = 200


def connect(port, host=None):
    """Connects from the loopback address `host` if one is given."""
    source = (host, 0) if host else None
    return socket.create_connection(("127.0.0.1", port), timeout=ANSWER_SECONDS, source_address=source)


def ping(connection):
    """Sends a request and reads the response."""
    connection.sendall(PING)
    (size,) = struct.unpack(">i", receive(connection, 4))
    receive(connection, size)


def is_closed(connection):
    """Returns whether the broker has closed the connection. The caller expects no response on it."""
    connection.setblocking(False)
    try:
        return connection.recv(1) == b""
    except BlockingIOError:
        return False
    except OSError:
        return True
    finally:
        connection.settimeout(ANSWER_SECONDS)


def is_served(port, host):
    """Opens another connection from an address. Returns it if the broker responds, and None otherwise."""
    connection = connect(port, host)
    try:
        ping(connection)
    except OSError:
        connection.close()
        return None
    return connection


def resident(pid):
    """Returns the resident memory of the process in bytes."""
    return int(Path(f"/proc/{pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE")


def create_topic(broker):
    """Creates the topic with one partition."""
    with socket.create_connection(("127.0.0.1", broker.port), timeout=ANSWER_SECONDS) as connection:
        connection.sendall(frame(CREATE_TOPICS, 2, new_topic(TOPIC)))
        (size,) = struct.unpack(">i", receive(connection, 4))
        answer = receive(connection, size)
    (error,) = struct.unpack_from(">h", answer, 4 + 4 + 4 + 2 + len(TOPIC))
    assert error == 0, f"CreateTopics returned error {error}"


def assert_growth_is_small(broker, before, bytes_max=GROWTH_BYTES_MAX):
    """Compares the resident memory with an earlier value."""
    grown = resident(broker.pid()) - before
    print(f"the broker's memory grew by {grown / 1e6:.1f} MB")

    assert grown < bytes_max


def new_topic(name):
    """Returns the body of a CreateTopics request (version 2) for a topic with one partition."""
    return struct.pack(">ih", 1, len(name)) + name.encode() + struct.pack(">ihiiib", 1, 1, 0, 0, 30_000, 0)


class Crowded(Broker):
    """A broker that closes idle connections after 10 seconds."""

    def __init__(self, home):
        super().__init__(home, properties={"connections.max.idle.ms": str(IDLE_MS), **BACKLOG})


class Bounded(Broker):
    """A broker with an inter-broker listener and `max.connections=3`.

    It has one network thread, because in Apache Kafka each network thread closes a connection.
    """

    def __init__(self, home):
        super().__init__(home)
        self.inner_port = reserve_port()
        self.extra = {
            "listeners": f"PLAINTEXT://127.0.0.1:{self.port},INNER://127.0.0.1:{self.inner_port},"
            f"CONTROLLER://127.0.0.1:{self.controller_port}",
            "advertised.listeners": f"PLAINTEXT://127.0.0.1:{self.port},INNER://127.0.0.1:{self.inner_port}",
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,INNER:PLAINTEXT,CONTROLLER:PLAINTEXT",
            "inter.broker.listener.name": "INNER",
            "max.connections": "3",
            "num.network.threads": "1",
        }


class OfAddresses(Broker):
    """A broker that limits connections per address, and queues one request at a time."""

    def __init__(self, home):
        super().__init__(
            home,
            properties={
                "max.connections.per.ip": "3",
                "max.connections.per.ip.overrides": "127.0.0.3:5,127.0.0.1:200",
                "queued.max.requests": "1",
            },
        )


@pytest.fixture(scope="module")
def crowded(tmp_path_factory):
    with Crowded(tmp_path_factory.mktemp("crowded")) as broker:
        create_topic(broker)
        yield broker


@pytest.fixture
def bounded(tmp_path):
    with Bounded(tmp_path) as broker:
        yield broker


@pytest.fixture(scope="module")
def limited(tmp_path_factory):
    with OfAddresses(tmp_path_factory.mktemp("limited")) as broker:
        create_topic(broker)
        yield broker


def announce_large_requests(broker, announced):
    """Thousands of connections announce a large request and send little of it, three times. The broker answers small and large requests of
    other clients."""
    before, held = resident(broker.pid()), []
    large = frame(PRODUCE, 7, produce_body(TOPIC, batch(record(bytes(900_000)))))

    try:
        for sent in (10, 10, 70_000):
            for connection in held:
                connection.close()
            held = [connect(broker.port) for _ in range(PROMISES)]
            for connection in held:
                connection.setblocking(False)
                connection.send(struct.pack(">i", announced) + bytes(sent))
            assert lists_a_broker(broker.port), (
                f"the broker does not respond to a new client after {PROMISES} incomplete requests"
            )
            wait_until(
                lambda: is_answered(broker.port, large),
                ANSWER_SECONDS,
                "the broker answers a large request of another client",
            )

        assert_growth_is_small(broker, before, 3 * GROWTH_BYTES_MAX)
    finally:
        for connection in held:
            connection.close()


def is_answered(port, request):
    """Returns the response, or None if the broker closes the connection.

    While the broker disconnects thousands of connections, it may also disconnect a new client. Clients retry.
    """
    try:
        return ask(port, request, ANSWER_SECONDS)
    except ConnectionError:
        return None


# Apache Kafka fails this test and the next: it does not respond, or its heap is full.
@pytest.mark.yeoul_only
def test_4100_connections_that_announce_50_mb_each(crowded):
    announce_large_requests(crowded, 50_000_000)


@pytest.mark.yeoul_only
def test_50_connections_that_read_no_responses(crowded):
    """Connections request all metadata many times and read no response. The broker serves other clients, and its memory stays bounded."""
    for number in range(DEAF_TOPICS):
        ask(crowded.port, frame(CREATE_TOPICS, 2, new_topic(f"{number:0200}")), ANSWER_SECONDS)
    before, held = resident(crowded.pid()), []
    everything = frame(METADATA, 1, struct.pack(">i", -1))

    try:
        for _ in range(DEAF):
            held.append(connect(crowded.port))
            held[-1].setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
            held[-1].sendall(everything * 100)
            assert lists_a_broker(crowded.port), (
                f"the broker does not respond to a new client beside {len(held)} others"
            )

        assert_growth_is_small(crowded, before, 3 * GROWTH_BYTES_MAX)
    finally:
        for connection in held:
            connection.close()


def test_4000_connections_that_send_incomplete_requests(crowded):
    """Thousands of connections send nothing, half of a length, or half of a frame. The broker serves other clients, and closes these
    connections later."""
    whole = frame(PRODUCE, 7, produce_body(TOPIC, batch(record(b"hello"))))
    before, held = resident(crowded.pid()), []

    try:
        for begun in (b"", whole[:2], whole[:10], whole[:40]):
            for _ in range(EACH):
                held.append(connect(crowded.port))
                held[-1].sendall(begun)
            assert lists_a_broker(crowded.port), (
                f"{len(held)} idle connections are open, and the broker does not respond to a new client"
            )

        assert_growth_is_small(crowded, before)

        # Apache Kafka closes them one by one, a few per second.
        enough = all if crowded.kind == "yeoul" else any
        wait_until(
            lambda: enough(map(is_closed, held)), CLOSE_SECONDS_MAX, "the broker closes the idle connections", pause=0.5
        )
        assert lists_a_broker(crowded.port), (
            "the broker does not respond to a new client after it closed the idle connections"
        )
    finally:
        for connection in held:
            connection.close()


def test_the_limit_of_all_connections(bounded):
    """At `max.connections`, a new client waits. For a new connection of another broker, the broker closes the client connection that was
    idle longest."""
    clients = [connect(bounded.port) for _ in range(3)]
    ping(clients[1])
    # The broker notes the use of a connection shortly after it has sent the response, so one request to each of the others is not enough.
    for _ in range(PINGS):
        ping(clients[2])
        ping(clients[0])

    waiting = connect(bounded.port)
    waiting.sendall(PING)
    waiting.settimeout(SILENCE_SECONDS)
    with pytest.raises(TimeoutError):
        waiting.recv(1)
    waiting.settimeout(ANSWER_SECONDS)

    broker_connection = connect(bounded.inner_port)
    ping(broker_connection)
    wait_until(lambda: is_closed(clients[1]), ANSWER_SECONDS, "the broker closes the connection that was idle longest")
    ping(clients[0])
    ping(clients[2])
    broker_connection.close()
    receive(waiting, 4)
    for connection in (*clients, waiting):
        connection.close()


@pytest.mark.parametrize(("host", "count"), [("127.0.0.2", 3), ("127.0.0.3", 5)])
def test_the_limit_of_connections_per_address(limited, host, count):
    """The broker closes each connection above the limit of its address. One address has its own limit."""
    kept = [is_served(limited.port, host) for _ in range(count)]
    assert all(kept), f"the broker does not serve {count} connections from {host}"
    assert is_served(limited.port, host) is None, f"the broker serves {count + 1} connections from {host}"
    assert lists_a_broker(limited.port), "the broker does not serve another address"

    kept.pop().close()
    kept.append(
        wait_until(
            partial(is_served, limited.port, host), ANSWER_SECONDS, f"the broker serves a new connection from {host}"
        )
    )
    for connection in kept:
        connection.close()


def test_a_queue_of_one_request(limited):
    """With `queued.max.requests=1` the broker serves many clients, most of which wait for records."""
    fetch = frame(
        1,
        4,
        struct.pack(">iiiibi", -1, 60_000, 1, 1_000_000, 0, 1)
        + struct.pack(">h7sii", 7, TOPIC.encode(), 1, 0)
        + struct.pack(">qi", 0, 1_000_000),
    )

    clients = [connect(limited.port) for _ in range(100)]
    for client in clients:
        client.sendall(fetch)

    for number in range(20):
        ask(limited.port, frame(CREATE_TOPICS, 2, new_topic(f"made-{number}")), ANSWER_SECONDS)
    ask(limited.port, frame(PRODUCE, 7, produce_body(TOPIC, batch(record(b"hello")))), ANSWER_SECONDS)

    for client in clients:
        receive(client, 4)
        client.close()
