"""The members and the offsets of share groups (KIP-932)."""

from tests.compatibility.differential.cases import consumer_groups, members
from tests.compatibility.differential.script import ONCE, Ask, Batch, Case, NoTopic, Topic, on_topic

HEARTBEAT, DESCRIBE = "ShareGroupHeartbeat", "ShareGroupDescribe"
OFFSETS, ALTER, DELETE = (f"{verb}ShareGroupOffsets" for verb in ("Describe", "Alter", "Delete"))
# Both brokers must choose the same member for a partition, so several members share a single partition.
SINGLE, DOUBLE = Topic("single"), Topic("double", 2)
GROWTH = Ask("CreatePartitions", {"topics": [{"name": "t@", "count": 2, "assignments": None}], "timeout_ms": 10_000})
DELETION = Ask("DeleteGroups", {"groups_names": ["g@"]})


def heartbeat(member, epoch, *topics, until=None, **more):
    """Without topics, the subscription stays the same."""
    fields = {
        "group_id": "g@",
        "member_id": member,
        "member_epoch": epoch,
        "subscribed_topic_names": list(topics) or None,
    }
    return Ask(HEARTBEAT, {**fields, **more}, until=until and {"member_epoch": until})


def reading(topic):
    """Member a gets all partitions of a topic, in epoch 3."""
    # Apache Kafka's coordinator learns of a topic after its leader, which would cost an epoch. It knows the topic before the next one has a leader.
    return topic, Topic("next@"), heartbeat("a", 0, topic.name), heartbeat("a", 2, until=3)


def describe(*groups, **more):
    return Ask(DESCRIBE, {"group_ids": list(groups or ["g@"]), **more})


def offsets(topics=None, group="g@", until=None):
    """`topics` is {name: partitions}, or None for all partitions."""
    named = (
        None if topics is None else [{"topic_name": name, "partitions": numbers} for name, numbers in topics.items()]
    )
    return Ask(OFFSETS, {"groups": [{"group_id": group, "topics": named}]}, until=until)


def alter(topics, group="g@"):
    """`topics` is {name: {partition: start offset}}."""
    named = [
        {
            "topic_name": name,
            "partitions": [{"partition_index": number, "start_offset": offset} for number, offset in starts.items()],
        }
        for name, starts in topics.items()
    ]
    return Ask(ALTER, {"group_id": group, "topics": named})


def delete(*topics, group="g@"):
    return Ask(DELETE, {"group_id": group, "topics": [{"topic_name": name} for name in topics]})


def altered(topic, offset):
    """Apache Kafka lists an altered partition a moment after its response."""
    return offsets(until={"groups.0.topics.0.topic_name": topic, "groups.0.topics.0.partitions.0.start_offset": offset})


OF_OTHER_KINDS = (
    members.join(),
    members.sync("a", 3),
    members.heartbeat("a", 3),
    members.leave("a"),
    members.describe(),
    consumer_groups.join("z"),
    consumer_groups.heartbeat("a", -1),
    consumer_groups.describe(),
    members.commit((0, 1), topic="single"),
    members.commit((0, 1), topic="single", member="a", generation=3),
    members.offsets(0, topic="single"),
    Ask("OffsetDelete", {"group_id": "g@", "topics": [on_topic("single", partitions=[{"partition_index": 0}])]}),
)
OF_SHARE_GROUPS = (
    heartbeat("a", 0, "single"),
    heartbeat("a", 1),
    heartbeat("a", -1),
    describe(),
    offsets(),
    offsets({"single": [0]}),
    alter({"single": {0: 1}}),
    delete("single"),
)

CASES = [
    Case(
        HEARTBEAT,
        "invalid requests",
        heartbeat("", 0, "t"),
        heartbeat(" ", 0, "t"),
        heartbeat("m" * 37, 0, "t"),
        heartbeat("a", 0, "t", group_id=" "),
        heartbeat("a", 0, "t", rack_id=""),
        heartbeat("a", 0),
        heartbeat("a", 0, subscribed_topic_names=[]),
        heartbeat("a", -2),
        describe(),
    ),
    Case(
        HEARTBEAT,
        "unknown groups and members",
        heartbeat("a", 1),
        heartbeat("a", -1),
        heartbeat("a", 0, "missing"),
        heartbeat("b", 2),
        heartbeat("b", -1),
    ),
    Case(
        (HEARTBEAT, DESCRIBE),
        "two members share a partition",
        *reading(SINGLE),
        heartbeat("a", 3),
        heartbeat("b", 0, "single", rack_id="r"),
        describe(include_authorized_operations=True),
        heartbeat("a", 3),
        heartbeat("a", 4, "single"),
        DELETION,
        heartbeat("a", -1),
        describe(),
        heartbeat("b", 4),
        heartbeat("b", -1),
        describe(),
        heartbeat("a", 0, "single"),
    ),
    Case(
        HEARTBEAT,
        "other epochs",
        *reading(DOUBLE),
        heartbeat("a", 1),
        heartbeat("a", 4),
        heartbeat("a", 2, "double"),
        heartbeat("a", 0, "double"),
    ),
    Case(HEARTBEAT, "a repeated heartbeat", *reading(DOUBLE), heartbeat("a", 2)),
    Case(
        HEARTBEAT,
        "changed subscriptions",
        DOUBLE,
        *reading(SINGLE),
        heartbeat("a", 3, "double", "missing"),
        heartbeat("a", 4, until=5),
        heartbeat("a", 5, subscribed_topic_names=[]),
        describe(),
        heartbeat("a", 6, "single"),
        offsets(),
    ),
    Case(
        HEARTBEAT,
        "a topic grows and is deleted",
        *reading(Topic()),
        GROWTH,
        heartbeat("a", 3, "t@", until=4),
        heartbeat("a", 4, until=5),
        offsets(),
        NoTopic(),
        heartbeat("a", 5, until=6),
        offsets(),
        describe(),
    ),
    Case(DESCRIBE, "other groups", *members.stable(), describe("g@", "nothing", "")),
    Case(HEARTBEAT, "requests of other kinds", *reading(SINGLE), *OF_OTHER_KINDS, heartbeat("a", -1), *OF_OTHER_KINDS),
    Case(
        HEARTBEAT,
        "empty groups of other kinds",
        SINGLE,
        members.commit((0, 1), topic="single"),
        *OF_SHARE_GROUPS,
        consumer_groups.TOPIC,
        consumer_groups.join("z"),
        consumer_groups.heartbeat("z", -1),
        *OF_SHARE_GROUPS,
    ),
    Case(
        OFFSETS,
        "known and unknown partitions",
        SINGLE,
        *reading(DOUBLE),
        offsets(),
        offsets({}),
        offsets(group="nothing"),
        offsets(group=""),
        offsets({"double": [1], "single": [0], "missing": [0]}),
        offsets({"single": [0]}, group="nothing"),
    ),
    Case(
        (ALTER, OFFSETS),
        "the lag after a reset",
        Topic(),
        Ask(
            "Produce",
            {
                "acks": -1,
                "timeout_ms": 10_000,
                "topic_data": [on_topic("t@", partition_data=[{"records": Batch(*"abcde")}])],
            },
        ),
        alter({"t@": {0: 2}}),
        offsets({"t@": [0]}),
        alter({"t@": {0: 9}}),
        offsets({"t@": [0]}),
        alter({"t@": {0: -1}}),
        offsets({"t@": [0]}),
    ),
    Case(
        ALTER,
        "a new group",
        DOUBLE,
        alter({}),
        alter({"missing": {0: 1}}),
        describe(),
        alter({"double": {0: 0}}, group=""),
        alter({"double": {0: 0, 2: 0}, "missing": {0: 1}}),
        altered("double", 0),
        describe(),
        heartbeat("a", 0, "double"),
        heartbeat("a", 2, until=3),
        offsets(),
        alter({"double": {0: 0}}),
    ),
    Case(
        DELETE,
        "topics with and without state",
        SINGLE,
        delete("single"),
        delete("single", group=""),
        *reading(DOUBLE),
        delete("double"),
        heartbeat("a", -1),
        delete(),
        delete("double", "single", "missing"),
        offsets(),
        offsets({"double": [0]}),
        delete("double"),
        describe(),
    ),
    Case(
        "DeleteGroups",
        "a share group",
        SINGLE,
        alter({"single": {0: 0}}),
        altered("single", 0),
        DELETION,
        describe(),
        offsets({"single": [0]}),
        DELETION,
        *members.stable(),
        versions=ONCE,
    ),
]
