"""Retention, deletion of records, timestamps, and compression by the broker.

Short intervals make the broker look for expired segments every 200 ms. Each wait ends as soon as its condition holds. Apache Kafka's
command-line tools, its dump tool and confluent-kafka use the same broker. At the end the test restarts the broker after a clean stop
and after `kill -9`.
"""

import re
import struct
import sys
import tempfile
import time
from pathlib import Path

from confluent_kafka import (
    OFFSET_BEGINNING,
    OFFSET_END,
    TIMESTAMP_CREATE_TIME,
    TIMESTAMP_LOG_APPEND_TIME,
    Consumer,
    KafkaError,
    KafkaException,
    Producer,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient, NewTopic, OffsetSpec

from tests.compatibility.clients.tools import Tools
from tests.harness.broker import Broker, ask, frame
from tests.harness.checks import check, wait_until
from tests.harness.kafka_tools import KafkaTools
from tests.harness.suite import Suite

SETTINGS = {
    "log.retention.check.interval.ms": "200",
    "log.initial.task.delay.ms": "0",
    "log.segment.delete.delay.ms": "1000",
    "log.cleaner.backoff.ms": "200",
}
DELETE_RECORDS = 21  # key of the API
SEGMENT_BYTES = 1 << 20
HOUR_MS = 3_600_000
PATIENCE = 30
CODECS = ["gzip", "lz4", "zstd", "snappy", "uncompressed"]
LEVELS = {
    "gzip": ("compression.gzip.level", "9"),
    "lz4": ("compression.lz4.level", "12"),
    "zstd": ("compression.zstd.level", "-5"),
}
TROUBLE = re.compile(r"mismatch|corrupt|Exception|Found timestamp|invalid|unable|isvalid: false", re.IGNORECASE)


def now_ms():
    """Returns the current time in milliseconds since the epoch."""
    return int(time.time() * 1000)


class Life:
    """A broker with the clients and tools that the checks use."""

    def __init__(self, broker, jvm):
        self.broker = broker
        self.jvm = jvm
        self.tools = Tools(broker.bootstrap, jvm)
        self.connect()

    def connect(self):
        """Creates an admin client, without metadata from before a restart."""
        self.admin = AdminClient({"bootstrap.servers": self.broker.bootstrap})

    def restart(self):
        """Restarts the broker, and waits until it leads its partitions again."""
        self.broker.restart()
        self.connect()
        wait_until(lambda: self.is_led("old"), PATIENCE, "the broker leads its partitions again", 0.1)

    def is_led(self, topic):
        """Returns whether the broker answers ListOffsets for the topic. Just after a start it may return an error."""
        try:
            return self.bounds(topic) is not None
        except KafkaException:
            return False

    def create(self, topic, **config):
        """Creates a topic with one partition."""
        settings = {name.replace("_", "."): str(value) for name, value in config.items()}
        self.admin.create_topics([NewTopic(topic, 1, 1, config=settings)])[topic].result(PATIENCE)

    def produce(self, topic, values, timestamp=0, key=b"key", **settings):
        """Appends each record in its own batch, and returns the errors."""
        producer = Producer(
            {"bootstrap.servers": self.broker.bootstrap, "linger.ms": 0, "batch.num.messages": 1, **settings}
        )
        errors = []
        for value in values:
            producer.produce(
                topic, value, key, 0, timestamp=timestamp, on_delivery=lambda error, _: errors.append(error)
            )
        check(producer.flush(PATIENCE) == 0, "the producer did not send all records")
        return [error for error in errors if error]

    def fill(self, topic, segments, timestamp):
        """Fills this number of segments with batches of 100 kB, and starts another segment."""
        errors = self.produce(topic, [bytes(100_000)] * (segments * 10 + segments // 2 + 1), timestamp)
        check(not errors, f"refused: {errors[:1]}")

    def offset(self, topic, spec):
        """Returns the offset from ListOffsets."""
        partition = TopicPartition(topic, 0)
        return self.admin.list_offsets({partition: spec})[partition].result(PATIENCE).offset

    def bounds(self, topic):
        """Returns the log start offset and the log end offset."""
        return self.offset(topic, OffsetSpec.earliest()), self.offset(topic, OffsetSpec.latest())

    def files(self, topic, ending):
        """Returns the names of the partition's files with this ending."""
        return sorted(path.name for path in (self.broker.data / f"{topic}-0").glob(f"*{ending}"))

    def starts(self, topic, offset):
        """Waits for this log start offset."""
        wait_until(
            lambda: self.bounds(topic)[0] == offset, PATIENCE, f"the log start offset of {topic} becomes {offset}", 0.1
        )

    def delete(self, topic, offset):
        """Calls DeleteRecords. Returns the low watermark or the error code."""
        place = TopicPartition(topic, 0, offset)
        try:
            return self.admin.delete_records([place])[place].result(PATIENCE).low_watermark
        except KafkaException as error:
            return error.args[0].code()

    def read(self, topic):
        """Reads all messages of the partition."""
        reader = Consumer(
            {
                "bootstrap.servers": self.broker.bootstrap,
                "group.id": "unused",
                "enable.partition.eof": True,
                "fetch.wait.max.ms": 10,
                "check.crcs": True,
            }
        )
        reader.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
        messages = []
        while True:
            message = reader.poll(PATIENCE)
            check(message is not None, f"no record of {topic} arrived for {PATIENCE} s")
            if message.error():
                check(message.error().code() == KafkaError._PARTITION_EOF, str(message.error()))
                reader.close()
                return messages
            messages.append(message)


def old_records_go(life):
    """`retention.ms`: the broker also deletes the active segment if all its records are old, and later offsets continue after them."""
    life.create("old", retention_ms=24 * HOUR_MS, segment_bytes=SEGMENT_BYTES)
    life.fill("old", 2, now_ms() - 48 * HOUR_MS)
    end = life.bounds("old")[1]
    life.starts("old", end)
    wait_until(lambda: life.files("old", ".log") == [f"{end:020}.log"], PATIENCE, "one empty segment remains")
    wait_until(lambda: not life.files("old", ".deleted"), PATIENCE, "the broker removes the files")
    check(not life.produce("old", [b"young"]), "the broker rejected a new record")
    check(
        life.bounds("old") == (end, end + 1),
        f"the log has the offsets {life.bounds('old')}, expected: {(end, end + 1)}",
    )
    said = life.tools.run("GetOffsetShell", "--topic", "old", "--time", "earliest").strip()
    check(said == f"old:0:{end}", f"kafka-get-offsets printed {said!r}")
    return f"the broker deleted {end} records"


def files_wait_for_their_time(life):
    """`file.delete.delay.ms`: the broker first renames the files, and deletes them after the delay."""
    life.create("slow", retention_ms=24 * HOUR_MS, segment_bytes=SEGMENT_BYTES, file_delete_delay_ms=HOUR_MS)
    life.fill("slow", 1, now_ms() - 48 * HOUR_MS)
    life.starts("slow", life.bounds("slow")[1])
    wait_until(
        lambda: f"{0:020}.log.deleted" in life.files("slow", ".deleted"),
        PATIENCE,
        "the log file has the ending `.deleted`",
    )
    check(f"{0:020}.log" not in life.files("slow", ".log"), "the log file also exists under its old name")


def young_and_future_records_stay(life):
    """A record with a future timestamp keeps its segment from expiring, and the broker logs this. The broker still deletes other
    segments."""
    life.create("future", retention_ms=1, segment_bytes=SEGMENT_BYTES)
    life.fill("future", 1, now_ms() + HOUR_MS // 2)
    life.create("past", retention_ms=1, segment_bytes=SEGMENT_BYTES)
    life.fill("past", 1, now_ms() - HOUR_MS)
    life.starts("past", life.bounds("past")[1])
    check(life.bounds("future")[0] == 0, f"the log has the offsets {life.bounds('future')}")
    said = re.compile("timestamp in the future|contains future timestamp")
    wait_until(
        lambda: said.search(life.broker.log.read_text(errors="replace")),
        PATIENCE,
        "the broker logs the future timestamp",
    )


def too_much_goes(life):
    """`retention.bytes`: the broker deletes the oldest segments until the rest fits. There are 53 batches, ten per segment."""
    life.create("large", retention_bytes=5 * SEGMENT_BYTES // 2, retention_ms=-1, segment_bytes=SEGMENT_BYTES)
    life.fill("large", 5, 0)
    life.starts("large", 20)
    check(len(life.read("large")) == 33, "the log does not contain the expected 33 records")


def clients_delete_records(life):
    """DeleteRecords from Kafka's command line and from confluent-kafka, and the requests that the broker rejects."""
    life.create("asked", segment_bytes=SEGMENT_BYTES)
    life.fill("asked", 2, 0)
    offsets = Path(life.broker.home) / "offsets.json"
    offsets.write_text('{"partitions": [{"topic": "asked", "partition": 0, "offset": 13}], "version": 1}')
    said = life.tools.run("DeleteRecordsCommand", "--offset-json-file", str(offsets))
    check("partition: asked-0\tlow_watermark: 13" in said, f"kafka-delete-records printed {said!r}")
    check(life.bounds("asked") == (13, 22), f"the log has the offsets {life.bounds('asked')}")
    check(life.delete("asked", 5) == 13, "a deletion below the log start offset changed it")
    check(
        [message.offset() for message in life.read("asked")] == list(range(13, 22)),
        "a consumer read other offsets than 13 to 21",
    )
    wait_until(
        lambda: life.files("asked", ".log") == [f"{base:020}.log" for base in (10, 20)],
        PATIENCE,
        "the first segment is deleted",
    )
    life.create("compacted", cleanup_policy="compact")
    life.create("both", cleanup_policy="compact,delete")
    check(not life.produce("compacted", [b"x"]) and not life.produce("both", [b"x"]), "the broker rejected a record")
    check(
        life.delete("both", OFFSET_END) == 1,
        "the broker did not delete the record of a topic with the cleanup policy `compact,delete`",
    )
    refusals = [("asked", 0, 23), ("asked", 0, -3), ("asked", 1, 0), ("none", 0, 0), ("compacted", 0, 0)]
    answers = [answer(life.broker.port, *refusal) for refusal in refusals]
    unknown = KafkaError.UNKNOWN_TOPIC_OR_PART
    codes = [
        KafkaError.OFFSET_OUT_OF_RANGE,
        KafkaError.OFFSET_OUT_OF_RANGE,
        unknown,
        unknown,
        KafkaError.POLICY_VIOLATION,
    ]
    check(answers == [(-1, code) for code in codes], f"the responses were {answers}")
    check(life.delete("asked", OFFSET_END) == 22, "the broker did not delete all records")


def answer(port, topic, partition, offset):
    """Returns the low watermark and the error code. Sends DeleteRecords version 0 itself, because a client would not send invalid
    requests."""
    name = struct.pack(">h", len(topic)) + topic.encode()
    body = struct.pack(">i", 1) + name + struct.pack(">iiqi", 1, partition, offset, 30_000)
    return struct.unpack_from(">qh", ask(port, frame(DELETE_RECORDS, 0, body)), 4 + 4 + len(name) + 4 + 4)


def below_the_start(life):
    """A consumer at a deleted offset gets an error, or continues where `auto.offset.reset` says."""

    def first(reset):
        settings = {"bootstrap.servers": life.broker.bootstrap, "group.id": "lost", "auto.offset.reset": reset}
        reader = Consumer(settings)
        reader.assign([TopicPartition("large", 0, 3)])
        message = reader.poll(PATIENCE)
        reader.close()
        return message

    check(first("earliest").offset() == 20, "the consumer did not continue at the log start offset")
    check(first("error").error().code() == KafkaError._AUTO_OFFSET_RESET, "the consumer did not get an error")


def internal_topics_are_refused(life):
    """The broker rejects DeleteRecords for the topic of committed offsets."""
    reader = Consumer({"bootstrap.servers": life.broker.bootstrap, "group.id": "committed"})
    reader.commit(offsets=[TopicPartition("large", 0, 20)], asynchronous=False)
    reader.close()
    code = life.delete("__consumer_offsets", 0)
    check(code == KafkaError.TOPIC_EXCEPTION, f"answered {code}")


def segments_end_by_time(life):
    """`segment.ms`: the broker rolls a segment by the timestamps of its records."""
    life.create("timed", segment_ms=HOUR_MS)
    start = now_ms() - 12 * HOUR_MS
    for hours in (0, 1, 1.1, 2, 2.2):
        check(not life.produce("timed", [b"x"], start + int(hours * HOUR_MS)), "the broker rejected a record")
    wait_until(
        lambda: life.files("timed", ".log") == [f"{base:020}.log" for base in (0, 2, 4)],
        PATIENCE,
        "segments start at 0, 2 and 4",
    )


def timestamps_are_checked(life):
    """`message.timestamp.type`, and the accepted difference between a record's timestamp and the broker's clock."""
    life.create("bounded", message_timestamp_before_max_ms=HOUR_MS, message_timestamp_after_max_ms=HOUR_MS)
    for timestamp, wanted in [(-2, True), (-0.5, False), (0.5, False), (2, True)]:
        errors = life.produce("bounded", [b"x"], now_ms() + int(timestamp * HOUR_MS))
        refused = bool(errors) and errors[0].code() == KafkaError.INVALID_TIMESTAMP
        check(refused == wanted, f"errors for a record {timestamp} hours from now: {errors}")
    life.create("append-time", message_timestamp_type="LogAppendTime", message_timestamp_before_max_ms=HOUR_MS)
    begin = now_ms()
    check(not life.produce("append-time", [b"x"], begin - 48 * HOUR_MS), "the broker checked the producer's timestamp")
    kind, timestamp = life.read("append-time")[0].timestamp()
    check(
        kind == TIMESTAMP_LOG_APPEND_TIME and begin <= timestamp <= now_ms(),
        f"the record has the timestamp {timestamp} of type {kind}",
    )
    kind, timestamp = life.read("bounded")[0].timestamp()
    check(
        kind == TIMESTAMP_CREATE_TIME and timestamp < begin, f"the record has the timestamp {timestamp} of type {kind}"
    )


def records_are_checked(life):
    """A compacted topic accepts only records with a key. `max.message.bytes` limits the size of a batch."""
    errors = life.produce("compacted", [b"x"], key=None)
    check(errors and errors[0].code() == KafkaError.INVALID_RECORD, f"errors for a record without a key: {errors}")
    life.create("short", max_message_bytes=1000)
    check(not life.produce("short", [bytes(800)]), "the broker rejected a batch below `max.message.bytes`")
    errors = life.produce("short", [bytes(1100)])
    check(
        errors and errors[0].code() == KafkaError.MSG_SIZE_TOO_LARGE,
        f"errors for a batch above `max.message.bytes`: {errors}",
    )
    life.create("short-gzip", max_message_bytes=1000, compression_type="gzip")
    errors = life.produce("short-gzip", [bytes(1100)])
    check(
        errors and errors[0].code() == KafkaError.MSG_SIZE_TOO_LARGE,
        f"errors for a large batch that compresses well: {errors}",
    )


def batches_are_compressed_again(life):
    """`compression.type` and level of the topic apply, whatever the producer uses."""
    values = [b"%d " % number * 300 for number in range(200)]
    for codec in CODECS:
        level = dict([LEVELS[codec]]) if codec in LEVELS else {}
        life.create(f"as-{codec}", compression_type=codec, message_timestamp_type="LogAppendTime", **level)
        for sent in ("none", "snappy", "zstd", "gzip"):
            errors = life.produce(
                f"as-{codec}",
                values,
                **{"compression.type": sent, "enable.idempotence": True, "batch.num.messages": 50, "linger.ms": 50},
            )
            check(not errors, f"errors for {sent} batches to a {codec} topic: {errors[:1]}")
        read = life.read(f"as-{codec}")
        check([message.value() for message in read] == values * 4, f"{codec}: the consumer read {len(read)} records")


def dump(life):
    """Kafka's dump tool reads every segment, and prints the expected codecs and timestamp types."""
    for codec in CODECS:
        said = dump_of(life, f"as-{codec}")
        name = "none" if codec == "uncompressed" else codec
        codecs = set(re.findall(r"compresscodec: (\w+)", said))
        check(codecs == {name}, f"{codec}: the codecs of the batches are {codecs}")
        check(
            len(re.findall(r"\| offset: \d+ LogAppendTime: \d+", said)) == 800,
            f"{codec}: some records do not have LogAppendTime",
        )
    for topic in ("asked", "large", "old", "timed", "bounded", "append-time"):
        dump_of(life, topic)


def dump_of(life, topic):
    """Returns the dump tool's output for a partition, which must not contain a complaint."""
    logs = sorted((life.broker.data / f"{topic}-0").glob("*.log"))
    code, out, error = life.jvm.call(
        "org.apache.kafka.tools.DumpLogSegments", ["--deep-iteration", "--files", ",".join(map(str, logs))], ""
    )
    # The tool always prints this about the first record of a segment that does not start at offset 0, also for Apache Kafka's files.
    said = [line for line in (out + error).splitlines() if "-1 is followed by" not in line]
    trouble = [line for line in said if TROUBLE.search(line)]
    check(code == 0 and not trouble, f"{topic}: {trouble[:3]} {error[-300:]}")
    return out


def all_bounds(life):
    """Returns the start and end offsets of the logs that do not expire by time."""
    return {topic: life.bounds(topic) for topic in ("old", "large", "asked", "timed", "append-time", "both")}


def comes_back(life, end):
    """Checks that a restart does not change the start and end offsets."""
    before = all_bounds(life)
    end()
    life.restart()
    after = all_bounds(life)
    check(after == before, f"the offsets changed from {before} to {after}")


def killed_right_after_the_answer(life):
    """Deleted records do not return when the broker is killed just after its response."""
    life.create("killed")
    check(not life.produce("killed", [b"x"] * 40), "the broker rejected a record")
    for offset in (1, 7, 20, 33, 40):
        check(life.delete("killed", offset) == offset, f"the broker did not delete the records below offset {offset}")
        life.broker.kill()
        life.restart()
        check(
            life.bounds("killed") == (offset, 40),
            f"the log has the offsets {life.bounds('killed')}, expected: {(offset, 40)}",
        )


def main():
    suite = Suite("retention")
    with (
        tempfile.TemporaryDirectory(prefix="yeoul-retention-") as home,
        Broker(home, properties=SETTINGS) as broker,
        KafkaTools() as jvm,
    ):
        life = Life(broker, jvm)
        suite.step("retention.ms deletes old segments and the active segment", old_records_go, life)
        suite.step("file.delete.delay.ms delays the deletion of files", files_wait_for_their_time, life)
        suite.step("records with future timestamps do not expire", young_and_future_records_stay, life)
        suite.step("retention.bytes deletes the oldest segments", too_much_goes, life)
        suite.step("clients delete records", clients_delete_records, life)
        suite.step("a consumer of deleted records gets an error", below_the_start, life)
        suite.step("DeleteRecords is rejected for internal topics", internal_topics_are_refused, life)
        suite.step("segment.ms rolls segments by record timestamps", segments_end_by_time, life)
        suite.step("the broker checks timestamps", timestamps_are_checked, life)
        suite.step("the broker checks keys and batch sizes", records_are_checked, life)
        suite.step("the broker compresses batches with the topic's codec", batches_are_compressed_again, life)
        suite.step("offsets after a clean stop", comes_back, life, broker.stop)
        if broker.kind == "yeoul":
            # Apache Kafka writes log start offsets to disk only once a minute, so that deleted records can return after a kill.
            suite.step("offsets after kill -9", comes_back, life, broker.kill)
            suite.step("deleted records after kill -9", killed_right_after_the_answer, life)
        suite.step("the broker stops cleanly", broker.stop)
        suite.step("Kafka's dump tool reads all segments", dump, life)
        suite.last_words_of(broker)
    return suite.end()


if __name__ == "__main__":
    sys.exit(main())
