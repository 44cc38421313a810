"""A share group with dead letters (KIP-1191), whose only member sends raw requests."""

import gzip
import uuid
from collections.abc import Sequence
from typing import Any

from kafka.record import MemoryRecords

from tests.harness.batch import batch, record
from tests.harness.checks import check, wait_until
from tests.harness.clusters import Cluster, Node, error_of

ACCEPT, RELEASE, REJECT = 1, 2, 3
GROUP_RESOURCE = 32
SECONDS = 60
REJECTED, EXCEEDED = "Offset rejected by client.", "Offset delivery count exceeded the threshold."
ENABLED = {"errors.deadletterqueue.group.enable": "true"}
PROPERTIES = {
    "errors.deadletterqueue.auto.create.topics.enable": "true",
    "log.retention.ms": "-1",
    "group.share.assignment.interval.ms": "0",
    "share.coordinator.state.topic.num.partitions": "1",
    "offsets.topic.num.partitions": "1",
    "share.coordinator.state.topic.prune.interval.ms": "200",
    "share.coordinator.cold.partition.snapshot.interval.ms": "200",
}

# The key, the value and the headers.
Letter = tuple[bytes | None, bytes | None, list[tuple[str, str]]]


def configure_group(node: Node, group: str, settings: dict[str, Any]) -> None:
    """Changes the settings of a group."""
    resource = {"resource_type": GROUP_RESOURCE, "resource_name": group}
    configs = [{"name": name, "value": str(value)} for name, value in settings.items()]
    (result,) = node.ask("IncrementalAlterConfigs", 1, {"resources": [{**resource, "configs": configs}]})["responses"]
    check(result["error_code"] == 0, f"the settings of {group} were rejected: {result}")


def letters_in(cluster: Cluster, topic: str, index: int = 0) -> list[Letter]:
    """(key, value, headers) of each record in a partition."""
    leader, letters = cluster[cluster.partition(topic, index).leader], []
    while True:
        wanted = {
            "topic": topic,
            "partitions": [{"partition": index, "fetch_offset": len(letters), "partition_max_bytes": 2**20}],
        }
        (row,) = leader.ask("Fetch", 12, {"topics": [wanted]})["responses"][0]["partitions"]
        check(row["error_code"] == 0, f"the fetch of {topic} failed with {error_of(row)}")
        letters += [
            (letter.key, letter.value, [(name, value.decode()) for name, value in letter.headers])
            for found in MemoryRecords(row["records"] or b"")
            for letter in found
        ]
        if len(letters) == row["high_watermark"]:
            return letters


class Source:
    """A topic and a share group with the same name. The group's only member reads the last partition."""

    def __init__(
        self, cluster: Cluster, name: str, letters: str, assignment: Sequence[list[int]] = ([1],), **settings: str
    ) -> None:
        self.cluster, self.name, self.letters, self.index = cluster, name, letters, len(assignment) - 1
        self.member = {"group_id": name, "member_id": uuid.uuid4().hex[:21] + "A"}
        self.session_epochs = {}
        configure_group(
            cluster[1],
            name,
            {
                "share.auto.offset.reset": "earliest",
                "share.delivery.count.limit": 2,
                "errors.deadletterqueue.topic.name": letters,
                "errors.deadletterqueue.copy.record.enable": "false",
                **{f"errors.deadletterqueue.{key.replace('_', '.')}": value for key, value in settings.items()},
            },
        )
        cluster.create_topic(name, assignment)
        self.topic_id = cluster[1].ask("Metadata", 12, {"topics": [{"name": name}]})["topics"][0]["topic_id"]
        self.member_epoch = 0
        cluster.until(self.is_assigned, f"{name} has an assignment")

    def leader(self) -> Node:
        return self.cluster[self.cluster.partition(self.name, self.index).leader]

    def coordinator(self) -> Node:
        found = self.cluster[1].ask("FindCoordinator", 6, {"coordinator_keys": [self.name]})["coordinators"][0]
        return self.cluster[max(1, found["node_id"])]

    def is_assigned(self) -> bool:
        """Sends a heartbeat. Returns whether the response assigns the partition."""
        response = self.coordinator().ask(
            "ShareGroupHeartbeat",
            1,
            {**self.member, "member_epoch": self.member_epoch, "subscribed_topic_names": [self.name]},
        )
        self.member_epoch = max(self.member_epoch, response["member_epoch"])
        return any(
            self.index in topic["partitions"] for topic in (response["assignment"] or {}).get("topic_partitions", [])
        )

    def produce(self, values: Sequence[bytes | None], is_compressed: bool = False) -> None:
        records = b"".join(
            record(value, at, key=b"k%d" % at, headers=[(b"own", b"x")]) for at, value in enumerate(values)
        )
        data = batch(gzip.compress(records) if is_compressed else records, len(values), attributes=int(is_compressed))
        topic = {"name": self.name, "partition_data": [{"index": self.index, "records": data}]}
        response = self.leader().ask("Produce", 9, {"acks": -1, "timeout_ms": 30_000, "topic_data": [topic]})
        check(response["responses"][0]["partition_responses"][0]["error_code"] == 0, f"Produce failed: {response}")

    def exchange(self, api: str, fields: dict[str, Any], **partition: Any) -> list[dict[str, Any]]:
        """Sends a request in the session with the leader. A session ends with its connection."""
        leader = self.leader()
        connection, epoch = self.session_epochs.get(leader.id) or (leader.connect(), 0)
        topics = [{"topic_id": self.topic_id, "partitions": [{"partition_index": self.index, **partition}]}]
        response = connection.ask(api, 2, {**self.member, "share_session_epoch": epoch, "topics": topics, **fields})
        check(response["error_code"] == 0, f"{api} failed with {error_of(response)}")
        self.session_epochs[leader.id] = connection, epoch + 1
        return [row for topic in response["responses"] for row in topic["partitions"]]

    def fetch(self) -> list[int]:
        """Acquires records, and returns their offsets."""
        rows = self.exchange("ShareFetch", {"max_wait_ms": 100, "min_bytes": 1, "max_records": 500, "batch_size": 500})
        return [
            offset
            for row in rows
            for found in row["acquired_records"]
            for offset in range(found["first_offset"], found["last_offset"] + 1)
        ]

    def settle(self, outcomes: dict[int, int]) -> None:
        """Acquires the offsets of {offset: type of acknowledgement}, and acknowledges them."""
        acquired = set()
        wait_until(
            lambda: acquired.update(self.fetch()) or acquired >= set(outcomes),
            SECONDS,
            f"the member acquires {list(outcomes)}",
        )
        batches = [
            {"first_offset": offset, "last_offset": offset, "acknowledge_types": [kind]}
            for offset, kind in outcomes.items()
        ]
        (row,) = self.exchange("ShareAcknowledge", {}, acknowledgement_batches=batches)
        check(row["error_code"] == 0, f"the acknowledgement failed with {error_of(row)}")

    def ask_state(self, api: str, **fields: Any) -> dict[str, Any]:
        """The share coordinator's response for the partition."""
        topics = [{"topic_id": self.topic_id, "partitions": [{"partition": self.index, **fields}]}]
        coordinator = self.cluster[self.cluster.partition("__share_group_state").leader]
        return coordinator.ask(api, 1, {"group_id": self.name, "topics": topics})["results"][0]["partitions"][0]

    def finished_count(self) -> int:
        """Apache Kafka stores a new start offset only with the next write."""
        summary = self.ask_state("ReadShareGroupStateSummary")
        return summary["start_offset"] + summary["delivery_complete_count"]

    def await_finished(self, count: int) -> None:
        def is_reached():
            check(not self.fetch(), "a finished record was delivered again")
            return self.finished_count() == count

        wait_until(is_reached, SECONDS, f"the stored state of {self.name} has {count} finished records")

    def letter(
        self, offset: int, count: int = 1, message: str = REJECTED, key: bytes | None = None, value: bytes | None = None
    ) -> Letter:
        """The expected letter for a record, in the form of `letters_in`."""
        headers = {
            "topic": self.name,
            "partition": self.index,
            "offset": offset,
            "group": self.name,
            "delivery.count": count,
            "message": message,
        }
        return key, value, [(f"__dlq.errors.{name}", str(text)) for name, text in headers.items()]

    def expect(self, letters: list[Letter], finished_count: int) -> None:
        """A record is finished only after its letter is written."""
        self.await_finished(finished_count)
        found = letters_in(self.cluster, self.letters)
        check(
            sorted(found, key=lambda letter: int(letter[2][2][1])) == letters,
            f"{self.letters} contains {found}, expected {letters}",
        )
