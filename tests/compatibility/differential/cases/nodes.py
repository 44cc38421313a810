"""Requests about a node: the quorum, features, log directories and reassignments."""

from tests.compatibility.differential.cases.logs import produce
from tests.compatibility.differential.script import NOBODYS_ID, ONCE, Ask, Batch, Case, Topic, on_topic

ZERO = "00000000-0000-0000-0000-000000000000"
PLACED = Topic("placed", 2)


def quorum(*partitions, topic="__cluster_metadata"):
    """A DescribeQuorum request for partitions of a topic."""
    return Ask(
        "DescribeQuorum",
        {"topics": [{"topic_name": topic, "partitions": [{"partition_index": one} for one in partitions]}]},
    )


def features(*updates, validate_only=True, timeout_ms=10_000):
    """An UpdateFeatures request with levels: (name, level, upgrade type)."""
    told = [
        {"feature": name, "max_version_level": level, "upgrade_type": kind, "allow_downgrade": kind != 1}
        for name, level, kind in updates
    ]
    return Ask("UpdateFeatures", {"feature_updates": told, "validate_only": validate_only, "timeout_ms": timeout_ms})


def log_dirs(*partitions, topic="placed"):
    """A DescribeLogDirs request for partitions of a topic."""
    return Ask("DescribeLogDirs", {"topics": [on_topic(topic, partitions=list(partitions))]})


def move(path, *partitions, topic="placed"):
    """An AlterReplicaLogDirs request."""
    return Ask(
        "AlterReplicaLogDirs", {"dirs": [{"path": path, "topics": [on_topic(topic, partitions=list(partitions))]}]}
    )


def reassign(*partitions, topic="placed", timeout_ms=10_000):
    """An AlterPartitionReassignments request for partitions of a topic: (index, brokers), or None to cancel."""
    told = [{"partition_index": index, "replicas": brokers} for index, brokers in partitions]
    return Ask(
        "AlterPartitionReassignments", {"topics": [{"name": topic, "partitions": told}], "timeout_ms": timeout_ms}
    )


def reassigned(*partitions, topic="placed"):
    """A ListPartitionReassignments request for partitions of a topic."""
    return Ask("ListPartitionReassignments", {"topics": [{"name": topic, "partition_indexes": list(partitions)}]})


def voter_change(api, **fields):
    """An AddRaftVoter or RemoveRaftVoter request for node 7."""
    return Ask(api, {"cluster_id": None, "voter_id": 7, "voter_directory_id": NOBODYS_ID, **fields})


VOTER_LISTENERS = [{"name": "CONTROLLER", "host": "localhost", "port": 1}]
CASES = [
    Case("DescribeQuorum", "the quorum", quorum(0)),
    Case(
        "DescribeQuorum",
        "topics without a quorum",
        quorum(1),
        quorum(0, topic="nobody"),
        quorum(),
        Ask("DescribeQuorum", {"topics": []}),
    ),
    Case(
        "UnregisterBroker",
        "unknown brokers",
        Ask("UnregisterBroker", {"broker_id": 7}),
        Ask("UnregisterBroker", {"broker_id": -1}),
    ),
    Case(
        "UnregisterController",
        "unknown and active controllers",
        *(Ask("UnregisterController", {"controller_id": it}) for it in (7, -1, 1)),
    ),
    Case(
        "AddRaftVoter",
        "rejected requests",
        voter_change("AddRaftVoter", listeners=VOTER_LISTENERS),
        voter_change("AddRaftVoter"),
        voter_change("AddRaftVoter", listeners=VOTER_LISTENERS, voter_directory_id=ZERO),
        voter_change("AddRaftVoter", cluster_id="other"),
    ),
    Case(
        "RemoveRaftVoter",
        "rejected requests",
        voter_change("RemoveRaftVoter"),
        voter_change("RemoveRaftVoter", voter_directory_id=ZERO),
        voter_change("RemoveRaftVoter", cluster_id="other"),
    ),
    Case(
        "UpdateFeatures",
        "rejected requests",
        features(("no.such", 1, 1)),
        features(("metadata.version", 0, 1)),
        features(("metadata.version", 999, 1)),
        features(("metadata.version", 7, 1)),
        features(("metadata.version", 7, 2)),
        features(("group.version", 99, 1)),
        features(("group.version", -1, 1)),
        features(("group.version", 1, 9)),
        features(("", 1, 1)),
        versions=range(1, 99),
    ),
    Case(
        "UpdateFeatures",
        "a feature twice",
        features(("group.version", 1, 1), ("group.version", 0, 2)),
        versions=range(1, 99),
    ),
    Case("UpdateFeatures", "nothing", features(), versions=range(1, 99)),
    Case("UpdateFeatures", "no time", features(("group.version", 1, 1), timeout_ms=0), versions=range(1, 99)),
    Case(
        "DescribeLogDirs", "partitions", PLACED, produce((0, Batch("a")), topic="placed"), log_dirs(0, 1), versions=ONCE
    ),
    Case("DescribeLogDirs", "some partitions", PLACED, log_dirs(0, 1), log_dirs(1, 9)),
    Case("DescribeLogDirs", "an unknown topic", log_dirs(0, topic="nobody")),
    Case("DescribeLogDirs", "no topics", Ask("DescribeLogDirs", {"topics": []})),
    Case("DescribeLogDirs", "no partitions", PLACED, log_dirs()),
    Case(
        "AlterReplicaLogDirs", "unknown directories", PLACED, move("/nowhere", 0, 1), move("", 0), move("relative", 0)
    ),
    Case("AlterReplicaLogDirs", "nothing", Ask("AlterReplicaLogDirs", {"dirs": []}), PLACED, move("/nowhere")),
    Case("AlterPartitionReassignments", "the current brokers", PLACED, reassign((0, [1])), reassigned(0)),
    Case(
        "AlterPartitionReassignments",
        "unknown brokers",
        PLACED,
        reassign((0, [2]), (1, [1, 2])),
        reassign((0, [])),
        reassign((0, [1, 1])),
        reassign((0, [-1])),
    ),
    Case("AlterPartitionReassignments", "nothing to cancel", PLACED, reassign((0, None))),
    Case(
        "AlterPartitionReassignments",
        "unknown partitions",
        PLACED,
        reassign((2, [1]), (-1, [1])),
        reassign((0, [1]), topic="nobody"),
    ),
    Case("AlterPartitionReassignments", "no time", PLACED, reassign((0, [1]), timeout_ms=0)),
    Case("AlterPartitionReassignments", "nothing", Ask("AlterPartitionReassignments", {"topics": []})),
    Case(
        "ListPartitionReassignments",
        "none",
        PLACED,
        reassigned(0, 1),
        Ask("ListPartitionReassignments", {"topics": None}),
        reassigned(),
    ),
    Case("ListPartitionReassignments", "unknown topics and partitions", reassigned(0, topic="nobody"), reassigned(9)),
]
