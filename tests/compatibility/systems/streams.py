"""Kafka Streams counts words. The words pass through a repartition topic, and a changelog topic stores the counts.

The application runs with `exactly_once_v2`. Its counts must be exact after each kill of the broker or the application, and after
a switch between the classic protocol and streams groups (KIP-1071).
"""

import random
import shutil
import struct
from collections import Counter
from contextlib import closing, suppress
from pathlib import Path

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic

from tests.compatibility.systems.program import Program
from tests.harness.checks import check, wait_until
from tests.harness.isolation import read_committed
from tests.harness.wire import Connection

SOURCE = Path(__file__).resolve().parent / "WordCount.java"
APPLICATION, LINES, COUNTS = "word-count", "lines", "word-counts"
REPARTITION, CHANGELOG = f"{APPLICATION}-words-repartition", f"{APPLICATION}-counts-changelog"
PARTITIONS = 3
LINES_A_STEP = 1_000
WORDS = [f"word{number}" for number in range(50)]
PATIENCE_SECONDS = 90
BROKER_PROPERTIES = {
    "log.cleaner.backoff.ms": 500,
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": 500,
    "group.streams.initial.rebalance.delay.ms": 0,
    "group.streams.min.session.timeout.ms": 6_000,
}
# The broker decides the session timeout of a streams group.
STREAMS_PROTOCOL = ["group.protocol=streams", "session.timeout.ms="]
# Without a cache, each word writes to the changelog at once. A kill then leaves uncommitted counts there.
SETTINGS = [
    "processing.guarantee=exactly_once_v2",
    "statestore.cache.max.bytes=0",
    "topic.segment.ms=500",
    "topic.min.cleanable.dirty.ratio=0.01",
]


class WordCount:
    """The application, its topics, and the expected counts."""

    def __init__(self, home, broker, replicas=1):
        self.home, self.broker, self.replicas = Path(home), broker, replicas
        self.state = self.home / "word-count-state"
        self.application = self.instance("word-count")
        self.admin = AdminClient({"bootstrap.servers": broker.bootstrap})
        self.consumer = Consumer(
            {"bootstrap.servers": broker.bootstrap, "group.id": "unused", "isolation.level": "read_uncommitted"}
        )
        self.dice = random.Random(5)
        self.expected = Counter()

    def instance(self, name, *settings):
        """Returns a process of the application. Its name selects its state directory."""
        places = [self.broker.bootstrap, str(self.home / f"{name}-state"), LINES, COUNTS]
        return Program(
            self.home,
            name,
            [str(SOURCE), *places, *SETTINGS, f"replication.factor={self.replicas}", *settings],
            "kafka",
        )

    def write(self):
        """Writes lines of words. Some words are more frequent than others. The producer is idempotent, so that no line is duplicated."""
        producer = Producer({"bootstrap.servers": self.broker.bootstrap, "enable.idempotence": True, "linger.ms": 5})
        for _ in range(LINES_A_STEP):
            words = self.dice.choices(WORDS, range(1, len(WORDS) + 1), k=self.dice.randint(1, 8))
            self.expected.update(words)
            producer.produce(LINES, " ".join(words))
        check(producer.flush(60) == 0, "the producer did not send all lines")

    def create(self):
        for future in self.admin.create_topics(
            [NewTopic(name, PARTITIONS, self.replicas) for name in (LINES, COUNTS)]
        ).values():
            future.result(30)
        return self.start()

    def start(self):
        self.write()
        self.application.start()
        return self.check_counts()

    def counts(self):
        """The last count of each word. Each record of the output topic must increase a count by 1."""
        found = Counter()
        for message in read_committed(self.broker.bootstrap, COUNTS, PARTITIONS):
            word, (count,) = message.key().decode(), struct.unpack(">q", message.value())
            check(count == found[word] + 1, f"the count of {word} changes from {found[word]} to {count}")
            found[word] = count
        return found

    def check_counts(self):
        def counted():
            self.application.check_running()
            found = self.counts()
            check(found <= self.expected, f"counted too often: {found - self.expected}")
            return found == self.expected

        wait_until(counted, PATIENCE_SECONDS, f"the application counts {self.expected.total():,} words", pause=1)
        return f"{self.expected.total():,} words, {self.end_of(COUNTS) - self.expected.total():,} markers and aborted counts"

    def end_of(self, topic):
        """A request of librdkafka waits for the old leader after a failover, so each attempt reads the metadata first."""

        def ends():
            with suppress(KafkaException):
                self.consumer.list_topics(topic, 5)
                return [
                    self.consumer.get_watermark_offsets(TopicPartition(topic, index), 5)[1]
                    for index in range(PARTITIONS)
                ]

        return sum(wait_until(ends, PATIENCE_SECONDS, f"the end offsets of {topic} are known"))

    def kill_while_counting(self, process):
        before = self.end_of(CHANGELOG)
        self.write()
        wait_until(lambda: self.end_of(CHANGELOG) > before, PATIENCE_SECONDS, "the application writes to its changelog")
        process.kill()

    def check_compaction(self):
        def is_compacted():
            return len(list(read_committed(self.broker.bootstrap, CHANGELOG, PARTITIONS))) < self.expected.total()

        wait_until(is_compacted, PATIENCE_SECONDS, "the broker compacts the changelog", pause=1)

    def check_topics(self):
        """Streams must create the repartition topic with the policy `delete` and the changelog with `compact`, and delete words after it
        counted them."""
        for topic, policy in ((REPARTITION, "delete"), (CHANGELOG, "compact")):
            (configs,) = self.admin.describe_configs([ConfigResource(ConfigResource.Type.TOPIC, topic)]).values()
            found = configs.result(30)["cleanup.policy"].value
            check(found == policy, f"the cleanup policy of {topic} is {found}")
        counted = TopicPartition(REPARTITION, 0)
        wait_until(
            lambda: self.consumer.get_watermark_offsets(counted, 10)[0] > 0,
            PATIENCE_SECONDS,
            "Streams deletes counted words",
        )

    def lose_the_broker(self):
        self.kill_while_counting(self.broker)
        self.broker.restart()
        self.write()
        return self.check_counts()

    def lose_the_state(self):
        self.kill_while_counting(self.application)
        shutil.rmtree(self.state)
        return self.start()

    def die(self):
        """The local state remains, and can contain uncommitted counts."""
        self.kill_while_counting(self.application)
        return self.start()

    def stop(self):
        self.application.stop()
        check(self.counts() == self.expected, "the application counted words again")

    def group(self):
        """The type and the state of the application's group."""
        with closing(Connection(self.broker.port)) as connection:
            groups = connection.ask("ListGroups", 5, {})["groups"]
        return next((group["group_type"], group["group_state"]) for group in groups if group["group_id"] == APPLICATION)

    def switch_to(self, protocol, settings):
        """Only an empty group changes its protocol. The application must continue at its committed offsets."""
        wait_until(lambda: self.group()[1] == "Empty", PATIENCE_SECONDS, "the group is empty", pause=0.2)
        self.application = self.instance("word-count", *settings)
        counted = self.start()
        wait_until(
            lambda: self.group() == (protocol, "Stable"),
            PATIENCE_SECONDS,
            f"the group is a stable {protocol} group",
            pause=0.2,
        )
        self.stop()
        return counted


def streams(suite, home, broker):
    job = WordCount(home, broker)
    try:
        if not suite.step("streams: counts words exactly once", job.create):
            return
        suite.step("streams: creates its internal topics", job.check_topics)
        suite.step("streams: continues after kill -9 of the broker", job.lose_the_broker)
        suite.step("streams: the broker compacts the changelog", job.check_compaction)
        suite.nightly_step("streams: restores its state from the changelog after kill -9", job.lose_the_state)
        suite.nightly_step("streams: continues after kill -9 of the application", job.die)
        suite.step("streams: stops cleanly", job.stop)
        suite.step("streams: continues with group.protocol=streams", job.switch_to, "streams", STREAMS_PROTOCOL)
        suite.nightly_step("streams: returns to the classic protocol", job.switch_to, "classic", [])
    finally:
        job.application.kill()
