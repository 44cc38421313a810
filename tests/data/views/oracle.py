"""The comparison on which the other tests rely."""

import pytest

from tests.harness.views import Views, produce

pytestmark = pytest.mark.yeoul_only


def test_the_comparison_finds_a_lacking_a_wrong_and_an_extra_row(cluster):
    cluster.create_topic("oracle_sales")
    cluster.create_topic("oracle_sold", configs={"cleanup.policy": "compact"})
    views = Views(cluster, "oracle", {"oracle_sold": "select item, sum(units) as units from oracle_sales group by all"})
    produce(cluster, "oracle_sales", {"item": "펜", "units": 2}, {"item": "펜", "units": 3})
    assert "lacks [{'item': '펜', 'units': '5'}]" in views.difference("oracle_sold")

    produce(cluster, "oracle_sold", {"item": "펜", "units": 4}, key="펜")
    assert "wrongly has [{'item': '펜', 'units': '4'}]" in views.difference("oracle_sold")
    assert views.differences() == [views.difference("oracle_sold")]

    produce(cluster, "oracle_sold", {"item": "펜", "units": 5}, key="펜")
    assert views.difference("oracle_sold") is None

    produce(cluster, "oracle_sold", {"item": "ink", "units": 1}, key="ink")
    assert "lacks [], and wrongly has [{'item': 'ink', 'units': '1'}]" in views.difference("oracle_sold")
