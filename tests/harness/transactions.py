"""Transactions with raw requests. The topic, the group and the transactional id have the same name."""

from collections.abc import Callable, Collection
from typing import Any

from tests.harness.batch import TRANSACTIONAL
from tests.harness.checks import check
from tests.harness.clusters import Cluster, Node
from tests.harness.coordinators import COORDINATOR_MOVES, TRANSACTION_KEY, coordinator_of
from tests.harness.isolation import read_committed
from tests.harness.topics import Topic, expect, retried

BUSY = COORDINATOR_MOVES | {"CONCURRENT_TRANSACTIONS"}


def ask_coordinator(
    cluster: Cluster,
    name: str,
    api: str,
    version: int,
    fields: dict,
    result_of: Callable[[dict], dict] = lambda response: response,
) -> dict:
    """The final result of a request to the coordinator of a transactional id."""
    return retried(
        cluster, lambda: result_of(coordinator_of(cluster, name, TRANSACTION_KEY).ask(api, version, fields)), BUSY
    )


def check_committed(topic: Topic, *expected: str) -> None:
    """Each fetch returns a single batch, so it can start inside an aborted transaction. Small fetches hid records in Bufstream."""

    def is_complete() -> bool:
        messages = read_committed(topic.leader().bootstrap, topic.name, settings={"max.partition.fetch.bytes": 1})
        found = tuple(message.value().decode() for message in messages)
        check(found == expected[: len(found)], f"{topic.name} contains {found}, expected {expected}")
        return found == expected

    topic.cluster.until(is_complete, f"a consumer of {topic.name} reads {expected}")


class RawProducer:
    """A producer of transaction version 2. A copy of it sends delayed requests."""

    def __init__(self, topic: Topic, timeout_ms: int = 600_000) -> None:
        self.topic, self.identity = topic, {"transactional_id": topic.name}
        self.adopt(self.ask("InitProducerId", 5, transaction_timeout_ms=timeout_ms))

    def ask(self, api: str, version: int, **fields: Any) -> dict:
        return ask_coordinator(self.topic.cluster, self.topic.name, api, version, self.identity | fields)

    def adopt(self, response: dict) -> None:
        """Continues with the producer id and the epoch of a response."""
        self.identity = self.identity | {key: expect(response)[key] for key in ("producer_id", "producer_epoch")}

    def produce_request(self, text: str, sequence: int = 0, version: int = 12) -> tuple[str, int, dict]:
        producer = self.identity["producer_id"], self.identity["producer_epoch"], sequence
        api, _, fields = self.topic.produce_request(text, producer=producer, attributes=TRANSACTIONAL)
        return api, version, fields | {"transactional_id": self.topic.name}

    def produce(self, text: str, sequence: int = 0, version: int = 12) -> dict:
        """Sends a record of the transaction to the leader, and returns the final result."""

        def request(node: Node) -> dict:
            return node.ask(*self.produce_request(text, sequence, version))["responses"][0]["partition_responses"][0]

        return retried(self.topic.cluster, lambda: self.topic.at_leader(request), BUSY | {"NOT_ENOUGH_REPLICAS"})

    def end(self, committed: bool) -> None:
        """Commits or aborts the transaction."""
        self.adopt(self.ask("EndTxn", 5, committed=committed))


def stable_offset(topic: Topic, retriable: Collection[str] = COORDINATOR_MOVES) -> dict:
    """The result of OffsetFetch with `require_stable`."""

    def request() -> dict:
        fields = {
            "group_id": topic.name,
            "topics": [{"name": topic.name, "partition_indexes": [0]}],
            "require_stable": True,
        }
        response = coordinator_of(topic.cluster, topic.name).ask("OffsetFetch", 7, fields)
        return response if response["error_code"] else response["topics"][0]["partitions"][0]

    return retried(topic.cluster, request, retriable)


def check_offset(topic: Topic, expected: int) -> None:
    """Checks the group's offset as soon as no transaction holds it."""
    found = expect(stable_offset(topic, COORDINATOR_MOVES | {"UNSTABLE_OFFSET_COMMIT"}))["committed_offset"]
    check(found == expected, f"the group {topic.name} has the offset {found}, expected {expected}")
