"""CreatePartitions, ElectLeaders, DescribeTopicPartitions, DescribeProducers and OffsetForLeaderEpoch."""

from tests.compatibility.differential.cases.logs import produce
from tests.compatibility.differential.cases.produce import IDEMPOTENT
from tests.compatibility.differential.script import ONCE, Ask, Batch, Case, NoTopic, Topic

WIDE = Topic("wide", 3)
PAGED = (Topic("paged-a", 2), Topic("paged-b", 3))
WRITTEN = Topic("written", 2)


def create_partitions(*topics, validate_only=False, timeout_ms=10_000):
    """A CreatePartitions request: topics with their new partition count, optionally with the replicas of the new partitions."""
    told = [
        {
            "name": one[0],
            "count": one[1],
            "assignments": [{"broker_ids": each} for each in one[2]] if len(one) > 2 else None,
        }
        for one in topics
    ]
    return Ask("CreatePartitions", {"topics": told, "timeout_ms": timeout_ms, "validate_only": validate_only})


def refused(title, *topics):
    """A case that is rejected, both with validate_only and without."""
    return Case(
        "CreatePartitions", title, WIDE, create_partitions(*topics, validate_only=True), create_partitions(*topics)
    )


def elect(*partitions, topic="wide", kind=0, timeout_ms=10_000):
    """An ElectLeaders request for partitions of one topic."""
    told = [{"topic": topic, "partitions": list(partitions)}]
    return Ask("ElectLeaders", {"election_type": kind, "topic_partitions": told, "timeout_ms": timeout_ms})


def described(*names, limit=2_000, cursor=None):
    """A DescribeTopicPartitions request."""
    at = cursor and {"topic_name": cursor[0], "partition_index": cursor[1]}
    return Ask(
        "DescribeTopicPartitions",
        {"topics": [{"name": one} for one in names], "response_partition_limit": limit, "cursor": at},
    )


def producers(*partitions, topic="written"):
    """A DescribeProducers request for partitions of one topic."""
    return Ask("DescribeProducers", {"topics": [{"name": topic, "partition_indexes": list(partitions)}]})


def epochs(*partitions, topic="written", replica=-2):
    """An OffsetForLeaderEpoch request: (index, current leader epoch of the client, requested epoch)."""
    told = [{"partition": one[0], "current_leader_epoch": one[1], "leader_epoch": one[2]} for one in partitions]
    return Ask("OffsetForLeaderEpoch", {"replica_id": replica, "topics": [{"topic": topic, "partitions": told}]})


CASES = [
    Case(
        "CreatePartitions",
        "more partitions",
        Topic("t@", 1),
        create_partitions(("t@", 3)),
        Ask(
            "Metadata",
            {"topics": [{"name": "t@"}], "allow_auto_topic_creation": False},
            until={"topics.0.partitions.2.error_code": 0},
        ),
        NoTopic(),
    ),
    Case("CreatePartitions", "only checked", WIDE, create_partitions(("wide", 5), validate_only=True)),
    Case("CreatePartitions", "assignments", Topic("t@", 1), create_partitions(("t@", 3, [[1], [1]])), NoTopic()),
    Case(
        "CreatePartitions", "a topic of coordinators", create_partitions(("__consumer_offsets", 5), validate_only=True)
    ),
    refused("the current count, and a lower one", ("wide", 3), ("with.dots", 0)),
    refused("invalid counts", ("wide", 0)),
    refused("a negative count", ("wide", -1)),
    refused("far too many", ("wide", 2**31 - 1)),
    refused("too many partitions together", ("wide", 6_000), ("with.dots", 6_000), ("nobody", 3)),
    refused("too many, and a topic twice", ("wide", 20_000), ("with.dots", 5), ("with.dots", 6)),
    refused("an unknown topic, and invalid names", ("nobody", 3), ("", 3), ("a b", 3)),
    refused("a duplicate topic", ("wide", 5), ("wide", 6)),
    refused("assignments for another number of partitions", ("wide", 5, [[1]])),
    refused("no assignments", ("wide", 5, [])),
    refused("assignments to unknown brokers", ("wide", 4, [[2]])),
    refused("assignments to several brokers", ("wide", 4, [[1, 2]])),
    refused("a broker twice", ("wide", 4, [[1, 1]])),
    refused("assignments without brokers", ("wide", 4, [[]])),
    Case("CreatePartitions", "no topics", create_partitions()),
    Case("CreatePartitions", "null for the topics", Ask("CreatePartitions", {"topics": None})),
    Case(
        "CreatePartitions",
        "timeouts of zero and less",
        WIDE,
        create_partitions(("wide", 1), timeout_ms=0),
        create_partitions(("wide", 1), timeout_ms=-1),
    ),
    Case("ElectLeaders", "preferred leaders", WIDE, elect(0, 2)),
    Case("ElectLeaders", "an unclean election", WIDE, elect(0, 2, kind=1), versions=range(1, 99)),
    Case("ElectLeaders", "an invalid type", WIDE, elect(0, kind=2), elect(0, kind=-1), versions=range(1, 99)),
    Case("ElectLeaders", "unknown partitions", WIDE, elect(3, -1, 0), elect(0, topic="nobody"), elect(0, topic="")),
    Case("ElectLeaders", "a partition twice", WIDE, elect(0, 0)),
    Case("ElectLeaders", "no topics", Ask("ElectLeaders", {"topic_partitions": [], "timeout_ms": 1000})),
    Case("ElectLeaders", "no partitions", WIDE, elect()),
    Case("ElectLeaders", "timeouts of zero and less", WIDE, elect(0, timeout_ms=0), elect(0, timeout_ms=-1)),
    Case("DescribeTopicPartitions", "topics", *PAGED, described("paged-b", "paged-a")),
    Case("DescribeTopicPartitions", "unknown topics", *PAGED, described("nobody", "paged-a", "", "a b")),
    Case("DescribeTopicPartitions", "a topic twice", *PAGED, described("paged-a", "paged-a")),
    Case(
        "DescribeTopicPartitions",
        "pages",
        *PAGED,
        described("paged-a", "paged-b", limit=1),
        described("paged-a", "paged-b", limit=3),
        described("paged-a", "paged-b", limit=2),
        described("paged-a", "paged-b", cursor=("paged-a", 1)),
        described("paged-a", "paged-b", limit=2, cursor=("paged-b", 0)),
        described("paged-a", "paged-b", limit=5),
    ),
    Case(
        "DescribeTopicPartitions",
        "invalid limits",
        *PAGED,
        described("paged-a", limit=0),
        described("paged-a", limit=-1),
        described("paged-a", limit=2**31 - 1),
    ),
    Case(
        "DescribeTopicPartitions",
        "cursors to unknown partitions",
        *PAGED,
        described("paged-a", "paged-b", cursor=("nobody", 0)),
        described("paged-a", "paged-b", cursor=("paged-a", 9)),
        described("paged-a", "paged-b", cursor=("paged-a", -1)),
        described("paged-a", "paged-b", cursor=("", 0)),
        described("paged-a", cursor=("zzz", 0)),
    ),
    Case("DescribeTopicPartitions", "an internal topic", described("__consumer_offsets")),
    Case("DescribeTopicPartitions", "null for the topics", Ask("DescribeTopicPartitions", {"topics": None})),
    Case(
        "DescribeProducers",
        "a producer",
        WRITTEN,
        IDEMPOTENT,
        produce((0, Batch("a", "b", producer=("$producer", 0, 0))), topic="written"),
        producers(0, 1),
        versions=ONCE,
    ),
    Case(
        "DescribeProducers",
        "unknown partitions",
        WRITTEN,
        producers(2, -1),
        producers(0, topic="nobody"),
        producers(0, topic=""),
    ),
    Case("DescribeProducers", "a partition twice", WRITTEN, producers(1, 1)),
    Case("DescribeProducers", "no topics", Ask("DescribeProducers", {"topics": []})),
    Case("DescribeProducers", "no partitions", WRITTEN, producers()),
    Case("OffsetForLeaderEpoch", "the current epoch", WRITTEN, epochs((0, -1, 0), (1, -1, 0), (0, 0, 0))),
    Case(
        "OffsetForLeaderEpoch",
        "invalid epochs",
        WRITTEN,
        epochs((0, -1, 1), (1, -1, -1)),
        epochs((0, -1, 2**31 - 1), (1, -1, -2)),
    ),
    Case("OffsetForLeaderEpoch", "old and future leader epochs", WRITTEN, epochs((0, -2, 0), (1, 1, 0))),
    Case(
        "OffsetForLeaderEpoch",
        "unknown partitions",
        WRITTEN,
        epochs((2, -1, 0), (-1, -1, 0)),
        epochs((0, -1, 0), topic="nobody"),
    ),
    Case("OffsetForLeaderEpoch", "a partition twice", WRITTEN, epochs((0, -1, 0), (0, -1, 0))),
    Case(
        "OffsetForLeaderEpoch", "another broker", WRITTEN, epochs((0, -1, 0), replica=7), epochs((0, -1, 0), replica=-1)
    ),
    Case("OffsetForLeaderEpoch", "no topics", Ask("OffsetForLeaderEpoch", {"topics": []})),
    Case("OffsetForLeaderEpoch", "no partitions", WRITTEN, epochs()),
]
