"""A query that cannot be kept right is refused before anything is written. Unusual queries that can, equal their SELECT."""

import re
import time

import pytest

from tests.harness.commands import yeoul
from tests.harness.views import Views, produce, query

pytestmark = pytest.mark.yeoul_only

SUMS = "select item, sum(units) as n from odd_sales"
DAYS = "select _timestamp::date as day, count(*) as n from odd_sales"

# Each query, with words of its refusal. `odd_sales` has events, and `odd_stock` is compacted.
REFUSED = {
    # The statement and its tables.
    "select 1 form odd_stock": 'syntax error at or near "odd_stock"',
    "delete from odd_stock": "no single SELECT",
    "with gone as (delete from odd_stock returning *) from gone": "no single SELECT",
    "with saved as (copy odd_stock to 'stock.csv') from odd_stock": "no single SELECT",
    "describe odd_stock": "no single SELECT",
    "pivot odd_stock on units": "list the values",
    "select 1 as id": "reads no topic",
    "from odd_stok": "Did you mean `odd_stock`?",
    'from "history"."odd_stock"': 'Write `from "history.odd_stock"`',
    "from odd_stock join 'prices.csv' using (item)": "`prices.csv` is no topic",
    "from odd_stock where _key in (from read_csv('keys'))": "`read_csv()` is no topic",
    "from query_table('odd_sales')": "`query_table()` is no topic",
    "from lake.topics.odd_stock": "is no topic",
    "from current.odd_sales": "is not compacted",
    # Clocks, chance, and the order of rows.
    "select _key, random() as r from odd_stock": "`random()` can change",
    "from odd_stock where _timestamp > current_date": "`current_date` can change",
    "select _key, CURRENT_TIMESTAMP.year() as y from odd_stock": "`current_timestamp` can change",
    "from odd_stock where _timestamp > ago(interval 1 day)": "`ago()` can change",
    "select _key, age(_timestamp)::text as a from odd_stock": "`age()` can change",
    "select _key, current_localtimestamp() as t from odd_stock": "`current_localtimestamp()` can change",
    "select _key, system.main.now() as t from odd_stock": "`system.main.now()` can change",
    "select _key, current_setting('threads') as n from odd_stock": "`current_setting()` can change",
    "select * replace (uuid() as units) from odd_stock": "`uuid()` can change",
    "from odd_stock using sample 1": "A sample is random",
    "from odd_stock where _key = $key": "no parameters",
    "from odd_stock a positional join odd_stock b": "positional join",
    "from odd_stock a join odd_stock b nearest 1 by distance abs(a.units - b.units)": "equally near rows",
    "from odd_stock fetch first 1 rows only": "LIMIT without ORDER BY",
    "from (from odd_stock limit 1) order by _key": "LIMIT without ORDER BY",
    "select distinct on (units) _key from odd_stock": "DISTINCT ON without ORDER BY",
    "select _key, row_number() over () as n from odd_stock": "`row_number` depends on the order",
    "select _key, sum(units) over (rows 1 preceding) as n from odd_stock": "`sum` depends on the order",
    "select units, string_agg(_key) as keys from odd_stock group by all": "`string_agg` depends on the order",
    "select 'all' as id, any_value(units) as one from odd_stock": "`any_value` depends on the order",
    "select 'all' as id, lttb(units, units, 3)::text as line from odd_stock": "`lttb` depends on the order",
    # The clauses of totals.
    "select item, count(*) from odd_sales, history.odd_stock group by all": "`history.odd_stock`, `odd_sales` are all",
    "from odd_sales": "must have `sum`",
    "select _key, units from history.odd_stock": "must have `sum`",
    "select item, sum(s.units) from odd_sales s join odd_stock on true group by all": "A join",
    "select item, sum(units) from (from odd_sales) group by all": "A subquery",
    f"{SUMS} where item in (select _key from odd_stock) group by all": "A subquery",
    "from odd_stock where _key in (select item from odd_sales)": "A subquery",
    f"with a as (select 1) {SUMS} group by all": "WITH",
    f"{SUMS} group by all union all {SUMS} group by all": "A UNION",
    f"{SUMS} group by rollup (item)": "ROLLUP",
    f"{SUMS} group by item qualify rank() over (order by n) = 1": "QUALIFY",
    f"{SUMS} group by all order by n limit 3": "LIMIT cannot be kept",
    f"{SUMS} group by all order by n": "Remove ORDER BY",
    "select distinct item from odd_sales": "DISTINCT cannot be kept",
    f"{SUMS} group by item, _partition": "Each expression of GROUP BY",
    # The columns of totals.
    "select item, avg(units) as n from odd_sales group by all": "use of `avg`",
    "select item, sum(units) + 1 as n from odd_sales group by all": "use of `sum`",
    "select item, count(*) as n, wavg(units, 2) as w from odd_sales group by all": "use of `wavg`",
    "select item, max(units, 2) as n from odd_sales group by all": "use of `max`",
    "select item, count(distinct units) as n from odd_sales group by all": "distinct values",
    "select item, sum(units) as n, n * 2 as twice from odd_sales group by all": "uses `n`",
    "select item, sum(units) as n, n.abs() as size from odd_sales group by all": "uses `n`",
    "select item, sum(units) over () as n from odd_sales": "A window",
    "select sum(units) as n from odd_sales": "`'all' as id`",
    "select item, sum(columns('units')) from odd_sales group by all": "Name each column",
    "select #1, count(*) from odd_sales group by all": "Name each column",
    "select a, count(*) from odd_sales t(a) group by all": "Name each column",
    "select item, count(*) as n, sum(units) as N from odd_sales group by all": "Two columns",
    "select item collate nocase as name, count(*) from odd_sales group by all": "collation",
    "select item, unnest([1, 1]) as one, count(*) from odd_sales group by item": "Unnest in FROM",
    "select item, st_union_agg(item) as area, count(*) from odd_sales group by all": "no built-in function",
    "select lower(tag) as tag, count(*) from odd_sales, unnest(tags) t(tag) group by tag": "`tag` names both",
    # The time in totals.
    f"{SUMS} where _timestamp::date = current_date group by all": "only drop old groups",
    f"{SUMS} where _timestamp > now() - interval 1 hour group by all": "only drop old groups",
    "select item, count(*) filter (_timestamp > now()) as n from odd_sales group by all": "only drop old groups",
    f"{SUMS} group by all having n > 3": "must never return",
    f"{DAYS} group by all having day < now()": "must never return",
    f"{DAYS} group by all having day > now() or n > 1": "must never return",
    f"{DAYS} group by all having day > now() - interval '1 month'": "must never return",
    f"{DAYS} group by all having day > now() - interval 1 year": "must never return",
    f"{DAYS} group by all having day > now()::time": "must never return",
    f"{DAYS} group by all having day > now() - to_days(n::int)": "must never return",
    "select item, max(_timestamp) as t from odd_sales group by all having t > now()": "must never return",
    "from odd_sales select _timestamp::date as day, count(*) group by all having day > now()": "`group by 1, 2`",
}

MINUTES = "select date_trunc('minute', _timestamp) as minute, sum(units) as n from odd_sales"
ACCEPTED = {
    "odd_total": "select 'all' as id, count(*) as n, sum(units) filter (units < 0) as none, min(item) as first "
    "from odd_sales",
    "odd_tags": "select upper(tag) as name, count(units) as n, max(units) as most "
    "from odd_sales, unnest(tags) as t(tag) group by name",
    "odd_minutes": f"{MINUTES} group by all having minute > now() - interval '1 day'",
    "odd_hours": f"({MINUTES} group by 1 having date_trunc('hour', now()) - interval 24 hours <= minute /* ; */)",
    "odd_days": "select _timestamp::date as day, count(*) as n, max(age(_timestamp, _timestamp)::text) as age "
    "from odd_sales group by _timestamp::date having day > now()::timestamptz::date - 2 * interval 12 hours",
    "odd_items": "select s.item, count(*) as n from `odd_sales` s group by item",
    "odd_lists": "select 'all' as id, list(item order by item)::text as items from odd_items",
    "odd_sorted": "select 'all' as id, list_sort(list(item))::text as items from odd_items",
    "odd_ranks": "with named as (select _key as item, units from odd_stock) "
    "select item, rank() over (order by n desc) as place, units from named join odd_tags on name = upper(item)",
}


@pytest.fixture(scope="module", autouse=True)
def inputs(cluster):
    cluster.create_topic("odd_sales")
    cluster.create_topic("odd_stock", configs={"cleanup.policy": "compact"})
    produce(cluster, "odd_sales", {"item": "pen", "units": 2, "tags": ["pen", "blue"]})
    produce(cluster, "odd_stock", {"units": 7}, key="pen")


def topics(cluster) -> list[str]:
    return yeoul("topics", "list", "--bootstrap-server", cluster.bootstrap).stdout.split()


def test_each_refusal_names_its_view_and_its_reason_and_nothing_is_written(cluster):
    selects = {f"refused_{index}": select for index, select in enumerate(REFUSED)}
    views = Views(cluster, "refused", {**selects, "refused_not": f"{SUMS} group by all"})

    messages = views.run("check", code=1).stderr
    reasons = dict(re.findall(r"Line \d+, view `(\w+)`: (.*)", messages))
    wrong = {
        select: reasons.get(name) for name, select in selects.items() if REFUSED[select] not in reasons.get(name, "")
    }
    assert wrong == {}
    assert "refused_not" not in reasons

    assert views.run("run", code=1).stderr == messages
    assert [topic for topic in topics(cluster) if topic.startswith("refused")] == []


def test_an_alias_that_a_field_hides_is_refused(cluster):
    # DuckDB would group by the field, and the result would have one key for several groups.
    views = Views(
        cluster, "hidden", {"hidden": "select lower(item) as item, count(*) as n from odd_sales group by item"}
    )
    for action in ("check", "run"):
        assert "`item` names both a column of the view" in views.run(action, code=1).stderr
    assert "hidden" not in topics(cluster)


def test_unusual_queries_equal_their_selects(cluster):
    minute_ms = int(time.time()) // 60 * 60_000
    with Views(cluster, "odd", ACCEPTED) as views:
        produce(cluster, "odd_sales", {"item": "ink", "units": None, "tags": ["blue"]}, timestamp=minute_ms - 120_000)
        produce(cluster, "odd_sales", {"item": "ink", "units": 1, "tags": []}, timestamp=minute_ms - 59_000)
        produce(cluster, "odd_sales", {"item": "cap", "units": 5}, timestamp=minute_ms - 58_000)
        produce(cluster, "odd_sales", {"item": "old", "units": 9}, timestamp=minute_ms - 2 * 86_400_000)
        views.check()

    # DuckDB 2.0.0 alone would return a row for each timestamp.
    assert sorted(str(row["n"]) for row in query(cluster, ACCEPTED["odd_minutes"])) == ["2", "6", "None"]
