"""Compares a topic with the acknowledgements of its producer. A record is (partition, offset, number), and the numbers rise."""

from collections import Counter
from itertools import pairwise

from tests.harness.checks import check
from tests.operations.kubernetes.programs import refused


def check_records(acknowledged, read):
    """The topic has each acknowledged record once, in order and at its offset, and no other record.

    librdkafka reports the offset None if it concludes the success of a batch from the success of the next batch.
    """
    expected = Counter(acknowledged)
    found = Counter(
        (partition, None if (partition, None, number) in expected else offset, number)
        for partition, offset, number in read
    )
    check(
        found == expected,
        f"(partition, offset, number): lost {list(expected - found)}, unexpected {list(found - expected)}",
    )
    swapped = [
        (first, second) for first, second in pairwise(sorted(read)) if first[0] == second[0] and first[2] > second[2]
    ]
    check(not swapped, f"(partition, offset, number): out of order {swapped}")


def anomalies():
    """the comparison finds a lost, repeated, moved or reordered record, also if its acknowledgement has no offset"""
    first, second, third = (0, 0, 10), (0, 1, 11), (0, 2, 12)
    acknowledged = {first, (0, None, 11), third}
    check_records(acknowledged, [first, second, third])
    for reason, read in [
        ("lost [(0, 2, 12)]", [first, second]),
        ("lost [(0, None, 11)]", [first, third]),
        ("unexpected [(0, None, 11)]", [first, second, third, (0, 3, 11)]),
        ("unexpected [(0, 3, 12)]", [first, second, (0, 3, 12)]),
        ("out of order", [first, third, (0, 3, 11)]),
    ]:
        refused(reason, check_records, acknowledged, read)
