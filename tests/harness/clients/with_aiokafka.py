"""aiokafka, Python with asyncio."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from importlib.metadata import version
from typing import Any

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, ConsumerRecord, TopicPartition
from aiokafka.admin import AIOKafkaAdminClient, NewPartitions, NewTopic, RecordsToDelete
from aiokafka.admin.config_resource import ConfigResource, ConfigResourceType
from aiokafka.errors import KafkaError

from tests.harness.checks import check
from tests.harness.clients.records import Read, Record, has_all, settled


class Client:
    """Runs a separate event loop for each call."""

    name = "aiokafka"
    version = version(name)
    lacks = {
        "neither": "the client cannot send a record without key and value",
        "delete_group": "the admin client does not support this request",
    }

    def __init__(self, bootstrap: str, cluster_id: str) -> None:
        self.bootstrap, self.cluster_id = bootstrap, cluster_id
        self.who = {"bootstrap_servers": bootstrap, "client_id": self.name}

    def close(self) -> None:
        """Nothing outlasts a call."""

    def administer(self, action: Callable[[Any], Awaitable]) -> Any:
        """Runs an async function with an admin client."""

        async def run():
            admin = AIOKafkaAdminClient(**self.who)
            await admin.start()
            try:
                return await action(admin)
            finally:
                await admin.close()

        return asyncio.run(asyncio.wait_for(run(), 60))

    def consume(self, action: Callable[[Any], Awaitable], **settings: Any) -> Any:
        """Runs an async function with a consumer."""

        async def run():
            consumer = self.consumer(**settings)
            await consumer.start()
            try:
                return await action(consumer)
            finally:
                await consumer.stop()

        return asyncio.run(asyncio.wait_for(run(), 60))

    def consumer(self, group: str | None = None, topics: Sequence[str] = (), **more: Any) -> AIOKafkaConsumer:
        """A consumer that starts at the first offset."""
        return AIOKafkaConsumer(
            *topics,
            **self.who,
            group_id=group,
            enable_auto_commit=False,
            auto_offset_reset="earliest",
            heartbeat_interval_ms=500,
            isolation_level="read_committed",
            **more,
        )

    def create(self, topic: str, partitions: int, configs: dict[str, str]) -> None:
        new = NewTopic(topic, partitions, 1, topic_configs=configs)
        response = self.administer(lambda admin: admin.create_topics([new]))
        check(all(error[1] == 0 for error in response.topic_errors), f"refused: {response.topic_errors}")

    def topics(self) -> dict[str, int]:
        described = self.administer(lambda admin: admin.describe_topics())
        return {topic["topic"]: len(topic["partitions"]) for topic in described}

    def delete(self, topic: str) -> None:
        response = self.administer(lambda admin: admin.delete_topics([topic]))
        check(all(code == 0 for _, code in response.topic_error_codes), f"refused: {response.topic_error_codes}")

    def describe_topic_configs(self, topic: str) -> dict[str, str]:
        resource = ConfigResource(ConfigResourceType.TOPIC, topic)
        (answer,) = self.administer(lambda admin: admin.describe_configs([resource]))
        (found,) = answer.resources
        check(found[0] == 0, f"refused: {found[:2]}")
        return {entry[0]: entry[1] for entry in found[4]}

    def describe_cluster(self) -> tuple[str, dict[int, str]]:
        found = self.administer(lambda admin: admin.describe_cluster())
        return found["cluster_id"], {b["node_id"]: f"{b['host']}:{b['port']}" for b in found["brokers"]}

    def produce(self, topic: str, codec: str, records: Sequence[Record]) -> str | None:
        async def run():
            producer = AIOKafkaProducer(
                **self.who,
                enable_idempotence=True,
                linger_ms=20,
                max_request_size=10_000_000,
                compression_type=None if codec == "none" else codec,
            )
            await producer.start()
            try:
                await asyncio.gather(*[await self.send(producer, topic, record) for record in records])
            except KafkaError as error:
                return type(error).__name__
            finally:
                await producer.stop()
            return None

        return asyncio.run(asyncio.wait_for(run(), 60))

    def send(self, producer: AIOKafkaProducer, topic: str, record: Record) -> Awaitable[asyncio.Future]:
        """Sends a record. Returns a future of its position."""
        return producer.send(
            topic,
            record.value,
            record.key,
            record.partition,
            timestamp_ms=record.timestamp,
            headers=list(record.headers),
        )

    def partitions(self, topic: str) -> list[TopicPartition]:
        """The partitions of a topic."""
        return [TopicPartition(topic, partition) for partition in range(self.topics()[topic])]

    def transactional(self, transactional_id: str) -> "TransactionalProducer":
        return TransactionalProducer(self, transactional_id)

    def read_all(self, topic: str) -> list[Read]:
        return self.read_from(topic, lambda consumer, partitions: consumer.seek_to_beginning())

    def read_since(self, topic: str, when: int) -> list[Read]:
        async def seek(consumer, partitions):
            found = await consumer.offsets_for_times({partition: when for partition in partitions})
            for partition, at in found.items():
                consumer.seek(partition, at.offset)

        return self.read_from(topic, seek)

    def read_from(self, topic: str, seek: Callable[[AIOKafkaConsumer, list[TopicPartition]], Awaitable]) -> list[Read]:
        """Reads from the position that a function sets to the ends of the partitions."""
        partitions = self.partitions(topic)

        async def action(consumer):
            consumer.assign(partitions)
            ends = await consumer.end_offsets(partitions)
            await seek(consumer, partitions)
            found = []
            while any([await consumer.position(p) < ends[p] for p in partitions]):
                found.extend(await polled(consumer))
            return found

        return self.consume(action)

    def static_read(self, topic: str, group: str, count: int, instance: str) -> list[Read]:
        return self.group_read(topic, group, count, group_instance_id=instance)

    def group_read(self, topic: str, group: str, count: int, **more: Any) -> list[Read]:
        async def action(consumer):
            found = []
            while len(found) < count:
                found.extend(await polled(consumer))
            await consumer.commit()
            return found

        return self.consume(action, group=group, topics=[topic], **more)

    def two_members(self, topic: str, group: str) -> Sequence[set[int]]:
        async def run():
            members = [self.consumer(group, [topic]), self.consumer(group, [topic])]
            await asyncio.gather(*[member.start() for member in members])
            found = await once(members, settled)
            await members.pop().stop()
            alone = await once(members, lambda shares: has_all(shares[0]))
            await members.pop().stop()
            return *found, alone

        return asyncio.run(asyncio.wait_for(run(), 60))

    def groups(self) -> set[str]:
        return {group for group, _ in self.administer(lambda admin: admin.list_consumer_groups())}

    def describe_group(self, group: str) -> tuple[str, int]:
        (answer,) = self.administer(lambda admin: admin.describe_consumer_groups([group]))
        ((code, _, state, _, _, members, *_),) = answer.groups
        check(code == 0, f"refused: {code}")
        return state, len(members)

    def committed(self, topic: str, group: str) -> dict[int, int]:
        found = self.administer(lambda admin: admin.list_consumer_group_offsets(group))
        return {partition.partition: place.offset for partition, place in found.items() if partition.topic == topic}

    def alter_topic_config(self, topic: str, name: str, value: str) -> None:
        resource = ConfigResource(ConfigResourceType.TOPIC, topic, configs={name: value})
        (answer,) = self.administer(lambda admin: admin.alter_configs([resource]))
        check(all(found[0] == 0 for found in answer.resources), f"refused: {answer.resources}")

    def add_partitions(self, topic: str, total: int) -> None:
        answer = self.administer(lambda admin: admin.create_partitions({topic: NewPartitions(total)}))
        check(all(found[1] == 0 for found in answer.topic_errors), f"refused: {answer.topic_errors}")

    def delete_records(self, topic: str, partition: int, before: int) -> None:
        wanted = {TopicPartition(topic, partition): RecordsToDelete(before)}
        self.administer(lambda admin: admin.delete_records(wanted))

    def offsets_at(self, topic: str, when: int | str) -> dict[int, int | None]:
        partitions = self.partitions(topic)

        async def action(consumer):
            if when == "earliest":
                return await consumer.beginning_offsets(partitions)
            if when == "latest":
                return await consumer.end_offsets(partitions)
            times = await consumer.offsets_for_times({partition: when for partition in partitions})
            return {partition: place and place.offset for partition, place in times.items()}

        return {partition.partition: offset for partition, offset in self.consume(action).items()}


async def once(members: list[AIOKafkaConsumer], condition: Callable[[list[set[int]]], Any]) -> Any:
    """Polls with all members until a condition of their partitions is true, and returns its value."""
    found = None
    while not found:
        await asyncio.gather(*[member.getmany(timeout_ms=50) for member in members])
        found = condition([{p.partition for p in member.assignment()} for member in members])
    return found


async def polled(consumer: AIOKafkaConsumer) -> list[Read]:
    """The records of one poll, a few at a time."""
    batches = await consumer.getmany(timeout_ms=500, max_records=10)
    return [read(message) for batch in batches.values() for message in batch]


def read(message: ConsumerRecord) -> Read:
    """Converts a message to a record that the scenario can compare."""
    record = Record(message.partition, message.timestamp, message.key, message.value, tuple(message.headers))
    return Read(message.offset, record)


class TransactionalProducer:
    """The package's docstring describes the methods."""

    def __init__(self, client: Client, transactional_id: str) -> None:
        async def start():
            self.producer = AIOKafkaProducer(**client.who, transactional_id=transactional_id)
            await self.producer.start()

        self.client, self.group, self.runner = client, transactional_id, asyncio.Runner()
        self.run(start())

    def run(self, step: Awaitable) -> None:
        self.runner.run(asyncio.wait_for(step, 60))

    def begin(self) -> None:
        self.run(self.producer.begin_transaction())

    def send(self, topic: str, partition: int, text: str) -> None:
        self.run(self.producer.send_and_wait(topic, text.encode(), partition=partition))

    def consume(self, topic: str) -> None:
        found = self.client.consume(lambda consumer: consumer.getone(), group=self.group, topics=[topic])
        self.run(
            self.producer.send_offsets_to_transaction(
                {TopicPartition(topic, found.partition): found.offset + 1}, self.group
            )
        )

    def commit(self) -> None:
        self.run(self.producer.commit_transaction())

    def abort(self) -> None:
        self.run(self.producer.abort_transaction())

    def close(self) -> None:
        self.run(self.producer.stop())
        self.runner.close()
