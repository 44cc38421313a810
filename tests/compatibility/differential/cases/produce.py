"""Produce: accepted and rejected batches, and the error messages."""

import gzip

from tests.compatibility.differential.cases.logs import produce, read
from tests.compatibility.differential.script import Ask, Batch, Case, Topic, on_topic
from tests.harness.batch import record

IDEMPOTENT = Ask(
    "InitProducerId", {"transactional_id": None, "transaction_timeout_ms": 60_000}, save={"producer": "producer_id"}
)
KEPT = Topic("kept")


def batch_of(*values, **told):
    """A batch that is rejected before it is written, so all versions use the same topic."""
    return produce((0, Batch(*values, **told)), topic="kept")


def gzipped(*records):
    """A compressed batch of these records."""
    return Batch(*records, attributes=1, records=gzip.compress(b"".join(records), mtime=0))


def refused(title, **told):
    """A batch with false fields."""
    return Case("Produce", title, KEPT, batch_of("a", **told))


CASES = [
    Case("Produce", "a batch", Topic(), produce((0, Batch("a", "b"))), produce((0, Batch("c"))), read()),
    Case(
        "Produce",
        "keys, empty values and null values",
        Topic(),
        produce((0, Batch(("k", "v"), ("k", ""), ("k", None), ("", "v")))),
        read(),
    ),
    Case(
        "Produce",
        "several partitions, one of them unknown",
        Topic("t@", 2),
        produce((1, Batch("a")), (0, Batch("b")), (7, Batch("c"))),
    ),
    Case("Produce", "an unknown topic", produce((0, Batch("a")))),
    Case(
        "Produce",
        "the zero id",
        Ask(
            "Produce",
            {
                "acks": -1,
                "timeout_ms": 1000,
                "topic_data": [
                    on_topic(
                        "kept",
                        topic_id="00000000-0000-0000-0000-000000000000",
                        partition_data=[{"index": 0, "records": Batch("a")}],
                    )
                ],
            },
        ),
        versions=range(13, 99),
    ),
    Case("Produce", "an empty name", produce((0, Batch("a")), topic="")),
    Case("Produce", "an invalid name", produce((0, Batch("a")), topic="a b")),
    Case("Produce", "a name that is too long", produce((0, Batch("a")), topic="x" * 250)),
    Case(
        "Produce",
        "unknown partitions",
        KEPT,
        produce((1, Batch("a")), (-1, Batch("a")), (2**31 - 1, Batch("a")), (-(2**31), Batch("a")), topic="kept"),
    ),
    Case("Produce", "no topics", Ask("Produce", {"acks": -1, "timeout_ms": 1000, "topic_data": []})),
    Case("Produce", "no partitions", KEPT, produce(topic="kept")),
    Case("Produce", "no records", KEPT, produce((0, b""), topic="kept")),
    Case(
        "Produce",
        "null for the partitions",
        KEPT,
        Ask("Produce", {"acks": -1, "timeout_ms": 1000, "topic_data": [on_topic("kept", partition_data=None)]}),
    ),
    Case("Produce", "a partition twice", Topic(), produce((0, Batch("a")), (0, Batch("b"))), read()),
    Case(
        "Produce",
        "a topic twice",
        Topic("t@", 2),
        Ask(
            "Produce",
            {
                "acks": -1,
                "timeout_ms": 1000,
                "topic_data": [
                    on_topic("t@", partition_data=[{"index": 0, "records": Batch("a")}]),
                    on_topic("t@", partition_data=[{"index": 1, "records": Batch("b")}]),
                ],
            },
        ),
        read(),
    ),
    Case(
        "Produce",
        "two topics",
        Topic("t@"),
        Topic("u@"),
        Ask(
            "Produce",
            {
                "acks": 1,
                "timeout_ms": 1000,
                "topic_data": [
                    on_topic("u@", partition_data=[{"index": 0, "records": Batch("a")}]),
                    on_topic("t@", partition_data=[{"index": 0, "records": Batch("b")}]),
                ],
            },
        ),
        read(),
    ),
    Case(
        "Produce", "acks=0", Topic(), produce((0, Batch("a")), acks=0, answered=False), produce((0, Batch("b"))), read()
    ),
    Case(
        "Produce",
        "acks=0 for an unknown partition",
        KEPT,
        produce((5, Batch("a")), topic="kept", acks=0, answered=False),
    ),
    Case(
        "Produce",
        "acks=0 with a corrupt batch",
        KEPT,
        produce((0, Batch("a", crc_error=1)), topic="kept", acks=0, answered=False),
    ),
    Case(
        "Produce",
        "acks=0 with no topics",
        Ask("Produce", {"acks": 0, "timeout_ms": 1, "topic_data": []}, answered=False),
    ),
    Case("Produce", "acks=1", Topic(), produce((0, Batch("a")), acks=1)),
    Case(
        "Produce",
        "invalid acks",
        KEPT,
        produce((0, Batch("a")), topic="kept", acks=2),
        produce((0, Batch("a")), topic="kept", acks=-2),
        produce((0, Batch("a")), (9, Batch("a")), topic="kept", acks=-32768),
        produce((0, Batch("a")), topic="unknown", acks=3),
    ),
    Case(
        "Produce",
        "timeouts of zero and less",
        Topic(),
        produce((0, Batch("a")), timeout_ms=0),
        produce((0, Batch("b")), timeout_ms=-1),
        read(),
        versions=range(8, 14),
    ),
    Case(
        "Produce",
        "a batch above the limit of the topic",
        Topic("small", configs={"max.message.bytes": "200"}),
        produce((0, Batch("x" * 300)), topic="small"),
    ),
    Case(
        "Produce",
        "a batch above the segment size",
        Topic("short", configs={"segment.bytes": "1048576", "max.message.bytes": "3000000"}),
        produce((0, Batch("x" * 1_100_000)), topic="short"),
        versions=range(9, 10),
    ),
    refused("a corrupt checksum", crc_error=1),
    refused("magic 0", magic=0),
    refused("magic 1", magic=1),
    refused("magic 3", magic=3),
    refused("a record count that is too high", count=2),
    refused("a record count of zero", count=0),
    refused("a negative record count", count=-1),
    refused("a last offset that does not match the count", last_delta=5),
    refused("a negative last offset", last_delta=-1),
    Case("Produce", "a batch length that is one byte too short", KEPT, batch_of("a", length_error=-1)),
    Case("Produce", "a batch length that is one byte too long", KEPT, batch_of("a", length_error=1)),
    Case("Produce", "a batch length below that of the header", KEPT, batch_of("a", length_error=-50)),
    refused("a control batch", attributes=0x20),
    refused("an unknown codec", attributes=5),
    refused("invalid gzip data", attributes=1),
    refused("invalid lz4 data", attributes=3),
    refused("invalid zstd data", attributes=4),
    refused("invalid snappy data", attributes=2),
    refused("records that start with garbage", records=b"\x01\x02\x03"),
    refused("a record with a false length", records=b"\x7f\x00\x00\x00\x01\x02a\x00"),
    Case(
        "Produce",
        "two batches for one partition",
        KEPT,
        produce((0, b"".join(Batch(text).encode(lambda value: value) for text in "ab")), topic="kept"),
    ),
    Case(
        "Produce",
        "fields that the broker sets",
        Topic(),
        produce((0, Batch("a", "b", base_offset=77, epoch=9))),
        read(),
        versions=range(9, 14),
    ),
    Case("Produce", "log append time set by the client", Topic(), produce((0, Batch("a", attributes=8))), read()),
    Case(
        "Produce",
        "a codec that every version supports",
        Topic(),
        produce((0, Batch("a", attributes=1, records=gzip.compress(Batch("a").records(), mtime=0)))),
        read(),
    ),
    Case("Produce", "invalid times", Topic(), produce((0, Batch("a", times=(-1, -1)))), read(), versions=range(9, 14)),
    Case(
        "Produce",
        "a maximum timestamp that differs from the records",
        Topic(),
        produce((0, Batch("a", times=(1_000, 5_000)))),
        read(),
        versions=range(9, 14),
    ),
    Case(
        "Produce",
        "a topic with log append time",
        Topic(configs={"message.timestamp.type": "LogAppendTime"}),
        produce((0, Batch("a", "b"))),
        read(),
        versions=range(3, 14),
    ),
    Case(
        "Produce",
        "a null key in a compacted topic",
        Topic("compacted", configs={"cleanup.policy": "compact"}),
        produce((0, Batch(("k", "v"), "v", ("k", "w"), "w")), topic="compacted"),
    ),
    Case(
        "Produce",
        "five null keys in a compacted topic",
        Topic("compacted", configs={"cleanup.policy": "compact"}),
        produce((0, Batch("a", "b", "c", "d", "e")), topic="compacted"),
    ),
    Case(
        "Produce",
        "log append time set by the client in a topic that uses it",
        Topic("stamped", configs={"message.timestamp.type": "LogAppendTime"}),
        produce((0, Batch(("k", "vw"), "x", (None, None), attributes=8)), topic="stamped"),
    ),
    Case(
        "Produce", "log append time without a timestamp", KEPT, batch_of(("k", "vw"), "x", attributes=8, times=(-1, -1))
    ),
    Case(
        "Produce",
        "offsets with gaps",
        Topic("gaps"),
        produce((0, gzipped(record(b"a", 0), record(b"bc", 5, key=b"k"))), topic="gaps"),
    ),
    Case(
        "Produce",
        "offsets with gaps without compression",
        Topic("gaps"),
        produce((0, Batch("a", "b", records=record(b"a", 0) + record(b"bc", 5, key=b"k"))), topic="gaps"),
    ),
    Case(
        "Produce",
        "keys in a compacted topic",
        Topic(configs={"cleanup.policy": "compact"}),
        produce((0, Batch(("k", "v"), ("k", None)))),
        read(),
        versions=range(9, 14),
    ),
    Case(
        "Produce",
        "times too far ahead",
        Topic("timely", configs={"message.timestamp.after.max.ms": "1000"}),
        produce((0, Batch("a", times=(32_503_680_000_000, 32_503_680_000_000))), topic="timely"),
    ),
    Case(
        "Produce",
        "times too far back",
        Topic("recent", configs={"message.timestamp.before.max.ms": "1000"}),
        produce((0, Batch("a", "b")), topic="recent"),
    ),
    Case("Produce", "an internal topic", produce((0, Batch(("k", "v"))), topic="__consumer_offsets")),
    Case(
        "Produce",
        "a transactional batch without an id",
        KEPT,
        IDEMPOTENT,
        batch_of("a", attributes=0x10, producer=("$producer", 0, 0)),
    ),
    Case(
        "Produce",
        "too few in-sync replicas",
        Topic("doubtful", configs={"min.insync.replicas": "2"}),
        produce((0, Batch("a")), topic="doubtful"),
        versions=range(9, 14),
    ),
]
