"""The time until all members of a new group have their partitions, with both protocols.

One thread plays all members, each on its own connection. A member is a generator: it yields a request and receives the response, or it yields
the seconds until its next heartbeat.
"""

import heapq
import selectors
import time

from bench import measure
from bench.throughput import whole
from tests.harness.checks import check, wait_until
from tests.harness.wire import Connection

TOPIC, PARTITIONS_A_MEMBER = "groups", 2
SECONDS_MAX = 120
# The defaults of Java's consumer.
HEARTBEAT_SECONDS, SESSION_MS, REBALANCE_MS = 3, 45_000, 300_000
REBALANCE_IN_PROGRESS, UNKNOWN_MEMBER_ID = 27, 25


def consumer_member(group, number, _, sizes):
    """Confirms each new assignment at once, as Java's consumer does."""
    identity = {"group_id": group, "member_id": f"member-{number}"}
    fields = {
        "member_epoch": 0,
        "rebalance_timeout_ms": REBALANCE_MS,
        "subscribed_topic_names": [TOPIC],
        "topic_partitions": [],
    }
    while True:
        response = yield "ConsumerGroupHeartbeat", 1, identity | fields
        check(response["error_code"] == 0, f"a member received {response}")
        fields = {"member_epoch": response["member_epoch"]}
        if response["assignment"] and (response["assignment"]["topic_partitions"] or sizes[number]):
            fields["topic_partitions"] = response["assignment"]["topic_partitions"]
            sizes[number] = sum(len(topic["partitions"]) for topic in fields["topic_partitions"])
        else:
            yield response["heartbeat_interval_ms"] / 1e3


def classic_member(group, number, partitions, sizes):
    """The leader gives each member an assignment with one byte for each partition."""
    join = {
        "group_id": group,
        "session_timeout_ms": SESSION_MS,
        "rebalance_timeout_ms": REBALANCE_MS,
        "protocol_type": "bench",
        "protocols": [{"name": "even", "metadata": b""}],
    }
    join["member_id"] = (yield "JoinGroup", 5, join)["member_id"]
    while True:
        sizes[number] = 0
        joined = yield "JoinGroup", 5, join
        identity = {"group_id": group, "member_id": join["member_id"], "generation_id": joined["generation_id"]}
        shares = [
            {"member_id": one["member_id"], "assignment": bytes(partitions // len(joined["members"]))}
            for one in joined["members"]
        ]
        response = yield "SyncGroup", 3, identity | {"assignments": shares}
        sizes[number] = len(response["assignment"])
        while response["error_code"] == 0:
            yield HEARTBEAT_SECONDS
            response = yield "Heartbeat", 3, identity
        check(response["error_code"] == REBALANCE_IN_PROGRESS, f"a member received {response}")


def seconds_to_assign(port, kind, group, count):
    """Starts all members at once."""
    sizes, even = [0] * count, [PARTITIONS_A_MEMBER] * count
    members = [kind(group, number, sum(even), sizes) for number in range(count)]
    connections, selector = [Connection(port) for _ in members], selectors.DefaultSelector()
    for number, connection in enumerate(connections):
        selector.register(connection.socket, selectors.EVENT_READ, number)
    begin = time.monotonic()
    sleepers = [(begin, number) for number in range(count)]

    def resume(number, response):
        step = members[number].send(response)
        if isinstance(step, tuple):
            connections[number].send(*step)
        else:
            heapq.heappush(sleepers, (time.monotonic() + step, number))

    while sizes != even:
        check(
            time.monotonic() - begin < SECONDS_MAX,
            f"the members have {sorted(set(sizes))} partitions after {SECONDS_MAX} s",
        )
        while sleepers and sleepers[0][0] <= time.monotonic():
            resume(heapq.heappop(sleepers)[1], None)
        for key, _ in selector.select(sleepers[0][0] - time.monotonic() if sleepers else 1):
            resume(key.data, connections[key.data].receive())
    seconds = time.monotonic() - begin
    for resource in (selector, *connections):
        resource.close()
    return seconds


def wait_for_coordinator(port: int, group: str) -> None:
    connection = Connection(port)
    wait_until(
        lambda: (
            connection.ask("FindCoordinator", 3, {"key": group})["error_code"] == 0
            and connection.ask("Heartbeat", 3, {"group_id": group})["error_code"] == UNKNOWN_MEMBER_ID
        ),
        SECONDS_MAX,
        "the coordinator has loaded",
    )
    connection.close()


def run(make, scale):
    """Groups of 100 and 1,000 members, with two partitions for each member and without an initial delay."""
    figures = {}
    for size in (100, 1000):
        count, broker = whole(size * scale), make()
        broker.extra = {**broker.extra, "group.initial.rebalance.delay.ms": "0"}
        with broker:
            measure.drive("create", broker.bootstrap, topic=TOPIC, partitions=count * PARTITIONS_A_MEMBER)
            for group, kind in (("consumer", consumer_member), ("classic", classic_member)):
                wait_for_coordinator(broker.port, group)
                figures[f"groups_{group}_{size}_s"] = seconds_to_assign(broker.port, kind, group, count)
            broker.stop()
    return figures
