"""Moves replicas between log directories while Kafka's producer writes. No record must be lost, duplicated or out of order. Also cancels
slow moves and kills the broker.

Kafka's `kafka-reassign-partitions` requests the moves. Every acknowledged record must be at its reported offset.
"""

import json
import os
import tempfile

import pytest

from tests.harness.broker import Runner, TwoDirectories, java
from tests.harness.checks import wait_until
from tests.harness.commands import yeoul
from tests.harness.kafka_tools import shared_tools
from tests.harness.logs import spawn_logged

REASSIGN = "org.apache.kafka.tools.reassign.ReassignPartitionsCommand"
SECONDS_MAX = 60
ROUNDS = int(os.environ.get("ROUNDS", "2"))
PARTITIONS = 3
# One byte per second: data that exceeds one copy step is never copied completely during a check.
SLOWLY, FAST = (("--replica-alter-log-dirs-throttle", rate) for rate in ("1", "1000000000"))
LINE_BYTES, LINES = 100_000, 30
# Java's shutdown hook can close the producer before or during its last send, which then never reaches the broker.
CLOSED = {
    "Cannot perform operation after producer has been closed",
    "Producer closed while send in progress",
    "Producer closed while allocating memory",
}


class Plan:
    """A plan that moves all partitions of a topic to one log directory."""

    def __init__(self, broker, kafka, topic, path, partitions=PARTITIONS):
        self.broker, self.kafka, self.path = broker, kafka, str(path)
        self.names = [f"{topic}-{number}" for number in range(partitions)]
        self.file = broker.home / f"{topic}.json"
        self.entries = [
            {"topic": topic, "partition": number, "replicas": [1], "log_dirs": [self.path]}
            for number in range(partitions)
        ]

    def call(self, *words):
        """The output of the tool, which must succeed."""
        self.file.write_text(json.dumps({"version": 1, "partitions": self.entries}))
        words = ["--bootstrap-server", self.broker.bootstrap, "--reassignment-json-file", str(self.file), *words]
        code, out, error = self.kafka.call(REASSIGN, words, "")
        assert code == 0, f"the tool exited with {code}: {out}{error}"
        return out

    def is_done(self):
        """Whether every partition has moved, according to the directory and to the tool."""
        if not all((self.broker.home / self.path / name).is_dir() for name in self.names):
            return False
        told = self.call("--verify", "--preserve-throttles")
        return told.count("completed successfully") == len(self.names)

    def wait(self):
        """Waits until the moves have completed."""
        wait_until(self.is_done, SECONDS_MAX, f"{self.names} are in {self.path}", pause=0.1)


class Producer(Runner):
    """Kafka's verifiable producer, with idempotence. Any error fails the check. It ends with the block."""

    def __init__(self, broker, topic):
        settings = broker.home / "producer.properties"
        settings.write_text("enable.idempotence=true\nretries=1000000\nlinger.ms=0\n")
        command = [
            "org.apache.kafka.tools.VerifiableProducer",
            "--bootstrap-server",
            broker.bootstrap,
            "--topic",
            topic,
            "--repeating-keys",
            "7",
            "--throughput",
            "1000",
            "--command-config",
            str(settings),
        ]
        self.output = broker.home / f"{topic}.events"
        with open(self.output, "w") as output:
            log = broker.home / f"{topic}.log"
            self.process = spawn_logged(java(command, log_level="ERROR"), log, stdout=output)

    def events(self, name):
        """The events with this name so far, from complete lines."""
        text = self.output.read_text()
        lines = text[: text.rfind("\n") + 1].splitlines()
        return [json.loads(line) for line in lines if f'"{name}"' in line]

    def sent(self):
        """(partition, offset, value) of every acknowledged record."""
        return [(event["partition"], event["offset"], event["value"]) for event in self.events("producer_send_success")]

    def wait_for(self, count):
        """Waits for this number of additional acknowledged records."""

        def acknowledged():
            return self.output.read_bytes().count(b"producer_send_success")

        before = acknowledged()
        wait_until(
            lambda: acknowledged() >= before + count, SECONDS_MAX, f"{count} more records are acknowledged", pause=0.1
        )

    def stop(self):
        """Stops the producer and returns its events."""
        self.process.terminate()
        self.process.wait(SECONDS_MAX)
        errors = [it for it in self.events("producer_send_error") if it["message"] not in CLOSED]
        assert not errors, f"the producer reported {errors[:2]}"
        return self.sent()


def run_yeoul(broker, tool, *words, stdin=""):
    """The output of Yeoul's tool, which must succeed."""
    return yeoul(tool, "--bootstrap-server", broker.bootstrap, *words, stdin=stdin, seconds=SECONDS_MAX).stdout


def create(broker, topic, *words):
    """Creates a topic with three partitions, each with more data than one copy step."""
    run_yeoul(broker, "topics", "--create", "--topic", topic, "--partitions", str(PARTITIONS), *words)
    lines = "".join("x" * LINE_BYTES + "\n" for _ in range(LINES * PARTITIONS))
    run_yeoul(broker, "console-producer", "--topic", topic, "--partitioner", "round-robin", stdin=lines)


def read(broker, topic, partition, count):
    """(offset, value) of the first records of a partition."""
    place = ["--topic", topic, "--partition", partition, "--offset", "earliest"]
    limits = ["--max-messages", count, "--timeout-ms", "20000"]
    lines = run_yeoul(broker, "console-consumer", *place, *limits, "--output", "json").splitlines()
    return [(record["offset"], record["value"]) for record in map(json.loads, lines)]


def check_all(broker, topic, sent):
    """Checks that every acknowledged record is at its reported offset, in order and without duplicates."""
    for partition in range(PARTITIONS):
        told = sorted((offset, value) for number, offset, value in sent if number == partition)
        found = read(broker, topic, partition, told[-1][0] + 1)
        assert [offset for offset, _ in found] == list(range(len(found))), f"offsets of {topic}-{partition} have gaps"
        mine = [record for record in found if not record[1].startswith("x")]
        values = [int(value) for _, value in mine]
        assert values == sorted(set(values)), f"{topic}-{partition} is out of order, or has duplicates"
        missing = set(told) - set(mine)
        assert not missing, f"{len(missing)} records of {topic}-{partition} are missing, such as {sorted(missing)[:3]}"


def copies(broker):
    """The directories of incomplete copies."""
    return [
        name for path in (broker.data, broker.home / "other") for name in os.listdir(path) if name.endswith("-future")
    ]


def places(broker):
    """Both log directories."""
    return broker.home / "other", broker.data


@pytest.fixture(scope="module")
def broker():
    with (
        tempfile.TemporaryDirectory(prefix="yeoul-moves-") as home,
        TwoDirectories(home, properties={"log.cleaner.backoff.ms": "500"}) as broker,
    ):
        yield broker


@pytest.fixture
def kafka():
    """The JVM of Kafka's tools."""
    return shared_tools()


def test_an_idempotent_producer_writes_while_replicas_move(broker, kafka):
    """Moves all partitions of a topic back and forth while a producer writes to them."""
    create(broker, "written")

    with Producer(broker, "written") as producer:
        producer.wait_for(1000)
        for number in range(2 * ROUNDS):
            plan = Plan(broker, kafka, "written", places(broker)[number % 2])
            plan.call("--execute")
            plan.wait()
            producer.wait_for(200)
        sent = producer.stop()

    check_all(broker, "written", sent)
    print(f"{len(sent)} records")


def test_a_slow_move_is_canceled(broker, kafka):
    """Cancels a slow move while a producer writes. No copy must remain, and a later move must succeed."""
    create(broker, "kept")
    for path in places(broker):
        move_at_once(broker, kafka, "kept", path)
    plan = Plan(broker, kafka, "kept", broker.home / "other")

    with Producer(broker, "kept") as producer:
        producer.wait_for(100)
        plan.call("--execute", *SLOWLY)
        assert len(copies(broker)) == PARTITIONS, f"the copies are {copies(broker)}"
        producer.wait_for(100)

        told = plan.call("--cancel", "--preserve-throttles")
        assert told.count(f"Successfully started moving log directory to {broker.data} ") == PARTITIONS, (
            f"it printed {told}"
        )
        wait_until(lambda: not copies(broker), SECONDS_MAX, "the copies are deleted")
        told = plan.call("--verify")
        assert told.count("is not being moved") == PARTITIONS, f"it printed {told}"
        producer.wait_for(100)

        move_at_once(broker, kafka, "kept", broker.home / "other")
        sent = producer.stop()

    check_all(broker, "kept", sent)


def move_at_once(broker, kafka, topic, path):
    """Moves a topic without a limit."""
    plan = Plan(broker, kafka, topic, path)
    plan.call("--execute", *FAST)
    plan.wait()


def test_kill_9_during_slow_moves(broker, kafka):
    """Kills the broker during a slow move. The move must continue with the same limit until the limit is removed or the move is
    canceled."""
    create(broker, "killed")
    move_at_once(broker, kafka, "killed", broker.data)
    plan = Plan(broker, kafka, "killed", broker.home / "other")

    with Producer(broker, "killed") as producer:
        for is_given_up in (True, False):
            producer.wait_for(100)
            plan.call("--execute", *SLOWLY)
            assert len(copies(broker)) == PARTITIONS, f"the copies are {copies(broker)}"
            broker.kill()
            broker.restart()
            producer.wait_for(100)
            told = plan.call("--verify")
            assert told.count("is still in progress") == PARTITIONS, f"it printed {told}"
            if is_given_up:
                plan.call("--cancel")
                wait_until(lambda: not copies(broker), SECONDS_MAX, "the copies are deleted")
        move_at_once(broker, kafka, "killed", broker.home / "other")
        sent = producer.stop()

    check_all(broker, "killed", sent)
    print(f"{len(sent)} records")


def test_a_topic_is_deleted_while_it_moves(broker, kafka):
    """Deletes a topic while its replicas move. No copy must remain, and a new topic with the same name must work."""
    create(broker, "gone")
    move_at_once(broker, kafka, "gone", broker.data)
    Plan(broker, kafka, "gone", broker.home / "other").call("--execute", *SLOWLY)

    run_yeoul(broker, "topics", "--delete", "--topic", "gone")
    wait_until(lambda: not copies(broker), SECONDS_MAX, "the copies are deleted")

    create(broker, "gone")
    move_at_once(broker, kafka, "gone", broker.home / "other")
    assert len(read(broker, "gone", 0, LINES)) == LINES, "records of the new topic are missing"


def test_a_compacted_topic_moves(broker, kafka):
    """Moves a compacted topic. The gaps between its offsets must remain."""
    configs = ["cleanup.policy=compact", "segment.bytes=1048576", "min.cleanable.dirty.ratio=0.01", "segment.ms=1000"]
    flags = [word for config in configs for word in ("--config", config)]
    run_yeoul(broker, "topics", "--create", "--topic", "compact", "--partitions", "1", *flags)
    lines = "".join(f"{number % 3}:{number}-{'y' * 30_000}\n" for number in range(150))
    keys = ["--reader-property", "parse.key=true", "--reader-property", "key.separator=:"]
    run_yeoul(broker, "console-producer", "--topic", "compact", *keys, stdin=lines)
    wait_until(lambda: len(read_all(broker, "compact")) < 150, SECONDS_MAX, "the topic is compacted", pause=0.5)
    before = read_all(broker, "compact")

    for path in places(broker):
        plan = Plan(broker, kafka, "compact", path, 1)
        plan.call("--execute", *FAST)
        plan.wait()

    after = read_all(broker, "compact")
    assert after == [record for record in before if record in after], f"{len(before)} before, {len(after)} now"
    assert after[-3:] == before[-3:], f"{len(before)} before, {len(after)} now"
    print(f"{len(after)} of 150 records")


def read_all(broker, topic):
    """(offset, key) of all records of a topic with one partition."""
    lines = run_yeoul(
        broker, "console-consumer", "--topic", topic, "--from-beginning", "--timeout-ms", "1000", "--output", "json"
    )
    return [(record["offset"], record["key"]) for record in map(json.loads, lines.splitlines())]


@pytest.mark.yeoul_only
def test_records_are_deleted_while_the_replicas_move(broker, kafka):
    """Deletes records while a replica moves. They must be missing in the new directory too. With Apache Kafka, such a deletion times
    out."""
    create(broker, "cut")
    move_at_once(broker, kafka, "cut", broker.data)
    Plan(broker, kafka, "cut", broker.home / "other").call("--execute", *SLOWLY)

    for partition in range(PARTITIONS):
        place = ["--topic", "cut", "--partition", partition]
        run_yeoul(broker, "delete-records", *place, "--before-offset", LINES - partition)
    move_at_once(broker, kafka, "cut", broker.home / "other")

    told = run_yeoul(broker, "get-offsets", "--topic", "cut", "--time", "earliest").split()
    assert told == [f"cut:{partition}:{LINES - partition}" for partition in range(PARTITIONS)], (
        f"the log start offsets are {told}"
    )
