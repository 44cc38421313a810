"""Writers and readers of raw requests, and a broker that is killed while they write."""

import os
import random
import socket
import struct
import tempfile
import threading
import time
from pathlib import Path

import pytest

from tests.harness.batch import batch, record
from tests.harness.broker import Broker, ask, frame, receive
from tests.harness.checks import wait_until

PRODUCE, FETCH, CREATE_TOPICS = 0, 1, 19  # keys of the APIs
TOPIC = b"crash"
WRITERS = 8
NOT_YET = (3, 5, 6)  # the topic is unknown, or has no leader, just after its creation or a start
LONGEST_SECONDS = 1.0
BYTES = [1, 100, 3000, 5000, 70000]


def topic_head(rest):
    """Encodes an array of one topic with an array of one partition."""
    return struct.pack(">ih", 1, len(TOPIC)) + TOPIC + rest


class Writer:
    """The writer of one partition, for all rounds."""

    def __init__(self, partition):
        self.partition = partition
        self.acknowledged = 0
        self.trouble = None

    def value(self, number):
        """A value that starts with its number. Its length varies."""
        return struct.pack(">Q", number) + bytes(BYTES[number % len(BYTES)])

    def request(self, number):
        """Encodes a Produce request, version 7, with acks=all."""
        data = batch(record(self.value(number)))
        body = struct.pack(">hhi", -1, -1, 10_000) + topic_head(
            struct.pack(">iii", 1, self.partition, len(data)) + data
        )
        return frame(PRODUCE, 7, body)

    def write(self, port, found):
        """Writes until the connection breaks, from the first missing record on."""
        self.acknowledged = found
        try:
            with socket.create_connection(("127.0.0.1", port), timeout=20) as connection:
                while self.exchange(connection):
                    self.acknowledged += 1
        except AssertionError as trouble:
            self.trouble = trouble
        except OSError:
            return

    def exchange(self, connection):
        """Writes one record. Returns whether it was acknowledged."""
        connection.sendall(self.request(self.acknowledged))
        (size,) = struct.unpack(">i", receive(connection, 4))
        answer = receive(connection, size)
        error, offset = struct.unpack_from(">hq", answer, 4 + 4 + 2 + len(TOPIC) + 4 + 4)
        assert error == 0, f"rejected with error {error}"
        assert offset == self.acknowledged, f"record {self.acknowledged} has offset {offset}"
        return True

    def found(self, port):
        """Counts the records of the partition. Each must have its number as offset."""
        offset = 0
        while True:
            answer = wait_until(lambda at=offset: fetched(port, self.partition, at), 30, "the partition responds")
            numbers = answer[0]
            if not numbers:
                return offset
            assert numbers == list(range(offset, offset + len(numbers))), (
                f"partition {self.partition} contains {numbers[:5]} at offset {offset}"
            )
            offset += len(numbers)


def fetched(port, partition, offset):
    """Returns fetch() in a list, so that an empty response is a true value, or nothing without a response."""
    numbers = fetch(port, partition, offset)
    return None if numbers is None else [numbers]


def fetch(port, partition, offset):
    """Reads the numbers of the records from an offset on with Fetch version 4. Returns None while the partition has no leader."""
    body = struct.pack(">iiiib", -1, 0, 0, 1 << 20, 0) + topic_head(struct.pack(">iiqi", 1, partition, offset, 1 << 20))
    answer = ask(port, frame(FETCH, 4, body), 20)
    at = 4 + 4 + 2 + len(TOPIC) + 4 + 4
    error, _, _, aborted = struct.unpack_from(">hqqi", answer, at)
    if error in NOT_YET:
        return None
    assert error == 0, f"fetch from {offset} of {partition}: error {error}"
    at += 2 + 8 + 8 + 4 + 16 * max(aborted, 0)
    (size,) = struct.unpack_from(">i", answer, at)
    return numbers_in(answer[at + 4 : at + 4 + max(size, 0)], offset)


def numbers_in(data, offset):
    """Parses the numbers at the start of the values. Each batch contains one record with a fixed header."""
    numbers = []
    while len(data) >= 61 and len(data) >= 12 + struct.unpack_from(">i", data, 8)[0]:
        base, length = struct.unpack_from(">qi", data)
        if base >= offset:
            numbers.append(struct.unpack_from(">Q", data, value_at(data))[0])
        data = data[12 + length :]
    return numbers


def value_at(data):
    """The position of the value of the first record, after its length, attributes, deltas, null key and value length."""
    at = varint_end(data, 61) + 4
    return varint_end(data, at)


def varint_end(data, at):
    """The position after a varint."""
    while data[at] & 0x80:
        at += 1
    return at + 1


def create_topic(broker):
    """Sends CreateTopics, version 2."""
    body = struct.pack(">ih", 1, len(TOPIC)) + TOPIC + struct.pack(">ihiiib", WRITERS, 1, 0, 0, 30_000, 0)
    (error,) = struct.unpack_from(">h", ask(broker.port, frame(CREATE_TOPICS, 2, body), 60), 4 + 4 + 2 + len(TOPIC))
    assert error == 0, f"rejected with error {error}"


def write_until_killed(broker, writers, seconds):
    """Runs all writers and kills the broker meanwhile."""
    threads = [
        threading.Thread(target=writer.write, args=(broker.port, writer.found(broker.port))) for writer in writers
    ]
    for thread in threads:
        thread.start()
    time.sleep(seconds)
    broker.process.kill()
    for thread in threads:
        thread.join()
    broker.kill()
    for writer in writers:
        assert writer.trouble is None, writer.trouble


def round_of(broker, writers, seconds):
    """Writes, kills and restarts the broker, and compares."""
    write_until_killed(broker, writers, seconds)
    begin = time.monotonic()
    broker.restart()
    started = time.monotonic() - begin

    total = 0
    for writer in writers:
        found = writer.found(broker.port)
        missing = writer.acknowledged - found
        assert missing <= 0, (
            f"partition {writer.partition}: {missing} of {writer.acknowledged} acknowledged records are missing"
        )
        assert missing >= -1, f"partition {writer.partition} has {-missing} more records than were acknowledged"
        total += found
    print(f"killed after {seconds:.2f} s, started in {started:.2f} s, {total:,} records")


@pytest.fixture
def broker(has_failed):
    """It has the topic, and must stop cleanly at the end."""
    with (
        tempfile.TemporaryDirectory(prefix="yeoul-crash-") as home,
        Broker(home, properties={"log.retention.ms": "-1"}) as broker,
    ):
        create_topic(broker)
        yield broker
        if not has_failed():
            broker.stop()


@pytest.fixture
def writers():
    return [Writer(partition) for partition in range(WRITERS)]


def test_every_acknowledged_record_survives_kill_9(broker, writers):
    dice = random.Random(int(os.environ.get("SEED", "7")))
    rounds = int(os.environ.get("ROUNDS", "2" if broker.kind == "apache-kafka" else "12"))

    for _ in range(rounds):
        round_of(broker, writers, dice.uniform(0.01, LONGEST_SECONDS))


def has_open_segment(broker):
    targets = [os.path.realpath(link) for link in Path(f"/proc/{broker.pid()}/fd").iterdir()]
    return any(target.endswith(".log") and f"/{TOPIC.decode()}-" in target for target in targets)


@pytest.mark.yeoul_only
def test_a_start_leaves_no_segment_open(broker, writers):
    """Otherwise a broker with more partitions than file descriptors could not start again."""
    round_of(broker, writers, seconds=0.2)

    for cause, end in [("a kill", broker.kill), ("a clean stop", broker.stop)]:
        end()
        broker.start()
        wait_until(lambda: not has_open_segment(broker), 10, f"no segment is open after {cause}")
