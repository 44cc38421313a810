"""Writes, reads and describes partitions with raw requests and with Kafka's tools."""

import functools
import json
import struct
import time
from pathlib import Path

from tests.harness.batch import batch, record
from tests.harness.broker import ask, frame
from tests.harness.checks import wait_until
from tests.harness.kafka_tools import shared_tools

PRODUCE, FETCH, CREATE_TOPICS, METADATA = 0, 1, 19, 3  # keys of the APIs
STORAGE_ERROR = 56
NOT_LEADER = 6
PARTITIONS = 4


def tool(broker, name, *arguments):
    """The standard output of one of Kafka's tools, which must succeed."""
    code, out, error = shared_tools().call(
        f"org.apache.kafka.tools.{name}", ["--bootstrap-server", broker.bootstrap, *arguments], ""
    )
    assert code == 0, f"{name} exited with {code}: {out[-300:]}{error[-600:]}"
    return out


def of_partition(topic, rest):
    """Encodes an array of one topic with an array of one partition."""
    return struct.pack(">ih", 1, len(topic)) + topic.encode() + struct.pack(">i", 1) + rest


def create(broker, topic, partitions):
    """Sends CreateTopics, version 2."""
    body = struct.pack(">ih", 1, len(topic)) + topic.encode() + struct.pack(">ihiiib", partitions, 1, 0, 0, 30_000, 0)
    (error,) = struct.unpack_from(">h", ask(broker.port, frame(CREATE_TOPICS, 2, body), 60), 4 + 4 + 2 + len(topic))
    assert error == 0, f"creating {topic}: error {error}"


@functools.cache
def batch_of(value):
    """A batch with one record. Python needs a tenth of a second for the checksum of a large one."""
    # Expired records would be deleted at once on a full disk.
    now_ms = int(time.time() * 1000)
    return batch(record(value), times=(now_ms, now_ms))


def produce(broker, topic, partition, value):
    """Writes one record with Produce version 7 and acks=all. Returns the error code and the offset."""
    data = batch_of(value)
    body = struct.pack(">hhi", -1, -1, 10_000) + of_partition(topic, struct.pack(">ii", partition, len(data)) + data)
    return struct.unpack_from(">hq", ask(broker.port, frame(PRODUCE, 7, body), 30), 4 + 2 + len(topic) + 4 + 4)


def produced(broker, topic, partition, value):
    """Writes a record and returns its offset. Retries temporary errors, as clients do."""

    def taken():
        error, offset = produce(broker, topic, partition, value)
        assert error in (0, STORAGE_ERROR, NOT_LEADER, 5, 3), f"error {error}"
        return [offset] if error == 0 else None

    return wait_until(taken, 30, f"{topic}-{partition} accepts a record")[0]


def fetched(broker, topic, partition, offset):
    """Reads with Fetch version 4. Returns error code, high watermark and bytes."""
    body = struct.pack(">iiiib", -1, 0, 0, 1 << 20, 0) + of_partition(
        topic, struct.pack(">iqi", partition, offset, 1 << 20)
    )
    answer = ask(broker.port, frame(FETCH, 4, body), 30)
    at = 4 + 4 + 2 + len(topic) + 4 + 4
    error, high_watermark, _, aborted = struct.unpack_from(">hqqi", answer, at)
    at += 2 + 8 + 8 + 4 + 16 * max(aborted, 0)
    (size,) = struct.unpack_from(">i", answer, at)
    return error, high_watermark, answer[at + 4 : at + 4 + max(size, 0)]


def count_records(broker, topic, partition):
    """Counts the records of a partition, which has one in each batch. Batches must be complete and consecutive."""
    offset = 0
    while True:
        error, high_watermark, data = wait_until(
            lambda at=offset: served(fetched(broker, topic, partition, at)), 30, f"{topic}-{partition} responds"
        )
        assert error == 0, f"a fetch of {topic}-{partition} at offset {offset} fails with error {error}"
        while len(data) >= 61:
            base, length = struct.unpack_from(">qi", data)
            if len(data) < 12 + length:
                break
            assert base == offset, f"the batch at offset {offset} has base offset {base}"
            offset, data = offset + 1, data[12 + length :]
        if offset >= high_watermark:
            return offset


def served(answer):
    """The response, unless the partition has no leader yet."""
    return None if answer[0] in (3, 5, NOT_LEADER) else answer


def described(broker):
    """{directory: {partition: whether it is a copy}} and {directory: error} from kafka-log-dirs."""
    out = tool(broker, "LogDirsCommand", "--describe")
    dirs = json.loads(out.splitlines()[-1])["brokers"][0]["logDirs"]
    places = {one["logDir"]: {p["partition"]: p["isFuture"] for p in one["partitions"]} for one in dirs}
    return places, {one["logDir"]: one["error"] for one in dirs}


def is_in(path, partition):
    """Whether a directory contains the log of a partition."""
    return (Path(path) / partition).is_dir()


def leaders(broker, topic, numbers):
    """The leaders of partitions, from Metadata version 1."""
    body = ask(broker.port, frame(METADATA, 1, struct.pack(">ih", 1, len(topic)) + topic.encode()), 20)
    at = 4
    for _ in range(struct.unpack_from(">i", body)[0]):
        (size,) = struct.unpack_from(">h", body, at + 4)
        at += 4 + 2 + size + 4
        (rack,) = struct.unpack_from(">h", body, at)
        at += 2 + max(rack, 0)
    at += 4 + 4 + 2 + 2 + len(topic) + 1
    (count,) = struct.unpack_from(">i", body, at)
    at += 4
    found = {}
    for _ in range(count):
        _, number, found_leader, replicas = struct.unpack_from(">hiii", body, at)
        at += 14 + 4 * replicas
        (isr,) = struct.unpack_from(">i", body, at)
        at += 4 + 4 * isr
        found[number] = found_leader
    return {found[number] for number in numbers}


def quietly(action, *arguments):
    """Runs a tool that may fail because the broker is killed."""
    try:
        action(*arguments)
    except Exception:
        pass


def works(action, *arguments):
    """Whether a function succeeds."""
    try:
        action(*arguments)
    except Exception:
        return False
    return True
