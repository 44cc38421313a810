"""Checks which records of Apache Kafka's transactions consumers read from Yeoul at each isolation level.

Apache Kafka writes the directory. Then Yeoul serves it, after a clean stop and after kill -9 of
either broker. Three clients read with both isolation levels. One transaction remains open, and consumers of committed records stop before
it.
"""

import asyncio
import os
import tempfile

import pytest
from aiokafka import AIOKafkaConsumer
from aiokafka import TopicPartition as AiokafkaPartition
from confluent_kafka import OFFSET_BEGINNING, Consumer, IsolationLevel, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic, OffsetSpec

from tests.harness.broker import Broker
from tests.harness.clients.with_java import Client as JavaClient
from tests.harness.dump_tool import kept
from tests.storage.files.directories import copy_of, recover
from tests.storage.files.written import PROPERTIES

TOPIC, HANGING = "transactions", "hanging"
PARTITIONS = 2
PRODUCERS = 3
ROUNDS = 40
CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
LEVELS = ["read_committed", "read_uncommitted"]
# Records that do not compress, so that the log has several segments.
PAYLOAD_BYTES = 6_000


class Transactions:
    """The written records, and those that each isolation level can read."""

    def __init__(self):
        self.seen = {(topic, level): set() for topic in (TOPIC, HANGING) for level in LEVELS}
        self.hanging_at = 0

    def copy(self):
        """A copy that can be changed."""
        copied = Transactions()
        copied.seen = {key: set(names) for key, names in self.seen.items()}
        copied.hanging_at = self.hanging_at
        return copied

    def write(self, broker):
        """Writes interleaved transactions, some of them aborted, and then one that remains open, with a record after it."""
        admin = AdminClient({"bootstrap.servers": broker.bootstrap})
        topics = [
            NewTopic(TOPIC, PARTITIONS, 1, config={"segment.bytes": "1048576", "index.interval.bytes": "1024"}),
            NewTopic(HANGING, 1, 1),
        ]
        for future in admin.create_topics(topics).values():
            future.result(30)
        producers = [transactional(broker, number) for number in range(PRODUCERS)]
        for turn in range(ROUNDS):
            self.round(producers, turn)
        self.leave_open(broker)
        committed, written = (len(self.seen[TOPIC, level]) for level in LEVELS)
        print(f"{committed} of {written} records are committed")

    def round(self, producers, turn):
        """One round: a transaction of each producer at the same time. Every third one is aborted."""
        for producer in producers:
            producer.begin_transaction()
        for index in range(4):
            for number, producer in enumerate(producers):
                self.send(producer, TOPIC, f"{turn}/{number}/{index}", index % PARTITIONS, is_aborted(turn, number))
        for producer in producers:
            producer.flush(30)
        for number, producer in enumerate(producers):
            end = producer.abort_transaction if is_aborted(turn, number) else producer.commit_transaction
            end(30)

    def send(self, producer, topic, name, partition, hidden):
        value = name.encode() + b" " + os.urandom(PAYLOAD_BYTES).hex().encode()[:PAYLOAD_BYTES]
        producer.produce(topic, value, partition=partition)
        self.seen[topic, "read_uncommitted"].add(name)
        if not hidden:
            self.seen[topic, "read_committed"].add(name)

    def leave_open(self, broker):
        plain = Producer({"bootstrap.servers": broker.bootstrap})
        self.send(plain, HANGING, "before", 0, False)
        assert plain.flush(30) == 0, "a record was not sent"
        self.hanging_at = 1
        self.open = transactional(broker, PRODUCERS)
        self.open.begin_transaction()
        self.send(self.open, HANGING, "open", 0, True)
        assert self.open.flush(30) == 0, "a record was not sent"
        self.send(plain, HANGING, "behind", 0, True)
        assert plain.flush(30) == 0, "a record was not sent"

    def take_more(self, broker):
        """Writes a record without a transaction."""
        plain = Producer({"bootstrap.servers": broker.bootstrap})
        for partition in range(PARTITIONS):
            self.send(plain, TOPIC, f"more {len(self.seen[TOPIC, 'read_committed'])}", partition, False)
        assert plain.flush(30) == 0, "a record was not sent"

    def check_served(self, broker):
        """Every client must read exactly the visible records at every isolation level, each once."""
        places = [
            (topic, partitions, level) for level in LEVELS for topic, partitions in ((TOPIC, PARTITIONS), (HANGING, 1))
        ]
        with JavaClient(broker.bootstrap, None) as java:
            for place in places:
                self.check_read("the Java client", place, read_by_java(java, *place))
                self.check_read("confluent-kafka", place, read_by_confluent(broker, *place))
                self.check_read("aiokafka", place, asyncio.run(asyncio.wait_for(read_by_aiokafka(broker, *place), 60)))
        self.check_ends(broker)

    def check_read(self, client, place, names):
        """Compares the records that a client has read."""
        topic, _, level = place
        wanted, context = self.seen[topic, level], f"{client}, {topic}, {level}"
        assert len(names) == len(set(names)), f"{context}: a record was read twice"
        assert set(names) == wanted, f"{context}: {difference(wanted, set(names))}"

    def check_ends(self, broker):
        """The end offset for each isolation level must be where its consumers stop."""
        admin = AdminClient({"bootstrap.servers": broker.bootstrap})
        place = TopicPartition(HANGING, 0)
        ends = []
        for level in (IsolationLevel.READ_COMMITTED, IsolationLevel.READ_UNCOMMITTED):
            ends.append(
                admin.list_offsets({place: OffsetSpec.latest()}, isolation_level=level)[place].result(30).offset
            )
        assert ends == [self.hanging_at, 3], f"the ends of {HANGING} are {ends}"


def is_aborted(turn, number):
    return (turn + number) % 3 == 0


def transactional(broker, number):
    producer = Producer(
        {
            "bootstrap.servers": broker.bootstrap,
            "transactional.id": f"writer-{number}",
            "linger.ms": 1,
            "transaction.timeout.ms": 900_000,
            "compression.type": CODECS[number % len(CODECS)],
        }
    )
    producer.init_transactions(30)
    return producer


def difference(wanted, found):
    return (
        f"{sorted(wanted - found)[:5]} are missing of {len(wanted)}, {sorted(found - wanted)[:5]} should not be visible"
    )


def name_of(value):
    return (
        value.split(b" ", 2)[0].decode()
        if not value.startswith(b"more")
        else b" ".join(value.split(b" ", 2)[:2]).decode()
    )


def read_by_confluent(broker, topic, partitions, level):
    reader = Consumer(
        {
            "bootstrap.servers": broker.bootstrap,
            "group.id": "unused",
            "enable.partition.eof": True,
            "fetch.wait.max.ms": 10,
            "isolation.level": level,
        }
    )
    reader.assign([TopicPartition(topic, partition, OFFSET_BEGINNING) for partition in range(partitions)])
    names, ended = [], 0
    while ended < partitions:
        message = reader.poll(30)
        assert message is not None, f"no record of {topic} for 30 s"
        if message.error() is None:
            names.append(name_of(message.value()))
        else:
            assert message.error().code() == KafkaError._PARTITION_EOF, str(message.error())
            ended += 1
    reader.close()
    return names


async def read_by_aiokafka(broker, topic, partitions, level):
    consumer = AIOKafkaConsumer(bootstrap_servers=broker.bootstrap, isolation_level=level, auto_offset_reset="earliest")
    await consumer.start()
    try:
        places = [AiokafkaPartition(topic, partition) for partition in range(partitions)]
        consumer.assign(places)
        await consumer.seek_to_beginning(*places)
        ends = await consumer.end_offsets(places)
        names = []
        while any([await consumer.position(place) < ends[place] for place in places]):
            for records in (await consumer.getmany(timeout_ms=500)).values():
                names += [name_of(record.value) for record in records]
        return names
    finally:
        await consumer.stop()


def read_by_java(java, topic, _partitions, level):
    return [name_of(read.record.value) for read in java.read_all(topic, level)]


def dump_transactions(dumper, data):
    """Dumps every file. The indexes of aborted transactions must not be empty."""
    text = dumper.dump_all(data)
    assert "isControl: true" in text, "there is no transaction marker"
    aborted = sum(path.stat().st_size for path in kept(data, "txnindex"))
    assert aborted > 0, "the indexes contain no aborted transaction"


def check_way_back(dumper, seen, us):
    """Starts Apache Kafka on a copy of a directory with transactions that Yeoul has used."""
    with copy_of(us, "apache-kafka") as other:
        other.write_properties()
        if us.kind == "yeoul":
            recover(other.home)
            dump_transactions(dumper, other.data)
        seen.check_served(other.start())


def check_yeoul_continues(dumper, written, broker):
    """Yeoul must serve the same from a copy, and accept more records. Afterwards, both brokers must serve all of them."""
    seen = written.copy()
    with copy_of(broker) as us:
        seen.check_served(us.start())
        seen.take_more(us)

        us.kill()
        check_way_back(dumper, seen, us)
        seen.check_served(us.start())

        us.stop()
        check_way_back(dumper, seen, us)
        seen.check_served(us.start())


@pytest.fixture(scope="module")
def stopped():
    """The transactions, and the Apache Kafka that has written and served them before its clean stop."""
    with tempfile.TemporaryDirectory(prefix="yeoul-files-") as home, Broker(home, "apache-kafka", PROPERTIES) as broker:
        written = Transactions()
        written.write(broker)
        written.check_served(broker)
        broker.stop()
        yield written, broker


def test_yeoul_serves_the_transactions_after_a_clean_stop_of_apache_kafka(stopped, dumper):
    written, broker = stopped

    check_yeoul_continues(dumper, written, broker)


@pytest.mark.nightly
def test_yeoul_serves_the_transactions_after_kill_9_of_apache_kafka(stopped, dumper):
    written, broker = stopped
    with copy_of(broker, "apache-kafka") as killed:
        killed.start().kill()

        check_yeoul_continues(dumper, written, killed)
