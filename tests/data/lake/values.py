"""The lake, `yeoul sql` and the console give a topic the same columns, with exact values."""

import json
import os
import subprocess
import tempfile
import urllib.parse
import urllib.request
from datetime import date, datetime
from decimal import Decimal
from pathlib import Path
from unittest.mock import patch

from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient, NewPartitions

from tests.data.lake.lakes import PATIENCE_SECONDS, Lake, create_topic, declare, load_extension, producer_for, send
from tests.data.sql.shell import DUCKDB, Shell
from tests.harness.broker import Broker
from tests.harness.checks import check, same, wait_until
from tests.harness.ports import reserve_ports

AMOUNT = "12345678901234567.89"
MIXED = 'STRUCT("text" VARCHAR)'


class Values:
    def __init__(self, broker, lake, console):
        self.broker, self.lake, self.console = broker, lake, console
        self.producer, self.duckdb, self.shell = producer_for(broker), lake.duckdb(), Shell(broker)
        self.catalog = f"--catalog={lake.url}"
        installs = ";".join(
            load_extension(name).replace("load", "install", 1) for name in ("httpfs", "avro", "iceberg")
        )
        subprocess.run([DUCKDB, "-c", installs], env=self.shell.environment, check=True)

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
        same(self.shell.values(query.replace("TOPIC", topic), "--catalog=", notice=notice), rows)
        same(
            json.loads(self.get("/api/v1/sql?" + urllib.parse.urlencode({"q": query.replace("TOPIC", topic)})))["rows"],
            rows,
        )
        half = len(rows[0]) // 2
        return rows[0][:half], [row[half:] for row in rows]

    def numbers(self):
        """fractions, long numbers and mixed values are exact after whole numbers"""
        self.fill(
            "numbers",
            '{"rate":0,"amount":1234567.1,"id":1,"wei":9,"l":[{"p":1}]}',
            f'{{"rate":0.15,"amount":{AMOUNT},"id":{-(2**100)},"wei":{2**200},"l":[{{"p":{AMOUNT}}},null]}}',
        )
        same(
            self.everywhere("numbers", "rate, amount, id, wei, l[1].p"),
            (
                ["DOUBLE", "DECIMAL(38,9)", "DECIMAL(38,0)", MIXED, "DECIMAL(38,9)"],
                [
                    ["0.0", "1234567.100000000", "1", "{'text': 9}", "1.000000000"],
                    ["0.15", AMOUNT + "0" * 7, str(-(2**100)), f"{{'text': {2**200}}}", AMOUNT + "0" * 7],
                ],
            ),
        )
        self.shell.fails("select sum(wei) from numbers", says="Query their text in `wei.text`")
        check(
            "`rate` becomes double, because of the record at offset 1 of partition 0" in self.lake.log.read_text(),
            self.lake.last_words(),
        )

    def names(self):
        """similar names, names with dots and changing names all have columns"""
        counts = {f"user{number}": number for number in range(600)}
        self.fill(
            "names",
            {"e": 1, "log.level": "info", "counts": {"a": 0.5}, "cut": "a\ud83d"},
            {"E": 2, "log": {"level": "error"}, "counts": counts, "amount": 5},
        )
        self.everywhere("names", "* exclude (_timestamp) replace (md5(counts::varchar) as counts)")
        same(
            self.everywhere("names", "e_c2ec, E_308b, log.level, counts['a'], counts['user599'], amount, cut")[1],
            [["1", None, None, "0.5", None, None, "a\ufffd"], [None, "2", "error", None, "599.0", "5", None]],
        )
        first, second = self.lake.pyiceberg("names").scan().to_arrow().sort_by("_offset").to_pylist()
        check("info" in first.values() and dict(second["counts"]) == counts, f"PyIceberg reads {first}")
        self.shell.fails('select sum("E") from names', says="the field `E` is in the column `E_308b`")

    def declarations(self):
        """a changed declaration applies to existing rows, and each place reports the misfits"""
        self.fill("declared", {"price": "19.99", "t": 1772359200}, {"price": 0.125})
        same(
            json.loads(declare(self.broker, self.lake, "declared", "price:decimal(18,2),t:timestamp")["yeoul.misfits"]),
            {"price": 1, "t": 1},
        )
        same(
            self.everywhere("declared", "price, t, _rest", notice="`price` is null for 1 of"),
            (
                ["DECIMAL(18,2)", "TIMESTAMP", "VARCHAR"],
                [["19.99", None, '{"t":1772359200}'], [None, None, '{"price":0.125}']],
            ),
        )
        table = json.loads(self.get("/api/v1/topics/declared/table"))["table"]
        same(
            (table["misfits"][0], table["columns"][0]["type"], table["delay"]),
            ({"column": "price", "count": 1}, "decimal(18, 2)", None),
        )
        page = self.get("/topics/declared/table")
        check("Sums miss them" in page and "has all messages from before" in page, page)
        same(
            declare(self.broker, self.lake, "declared", "price:decimal(18,3),t:timestamp(s)").get("yeoul.misfits"), None
        )
        same(self.everywhere("declared", "price, t")[1], [["19.990", "2026-03-01 10:00:00"], ["0.125", None]])
        declare(self.broker, self.lake, "declared", "")
        same(
            self.everywhere("declared", "price.text, t"),
            (["VARCHAR", "BIGINT"], [["19.99", "1772359200"], ["0.125", None]]),
        )

    def bounds(self):
        """filters find negative and positive decimals of each size"""
        create_topic(self.broker, "bounds", columns="a:decimal(9,2),b:decimal(18,2),c:decimal(20,2),d:decimal(38,2)")
        commits = [["-2.57", "1.28"], ["-300.00", "-0.01"], ["2.56", "700.00"]]
        for commit in commits:
            send(self.producer, "bounds", *(dict.fromkeys("abcd", value) for value in commit))
            self.lake.complete("bounds")
        table = self.lake.pyiceberg("bounds")
        for column in "abcd":
            for condition, count in [("< -1.00", 2), ("> 1.00", 3), ("= -0.01", 1)]:
                same(
                    self.duckdb.execute(
                        f"select count(*) from lake.topics.bounds where {column} {condition}"
                    ).fetchone(),
                    (count,),
                )
                same(table.scan(row_filter=f"{column} {condition}").to_arrow().num_rows, count)

    def debezium(self):
        """the events of Debezium have typed columns"""
        # Debezium 3.7.1 wrote these keys and values for an insert, an update and a delete in PostgreSQL 15.
        for topic, envelope in [("changes", "auto"), ("wrapped", "none")]:
            create_topic(self.broker, topic, envelope=envelope)
            for line in Path(__file__).with_name("debezium.tsv").read_text().splitlines():
                key, value = line.split("\t")
                send(self.producer, topic, None if value == "null" else value, key=key)
            self.lake.complete(topic)
        self.everywhere("changes", "before, after, source, op, _key")
        rows = self.lake.pyiceberg("changes").scan().to_arrow().sort_by("_offset").to_pylist()
        same(
            [(row["op"], row["_key"], row["_rest"], "schema" in row) for row in rows],
            [(op, '{"id":1}', None, False) for op in [*"cud", None]],
        )
        same(
            rows[0]["after"],
            {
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
            },
        )
        same((rows[1]["before"], rows[1]["after"]["price"]), (rows[0]["after"], Decimal("-0.01")))
        same(self.everywhere("wrapped", "payload.after.price")[1][0], ["CPs="])

    def notices(self):
        """invalid JSON, a comparison of mixed values and a misspelled declaration cause notices"""
        self.fill("nan", {"n": 9}, '{"n":NaN}', {"n": "100"}, columns="m:long")
        self.fill("prefixed", 'log: {"n":1}', {"n": 2})
        for topic, notice, page, text in [
            ("nan", "lacks 1 of the records", "/topics/nan/table", "nan.errors"),
            ("nan", "`m` in yeoul.table.columns matches no field", "/topics/nan/table", "Check its spelling"),
            ("nan", "compare them as text", "/api/v1/sql?q=select+max(n)+from+nan", '"compared_as_text":["n"]'),
            ("prefixed", "not valid JSON", "/topics/prefixed/table", "not valid JSON"),
        ]:
            self.shell.rows(f'select max(t.n) from "lake"."topics"."{topic}" t', self.catalog, notice=notice)
            check(text in self.get(page), f"{page} lacks {text}")
        same(self.lake.log.read_text().count("matches no field"), 1)
        self.shell.fails("select sum(n) from lake.topics.nan", self.catalog, says="Query their text in `n.text`")

    def gaps(self):
        """`yeoul sql` and the console count the records that a stopped lake has missed, also in a new partition"""
        self.fill("overtaken", {"n": 1})
        self.lake.stop()
        admin = AdminClient({"bootstrap.servers": self.broker.bootstrap})
        admin.create_partitions([NewPartitions("overtaken", 2)])["overtaken"].result(PATIENCE_SECONDS)
        for partition in (0, 1):
            send(producer_for(self.broker), "overtaken", *[{"n": 1}] * 3, partition=partition)
        for deletion in admin.delete_records(
            [TopicPartition("overtaken", partition, 3) for partition in (0, 1)]
        ).values():
            deletion.result(PATIENCE_SECONDS)
        self.lake.start()
        wait_until(
            lambda: "of 5 offsets" in self.lake.metadata("overtaken")["properties"].get("yeoul.warnings", ""),
            PATIENCE_SECONDS,
            "the table warns",
        )
        same(self.lake.metadata("overtaken")["properties"]["yeoul.complete"], "false")
        same(
            self.shell.values("select count(*) from lake.topics.overtaken", self.catalog, notice="of 5 offsets"), [[2]]
        )
        page = self.get("/topics/overtaken/table")
        check("of 5 offsets" in page and "has all messages" not in page, "the console hides the gap")

    def tables_in_sql(self):
        """`yeoul sql` starts from the table's profile, and queries the lake's tables"""
        self.fill("shop.new-orders", {"n": 0.5, "text": "x" * 5000}, {"n": 1})
        same(
            self.shell.values(
                "select typeof(n), n from shop.new-orders", "--newest=1K", self.catalog, notice="only the newest"
            ),
            [["DOUBLE", 1]],
        )
        query = "select sum(a.n + b.n) from lake.topics.shop.new-orders a join shop.new-orders b using (_offset)"
        same(self.shell.values(query, self.catalog), [[3]])
        self.shell.fails("from lake.topics.absent", self.catalog, says="The lake has no table `absent`")
        self.shell.fails(query, f"{self.catalog}/v1", says="No catalog answers")
        self.lake.stop()
        self.shell.fails(query, self.catalog, says="Start `yeoul lake`")
        check(
            "No lake answers" in self.get("/topics/shop.new-orders/table"), "the console shows a table without a lake"
        )


def run(suite):
    console, catalog = reserve_ports(2)
    properties = {
        "yeoul.http.listener": f"127.0.0.1:{console}",
        "yeoul.console.lake.url": f"http://127.0.0.1:{catalog}",
    }
    with (
        tempfile.TemporaryDirectory(prefix="yeoul-lake-") as home,
        patch.dict(os.environ, PATH=f"{DUCKDB.parent}:{os.environ['PATH']}"),
        Broker(home, "yeoul", properties=properties) as broker,
        Lake(broker, port=catalog) as lake,
    ):
        values = Values(broker, lake, properties["yeoul.http.listener"])
        for step in (
            values.numbers,
            values.names,
            values.declarations,
            values.bounds,
            values.debezium,
            values.notices,
            values.gaps,
            values.tables_in_sql,
        ):
            suite.step(step.__doc__, step)
