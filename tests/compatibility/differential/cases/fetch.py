"""Fetch: offsets, limits, errors, and sessions."""

from tests.compatibility.differential.cases.logs import fetch, produce, wanted
from tests.compatibility.differential.script import ONCE, Ask, Batch, Case, Topic, on_topic

# One topic for all cases that only read.
FILLED = (Topic("filled", 3),)
RANGES = range(4, 99)


def filled(*partitions, **more):
    """A Fetch request for the shared topic."""
    return fetch(*partitions, topic="filled", **more)


def reads(title, *steps, versions=None):
    """A case that does not change the topic."""
    return Case("Fetch", title, *FILLED, *steps, versions=versions)


CASES = [
    Case(
        "Fetch",
        "write the records for the following cases",
        *FILLED,
        produce((0, Batch("a", "b", "c")), (1, Batch("d")), topic="filled"),
        produce((0, Batch("e", "f")), topic="filled"),
        versions=ONCE,
    ),
    reads("from the beginning", filled(wanted())),
    reads("from the middle of a batch", filled(wanted(offset=1)), filled(wanted(offset=4))),
    reads("at the end", filled(wanted(offset=5))),
    reads("past the end", filled(wanted(offset=6)), filled(wanted(offset=2**62))),
    reads("before the start", filled(wanted(offset=-1)), filled(wanted(offset=-5))),
    reads("an empty partition", filled(wanted(2))),
    reads("several partitions", filled(wanted(1), wanted(0), wanted(2))),
    reads("a partition twice", filled(wanted(0), wanted(0, 3))),
    reads("unknown partitions", filled(wanted(3), wanted(-1), wanted(2**31 - 1))),
    reads("an unknown topic", fetch(wanted(), topic="nobody")),
    reads("an empty name", fetch(wanted(), topic="")),
    reads("no topics", filled()),
    reads("no partitions", Ask("Fetch", {"session_epoch": -1, "topics": [on_topic("filled", partitions=[])]})),
    reads("null for the topics", Ask("Fetch", {"session_epoch": -1, "topics": None})),
    reads("isolation levels", filled(wanted(), isolation_level=1), filled(wanted(offset=9), isolation_level=1)),
    reads("an invalid isolation level", filled(wanted(), isolation_level=2), filled(wanted(), isolation_level=-1)),
    reads("an old epoch", filled(wanted(current_leader_epoch=-1)), filled(wanted(current_leader_epoch=-2))),
    reads("the epoch", filled(wanted(current_leader_epoch=0))),
    reads("a future epoch", filled(wanted(current_leader_epoch=1), wanted(1, current_leader_epoch=7))),
    reads(
        "the last fetched epoch",
        filled(wanted(offset=3, last_fetched_epoch=0)),
        filled(wanted(offset=5, last_fetched_epoch=0)),
        versions=range(12, 99),
    ),
    reads(
        "an unknown last fetched epoch",
        filled(wanted(offset=3, last_fetched_epoch=5)),
        filled(wanted(offset=9, last_fetched_epoch=0)),
        versions=range(12, 99),
    ),
    reads("a byte limit of zero for a partition", filled(wanted(bytes_max=0), wanted(1, bytes_max=0))),
    reads("negative bytes for a partition", filled(wanted(bytes_max=-1))),
    reads("a byte limit below the size of a batch", filled(wanted(bytes_max=10), wanted(1, bytes_max=10))),
    reads("a byte limit of zero", filled(wanted(), wanted(1), max_bytes=0)),
    reads("a negative byte limit", filled(wanted(), max_bytes=-1)),
    reads("bytes for the first batch", filled(wanted(), wanted(1), max_bytes=100)),
    reads("a minimum size above the available data", filled(wanted(), min_bytes=2**31 - 1, wait_ms=20)),
    reads("a negative wait time", filled(wanted(offset=5), wait_ms=-1)),
    reads(
        "a negative minimum size",
        filled(wanted(offset=5), wait_ms=20, min_bytes=-1),
        filled(wanted(offset=5), wait_ms=20, min_bytes=0),
    ),
    reads("a rack", filled(wanted(), rack_id="nowhere")),
    reads("another cluster id", filled(wanted(), cluster_id="another"), versions=range(12, 99)),
    reads("a log start offset in the request", filled(wanted(log_start_offset=3))),
    reads("a consumer for debugging", filled(wanted(), replica_id=-2)),
    reads("a wait that ends with new data", filled(wanted(2, 0), wait_ms=30)),
    reads(
        "a session",
        filled(wanted(), wanted(1), session=(0, 0), save={"session": "session_id"}),
        filled(session=("$session", 1)),
        filled(wanted(1, 1), session=("$session", 2)),
        filled(wanted(2), session=("$session", 3)),
        versions=range(7, 99),
    ),
    reads(
        "an unknown session", filled(session=(1_234, 1)), filled(wanted(), session=(1_234, 5)), versions=range(7, 99)
    ),
    reads(
        "a session id without an epoch",
        filled(wanted(), session=(1_234, 0)),
        filled(wanted(), session=(1_234, -1)),
        versions=range(7, 99),
    ),
    reads(
        "epochs without a session",
        filled(wanted(), session=(0, 5)),
        filled(wanted(), session=(0, -2)),
        versions=range(7, 99),
    ),
    reads(
        "an old epoch of the session",
        filled(wanted(), session=(0, 0), save={"session": "session_id"}),
        filled(session=("$session", 1)),
        filled(session=("$session", 1)),
        filled(session=("$session", 7)),
        filled(session=("$session", 2)),
        versions=range(7, 99),
    ),
    reads(
        "a closed session",
        filled(wanted(), session=(0, 0), save={"session": "session_id"}),
        filled(session=("$session", -1)),
        filled(session=("$session", 1)),
        versions=range(7, 99),
    ),
    reads(
        "a restarted session",
        filled(wanted(), session=(0, 0), save={"session": "session_id"}),
        filled(wanted(1), session=("$session", 0), save={"session": "session_id"}),
        filled(session=("$session", 1)),
        versions=range(7, 99),
    ),
    reads(
        "a session from which partitions are removed",
        filled(wanted(), wanted(1), session=(0, 0), save={"session": "session_id"}),
        filled(session=("$session", 1), forgotten=[0]),
        filled(wanted(offset=3), session=("$session", 2)),
        filled(session=("$session", 3), forgotten=[0, 1, 9]),
        filled(session=("$session", 4)),
        versions=range(7, 99),
    ),
    reads(
        "a session with unknown partitions",
        filled(wanted(), wanted(9), session=(0, 0), save={"session": "session_id"}),
        filled(session=("$session", 1)),
        filled(session=("$session", 2)),
        versions=range(7, 99),
    ),
    reads(
        "a session on an unknown topic",
        fetch(wanted(), topic="nobody", session=(0, 0), save={"session": "session_id"}),
        fetch(session=("$session", 1)),
        versions=range(7, 99),
    ),
    Case(
        "Fetch",
        "a session that receives new records",
        Topic(),
        fetch(wanted(), session=(0, 0), save={"session": "session_id"}),
        produce((0, Batch("a"))),
        fetch(session=("$session", 1)),
        fetch(wanted(0, 1), session=("$session", 2)),
        versions=range(7, 99, 3),
    ),
    reads("a session without partitions", filled(session=(0, 0)), versions=range(7, 99)),
    reads(
        "a session that changes from names to ids",
        Ask(
            "Fetch",
            {
                "session_id": 0,
                "session_epoch": 0,
                "max_bytes": 1000,
                "topics": [on_topic("filled", partitions=[wanted()])],
            },
            save={"session": "session_id"},
            version=12,
        ),
        filled(session=("$session", 1)),
        versions=range(13, 99),
    ),
]
