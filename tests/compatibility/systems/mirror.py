"""MirrorMaker 2 between an Apache Kafka cluster and the broker, in both directions.

Both clusters have a topic with the same name and different records. MirrorMaker copies each topic to the other cluster, with the source
cluster's alias as a prefix. The copy must have the same records with keys, headers and timestamps, the same configs, and the translated
offsets of a group. The test also kills the broker with `kill -9`.
"""

import contextlib
import subprocess
import time

import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic

from tests.harness import commands
from tests.harness.broker import Broker, java
from tests.harness.checks import wait_until
from tests.harness.program import Program, write_properties

TOPIC, GROUP = "orders", "order-readers"
VALIDATED = "payments"
OWN_CONFIGS = {"yeoul.value.schema.validation": "true", "yeoul.table.enable": "true"}
PARTITIONS = 2
CONFIGS = {"retention.ms": "7200000", "max.message.bytes": "500000", "compression.type": "lz4"}
CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
RECORDS_A_CODEC = 40
START_SECONDS_MAX = 120
ARRIVAL_SECONDS_MAX = 90

pytestmark = pytest.mark.nightly


def settings(kafka, yeoul):
    """Returns MirrorMaker's properties. With short intervals and `offset.lag.max=0` it translates committed offsets exactly."""
    one_replica = [
        "",
        "checkpoints.topic.",
        "heartbeats.topic.",
        "offset-syncs.topic.",
        "offset.storage.",
        "status.storage.",
        "config.storage.",
    ]
    each_second = [
        "emit.heartbeats",
        "emit.checkpoints",
        "sync.group.offsets",
        "refresh.topics",
        "refresh.groups",
        "sync.topic.configs",
    ]
    return {
        "clusters": "kafka,yeoul",
        "kafka.bootstrap.servers": kafka.bootstrap,
        "yeoul.bootstrap.servers": yeoul.bootstrap,
        "kafka->yeoul.enabled": "true",
        "yeoul->kafka.enabled": "true",
        "topics": f"{TOPIC},{VALIDATED}",
        "groups": GROUP,
        "sync.group.offsets.enabled": "true",
        "offset.lag.max": "0",
        "offset.flush.interval.ms": "500",
        **{f"{name}replication.factor": "1" for name in one_replica},
        **{f"{name}.interval.seconds": "1" for name in each_second},
    }


class Side:
    """A cluster, and the records that the test wrote to it."""

    def __init__(self, alias, broker):
        self.alias, self.broker = alias, broker
        self.admin = AdminClient({"bootstrap.servers": broker.bootstrap})
        self.written = {partition: [] for partition in range(PARTITIONS)}
        # Recent, so that the records do not expire.
        self.first_timestamp_ms = int(time.time() * 1_000) - 600_000

    def create(self):
        self.admin.create_topics([NewTopic(TOPIC, PARTITIONS, 1, config=CONFIGS)])[TOPIC].result(30)
        self.write()
        self.commit()

    def write(self):
        """Writes records with every codec, with keys, headers and timestamps. Some records have no value."""
        for codec in CODECS:
            producer = Producer(
                {"bootstrap.servers": self.broker.bootstrap, "compression.type": codec, "enable.idempotence": True}
            )
            for _ in range(RECORDS_A_CODEC):
                self.send(producer, codec)
            assert producer.flush(60) == 0, "the producer did not send all records"

    def send(self, producer, codec):
        number = sum(map(len, self.written.values()))
        key, value = f"key {number % 7}".encode(), None if number % 10 == 0 else f"{self.alias} {number}".encode() * 5
        headers = [("number", str(number).encode()), ("codec", codec.encode()), ("codec", None)]
        partition, timestamp = number % PARTITIONS, self.first_timestamp_ms + number
        producer.produce(TOPIC, value, key, partition, timestamp=timestamp, headers=headers)
        self.written[partition].append((timestamp, key, value, headers))

    def commit(self):
        """Commits the end of each partition for the group."""
        reader = Consumer({"bootstrap.servers": self.broker.bootstrap, "group.id": GROUP, "enable.auto.commit": False})
        places = [TopicPartition(TOPIC, partition, len(records)) for partition, records in self.written.items()]

        def commits():
            # A new coordinator refuses commits while it loads.
            with contextlib.suppress(KafkaException):
                return reader.commit(offsets=places, asynchronous=False)

        wait_until(commits, ARRIVAL_SECONDS_MAX, f"{self.alias} accepts the commit", pause=0.2)
        reader.close()

    def configs(self, topic, names):
        (configs,) = self.admin.describe_configs([ConfigResource(ConfigResource.Type.TOPIC, topic)]).values()
        return {name: configs.result(30)[name].value for name in names}

    def check_copy_of(self, other):
        """The copy must contain every record of the other cluster in order. Records may be duplicated after a kill."""
        copy = Copy(self, other)
        with contextlib.closing(copy.reader):
            wait_until(copy.complete, ARRIVAL_SECONDS_MAX, f"{self.alias} has the records of {other.alias}", pause=0.1)
        for partition, records in copy.records.items():
            first_times = [record for at, record in enumerate(records) if record not in records[:at]]
            assert first_times == other.written[partition], (
                f"partition {partition} of {copy.topic} has different records"
            )
        count = sum(map(len, other.written.values()))
        print(f"{count} records, {copy.count() - count} duplicates")

    def check_commits_of(self, other):
        """The group's committed offsets must be at the end of the copy, which must be complete."""
        reader = Consumer({"bootstrap.servers": self.broker.bootstrap, "group.id": GROUP})
        places = [TopicPartition(f"{other.alias}.{TOPIC}", partition) for partition in range(PARTITIONS)]
        ends = [reader.get_watermark_offsets(place, 30)[1] for place in places]

        def translated():
            return [place.offset for place in reader.committed(places, 30)] == ends

        wait_until(
            translated,
            ARRIVAL_SECONDS_MAX,
            f"the committed offsets of {other.alias} arrive at {self.alias} as {ends}",
            pause=0.2,
        )
        reader.close()


class Copy:
    """The copy of the other cluster's topic."""

    def __init__(self, side, other):
        self.topic = f"{other.alias}.{TOPIC}"
        self.wanted = other.written
        self.admin = side.admin
        self.reader = Consumer({"bootstrap.servers": side.broker.bootstrap, "group.id": "unused"})
        self.reader.assign([TopicPartition(self.topic, partition, OFFSET_BEGINNING) for partition in range(PARTITIONS)])
        self.records = {partition: [] for partition in range(PARTITIONS)}

    def complete(self):
        """Reads new records. Returns whether the last record of each partition has arrived."""
        for message in self.reader.consume(1_000, 0.2):
            if message.error() is None:
                record = (message.timestamp()[1], message.key(), message.value(), message.headers())
                self.records[message.partition()].append(record)
        return all(self.records[partition][-1:] == records[-1:] for partition, records in self.wanted.items())

    def count(self):
        return sum(map(len, self.records.values()))


def both_ways(kafka, yeoul):
    """Returns both directions as (target, source)."""
    return (kafka, yeoul), (yeoul, kafka)


def first_value(side, topic):
    wait_until(
        lambda: topic in side.admin.list_topics(timeout=30).topics, ARRIVAL_SECONDS_MAX, f"{topic} exists", pause=0.2
    )
    reader = Consumer({"bootstrap.servers": side.broker.bootstrap, "group.id": "unused"})
    reader.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
    message = reader.poll(ARRIVAL_SECONDS_MAX)
    reader.close()
    assert message is not None, f"{topic} has no record"
    assert message.error() is None
    return message.value()


def formatted(side, topic, formatter):
    """Returns the first record of one of MirrorMaker's topics."""
    words = [
        "--bootstrap-server",
        side.broker.bootstrap,
        "--topic",
        topic,
        "--from-beginning",
        "--max-messages",
        "1",
        "--timeout-ms",
        "30000",
        "--formatter",
        f"org.apache.kafka.connect.mirror.formatters.{formatter}Formatter",
    ]
    command = java(["org.apache.kafka.tools.consumer.ConsoleConsumer", *words], log_level="ERROR", jars="connect")
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=START_SECONDS_MAX)
    assert done.returncode == 0, f"kafka-console-consumer exited with {done.returncode}: {done.stderr[-300:]}"
    return done.stdout


@pytest.fixture(scope="module")
def sides(shared_broker, tmp_path_factory):
    """(Apache Kafka, the broker), with MirrorMaker between them. Both have the copy of the other's topic.

    MirrorMaker and Apache Kafka must stop cleanly at the end.
    """
    home = tmp_path_factory.mktemp("mirror")
    with Broker(home / "kafka", "apache-kafka") as other:
        kafka, yeoul = Side("kafka", other), Side("yeoul", shared_broker)
        kafka.create()
        yeoul.create()
        properties = write_properties(home / "mirror.properties", settings(other, shared_broker))

        def has_copied():
            maker.check_running()
            return all(
                f"{there.alias}.{TOPIC}" in here.admin.list_topics(timeout=30).topics
                for here, there in both_ways(kafka, yeoul)
            )

        with Program(home, "mirror", ["org.apache.kafka.connect.mirror.MirrorMaker", properties]) as maker:
            wait_until(has_copied, START_SECONDS_MAX, "both clusters have the copy", pause=0.2)
            yield kafka, yeoul
            maker.stop()
        other.stop()


@pytest.fixture(params=["yeoul", "kafka"])
def direction(request, sides):
    """(target, source). The parameter names the source."""
    return next((here, there) for here, there in both_ways(*sides) if there.alias == request.param)


def test_copies_the_records_of(direction):
    here, there = direction

    here.check_copy_of(there)


def test_copies_the_configs_of(direction):
    here, there = direction
    topic = f"{there.alias}.{TOPIC}"

    def are_equal():
        return here.configs(topic, CONFIGS) == CONFIGS

    wait_until(are_equal, ARRIVAL_SECONDS_MAX, f"{topic} has the configs of the original topic", pause=0.2)


def test_translates_the_committed_offsets_of(direction):
    here, there = direction
    here.check_copy_of(there)

    here.check_commits_of(there)


@pytest.mark.yeoul_only
def test_copies_a_validated_topic_with_a_table(sides):
    """Apache Kafka would refuse Yeoul's own settings. In the other direction, the copy must keep the settings that its source lacks."""
    kafka, yeoul = sides
    for side, name, configs in [
        (yeoul, VALIDATED, OWN_CONFIGS),
        (yeoul, f"kafka.{VALIDATED}", OWN_CONFIGS),
        (kafka, VALIDATED, {}),
    ]:
        side.admin.create_topics([NewTopic(name, 1, 1, config=configs)])[name].result(30)

    commands.yeoul(
        "produce", VALIDATED, "--bootstrap-server", yeoul.broker.bootstrap, "--value-schema", "long", stdin="5\n"
    )
    value = first_value(yeoul, VALIDATED)
    producer = Producer({"bootstrap.servers": kafka.broker.bootstrap})
    producer.produce(VALIDATED, value)
    producer.flush(60)

    assert first_value(kafka, f"yeoul.{VALIDATED}") == value
    assert first_value(yeoul, f"kafka.{VALIDATED}") == value
    assert yeoul.configs(f"kafka.{VALIDATED}", OWN_CONFIGS) == OWN_CONFIGS


def test_writes_checkpoints_and_heartbeats(direction):
    """MirrorMaker's formatters read them. No topic may be copied back to its source."""
    here, there = direction
    here.check_copy_of(there)
    here.check_commits_of(there)

    checkpoint = formatted(here, f"{there.alias}.checkpoints.internal", "Checkpoint")
    assert f"consumerGroupId={GROUP}" in checkpoint
    assert f"{there.alias}.{TOPIC}" in checkpoint

    heartbeat = formatted(here, f"{there.alias}.heartbeats", "Heartbeat")
    assert f"sourceClusterAlias={here.alias}, targetClusterAlias={there.alias}" in heartbeat

    topics = here.admin.list_topics(timeout=30).topics
    circles = [name for name in topics if name.startswith(f"{there.alias}.{here.alias}.")]
    assert not circles, f"topics copied back to their source: {circles}"


def test_continues_after_kill_9_of_the_broker(sides, broker):
    """The test writes records before the kill, while the broker is down, and after its restart."""
    kafka, yeoul = sides
    kafka.write()
    yeoul.write()

    broker.kill()
    kafka.write()
    broker.restart()
    yeoul.write()
    kafka.commit()
    yeoul.commit()

    for here, there in both_ways(kafka, yeoul):
        here.check_copy_of(there)
    for here, there in both_ways(kafka, yeoul):
        here.check_commits_of(there)
