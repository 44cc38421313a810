"""Creates share groups and streams groups with raw requests, which is much cheaper than starting their Java clients."""

from collections.abc import Iterable

from tests.harness.broker import Broker
from tests.harness.checks import check, wait_until
from tests.harness.codec import Fields
from tests.harness.wire import Connection

SECONDS_MAX = 30
PARTITIONS = 2
SESSION_MS = "600000"
# The members send no heartbeats after they have their assignment.
PROPERTIES = {
    **{
        f"group.{kind}.{name}": value
        for kind in ("share", "streams")
        for name, value in (
            ("session.timeout.ms", SESSION_MS),
            ("max.session.timeout.ms", SESSION_MS),
            ("assignment.interval.ms", "0"),
        )
    },
    "group.streams.initial.rebalance.delay.ms": "0",
    "offsets.topic.num.partitions": "1",
    "share.coordinator.state.topic.num.partitions": "1",
}
# COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE and NOT_COORDINATOR.
COORDINATOR_ERRORS = (14, 15, 16)


class RawGroups:
    """A connection to a single broker."""

    def __init__(self, broker: Broker) -> None:
        self.connection = Connection(broker.port, seconds=SECONDS_MAX)

    def ask(self, api: str, version: int, fields: Fields) -> Fields:
        """Sends a request until the coordinator is ready. The response must have no error."""
        answers = []

        def is_answered() -> bool:
            self.connection.ask("FindCoordinator", 3, {"key": fields["group_id"]})
            answers.append(self.connection.ask(api, version, fields))
            return answers[-1]["error_code"] not in COORDINATOR_ERRORS

        wait_until(is_answered, SECONDS_MAX, "the coordinator is ready")
        check(answers[-1]["error_code"] == 0, f"{api}: {answers[-1]}")
        return answers[-1]

    def start_offsets(self, group: str, topic: str, offsets: Iterable[int]) -> None:
        """Sets the start offsets of a share group, from partition 0 on."""
        partitions = [{"partition_index": index, "start_offset": offset} for index, offset in enumerate(offsets)]
        answer = self.ask(
            "AlterShareGroupOffsets",
            0,
            {"group_id": group, "topics": [{"topic_name": topic, "partitions": partitions}]},
        )
        check(not any(partition["error_code"] for partition in answer["responses"][0]["partitions"]), f"{answer}")

    def share_member(self, group: str, member: str, topics: list[str]) -> None:
        """Joins a share group, and waits for partitions of each topic."""
        fields = {"group_id": group, "member_id": member, "member_epoch": 0, "subscribed_topic_names": topics}

        def is_assigned() -> object:
            answer = self.ask("ShareGroupHeartbeat", 1, fields)
            fields["member_epoch"] = answer["member_epoch"]
            return answer["assignment"] and len(answer["assignment"]["topic_partitions"]) == len(topics)

        wait_until(is_assigned, SECONDS_MAX, f"{member} has its partitions")

    def streams_member(self, group: str, member: str, source: str, waits: bool = True) -> int:
        """Joins a streams group whose topology has a repartition topic and two changelogs. Returns the member epoch."""
        repartition = f"{group}-words-repartition"
        stores = [f"{group}-counts-changelog", f"store-of-{group}"]
        subtopologies = [
            {"subtopology_id": "0", "source_topics": [source], "repartition_sink_topics": [repartition]},
            {
                "subtopology_id": "1",
                "repartition_source_topics": [{"name": repartition}],
                "state_changelog_topics": [{"name": name} for name in stores],
            },
        ]
        identity = {"group_id": group, "member_id": member}
        joining = {
            **identity,
            "rebalance_timeout_ms": int(SESSION_MS),
            "process_id": f"process-of-{member}",
            "active_tasks": [],
            "standby_tasks": [],
            "warmup_tasks": [],
            "topology": {"subtopologies": subtopologies},
        }
        answers = [self.ask("StreamsGroupHeartbeat", 0, joining)]

        def is_assigned() -> bool:
            heartbeat = {**identity, "member_epoch": answers[-1]["member_epoch"]}
            answers.append(self.ask("StreamsGroupHeartbeat", 0, heartbeat))
            return any(answer["active_tasks"] for answer in answers)

        if waits:
            wait_until(is_assigned, SECONDS_MAX, f"{member} has its tasks")
        return answers[-1]["member_epoch"]

    def leave_streams(self, group: str, member: str) -> None:
        self.ask("StreamsGroupHeartbeat", 0, {"group_id": group, "member_id": member, "member_epoch": -1})

    def commit(self, group: str, topic: str, offsets: Iterable[int], member: str = "", epoch: int = -1) -> None:
        """Commits offsets, from partition 0 on."""
        partitions = [
            {"partition_index": index, "committed_offset": offset, "committed_leader_epoch": 0}
            for index, offset in enumerate(offsets)
        ]
        answer = self.connection.ask(
            "OffsetCommit",
            9,
            {
                "group_id": group,
                "member_id": member,
                "generation_id_or_member_epoch": epoch,
                "topics": [{"name": topic, "partitions": partitions}],
            },
        )
        check(not any(partition["error_code"] for partition in answer["topics"][0]["partitions"]), f"{answer}")

    def stopped_application(self, group: str, source: str, offsets: Iterable[int]) -> None:
        """Creates a streams group without members, with its internal topics and with offsets in both source topics."""
        self.streams_member(group, "stopped", source)
        self.leave_streams(group, "stopped")
        self.commit(group, source, offsets)
        # The coordinator learns of a topic a moment before the rest of the broker.
        wait_until(
            lambda: f"{group}-words-repartition" in self.topics(), SECONDS_MAX, "the broker knows the repartition topic"
        )
        self.commit(group, f"{group}-words-repartition", [0] * PARTITIONS)

    def classic_member(self, group: str) -> None:
        """Joins a classic group. The member gets no partitions."""
        subscription = b"\0\0\0\0\0\0\xff\xff\xff\xff"
        joined = self.ask(
            "JoinGroup",
            3,
            {
                "group_id": group,
                "session_timeout_ms": int(SESSION_MS),
                "rebalance_timeout_ms": 1000,
                "protocol_type": "consumer",
                "protocols": [{"name": "stream", "metadata": subscription}],
            },
        )
        self.ask(
            "SyncGroup",
            2,
            {"group_id": group, "generation_id": joined["generation_id"], "member_id": joined["member_id"]},
        )

    def topics(self) -> set[str]:
        return {topic["name"] for topic in self.connection.ask("Metadata", 9, {"topics": None})["topics"]}

    def groups(self) -> dict[str, str]:
        """The state of each group, by its id."""
        return {group["group_id"]: group["group_state"] for group in self.connection.ask("ListGroups", 5, {})["groups"]}

    def offsets(self, group: str) -> dict[tuple[str, int], int]:
        """The committed offsets or the start offsets of a group, by topic and partition."""
        fields = {"groups": [{"group_id": group, "topics": None}]}
        found = {}
        for api, version, name, offset in (
            ("OffsetFetch", 8, "name", "committed_offset"),
            ("DescribeShareGroupOffsets", 0, "topic_name", "start_offset"),
        ):
            for topic in self.connection.ask(api, version, fields)["groups"][0]["topics"]:
                for partition in topic["partitions"]:
                    found[topic[name], partition["partition_index"]] = partition[offset]
        return found

    def delete(self, group: str) -> None:
        """Deletes a group, if it exists and has no members."""
        self.connection.ask("DeleteGroups", 2, {"groups_names": [group]})
