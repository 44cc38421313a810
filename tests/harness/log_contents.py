"""Writes and reads contents that must survive when another program continues on a log directory."""

import struct
import time
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, TopicPartition

from tests.harness.batch import batch, record
from tests.harness.broker import Broker, ask, frame
from tests.harness.checks import check, wait_until

CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
# The topic of `Numbered`.
NUMBERED = "numbered"
FIRST_TIMESTAMP_MS = int(time.time() * 1_000) - 3_600_000


class Numbered:
    """An idempotent producer. The broker must know its last sequence: duplicates must not be written, and gaps must be rejected."""

    NOT_YET = (3, 5, 6)
    OUT_OF_ORDER = 45
    # In Apache Kafka, the state of a producer expires one day after the timestamps of its batches.
    times = (FIRST_TIMESTAMP_MS, FIRST_TIMESTAMP_MS)

    def __init__(self) -> None:
        self.producer_id = self.epoch = None
        self.next = 0

    def write(self, broker: Broker) -> None:
        """Gets a producer id, and writes the first batches."""
        answer = ask(broker.port, frame(22, 1, struct.pack(">hi", -1, 60_000)), 30)
        error, self.producer_id, self.epoch = struct.unpack_from(">hqh", answer, 4)
        check(error == 0, f"no producer id: error {error}")
        for _ in range(7):
            self.send_next(broker)

    def send_next(self, broker: Broker) -> None:
        self.check_answer(broker, self.next, (0, self.next))
        self.next += 1

    def check_goes_on(self, broker: Broker) -> None:
        """Sends the last batch again, then one with a gap, and then the next one."""
        self.check_answer(broker, self.next - 1, (0, self.next - 1))
        self.check_answer(broker, self.next + 5, (self.OUT_OF_ORDER, -1))
        self.send_next(broker)

    def check_answer(self, broker: Broker, sequence: int, wanted: tuple[int, int]) -> None:
        """Sends a batch. `wanted` has the error code and the offset."""
        found = wait_until(lambda: self.send(broker, sequence), 30, f"{NUMBERED} responds")
        check(
            found == wanted,
            f"sequence {sequence} of producer {self.producer_id} returned (error, offset) {found}, expected {wanted}",
        )

    def send(self, broker: Broker, sequence: int) -> tuple[int, int] | None:
        """Writes one record with Produce version 7. Returns error and offset, or None while the partition has no leader."""
        data = batch(
            record(f"number {sequence}".encode()), producer=(self.producer_id, self.epoch, sequence), times=self.times
        )
        name = NUMBERED.encode()
        topic = struct.pack(">ih", 1, len(name)) + name + struct.pack(">iii", 1, 0, len(data)) + data
        answer = ask(broker.port, frame(0, 7, struct.pack(">hhi", -1, -1, 10_000) + topic), 30)
        error, offset = struct.unpack_from(">hq", answer, 4 + 2 + len(name) + 4 + 4)
        return None if error in self.NOT_YET else (error, offset)


def set_for_all_brokers(broker: Broker, key: str, value: str) -> None:
    """Sends IncrementalAlterConfigs, version 0, for the defaults of all brokers, which librdkafka does not support."""
    entry = struct.pack(">h", len(key)) + key.encode() + struct.pack(">bh", 0, len(value)) + value.encode()
    answer = ask(broker.port, frame(44, 0, struct.pack(">ibhi", 1, 4, 0, 1) + entry + b"\0"), 30)
    (error,) = struct.unpack_from(">h", answer, 4 + 4)
    check(error == 0, f"a default of all brokers was rejected with error {error}")


def read_topics(broker: Broker, partitions: dict[str, int]) -> list[tuple]:
    """All records of some topics as tuples. `partitions` contains the number of partitions of each topic."""
    reader = Consumer(
        {
            "bootstrap.servers": broker.bootstrap,
            "group.id": "unused",
            "enable.partition.eof": True,
            "fetch.wait.max.ms": 10,
            "check.crcs": True,
        }
    )
    assigned = [
        TopicPartition(topic, partition, OFFSET_BEGINNING)
        for topic, count in partitions.items()
        for partition in range(count)
    ]
    reader.assign(assigned)
    rows, ended = [], 0
    while ended < len(assigned):
        message = reader.poll(30)
        check(message is not None, f"no record of {', '.join(partitions)} for 30 s")
        if message.error() is None:
            rows.append(
                (
                    message.topic(),
                    message.partition(),
                    message.offset(),
                    message.timestamp(),
                    message.key() or b"",
                    message.value(),
                    repr(message.headers()),
                )
            )
        else:
            check(message.error().code() == KafkaError._PARTITION_EOF, str(message.error()))
            ended += 1
    reader.close()
    return rows


def difference(wanted: Any, found: Any) -> Any:
    """The first differences."""
    if isinstance(wanted, dict):
        keys = [key for key in wanted.keys() | found.keys() if wanted.get(key) != found.get(key)]
        return {key: (wanted.get(key), found.get(key)) for key in keys[:3]}
    if isinstance(wanted, list):
        return f"{len(wanted):,} and {len(found):,}; {str(sorted(set(wanted) ^ set(found))[:2])[:600]}"
    return wanted, found
