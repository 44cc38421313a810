"""CreateTopics and DeleteTopics."""

from tests.compatibility.differential.cases.logs import fetch, produce, read, wanted
from tests.compatibility.differential.script import NOBODYS_ID, Answer, Ask, Batch, Case, NoTopic, Topic

ZERO = "00000000-0000-0000-0000-000000000000"
EXISTING = Topic("existing")


def create(*topics, validate_only=False, timeout_ms=10_000):
    """A CreateTopics request. The dicts contain the differences from a topic with one partition and one replica."""
    told = [{"num_partitions": 1, "replication_factor": 1, **one} for one in topics]
    return Ask("CreateTopics", {"topics": told, "timeout_ms": timeout_ms, "validate_only": validate_only})


def only_checked(title, *topics):
    """A case that creates nothing: the topics are invalid, or only validated."""
    return Case(
        "CreateTopics",
        title,
        EXISTING,
        create(*topics, validate_only=True),
        create(*(topic for topic in topics if refused(topic))),
    )


def refused(topic):
    """Whether the topic is invalid, so that the request can also be sent without validate_only."""
    return not topic["name"].startswith("good")


def assigned(*replicas, **more):
    """A topic with these replicas for its partitions."""
    told = [{"partition_index": at, "broker_ids": list(one)} for at, one in replicas]
    return {"num_partitions": -1, "replication_factor": -1, "assignments": told, **more}


def configured(**configs):
    """The settings of a topic, with underscores instead of dots."""
    return {"configs": [{"name": name.replace("_", "."), "value": value} for name, value in configs.items()]}


def delete(*names, ids=(), timeout_ms=10_000):
    """A DeleteTopics request for topics by name, and by id if the version supports it."""
    states = [{"name": name, "topic_id": ZERO} for name in names] + [{"name": None, "topic_id": one} for one in ids]
    return Ask("DeleteTopics", {"topics": states, "topic_names": list(names), "timeout_ms": timeout_ms})


CASES = [
    Case("CreateTopics", "a topic", create({"name": "t@"}), NoTopic()),
    Case(
        "CreateTopics",
        "the default counts",
        create({"name": "t@", "num_partitions": -1, "replication_factor": -1}),
        NoTopic(),
        versions=range(4, 99),
    ),
    Case(
        "CreateTopics",
        "the default counts in versions that do not support them",
        create({"name": "good", "num_partitions": -1, "replication_factor": -1}, validate_only=True),
        versions=range(2, 4),
    ),
    Case(
        "CreateTopics",
        "settings",
        create({"name": "t@", **configured(retention_ms="1000", cleanup_policy="compact")}),
        NoTopic(),
    ),
    Case("CreateTopics", "assignments", create({"name": "t@", **assigned((0, [1]), (1, [1]))}), NoTopic()),
    Case(
        "CreateTopics",
        "an existing topic",
        EXISTING,
        create({"name": "existing"}),
        create({"name": "existing"}, validate_only=True),
    ),
    Case(
        "CreateTopics",
        "valid and invalid topics",
        create({"name": "t@"}, {"name": "a b"}, {"name": "u@", "num_partitions": 0}),
        NoTopic(),
    ),
    Case("CreateTopics", "no topics", create()),
    Case("CreateTopics", "null for the topics", Ask("CreateTopics", {"topics": None})),
    Case("CreateTopics", "null for a name", create({"name": None})),
    Case(
        "CreateTopics",
        "timeouts of zero and less",
        create({"name": "a b"}, timeout_ms=0),
        create({"name": "a b"}, timeout_ms=-1),
    ),
    only_checked(
        "a valid topic that is only validated",
        {"name": "good"},
        {"name": "good2", "num_partitions": 5, **configured(retention_ms="5")},
    ),
    only_checked(
        "invalid names",
        {"name": ""},
        {"name": "."},
        {"name": ".."},
        {"name": "a b"},
        {"name": "a/b"},
        {"name": "x" * 250},
        {"name": "ü"},
    ),
    only_checked("a name with the maximum length", {"name": "good" + "x" * 245}),
    Case(
        "CreateTopics",
        "a name that collides",
        Topic("with.dots"),
        create({"name": "with_dots"}),
        create({"name": "with_dots"}, validate_only=True),
    ),
    only_checked("a topic twice", {"name": "twice"}, {"name": "twice", "num_partitions": 2}),
    only_checked("a topic twice and a valid one", {"name": "twice"}, {"name": "twice"}, {"name": "good"}),
    only_checked("an internal topic", {"name": "__consumer_offsets"}),
    only_checked(
        "invalid counts",
        {"name": "none", "num_partitions": 0},
        {"name": "negative", "num_partitions": -2},
        {"name": "least", "num_partitions": -(2**31)},
    ),
    only_checked("too many partitions", {"name": "many", "num_partitions": 10_001}),
    only_checked("far too many partitions", {"name": "most", "num_partitions": 2**31 - 1}),
    only_checked(
        "too many partitions in one request",
        {"name": "some", "num_partitions": 6_000},
        {"name": "others", "num_partitions": 6_000},
    ),
    only_checked(
        "invalid replication factors",
        {"name": "none", "replication_factor": 0},
        {"name": "two", "replication_factor": 2},
        {"name": "negative", "replication_factor": -2},
        {"name": "most", "replication_factor": 32767},
    ),
    only_checked(
        "assignments with counts",
        {"name": "counted", **assigned((0, [1]), num_partitions=1)},
        {"name": "factored", **assigned((0, [1]), replication_factor=1)},
    ),
    only_checked(
        "assignments to unknown brokers",
        {"name": "other", **assigned((0, [2]))},
        {"name": "both", **assigned((0, [1, 2]))},
        {"name": "negative", **assigned((0, [-1]))},
    ),
    only_checked(
        "assignments without some partitions",
        {"name": "second", **assigned((1, [1]))},
        {"name": "gap", **assigned((0, [1]), (2, [1]))},
        {"name": "below", **assigned((-1, [1]), (0, [1]))},
    ),
    only_checked("assignments without replicas", {"name": "nobody", **assigned((0, []))}),
    only_checked("a replica twice", {"name": "twice", **assigned((0, [1, 1]))}),
    only_checked("a partition twice", {"name": "twice", **assigned((0, [1]), (0, [1]))}),
    only_checked("assignments of different sizes", {"name": "uneven", **assigned((0, [1]), (1, [1, 2]))}),
    only_checked(
        "unknown settings",
        {"name": "unknown", **configured(no_such_thing="1")},
        {"name": "dotted", "configs": [{"name": "", "value": "1"}]},
    ),
    only_checked(
        "invalid values",
        *(
            {"name": f"bad{at}", **one}
            for at, one in enumerate(
                (
                    configured(retention_ms="soon"),
                    configured(retention_ms="-2"),
                    configured(cleanup_policy="burn"),
                    configured(cleanup_policy=""),
                    configured(max_message_bytes="-1"),
                    configured(compression_type="rar"),
                    configured(min_insync_replicas="0"),
                    configured(min_cleanable_dirty_ratio="1.5"),
                    configured(segment_bytes="13"),
                    configured(retention_ms=""),
                    configured(unclean_leader_election_enable="maybe"),
                    configured(message_timestamp_type="Yesterday"),
                    configured(segment_bytes="99999999999"),
                    configured(retention_ms=" 5"),
                )
            )
        ),
    ),
    only_checked(
        "null for a value",
        {"name": "null", **configured(retention_ms=None)},
        {"name": "nulls", **configured(no_such_thing=None)},
    ),
    only_checked(
        "a setting twice",
        {
            "name": "twofold",
            "configs": [{"name": "retention.ms", "value": "1"}, {"name": "retention.ms", "value": "2"}],
        },
    ),
    only_checked(
        "contradicting settings",
        {"name": "local", **configured(local_retention_ms="10", retention_ms="5")},
        {"name": "remote", **configured(remote_storage_enable="true")},
    ),
    Case(
        "DeleteTopics",
        "a topic",
        Topic(),
        delete("t@"),
        Ask(
            "Metadata",
            {"topics": [{"name": "t@"}], "allow_auto_topic_creation": False},
            until={"topics.0.error_code": 3},
        ),
    ),
    Case("DeleteTopics", "unknown topics", delete("nobody", "")),
    Case(
        "DeleteTopics",
        "a topic twice",
        Topic(),
        delete("t@", "t@"),
        Ask("Metadata", {"topics": [{"name": "t@"}]}, version=12),
    ),
    Case("DeleteTopics", "an unknown topic twice", delete("nobody", "nobody", "nobody")),
    Case("DeleteTopics", "invalid names", delete("a b", "x" * 250)),
    Case("DeleteTopics", "no topics", delete()),
    Case("DeleteTopics", "null for the topics", Ask("DeleteTopics", {"topics": None, "topic_names": None})),
    Case("DeleteTopics", "timeouts of zero and less", delete("nobody", timeout_ms=0), delete("nobody", timeout_ms=-1)),
    Case("DeleteTopics", "ids", Topic(), delete(ids=[NOBODYS_ID, "$t@.id"]), versions=range(6, 99)),
    Case("DeleteTopics", "an id twice", Topic(), delete(ids=["$t@.id", "$t@.id"]), versions=range(6, 99)),
    Case("DeleteTopics", "a topic by id and by name", Topic(), delete("t@", ids=["$t@.id"]), versions=range(6, 99)),
    Case(
        "DeleteTopics",
        "both id and name",
        Topic(),
        Ask("DeleteTopics", {"topics": [{"name": "t@", "topic_id": "$t@.id"}], "timeout_ms": 1000}),
        versions=range(6, 99),
    ),
    Case(
        "DeleteTopics",
        "neither id nor name",
        Ask("DeleteTopics", {"topics": [{"name": None, "topic_id": ZERO}], "timeout_ms": 1000}),
        versions=range(6, 99),
    ),
    Case(
        "Fetch",
        "a topic that is deleted under a consumer",
        Topic(),
        produce((0, Batch("a"))),
        read(),
        Ask(
            "Fetch",
            {
                "max_wait_ms": 10_000,
                "min_bytes": 1,
                "max_bytes": 1000,
                "session_epoch": -1,
                "topics": [{"topic": "t@", "topic_id": "$t@.id", "partitions": [wanted(0, 1)]}],
            },
            on="b",
            later=True,
        ),
        delete("t@"),
        Answer("b"),
        Ask(
            "Metadata",
            {"topics": [{"name": "t@"}], "allow_auto_topic_creation": False},
            until={"topics.0.error_code": 3},
        ),
        read(),
        versions=range(4, 99, 4),
    ),
    Case(
        "Fetch",
        "a topic that is created again during a session",
        Topic(),
        fetch(wanted(), session=(0, 0), save={"session": "session_id"}),
        NoTopic(),
        Topic(),
        fetch(session=("$session", 1)),
        versions=range(7, 99, 5),
    ),
]
