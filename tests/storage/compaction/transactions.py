"""One kind of broker writes transactions, and the same or the other kind compacts a copy."""

import functools
import os
import shutil

import pytest
from confluent_kafka import Producer

from tests.harness.broker import Broker, default_kind
from tests.harness.checks import wait_until
from tests.storage.compaction.topics import (
    EAGER,
    KEYS,
    LAZY,
    TOPIC,
    cleaned_offset,
    create,
    dump,
    read,
    segments,
    wait_cleaned,
)

TRANSACTIONS, OPEN = "transactions", "open"
BROKERS = pytest.mark.parametrize(
    ("writer", "cleaner"),
    [
        pytest.param(default_kind(), default_kind(), id="its own"),
        pytest.param("apache-kafka", "yeoul", id="of apache-kafka by yeoul", marks=pytest.mark.nightly),
        pytest.param("apache-kafka", "apache-kafka", id="of apache-kafka by itself", marks=pytest.mark.nightly),
    ],
)


class Transactions:
    """Committed and aborted transactions with the same keys."""

    def __init__(self, home):
        self.home = home
        self.last = {}

    def write(self, kind):
        with Broker(self.home, kind=kind, properties=LAZY) as broker:
            create(broker, TRANSACTIONS, **{"delete.retention.ms": "0"})
            for name in ("one", "two"):
                self.write_as(broker, name)
            self.before = read(broker, TRANSACTIONS, "read_committed")
            broker.stop()

    def write_as(self, broker, name):
        producer = Producer({"bootstrap.servers": broker.bootstrap, "transactional.id": name, "linger.ms": 1})
        producer.init_transactions(30)
        for number in range(120):
            commits = number % 3 != 1
            producer.begin_transaction()
            for index in range(20):
                key = f"{name}-{index}".encode()
                value = f"{number} {commits} ".encode() + os.urandom(500)
                producer.produce(TRANSACTIONS, value, key, 0)
                if commits:
                    self.last[key] = value
            if commits:
                producer.commit_transaction(30)
            else:
                producer.flush(30)
                producer.abort_transaction(30)


def write_keyed(broker, topic, count):
    """Writes values of a few hundred bytes, with the keys in turn."""
    producer = Producer({"bootstrap.servers": broker.bootstrap, "linger.ms": 1})
    for index in range(count):
        producer.produce(topic, os.urandom(300), f"key-{index % KEYS}".encode(), 0)
        if index % 40 == 0:
            producer.flush(30)
    assert producer.flush(30) == 0, "not all records were sent"


class OpenTransaction:
    """A compacted topic with an open transaction that starts in the middle."""

    def __init__(self, home):
        self.home = home

    def write(self, kind):
        with Broker(self.home, kind=kind, properties=LAZY) as broker:
            create(broker, OPEN)
            write_keyed(broker, OPEN, 8_000)
            unended = Producer(
                {
                    "bootstrap.servers": broker.bootstrap,
                    "transactional.id": "unended",
                    "transaction.timeout.ms": 900_000,
                }
            )
            unended.init_transactions(30)
            unended.begin_transaction()
            unended.produce(OPEN, b"uncommitted", b"key-0", 0)
            unended.flush(30)
            write_keyed(broker, OPEN, 8_000)
            self.before = read(broker, OPEN)
            broker.stop()
            del unended
        (self.begins,) = [offset for offset, _, value in self.before if value == b"uncommitted"]
        bases = [int(path.stem) for path in segments(broker, OPEN)]
        self.limit = max(base for base in bases if base <= self.begins)
        assert bases[0] < self.limit < self.begins, f"the transaction starts at {self.begins}, the segments at {bases}"
        assert self.limit < bases[-1], f"the transaction starts at {self.begins}, the segments at {bases}"


@pytest.fixture(scope="module")
def written_by(tmp_path_factory):
    """A function that lets a kind of broker write `Transactions` or an `OpenTransaction`, once for all tests."""

    @functools.cache
    def write(kind, contents):
        written = contents(tmp_path_factory.mktemp("written"))
        written.write(kind)
        return written

    return write


@BROKERS
def test_transactions_are_compacted(written_by, jvm, tmp_path, writer, cleaner):
    """No aborted record remains, and each key keeps its last committed value."""
    written = written_by(writer, Transactions)
    shutil.copytree(written.home / "data", tmp_path / "data")

    with Broker(tmp_path, kind=cleaner, properties=EAGER) as broker:
        wait_cleaned(broker, TRANSACTIONS)
        committed = read(broker, TRANSACTIONS, "read_committed")
        everything = read(broker, TRANSACTIONS)
        broker.stop()

    assert {key: value for _, key, value in committed} == written.last, "a key has another value"
    last_segment = int(segments(broker, TRANSACTIONS)[-1].stem)
    aborted = [row for row in everything if b"False" in row[2] and row[0] < last_segment]
    assert not aborted, f"{len(aborted)} aborted records are left"
    assert len(committed) < len(written.before) / 2
    dump(jvm, broker, TRANSACTIONS)
    print(f"{len(written.before):,} records became {len(committed):,}")


@BROKERS
def test_the_compaction_ends_at_the_segment_of_an_open_transaction(written_by, jvm, tmp_path, writer, cleaner):
    written = written_by(writer, OpenTransaction)
    limit = written.limit
    shutil.copytree(written.home / "data", tmp_path / "data")

    with Broker(tmp_path, kind=cleaner, properties=EAGER) as broker:
        wait_until(lambda: cleaned_offset(broker, OPEN) > 0, 60, f"{OPEN} is compacted; see {broker.log}")
        # When another topic was compacted later, the cleaner has checked this one again.
        create(broker, TOPIC)
        write_keyed(broker, TOPIC, 8_000)
        wait_cleaned(broker, TOPIC)
        assert cleaned_offset(broker, OPEN) == limit
        rows = read(broker, OPEN)
        committed = read(broker, OPEN, "read_committed")
        broker.stop()

    later = [row for row in rows if row[0] >= limit]
    assert later == [row for row in written.before if row[0] >= limit], "the records after the limit differ"
    kept = [row for row in rows if row[0] < limit]
    assert len(kept) == KEYS
    assert kept[-1][0] == limit - 1
    assert committed == [row for row in rows if row[0] < written.begins], "committed records end at another offset"
    dump(jvm, broker, OPEN)
