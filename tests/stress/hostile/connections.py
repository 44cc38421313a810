"""Many connections at once, and connections that send incomplete requests: the broker limits them and continues to serve other clients."""

import socket
import struct

from tests.harness.batch import batch, produce_body, record
from tests.harness.broker import Broker, ask, frame, lists_a_broker, receive
from tests.harness.checks import check, wait_until
from tests.harness.ports import reserve_port

PRODUCE, METADATA = 0, 3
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
# The test opens many connections at once. A full accept queue would delay each further connection by a second.
BACKLOG = {"socket.listen.backlog.size": "4096"}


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


def half_open(broker, resident, growth_bytes_max):
    """Thousands of connections send nothing, half of a length, or half of a frame. The broker serves other clients, and closes these
    connections later."""
    whole = frame(PRODUCE, 7, produce_body("hostile", batch(record(b"hello"))))
    before, held = resident(broker.pid()), []
    try:
        for begun in (b"", whole[:2], whole[:10], whole[:40]):
            for _ in range(EACH):
                held.append(connect(broker.port))
                held[-1].sendall(begun)
            check(
                lists_a_broker(broker.port),
                f"{len(held)} idle connections are open, and the broker does not respond to a new client",
            )
        grown = resident(broker.pid()) - before
        check(grown < growth_bytes_max, f"the broker's memory grew by {grown / 1e6:.0f} MB")
        # Apache Kafka closes them one by one, a few per second.
        enough = all if broker.kind == "yeoul" else any
        wait_until(
            lambda: enough(map(is_closed, held)), CLOSE_SECONDS_MAX, "the broker closes the idle connections", pause=0.5
        )
        check(
            lists_a_broker(broker.port),
            "the broker does not respond to a new client after it closed the idle connections",
        )
        return f"{grown / 1e6:.1f} MB more"
    finally:
        for connection in held:
            connection.close()


def unfinished(broker, resident, growth_bytes_max, announced=50_000_000):
    """Thousands of connections announce a large request and send little of it, three times. The broker answers small and large requests of
    other clients."""
    before, held = resident(broker.pid()), []
    large = frame(PRODUCE, 7, produce_body("hostile", batch(record(bytes(900_000)))))
    try:
        for sent in (10, 10, 70_000):
            for connection in held:
                connection.close()
            held = [connect(broker.port) for _ in range(PROMISES)]
            for connection in held:
                connection.setblocking(False)
                connection.send(struct.pack(">i", announced) + bytes(sent))
            check(
                lists_a_broker(broker.port),
                f"the broker does not respond to a new client after {PROMISES} incomplete requests",
            )
            wait_until(
                lambda: is_answered(broker.port, large),
                ANSWER_SECONDS,
                "the broker answers a large request of another client",
            )
        grown = resident(broker.pid()) - before
        check(grown < 3 * growth_bytes_max, f"the broker's memory grew by {grown / 1e6:.0f} MB")
        return f"{grown / 1e6:.1f} MB more"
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


def deaf(broker, resident, growth_bytes_max):
    """Connections request all metadata many times and read no response. The broker serves other clients, and its memory stays bounded."""
    for number in range(DEAF_TOPICS):
        ask(broker.port, frame(19, 2, new_topic(f"{number:0200}")), ANSWER_SECONDS)
    before, held = resident(broker.pid()), []
    everything = frame(METADATA, 1, struct.pack(">i", -1))
    try:
        for _ in range(DEAF):
            held.append(connect(broker.port))
            held[-1].setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
            held[-1].sendall(everything * 100)
            check(lists_a_broker(broker.port), f"the broker does not respond to a new client beside {len(held)} others")
        grown = resident(broker.pid()) - before
        check(grown < 3 * growth_bytes_max, f"the broker's memory grew by {grown / 1e6:.0f} MB")
        return f"{grown / 1e6:.1f} MB more"
    finally:
        for connection in held:
            connection.close()


def for_brokers(broker):
    """At `max.connections`, a new client waits. For a new connection of another broker, the broker closes the client connection that was
    idle longest."""
    clients = [connect(broker.port) for _ in range(3)]
    ping(clients[1])
    # The broker notes the use of a connection shortly after it has sent the response, so one request to each of the others is not enough.
    for _ in range(PINGS):
        ping(clients[2])
        ping(clients[0])
    waiting = connect(broker.port)
    waiting.sendall(PING)
    waiting.settimeout(SILENCE_SECONDS)
    try:
        check(False, f"a client above `max.connections` received {waiting.recv(1)!r}")
    except TimeoutError:
        waiting.settimeout(ANSWER_SECONDS)
    broker_connection = connect(broker.inner_port)
    ping(broker_connection)
    wait_until(lambda: is_closed(clients[1]), ANSWER_SECONDS, "the broker closes the connection that was idle longest")
    ping(clients[0])
    ping(clients[2])
    broker_connection.close()
    receive(waiting, 4)
    for connection in (*clients, waiting):
        connection.close()


def of_addresses(broker):
    """The broker closes each connection above the limit of its address. One address has its own limit."""
    for host, count in (("127.0.0.2", 3), ("127.0.0.3", 5)):
        kept = [is_served(broker.port, host) for _ in range(count)]
        check(all(kept), f"the broker does not serve {count} connections from {host}")
        check(is_served(broker.port, host) is None, f"the broker serves {count + 1} connections from {host}")
        check(lists_a_broker(broker.port), "the broker does not serve another address")
        kept.pop().close()
        kept.append(
            wait_until(
                lambda: is_served(broker.port, host), ANSWER_SECONDS, f"the broker serves a new connection from {host}"
            )
        )
        for connection in kept:
            connection.close()


def of_requests(broker):
    """With `queued.max.requests=1` the broker serves many clients, most of which wait for records."""
    fetch = frame(
        1,
        4,
        struct.pack(">iiiibi", -1, 60_000, 1, 1_000_000, 0, 1)
        + struct.pack(">h7sii", 7, b"hostile", 1, 0)
        + struct.pack(">qi", 0, 1_000_000),
    )
    clients = [connect(broker.port) for _ in range(100)]
    for client in clients:
        client.sendall(fetch)
    for number in range(20):
        ask(broker.port, frame(19, 2, new_topic(f"made-{number}")), ANSWER_SECONDS)
    ask(broker.port, frame(PRODUCE, 7, produce_body("hostile", batch(record(b"hello")))), ANSWER_SECONDS)
    for client in clients:
        receive(client, 4)
        client.close()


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
