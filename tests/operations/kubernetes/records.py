"""Compares a topic with the acknowledgements of its producer. A record is (partition, offset, number), and the numbers rise."""

from collections import Counter
from itertools import pairwise

import pytest

from tests.harness.checks import check
from tests.operations.kubernetes.programs import refused

pytestmark = pytest.mark.area("records", "rendering")

# The records with which the tests prove the comparison.
FIRST, SECOND, THIRD = (0, 0, 10), (0, 1, 11), (0, 2, 12)
ACKNOWLEDGED = {FIRST, (0, None, 11), THIRD}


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


def test_the_comparison_accepts_an_acknowledgement_without_an_offset():
    check_records(ACKNOWLEDGED, [FIRST, SECOND, THIRD])


@pytest.mark.parametrize(
    ("reason", "read"),
    [
        pytest.param("lost [(0, 2, 12)]", [FIRST, SECOND], id="lost"),
        pytest.param("lost [(0, None, 11)]", [FIRST, THIRD], id="lost-without-offset"),
        pytest.param("unexpected [(0, None, 11)]", [FIRST, SECOND, THIRD, (0, 3, 11)], id="repeated"),
        pytest.param("unexpected [(0, 3, 12)]", [FIRST, SECOND, (0, 3, 12)], id="moved"),
        pytest.param("out of order", [FIRST, THIRD, (0, 3, 11)], id="reordered"),
    ],
)
def test_the_comparison_finds_a_wrong_record(reason, read):
    refused(reason, check_records, ACKNOWLEDGED, read)
