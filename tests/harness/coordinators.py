"""Finds the coordinator of a group or a transaction, and joins a classic group with raw requests."""

from collections.abc import Callable

from tests.harness.checks import check
from tests.harness.clusters import Cluster, Node
from tests.harness.topics import Topic, expect, retried

COORDINATOR_MOVES = {"COORDINATOR_NOT_AVAILABLE", "COORDINATOR_LOAD_IN_PROGRESS", "NOT_COORDINATOR"}
GROUP_KEY, TRANSACTION_KEY = 0, 1


def coordinator_of(cluster: Cluster, key: str, key_type: int = GROUP_KEY) -> Node:
    """Waits until all running brokers name the same running coordinator, and returns it."""

    def agreed() -> Node | None:
        brokers = cluster.running_brokers()
        named = {node.ask("FindCoordinator", 3, {"key": key, "key_type": key_type})["node_id"] for node in brokers}
        return next((node for node in brokers if named == {node.id}), None)

    return cluster.until(agreed, f"{key} has a coordinator")


class Member:
    """Joins a new group as its only member. The group has the name of the topic."""

    def __init__(self, topic: Topic) -> None:
        self.cluster, self.name = topic.cluster, topic.name
        self.identity = {"group_id": self.name}
        protocols = {"protocol_type": "test", "protocols": [{"name": "test"}]}
        joined = self.ask(
            "JoinGroup", 3, {"session_timeout_ms": 1_800_000, "rebalance_timeout_ms": 60_000, **protocols}
        )
        self.identity |= {"member_id": joined["member_id"], "generation_id": joined["generation_id"]}
        self.ask("SyncGroup", 3, {"assignments": [{"member_id": joined["member_id"], "assignment": b"assigned"}]})

    def coordinator(self) -> Node:
        return coordinator_of(self.cluster, self.name)

    def ask(
        self, api: str, version: int, fields: dict, result_of: Callable[[dict], dict] = lambda response: response
    ) -> dict:
        """Sends a request that must succeed at the coordinator."""

        def request() -> dict:
            return result_of(self.coordinator().ask(api, version, self.identity | fields))

        return expect(retried(self.cluster, request, COORDINATOR_MOVES))

    def commit(self, offset: int) -> None:
        """Commits an offset of the topic's only partition."""
        topics = [{"name": self.name, "partitions": [{"committed_offset": offset}]}]
        fields = {"generation_id_or_member_epoch": self.identity["generation_id"], "topics": topics}
        self.ask("OffsetCommit", 8, fields, lambda response: response["topics"][0]["partitions"][0])

    def check_state(self, offset: int) -> None:
        """Checks that the coordinator has the committed offset, and the member with its generation and assignment."""
        (topic,) = self.ask("OffsetFetch", 7, {"topics": [{"name": self.name, "partition_indexes": [0]}]})["topics"]
        check(
            topic["partitions"][0]["committed_offset"] == offset,
            f"the group committed offset {offset}, but has {topic}",
        )
        self.ask("Heartbeat", 3, {})
        check(self.ask("SyncGroup", 3, {})["assignment"] == b"assigned", "the member has lost its assignment")
