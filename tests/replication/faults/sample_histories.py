"""Histories with known anomalies. They prove that harness/faults/history.py finds each anomaly and accepts correct histories."""

import pytest

from tests.harness.faults.history import (
    ABORTED,
    CHECKS,
    COMMITTED,
    UNKNOWN,
    Assigned,
    Confirmed,
    Hanging,
    Polled,
    Sent,
    Transaction,
    anomalies,
)

# Each part of the suite relies on these checks.
pytestmark = pytest.mark.area(
    *"restart upgrade random moves transactions chain mixed early-coordinator leader-changes".split(),
    *"forgotten-batches witness witness-transactions sample-histories".split(),
)


def sent(text, partition=0, producer="p"):
    """`a0 b1` means the producer's first value at offset 0, and its second value at offset 1."""
    return [Sent(partition, int(word[1:]), (producer, ord(word[0]))) for word in text.split()]


def polled(text, partition=0, producer="p", group="g", consumer="c"):
    """Like `sent`. `|` is a new assignment."""
    return [
        Assigned(group, consumer) if word == "|" else Polled(group, consumer, *sent(word, partition, producer)[0])
        for word in text.split()
    ]


def transaction(writes, outcome=COMMITTED, reads=""):
    """`pa qb` means the first value of producer p and the second value of producer q. The commit time is 10."""
    return [
        Transaction(outcome, *(tuple((word[0], ord(word[1])) for word in text.split()) for text in (writes, reads)), 10)
    ]


def at(time, polls):
    return [poll._replace(time=time) for poll in polls]


OTHER_GROUP = {"group": "h", "consumer": "d"}
SAMPLES = {
    "no events": ([], []),
    "all records arrive": (sent("a0 b1") + polled("a0 b1"), []),
    "acknowledgements arrive out of order": (sent("b1 a0") + polled("a0 b1"), []),
    "an acknowledgement is missing": (sent("a0 c2") + polled("a0 b1 c2"), []),
    "an acknowledgement has no offset": ([Confirmed(0, ("p", ord("a")))] + polled("a0"), []),
    "an offset has no record": (sent("a0 b2") + polled("a0 b2"), []),
    "a rebalance repeats records": (sent("a0 b1") + polled("a0 b1 | a0 b1"), []),
    "members take turns": (sent("a0 b1 c2") + polled("a0 | c2") + polled("b1", consumer="d"), []),
    "partitions have the same offsets": (sent("a0") + sent("b0", 1) + polled("a0") + polled("b0", 1), []),
    "producers interleave": (sent("b0") + sent("a1", producer="q") + polled("b0") + polled("a1", producer="q"), []),
    "the first record is missing": (sent("a0 b1") + polled("b1"), ["lost write"]),
    "a rebalance skips a record": (sent("a0 b1 c2") + polled("a0 | c2"), ["lost write"]),
    "a record disappears after a poll": (polled("a0 b1") + polled("b1", **OTHER_GROUP), ["lost write"]),
    "a new leader overwrites the last record": (sent("a0 b1") + polled("a0 c1"), ["lost write", "inconsistent offset"]),
    "a consumer reads an uncommitted record": (polled("a0 b1 | c1"), ["inconsistent offset"]),
    "a retry is appended": (sent("a1") + polled("a0 a1"), ["duplicate"]),
    "a record is in two partitions": (polled("a0") + polled("a0", 1), ["duplicate"]),
    "a consumer jumps forward": (sent("a0 b1 c2") + polled("a0 c2 | b1"), ["poll skip"]),
    "a consumer jumps back": (polled("a0 b1 a0 b1"), ["non-monotonic poll"]),
    "only another member rebalances": (polled("a0") + polled("|", consumer="d") + polled("a0"), ["non-monotonic poll"]),
    "a retry overtakes": (sent("b0 a1") + polled("b0 a1"), ["non-monotonic send"]),
    "the last record never arrives": (sent("a0 b1") + polled("a0"), ["unseen record"]),
    "a group receives no record": (sent("a0") + polled("a0") + polled("|", **OTHER_GROUP), ["unseen record"]),
    "a record without an offset never arrives": ([Confirmed(0, ("p", ord("a")))] + polled("b0"), ["unseen record"]),
    "no consumer runs": (sent("a0"), ["unseen record"]),
    "a record arrives after its commit": (transaction("pa") + sent("a0") + at(11, polled("a0")), []),
    "a consumer skips an aborted record": (transaction("pb", ABORTED) + polled("a0 c3"), []),
    "failed commits have both outcomes": (
        transaction("pa pb", UNKNOWN) + transaction("pc pd", UNKNOWN) + polled("a0 b1"),
        [],
    ),
    "transactions interleave": (
        transaction("pa pb") + transaction("qa") + polled("a0") + polled("a1", producer="q") + polled("b2"),
        [],
    ),
    "producers read each other in turn": (
        transaction("pa") + transaction("qa", reads="pa") + transaction("pb", reads="qa"),
        [],
    ),
    "an aborted record arrives": (transaction("pa", ABORTED) + polled("a0"), ["aborted read"]),
    "a record of an open transaction arrives": (transaction("pa") + at(9, polled("a0")), ["read before commit"]),
    "a failed commit reaches one partition": (transaction("pa pb", UNKNOWN) + polled("a0"), ["torn transaction"]),
    "a late abort splits a transaction": (
        transaction("pa pb") + sent("a0 b2") + polled("b2"),
        ["lost write", "torn transaction"],
    ),
    "a committed record never arrives": (transaction("pa") + sent("a0") + polled("|"), ["unseen record"]),
    "a transaction reads itself": (transaction("pa", reads="pa"), ["write cycle"]),
    "transactions read each other": (transaction("pa", reads="qa") + transaction("qa", reads="pa"), ["write cycle"]),
    "a transaction depends on its successor": (
        transaction("pa", reads="qa") + transaction("pb") + transaction("qa", reads="pb"),
        ["write cycle"],
    ),
    "a marker is missing": ([Hanging("partition 0 from offset 5")], ["hanging transaction"]),
}


@pytest.mark.parametrize(("history", "expected"), SAMPLES.values(), ids=SAMPLES)
def test_the_checks_find_exactly_the_anomalies_of_the_sample_histories(history, expected):
    assert list(anomalies(history)) == expected


def test_each_anomaly_has_a_history_with_only_this_anomaly():
    isolated = {expected[0] for _, expected in SAMPLES.values() if len(expected) == 1}

    assert isolated == CHECKS.keys()
