"""Raw requests for a topic with one partition, so that a scenario chooses the broker and sees each error code."""

import time
from collections.abc import Callable, Collection, Sequence
from functools import partial
from typing import Any

from tests.harness.batch import batch, record
from tests.harness.checks import Failure, check
from tests.harness.clusters import Cluster, Node, Partition, error_of
from tests.harness.replica_logs import offset_after, records_in

EARLIEST, LATEST = -2, -1
PREFERRED, UNCLEAN = 0, 1
NO_LEADER = -1
TIMEOUT_MS = 60_000
# A broker can describe a new leader before it has changed the role of its replica.
NOT_LEADER_YET = {"NOT_LEADER_OR_FOLLOWER", "UNKNOWN_TOPIC_OR_PARTITION", "OFFSET_NOT_AVAILABLE"}
TOO_FEW = {"NOT_ENOUGH_REPLICAS", "NOT_ENOUGH_REPLICAS_AFTER_APPEND"}


def expect(result: dict, error: str = "NONE") -> dict:
    """Checks the error code of a part of a response, and returns that part."""
    check(error_of(result) == error, f"expected {error}, received {error_of(result)}: {result}")
    return result


def retried(cluster: Cluster, request: Callable[[], dict], retriable: Collection[str]) -> dict:
    """Repeats request() while it fails with a retriable error. Returns its last result."""
    results = []

    def is_final() -> bool:
        results.append(request())
        return error_of(results[-1]) not in retriable

    try:
        cluster.until(is_final, "a response without a retriable error")
    except AssertionError as failure:
        raise Failure(f"{failure}; last response: {results[-1:]}") from None
    return results[-1]


class Topic:
    """Creates the topic. Its first replica leads. Values and keys are strings, and each record has its own batch."""

    def __init__(self, cluster: Cluster, name: str, replicas: list[int], configs: dict | None = None) -> None:
        self.cluster, self.name, self.replicas = cluster, name, replicas
        cluster.create_topic(name, [replicas], configs)

    def wait_for(self, **expected: Any) -> Partition:
        """Waits until the partition has these fields, for example `leader=2, isr={2, 3}`, and returns it."""
        return self.cluster.partition(self.name, **expected)

    def leader(self) -> Node:
        """Waits until a running broker leads, and returns it."""
        running = {node.id for node in self.cluster.running_brokers()}
        partitions = self.cluster.wait_for_metadata(
            lambda found: any(partition.leader in running for partition in found.values()),
            f"{self.name} has a leader",
            self.name,
        )
        return self.cluster[partitions[self.name, 0].leader]

    def at_leader(self, request: Callable[[Node], dict]) -> dict:
        """The result of request(leader)."""
        return retried(self.cluster, lambda: request(self.leader()), NOT_LEADER_YET)

    def check_gap(self, node: Node, producer: tuple[int, int, int]) -> None:
        """Checks that a leader rejects a batch behind a gap. Yeoul first asks for a retry."""
        if node.kind == "yeoul":
            expect(self.produce(node, "gap", producer=producer), "NOT_LEADER_OR_FOLLOWER")
        expect(self.produce(node, "gap", producer=producer), "OUT_OF_ORDER_SEQUENCE_NUMBER")

    def produce_request(
        self,
        value: str,
        acks: int = -1,
        key: str | None = None,
        producer: tuple[int, int, int] = (-1, -1, -1),
        timeout_ms: int = TIMEOUT_MS,
        attributes: int = 0,
    ) -> tuple[str, int, dict]:
        """The arguments of `Node.ask` for a record. `producer` has the id, the epoch and the sequence number."""
        now_ms = int(time.time() * 1000)
        records = batch(
            record(value.encode(), key=key and key.encode()),
            attributes=attributes,
            producer=producer,
            times=(now_ms, now_ms),
        )
        return (
            "Produce",
            11,
            {
                "acks": acks,
                "timeout_ms": timeout_ms,
                "topic_data": [{"name": self.name, "partition_data": [{"records": records}]}],
            },
        )

    def produce(self, node: Node, value: str, **options: Any) -> dict:
        """Sends a record to a broker once, and returns the result."""
        return node.ask(*self.produce_request(value, **options))["responses"][0]["partition_responses"][0]

    def write(self, *values: str, **options: Any) -> list[int]:
        """Writes records that the leader must acknowledge. Returns their offsets."""
        return [
            expect(self.at_leader(lambda node, value=value: self.produce(node, value, **options)))["base_offset"]
            for value in values
        ]

    def offset(self, timestamp: int) -> int:
        """The leader's response to ListOffsets."""
        fields = {"replica_id": -1, "topics": [{"name": self.name, "partitions": [{"timestamp": timestamp}]}]}
        result = self.at_leader(lambda node: node.ask("ListOffsets", 7, fields)["topics"][0]["partitions"][0])
        return expect(result)["offset"]

    def fetch(self, node: Node, offset: int, **options: Any) -> dict:
        """Fetches as a consumer once, and returns the result."""
        topics = [
            {"topic": self.name, "partitions": [{"fetch_offset": offset, "partition_max_bytes": 1 << 20, **options}]}
        ]
        return node.ask("Fetch", 12, {"topics": topics})["responses"][0]["partitions"][0]

    def records(self) -> list:
        """All records that a consumer can read now."""
        found, offset = [], self.offset(EARLIEST)
        while batches := expect(self.at_leader(partial(self.fetch, offset=offset)))["records"]:
            found += records_in(batches)
            offset = offset_after(batches)
        return found

    def check_values(self, values: Sequence[str], start: int = 0) -> None:
        """Waits until the high watermark includes the values, and checks that consumers read only these values."""
        end = start + len(values)
        self.cluster.until(lambda: self.offset(LATEST) >= end, f"the high watermark of {self.name} reaches {end}")
        found = [(record.offset, record.value.decode()) for record in self.records()]
        check(
            found == list(enumerate(values, start)),
            f"{self.name} contains {found}, expected {list(values)} from offset {start}",
        )

    def elect(self, election_type: int) -> dict:
        """The result of ElectLeaders."""
        fields = {"election_type": election_type, "topic_partitions": [{"topic": self.name, "partitions": [0]}]}
        response = expect(self.cluster.running_brokers()[-1].ask("ElectLeaders", 2, fields))
        return response["replica_election_results"][0]["partition_result"][0]

    def restore_preferred_leader(self) -> None:
        """Starts all nodes and elects the first replica, so that consumers read its copy of the log."""
        self.cluster.start()
        self.wait_for(isr=set(self.replicas))
        expect(self.elect(PREFERRED))
        self.wait_for(leader=self.replicas[0])

    def delete_records(self, offset: int, timeout_ms: int = TIMEOUT_MS) -> dict:
        """The result of DeleteRecords."""
        fields = {"topics": [{"name": self.name, "partitions": [{"offset": offset}]}], "timeout_ms": timeout_ms}
        return self.at_leader(lambda node: node.ask("DeleteRecords", 2, fields)["topics"][0]["partitions"][0])

    def delete(self) -> None:
        """Deletes the topic, and waits until no running broker describes it."""
        fields = {"topic_names": [self.name], "timeout_ms": TIMEOUT_MS}
        expect(self.cluster.running_brokers()[-1].ask("DeleteTopics", 5, fields)["responses"][0])
        self.cluster.wait_for_metadata(lambda partitions: not partitions, f"{self.name} is deleted", self.name)
