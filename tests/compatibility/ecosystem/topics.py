"""Writes and reads topics with librdkafka, which shares no code with the tested systems."""

from collections import Counter
from contextlib import closing

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from tests.harness.checks import wait_until
from tests.harness.isolation import read_committed

SECONDS_MAX = 240


def wait_for(program, condition, sentence):
    """Waits while a Java program runs."""
    wait_until(lambda: program.process.poll() is not None or condition(), SECONDS_MAX, sentence, pause=0.3)
    program.check_running()


def crash(broker):
    broker.kill()
    broker.restart()


class Topic:
    """A topic whose values are texts. `written` has the values that the test sent."""

    def __init__(self, broker, name, partitions=3):
        self.bootstrap, self.name, self.partitions, self.written = broker.bootstrap, name, partitions, []
        self.settings = {"bootstrap.servers": broker.bootstrap, "log_level": 0}

    def create(self):
        admin = AdminClient(self.settings)
        admin.create_topics([NewTopic(self.name, self.partitions, 1)])[self.name].result(SECONDS_MAX)
        return self

    def exists(self):
        topic = AdminClient(self.settings).list_topics(timeout=SECONDS_MAX).topics.get(self.name)
        return topic is not None and len(topic.partitions) == self.partitions

    def write(self, count, *last):
        """Sends `count` new numbers and then the values `last`, to the partitions in turn."""
        producer = Producer(self.settings | {"enable.idempotence": True})
        for value in [*map(str, range(len(self.written), len(self.written) + count)), *last]:
            producer.produce(self.name, value, partition=len(self.written) % self.partitions)
            self.written.append(value)
        assert producer.flush(SECONDS_MAX) == 0

    def messages(self, isolation="read_committed"):
        return list(read_committed(self.bootstrap, self.name, self.partitions, {"isolation.level": isolation}))

    def values(self, isolation="read_committed"):
        return [message.value().decode() for message in self.messages(isolation)]

    def is_consumed_by(self, group):
        """Whether the group has committed an offset after each record."""
        with closing(Consumer(self.settings | {"group.id": group})) as consumer:
            committed = consumer.committed(
                [TopicPartition(self.name, index) for index in range(self.partitions)], SECONDS_MAX
            )
        return all(message.offset() < committed[message.partition()].offset for message in self.messages())

    def check_once(self, expected):
        """The committed values must be the expected ones, in any order."""
        found, wanted = Counter(self.values()), Counter(expected)
        missing, surplus = list(wanted - found)[:10], list(found - wanted)[:10]
        assert not missing, f"{self.name} lacks {missing}, and has too many of {surplus}"
        assert not surplus, f"{self.name} has too many of {surplus}"
        print(f"{found.total():,} records once, {len(self.values('read_uncommitted')) - found.total():,} aborted")

    def wait_for_copy(self, program, source, group):
        """The program must copy each value of `source` to this topic exactly once, and commit the offsets of its group."""
        wait_for(program, lambda: source.is_consumed_by(group), f"{group} commits the end of {source.name}")
        wait_for(
            program, lambda: set(self.values()) >= set(source.written), f"{self.name} has all values of {source.name}"
        )
        self.check_once(source.written)
