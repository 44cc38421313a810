"""The permitted differences between responses of Apache Kafka and Yeoul, with the sentences that docs/reference/reports/apis.md shows."""

import re

from tests.compatibility.differential.compare import Allowed
from tests.harness.schema import sentences

ANY = ".*"


def says_more(kafka, yeoul):
    """Returns whether only Yeoul has a message."""
    return kafka is None and isinstance(yeoul, str)


def in_our_words(kafka, yeoul):
    """Returns whether Yeoul's message is the general one for an error code."""
    return isinstance(kafka, str) and yeoul in sentences()


def only_in_yeoul(kafka, yeoul):
    """Returns whether this is a setting that only Yeoul has."""
    return kafka == "absent" and yeoul["name"].startswith("yeoul.")


def is_share_default(kafka, yeoul):
    """Returns whether this is a setting of share groups with a safer default."""
    name = (yeoul if kafka == "absent" else kafka)["name"]
    return name.endswith(
        (".auto.offset.reset", ".isolation.level", "share.delivery.count.limit", ".copy.record.enable")
    )


def at_another_moment(kafka, yeoul):
    """Returns whether only the range of permitted timestamps differs."""
    bounds = re.compile(r"\[-?\d+, -?\d+\]")
    return isinstance(kafka, str) and isinstance(yeoul, str) and bounds.sub("", kafka) == bounds.sub("", yeoul)


MEANT = [
    Allowed(
        ANY,
        ANY,
        r"(.*\.)?error_message",
        "Yeoul adds an error message where Apache Kafka returns only an error code",
        says_more,
    ),
    Allowed(ANY, ANY, r"(.*\.)?error_message", "The general message for an error code has other words", in_our_words),
    Allowed(
        "(Add|Remove)RaftVoter",
        ANY,
        "error_message",
        "The reason for a rejected change of the voters has other words, with advice",
    ),
    Allowed(
        "Produce",
        "times too far .*",
        r".*batch_index_error_message",
        "The error message for an invalid timestamp contains the permitted range, which depends on the current time",
        at_another_moment,
    ),
    Allowed(
        "Produce",
        ANY,
        r".*error_message",
        "The message for a partition outside of the transaction has other words",
        lambda kafka, yeoul: all("transaction" in (message or "") for message in (kafka, yeoul)),
    ),
    Allowed(
        "Produce",
        "first attempts behind gaps",
        r".*partition_responses.*",
        "A batch behind a gap in its producer's sequence gets `NOT_LEADER_OR_FOLLOWER`, and only its repetition gets Kafka's answer. Also, "
        "old timestamps alone do not let a producer expire, and snapshots and compaction keep five of its batches. "
        "After a leader change, an older retry gets its offset, `DUPLICATE_SEQUENCE_NUMBER` or `REQUEST_TIMED_OUT`. "
        "See [the reasons](../../internals/decisions/transactions.md#idempotent-producers)",
    ),
    Allowed(
        "Produce",
        "two transactional producers",
        r".*error_message",
        "If a request contains transactional batches of two producers, Yeoul returns the error code without a message",
    ),
    Allowed(
        "Produce",
        "offsets with gaps",
        ".*",
        "If the offsets of a compressed batch have gaps, Yeoul names the invalid record. Apache Kafka returns `UNKNOWN_SERVER_ERROR`",
    ),
    Allowed(
        "Produce",
        "offsets with gaps without compression",
        ".*",
        "If the offsets of an uncompressed batch have gaps, Yeoul rejects the batch. Apache Kafka accepts it and changes the offsets",
    ),
    Allowed(
        "DescribeConfigs",
        "invalid types",
        r".*error_message",
        "The error message for an unknown resource type contains the type",
    ),
    Allowed(
        "CreateTopics|DescribeConfigs",
        ANY,
        r".*\.configs\.\*",
        "The response also contains the settings `yeoul.*`. "
        "If a broker's [disk ignores case](../platforms.md#file-systems-that-ignore-case), Yeoul rejects `Orders` beside `orders`",
        only_in_yeoul,
    ),
    Allowed(
        "DescribeConfigs",
        "the broker|groups",
        r".*\.configs\.\*",
        "A share group has [other defaults](../../how-to/develop/share-groups.md#behave-like-kafka), so that it loses no job",
        is_share_default,
    ),
    Allowed(
        "Metadata",
        "a topic that is created|versions that always create topics|an internal topic",
        r"topics\..*",
        "Yeoul creates a missing topic before it responds, so the client does not need to retry",
    ),
    Allowed(
        "Produce|Fetch",
        "a partition twice",
        ".*",
        "If a request contains a partition twice, Yeoul processes both entries. Apache Kafka ignores all but the last",
    ),
    Allowed(
        "Produce",
        "a topic twice",
        r"responses\.\*",
        "If a request contains a topic twice, the response does too. Apache Kafka combines the entries",
    ),
    Allowed(
        "Fetch|ListOffsets",
        "an invalid isolation level",
        ".*",
        "Yeoul treats an unknown isolation level as `read_uncommitted`. Apache Kafka returns `UNKNOWN_SERVER_ERROR`",
    ),
    Allowed(
        "Fetch",
        "a topic that is created again during a session",
        ".*",
        "If a topic is deleted and created again during a fetch session, Yeoul reports the old topic ID as unknown. Apache Kafka still knows "
        "the name",
    ),
    Allowed(
        "CreatePartitions",
        "a topic of coordinators",
        ".*",
        "Yeoul rejects new partitions for the topics of coordinators. Apache Kafka adds them, and most groups lose their offsets at its next "
        "start",
    ),
    Allowed(
        "DescribeTopicPartitions",
        "unknown topics",
        ".*",
        "Yeoul returns an error for each invalid topic name. One invalid name makes Apache Kafka fail the whole request",
    ),
    Allowed(
        "IncrementalAlterConfigs",
        "rejected requests",
        r".*error_code",
        "For an unknown operation, Yeoul returns `INVALID_REQUEST`. Apache Kafka returns `UNKNOWN_SERVER_ERROR`",
    ),
    Allowed(
        "AlterUserScramCredentials",
        "an empty salted password",
        r".*error_code",
        "For an empty salted password, Yeoul returns `UNACCEPTABLE_CREDENTIAL`. Apache Kafka returns `UNKNOWN_SERVER_ERROR`",
    ),
    Allowed(
        "ConsumerGroupHeartbeat",
        ANY,
        "heartbeat_interval_ms",
        "While a group or a member reconciles, Yeoul returns a shorter heartbeat interval",
        lambda kafka, yeoul: 250 <= yeoul < kafka,
    ),
    Allowed(
        "StreamsGroupHeartbeat",
        ANY,
        "heartbeat_interval_ms",
        "While a group reconciles or waits for its internal topics, Yeoul returns a shorter heartbeat interval",
        lambda kafka, yeoul: 250 <= yeoul < kafka,
    ),
    Allowed(
        "StreamsGroupHeartbeat",
        "a lost response",
        "(active|standby|warmup)_tasks",
        "If a member reports an old epoch or other tasks than it was assigned, Yeoul sends the assignment again",
        lambda kafka, _: kafka is None,
    ),
    Allowed(
        "StreamsGroupHeartbeat",
        "malformed topologies",
        "error_(code|message)",
        "For a malformed topology, Yeoul returns `STREAMS_INVALID_TOPOLOGY`. Apache Kafka returns `UNKNOWN_SERVER_ERROR`",
    ),
    Allowed(
        "ShareGroupHeartbeat",
        ANY,
        "heartbeat_interval_ms",
        "Until a share group has assigned all partitions, Yeoul returns a shorter heartbeat interval",
        lambda kafka, yeoul: 0 < yeoul < kafka,
    ),
    Allowed(
        "ShareGroupHeartbeat",
        "a repeated heartbeat",
        "assignment",
        "If a heartbeat has the previous member epoch, Yeoul repeats the assignment, because the member has missed it",
    ),
    Allowed(
        "ShareFetch",
        "an exact number of records",
        "error_code",
        "For an unknown acquire mode, Yeoul returns `INVALID_REQUEST`. Apache Kafka returns `UNKNOWN_SERVER_ERROR`",
        lambda kafka, yeoul: (kafka, yeoul) == ("UNKNOWN_SERVER_ERROR", "INVALID_REQUEST"),
    ),
    Allowed(
        "ShareFetch",
        "deleted records",
        r".*records\.\*",
        "If the next records of a share group are deleted, Yeoul delivers the following ones at once. Apache Kafka first returns none",
        lambda kafka, yeoul: kafka == "absent",
    ),
    Allowed(
        "ShareFetch",
        "committed records",
        r".*\.(records\.\*|acquired_records\.\d+\.last_offset)",
        "Yeoul delivers no transaction marker to a share group. In Apache Kafka, a member must acknowledge it as a gap",
        lambda kafka, yeoul: yeoul == "absent" or (isinstance(kafka, int) and yeoul == kafka - 1),
    ),
    Allowed(
        "DescribeQuorum",
        ANY,
        r".*(leader_epoch|high_watermark|log_end_offset|_timestamp)",
        "Each metadata log has its own offsets, epochs and timestamps",
    ),
    Allowed(
        "OffsetForLeaderEpoch",
        "invalid epochs",
        ".*",
        "Yeoul treats leader epochs below -1 as unknown. Apache Kafka returns the end offset 0. "
        "For an epoch above its own, Yeoul returns `UNKNOWN_LEADER_EPOCH`, unless the client and the controller confirm its epoch",
    ),
    Allowed(
        "Fetch",
        "an unknown last fetched epoch",
        ".*error_code",
        "For a last fetched epoch above its own, Yeoul returns `UNKNOWN_LEADER_EPOCH`. Apache Kafka returns `OFFSET_OUT_OF_RANGE`",
    ),
    Allowed(
        "Fetch",
        "(negative bytes for|a negative byte limit).*",
        ".*",
        "Yeoul treats a negative byte limit as 0. Apache Kafka returns `UNKNOWN_SERVER_ERROR`",
    ),
    Allowed(
        "Fetch",
        "bytes for the first batch",
        r".*\.records\.\*",
        "Yeoul returns only complete batches. Apache Kafka can add the start of the next batch, which clients ignore",
    ),
]

# Differences that a missing feature causes. Remove an entry when Yeoul supports the feature.
MISSING = []
