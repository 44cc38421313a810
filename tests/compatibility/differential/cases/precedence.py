"""Group requests with two errors at once: which error the broker returns."""

from itertools import combinations

from tests.compatibility.differential.cases.members import commit, heartbeat, join, leave, offsets, stable, sync
from tests.compatibility.differential.cases.offsets import READ, SUBSCRIBED, delete
from tests.compatibility.differential.script import Ask, Case

NO_GROUP = {"group": ""}
OTHER_GROUP = {"group": "nothing"}


def pairs(ask, *faults):
    """A request for every combination of two errors."""
    return [ask(**one, **other) for one, other in combinations(faults, 2) if not one.keys() & other.keys()]


def committed(**fault):
    """A valid commit of the member, except for the given errors."""
    at, text = fault.pop("partition", 0), fault.pop("metadata", "")
    return commit((at, 5, text), **{"topic": "read", "member": "$member", "generation": "$generation", **fault})


def fetched(**fault):
    """A valid OffsetFetch request of a member, except for the given errors."""
    return offsets(fault.pop("partition", 0), **{"topic": "read", **fault})


def deleted(**fault):
    """A valid OffsetDelete request, except for the given errors."""
    return delete(fault.pop("partition", 0), **fault)


MEMBER_FAULTS = (
    NO_GROUP,
    OTHER_GROUP,
    {"member": "nobody"},
    {"member": ""},
    {"generation": 99},
    {"generation": -1},
    {"instance": "i"},
)
TOPIC_FAULTS = ({"topic": "unheard-of"}, {"partition": 7})

CASES = [
    Case(
        "JoinGroup",
        "two faults",
        *stable(),
        *pairs(
            join,
            NO_GROUP,
            {"session_ms": -1},
            {"member": "nobody"},
            {"protocols": ()},
            {"kind": ""},
            {"kind": "connect"},
            {"rebalance_ms": -1},
        ),
    ),
    Case(
        "JoinGroup",
        "two errors of a static member",
        *stable(),
        *pairs(
            join,
            NO_GROUP,
            {"session_ms": -1},
            {"member": "nobody"},
            {"protocols": ()},
            {"kind": "connect"},
            {"instance": "i"},
            {"instance": "a b"},
        ),
        versions=range(5, 99),
    ),
    Case(
        "JoinGroup",
        "two errors with an unknown group",
        *pairs(join, {"session_ms": -1}, {"member": "nobody"}, {"protocols": ()}, {"kind": ""}),
    ),
    Case("SyncGroup", "two faults", *stable(), *pairs(sync, *MEMBER_FAULTS)),
    Case(
        "SyncGroup",
        "two errors, one of them in the protocol",
        *stable(),
        *pairs(
            sync,
            *MEMBER_FAULTS,
            {"protocol_type": "connect", "protocol_name": "range"},
            {"protocol_type": None, "protocol_name": None},
        ),
        versions=range(5, 99),
    ),
    Case("Heartbeat", "two faults", *stable(), *pairs(heartbeat, *MEMBER_FAULTS)),
    Case(
        "LeaveGroup",
        "two faults",
        *stable(),
        leave("nobody", group=""),
        leave("nobody", group="nothing"),
        leave(("nobody", "i")),
        leave(("", "i"), group=""),
        leave(("$member", "i"), group="nothing"),
    ),
    Case(
        "OffsetCommit",
        "two faults",
        READ,
        *stable(),
        *pairs(committed, *MEMBER_FAULTS, *TOPIC_FAULTS, {"metadata": "x" * 4097}),
    ),
    Case("OffsetFetch", "two faults", READ, *stable(), *pairs(fetched, NO_GROUP, OTHER_GROUP, *TOPIC_FAULTS)),
    Case(
        "OffsetDelete",
        "two faults",
        READ,
        *stable(protocols=(SUBSCRIBED,)),
        *pairs(deleted, NO_GROUP, OTHER_GROUP, *TOPIC_FAULTS),
    ),
    Case(
        "OffsetDelete",
        "two errors, one of them members of another protocol type",
        READ,
        *stable(kind="sr"),
        *pairs(deleted, {"group": "g@"}, *TOPIC_FAULTS),
        *(Ask("OffsetDelete", {"group_id": group, "topics": []}) for group in ("", "nothing", "g@")),
    ),
    Case(
        "DeleteGroups",
        "two faults",
        *stable(),
        Ask("DeleteGroups", {"groups_names": ["", "", "nothing", "nothing", "g@", "g@"]}),
    ),
    Case("DescribeGroups", "two faults", Ask("DescribeGroups", {"groups": ["", "", "nothing", "nothing"]})),
    Case(
        "ListGroups",
        "two faults",
        Ask("ListGroups", {"states_filter": ["nonsense"], "types_filter": ["nonsense"]}),
        Ask("ListGroups", {"states_filter": [""], "types_filter": ["nonsense"]}),
        versions=range(5, 99),
    ),
    Case(
        "FindCoordinator",
        "two faults",
        *(
            Ask("FindCoordinator", {"key": key, "key_type": kind, "coordinator_keys": [key, key]})
            for key in ("", "g:x:0")
            for kind in (2, 3, -1)
        ),
    ),
]
