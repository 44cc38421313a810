"""Writes small contents of every kind to a broker, and returns what the broker serves, in a form that fits into a JSON file."""

import zlib

from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, ConfigSource, NewTopic, ResourceType

from tests.harness.log_contents import CODECS, NUMBERED, Numbered, read_topics, set_for_all_brokers

SECONDS_MAX = 30
GROUP = "readers"
SPREAD, COMPACTED, SHORTENED, UNFLUSHED = "spread", "compacted", "shortened", "unflushed"
PARTITIONS = 3
KEYS = 4
LONG_MAX = str((1 << 63) - 1)
# Each batch of the compacted topic starts a segment, because their timestamps are an hour apart.
CONFIGS = {
    SPREAD: {"max.message.bytes": "654321"},
    COMPACTED: {"cleanup.policy": "compact", "segment.ms": "1000", "min.cleanable.dirty.ratio": "0.01"},
    SHORTENED: {},
    UNFLUSHED: {"yeoul.acks.flush": "false"},
    NUMBERED: {"message.timestamp.after.max.ms": LONG_MAX},
}
# Stored directories are older than any retention time.
DEFAULT_OF_ALL_BROKERS = ("log.retention.ms", "-1")
PROPERTIES = {
    "offsets.retention.minutes": "2147483647",
    "log.cleaner.backoff.ms": "100",
    "log.initial.task.delay.ms": "100",
    "metadata.log.max.record.bytes.between.snapshots": "1500",
}
FIRST_TIMESTAMP_MS = 1_700_000_000_000
HOUR_MS = 3_600_000
# The state of an idempotent producer expires a day after the timestamp of its last batch. This one is in the year 2100.
FUTURE_MS = 4_102_444_800_000


class Contents:
    """The contents of a broker, written in rounds."""

    def __init__(self, broker, writer=None):
        self.broker = broker
        self.rounds, producer = (writer["rounds"], writer["producer"]) if writer else (0, None)
        self.batches = 0
        settings = {"bootstrap.servers": broker.bootstrap, "enable.idempotence": True}
        self.producers = {codec: Producer({**settings, "compression.type": codec}) for codec in CODECS}
        self.admin = AdminClient({"bootstrap.servers": broker.bootstrap})
        self.numbered = Numbered()
        self.numbered.times = (FUTURE_MS, FUTURE_MS)
        if producer:
            self.numbered.producer_id, self.numbered.epoch, self.numbered.next = producer

    def write(self):
        """Writes the next round. Returns when all of it is on disk: the last write is a commit, which the broker flushes with everything
        before it."""
        if self.rounds == 0:
            self.create(CONFIGS)
            set_for_all_brokers(self.broker, *DEFAULT_OF_ALL_BROKERS)
            self.numbered.write(self.broker)
        else:
            self.numbered.check_goes_on(self.broker)
        fresh, deleted = f"fresh-{self.rounds}", f"deleted-{self.rounds}"
        self.create({fresh: {}, deleted: {}})
        for codec in CODECS:
            self.produce(SPREAD, codec, 2 * PARTITIONS)
        for topic in (fresh, deleted, UNFLUSHED, SHORTENED):
            self.produce(topic, "none", 10)
        for _ in range(4):
            self.produce(COMPACTED, "lz4", KEYS)
        end = TopicPartition(SHORTENED, 0, 10 * self.rounds + 4)
        self.admin.delete_records([end])[end].result(SECONDS_MAX)
        self.admin.delete_topics([deleted])[deleted].result(SECONDS_MAX)
        self.rounds += 1
        self.commit()

    def create(self, configs):
        """Creates topics, most of them with one partition."""
        topics = [
            NewTopic(name, PARTITIONS if name == SPREAD else 1, 1, config=config) for name, config in configs.items()
        ]
        for created in self.admin.create_topics(topics).values():
            created.result(SECONDS_MAX)

    def produce(self, topic, codec, count):
        """Writes some records of one timestamp to each partition."""
        self.batches += 1
        timestamp = FIRST_TIMESTAMP_MS + (100 * self.rounds + self.batches) * HOUR_MS
        producer = self.producers[codec]
        partitions = PARTITIONS if topic == SPREAD else 1
        for index in range(count):
            producer.produce(
                topic,
                f"{topic}, round {self.rounds}, {codec}, {index}. ".encode() * 5,
                f"{index % KEYS}",
                index % partitions,
                headers=[("codec", codec.encode())],
                timestamp=timestamp,
            )
        assert producer.flush(SECONDS_MAX) == 0, f"not all records of {topic} were sent"

    def commit(self):
        """Commits an offset of each partition, with the round as metadata."""
        consumer = Consumer(
            {"bootstrap.servers": self.broker.bootstrap, "group.id": GROUP, "enable.auto.commit": False}
        )
        offsets = [
            TopicPartition(SPREAD, number, self.rounds + number, metadata=f"round {self.rounds}")
            for number in range(PARTITIONS)
        ]
        consumer.commit(offsets=offsets, asynchronous=False)
        consumer.close()

    def served(self):
        """Everything that must be the same after a start, in two levels of names."""
        topics = {
            name: len(topic.partitions) for name, topic in self.admin.list_topics(timeout=SECONDS_MAX).topics.items()
        }
        topics = {name: count for name, count in sorted(topics.items()) if not name.startswith("__")}
        records = {
            f"{topic}-{number}": [] for topic, count in topics.items() if topic != COMPACTED for number in range(count)
        }
        compacted = {}
        for topic, number, offset, *content in read_topics(self.broker, topics):
            found = [offset, zlib.crc32(repr(content).encode())]
            if topic == COMPACTED:
                compacted[content[1].decode()] = found
            else:
                records[f"{topic}-{number}"].append(found)
        return {
            "records": records,
            "last record of each key": compacted,
            "commits": self.commits(),
            "configs": self.configs(topics),
        }

    def commits(self):
        """The committed offset and the metadata of each partition."""
        partitions = [TopicPartition(SPREAD, number) for number in range(PARTITIONS)]
        found = self.admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(GROUP, partitions)])[GROUP].result(
            SECONDS_MAX
        )
        return {f"{GROUP} {at.topic}-{at.partition}": [at.offset, at.metadata] for at in found.topic_partitions}

    def configs(self, topics):
        """The changed configs of each topic, including the defaults of all brokers."""
        changed = (ConfigSource.DYNAMIC_TOPIC_CONFIG.value, ConfigSource.DYNAMIC_DEFAULT_BROKER_CONFIG.value)
        described = self.admin.describe_configs([ConfigResource(ResourceType.TOPIC, topic) for topic in topics])
        return {
            resource.name: {
                entry.name: entry.value for entry in future.result(SECONDS_MAX).values() if entry.source in changed
            }
            for resource, future in described.items()
        }

    def listed(self):
        """What the broker serves, and what is needed to continue."""
        producer = [self.numbered.producer_id, self.numbered.epoch, self.numbered.next]
        return {"writer": {"rounds": self.rounds, "producer": producer}, **self.served()}
