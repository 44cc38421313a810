"""In each case, both brokers give the same responses, except for the differences that the report lists."""

from contextlib import closing

import pytest

from tests.compatibility.differential import page
from tests.compatibility.differential.cases import CASES
from tests.compatibility.differential.judge import PROPERTIES, Judge
from tests.compatibility.differential.meant import MEANT, MISSING
from tests.compatibility.differential.player import unknown_fields
from tests.harness.broker import Broker

LINES_MAX = 12


def title_of(case):
    return f"{' '.join(case.apis)}: {case.title}"


@pytest.fixture(scope="module")
def judge(yeoul, tmp_path_factory):
    with (
        Broker(tmp_path_factory.mktemp("apache-kafka"), "apache-kafka", PROPERTIES) as kafka,
        closing(Judge(kafka, yeoul)) as judge,
    ):
        yield judge


@pytest.mark.parametrize("case", CASES, ids=title_of)
def test_case(judge, case):
    assert not unknown_fields(case)
    assert set(case.apis) <= set(judge.ranges), "not all APIs are supported"

    found = judge.differences_in(case)

    if found:
        more = [f"and {len(found) - LINES_MAX} more"] if len(found) > LINES_MAX else []
        pytest.fail("\n".join([*found[:LINES_MAX], *more]), pytrace=False)


@pytest.mark.yeoul_only
def test_each_permitted_difference_exists(judge):
    """It plays the cases that have not run yet."""
    for case in CASES:
        judge.differences_in(case)

    unused = [f"{meant.api}: {meant.title}" for meant in [*MEANT, *MISSING] if not meant.used]
    assert not unused, f"permitted differences that do not exist: {unused}"


@pytest.mark.yeoul_only
def test_the_report_is_up_to_date(judge, request):
    if request.config.getoption("page"):
        page.PAGE.write_text(page.page(*judge.advertised))

    is_fresh = page.is_fresh(*judge.advertised)

    assert is_fresh, "docs/reference/reports/apis.md is out of date. Update it with: tests/run differential --page"
