"""Sends requests to the broker without a client library, for state that the clients cannot return."""

from contextlib import closing
from typing import Any

from tests.harness.checks import check, wait_until
from tests.harness.wire import Connection

EARLIEST = -2


class Observer:
    """Opens a connection for each request, so several threads can use it."""

    def __init__(self, port: int) -> None:
        self.port = port

    def ask(self, api: str, version: int, fields: dict[str, Any]) -> dict[str, Any]:
        """Sends a request and returns the response."""
        with closing(Connection(self.port)) as connection:
            return connection.ask(api, version, fields)

    def create(self, topic: str, partitions: int, configs: dict[str, str]) -> None:
        """Creates a topic, independent of the features of the client."""
        wanted = {
            "name": topic,
            "num_partitions": partitions,
            "replication_factor": 1,
            "configs": [{"name": name, "value": value} for name, value in configs.items()],
        }
        (made,) = self.ask("CreateTopics", 5, {"topics": [wanted], "timeout_ms": 30_000})["topics"]
        check(made["error_code"] == 0, f"creating {topic} failed: {made}")
        self.wait_for(topic, partitions)

    def wait_for(self, topic: str, partitions: int) -> None:
        """Waits until all partitions of a topic accept requests. Apache Kafka may otherwise reorder the first two batches of an idempotent
        producer."""
        served = dict.fromkeys(range(partitions), 0)
        wait_until(
            lambda: self.first_offsets(topic, partitions) == served,
            30,
            f"{partitions} partitions of {topic} accept requests",
        )

    def partitions(self, topic: str) -> int:
        """The number of partitions of a topic that have a leader."""
        (found,) = self.ask("Metadata", 9, {"topics": [{"name": topic}], "allow_auto_topic_creation": False})["topics"]
        return sum(one["leader_id"] >= 0 for one in found["partitions"])

    def first_offsets(self, topic: str, partitions: int) -> dict[int, int]:
        """The first offset of each partition, or -1 if the partition has no leader."""
        asked = [{"partition_index": partition, "timestamp": EARLIEST} for partition in range(partitions)]
        answer = self.ask("ListOffsets", 5, {"replica_id": -1, "topics": [{"name": topic, "partitions": asked}]})
        return {one["partition_index"]: one["offset"] for one in answer["topics"][0]["partitions"]}

    def group(self, group: str) -> tuple[str, dict[str | None, str]]:
        """Returns (state, {instance id: member id}) of a group."""
        (found,) = self.ask("DescribeGroups", 5, {"groups": [group]})["groups"]
        return found["group_state"], {one["group_instance_id"]: one["member_id"] for one in found["members"]}

    def committed_offset(self, group: str, topic: str) -> int:
        """The offset of a group in the first partition, or -1."""
        (found,) = self.ask(
            "OffsetFetch", 7, {"group_id": group, "topics": [{"name": topic, "partition_indexes": [0]}]}
        )["topics"]
        return found["partitions"][0]["committed_offset"]

    def transaction_state(self, transactional_id: str) -> str:
        (found,) = self.ask("DescribeTransactions", 0, {"transactional_ids": [transactional_id]})["transaction_states"]
        return found["transaction_state"]

    def dismiss(self, group: str, instance: str) -> None:
        """Removes a static member from its group."""
        members = [{"member_id": "", "group_instance_id": instance}]
        answer = self.ask("LeaveGroup", 3, {"group_id": group, "members": members})
        check(answer["error_code"] == 0, f"{instance} is still in {group}: {answer}")
