"""ShareFetch and ShareAcknowledge (KIP-932). A leader does not check the membership, so the cases only initialize the share state."""

from dataclasses import replace

from tests.compatibility.differential.cases import transactions
from tests.compatibility.differential.cases.deletion import delete
from tests.compatibility.differential.cases.logs import produce
from tests.compatibility.differential.cases.settings import alter
from tests.compatibility.differential.script import NOBODYS_ID, ONCE, Ask, Batch, Case, Hangup, Topic

FETCH, ACKNOWLEDGE = "ShareFetch", "ShareAcknowledge"
BOTH = (FETCH, ACKNOWLEDGE)
GAP, ACCEPT, RELEASE, REJECT, RENEW = range(5)
GROUP_RESOURCE = 32


def topics(partitions, topic):
    """{partition: [(first offset, last offset, type, ...)]} as the topics of a request."""

    def batches(ranges):
        return [
            {"first_offset": first, "last_offset": last, "acknowledge_types": types} for first, last, *types in ranges
        ]

    listed = [
        {"partition_index": number, "acknowledgement_batches": batches(ranges)} for number, ranges in partitions.items()
    ]
    return [{"topic_id": topic, "partitions": listed}] if listed else []


def session(member, epoch, ranges, partitions, topic):
    return {
        "group_id": "g@",
        "member_id": member,
        "share_session_epoch": epoch,
        "topics": topics({0: ranges} if partitions is None else partitions, topic),
    }


def fetch(member, epoch, *ranges, records=100, partitions=None, topic="$t@.id", **more):
    """Each member has its own connection. The fetch waits long, so it must find records unless `max_wait_ms` is set."""
    limits = {"max_wait_ms": 4_000, "min_bytes": 1, "max_bytes": 1_000_000, "max_records": records, "batch_size": 100}
    return Ask(FETCH, session(member, epoch, ranges, partitions, topic) | limits | more, on=f"of {member}")


def nothing(*words, **more):
    return fetch(*words, max_wait_ms=20, **more)


def acknowledge(member, epoch, *ranges, partitions=None, topic="$t@.id", **more):
    return Ask(ACKNOWLEDGE, session(member, epoch, ranges, partitions, topic) | more, on=f"of {member}")


def state(api, topic="$t@.id", until=None, compared=True, **partition):
    fields = {"group_id": "g@", "topics": [{"topic_id": topic, "partitions": [{"partition": 0, **partition}]}]}
    return Ask(api, fields, until=until, compared=compared)


def initialize(start_offset=0, state_epoch=1):
    return state(
        "InitializeShareGroupState",
        until={"results.0.partitions.0.error_code": 0},
        compared=False,
        state_epoch=state_epoch,
        start_offset=start_offset,
    )


def stored():
    return state("ReadShareGroupStateSummary")


def setting(name, value):
    """Sets a setting of the group, and waits until the broker uses it."""
    described = {"resources": [{"resource_type": GROUP_RESOURCE, "resource_name": "g@", "configuration_keys": [name]}]}
    return (
        alter("g@", (0, name, value), kind=GROUP_RESOURCE),
        Ask("DescribeConfigs", described, until={"results.0.configs.0.value": value}, compared=False),
    )


FOUR = produce((0, Batch(*"abcd")))
# The coordinator of share state creates its topic for the first request.
COORDINATOR = Ask(
    "FindCoordinator",
    {"key_type": 2, "coordinator_keys": ["g:AAAAAAAAAAAAAAAAAAAAAg:0"]},
    until={"coordinators.0.error_code": 0},
    compared=False,
)
TWELVE = (COORDINATOR, Topic(partitions=2), FOUR, FOUR, FOUR)
RENEWAL = {"is_renew_ack": True, "max_wait_ms": 0, "min_bytes": 0, "max_bytes": 0, "records": 0}


# Apache Kafka refuses the setting of the back-off, and has none.
KAFKAS_RETRIES = (
    replace(alter("g@", (0, "yeoul.share.retry.backoff.ms", ""), kind=GROUP_RESOURCE), compared=False),
    *setting("share.delivery.count.limit", "5"),
)


def case(title, *steps, versions=ONCE):
    """A group that starts at the first of twelve records."""
    return Case(BOTH, title, *TWELVE, *KAFKAS_RETRIES, initialize(), *steps, versions=versions)


def redeliveries(*ranges):
    """The member receives and releases each range."""
    return [
        step
        for turn, (first, last) in enumerate(ranges)
        for step in (fetch("a", 2 * turn), acknowledge("a", 2 * turn + 1, (first, last, RELEASE)))
    ]


CASES = [
    Case(
        BOTH,
        "invalid sessions",
        nothing("a", 0, group_id=None),
        nothing("", 0),
        nothing(None, 0),
        nothing("m" * 37, 0),
        nothing("a", 1),
        nothing("a", -1),
        nothing("a", 0, (0, 0, ACCEPT)),
        acknowledge("a", 0),
        acknowledge("a", 1),
        acknowledge("a", -1),
        acknowledge("a", 1, group_id=None),
        acknowledge("", 1),
        nothing("a", 0, partitions={}),
        nothing("a", 2),
        nothing("a", -2),
        acknowledge("a", 2),
        acknowledge("a", 1, partitions={}),
        nothing("a", -1, partitions={}),
        nothing("a", 2),
    ),
    Case(
        BOTH,
        "unknown partitions",
        COORDINATOR,
        Topic(),
        nothing("a", 0, topic=NOBODYS_ID),
        nothing("a", 1, (0, 0, ACCEPT), topic=NOBODYS_ID),
        acknowledge("a", 2, (0, 0, ACCEPT), topic=NOBODYS_ID),
        acknowledge("a", 3, (0, 0, ACCEPT)),
        acknowledge("a", 4, partitions={7: [(0, 0, ACCEPT)]}),
        nothing("b", 0, partitions={7: []}),
        nothing("b", 1, partitions={}, forgotten_topics_data=[{"topic_id": "$t@.id", "partitions": [7]}]),
        versions=ONCE,
    ),
    case(
        "all kinds of acknowledgements",
        fetch("a", 0, records=5),
        fetch("b", 0),
        acknowledge("a", 1, (0, 3, ACCEPT, RELEASE, REJECT, GAP)),
        stored(),
        fetch("b", 1, (8, 11, ACCEPT)),
        stored(),
        acknowledge("b", 2, (1, 1, ACCEPT)),
        nothing("a", 2, (4, 7, ACCEPT)),
        stored(),
        nothing("a", 3, partitions={}),
        acknowledge("a", 4, (0, 7, ACCEPT)),
        acknowledge("a", 5, (12, 12, ACCEPT)),
        versions=None,
    ),
    case(
        "invalid acknowledgements",
        fetch("a", 0, records=4),
        fetch("b", 0, records=4),
        *[
            acknowledge("a", epoch, *ranges)
            for epoch, ranges in enumerate(
                [
                    [(1, 0, ACCEPT)],
                    [(0, 0)],
                    [(0, 2, ACCEPT, ACCEPT)],
                    [(0, 0, 5)],
                    [(0, 0, RENEW)],
                    [(2, 3, ACCEPT), (0, 1, ACCEPT)],
                    [(4, 7, ACCEPT)],
                    [(0, 7, ACCEPT)],
                    [(8, 9, ACCEPT)],
                    [(0, 2**63 - 1, ACCEPT)],
                    [(1, 1, ACCEPT)],
                    [(1, 1, ACCEPT)],
                    [],
                ],
                1,
            )
        ],
        acknowledge("b", 1, (0, 0, ACCEPT)),
        stored(),
    ),
    case(
        "limits of a fetch",
        fetch("a", 0, max_bytes=1),
        nothing("a", 1, records=0),
        nothing("a", 2, max_bytes=0),
        fetch("a", 3, min_bytes=100_000, max_wait_ms=30, batch_size=3),
        nothing("b", 0),
    ),
    case(
        "an exact number of records",
        fetch("a", 0, records=3, share_acquire_mode=1),
        fetch("b", 0, records=1, share_acquire_mode=1),
        acknowledge("a", 1, (0, 2, RELEASE)),
        fetch("a", 2, records=2, share_acquire_mode=1),
        nothing("c", 0, share_acquire_mode=7),
    ),
    case(
        "renewals",
        fetch("a", 0),
        fetch("a", 1, (0, 1, RENEW), is_renew_ack=True),
        fetch("a", 1, (0, 1, RENEW, ACCEPT), **RENEWAL),
        acknowledge("a", 2, (2, 11, RENEW), is_renew_ack=True),
        *setting("share.renew.acknowledge.enable", "false"),
        *setting("share.record.lock.duration.ms", "20000"),
        acknowledge("a", 3, (2, 2, RENEW), is_renew_ack=True),
    ),
    case(
        "fewer records near the delivery limit",
        *redeliveries((0, 11), (0, 11), (0, 11), (0, 5), (0, 0), (1, 1)),
        stored(),
    ),
    case(
        "the end of a session",
        fetch("a", 0),
        acknowledge("a", -1, (0, 3, ACCEPT)),
        fetch("b", 0),
        nothing("b", -1, (4, 4, ACCEPT)),
        fetch("c", 0),
        nothing("d", 0),
        Hangup("of c"),
        fetch("d", 1),
    ),
    case("a new session keeps the locks", fetch("a", 0), nothing("a", 0), acknowledge("a", 1, (0, 11, ACCEPT))),
    case(
        "deleted records", fetch("a", 0, records=4), delete((0, 6)), fetch("b", 0), acknowledge("a", 1, (0, 3, RELEASE))
    ),
    case(
        "a reset fences the leader",
        fetch("a", 0),
        initialize(8, state_epoch=2),
        acknowledge("a", 1, (0, 3, ACCEPT)),
        fetch("a", 2),
    ),
    Case(
        BOTH,
        "the earliest offset",
        *TWELVE,
        *setting("share.auto.offset.reset", "earliest"),
        initialize(-1),
        fetch("a", 0),
        versions=ONCE,
    ),
    Case(
        BOTH,
        "the records of a duration",
        *TWELVE,
        *setting("share.auto.offset.reset", "by_duration:P36500D"),
        initialize(-1),
        fetch("a", 0),
        versions=ONCE,
    ),
    Case(BOTH, "a group without state", *TWELVE, fetch("a", 0), versions=ONCE),
    Case(
        BOTH,
        "committed records",
        COORDINATOR,
        transactions.TOPIC,
        *setting("share.isolation.level", "read_committed"),
        initialize(),
        FOUR,
        transactions.init(),
        transactions.write(),
        FOUR,
        fetch("a", 0),
        nothing("a", 1),
        *transactions.ended(False),
        fetch("a", 2),
        versions=ONCE,
    ),
]
