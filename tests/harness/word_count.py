"""Kafka Streams counts words with `exactly_once_v2`.

The words pass through a repartition topic, and a changelog topic stores the counts.
"""

import random
import struct
from collections import Counter
from contextlib import suppress
from pathlib import Path

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from tests.harness.broker import Broker
from tests.harness.checks import check, wait_until
from tests.harness.clusters import Cluster
from tests.harness.isolation import read_committed
from tests.harness.program import Program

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

    def __init__(self, home: Path | str, broker: Broker | Cluster, replicas: int = 1) -> None:
        self.home, self.broker, self.replicas = Path(home), broker, replicas
        self.state = self.home / "word-count-state"
        self.application = self.instance("word-count")
        self.admin = AdminClient({"bootstrap.servers": broker.bootstrap})
        self.consumer = Consumer(
            {"bootstrap.servers": broker.bootstrap, "group.id": "unused", "isolation.level": "read_uncommitted"}
        )
        self.dice = random.Random(5)
        self.expected = Counter()

    def instance(self, name: str, *settings: str) -> Program:
        """Returns a process of the application. Its name selects its state directory."""
        places = [self.broker.bootstrap, str(self.home / f"{name}-state"), LINES, COUNTS]
        return Program(
            self.home,
            name,
            [str(SOURCE), *places, *SETTINGS, f"replication.factor={self.replicas}", *settings],
            "kafka",
        )

    def write(self) -> None:
        """Writes lines of words. Some words are more frequent than others. The producer is idempotent, so that no line is duplicated."""
        producer = Producer({"bootstrap.servers": self.broker.bootstrap, "enable.idempotence": True, "linger.ms": 5})
        for _ in range(LINES_A_STEP):
            words = self.dice.choices(WORDS, range(1, len(WORDS) + 1), k=self.dice.randint(1, 8))
            self.expected.update(words)
            producer.produce(LINES, " ".join(words))
        check(producer.flush(60) == 0, "the producer did not send all lines")

    def create(self) -> str:
        """Creates the topics, and starts the application."""
        for future in self.admin.create_topics(
            [NewTopic(name, PARTITIONS, self.replicas) for name in (LINES, COUNTS)]
        ).values():
            future.result(30)
        return self.start()

    def start(self) -> str:
        """Writes more lines, starts the application, and waits for its counts."""
        self.write()
        self.application.start()
        return self.check_counts()

    def counts(self) -> Counter[str]:
        """The last count of each word. Each record of the output topic must increase a count by 1."""
        found = Counter()
        for message in read_committed(self.broker.bootstrap, COUNTS, PARTITIONS):
            word, (count,) = message.key().decode(), struct.unpack(">q", message.value())
            check(count == found[word] + 1, f"the count of {word} changes from {found[word]} to {count}")
            found[word] = count
        return found

    def check_counts(self) -> str:
        """Waits until the application has counted each word once. Returns a summary."""

        def counted():
            self.application.check_running()
            found = self.counts()
            check(found <= self.expected, f"counted too often: {found - self.expected}")
            return found == self.expected

        wait_until(counted, PATIENCE_SECONDS, f"the application counts {self.expected.total():,} words", pause=1)
        return f"{self.expected.total():,} words, {self.end_of(COUNTS) - self.expected.total():,} markers and aborted counts"

    def end_of(self, topic: str) -> int:
        """A request of librdkafka waits for the old leader after a failover, so each attempt reads the metadata first."""

        def ends():
            with suppress(KafkaException):
                self.consumer.list_topics(topic, 5)
                return [
                    self.consumer.get_watermark_offsets(TopicPartition(topic, index), 5)[1]
                    for index in range(PARTITIONS)
                ]

        return sum(wait_until(ends, PATIENCE_SECONDS, f"the end offsets of {topic} are known"))

    def kill_while_counting(self, process: Broker | Program) -> None:
        """Kills a broker or an instance as soon as the application works on new lines."""
        before = self.end_of(CHANGELOG)
        self.write()
        wait_until(lambda: self.end_of(CHANGELOG) > before, PATIENCE_SECONDS, "the application writes to its changelog")
        process.kill()

    def stop(self) -> None:
        self.application.stop()
        check(self.counts() == self.expected, "the application counted words again")

    def close(self) -> None:
        """Kills the application, and ends the test's own clients."""
        self.application.kill()
        self.consumer.close()
        del self.admin
