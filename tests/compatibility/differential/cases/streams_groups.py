"""Streams groups (KIP-1071)."""

from tests.compatibility.differential.cases import members, transactions
from tests.compatibility.differential.cases.members import commit, offsets_of
from tests.compatibility.differential.script import ONCE, Ask, Case, Topic, on_topic
from tests.harness.streams_messages import DESCRIBE, HEARTBEAT, joining, owning, subtopology

# The cases share these topics. The internal topics exist, so the first member gets its tasks at once.
TOPICS = (Topic("lines", 2), Topic("words", 2), Topic("counts", 2), Topic("wide", 3))
COUNTS = {"name": "counts", "replication_factor": 1, "topic_configs": [{"key": "cleanup.policy", "value": "compact"}]}
WORD_COUNT = (
    subtopology("0", ["lines"], sinks=["words"]),
    subtopology("1", repartitioned=["words"], changelogs=[COUNTS]),
)
ALL, FIRST = {"0": [0, 1], "1": [0, 1]}, {"0": [0], "1": [0]}


def heartbeat(member, epoch, until=None, **more):
    return Ask(HEARTBEAT, {"group_id": "g@", "member_id": member, "member_epoch": epoch, **more}, until=until)


def join(member, *subtopologies, topology_epoch=0, **more):
    return Ask(HEARTBEAT, {**joining("g@", member, subtopologies or WORD_COUNT, topology_epoch), **more})


def alone(name, *subtopologies):
    """The first member of another group."""
    return join("a", *subtopologies, group_id=f"{name}@")


def describe(*groups, until=None, **more):
    return Ask(DESCRIBE, {"group_ids": list(groups or ["g@"]), **more}, until=until)


def configured(**settings):
    """Sets settings of the group, and waits for them. Underscores stand for dots."""
    names = {f"streams.{name.replace('_', '.')}": str(value) for name, value in settings.items()}
    resource = {"resource_type": 32, "resource_name": "g@"}
    name, value = list(names.items())[-1]
    return (
        Ask(
            "IncrementalAlterConfigs",
            {"resources": [{**resource, "configs": [{"name": name, "value": value} for name, value in names.items()]}]},
        ),
        Ask(
            "DescribeConfigs",
            {"resources": [{**resource, "configuration_keys": [name]}]},
            until={"results.0.configs.0.value": value},
            compared=False,
        ),
    )


def committed(member, epoch, *partitions, topic="words"):
    return commit(*[(partition, 1) for partition in partitions], topic=topic, member=member, generation=epoch)


def fetched(member, epoch):
    """Asks for the partition that the cases commit. Only Yeoul has offsets in the other partitions, which are empty."""
    topics = [on_topic("words", partition_indexes=[0])]
    return offsets_of({"group_id": "g@", "member_id": member, "member_epoch": epoch, "topics": topics})


def joined(*sources, repartitioned=(), **more):
    """A subtopology whose inputs are all copartitioned."""
    group = {"source_topics": list(range(len(sources))), "repartition_source_topics": list(range(len(repartitioned)))}
    return subtopology("1", sources, repartitioned, copartition_groups=[group], **more)


def offset(name, partition, value=1):
    return {"subtopology_id": name, "partition": partition, "offset": value}


def listed(**filters):
    """Other cases leave groups, so only the state that no other case leaves is compared."""
    return Ask("ListGroups", {"types_filter": ["streams"], **filters})


def case(apis, title, *steps, versions=ONCE):
    return Case(apis, title, *TOPICS, *steps, versions=versions)


# Member a has given partition 1 of both subtopologies to member b, in epoch 3.
TWO = (
    join("a"),
    join("b"),
    heartbeat("a", 2),
    describe(),
    heartbeat("b", 3),
    heartbeat("a", 2, **owning(FIRST)),
    heartbeat("b", 3),
)
# Apache Kafka describes the sizes of the internal topics only after a second heartbeat and another record.
SECOND = (heartbeat("a", 2), committed("a", 2, 0))
ENDPOINT = {"user_endpoint": {"host": "h", "port": 1}}
STATIC = {"instance_id": "i", "process_id": "p"}

CASES = [
    case(
        "ListGroups",
        "streams groups",
        join("a", subtopology("0", ["nothing"])),
        listed(),
        listed(states_filter=["not_ready"]),
        listed(states_filter=["Stable"]),
        heartbeat("a", -1),
        listed(),
    ),
    case(
        HEARTBEAT,
        "invalid requests",
        join(" "),
        join("a", group_id=""),
        join("a", instance_id=""),
        join("a", rack_id=""),
        join("a", rebalance_timeout_ms=-1),
        join("a", active_tasks=None),
        join("a", **owning(standby=FIRST)),
        join("a", warmup_tasks=None),
        join("a", topology=None),
        heartbeat("a", -2),
        heartbeat("a", -3),
        heartbeat("a", 1, active_tasks=[]),
        join("a", member_epoch=1),
        join("", subtopology("0", source_topic_regex=["a.*"])),
        describe(),
        versions=None,
    ),
    case(
        HEARTBEAT,
        "invalid topologies",
        join("a", subtopology("0", ["__consumer_offsets", "a b", "__transaction_state"])),
        join("a", subtopology("0", ["a b"], sinks=[""], changelogs=[".."])),
        join("a", subtopology("0")),
        join("a", subtopology("0", ["lines"], changelogs=[{"name": "c", "partitions": 2}])),
        join("a", subtopology("0", ["lines"], ["r"])),
        join("a", subtopology("0", [], ["x"], ["y"]), subtopology("1", [], ["y"], ["x"])),
        describe(),
    ),
    case(
        HEARTBEAT,
        "malformed topologies",
        join("a", *WORD_COUNT, *WORD_COUNT),
        join("a", topology_epoch=-1),
        join("a", subtopology("0", ["lines"], copartition_groups=[{"source_topics": [1]}])),
        describe(),
    ),
    case(
        HEARTBEAT,
        "unknown groups, members and tasks",
        heartbeat("a", 1),
        heartbeat("a", -1),
        join("a"),
        heartbeat("b", 2),
        heartbeat("b", -1),
        heartbeat("a", 2, instance_id="i"),
        heartbeat("a", 2, **owning({"2": [0]})),
        heartbeat("a", 2, **owning(standby={"1": [2]})),
    ),
    case(
        (HEARTBEAT, DESCRIBE),
        "two members",
        *TWO,
        describe(include_authorized_operations=True),
        heartbeat("a", -1),
        describe(),
        heartbeat("b", 3),
        heartbeat("b", 4, **owning(ALL)),
        heartbeat("b", -1),
        describe(),
        versions=None,
    ),
    case(
        HEARTBEAT,
        "other epochs",
        *TWO,
        heartbeat("a", 2),
        heartbeat("a", 2, **owning(ALL)),
        heartbeat("a", 4),
        heartbeat("a", 1, **owning(FIRST)),
        join("a"),
    ),
    case(HEARTBEAT, "a lost response", *TWO, heartbeat("a", 2, **owning(FIRST)), heartbeat("b", 3, **owning())),
    case(
        HEARTBEAT,
        "standby tasks",
        *configured(num_standby_replicas=1),
        *TWO[:5],
        heartbeat("a", 2, **owning(FIRST, {"1": [1]})),
        heartbeat("b", 3),
        describe(),
        heartbeat("a", -1),
        heartbeat("b", 3),
    ),
    case(
        HEARTBEAT,
        "settings of the group",
        join("a", client_tags=[{"key": "zone", "value": "z"}], rack_id="r"),
        *configured(heartbeat_interval_ms=6_000, rack_aware_assignment_tags="zone,cell"),
        heartbeat("a", 2),
        heartbeat("a", 3),
        describe(),
        versions=None,
    ),
    case(
        HEARTBEAT,
        "the initial delay",
        *configured(initial_rebalance_delay_ms=30_000),
        join("a"),
        join("b"),
        heartbeat("a", 1),
        describe(),
    ),
    case(
        HEARTBEAT,
        "the assignment interval",
        *configured(assignment_interval_ms=15_000),
        join("a"),
        join("b"),
        describe(),
    ),
    case(
        HEARTBEAT,
        "missing source topics",
        join("a", subtopology("0", ["t@", "lines"])),
        describe(),
        Topic(),
        heartbeat("a", 2, until={"member_epoch": 3}),
        describe(),
        alone("many", subtopology("0", ["e", "d", "c", "b", "a1"])),
    ),
    case(
        HEARTBEAT,
        "internal topics are created",
        join(
            "a",
            subtopology("0", ["wide"], sinks=["r@"]),
            joined("lines", repartitioned=["r@"], changelogs=[{**COUNTS, "name": "c@"}]),
        ),
        heartbeat("a", 2, until={"member_epoch": 3}),
        describe(),
    ),
    case(
        HEARTBEAT,
        "incorrectly partitioned topics",
        join("a", joined("wide", "lines")),
        describe(),
        alone("fixed", joined("lines", repartitioned=[{"name": "r@", "partitions": 5}])),
        alone("both", joined(repartitioned=[{"name": "r@", "partitions": 5}, {"name": "s@", "partitions": 4}])),
        alone("existing", subtopology("0", ["wide"], changelogs=["counts"])),
    ),
    case(
        HEARTBEAT,
        "other topologies",
        join("a", topology_epoch=1),
        join("b", topology_epoch=2),
        join("b", WORD_COUNT[0], topology_epoch=1),
        join("a", *WORD_COUNT[::-1], topology_epoch=1),
        join("a", WORD_COUNT[0]),
        describe(),
    ),
    case(
        HEARTBEAT,
        "a static member",
        join("a", **STATIC),
        *SECOND,
        join("b", **STATIC),
        heartbeat("b", 2, instance_id="i"),
        heartbeat("a", -2, instance_id="i"),
        describe(),
        join("b", **STATIC),
        describe(),
        members.leave(("", "i")),
        heartbeat("b", -1, instance_id="i"),
        describe(),
    ),
    case(
        HEARTBEAT,
        "endpoints",
        join("a", **ENDPOINT),
        heartbeat("a", 2),
        join("b", user_endpoint={"host": "h", "port": 2}),
        heartbeat("a", 2, endpoint_information_epoch=1),
        heartbeat("a", 2, endpoint_information_epoch=2),
        describe(),
    ),
    case(
        HEARTBEAT,
        "task offsets",
        join("a"),
        *SECOND,
        heartbeat("a", 2, task_offsets=[offset("1", 1), offset("1", 0)]),
        heartbeat("a", 2, task_end_offsets=[offset("9", 9)]),
        heartbeat("a", 2, task_offsets=[offset("1", 1), offset("1", 1, 2)]),
        describe(),
    ),
    case(
        HEARTBEAT,
        "a shutdown",
        *TWO,
        heartbeat("a", 3, shutdown_application=True),
        heartbeat("b", 3),
        heartbeat("a", -1),
        heartbeat("b", -1),
        join("a"),
    ),
    case(
        DESCRIBE,
        "a topology description",
        join("a"),
        *SECOND,
        describe("g@", "nothing", "", include_topology_description=True),
    ),
    case(
        "StreamsGroupTopologyDescriptionUpdate",
        "no plugin",
        join("a"),
        Ask("StreamsGroupTopologyDescriptionUpdate", {"group_id": "g@", "member_id": "a", "topology_description": {}}),
    ),
    case(
        "OffsetCommit",
        "a streams group",
        *TWO,
        committed("a", 3, 0, 1),
        committed("a", 2, 0),
        committed("a", 2, 0, 1),
        committed("a", 1, 0),
        committed("a", 2, 0, topic="wide"),
        committed("a", 4, 0),
        committed("x", 3, 0),
        committed("", -1, 0),
        versions=range(8, 99),
    ),
    case(
        "TxnOffsetCommit",
        "a streams group",
        *TWO,
        transactions.init(),
        transactions.add_group(),
        transactions.commit(topic="words"),
        *(
            transactions.commit(partition, "words", member_id=member, generation_id_or_member_epoch=epoch)
            for member, epoch, partition in (("a", 3, 1), ("a", 2, 0), ("a", 2, 1), ("a", 4, 0), ("x", 3, 0))
        ),
        *transactions.ended(True),
        versions=range(4, 99),
    ),
    case(
        "OffsetFetch",
        "a streams group",
        join("a"),
        committed("a", 2, 0),
        fetched("a", 2),
        fetched("a", 1),
        fetched("x", 2),
        fetched(None, -1),
    ),
    case(
        "DeleteGroups",
        "a streams group",
        join("a"),
        *SECOND,
        *(
            steps := (
                Ask(
                    "OffsetDelete",
                    {
                        "group_id": "g@",
                        "topics": [on_topic(name, partitions=[{"partition_index": 0}]) for name in ("words", "counts")],
                    },
                ),
                Ask("DeleteGroups", {"groups_names": ["g@"]}),
                describe(),
            )
        ),
        heartbeat("a", -1),
        *steps,
    ),
    case(
        HEARTBEAT,
        "only empty groups change their type",
        committed("", -1, 0),
        join("a"),
        members.join(),
        members.describe(),
        members.heartbeat("a", 2),
        heartbeat("a", -1),
        Ask(
            "ConsumerGroupHeartbeat",
            {
                "group_id": "g@",
                "member_id": "c",
                "rebalance_timeout_ms": 1,
                "subscribed_topic_names": [],
                "topic_partitions": [],
            },
        ),
        *members.stable(),
        join("a"),
        describe(),
        members.leave("$member"),
        join("a"),
        fetched(None, -1),
    ),
]
