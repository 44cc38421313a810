"""`yeoul views run`: the three usual views, and the changes that a view survives."""

import json
import urllib.request

import pytest

from tests.harness.clusters import COMBINED, SECONDS_MAX
from tests.harness.erasures import copies
from tests.harness.ports import reserve_port
from tests.harness.puts import Stock, delivery
from tests.harness.tier.clusters import Directory, TieredCluster
from tests.harness.tier.restores import PROPERTIES, restore_with_config
from tests.harness.views import Views, produce

pytestmark = pytest.mark.yeoul_only

SHOP = {
    "run_sales_by_minute": """
        select _key || '@' || date_trunc('minute', _timestamp) as id, _key as item,
            date_trunc('minute', _timestamp) as minute, sum(-_change) as units
        from history.run_stock where _reason = 'sale' and _change < 0
        group by all having minute > now() - interval '1 day'""",
    "run_best_sellers": """
        select item, sum(units) as units from run_sales_by_minute where minute > now() - interval '1 hour'
        group by all order by units desc, item limit 10""",
    "run_low": """
        select s._key as item, try_cast(s._value as bigint) as units, p.reorder_at
        from run_stock s join run_products p on p._key = s._key where units < p.reorder_at""",
}


def sold(topic, aggregate="sum(units)"):
    return f"select item, {aggregate} as units from {topic} group by all"


def sale(item, units=1, **fields):
    return {"item": item, "units": units, **fields}


def values(cluster, view):
    """The `units` of each row, by `item`."""
    rows = [json.loads(row["value"]["text"]) for row in json.loads(cluster.yeoul("get", view, "--output=json").stdout)]
    return {row["item"]: row["units"] for row in rows}


def wait_for(cluster, view, **expected):
    cluster.until(lambda: values(cluster, view) == expected, f"{view} has {expected}")


def delete_records(cluster, topic, offset, partition=0):
    fields = {
        "topics": [{"name": topic, "partitions": [{"partition_index": partition, "offset": offset}]}],
        "timeout_ms": 30_000,
    }
    assert cluster[1].ask("DeleteRecords", 2, fields)["topics"][0]["partitions"][0]["low_watermark"] == offset


def test_totals_a_ranking_and_a_join_follow_a_topic_with_puts(cluster):
    cluster.yeoul("topics", "create", "run_stock", "--puts")
    cluster.create_topic("run_products", configs={"cleanup.policy": "compact"})
    port = reserve_port()
    views = Views(cluster, "run_shop", SHOP, "--metrics", f"127.0.0.1:{port}")
    try:
        views.spawn().wait_for_message("The view `run_low` waits: an input is empty")
        produce(cluster, "run_products", {"reorder_at": 5}, key="pen")
        views.wait_for_message("current")

        for change, reason in [("10", "delivery"), ("-4", "sale"), ("-3", "sale")]:
            cluster.yeoul("put", "run_stock", "pen", "--add", change, "--reason", reason, "--id", f"put{change}")
        wait_for(cluster, "run_best_sellers", pen=7)
        assert values(cluster, "run_low") == {"pen": 3}
        views.check("run_sales_by_minute")

        cluster.yeoul("put", "run_stock", "pen", "--add", "10")
        wait_for(cluster, "run_low")
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics") as response:
            assert "\nyeoul_views_age_seconds " in response.read().decode()
        views.stop()
    finally:
        views.kill()


def test_a_view_on_current_values_starts_without_the_history_of_its_puts(cluster):
    stock = Stock(cluster, "run_long")
    history_bytes = 100 * 50_000
    for number in range(100):
        stock.put([{"key": "note", "value": f"{number:50000}"}, *delivery(pen=1)])
    stock.put([{"key": "note", "value": "7"}, *delivery(ink=3)])
    select = "select _key as item, _value::bigint as units from run_long"

    with Views(cluster, "long", {"run_long_units": select}) as views:
        read_bytes = sum(cluster.metrics('kafka_server_brokertopicmetrics_bytesout_total{topic="run_long"'))
        assert 0 < read_bytes < history_bytes / 2

        stock.put(delivery(pen=-10))
        views.check()
        assert {row["item"]: row["units"] for row in views.rows("run_long_units")} == {
            "ink": "3",
            "note": "7",
            "pen": "90",
        }


def test_totals_survive_a_kill_new_fields_types_and_partitions_and_a_new_query(cluster):
    cluster.create_topic("run_sales")
    produce(cluster, "run_sales", sale("pen", 2), sale("ink"))
    with Views(cluster, "run_changes", {"run_sold": sold("run_sales")}) as views:
        views.kill()
        produce(cluster, "run_sales", {"item": "pen"})
        views.start()
        assert values(cluster, "run_sold") == {"pen": 2, "ink": 1}

        produce(cluster, "run_sales", sale("pen", 3, color="red"))
        cluster.yeoul("topics", "alter", "run_sales", "--partitions", "2", "--execute")
        produce(cluster, "run_sales", sale("ink"), partition=1)
        wait_for(cluster, "run_sold", pen=5, ink=2)
        assert "Computing" not in views.messages()

        produce(cluster, "run_sales", sale("ink", 0.5))
        wait_for(cluster, "run_sold", pen=5, ink=2.5)

        views.stop()
        views.write({"run_sold": sold("run_sales where color = 'red'", "count(*)")})
        views.start()
        assert values(cluster, "run_sold") == {"pen": 1}


def test_totals_count_again_only_for_a_new_field_that_they_see(cluster):
    cluster.create_topic("run_people")
    person = {"name": "a", "home": {"city": "S"}, "cars": [{"seats": 2}]}
    produce(cluster, "run_people", person, {**person, "name": "b"})
    selects = {
        "run_alias": "select upper(name) as who, count(*) as n from run_people where who <> 'X' group by all",
        "run_struct": "select 'at ' || home::varchar as id, count(*) as n from run_people group by all",
        "run_row": "select 'all' as id, sum(length(to_json(p)::varchar)) as n from run_people p",
        "run_unaffected": "select home.city as id, sum(car.seats) as n from run_people, unnest(cars) t(car) group by 1",
    }
    with Views(cluster, "run_fields", selects) as views:
        assert "again" not in views.messages()
        grown = {"who": "me", "id": 1, "home": {"city": "S", "zip": 1}, "cars": [{"seats": 4, "doors": 2}]}
        produce(cluster, "run_people", {**person, **grown}, {**person, "who": "me"})
        views.wait_until_current()
        assert views.differences() == []
        assert "`run_unaffected` again" not in views.messages()

        produce(cluster, "run_people", {**person, "cars": [{"seats": "2"}]})
        views.wait_for_message("all values of `seats` in the topic `run_people`: the record at offset 4 of partition 0")
        assert views.process.wait(SECONDS_MAX) == 1
        assert "No type holds" in cluster.yeoul("views", "describe", "run_unaffected").stdout


def test_only_the_current_values_give_a_select_its_types(cluster):
    cluster.create_topic("run_sizes", configs={"cleanup.policy": "compact"})
    produce(cluster, "run_sizes", {"x": 9}, key="a")
    produce(cluster, "run_sizes", {"x": 1.5, "extra": 1}, key="b")
    select = "select _key as item, concat(x // 2, '+', extra) as units from run_sizes"
    with Views(cluster, "run_types", {"run_halves": select}):
        produce(cluster, "run_sizes", {"x": 2.5}, key="b")
        wait_for(cluster, "run_halves", a="4.5+", b="1.25+")
        produce(cluster, "run_sizes", {"x": 3}, key="b")
        wait_for(cluster, "run_halves", a="4+", b="1+")
        produce(cluster, "run_sizes", {"x": 5}, key="a")
        wait_for(cluster, "run_halves", a="2+", b="1+")
        produce(cluster, "run_sizes", None, key="a")
        produce(cluster, "run_sizes", None, key="b")
        wait_for(cluster, "run_halves")
        produce(cluster, "run_sizes", {"x": 7, "extra": "e"}, key="c")
        wait_for(cluster, "run_halves", c="3+e")


def test_a_field_that_has_vanished_is_null_also_after_a_restart_or_an_erasure(cluster):
    cluster.create_topic("run_homes", configs={"cleanup.policy": "compact"})
    produce(cluster, "run_homes", {"home": {"city": "S"}, "cars": [{"seats": 2}]}, key="a")
    produce(cluster, "run_homes", {"home": {"zip": 1}, "cars": [{"doors": 2}], "extra": 3, "item": "x"}, key="b")
    selects = {
        "run_optional": """
            select _key as item, concat(home.zip, '/', cars[1].doors, '/', extra) as units
            from run_homes where item <> 'c'""",
        "run_whole": "select _key as item, home::varchar as units from run_homes",
        "run_extras": "select _key as item, sum(extra) as units from history.run_homes group by 1",
    }
    with Views(cluster, "run_vanished", selects) as views:
        wait_for(cluster, "run_optional", b="1/2/3")
        produce(cluster, "run_homes", None, key="b")
        wait_for(cluster, "run_optional", a="//")
        assert values(cluster, "run_whole") == {"a": "{'city': S}"}

        views.stop()
        cluster.yeoul("erase", "--topic=run_homes", "--key=b", "--execute")
        views.start()
        wait_for(cluster, "run_extras", a=None)
        produce(cluster, "run_homes", {"home": {"zip": "z"}}, key="d")
        wait_for(cluster, "run_optional", a="//", d="z//")


def test_a_value_from_before_a_growth_leaves_a_view_when_it_leaves_its_select(cluster):
    cluster.create_topic("run_grown", configs={"cleanup.policy": "compact,delete", "retention.ms": 3_600_000})
    produce(cluster, "run_grown", {"units": 1}, key="old", timestamp=1)
    produce(cluster, "run_grown", {"units": 2}, key="new")
    cluster.yeoul("topics", "alter", "run_grown", "--partitions", "2", "--execute")
    produce(cluster, "run_grown", None, key="old", partition=1)
    with Views(cluster, "run_growth", {"run_left": "select _key as item, units from run_grown"}) as views:
        delete_records(cluster, "run_grown", 1, partition=1)
        views.wait_until_current()
        assert values(cluster, "run_left") == {"new": 2}
        assert views.differences() == []


def test_totals_keep_expired_records_and_lose_some_only_with_the_flag(cluster):
    cluster.create_topic("run_expiring")
    produce(cluster, "run_expiring", sale("pen"), sale("pen"))
    with Views(cluster, "run_loss", {"run_kept": sold("run_expiring")}) as views:
        views.stop()
        produce(cluster, "run_expiring", sale("ink"), sale("pen"))
        delete_records(cluster, "run_expiring", 3)
        assert "has not read, from offset 2 of partition 0" in views.run("run", code=1).stderr

        views.flags = ["--accept-data-loss"]
        views.start().stop()
        assert values(cluster, "run_kept") == {"pen": 3}

        views.write({"run_kept": sold("run_expiring", "count(*)")})
        assert "lacks records of its old totals" in views.run("run", code=1).stderr
        assert values(cluster, "run_kept") == {"pen": 3}


def test_an_error_names_the_record_and_the_remedy_and_leaves_no_topic(cluster):
    cluster.create_topic("run_texts")
    produce(cluster, "run_texts", sale("pen", "1"), sale("pen", "many"), sale("pen", "2"))
    views = Views(cluster, "run_errors", {"run_refused": sold("run_texts", "sum(units::bigint)")})
    error = views.run("run", code=1).stderr
    assert "the record at offset 1 of partition 0" in error and "try_cast" in error

    views.write({"run_refused": "select item, [item] as items, count(*) as n from run_texts group by all"})
    assert "::varchar" in views.run("run", code=1).stderr
    views.write({"run_refused": "select item, _timestamp, count(*) as n from run_texts group by all"})
    assert "`_timestamp`, so rename it" in views.run("run", code=1).stderr
    assert "run_refused" not in cluster.yeoul("topics", "list").stdout

    cluster.create_topic("run_refused")
    assert "a topic that is no view" in views.run("run", code=1).stderr


@pytest.mark.nightly
def test_an_erasure_leaves_no_copy_in_a_view_nor_in_a_view_on_it(cluster):
    cluster.create_topic("run_orders")
    produce(cluster, "run_orders", sale("pen"), sale("a-secret-item"), sale("pen"))
    selects = {"run_ordered": sold("run_orders"), "run_copied": "select item, units from run_ordered"}
    with Views(cluster, "run_erasure", selects):
        cluster.yeoul(
            "erase", "--topic=run_orders", "--partition=0", "--offset=1", "--reason=test", "--execute", "--wait"
        )
        assert copies(b"a-secret-item", cluster[1]) == []
        assert values(cluster, "run_copied") == {"pen": 2}


@pytest.mark.nightly
def test_a_fenced_runner_stands_by_and_continues_when_the_other_dies(cluster):
    cluster.create_topic("run_shared")
    produce(cluster, "run_shared", sale("pen"))
    selects = {"run_once": sold("run_shared")}
    with Views(cluster, "run_standby", selects) as first:
        with Views(cluster, "run_standby", selects):
            first.wait_for_message("stands by")
            produce(cluster, "run_shared", sale("pen"))
            wait_for(cluster, "run_once", pen=2)
        produce(cluster, "run_shared", sale("pen"))
        wait_for(cluster, "run_once", pen=3)


@pytest.mark.nightly
def test_totals_continue_after_a_restore_without_a_new_computation(tmp_path):
    with TieredCluster(tmp_path, [COMBINED], Directory(tmp_path, "store"), PROPERTIES) as cluster:
        cluster.create_topic("sales")
        produce(cluster, "sales", sale("pen", 2), sale("ink"))
        with Views(cluster, "shop", {"sold": sold("sales")}) as views:
            cluster.wait_for_point()
            views.kill()
            cluster.stop()
            cluster.lose_all_disks()
            restore_with_config(cluster)

            produce(cluster, "sales", sale("pen", 3))
            views.start()
            assert values(cluster, "sold") == {"pen": 5, "ink": 1}
            assert "Computing" not in views.messages()
