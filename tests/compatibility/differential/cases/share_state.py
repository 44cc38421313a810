"""The five APIs of the share coordinator, and the settings of dead letters."""

from tests.compatibility.differential.cases.coordinators import find
from tests.compatibility.differential.cases.settings import GROUP, SET, alter, replace
from tests.compatibility.differential.script import NOBODYS_ID, ONCE, Ask, Case, NoTopic, Topic

INITIALIZE, READ, WRITE, DELETE = (f"{verb}ShareGroupState" for verb in ("Initialize", "Read", "Write", "Delete"))
SUMMARY = "ReadShareGroupStateSummary"
APIS = (INITIALIZE, READ, WRITE, DELETE, SUMMARY)
AVAILABLE, ACKNOWLEDGED, ARCHIVING, ARCHIVED = 0, 2, 3, 4
SOME_ID = "DR_wAAAAQACAAAAAAAAAAA"


def ask(api, *partitions, group="g@", topic="$t@.id", until=None, **fields):
    entries = [{"partition": index, **fields} for index in partitions or [0]]
    return Ask(api, {"group_id": group, "topics": [{"topic_id": topic, "partitions": entries}]}, until=until)


def write(*batches, **fields):
    """`batches` contains (first offset, last offset, state, delivery count)."""
    names = ("first_offset", "last_offset", "delivery_state", "delivery_count")
    return ask(WRITE, state_batches=[dict(zip(names, batch, strict=True)) for batch in batches], **fields)


def case(apis, title, *steps, **options):
    """The first request creates `__share_group_state`. The coordinator learns of the topic a moment after the broker."""
    exists = Ask(
        "FindCoordinator",
        {"key_type": 2, "coordinator_keys": [f"g:{SOME_ID}:0"]},
        version=6,
        until={"coordinators.0.error_code": 0},
    )
    loaded = ask(SUMMARY, until={"results.0.partitions.0.error_code": 0})
    return Case(apis, title, Topic(partitions=2), exists, loaded, *steps, **options)


def with_topics(api, *topics):
    return Ask(
        api,
        {
            "group_id": "g@",
            "topics": [
                {"topic_id": "$t@.id", "partitions": [{"partition": index} for index in indexes]} for indexes in topics
            ],
        },
    )


STATE = (ask(READ), ask(SUMMARY))
LETTERS = "errors.deadletterqueue.topic.name"

CASES = [
    case(
        "FindCoordinator",
        "a share partition",
        find(f"g:{SOME_ID}:0", f"a:b:{SOME_ID}:+7:", f"g:{SOME_ID}:-1", f" :{SOME_ID}:0", f"g:{SOME_ID}:", kind=2),
    ),
    case(
        APIS,
        "a state from its start to its deletion",
        ask(INITIALIZE, 0, 1, start_offset=-1),
        *STATE,
        write((5, 9, ACKNOWLEDGED, 1), start_offset=3, delivery_complete_count=5),
        *STATE,
        ask(DELETE),
        *STATE,
        ask(SUMMARY, 1, 0),
    ),
    case(APIS, "no state", *STATE, write(), ask(DELETE), ask(INITIALIZE, start_offset=7), *STATE, versions=ONCE),
    case(
        APIS,
        "unknown partitions",
        *[ask(api, 2, -1) for api in APIS],
        *[ask(api, topic=NOBODYS_ID) for api in APIS],
        versions=ONCE,
    ),
    case(
        APIS,
        "empty requests",
        *[
            step
            for api in APIS
            for step in (ask(api, group=""), with_topics(api), with_topics(api, []), with_topics(api, [0], []))
        ],
        versions=ONCE,
    ),
    case(APIS, "a repeated partition", *[with_topics(api, [0, 0], [1, 0]) for api in APIS], versions=ONCE),
    case(
        (INITIALIZE, READ, WRITE),
        "negative epochs",
        ask(INITIALIZE, state_epoch=-1),
        ask(READ, leader_epoch=-1),
        ask(INITIALIZE),
        write(leader_epoch=-1, state_epoch=-1),
        write(state_epoch=-1),
        versions=ONCE,
    ),
    case(
        (INITIALIZE, READ, WRITE),
        "fencing",
        ask(INITIALIZE, state_epoch=3),
        ask(INITIALIZE, state_epoch=2),
        ask(READ, leader_epoch=5),
        ask(READ, leader_epoch=4),
        write(leader_epoch=4, state_epoch=2),
        write(leader_epoch=5, state_epoch=2),
        write(leader_epoch=9, state_epoch=9, start_offset=1),
        ask(SUMMARY),
        ask(INITIALIZE, state_epoch=3, start_offset=8),
        ask(SUMMARY),
        ask(READ, leader_epoch=4),
        ask(READ, leader_epoch=5),
        ask(SUMMARY),
        ask(READ, leader_epoch=6),
        ask(SUMMARY),
        versions=ONCE,
    ),
    case(
        WRITE,
        "overlapping batches",
        ask(INITIALIZE),
        write((10, 19, AVAILABLE, 1), (0, 4, AVAILABLE, 1), (5, 9, AVAILABLE, 1)),
        ask(READ),
        write((3, 12, ARCHIVING, 1), (8, 25, AVAILABLE, 2)),
        ask(READ),
        write((0, 30, ARCHIVED, 1), start_offset=6),
        ask(READ),
        versions=ONCE,
    ),
    case(
        WRITE,
        "late writes",
        ask(INITIALIZE),
        *[
            step
            for start, count in ((5, 3), (5, 2), (4, 9), (-1, 9), (5, 4), (6, 1))
            for step in (write((0, 9, AVAILABLE, count), start_offset=start, delivery_complete_count=count), *STATE)
        ],
    ),
    case(
        READ,
        "a deleted topic",
        ask(INITIALIZE),
        NoTopic(),
        ask(READ, until={"results.0.partitions.0.error_code": 42}),
        ask(SUMMARY),
    ),
    Case(
        ("IncrementalAlterConfigs", "AlterConfigs"),
        "the topic for dead letters",
        *[
            alter("g@", (SET, LETTERS, name), kind=GROUP, validate_only=True)
            for name in ("dlq.a", "other", "", "__a", " __a", "a b")
        ],
        replace("g@", (LETTERS, "__a"), kind=GROUP),
        versions=ONCE,
    ),
]
