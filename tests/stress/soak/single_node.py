"""The mixed load on one broker. __init__.py describes it."""

import os
import random
import tempfile
import time
from collections import Counter
from pathlib import Path

import pytest
from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    ConsumerGroupTopicPartitions,
    KafkaError,
    KafkaException,
    Producer,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient, NewTopic, OffsetSpec

from tests.harness.broker import Broker
from tests.harness.checks import wait_until
from tests.harness.workloads.actor import CLIENTS, END_SECONDS_MAX, Actor
from tests.harness.workloads.load import ASSIGNED, ERROR, GROUP, KEPT, PARTITIONS, SHORT, TOPICS, name_of
from tests.stress.soak import SECONDS, SEED
from tests.stress.soak.ledger import Ledger

pytestmark = pytest.mark.area("single")

RATE = int(os.environ.get("SOAK_RATE", "200"))
PAUSE_SECONDS = (10, 40)
PASSING_RECORDS = 50
# Several times the memory that a broker needs for this load. A leak reaches it within an hour.
MEMORY_BYTES_MAX = 200_000_000
PROPERTIES = {"log.retention.check.interval.ms": "5000", "log.segment.delete.delay.ms": "1000"}
TOPIC_CONFIGS = {
    KEPT: {"retention.ms": "-1", "segment.bytes": "16777216"},
    SHORT: {"retention.bytes": "8388608", "segment.bytes": "1048576", "compression.type": "producer"},
}
DICE = ["broker"] * 4 + ["writer"] * 2 + ["member"] * 2 + ["stop"]


class Memory:
    """Samples of the broker's resident memory, across restarts."""

    def __init__(self):
        self.samples = []

    def sample(self, pid):
        resident_pages = int(Path(f"/proc/{pid}/statm").read_text().split()[1])
        self.samples.append(resident_pages * os.sysconf("SC_PAGE_SIZE"))

    def quarters(self):
        """Returns the maximum of each quarter of the time."""
        size = max(1, len(self.samples) // 4)
        return [max(self.samples[at * size : (at + 1) * size], default=0) for at in range(4)]


class Soak:
    """The broker, its clients, and the ledger."""

    def __init__(self, home, broker):
        self.home, self.broker = Path(home), broker
        self.ledger, self.memory = Ledger(), Memory()
        self.dice = random.Random(SEED)
        self.writers, self.members = {}, {}
        self.lives = Counter()
        self.events = Counter()
        self.starts = Counter()

    def begin(self):
        for topic, configs in TOPIC_CONFIGS.items():
            wanted = NewTopic(topic, PARTITIONS, 1, config=configs)
            self.ask(lambda admin, wanted=wanted: admin.create_topics([wanted])[wanted.topic])
        for client in CLIENTS:
            self.start_writer(client)
            self.start_member(client)

    def start_writer(self, client):
        """Starts a writer under a new name. Records that the previous process was sending may or may not be in the log."""
        self.lives[client] += 1
        writer = f"{client}-{self.lives[client]}"
        self.writers[client] = Actor(
            self.home, client, f"writer-{writer}", ["write", self.broker.bootstrap, writer, str(RATE)]
        )

    def start_member(self, client):
        self.lives["member"] += 1
        self.members[client] = Actor(
            self.home, client, f"member-{self.lives['member']}-{client}", ["read", self.broker.bootstrap]
        )

    def run(self):
        """Checks the clients each second until the time is over, and triggers an event after each pause."""
        end = time.monotonic() + SECONDS
        next_event = time.monotonic() + self.dice.uniform(*PAUSE_SECONDS)
        while time.monotonic() < end:
            self.look()
            if time.monotonic() > next_event:
                self.let_happen(self.dice.choice(DICE))
                self.delete_records()
                self.pass_by()
                next_event = time.monotonic() + self.dice.uniform(*PAUSE_SECONDS)
            time.sleep(1)  # between two samples
        print(", ".join(f"{count} × {what}" for what, count in sorted(self.events.items())))

    def look(self):
        self.memory.sample(self.broker.pid())
        for actor in [*self.writers.values(), *self.members.values()]:
            actor.check_running()
        self.follow()

    def follow(self):
        for writer in self.writers.values():
            self.note_acknowledged(writer)
        for member in self.members.values():
            self.note_handled(member)

    def note_acknowledged(self, writer):
        name = writer.name.removeprefix("writer-")
        for words in writer.new_lines():
            self.ledger.acknowledge(name, *words)

    def note_handled(self, member):
        for words in member.new_lines():
            if words[0] not in (ASSIGNED, ERROR):
                self.ledger.handle(*words)

    def let_happen(self, what):
        if what == "broker":
            self.broker.kill()
            self.broker.restart()
        elif what == "stop":
            self.broker.stop()
            self.broker.restart()
        elif what == "writer":
            writer = self.writers[self.dice.choice(list(CLIENTS))]
            writer.kill()
            self.note_acknowledged(writer)
            self.start_writer(writer.client)
        else:
            member = self.members[self.dice.choice(list(CLIENTS))]
            member.kill()
            self.note_handled(member)
            self.start_member(member.client)
        self.events["broker stopped cleanly" if what == "stop" else f"{what} killed"] += 1

    def delete_records(self):
        """Deletes the committed records of the short topic, and checks that deleted records have not returned."""
        places = [TopicPartition(SHORT, partition) for partition in range(PARTITIONS)]
        for place in places:
            self.check_start(place)
        asked = [ConsumerGroupTopicPartitions(GROUP, places)]
        answer = self.ask(lambda admin: admin.list_consumer_group_offsets(asked)[GROUP])
        for place in answer.topic_partitions:
            if place.offset > 0:
                deleted = self.ask(lambda admin, place=place: admin.delete_records([place])[place])
                self.starts[place.partition] = max(self.starts[place.partition], deleted.low_watermark)
                self.events["deletion of records"] += 1

    def ask(self, question):
        """Sends an admin request until it succeeds, and returns the result.

        Each attempt uses a new client, because a client that has lost its broker may fail at once.
        """
        said = []

        def answered():
            admin = AdminClient({"bootstrap.servers": self.broker.bootstrap})
            try:
                said.append(question(admin).result(10))
            except KafkaException, TimeoutError:
                return False
            return True

        wait_until(answered, 60, "the broker answers an admin client", pause=0.2)
        return said[0]

    def start_of(self, place):
        """Returns the log start offset."""
        return self.ask(lambda admin: admin.list_offsets({place: OffsetSpec.earliest()})[place]).offset

    def check_start(self, place):
        start = self.start_of(place)
        assert start >= self.starts[place.partition], (
            f"{SHORT}-{place.partition} starts at {start}, before: {self.starts[place.partition]}"
        )
        if start > self.starts[place.partition]:
            self.events["deletion by size"] += 1
        self.starts[place.partition] = start

    def pass_by(self):
        """Creates a topic, writes and reads records, and deletes the topic."""
        topic = f"soak-passing-{self.events['short-lived topic']}"
        self.ask(lambda admin: admin.create_topics([NewTopic(topic, 1, 1)])[topic])
        producer = Producer({"bootstrap.servers": self.broker.bootstrap, "enable.idempotence": True})
        for number in range(PASSING_RECORDS):
            producer.produce(topic, f"passing {number} ".encode(), partition=0)
        assert producer.flush(60) == 0, f"the producer did not send all records to {topic}"
        found = [number for _, _, number in self.read(topic, 0)]
        assert found == list(range(PASSING_RECORDS)), f"{topic} contains {found}"
        self.ask(lambda admin: admin.delete_topics([topic])[topic])
        self.events["short-lived topic"] += 1

    def read(self, topic, partition):
        """Yields (offset, writer, number) of all records in a partition."""
        reader = Consumer(
            {
                "bootstrap.servers": self.broker.bootstrap,
                "group.id": "unused",
                "enable.partition.eof": True,
                "fetch.wait.max.ms": 10,
                "check.crcs": True,
            }
        )
        reader.assign([TopicPartition(topic, partition, OFFSET_BEGINNING)])
        while True:
            message = reader.poll(60)
            assert message is not None, f"no record of {topic}-{partition} arrived for 60 s"
            if message.error() is None:
                yield message.offset(), *name_of(message.value())
            elif message.error().code() == KafkaError._PARTITION_EOF:
                reader.close()
                return

    def end_writers(self):
        for writer in self.writers.values():
            writer.end()
            self.note_acknowledged(writer)
        print(f"{self.ledger.records:,} records acknowledged")

    def check_handled(self):
        """Waits until the group has handled every acknowledged record at its acknowledged offset."""

        def all_handled():
            self.look_at_members()
            return not self.ledger.missing()

        try:
            wait_until(all_handled, END_SECONDS_MAX, "the group handles all acknowledged records", pause=2)
        finally:
            lost = self.ledger.missing()
            assert not lost, (
                f"{len(lost)} records lost: {[(place, offset, self.ledger.name(code)) for place, offset, code in lost[:5]]}"
            )
        for member in self.members.values():
            member.end()
            self.note_handled(member)
        self.ledger.check_order()
        print(f"0 records lost, {self.ledger.repeated:,} handled again after kills")

    def look_at_members(self):
        for member in self.members.values():
            member.check_running()
            self.note_handled(member)

    def check_logs(self):
        """Reads each log from its start to its end, and checks it against the ledger."""
        counts = []
        for topic in TOPICS:
            for partition in range(PARTITIONS):
                rows = list(self.read(topic, partition))
                start = rows[0][0] if rows else self.start_of(TopicPartition(topic, partition))
                deleted = self.starts[partition] if topic == SHORT else 0
                assert start >= deleted, f"{topic}-{partition} starts at {start}, expected {deleted}"
                assert topic == SHORT or start == 0, f"{topic}-{partition} starts at {start}, expected 0"
                self.ledger.check_log((topic, partition), start, rows)
                counts.append(len(rows))
        print(f"{sum(counts):,} records in the logs")

    def check_memory(self):
        quarters = self.memory.quarters()
        said = "maximum of each quarter: " + ", ".join(f"{size // 1_000_000} MB" for size in quarters)
        assert self.broker.kind != "yeoul" or max(quarters) < MEMORY_BYTES_MAX, said
        print(said)

    def kill(self):
        for actor in [*self.writers.values(), *self.members.values()]:
            actor.kill()


@pytest.fixture
def soak():
    """The broker, with its topics, writers and consumers. They write gigabytes."""
    with tempfile.TemporaryDirectory(prefix="yeoul-soak-") as home, Broker(home, properties=PROPERTIES) as broker:
        soak = Soak(home, broker)
        try:
            soak.begin()
            yield soak
        finally:
            soak.kill()


def test_a_long_load_with_kills_loses_and_repeats_no_record(soak, subtests):
    soak.run()

    # The load takes an hour, so a failed check must not hide the results of the others.
    with subtests.test("the broker acknowledged all records of the writers"):
        soak.end_writers()
    with subtests.test("the group handled every acknowledged record, once and in order"):
        soak.check_handled()
    with subtests.test("the logs have no gaps"):
        soak.check_logs()

    with subtests.test("the broker restarts after a clean stop"):
        soak.broker.stop()
        soak.broker.restart()
    with subtests.test("the logs have no gaps after the restart"):
        soak.check_logs()

    with subtests.test("the broker's memory stayed below the limit"):
        soak.check_memory()
