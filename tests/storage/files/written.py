"""Writes content to a broker, and compares what clients read from another broker."""

import copy
import os

from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, Producer, TopicPartition
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    ConfigSource,
    NewTopic,
    OffsetSpec,
    ResourceType,
)

from tests.harness.checks import wait_until
from tests.harness.log_contents import (
    CODECS,
    FIRST_TIMESTAMP_MS,
    NUMBERED,
    Numbered,
    difference,
    read_topics,
    set_for_all_brokers,
)
from tests.storage.files import consumer_group, streams_group

TOPIC, ROLLED, COMPACTED, EMPTIED = "files", "rolled", "compacted", "emptied"
PARTITIONS = {TOPIC: 3, ROLLED: 1, NUMBERED: 1}
RECORDS_A_CODEC = 600
ROLLED_RECORDS = 2_500
DELETED_RECORDS = 700
COMPACTED_KEYS, COMPACTED_ROUNDS = 20, 60
SINGLE, MEMBERS, FORGOTTEN = "files.readers", "files.members", "files.forgotten"
COMMITTED = 250
MORE_RECORDS = 30
# Settings for both brokers. Their checkpoints are written often enough for the test.
PROPERTIES = {
    "metadata.log.max.record.bytes.between.snapshots": "1500",
    "log.cleaner.backoff.ms": "200",
    "log.retention.check.interval.ms": "200",
    "log.initial.task.delay.ms": "200",
    **consumer_group.PROPERTIES,
    **streams_group.PROPERTIES,
}
TOPIC_CONFIGS = [(ROLLED, "retention.ms", "-1"), (TOPIC, "max.message.bytes", "654321")]
# The retention of topics without their own setting.
DEFAULT_OF_ALL_BROKERS = ("log.retention.ms", "987654321")


class Written:
    """The content of a broker: records of all codecs, many segments, deleted and compacted records, commits, configs, and the state of a
    producer."""

    def __init__(self, broker):
        self.broker = broker
        self.admin = AdminClient({"bootstrap.servers": broker.bootstrap})
        self.numbered = Numbered()
        self.seen = None

    def write(self):
        self.create_topics()
        self.change_configs()
        for codec in CODECS:
            self.produce(codec)
        self.roll()
        self.numbered.write(self.broker)
        self.delete_records()
        self.admin.delete_topics([EMPTIED])[EMPTIED].result(30)
        self.commit()
        consumer_group.write(self.broker, TOPIC, ROLLED)
        streams_group.write(self.broker, TOPIC)
        self.compact()
        self.look()

    def create_topics(self):
        small_segments = {"segment.bytes": "1048576", "index.interval.bytes": "512"}
        topics = [
            NewTopic(TOPIC, PARTITIONS[TOPIC], 1),
            NewTopic(ROLLED, 1, 1, config=small_segments),
            NewTopic(
                COMPACTED,
                1,
                1,
                config={**small_segments, "cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.01"},
            ),
            NewTopic(NUMBERED, 1, 1),
            NewTopic(EMPTIED, 1, 1),
        ]
        for future in self.admin.create_topics(topics).values():
            future.result(30)

    def change_configs(self):
        """Sets configs of two topics, and a default of all brokers."""
        for topic, key, value in TOPIC_CONFIGS:
            entry = ConfigEntry(key, value, incremental_operation=AlterConfigOpType.SET)
            resource = ConfigResource(ResourceType.TOPIC, topic, incremental_configs=[entry])
            for future in self.admin.incremental_alter_configs([resource]).values():
                future.result(30)
        set_for_all_brokers(self.broker, *DEFAULT_OF_ALL_BROKERS)

    def produce(self, codec, count=RECORDS_A_CODEC):
        """Writes small batches with one codec from an idempotent producer to all partitions. The timestamps are one second apart."""
        producer = self.producer(codec)
        for index in range(count):
            producer.produce(
                TOPIC,
                f"{codec} {index} ".encode() * 20,
                f"{index}",
                index % PARTITIONS[TOPIC],
                headers=[("codec", codec.encode())],
                timestamp=FIRST_TIMESTAMP_MS + 1_000 * index,
            )
            if index % 30 == 0:
                producer.flush(30)
        assert producer.flush(30) == 0, "not all records were sent"

    def roll(self):
        """Writes megabytes of data that does not compress, to segments of 1 MiB."""
        producer = self.producer("lz4")
        for index in range(ROLLED_RECORDS):
            producer.produce(ROLLED, os.urandom(3_000), f"{index}", 0)
            if index % 50 == 0:
                producer.flush(30)
        assert producer.flush(30) == 0, "not all records were sent"

    def delete_records(self):
        """Deletes records up to the middle of a segment, and waits until the segments before it are deleted. Before that, Kafka finds no
        offsets by timestamp."""
        end = TopicPartition(ROLLED, 0, DELETED_RECORDS)
        self.admin.delete_records([end])[end].result(30)
        first = self.broker.data / f"{ROLLED}-0" / f"{0:020}.log"
        wait_until(lambda: not first.exists(), 30, "the first segment is deleted")

    def compact(self):
        """Writes the same keys repeatedly, until the topic is compacted."""
        producer = self.producer("zstd")
        for index in range(COMPACTED_KEYS * COMPACTED_ROUNDS):
            producer.produce(COMPACTED, os.urandom(3_000), f"{index % COMPACTED_KEYS}", 0)
            if index % 50 == 0:
                producer.flush(30)
        assert producer.flush(30) == 0, "not all records were sent"
        wait_until(
            lambda: len(read(self.broker, COMPACTED, 1)) < COMPACTED_KEYS * COMPACTED_ROUNDS / 2,
            60,
            "the topic is compacted",
            pause=0.2,
        )

    def producer(self, codec):
        return Producer(
            {
                "bootstrap.servers": self.broker.bootstrap,
                "enable.idempotence": True,
                "compression.type": codec,
                "linger.ms": 2,
            }
        )

    def commit(self):
        """Creates a group with only offsets, one that had a member, and one that is deleted again."""
        for group in (SINGLE, FORGOTTEN):
            reader = Consumer(
                {"bootstrap.servers": self.broker.bootstrap, "group.id": group, "enable.auto.commit": False}
            )
            reader.commit(offsets=commits(), asynchronous=False)
            reader.close()
        member = Consumer(
            {"bootstrap.servers": self.broker.bootstrap, "group.id": MEMBERS, "enable.auto.commit": False}
        )
        member.subscribe([TOPIC])
        wait_until(
            lambda: member.poll(0.1) is None and len(member.assignment()) == PARTITIONS[TOPIC],
            30,
            "the member has its partitions assigned",
        )
        member.commit(offsets=commits(), asynchronous=False)
        member.close()
        self.admin.delete_consumer_groups([FORGOTTEN])[FORGOTTEN].result(30)

    def look(self):
        """Stores what this broker serves."""
        self.seen = served(self.broker)
        print(f"{len(self.seen['records']):,} records")

    def check_same(self, other):
        """The other broker must serve the same."""
        found = served(other)
        for what, wanted in self.seen.items():
            assert found[what] == wanted, f"{what} differ: {difference(wanted, found[what])}"
        copy.copy(self.numbered).check_goes_on(other)

    def check_more(self, other):
        """The other broker must serve the previous records and those that a third broker has written."""
        found = served(other)
        assert set(self.seen["records"]) <= set(found["records"]), "a previous record is missing"
        assert len(found["records"]) == len(self.seen["records"]) + MORE_RECORDS + 1, (
            f"{len(found['records']):,} records"
        )
        for what in ("commits", "groups", "consumer groups", "configs", "compacted"):
            assert found[what] == self.seen[what], f"{what} differ: {difference(self.seen[what], found[what])}"


def commits():
    return [
        TopicPartition(TOPIC, partition, COMMITTED + partition, metadata="so far")
        for partition in range(PARTITIONS[TOPIC])
    ]


def served(broker):
    """Everything that must be the same on another broker."""
    admin = AdminClient({"bootstrap.servers": broker.bootstrap})
    topics = admin.list_topics(timeout=30).topics
    assert EMPTIED not in topics, "a deleted topic exists again"
    return {
        "cluster ids": admin.describe_cluster(request_timeout=30).result(30).cluster_id,
        "partitions": {name: len(topic.partitions) for name, topic in topics.items()},
        "records": sorted(read_topics(broker, PARTITIONS)),
        # The compaction can progress at any time.
        "compacted": {key: (offset, value) for _, _, offset, _, key, value, _ in read(broker, COMPACTED, 1)},
        "offsets": offsets(admin),
        "groups": groups(admin),
        "consumer groups": consumer_group.served(broker),
        "streams groups": streams_group.served(broker),
        "commits": {group: committed(admin, group) for group in (SINGLE, MEMBERS)},
        "configs": configs(admin),
    }


def read(broker, topic, partitions):
    """All records of a topic as tuples."""
    return read_topics(broker, {topic: partitions})


def offsets(admin):
    """The offsets of every partition: first, last, that of the maximum timestamp, and those for some timestamps."""
    asked = {"earliest": OffsetSpec.earliest(), "latest": OffsetSpec.latest(), "largest": OffsetSpec.max_timestamp()}
    times = [-1_000, 0, 1, 59_500, 300_000, 599_000, 599_001, 86_400_000]
    asked |= {f"{after} ms": OffsetSpec.for_timestamp(FIRST_TIMESTAMP_MS + after) for after in times}
    found = {}
    for topic in (TOPIC, ROLLED):
        for partition in range(PARTITIONS[topic]):
            place = TopicPartition(topic, partition)
            for name, spec in asked.items():
                result = admin.list_offsets({place: spec})[place].result(30)
                found[topic, partition, name] = (result.offset, result.timestamp)
    return found


def groups(admin):
    """The listed groups with their states."""
    listed = admin.list_consumer_groups(request_timeout=30).result(30).valid
    described = {group.group_id: (group.state.name, group.is_simple_consumer_group) for group in listed}
    assert FORGOTTEN not in described, "a deleted group exists again"
    return {name: described.get(name) for name in (SINGLE, MEMBERS)}


def committed(admin, group):
    """The committed offset and metadata of each partition."""
    places = [TopicPartition(TOPIC, partition) for partition in range(PARTITIONS[TOPIC])]
    found = admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group, places)])[group].result(30)
    return sorted((place.partition, place.offset, place.metadata) for place in found.topic_partitions)


def configs(admin):
    """The dynamic settings of the topics: name, value and source."""
    set_by_somebody = (ConfigSource.DYNAMIC_TOPIC_CONFIG.value, ConfigSource.DYNAMIC_DEFAULT_BROKER_CONFIG.value)
    resources = [ConfigResource(ResourceType.TOPIC, topic) for topic in (TOPIC, ROLLED, COMPACTED, NUMBERED)]
    found = {}
    for resource, future in admin.describe_configs(resources).items():
        entries = [entry for entry in future.result(30).values() if entry.source in set_by_somebody]
        found[resource.name] = sorted((entry.name, entry.value, entry.source) for entry in entries)
    return found
