"""Hostile clients, each with its own user. A round of an attacker does a little work, so that the attack needs memory, not CPU time."""

import contextlib
import itertools
import socket
import struct

from tests.harness.batch import batch, record
from tests.harness.security.acls import expect
from tests.harness.wire import Closed, whole_request
from tests.stress.hostile.shapes import Many, request_bytes
from tests.stress.hostile.texts import INVALID

FOR_DAYS = 2**31 - 1
UNKNOWN_TAG = 99
MB = 1_000_000


def waiting_fetch(topic, partitions=1):
    """A Fetch that waits for 24 days."""
    return request_bytes(
        "Fetch",
        12,
        {
            "max_wait_ms": FOR_DAYS,
            "min_bytes": FOR_DAYS,
            "topics": [{"topic": topic, "partitions": Many({"partition_max_bytes": 1000}, partitions)}],
        },
    )


def ballast(size):
    """A valid request of about this size, which needs no permission."""
    return whole_request(
        "ApiVersions",
        3,
        {"client_software_name": "a", "client_software_version": "1", "_tags": {UNKNOWN_TAG: bytes(size)}},
        1,
    )


def joining(group, member, metadata_bytes=0):
    """The fields of a JoinGroup. After the first member, each further member waits until the first one joins again."""
    return {
        "group_id": group,
        "group_instance_id": member,
        "session_timeout_ms": 1_800_000,
        "rebalance_timeout_ms": FOR_DAYS,
        "protocol_type": "hostile",
        "protocols": [{"name": "any", "metadata": bytes(metadata_bytes)}],
    }


def committing(group, topic, offset=0, metadata=""):
    """The fields of an OffsetCommit without a member."""
    return {
        "group_id": group,
        "topics": [{"name": topic, "partitions": [{"committed_offset": offset, "committed_metadata": metadata}]}],
    }


def logged_in(broker, user, count):
    """Returns new sockets. They log in together, so that a busy broker does not slow the attack down."""
    clients = [broker.client(None) for _ in range(count)]
    for api, fields in (
        ("SaslHandshake", {"mechanism": "PLAIN"}),
        ("SaslAuthenticate", {"auth_bytes": f"\0{user}\0{user}-secret".encode()}),
    ):
        for client in clients:
            client.send(api, 1, fields)
        for client in clients:
            expect(client.receive())
    return [client.socket for client in clients]


class Holder:
    """Keeps `count` connections that send as much of their bytes as the broker takes, and read nothing. A round opens `opened_max` of them."""

    RECEIVE_BUFFER_BYTES = 4096

    def __init__(self, broker, user, count, payloads, opened_max=2):
        self.broker, self.user, self.count, self.payloads, self.opened_max = (
            broker,
            user,
            count,
            iter(payloads),
            opened_max,
        )
        self.unsent = {}

    def __call__(self):
        for connection in logged_in(self.broker, self.user, min(self.opened_max, self.count - len(self.unsent))):
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, self.RECEIVE_BUFFER_BYTES)
            connection.setblocking(False)
            self.unsent[connection] = memoryview(next(self.payloads))
        for connection in list(self.unsent):
            if not self.push(connection):
                del self.unsent[connection]
                connection.close()

    def push(self, connection):
        """Returns whether the connection is still open. Its state tells, because a response must stay unread."""
        with contextlib.suppress(OSError):
            while self.unsent[connection]:
                self.unsent[connection] = self.unsent[connection][connection.send(self.unsent[connection]) :]
        established = b"\1"
        return connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 1) == established

    def close(self):
        for connection in self.unsent:
            connection.close()


class Trickler(Holder):
    """Adds a byte to each incomplete frame in each round."""

    def push(self, connection):
        self.unsent[connection] = self.unsent[connection] or memoryview(b"\0")
        return super().push(connection)


class Sipper(Holder):
    """Reads about 2 MB each second, which is fast enough to count as progress."""

    RECEIVE_BUFFER_BYTES = MB

    def push(self, connection):
        with contextlib.suppress(OSError):
            connection.recv(MB // 2)
        return super().push(connection)


class Asker:
    """Sends `count` requests in each round, and ignores their responses."""

    def __init__(self, broker, user, count, requests):
        self.broker, self.user, self.count, self.requests = broker, user, count, iter(requests)
        self.connection = None

    def __call__(self):
        connection, self.connection = self.connection or self.broker.client(self.user), None
        with contextlib.suppress(Closed):
            connection.send_bytes(b"".join(itertools.islice(self.requests, self.count)))
            for _ in range(self.count):
                connection.receive_frame()
            self.connection = connection


def parker(broker):
    """Large frames behind a Fetch that waits."""
    return Holder(broker, "parker", 6, itertools.repeat(waiting_fetch("parker") + ballast(30 * MB)))


def crowd(broker):
    """The same with many connections, whose frames are small enough for the reserve."""
    return Holder(broker, "crowd", 1500, itertools.repeat(waiting_fetch("crowd") + ballast(60_000)), opened_max=100)


def deaf(broker):
    """Large responses that stay unread, with a large frame behind them. It needs no permission."""
    find = whole_request("FindCoordinator", 4, {"coordinator_keys": [f"{number:032000}" for number in range(250)]}, 1)
    return Holder(broker, "nobody", 20, itertools.repeat(find + ballast(5 * MB)), opened_max=1)


def joiner(broker):
    """Large JoinGroup requests that wait for a member."""
    with broker.client("joiner") as first:
        first.succeed("JoinGroup", 9, joining("joiner", "first"))
    joins = (
        {**joining("joiner", str(number), 500_000), "_tags": {UNKNOWN_TAG: bytes(4 * MB)}}
        for number in itertools.count()
    )
    return Holder(broker, "joiner", 40, (whole_request("JoinGroup", 9, fields, 1) for fields in joins))


def trickler(broker):
    """Frames that never end."""
    return Trickler(
        broker, "trickler", 200, itertools.repeat(struct.pack(">i", 5 * MB) + bytes(MB // 2)), opened_max=10
    )


def lister(broker):
    """Lists with up to millions of the smallest elements, for resources of others."""
    lists = [
        request_bytes(api, version, fields)
        for count in (4_000_000, 500_000, 50_000)
        for api, version, fields in (
            ("Produce", 9, {"acks": 1, "topic_data": [{"name": "honest", "partition_data": Many({}, count)}]}),
            ("DeleteGroups", 2, {"groups_names": Many("", count)}),
        )
    ]
    return Asker(broker, "lister", 1, itertools.cycle(lists))


def garbler(broker):
    """Texts that grow beyond the limit of a string when their invalid bytes are replaced."""
    name = b"garbler" + INVALID
    return Asker(
        broker,
        "garbler",
        1,
        itertools.cycle(
            [
                whole_request("OffsetCommit", 8, committing(name, "garbler"), 1),
                whole_request("InitProducerId", 4, {"transactional_id": name, "transaction_timeout_ms": 60_000}, 1),
                whole_request(
                    "ConsumerGroupHeartbeat",
                    1,
                    {
                        "group_id": "garbler",
                        "member_id": name,
                        "rebalance_timeout_ms": 1000,
                        "subscribed_topic_names": [],
                        "topic_partitions": [],
                    },
                    1,
                ),
            ]
        ),
    )


def grouper(broker):
    """Ever more groups, with long names."""
    commits = (committing(f"grouper{number:030000}", "grouper", metadata="m" * 4000) for number in itertools.count())
    return Asker(broker, "grouper", 50, (whole_request("OffsetCommit", 8, fields, 1) for fields in commits))


def starter(broker):
    """Ever more transactional ids and producer ids."""

    def requests():
        for number in itertools.count():
            yield whole_request(
                "InitProducerId",
                4,
                {"transactional_id": f"starter{number:030000}", "transaction_timeout_ms": 60_000},
                1,
            )
            first = {"records": batch(record(b""), producer=(MB + number, 0, 0))}
            yield whole_request(
                "Produce",
                9,
                {"acks": -1, "timeout_ms": 30_000, "topic_data": [{"name": "starter", "partition_data": [first]}]},
                1,
            )

    return Asker(broker, "starter", 60, requests())


def fetcher(broker):
    """Ever more fetch sessions, small and large."""
    sessions = [
        request_bytes(
            "Fetch",
            12,
            {"session_epoch": 0, "topics": [{"topic": "fetcher", "partitions": Many({}, count, key="partition")}]},
        )
        for count in (2000, *[1] * 49)
    ]
    return Asker(broker, "fetcher", 50, itertools.cycle(sessions))


def describer(broker):
    """A slow reader of descriptions that have 90 MB each, nearly three times the budget for results."""
    groups = [f"describer{number}" for number in range(25)]
    with broker.client("describer") as member:
        for group in groups:
            joined = member.succeed("JoinGroup", 9, joining(group, "only", 900_000))
            member.succeed(
                "SyncGroup",
                3,
                {"group_id": group, "member_id": joined["member_id"], "generation_id": joined["generation_id"]},
            )
    return Sipper(
        broker, "describer", 1, itertools.repeat(whole_request("DescribeGroups", 5, {"groups": groups * 4}, 1) * 5)
    )


def copier(broker):
    """Many connections request a copy of 20 MB of group ids at the same time."""
    with broker.client("copier") as client:
        for number in range(700):
            client.send("OffsetCommit", 8, committing(f"copier{number:030000}", "copier"))
        while client.asked:
            client.receive()
    return Holder(broker, "copier", 60, itertools.repeat(whole_request("ListGroups", 4, {}, 1)), opened_max=60)


TEN_KINDS = [parker, crowd, deaf, joiner, trickler, lister, garbler, grouper, starter, fetcher]
# Their requests are small, and their results are copies of the broker's state.
LARGE_RESULTS = [describer, copier]
