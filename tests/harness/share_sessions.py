"""Topics with share state on one broker, and members that fetch from them with raw requests."""

from collections.abc import Iterable
from typing import Any, Self

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

from tests.harness.broker import Broker
from tests.harness.checks import same, wait_until
from tests.harness.wire import Connection

PROPERTIES = {
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
    "share.coordinator.state.topic.num.partitions": "1",
    "group.share.min.record.lock.duration.ms": "1000",
    "group.share.min.heartbeat.interval.ms": "200",
    "group.share.heartbeat.interval.ms": "200",
    "group.share.assignment.interval.ms": "0",
}
ACCEPT, RELEASE = 1, 2
GROUP_RESOURCE = 32
BACKOFF = "yeoul.share.retry.backoff.ms"


class Queue:
    """A topic and a group with the same name. The group starts at offset 0."""

    def __init__(self, broker: Broker, name: str, partitions: int = 1) -> None:
        self.broker, self.name, self.partitions = broker, name, range(partitions)
        self.settings = {"bootstrap.servers": f"127.0.0.1:{broker.port}", "log_level": 2}
        admin = AdminClient(self.settings)
        admin.create_topics([NewTopic(name, partitions, 1)])[name].result()
        self.id = wait_until(self.described, 20, f"{name} exists")["topic_id"]

    def ask(self, api: str, version: int, fields: dict[str, Any]) -> dict[str, Any]:
        connection = Connection(self.broker.port, seconds=20)
        try:
            return connection.ask(api, version, fields)
        finally:
            connection.close()

    def described(self) -> dict[str, Any] | None:
        """The metadata of the topic, or None."""
        topic = self.ask("Metadata", 12, {"topics": [{"name": self.name}], "allow_auto_topic_creation": False})[
            "topics"
        ][0]
        return None if topic["error_code"] else topic

    def initialize(self, start_offset: int = 0, state_epoch: int = 1) -> Self:
        """Writes the state as the group coordinator does, for members without heartbeats."""
        self.ask("FindCoordinator", 6, {"key_type": 2, "coordinator_keys": ["g:AAAAAAAAAAAAAAAAAAAAAg:0"]})
        partitions = [
            {"partition": number, "state_epoch": state_epoch, "start_offset": start_offset}
            for number in self.partitions
        ]
        fields = {"group_id": self.name, "topics": [{"topic_id": self.id, "partitions": partitions}]}
        wait_until(
            lambda: (
                not any(
                    one["error_code"]
                    for one in self.ask("InitializeShareGroupState", 0, fields)["results"][0]["partitions"]
                )
            ),
            30,
            "the share state is initialized",
        )
        return self

    def subscribe(self) -> Self:
        """Lets a member join the group, which then writes the state and appears in the reports."""
        heartbeat = {"group_id": self.name, "member_id": "member", "subscribed_topic_names": [self.name]}

        def is_assigned() -> bool:
            self.ask("FindCoordinator", 6, {"coordinator_keys": [self.name]})
            assignment = self.ask("ShareGroupHeartbeat", 1, heartbeat)["assignment"] or {}
            return any(topic["topic_id"] == self.id for topic in assignment.get("topic_partitions", []))

        wait_until(is_assigned, 30, "the member has the topic")
        return self

    def configure(self, name: str, value: str) -> None:
        """Changes a setting of the group."""
        configs = [{"name": name, "config_operation": 0, "value": value}]
        self.ask(
            "IncrementalAlterConfigs",
            1,
            {"resources": [{"resource_type": GROUP_RESOURCE, "resource_name": self.name, "configs": configs}]},
        )

    def retry_like_kafka(self) -> Self:
        """A failed record returns at once, five times. Apache Kafka refuses the first setting, and needs neither."""
        self.configure(BACKOFF, "")
        self.configure("share.delivery.count.limit", "5")
        return self

    def produce(self, values: Iterable[bytes], partition: int = 0, batch_records: int = 10) -> None:
        producer = Producer(self.settings | {"batch.num.messages": batch_records, "linger.ms": 1_000})
        producer.list_topics(self.name, 20)
        for value in values:
            producer.produce(self.name, value, partition=partition)
        same(producer.flush(20), 0)


class Member:
    """A share session on its own connection."""

    def __init__(self, queue: Queue, name: str) -> None:
        self.queue, self.name, self.epoch = queue, name, 0
        self.connection = Connection(queue.broker.port, seconds=25)

    def send(
        self, acknowledged: Iterable[tuple[int, int, int]] = (), records: int = 100, wait_ms: int = 20_000
    ) -> None:
        """`acknowledged` contains (first offset, last offset, type) for partition 0."""
        batches = [
            {"first_offset": first, "last_offset": last, "acknowledge_types": [kind]}
            for first, last, kind in acknowledged
        ]
        partitions = [
            {"partition_index": number, "acknowledgement_batches": [] if number else batches}
            for number in self.queue.partitions
        ]
        self.connection.send(
            "ShareFetch",
            2,
            {
                "group_id": self.queue.name,
                "member_id": self.name,
                "share_session_epoch": self.epoch,
                "max_wait_ms": wait_ms,
                "min_bytes": 1,
                "max_records": records,
                "batch_size": 500,
                "topics": [{"topic_id": self.queue.id, "partitions": partitions}],
            },
            client_id=self.name,
        )
        self.epoch += 1

    def receive(self) -> list[dict[str, Any]]:
        """The partitions in the response to `send`."""
        self.response = self.connection.receive()
        same(self.response["error_code"], 0)
        return [partition for topic in self.response["responses"] for partition in topic["partitions"]]

    def fetch(self, *acknowledged: tuple[int, int, int], **limits: int) -> list[tuple[int, int, int]]:
        """Returns (first offset, last offset, delivery count) of the acquired records."""
        self.send(acknowledged, **limits)
        self.partitions = self.receive()
        same(
            [(one["error_code"], one["acknowledge_error_code"]) for one in self.partitions],
            [(0, 0)] * len(self.partitions),
        )
        return [
            (one["first_offset"], one["last_offset"], one["delivery_count"])
            for part in self.partitions
            for one in part["acquired_records"]
        ]
