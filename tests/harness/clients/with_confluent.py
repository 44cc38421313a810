"""confluent-kafka, Python, based on librdkafka."""

from collections.abc import Sequence
from importlib.metadata import version
from typing import Any

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    ConsumerGroupTopicPartitions,
    KafkaError,
    Message,
    Producer,
    TopicPartition,
    libversion,
)
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewPartitions, NewTopic

from tests.harness.checks import check, wait_until
from tests.harness.clients.records import Read, Record, has_all, settled

SECONDS = 30


class Client:
    """Uses a producer, consumers and an admin client in one process."""

    name = "confluent-kafka"
    version = f"{version('confluent-kafka')}, librdkafka {libversion()[0]}"
    lacks = {}

    def __init__(self, bootstrap: str, cluster_id: str) -> None:
        self.bootstrap, self.cluster_id = bootstrap, cluster_id
        self.admin = AdminClient(self.settings())

    def close(self) -> None:
        """Only its destructor ends an admin client."""
        del self.admin

    def settings(self, **more: Any) -> dict[str, Any]:
        """The settings of all clients."""
        return {"bootstrap.servers": self.bootstrap, "client.id": self.name, "log_level": 0, **more}

    def create(self, topic: str, partitions: int, configs: dict[str, str]) -> None:
        self.admin.create_topics([NewTopic(topic, partitions, 1, config=configs)])[topic].result(SECONDS)

    def topics(self) -> dict[str, int]:
        found = self.admin.list_topics(timeout=SECONDS).topics
        return {name: len(topic.partitions) for name, topic in found.items()}

    def delete(self, topic: str) -> None:
        self.admin.delete_topics([topic])[topic].result(SECONDS)

    def describe_topic_configs(self, topic: str) -> dict[str, str]:
        resource = ConfigResource(ConfigResource.Type.TOPIC, topic)
        entries = self.admin.describe_configs([resource])[resource].result(SECONDS)
        return {name: entry.value for name, entry in entries.items()}

    def describe_cluster(self) -> tuple[str, dict[int, str]]:
        cluster = self.admin.describe_cluster(request_timeout=SECONDS).result(SECONDS)
        return cluster.cluster_id, {node.id: f"{node.host}:{node.port}" for node in cluster.nodes}

    def produce(self, topic: str, codec: str, records: Sequence[Record]) -> str | None:
        errors = []
        producer = Producer(
            self.settings(
                **{
                    "enable.idempotence": True,
                    "compression.type": codec,
                    "linger.ms": 20,
                    "message.max.bytes": 10_000_000,
                }
            )
        )
        for record in records:
            when = {} if record.timestamp is None else {"timestamp": record.timestamp}
            producer.produce(
                topic,
                record.value,
                record.key,
                record.partition,
                headers=list(record.headers),
                on_delivery=lambda error, _: error and errors.append(error.name()),
                **when,
            )
        check(producer.flush(60) == 0, "records were still in the queue after a minute")
        return errors[0] if errors else None

    def consumer(self, group: str = "unused", **more: Any) -> Consumer:
        """A consumer that verifies checksums."""
        return Consumer(
            self.settings(
                **{
                    "group.id": group,
                    "enable.auto.commit": False,
                    "auto.offset.reset": "earliest",
                    "check.crcs": True,
                    "heartbeat.interval.ms": 500,
                    **more,
                }
            )
        )

    def transactional(self, transactional_id: str) -> "TransactionalProducer":
        return TransactionalProducer(self, transactional_id)

    def read_all(self, topic: str) -> list[Read]:
        return self.read_from(
            [TopicPartition(topic, partition, OFFSET_BEGINNING) for partition in range(self.topics()[topic])]
        )

    def read_since(self, topic: str, when: int) -> list[Read]:
        asked = [TopicPartition(topic, partition, when) for partition in range(self.topics()[topic])]
        return self.read_from(self.consumer().offsets_for_times(asked, SECONDS))

    def read_from(self, places: list[TopicPartition]) -> list[Read]:
        """Reads from the given offsets to the ends of the partitions."""
        consumer = self.consumer(**{"enable.partition.eof": True})
        consumer.assign(places)
        found, ended = [], set()
        while len(ended) < len(places):
            message = consumer.poll(SECONDS)
            check(message is not None, "no message for 30 s")
            if message.error():
                check(message.error().code() == KafkaError._PARTITION_EOF, str(message.error()))
                ended.add(message.partition())
            else:
                found.append(read(message))
        consumer.close()
        return found

    def static_read(self, topic: str, group: str, count: int, instance: str) -> list[Read]:
        return self.group_read(topic, group, count, **{"group.instance.id": instance})

    def group_read(self, topic: str, group: str, count: int, **more: Any) -> list[Read]:
        consumer = self.consumer(group, **more)
        consumer.subscribe([topic])
        found = []
        while len(found) < count:
            message = consumer.poll(SECONDS)
            check(message is not None, f"only {len(found)} of {count} records, then no message for 30 s")
            check(not message.error(), str(message.error()))
            found.append(read(message))
        consumer.commit(asynchronous=False)
        consumer.close()
        return found

    def two_members(self, topic: str, group: str) -> Sequence[set[int]]:
        members = [self.consumer(group), self.consumer(group)]
        for member in members:
            member.subscribe([topic])

        def shares():
            for member in members:
                member.poll(0.05)
            return [{p.partition for p in member.assignment()} for member in members]

        found = wait_until(lambda: settled(shares()), 60, "every member has partitions")
        members.pop().close()
        alone = wait_until(lambda: has_all(shares()[0]), 60, "the remaining member has all partitions")
        members.pop().close()
        return *found, alone

    def groups(self) -> set[str]:
        return {group.group_id for group in self.admin.list_consumer_groups(request_timeout=SECONDS).result().valid}

    def describe_group(self, group: str) -> tuple[str, int]:
        described = self.admin.describe_consumer_groups([group], request_timeout=SECONDS)[group].result()
        return described.state.name, len(described.members)

    def committed(self, topic: str, group: str) -> dict[int, int]:
        asked = [ConsumerGroupTopicPartitions(group)]
        found = self.admin.list_consumer_group_offsets(asked, request_timeout=SECONDS)[group].result()
        return {place.partition: place.offset for place in found.topic_partitions if place.topic == topic}

    def delete_group(self, group: str) -> None:
        self.admin.delete_consumer_groups([group], request_timeout=SECONDS)[group].result()

    def alter_topic_config(self, topic: str, name: str, value: str) -> None:
        entry = ConfigEntry(name, value, incremental_operation=AlterConfigOpType.SET)
        resource = ConfigResource(ConfigResource.Type.TOPIC, topic, incremental_configs=[entry])
        self.admin.incremental_alter_configs([resource])[resource].result(SECONDS)

    def add_partitions(self, topic: str, total: int) -> None:
        self.admin.create_partitions([NewPartitions(topic, total)])[topic].result(SECONDS)

    def delete_records(self, topic: str, partition: int, before: int) -> None:
        (future,) = self.admin.delete_records(
            [TopicPartition(topic, partition, before)], request_timeout=SECONDS
        ).values()
        check(future.result(SECONDS).low_watermark == before, "the partition has another start offset")

    def offsets_at(self, topic: str, when: int | str) -> dict[int, int | None]:
        partitions = range(self.topics()[topic])
        consumer = self.consumer()
        if when in ("earliest", "latest"):
            marks = {p: consumer.get_watermark_offsets(TopicPartition(topic, p), SECONDS) for p in partitions}
            return {p: low if when == "earliest" else high for p, (low, high) in marks.items()}
        asked = [TopicPartition(topic, partition, when) for partition in partitions]
        return {p.partition: p.offset for p in consumer.offsets_for_times(asked, SECONDS)}


def read(message: Message) -> Read:
    """Converts a message to a record that the scenario can compare."""
    headers = tuple(message.headers() or ())
    record = Record(message.partition(), message.timestamp()[1], message.key(), message.value(), headers)
    return Read(message.offset(), record)


class TransactionalProducer:
    """The package's docstring describes the methods."""

    def __init__(self, client: Client, transactional_id: str) -> None:
        self.client, self.group = client, transactional_id
        self.producer = Producer(client.settings(**{"transactional.id": transactional_id}))
        self.producer.init_transactions(SECONDS)
        self.begin, self.commit, self.abort = (
            self.producer.begin_transaction,
            self.producer.commit_transaction,
            self.producer.abort_transaction,
        )

    def close(self) -> None:
        """The client's own `close` raises the error of a fenced producer again. The destructor does not."""

    def send(self, topic: str, partition: int, text: str) -> None:
        self.producer.produce(topic, text, partition=partition)
        check(self.producer.flush(SECONDS) == 0, "the record is still in the queue")

    def consume(self, topic: str) -> None:
        consumer = self.client.consumer(self.group)
        consumer.subscribe([topic])
        check(consumer.poll(SECONDS) is not None, "no message for 30 s")
        self.producer.send_offsets_to_transaction(
            consumer.position(consumer.assignment()), consumer.consumer_group_metadata(), SECONDS
        )
        consumer.close()
