"""Kafka's tools show and change the directory of a replica. The metadata log can have its own."""

import contextlib
import json
import os
import subprocess
import tempfile
import threading
import time

import pytest

from tests.harness.broker import Broker, TwoDirectories, default_kind, java
from tests.harness.checks import wait_until
from tests.harness.kafka_tools import shared_tools
from tests.storage.directories.partitions import (
    PARTITIONS,
    count_records,
    create,
    described,
    is_in,
    produce,
    produced,
    quietly,
    tool,
    works,
)

MOVES = int(os.environ.get("ROUNDS", "2"))


def holder(broker, partition):
    """The log directory of a partition, from kafka-log-dirs."""
    places, _ = described(broker)
    return next(path for path, partitions in places.items() if partitions.get(partition) is False)


def move(broker, partition, path):
    """Requests a move with kafka-reassign-partitions."""
    plan = broker.home / "plan.json"
    topic, number = partition.rsplit("-", 1)
    entry = {"topic": topic, "partition": int(number), "replicas": [1], "log_dirs": [str(path)]}
    plan.write_text(json.dumps({"version": 1, "partitions": [entry]}))
    tool(broker, "reassign.ReassignPartitionsCommand", "--reassignment-json-file", str(plan), "--execute")
    return plan


def verified(broker, plan):
    """The state of a move, from kafka-reassign-partitions."""
    return tool(
        broker,
        "reassign.ReassignPartitionsCommand",
        "--reassignment-json-file",
        str(plan),
        "--verify",
        "--preserve-throttles",
    )


def other_of(broker, path):
    """The other log directory."""
    return next(one for one in (str(broker.data), str(broker.home / "other")) if one != path)


class Writer(threading.Thread):
    """Writes numbered records to a partition until it is stopped."""

    def __init__(self, broker, topic, partition):
        super().__init__()
        self.broker, self.topic, self.partition = broker, topic, partition
        self.acknowledged = 0
        self.errors = set()
        self.ends = threading.Event()

    def run(self):
        """Writes the records one at a time. A record without a response is not counted."""
        while not self.ends.is_set():
            try:
                error, _ = produce(self.broker, self.topic, self.partition, bytes(3000))
            except OSError:
                return
            self.acknowledged += error == 0
            self.errors.add(error)

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.ends.set()
        self.join()

    def stop(self):
        """The number of acknowledged records. Fails if one was rejected."""
        self.__exit__()
        assert self.errors <= {0}, f"the errors are {self.errors}"
        return self.acknowledged


@contextlib.contextmanager
def broker_with_topic(home):
    """A broker with two log directories. Each partition of the topic `t` has a record."""
    with TwoDirectories(home) as broker:
        create(broker, "t", PARTITIONS)
        for number in range(PARTITIONS):
            produced(broker, "t", number, b"first")
        yield broker


@pytest.fixture(scope="module")
def broker():
    with tempfile.TemporaryDirectory(prefix="yeoul-directories-") as home, broker_with_topic(home) as broker:
        yield broker


def test_new_partitions_are_distributed_over_both_directories(tmp_path):
    """New partitions must go to the directory with the fewest."""
    with broker_with_topic(tmp_path) as broker:
        places, errors = described(broker)

    assert set(errors.values()) == {None}, f"the errors are {errors}"
    counts = sorted(sum(name.startswith("t-") for name in partitions) for partitions in places.values())
    assert counts == [PARTITIONS // 2] * 2, f"the partitions are in {places}"


def test_a_replica_moves_while_it_is_written_to(broker):
    before = count_records(broker, "t", 0)

    with Writer(broker, "t", 0) as writer:
        wait_until(lambda: writer.acknowledged >= 200, 60, "the replica has records to move")
        to = other_of(broker, holder(broker, "t-0"))
        plan = move(broker, "t-0", to)
        wait_until(lambda: is_in(to, "t-0"), 60, "the replica has moved")
        acknowledged = writer.stop()

    wait_until(lambda: "completed successfully" in verified(broker, plan), 30, "verified")
    assert holder(broker, "t-0") == to, "the tool shows another directory"
    found = count_records(broker, "t", 0)
    assert found == before + acknowledged, f"{found} records, expected {before} and {acknowledged}"
    assert not is_in(other_of(broker, to), "t-0"), "the original replica still exists"
    print(f"{acknowledged} records during the move")


def test_a_move_survives_kill_9(broker):
    """Kills the broker during a move. The move must continue after the restart, with all acknowledged records."""
    kept = count_records(broker, "t", 1)
    for _ in range(20):
        produced(broker, "t", 1, bytes(500_000))
    kept += 20

    for number in range(MOVES):
        to = other_of(broker, holder(broker, "t-1"))
        with Writer(broker, "t", 1) as writer:
            asking = threading.Thread(target=quietly, args=(move, broker, "t-1", to))
            asking.start()
            wait_until(
                lambda to=to: any(name.endswith("-future") for name in os.listdir(to)) or is_in(to, "t-1"),
                60,
                "the move has started",
            )
            time.sleep(0.02 * number)
            broker.kill()
            kept += writer.stop()
        asking.join()

        broker.restart()
        wait_until(lambda target=to: is_in(target, "t-1"), 60, "the move completes")
        found = count_records(broker, "t", 1)
        assert kept <= found <= kept + 1, f"{found} records, but {kept} were acknowledged"
        kept = found


def test_a_restart_keeps_everything(broker):
    """After a clean restart, every partition must be in its directory with all records."""
    counts = [count_records(broker, "t", number) for number in range(PARTITIONS)]

    broker.stop()
    leftovers = [
        name for path in (broker.data, broker.home / "other") for name in os.listdir(path) if name.endswith("-future")
    ]
    broker.restart()

    assert not leftovers, f"leftover directories: {leftovers}"
    assert counts == [count_records(broker, "t", number) for number in range(PARTITIONS)], "records are missing"


def check_refused(broker, path, error):
    """Requests an invalid move of `t-0`. The log of Kafka's client must contain the expected error code."""
    plan = broker.home / "plan.json"
    entry = {"topic": "t", "partition": 0, "replicas": [1], "log_dirs": [str(path)]}
    plan.write_text(json.dumps({"version": 1, "partitions": [entry]}))
    flags = ["--reassignment-json-file", str(plan), "--execute", "--timeout", "3000"]
    words = ["--bootstrap-server", broker.bootstrap, *flags]
    command = java(["org.apache.kafka.tools.reassign.ReassignPartitionsCommand", *words], log_level="ERROR")
    done = subprocess.run(command, capture_output=True, text=True, timeout=90)
    assert error in done.stdout + done.stderr, f"it printed {done.stdout[-400:]}{done.stderr[-400:]}"


def test_an_unknown_directory_is_rejected(broker):
    check_refused(broker, "/nowhere", "LogDirNotFoundException")


def configure(broker, *arguments):
    """Changes dynamic broker settings with kafka-configs."""
    tool(broker, "ConfigCommand", "--entity-type", "brokers", "--entity-name", "1", "--alter", *arguments)


def holders(broker, topic):
    """The log directories with partitions of a topic."""
    places, _ = described(broker)
    return {path for path, partitions in places.items() if any(name.rsplit("-", 1)[0] == topic for name in partitions)}


def test_a_cordoned_directory_gets_no_partitions(broker):
    """A cordoned directory must get no new replicas and no moved ones, until it is no longer cordoned."""
    to = other_of(broker, holder(broker, "t-0"))

    configure(broker, "--add-config", f"cordoned.log.dirs={to}")
    create(broker, "spared", PARTITIONS)
    assert holders(broker, "spared") == {other_of(broker, to)}, (
        f"the partitions are in {holders(broker, 'spared')}, but {to} is cordoned"
    )
    check_refused(broker, to, "InvalidReplicaAssignmentException")

    configure(broker, "--add-config", "cordoned.log.dirs=*")
    wait_until(lambda: not works(create, broker, "nowhere", 1), 30, "no directory accepts a partition")

    configure(broker, "--delete-config", "cordoned.log.dirs")
    wait_until(lambda: works(create, broker, "somewhere", 1), 30, "partitions can be created again")
    assert holders(broker, "somewhere") == {to}, "the partition is not in the directory with fewer partitions"
    move(broker, "t-0", to)
    wait_until(lambda: is_in(to, "t-0"), 60, "the replica has moved")


def test_a_move_is_throttled(broker):
    """A throttled move must be slow, and continue when the throttle is removed."""
    rate = "replica.alter.log.dirs.io.max.bytes.per.second"
    for _ in range(8):
        produced(broker, "t", 2, bytes(700_000))
    kept = count_records(broker, "t", 2)
    to = other_of(broker, holder(broker, "t-2"))

    configure(broker, "--add-config", f"{rate}=1")
    move(broker, "t-2", to)
    wait_until(lambda: any(name.startswith("t-2.") for name in os.listdir(to)), 60, "the move has started")
    # Without the throttle, the move would complete while this JVM starts.
    shared_tools().call_alone(
        "org.apache.kafka.tools.LogDirsCommand", ["--bootstrap-server", broker.bootstrap, "--describe"], ""
    )
    assert holder(broker, "t-2") != to, "the move exceeds its throttle"
    assert not is_in(to, "t-2"), "the move exceeds its throttle"

    configure(broker, "--delete-config", rate)
    wait_until(lambda: is_in(to, "t-2"), 60, "the replica has moved")
    assert count_records(broker, "t", 2) == kept, "records are missing"


class MetadataApart(Broker):
    """A broker with its metadata log in `home/metadata`, which is not a log directory."""

    def properties(self):
        return {**super().properties(), "metadata.log.dir": str(self.home / "metadata")}


@pytest.mark.parametrize(
    "second_kind",
    [
        pytest.param(default_kind(), id="the same broker"),
        pytest.param(
            "apache-kafka" if default_kind() == "yeoul" else "yeoul", id="the other broker", marks=pytest.mark.nightly
        ),
    ],
)
def test_the_metadata_log_in_a_separate_directory(tmp_path, second_kind):
    """Each broker must continue with the other's files, also after kill -9."""
    broker, metadata = MetadataApart(tmp_path), tmp_path / "metadata"
    metadata.mkdir()

    for count, kind in enumerate([broker.kind, second_kind, broker.kind]):
        broker.kind = kind
        with broker:
            create(broker, f"of-{count}", 1)
            for number in range(count + 1):
                produced(broker, f"of-{number}", 0, b"another")
                assert count_records(broker, f"of-{number}", 0) == count - number + 1, (
                    f"records of of-{number} are missing"
                )
            places, _ = described(broker)
            assert set(places) == {str(broker.data)}, f"the log directories are {set(places)}"
            if count == 0:
                broker.kill()
                broker.restart()
            broker.stop()

    assert is_in(metadata, "__cluster_metadata-0"), "the metadata log is not in its directory"
    assert not is_in(broker.data, "__cluster_metadata-0"), "the metadata log is also in the log directory"
