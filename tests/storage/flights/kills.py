"""Runs the producer and the members, kills them and the broker, and checks the log and the group."""

import signal
import subprocess
import tempfile
from contextlib import closing
from pathlib import Path

import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from tests.harness.broker import REPOSITORY, Broker, python
from tests.harness.checks import wait_until
from tests.harness.flights import FLIGHTS, GROUP, PARTITIONS, TOPIC, flights, number_of
from tests.harness.logs import spawn_logged
from tests.storage.flights.consumer import ROW

PATIENCE_SECONDS = 120


class Run:
    """The broker, the producer and the members of a run."""

    def __init__(self, home, broker):
        self.home, self.broker = Path(home), broker
        self.members = []
        self.producer = None

    def create_topic(self):
        admin = AdminClient({"bootstrap.servers": self.broker.bootstrap})
        admin.create_topics([NewTopic(TOPIC, PARTITIONS, 1)])[TOPIC].result(30)

    def start_member(self):
        path = self.home / f"member-{len(self.members)}.rows"
        path.touch()
        command = python("tests.storage.flights.consumer", self.broker.bootstrap, path)
        self.members.append((path, spawn_logged(command, path.with_suffix(".log"), cwd=REPOSITORY)))

    def start_producer(self):
        command = python("tests.storage.flights.producer", self.broker.bootstrap)
        log = self.home / "producer.log"
        self.producer = spawn_logged(command, log, cwd=REPOSITORY, stdout=subprocess.PIPE, text=True)

    def wait_for_acknowledged(self, share):
        """Waits for this number of acknowledged records."""
        for line in self.producer.stdout:
            if int(line) >= share * FLIGHTS:
                print(f"{int(line):,} are acknowledged")
                return
        raise AssertionError(f"the producer exited early with {self.producer.wait()}")

    def handled(self):
        """The number of lines that the members have written, including duplicates."""
        return sum(path.stat().st_size // ROW.size for path, _ in self.members)

    def kill_broker(self, at_share):
        """Kills the broker with -9, and restarts it."""
        self.wait_for_acknowledged(at_share)
        self.broker.kill()
        self.broker.restart()

    def replace_producer(self, at_share):
        """Kills the producer with -9. Another one sends the missing flights."""
        self.wait_for_acknowledged(at_share)
        self.producer.kill()
        self.producer.communicate()
        self.quiet()
        self.start_producer()

    def quiet(self):
        """Waits until the end of the log no longer changes, after all records of the killed producer have arrived."""
        looks = [None]
        reader = Consumer({"bootstrap.servers": self.broker.bootstrap, "group.id": "unused"})

        def settled():
            looks.append(ends(reader))
            return looks[-1] == looks[-2]

        wait_until(settled, PATIENCE_SECONDS, "the log no longer changes", pause=0.2)
        reader.close()

    def replace_member(self, at_share):
        """Kills the first member with -9, and starts another one."""
        wait_until(lambda: self.handled() >= at_share * FLIGHTS, PATIENCE_SECONDS, f"{at_share:.0%} are handled")
        self.members[0][1].kill()
        self.members[0][1].wait()
        self.start_member()
        print(f"{self.handled():,} are handled")

    def finish_producer(self):
        """The producer must exit with all records acknowledged."""
        for _ in self.producer.stdout:
            pass
        code = self.producer.wait(PATIENCE_SECONDS)
        assert code == 0, f"the producer exited with {code}"

    def finish_members(self):
        """Waits until the members have handled every flight, and stops them."""
        wait_until(lambda: len(self.numbers()) == FLIGHTS, PATIENCE_SECONDS, "every flight is handled", pause=0.3)
        for _, process in self.members[1:]:
            process.send_signal(signal.SIGTERM)
        for _, process in self.members[1:]:
            assert process.wait(PATIENCE_SECONDS) == 0, "a member did not exit normally"
        print(f"{self.handled() - FLIGHTS:,} were handled twice around the kills")

    def rows(self, path):
        """(partition, offset, number) in the order of handling. A killed member can leave an incomplete last line."""
        data = path.read_bytes()
        return list(ROW.iter_unpack(data[: len(data) // ROW.size * ROW.size]))

    def numbers(self):
        """The handled flights."""
        if self.handled() < FLIGHTS:
            return set()
        return {number for path, _ in self.members for _, _, number in self.rows(path)}

    def close(self):
        """Ends all processes."""
        for process in [self.producer, *[process for _, process in self.members]]:
            if process:
                process.kill()
                process.wait()


def ends(reader):
    """The end offset of every partition."""
    return [reader.get_watermark_offsets(TopicPartition(TOPIC, partition), 30)[1] for partition in range(PARTITIONS)]


def read_log(bootstrap):
    """[(partition, offset, carrier, value)] of the whole topic."""
    reader = Consumer(
        {
            "bootstrap.servers": bootstrap,
            "group.id": "unused",
            "enable.partition.eof": True,
            "fetch.wait.max.ms": 10,
            "check.crcs": True,
        }
    )
    reader.assign([TopicPartition(TOPIC, partition, OFFSET_BEGINNING) for partition in range(PARTITIONS)])
    rows, ended = [], 0
    while ended < PARTITIONS:
        for message in reader.consume(10_000, 1):
            if message.error() is None:
                rows.append((message.partition(), message.offset(), message.key().decode(), message.value()))
            elif message.error().code() == KafkaError._PARTITION_EOF:
                ended += 1
    reader.close()
    return rows


def check_log(bootstrap):
    """Checks that every flight is in the log once, unchanged, and in order for each carrier."""
    expected = flights()
    rows = read_log(bootstrap)
    assert len(rows) == FLIGHTS, f"{len(rows):,} records in the log"

    next_offset, last_number, home = [0] * PARTITIONS, {}, {}
    for partition, offset, carrier, value in rows:
        number = number_of(value)
        assert offset == next_offset[partition], (
            f"offset {offset} of partition {partition}, expected {next_offset[partition]}"
        )
        next_offset[partition] += 1
        assert last_number.get(carrier, -1) < number, (
            f"flight {number} of {carrier} follows flight {last_number.get(carrier)}"
        )
        last_number[carrier] = number
        assert home.setdefault(carrier, partition) == partition, f"{carrier} is in two partitions"
        assert value.split(b",", 1)[1].decode() == expected[number][1], f"flight {number} was changed"

    assert len({number_of(row[3]) for row in rows}) == FLIGHTS, "a flight is missing"
    print(f"{FLIGHTS:,} flights of {len(home)} carriers")


def check_handled(run):
    """Checks that the lines of all members together cover each partition from its first offset to its end."""
    by_place = {(partition, offset): number for path, _ in run.members for partition, offset, number in run.rows(path)}
    assert len(by_place) == FLIGHTS, f"{len(by_place):,} offsets were handled"
    assert set(by_place.values()) == set(range(FLIGHTS)), "a flight was not handled"
    for path, _ in run.members[:3]:
        assert run.rows(path), f"{path.name} has handled no flight"


def check_commits(bootstrap):
    """Checks that the committed offsets are the ends of the partitions."""
    reader = Consumer({"bootstrap.servers": bootstrap, "group.id": GROUP})
    committed = reader.committed([TopicPartition(TOPIC, partition) for partition in range(PARTITIONS)], 30)
    found = [max(place.offset, 0) for place in committed]  # a partition without flights has no commit
    assert found == ends(reader), f"committed {found}, the ends are {ends(reader)}"
    reader.close()


@pytest.fixture
def run():
    with (
        tempfile.TemporaryDirectory(prefix="yeoul-flights-") as home,
        Broker(home) as broker,
        closing(Run(home, broker)) as run,
    ):
        yield run


def test_every_flight_is_written_once_and_handled_despite_kills(run):
    broker = run.broker
    run.create_topic()
    for _ in range(3):
        run.start_member()
    run.start_producer()

    run.kill_broker(at_share=0.2)
    run.replace_producer(at_share=0.4)
    run.kill_broker(at_share=0.6)
    run.replace_member(at_share=0.8)
    run.finish_producer()
    run.finish_members()

    check_log(broker.bootstrap)
    check_handled(run)
    check_commits(broker.bootstrap)

    # The log and the committed offsets are the same after a clean restart.
    broker.stop()
    broker.restart()
    check_log(broker.bootstrap)
    check_commits(broker.bootstrap)
