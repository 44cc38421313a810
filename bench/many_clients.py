"""Thousands of idle consumers, and the offset commits of many groups. One thread plays all clients, each on its own connection."""

import contextlib
import functools
import selectors
import struct
import time
from collections.abc import Callable, Iterator, Sequence

from bench import groups, measure
from bench.figures import IDLE_CONSUMERS
from tests.harness.broker import Broker
from tests.harness.checks import check
from tests.harness.wire import Connection, whole_request

TOPIC, PARTITIONS, GROUPS = "idle", 100, 64
SECONDS, WARM_UP_SECONDS, JVM_WARM_UP_SECONDS = 8, 2, 25
# The default of Java's consumer.
WAIT_MS_MAX = 500

# Takes the last response, or None at the start, and returns the next request.
Client = Callable[[bytes | None], bytes]


class IdleConsumer:
    """Fetches from an empty partition. Like Java's consumer, it asks for a session until it has one."""

    def __init__(self, number: int) -> None:
        partitions = [{"partition": number % PARTITIONS, "partition_max_bytes": 1 << 20}]
        limits = {"max_wait_ms": WAIT_MS_MAX, "min_bytes": 1, "session_epoch": 0}
        encode = functools.partial(whole_request, "Fetch", 7, correlation_id=1, client_id=f"idle-{number}")
        self.full = encode(limits | {"topics": [{"topic": TOPIC, "partitions": partitions}]})
        # It lacks the session's id and epoch, and the two empty lists of topics.
        self.incremental_start = encode(limits)[:-16]
        self.epoch = 0

    def __call__(self, response: bytes | None) -> bytes:
        error, session_id = struct.unpack_from(">hi", response, 8) if response else (0, 0)
        self.epoch = 0 if error or not session_id else self.epoch + 1
        return self.incremental_start + struct.pack(">iiii", session_id, self.epoch, 0, 0) if self.epoch else self.full


def committer(group: str) -> Client:
    topics = [{"name": TOPIC, "partitions": [{"partition_index": 0, "committed_offset": 0}]}]
    request = whole_request("OffsetCommit", 7, {"group_id": group, "topics": topics}, 1)

    def commit(response: bytes | None) -> bytes:
        # The response ends with the error code of its partition.
        check(not response or response.endswith(b"\0\0"), "a commit failed")
        return request

    return commit


@contextlib.contextmanager
def running(port: int, clients: Sequence[Client]) -> Iterator[Callable[[float], int]]:
    """Provides a function that serves the clients for some seconds, and returns the number of their responses."""
    with contextlib.ExitStack() as stack:
        selector = stack.enter_context(selectors.DefaultSelector())
        for client in clients:
            connection = stack.enter_context(contextlib.closing(Connection(port)))
            selector.register(connection.socket, selectors.EVENT_READ, (connection, client))
            connection.send_bytes(client(None))

        def serve(seconds: float) -> int:
            count, deadline = 0, time.monotonic() + seconds
            while time.monotonic() < deadline:
                for key, _ in selector.select(WAIT_MS_MAX / 1e3):
                    connection, client = key.data
                    connection.send_bytes(client(connection.receive_frame()))
                    count += 1
            check(count, f"no response in {seconds} s")
            return count

        yield serve


def measured(broker: Broker, clients: Sequence[Client], scale: float) -> tuple[float, float]:
    """Returns the responses in a second, and the broker's CPU time for each in microseconds."""
    seconds_min = 2 * WAIT_MS_MAX / 1e3
    with running(broker.port, clients) as serve:
        serve(max(seconds_min, (JVM_WARM_UP_SECONDS if broker.is_apache_kafka() else WARM_UP_SECONDS) * scale))
        begin, cpu_before = time.monotonic(), measure.process_cpu_seconds(broker.pid())
        count = serve(max(seconds_min, SECONDS * scale))
        cpu_seconds = measure.process_cpu_seconds(broker.pid()) - cpu_before
        return count / (time.monotonic() - begin), cpu_seconds / count * 1e6


def idle_consumers(make: Callable[[], Broker], scale: float) -> dict[str, float]:
    """Each number of consumers has a new broker, so that no session of an earlier consumer takes a slot."""
    results = {}
    for count in IDLE_CONSUMERS:
        with make() as broker:
            measure.drive("create", broker.bootstrap, topic=TOPIC, partitions=PARTITIONS)
            consumers = [IdleConsumer(number) for number in range(max(1, int(count * scale)))]
            _, results[f"idle-consumers-{count}_cpu_us"] = measured(broker, consumers, scale)
    few, many = results.values()
    return results | {"idle-consumers_cpu_times": many / few}


def commits(make: Callable[[], Broker], scale: float) -> dict[str, float]:
    """Each group has one commit in flight."""
    names = [f"group-{number}" for number in range(GROUPS)]
    with make() as broker:
        measure.drive("create", broker.bootstrap, topic=TOPIC, partitions=1)
        for name in names:
            groups.wait_for_coordinator(broker.port, name)
        per_second, cpu_us = measured(broker, [committer(name) for name in names], scale)
    return {"commits_per_s": per_second, "commits_cpu_us": cpu_us}
