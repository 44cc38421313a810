"""kafka-python, pure Python."""

from collections.abc import Callable, Sequence
from importlib.metadata import version
from typing import Any

from kafka import KafkaAdminClient, KafkaConsumer, KafkaProducer, TopicPartition
from kafka.admin import ConfigResource, ConfigResourceType, NewTopic
from kafka.errors import KafkaError
from kafka.structs import OffsetAndMetadata

from tests.harness.checks import check, wait_until
from tests.harness.clients.records import Read, Record, has_all, settled


class Client:
    """Creates a client object for each call, as short scripts do."""

    name = "kafka-python"
    version = version(name)
    lacks = {
        "neither": "the client cannot send a record without key and value",
        "null headers": "the client cannot send headers with a null value",
    }

    def __init__(self, bootstrap: str, cluster_id: str) -> None:
        self.bootstrap, self.cluster_id = bootstrap, cluster_id
        self.who = {"bootstrap_servers": bootstrap, "client_id": self.name}
        self.admin = KafkaAdminClient(**self.who)

    def close(self) -> None:
        self.admin.close()

    def create(self, topic: str, partitions: int, configs: dict[str, str]) -> None:
        self.admin.create_topics([NewTopic(topic, partitions, 1, topic_configs=configs)])

    def topics(self) -> dict[str, int]:
        described = self.admin.describe_topics()
        return {topic["name"]: len(topic["partitions"]) for topic in described}

    def delete(self, topic: str) -> None:
        self.admin.delete_topics([topic])

    def describe_topic_configs(self, topic: str) -> dict[str, str]:
        resource = ConfigResource(ConfigResourceType.TOPIC, topic)
        return flat_configs(self.admin.describe_configs([resource], config_filter="all"), topic)

    def describe_cluster(self) -> tuple[str, dict[int, str]]:
        found = self.admin.describe_cluster()
        return found["cluster_id"], {b["broker_id"]: f"{b['host']}:{b['port']}" for b in found["brokers"]}

    def produce(self, topic: str, codec: str, records: Sequence[Record]) -> str | None:
        producer = KafkaProducer(
            **self.who,
            enable_idempotence=True,
            linger_ms=20,
            max_request_size=10_000_000,
            compression_type=None if codec == "none" else codec,
        )
        try:
            sent = [self.send(producer, topic, record) for record in records]
            for future in sent:
                future.get(timeout=60)
        except KafkaError as error:
            return type(error).__name__
        finally:
            producer.close()
        return None

    def send(self, producer: KafkaProducer, topic: str, record: Record) -> Any:
        """Sends a record. Returns a future of its position."""
        return producer.send(
            topic,
            value=record.value,
            key=record.key,
            headers=list(record.headers),
            partition=record.partition,
            timestamp_ms=record.timestamp,
        )

    def consumer(self, group: str | None = None, **more: Any) -> KafkaConsumer:
        """A consumer that starts at the first offset."""
        return KafkaConsumer(
            **self.who,
            group_id=group,
            enable_auto_commit=False,
            auto_offset_reset="earliest",
            heartbeat_interval_ms=500,
            **more,
        )

    def partitions(self, topic: str) -> list[TopicPartition]:
        """The partitions of a topic."""
        return [TopicPartition(topic, partition) for partition in range(self.topics()[topic])]

    def transactional(self, transactional_id: str) -> "TransactionalProducer":
        return TransactionalProducer(self, transactional_id)

    def read_all(self, topic: str) -> list[Read]:
        return self.read_from(topic, lambda consumer, partitions: consumer.seek_to_beginning())

    def read_since(self, topic: str, when: int) -> list[Read]:
        def seek(consumer, partitions):
            for partition, found in consumer.offsets_for_times({one: when for one in partitions}).items():
                consumer.seek(partition, found.offset)

        return self.read_from(topic, seek)

    def read_from(self, topic: str, seek: Callable[[KafkaConsumer, list[TopicPartition]], object]) -> list[Read]:
        """Reads from the position that a function sets to the ends of the partitions."""
        consumer, partitions = self.consumer(), self.partitions(topic)
        consumer.assign(partitions)
        ends = consumer.end_offsets(partitions)
        seek(consumer, partitions)
        found = []

        def complete():
            found.extend(polled(consumer))
            return all(consumer.position(partition) >= ends[partition] for partition in partitions)

        wait_until(complete, 60, f"all of {topic} is read")
        consumer.close()
        return found

    def static_read(self, topic: str, group: str, count: int, instance: str) -> list[Read]:
        return self.group_read(topic, group, count, group_instance_id=instance)

    def group_read(self, topic: str, group: str, count: int, **more: Any) -> list[Read]:
        consumer = self.consumer(group, max_poll_records=10, isolation_level="read_committed", **more)
        subscribe(consumer, topic)
        found = []

        def complete():
            found.extend(polled(consumer))
            return len(found) >= count

        wait_until(complete, 60, f"{count} records are read")
        consumer.commit()
        consumer.close()
        return found

    def two_members(self, topic: str, group: str) -> Sequence[set[int]]:
        members = [self.consumer(group), self.consumer(group)]
        for member in members:
            subscribe(member, topic)

        def shares():
            # Long enough to join: a member whose poll ends while it joins sometimes stays outside the group, with Apache Kafka too.
            for member in members:
                member.poll(timeout_ms=500)
            return [{p.partition for p in member.assignment()} for member in members]

        found = wait_until(lambda: settled(shares()), 60, "every member has partitions")
        members.pop().close()
        alone = wait_until(lambda: has_all(shares()[0]), 60, "the remaining member has all partitions")
        members.pop().close()
        return *found, alone

    def groups(self) -> set[str]:
        return {group["group_id"] for group in self.admin.list_groups()}

    def describe_group(self, group: str) -> tuple[str, int]:
        described = self.admin.describe_groups([group])[group]
        return described["group_state"], len(described["members"])

    def committed(self, topic: str, group: str) -> dict[int, int]:
        found = self.admin.list_group_offsets(group)[group]
        return {partition.partition: place.offset for partition, place in found.items() if partition.topic == topic}

    def delete_group(self, group: str) -> None:
        self.admin.delete_groups([group])

    def alter_topic_config(self, topic: str, name: str, value: str) -> None:
        self.admin.alter_configs([ConfigResource(ConfigResourceType.TOPIC, topic, {name: value})])

    def add_partitions(self, topic: str, total: int) -> None:
        self.admin.create_partitions({topic: total})

    def delete_records(self, topic: str, partition: int, before: int) -> None:
        self.admin.delete_records({TopicPartition(topic, partition): before})

    def offsets_at(self, topic: str, when: int | str) -> dict[int, int | None]:
        consumer, partitions = self.consumer(), self.partitions(topic)
        if when == "earliest":
            found = consumer.beginning_offsets(partitions)
        elif when == "latest":
            found = consumer.end_offsets(partitions)
        else:
            times = consumer.offsets_for_times({partition: when for partition in partitions})
            found = {partition: place and place.offset for partition, place in times.items()}
        consumer.close()
        return {partition.partition: offset for partition, offset in found.items()}


def flat_configs(described: dict[str, Any], topic: str) -> dict[str, str]:
    """Returns {name: value} from a describe_configs response."""
    check(described, f"no configs of {topic}")
    by_topic = described.get("TOPIC", described.get("topic", described))
    entries = by_topic.get(topic, by_topic)
    return {name: entry["value"] if isinstance(entry, dict) else entry for name, entry in entries.items()}


def polled(consumer: KafkaConsumer) -> list[Read]:
    """The records of one poll."""
    batches = consumer.poll(timeout_ms=500)
    return [read(message) for batch in batches.values() for message in batch]


def read(message: Any) -> Read:
    """Converts a message to a record that the scenario can compare."""
    record = Record(
        message.partition, message.timestamp, message.key, message.value, tuple(map(tuple, message.headers))
    )
    return Read(message.offset, record)


def subscribe(consumer: KafkaConsumer, topic: str) -> None:
    """Loads the metadata before the first join. tests/harness/workloads/with_kafka_python.py explains why."""
    consumer.subscribe([topic])
    consumer.topics()


class TransactionalProducer:
    """The package's docstring describes the methods."""

    def __init__(self, client: Client, transactional_id: str) -> None:
        self.client, self.group = client, transactional_id
        self.producer = KafkaProducer(**client.who, transactional_id=transactional_id)
        self.producer.init_transactions()
        self.begin, self.commit, self.abort = (
            self.producer.begin_transaction,
            self.producer.commit_transaction,
            self.producer.abort_transaction,
        )
        self.close = self.producer.close

    def send(self, topic: str, partition: int, text: str) -> None:
        self.producer.send(topic, text.encode(), partition=partition).get(timeout=60)

    def consume(self, topic: str) -> None:
        consumer = self.client.consumer(self.group)
        subscribe(consumer, topic)
        (found,) = wait_until(lambda: polled(consumer), 60, "a record is read")
        offsets = {TopicPartition(topic, found.record.partition): OffsetAndMetadata(found.offset + 1, "", -1)}
        self.producer.send_offsets_to_transaction(offsets, consumer.group_metadata())
        consumer.close()
