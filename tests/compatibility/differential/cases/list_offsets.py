"""ListOffsets with special timestamps, ordinary timestamps, and invalid ones."""

import gzip

import cramjam
import lz4.frame
import zstandard

from tests.compatibility.differential.cases.deletion import delete
from tests.compatibility.differential.cases.logs import list_offsets, produce
from tests.compatibility.differential.script import ONCE, Ask, Batch, Case, Topic, on_topic
from tests.harness.batch import record

TIMED = Topic("timed", 2)
# By the ids of the codecs.
COMPRESS = [
    bytes,
    lambda data: gzip.compress(data, mtime=0),
    lambda data: bytes(cramjam.snappy.compress_raw(data)),
    lambda data: lz4.frame.compress(data, block_linked=False),
    zstandard.ZstdCompressor().compress,
]
CODED = Topic("coded", len(COMPRESS))
EACH_CODEC = range(len(COMPRESS))


def stamped(*times, codec=0):
    """A batch of records with these timestamps."""
    records = b"".join(record(b"v" * 20, at, timestamp_delta=time - times[0]) for at, time in enumerate(times))
    return Batch(*times, records=COMPRESS[codec](records), attributes=codec, times=(times[0], max(times)))


def everywhere(time, **more):
    """A request for the partitions with one codec each."""
    return list_offsets(*((index, time) for index in EACH_CODEC), topic="coded", **more)


def listed(*partitions, **more):
    """A request for the partitions of the shared topic."""
    return list_offsets(*partitions, topic="timed", **more)


def lists(title, *steps, versions=None):
    """A case that does not change the topic."""
    return Case("ListOffsets", title, TIMED, *steps, versions=versions)


def at(index, timestamp, epoch):
    """A partition with the leader epoch of the client."""
    return {"partition_index": index, "timestamp": timestamp, "current_leader_epoch": epoch}


CASES = [
    Case(
        "ListOffsets",
        "write the records for the following cases",
        TIMED,
        produce((0, Batch("a", "b", times=(1_000, 1_000))), topic="timed"),
        produce((0, Batch("c", times=(5_000, 5_000))), topic="timed"),
        produce((0, Batch("d", times=(3_000, 3_000))), topic="timed"),
        produce((0, Batch("e", times=(5_000, 5_000))), topic="timed"),
        versions=ONCE,
    ),
    Case(
        "ListOffsets",
        "write batches of each codec for the following cases",
        CODED,
        *(
            produce(*((codec, stamped(*times, codec=codec)) for codec in EACH_CODEC), topic="coded")
            for times in ((1_000, 3_000, 2_000), (4_000, 9_000, 9_000, 5_000), (6_000, 7_000))
        ),
        versions=ONCE,
    ),
    Case(
        "ListOffsets",
        "a timestamp within batches of each codec",
        CODED,
        *(everywhere(time) for time in (0, 1_000, 1_500, 3_000, 3_500, 4_500, 9_000, 9_001)),
    ),
    Case(
        "ListOffsets",
        "the largest timestamp in batches of each codec",
        CODED,
        everywhere(-3),
        everywhere(-3, isolation=1),
    ),
    Case("ListOffsets", "local and tiered offsets with batches of each codec", CODED, everywhere(-4), everywhere(-5)),
    Case(
        "ListOffsets",
        "the largest timestamp before the log start offset",
        Topic(),
        produce((0, stamped(1_000, 9_000))),
        produce((0, stamped(5_000))),
        produce((0, stamped(7_000, 2_000))),
        delete((0, 2)),
        list_offsets((0, -3)),
        list_offsets((0, -2)),
        *(list_offsets((0, time)) for time in (0, 5_001, 7_000, 7_001, 9_000)),
        delete((0, 4)),
        list_offsets((0, -3)),
        list_offsets((0, 0)),
    ),
    Case(
        "ListOffsets",
        "records without timestamps",
        Topic(),
        produce((0, stamped(-1, -1))),
        list_offsets((0, -3)),
        list_offsets((0, 0)),
        produce((0, stamped(3_000))),
        list_offsets((0, -3)),
        list_offsets((0, 0)),
    ),
    lists("the end and the start", listed((0, -1), (1, -1)), listed((0, -2), (1, -2))),
    lists("the largest timestamp", listed((0, -3), (1, -3))),
    lists("the local log start offset", listed((0, -4), (1, -4))),
    lists("the last tiered offset", listed((0, -5), (1, -5))),
    lists("the earliest offset that is not tiered yet", listed((0, -6), (1, -6))),
    lists("timestamps without a meaning", listed((0, -7)), listed((0, -(2**63)))),
    lists(
        "a time", *(listed((0, time), (1, time)) for time in (0, 1_000, 1_001, 3_000, 4_000, 5_000, 5_001, 2**63 - 1))
    ),
    lists("committed only", listed((0, -1), (1, 1_000), isolation=1), listed((0, -3), isolation=1)),
    lists("an invalid isolation level", listed((0, -1), isolation=2), listed((0, 1_000), isolation=-1)),
    lists("unknown partitions", listed((2, -1), (-1, -1), (2**31 - 1, 0))),
    lists("an unknown topic", list_offsets((0, -1), topic="nobody")),
    lists("an empty name", list_offsets((0, -1), topic="")),
    lists("a partition twice", listed((0, -1), (0, -2), (1, -1))),
    lists("no partitions", listed()),
    lists("no topics", Ask("ListOffsets", {"topics": []})),
    lists("null for the topics", Ask("ListOffsets", {"topics": None})),
    lists("null for a name", Ask("ListOffsets", {"topics": [{"name": None, "partitions": []}]})),
    lists("the epoch", listed(at(0, -1, 0), at(1, 1_000, 0))),
    lists("old and future leader epochs", listed(at(0, -1, -2), at(1, -1, 1)), listed(at(0, 1_000, 5))),
    lists("a consumer for debugging", listed((0, -1), replica=-2)),
    lists("another broker", listed((0, -1), replica=7)),
    lists("invalid timeouts", listed((0, -1), timeout_ms=0), listed((0, 1_000), timeout_ms=-1)),
    lists(
        "two topics",
        Topic("filled", 3),
        Ask(
            "ListOffsets",
            {
                "topics": [
                    on_topic(name, partitions=[{"partition_index": 0, "timestamp": -1}]) for name in ("timed", "filled")
                ]
            },
        ),
    ),
]
