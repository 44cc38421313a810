"""Each key keeps its last value, and each group its last commit."""

import os
import re
import shutil
import subprocess
import tempfile

import pytest
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition

from tests.harness.broker import Broker, java
from tests.storage.compaction.topics import EAGER, KEYS, LAZY, TOPIC, create, dump, read, segments, wait_cleaned

CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
GROUP = "compaction.readers"
ROUNDS = 25


@pytest.fixture(scope="module")
def broker():
    """It has the compacted topic. A test that ends it starts it again."""
    with tempfile.TemporaryDirectory(prefix="yeoul-compaction-") as home, Broker(home, properties=EAGER) as broker:
        create(broker, TOPIC)
        yield broker


def run_tester(broker, codec, messages, deletes, pause_s):
    """Runs the tester, which writes, waits, reads, and compares the last value of each key. Returns the reduction of the log and the
    output."""
    arguments = ["--bootstrap-server", broker.bootstrap, "--messages", str(messages), "--duplicates", "25"]
    arguments += ["--sleep", str(pause_s), "--compression-type", codec, "--percent-deletes", str(deletes)]
    done = subprocess.run(
        java(["org.apache.kafka.tools.LogCompactionTester", *arguments]), capture_output=True, text=True, timeout=300
    )
    said = done.stdout[-800:]
    assert done.returncode == 0, f"the tester exited with {done.returncode}: {said}{done.stderr[-800:]}"
    assert "Data verification is completed" in said, said
    reduction = re.search(r"\((-?[\d.]+)% reduction\)", done.stdout)
    return float(reduction[1]) if reduction else 0.0, said


@pytest.mark.nightly
@pytest.mark.parametrize(
    ("codec", "messages", "deletes"), [("none", 150_000, 10), ("lz4", 300_000, 0)], ids=["none", "lz4"]
)
def test_kafkas_log_compaction_tester(broker, codec, messages, deletes):
    """It waits a fixed time for the compaction, so a busy machine gets further attempts with a longer wait."""
    for pause_s in (5, 20, 60):
        reduction, said = run_tester(broker, codec, messages, deletes, pause_s)
        if reduction > 20:
            break

    assert reduction > 20, f"too little was compacted: {said}"
    print(f"{reduction} % smaller")


def test_a_record_without_a_key_is_rejected(broker):
    producer = Producer({"bootstrap.servers": broker.bootstrap})
    said = []

    producer.produce(TOPIC, b"x", partition=0, on_delivery=lambda error, _: said.append(error))
    producer.flush(30)

    assert [error and error.code() for error in said] == [KafkaError.INVALID_RECORD]


class Written:
    """Records with keys, and the last value of each key."""

    def __init__(self, broker):
        self.broker = broker
        self.last = {}
        self.sent = 0

    def produce(self, codec):
        """Writes many values of a few keys in small batches, and finally some tombstones."""
        producer = Producer(
            {
                "bootstrap.servers": self.broker.bootstrap,
                "enable.idempotence": True,
                "compression.type": codec,
                "linger.ms": 1,
            }
        )
        for index in range(ROUNDS * KEYS):
            key = f"{codec}-{index % KEYS}"
            deletes = index // KEYS == ROUNDS - 1 and index % 10 == 0
            value = None if deletes else f"{codec} {index} ".encode() + os.urandom(300)
            producer.produce(TOPIC, value, key, 0, headers=[("codec", codec.encode())])
            self.last[key.encode()] = value
            if index % 40 == 0:
                producer.flush(30)
        assert producer.flush(30) == 0, "not all records were sent"
        self.sent += ROUNDS * KEYS

    def produce_all(self):
        for codec in CODECS:
            self.produce(codec)
        print(f"{self.sent:,} records")

    def check_read(self, broker):
        """Checks that every key has its last value, or none after a tombstone, and that offsets increase."""
        rows = read(broker, TOPIC)
        found = {}
        before = -1
        for offset, key, value in rows:
            assert offset > before, f"offset {offset} follows offset {before}"
            found[key], before = value, offset
        for key, value in self.last.items():
            assert key in found or value is None, f"key {key} is missing"
            assert found.get(key) == value, f"key {key} has another value"
        assert set(found) <= set(self.last), "an unknown key"
        return rows


@pytest.fixture(scope="module")
def written(broker):
    """Records of all codecs, after their compaction."""
    written = Written(broker)
    written.produce_all()
    wait_cleaned(broker, TOPIC)
    return written


@pytest.fixture(scope="module")
def rewritten(broker, written):
    """Further records, with kill -9 during their compaction. It has finished after the restart."""
    written.produce_all()
    broker.kill()
    broker.start()
    wait_cleaned(broker, TOPIC)
    return written


def test_every_key_has_its_last_value(broker, written):
    written.check_read(broker)


def test_every_key_still_has_its_last_value_after_kill_9_during_the_compaction(broker, rewritten):
    rewritten.check_read(broker)


def log_bytes(broker, topic):
    """The size of all log files of the topic."""
    return sum(path.stat().st_size for path in segments(broker, topic))


@pytest.fixture(scope="module")
def commits(broker):
    """Many commits of one group, after their compaction."""
    reader = Consumer({"bootstrap.servers": broker.bootstrap, "group.id": GROUP, "enable.auto.commit": False})
    metadata = "m" * 3_000
    for number in range(1, 1_601):
        place = TopicPartition(TOPIC, 0, number, metadata=f"{metadata}{number}")
        reader.commit(offsets=[place], asynchronous=False)
    reader.close()
    wait_cleaned(broker, "__consumer_offsets")
    print(f"{log_bytes(broker, '__consumer_offsets'):,} bytes of 5 million")


def check_committed(broker):
    """The last commit must be present, in a small log."""
    small = log_bytes(broker, "__consumer_offsets")
    assert small < 2_500_000, f"the offsets log has {small:,} bytes"
    reader = Consumer({"bootstrap.servers": broker.bootstrap, "group.id": GROUP})
    (place,) = reader.committed([TopicPartition(TOPIC, 0)], 30)
    reader.close()
    assert (place.offset, place.metadata[3_000:]) == (1_600, "1600"), f"the committed offset is {place.offset}"


@pytest.mark.usefixtures("commits")
def test_many_commits_result_in_a_small_log_with_the_last_one_also_after_a_restart(broker):
    check_committed(broker)

    broker.stop()
    broker.start()

    check_committed(broker)


@pytest.fixture(scope="module")
def stopped(broker, rewritten, commits, tmp_path_factory):
    """A broker that is down, with a copy of the directory after a clean stop."""
    copy = Broker(tmp_path_factory.mktemp("stopped"), properties=LAZY)
    broker.stop()
    shutil.copytree(broker.data, copy.data)
    broker.start()
    return copy


def test_no_temporary_files_remain(stopped):
    assert [path.name for path in stopped.data.glob("*-0/*") if path.suffix in (".cleaned", ".swap")] == []


@pytest.mark.parametrize("topic", [TOPIC, "__consumer_offsets"])
def test_the_dump_tool_reads_the_cleaned_segments(stopped, jvm, topic):
    dump(jvm, stopped, topic)


@pytest.mark.nightly
def test_the_other_broker_reads_the_same(stopped, rewritten, tmp_path):
    """Both brokers start on a copy of the directory, without compaction."""
    other_kind = "apache-kafka" if stopped.kind == "yeoul" else "yeoul"
    found = []

    for kind in (other_kind, stopped.kind):
        shutil.copytree(stopped.data, tmp_path / kind / "data")
        with Broker(tmp_path / kind, kind, LAZY) as copy:
            found.append((read(copy, TOPIC, "read_committed"), rewritten.check_read(copy)))
            copy.stop()

    assert found[0] == found[1], "the records differ"
