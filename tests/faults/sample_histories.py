"""Histories with known anomalies. They prove that history.py finds each anomaly and accepts correct histories."""

from broker import check
from history import CHECKS, Assigned, Confirmed, Polled, Sent, anomalies


def sent(text, partition=0, producer="p"):
    """`a0 b1` means the producer's first value at offset 0, and its second value at offset 1."""
    return [Sent(partition, int(word[1:]), (producer, ord(word[0]))) for word in text.split()]


def polled(text, partition=0, producer="p", group="g", consumer="c"):
    """Like `sent`. `|` is a new assignment."""
    return [Assigned(group, consumer) if word == "|" else Polled(group, consumer, *sent(word, partition, producer)[0]) for word in text.split()]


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
}


def check_samples():
    for name, (history, expected) in SAMPLES.items():
        check(list(anomalies(history)) == expected, f"{name}: found {anomalies(history)}, expected {expected}")
    isolated = {expected[0] for _, expected in SAMPLES.values() if len(expected) == 1}
    check(isolated == CHECKS.keys(), f"no history has only {CHECKS.keys() - isolated}")
    return f"{len(SAMPLES)} histories"
