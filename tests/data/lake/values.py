"""The lake, `yeoul sql` and the console give a topic the same columns, with exact values."""

import json
import os
import urllib.parse
import urllib.request
from datetime import date, datetime
from decimal import Decimal
from pathlib import Path
from unittest.mock import patch

import pytest
from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient, NewPartitions

from tests.harness.checks import wait_until
from tests.harness.commands import yeoul
from tests.harness.lake_engines import install_extensions
from tests.harness.lake_sharing import new_broker
from tests.harness.lakes import PATIENCE_SECONDS, Lake, create_topic, declare, producer_for, send
from tests.harness.ports import reserve_port
from tests.harness.sql_shell import DUCKDB, Shell

AMOUNT = "12345678901234567.89"
MIXED = 'STRUCT("text" VARCHAR)'


class Values:
    def __init__(self, broker, lake, console):
        self.broker, self.lake, self.console = broker, lake, console
        self.producer, self.duckdb, self.shell = producer_for(broker), lake.duckdb(), Shell(broker)
        self.catalog = f"--catalog={lake.url}"
        install_extensions(self.shell)

    def fill(self, topic, *values, **settings):
        """Writes each value in its own commit."""
        create_topic(self.broker, topic, **settings)
        for value in values:
            send(self.producer, topic, value)
            self.lake.complete(topic)

    def get(self, path):
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(
            f"http://{self.console}{path}", timeout=60
        ) as response:
            return response.read().decode()

    def everywhere(self, topic, columns, notice=None):
        """Returns the types of the columns and their rows as text, which must be the same in all three places."""
        query = f"select typeof(columns(*)), columns(*)::varchar from (select {columns} from TOPIC order by _offset)"
        rows = [list(row) for row in self.duckdb.execute(query.replace("TOPIC", f"lake.topics.{topic}")).fetchall()]
        # Without a catalog, the command must find the same types by itself.
        assert self.shell.values(query.replace("TOPIC", topic), "--catalog=", notice=notice) == rows
        in_console = json.loads(
            self.get("/api/v1/sql?" + urllib.parse.urlencode({"q": query.replace("TOPIC", topic)}))
        )["rows"]
        assert in_console == rows
        half = len(rows[0]) // 2
        return rows[0][:half], [row[half:] for row in rows]


@pytest.fixture(scope="module")
def catalog_port():
    return reserve_port()


@pytest.fixture(scope="module")
def broker(catalog_port):
    """Its console finds DuckDB and the lake."""
    properties = {
        "yeoul.http.listener": f"127.0.0.1:{reserve_port()}",
        "yeoul.console.lake.url": f"http://127.0.0.1:{catalog_port}",
    }
    with (
        patch.dict(os.environ, PATH=f"{DUCKDB.parent}:{os.environ['PATH']}"),
        new_broker("yeoul", properties=properties) as broker,
    ):
        yield broker


@pytest.fixture(scope="module")
def shared_lake(broker, catalog_port):
    with Lake(broker, port=catalog_port) as lake:
        yield lake


@pytest.fixture(scope="module")
def values(broker, shared_lake):
    return Values(broker, shared_lake, broker.extra["yeoul.http.listener"])


@pytest.fixture
def shell(values):
    return values.shell


def test_fractions_long_numbers_and_mixed_values_are_exact_after_whole_numbers(lake, shell, values):
    values.fill(
        "numbers",
        '{"rate":0,"amount":1234567.1,"id":1,"wei":9,"l":[{"p":1}]}',
        f'{{"rate":0.15,"amount":{AMOUNT},"id":{-(2**100)},"wei":{2**200},"l":[{{"p":{AMOUNT}}},null]}}',
    )
    types_and_rows = values.everywhere("numbers", "rate, amount, id, wei, l[1].p")
    assert types_and_rows == (
        ["DOUBLE", "DECIMAL(38,9)", "DECIMAL(38,0)", MIXED, "DECIMAL(38,9)"],
        [
            ["0.0", "1234567.100000000", "1", "{'text': 9}", "1.000000000"],
            ["0.15", AMOUNT + "0" * 7, str(-(2**100)), f"{{'text': {2**200}}}", AMOUNT + "0" * 7],
        ],
    )

    shell.fails("select sum(wei) from numbers", says="Query their text in `wei.text`")
    assert "`rate` becomes double, because of the record at offset 1 of partition 0" in lake.log.read_text()


def test_similar_names_names_with_dots_and_changing_names_all_have_columns(lake, shell, values):
    counts = {f"user{number}": number for number in range(600)}
    values.fill(
        "names",
        {"e": 1, "log.level": "info", "counts": {"a": 0.5}, "cut": "a\ud83d"},
        {"E": 2, "log": {"level": "error"}, "counts": counts, "amount": 5},
    )
    values.everywhere("names", "* exclude (_timestamp) replace (md5(counts::varchar) as counts)")

    rows = values.everywhere("names", "e_c2ec, E_308b, log.level, counts['a'], counts['user599'], amount, cut")[1]
    assert rows == [["1", None, None, "0.5", None, None, "a\ufffd"], [None, "2", "error", None, "599.0", "5", None]]

    first, second = lake.pyiceberg("names").scan().to_arrow().sort_by("_offset").to_pylist()
    assert "info" in first.values(), f"PyIceberg reads {first}"
    assert dict(second["counts"]) == counts, f"PyIceberg reads {first}"

    shell.fails('select sum("E") from names', says="the field `E` is in the column `E_308b`")


def test_a_changed_declaration_applies_to_existing_rows_and_each_place_reports_the_misfits(broker, lake, values):
    values.fill("declared", {"price": "19.99", "t": 1772359200}, {"price": 0.125})
    misfits = json.loads(declare(broker, lake, "declared", "price:decimal(18,2),t:timestamp")["yeoul.misfits"])
    assert misfits == {"price": 1, "t": 1}
    types_and_rows = values.everywhere("declared", "price, t, _rest", notice="`price` is null for 1 of")
    assert types_and_rows == (
        ["DECIMAL(18,2)", "TIMESTAMP", "VARCHAR"],
        [["19.99", None, '{"t":1772359200}'], [None, None, '{"price":0.125}']],
    )

    table = json.loads(values.get("/api/v1/topics/declared/table"))["table"]
    assert table["misfits"][0] == {"column": "price", "count": 1}
    assert table["columns"][0]["type"] == "decimal(18, 2)"
    assert table["delay"] is None

    page = values.get("/topics/declared/table")
    assert "Sums miss them" in page
    assert "has all messages from before" in page
    assert declare(broker, lake, "declared", "price:decimal(18,3),t:timestamp(s)").get("yeoul.misfits") is None
    assert values.everywhere("declared", "price, t")[1] == [["19.990", "2026-03-01 10:00:00"], ["0.125", None]]

    declare(broker, lake, "declared", "")
    assert values.everywhere("declared", "price.text, t") == (
        ["VARCHAR", "BIGINT"],
        [["19.99", "1772359200"], ["0.125", None]],
    )


def test_filters_find_negative_and_positive_decimals_of_each_size(broker, lake, values):
    create_topic(broker, "bounds", columns="a:decimal(9,2),b:decimal(18,2),c:decimal(20,2),d:decimal(38,2)")
    commits = [["-2.57", "1.28"], ["-300.00", "-0.01"], ["2.56", "700.00"]]
    for commit in commits:
        send(values.producer, "bounds", *(dict.fromkeys("abcd", value) for value in commit))
        lake.complete("bounds")
    table = lake.pyiceberg("bounds")

    for column in "abcd":
        for condition, count in [("< -1.00", 2), ("> 1.00", 3), ("= -0.01", 1)]:
            found = values.duckdb.execute(
                f"select count(*) from lake.topics.bounds where {column} {condition}"
            ).fetchone()
            assert found == (count,)
            assert table.scan(row_filter=f"{column} {condition}").to_arrow().num_rows == count


def test_the_events_of_debezium_have_typed_columns(broker, lake, values):
    # Debezium 3.7.1 wrote these keys and values for an insert, an update and a delete in PostgreSQL 15.
    for topic, envelope in [("changes", "auto"), ("wrapped", "none")]:
        create_topic(broker, topic, envelope=envelope)
        for line in Path(__file__).with_name("debezium.tsv").read_text().splitlines():
            key, value = line.split("\t")
            send(values.producer, topic, None if value == "null" else value, key=key)
        lake.complete(topic)
    values.everywhere("changes", "before, after, source, op, _key")

    rows = lake.pyiceberg("changes").scan().to_arrow().sort_by("_offset").to_pylist()
    events = [(row["op"], row["_key"], row["_rest"], "schema" in row) for row in rows]
    assert events == [(op, '{"id":1}', None, False) for op in [*"cud", None]]
    assert rows[0]["after"] == {
        "id": 1,
        "price": Decimal("22.99"),
        "amount": Decimal(f"-{AMOUNT}"),
        "day": date(2026, 3, 1),
        "note": None,
        "photo": b"\0\xff\\",
        "made": datetime(2026, 3, 1, 10, 0, 0, 123456),
        "packed": datetime(2026, 3, 1, 10, 0, 0, 123000),
        "tags": ["a", "b"],
        "paid": datetime.fromisoformat("2026-03-01T01:00:00Z"),
    }
    assert rows[1]["before"] == rows[0]["after"]
    assert rows[1]["after"]["price"] == Decimal("-0.01")
    assert values.everywhere("wrapped", "payload.after.price")[1][0] == ["CPs="]


def test_invalid_json_a_comparison_of_mixed_values_and_a_misspelled_declaration_cause_notices(lake, shell, values):
    values.fill("nan", {"n": 9}, '{"n":NaN}', {"n": "100"}, columns="m:long")
    values.fill("prefixed", 'log: {"n":1}', {"n": 2})

    for topic, notice, page, text in [
        ("nan", "lacks 1 of the records", "/topics/nan/table", "nan.errors"),
        ("nan", "`m` in yeoul.table.columns matches no field", "/topics/nan/table", "Check its spelling"),
        ("nan", "compare them as text", "/api/v1/sql?q=select+max(n)+from+nan", '"compared_as_text":["n"]'),
        ("prefixed", "not valid JSON", "/topics/prefixed/table", "not valid JSON"),
    ]:
        shell.rows(f'select max(t.n) from "lake"."topics"."{topic}" t', values.catalog, notice=notice)
        assert text in values.get(page), f"{page} lacks {text}"
    assert lake.log.read_text().count("matches no field") == 1

    shell.fails("select sum(n) from lake.topics.nan", values.catalog, says="Query their text in `n.text`")


def test_yeoul_sql_and_the_console_count_the_records_that_a_stopped_lake_has_missed(broker, lake, shell, values):
    """`yeoul sql` and the console count the records that a stopped lake has missed, also in a new partition."""
    values.fill("overtaken", {"n": 1})
    lake.stop()
    admin = AdminClient({"bootstrap.servers": broker.bootstrap})
    admin.create_partitions([NewPartitions("overtaken", 2)])["overtaken"].result(PATIENCE_SECONDS)
    for partition in (0, 1):
        send(producer_for(broker), "overtaken", *[{"n": 1}] * 3, partition=partition)
    for deletion in admin.delete_records([TopicPartition("overtaken", partition, 3) for partition in (0, 1)]).values():
        deletion.result(PATIENCE_SECONDS)
    lake.start()
    wait_until(
        lambda: "of 5 offsets" in lake.metadata("overtaken")["properties"].get("yeoul.warnings", ""),
        PATIENCE_SECONDS,
        "the table warns",
    )

    assert lake.metadata("overtaken")["properties"]["yeoul.complete"] == "false"
    shell.fails("from lake.topics.overtaken", values.catalog, says="yeoul lake accept")
    assert shell.values("select count(*) from lake.snapshots.overtaken", values.catalog, notice="of 5 offsets") == [[2]]

    page = values.get("/topics/overtaken/table")
    assert "of 5 offsets" in page, "the console hides the gap"
    assert "has all messages" not in page, "the console hides the gap"

    lake.accept("overtaken", "--execute")
    assert shell.values("select count(*) from lake.topics.overtaken", values.catalog, notice="of 5 offsets") == [[2]]


def test_neither_a_replaced_value_nor_a_deleted_topic_gives_a_column_its_type(broker, lake, shell, values):
    create_topic(broker, "replaced")
    send(values.producer, "replaced", {"u": "n/a"}, {"u": 4}, key="pen")
    lake.complete("replaced")
    assert shell.values("select sum(u)::int from current.replaced", values.catalog) == [[4]]

    admin = AdminClient({"bootstrap.servers": broker.bootstrap, "log_level": 0})
    admin.delete_topics(["replaced"])["replaced"].result(30)
    create_topic(broker, "replaced")
    send(producer_for(broker), "replaced", {"u": 9}, {"u": 10})
    assert "created again" in lake.refusal("replaced")

    query = "select max(u) from replaced"
    assert shell.values(query, values.catalog) == [[10]]
    assert json.loads(values.get("/api/v1/sql?" + urllib.parse.urlencode({"q": query})))["rows"] == [["10"]]
    assert "created again" in values.get("/topics/replaced/table")


def test_the_tab_table_has_the_records_own_columns_also_after_the_lake_has_stopped_filling_it(broker, values):
    def table():
        return json.loads(values.get("/api/v1/topics/lines/table"))["table"]

    values.fill("lines", "plain text")
    own = {"_value": "string", "_offset": "long", "_key": "string", "_headers": "list"}
    assert own.items() <= {column["name"]: column["type"] for column in table()["columns"]}.items()

    yeoul("topics", "alter", "lines", "--bootstrap-server", broker.bootstrap, "--config", "yeoul.table.enable=false")
    wait_until(lambda: not table()["is_filled"], PATIENCE_SECONDS, "the lake leaves the table")
    assert "no longer adds messages" in values.get("/topics/lines/table")


def test_yeoul_sql_reads_the_last_commit_without_a_broker(lake, shell, values):
    values.fill("outage", {"n": 1})

    query, nowhere = "select n from lake.snapshots.outage", f"127.0.0.1:{reserve_port()}"
    assert shell.values(query, values.catalog, address=nowhere, notice="only the lake's tables") == [[1]]


def test_yeoul_sql_starts_from_the_tables_profile_and_queries_the_lakes_tables(lake, shell, values):
    values.fill("shop.new-orders", {"n": 0.5, "text": "x" * 5000}, {"n": 1})
    newest = shell.values(
        "select typeof(n), n from shop.new-orders", "--newest=1K", values.catalog, notice="only the newest"
    )
    assert newest == [["DOUBLE", 1]]

    query = "select sum(a.n + b.n) from lake.topics.shop.new-orders a join shop.new-orders b using (_offset)"
    assert shell.values(query, values.catalog) == [[3]]

    shell.fails("from lake.topics.absent", values.catalog, says="The lake has no table `absent`")
    shell.fails(query, f"{values.catalog}/v1", says="No catalog answers")
    lake.stop()
    shell.fails(query, values.catalog, says="Start `yeoul lake`")
    assert "No lake answers" in values.get("/topics/shop.new-orders/table"), "the console shows a table without a lake"
