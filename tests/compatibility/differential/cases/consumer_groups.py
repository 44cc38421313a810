"""Consumer groups (KIP-848), also with classic members."""

from tests.compatibility.differential.cases import members
from tests.compatibility.differential.cases.members import commit, offsets_of
from tests.compatibility.differential.script import ONCE, Ask, Case, Topic, on_topic

HEARTBEAT, DESCRIBE = "ConsumerGroupHeartbeat", "ConsumerGroupDescribe"
TOPIC = Topic("shared", 4)
# The subscription of a classic consumer to that topic, and its assignment of all partitions.
CLASSIC = ({"name": "range", "metadata": b"\0\0\0\0\0\1\0\6shared\xff\xff\xff\xff"},)
ALL = b"\0\0\0\0\0\1\0\6shared\0\0\0\4" + b"".join(number.to_bytes(4) for number in range(4))
NO_USER_DATA = b"\xff\xff\xff\xff"


def heartbeat(member, epoch, owned=None, **more):
    """A heartbeat that confirms these partitions."""
    partitions = None if owned is None else [{"topic_id": "$shared.id", "partitions": owned}] if owned else []
    return Ask(
        HEARTBEAT,
        {"group_id": "g@", "member_id": member, "member_epoch": epoch, "topic_partitions": partitions, **more},
    )


def join(member, **more):
    """The first heartbeat of a member."""
    return heartbeat(
        member, 0, **{"owned": [], "rebalance_timeout_ms": 60_000, "subscribed_topic_names": ["shared"], **more}
    )


def describe(*groups, until=None, **more):
    """A ConsumerGroupDescribe request."""
    return Ask(DESCRIBE, {"group_ids": list(groups or ["g@"]), **more}, until=until)


def sync(kind="consumer", **more):
    return members.sync(protocol_type=kind, protocol_name="range", **more)


def classic(assignment=ALL + NO_USER_DATA, **more):
    """A stable classic group whose member has all partitions."""
    return *members.joined(**{"protocols": CLASSIC, **more}), sync(
        more.get("kind", "consumer"), assignments=[("$member", assignment)]
    )


def committed(member, epoch, *partitions):
    return commit(*[(partition, 1) for partition in partitions], topic="shared", member=member, generation=epoch)


def fetched(member, epoch):
    """Asks for the partition that the cases commit. Only Yeoul has offsets in the other partitions, which are empty."""
    topics = [on_topic("shared", partition_indexes=[0])]
    return offsets_of({"group_id": "g@", "member_id": member, "member_epoch": epoch, "topics": topics})


# Member a has given two partitions to member b, in epoch 3.
TWO = (
    TOPIC,
    join("a"),
    join("b"),
    heartbeat("a", 2),
    describe(),
    heartbeat("b", 3),
    heartbeat("a", 2, [0, 1]),
    heartbeat("b", 3),
)
INVALID_REGEXES = ["(", "[", "*", "a**", "a{2,1}", "a{1001}", "(?=a)", "a\\", r"\1", "[z-a]", r"\p{Nope}"]

CASES = [
    Case(
        HEARTBEAT,
        "invalid requests",
        join("a", group_id=" "),
        heartbeat("", 1),
        join("a", instance_id=""),
        join("a", rack_id=""),
        join("a", rebalance_timeout_ms=-1),
        join("a", owned=None),
        join("a", owned=[0]),
        join("a", subscribed_topic_names=None),
        heartbeat("a", -2),
        heartbeat("a", -3),
        join("a", server_assignor="nope"),
        describe(),
    ),
    Case(HEARTBEAT, "no member id", join(""), versions=range(1, 99)),
    Case(
        HEARTBEAT,
        "unknown groups and members",
        TOPIC,
        heartbeat("a", 1),
        heartbeat("a", -1),
        join("a"),
        heartbeat("b", 2),
        heartbeat("b", -1),
        heartbeat("a", 2, instance_id="i"),
    ),
    Case(
        (HEARTBEAT, DESCRIBE),
        "two members",
        *TWO,
        describe(include_authorized_operations=True),
        heartbeat("a", -1),
        describe(),
        heartbeat("b", 3),
        heartbeat("b", -1),
        describe(),
    ),
    Case(
        HEARTBEAT,
        "other epochs",
        *TWO,
        heartbeat("a", 2),
        heartbeat("a", 2, [2]),
        heartbeat("a", 4),
        heartbeat("a", 1, [0]),
        join("a"),
        versions=ONCE,
    ),
    Case(
        HEARTBEAT,
        "changed subscriptions",
        TOPIC,
        join("a", subscribed_topic_names=[], rack_id="r"),
        describe(),
        heartbeat("a", 1, subscribed_topic_names=["shared", "missing"]),
        heartbeat("a", 2, server_assignor="range"),
        heartbeat("a", 3, subscribed_topic_names=[]),
        describe(),
        heartbeat("a", 3, []),
        versions=ONCE,
    ),
    Case(
        HEARTBEAT,
        "a static member",
        TOPIC,
        join("a", instance_id="i"),
        join("b", instance_id="i"),
        heartbeat("b", 2, instance_id="i"),
        heartbeat("a", -2, instance_id="i"),
        describe(),
        join("b", instance_id="i"),
        describe(),
        members.leave(("", "i")),
        describe(),
        versions=ONCE,
    ),
    Case(
        HEARTBEAT,
        "a regular expression",
        TOPIC,
        join("a", subscribed_topic_names=None, subscribed_topic_regex=r"\Qsha\E.ed"),
        describe(until={"groups.0.group_epoch": 2}),
        heartbeat("a", 1),
        describe(),
        versions=ONCE,
    ),
    Case(
        HEARTBEAT,
        "invalid regular expressions",
        *[join("a", subscribed_topic_regex=regex) for regex in INVALID_REGEXES],
        describe(),
        versions=ONCE,
    ),
    Case(DESCRIBE, "other groups", *classic(), describe("g@", "nothing", ""), heartbeat("a", 1), heartbeat("a", -1)),
    Case("DescribeGroups", "a consumer group", TOPIC, join("a"), members.describe(), versions=range(5, 99)),
    Case(
        "OffsetCommit",
        "member epochs",
        *TWO,
        committed("a", 3, 0, 2),
        committed("a", 2, 0),
        committed("a", 2, 0, 2),
        committed("a", 1, 0),
        committed("a", 4, 0),
        committed("x", 3, 0),
        committed("", -1, 0),
        versions=range(8, 99),
    ),
    Case(
        "OffsetFetch",
        "member epochs",
        TOPIC,
        join("a"),
        committed("a", 2, 0),
        fetched("a", 2),
        fetched("a", 1),
        fetched("x", 2),
        fetched(None, -1),
        fetched("", -1),
        versions=range(9, 99),
    ),
    Case(
        "DeleteGroups",
        "a consumer group",
        TOPIC,
        join("a"),
        committed("a", 2, 0),
        *(
            steps := (
                Ask(
                    "OffsetDelete",
                    {"group_id": "g@", "topics": [on_topic("shared", partitions=[{"partition_index": 0}])]},
                ),
                Ask("DeleteGroups", {"groups_names": ["g@"]}),
                describe(),
            )
        ),
        heartbeat("a", -1),
        *steps,
        versions=ONCE,
    ),
    Case(
        HEARTBEAT,
        "a classic group converts and converts back",
        TOPIC,
        *classic(),
        join("z", server_assignor="range"),
        describe(),
        members.heartbeat(),
        committed("$member", "$generation", 0),
        members.join("$member", protocols=CLASSIC, save={"generation": "generation_id"}),
        sync(),
        members.heartbeat(),
        members.heartbeat(generation=1),
        members.heartbeat("z", 2),
        heartbeat("z", 2),
        describe(),
        heartbeat("z", -1),
        members.heartbeat(),
        members.describe(),
        versions=ONCE,
    ),
    Case(
        HEARTBEAT,
        "classic groups that cannot convert",
        TOPIC,
        *classic(ALL + b"\0\0\0\1x"),
        join("a"),
        members.leave("$member"),
        *classic(kind="connect"),
        join("a"),
        members.leave("$member"),
        *classic(b"all"),
        join("a"),
        versions=ONCE,
    ),
    Case(
        HEARTBEAT,
        "empty groups change their type",
        TOPIC,
        committed("", -1, 0),
        join("a"),
        heartbeat("a", -1),
        committed("", -1, 1),
        *classic(),
        describe(),
        fetched(None, -1),
        versions=ONCE,
    ),
    Case(
        "JoinGroup",
        "a consumer group",
        TOPIC,
        join("z"),
        members.join(kind="connect"),
        members.join(protocols=()),
        versions=ONCE,
    ),
]
