"""Debezium copies a table of PostgreSQL to two upsert tables: with and without the schema envelope of Kafka Connect."""

import contextlib
import json
import os
import random
import signal

import pytest

from tests.data.schemas.upserts import PROPERTIES
from tests.harness import lake_engines
from tests.harness.checks import wait_until
from tests.harness.connect import Worker
from tests.harness.lake_engines import clickhouse_session
from tests.harness.lakes import Lake, create_topic, summary
from tests.harness.ports import reserve_port
from tests.harness.postgres import connector, database, plugins
from tests.harness.program import write_properties
from tests.harness.registries import registry_broker

pytestmark = [pytest.mark.nightly, pytest.mark.area("upserts")]

SECONDS_MAX = 300
# Only a topic with one partition orders a truncate event exactly.
CONNECTORS = {
    "typed": (3, {}),
    "plain": (
        1,
        {
            "key.converter.schemas.enable": "false",
            "value.converter.schemas.enable": "false",
            "decimal.handling.mode": "string",
            "tombstones.on.delete": "false",
            "skipped.operations": "none",
        },
    ),
}
COLUMNS = "id,turn,price,body"
# Every tenth row has a value that PostgreSQL stores out of line.
INSERT = """insert into items (id, turn, price, body) select n, 0, random() * 1000, repeat(md5(random()::text), 1 + 200 * (n % 10 = 0)::int)
            from generate_series({}, {}) n on conflict do nothing;"""


def worker_for(broker, port):
    converters = {f"{part}.converter": "org.apache.kafka.connect.json.JsonConverter" for part in ("key", "value")}
    source = {**connector(port), "topic.delimiter": "_", **converters}
    files = [
        write_properties(
            broker.home / f"{name}.properties", {**source, "name": name, "topic.prefix": name, "slot.name": name, **own}
        )
        for name, (_, own) in CONNECTORS.items()
    ]
    properties = {
        "bootstrap.servers": broker.bootstrap,
        "plugin.path": plugins(),
        "plugin.discovery": "service_load",
        **converters,
        "offset.storage.file.filename": broker.home / "offsets",
        "offset.flush.interval.ms": 2000,
    }
    return Worker(broker.home, "debezium", "Standalone", properties, files)


def change(sql, turn, dice):
    """Only rows without a large value change their key, because Debezium would not send that value."""
    start = dice.randrange(1, 6000)
    sql(
        INSERT.format(start, start + 200)
        + f"""
        update items set turn = {turn}, price = price + 0.01 where id % 23 = {dice.randrange(23)};
        update items set body = null where id % 211 = {dice.randrange(211)};
        delete from items where id > 0 and id % 67 = {dice.randrange(67)};
        update items set id = -id - {turn}0000 where id > 0 and id % 10 > 0 and id % 101 = {dice.randrange(101)}"""
    )


def pause_with_offsets(worker, file):
    """Without the offsets of its snapshot, Debezium would take another one after a kill, and skip the deletes in between."""

    def has_committed_snapshot(name):
        offset = worker.offset_of(name)
        return offset and (offset.get("snapshot_completed") or not offset.get("snapshot"))

    def pause():
        # The worker truncates the file before each write. Java's serialization of a map ends with `x`.
        worker.process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, worker.process.pid, os.WSTOPPED)
        is_whole = file.read_bytes().endswith(b"}x")
        if not is_whole:
            worker.process.send_signal(signal.SIGCONT)
        return is_whole

    wait_until(
        lambda: all(map(has_committed_snapshot, CONNECTORS)),
        SECONDS_MAX,
        "Connect commits the offsets of the snapshots",
        pause=0.5,
    )
    wait_until(pause, SECONDS_MAX, "the file of offsets is whole")


def lines(rows):
    return sorted("|".join("" if cell is None else str(cell) for cell in row) for row in rows)


def compare_engines(broker, lake, tables, expected):
    deletes = sum(int(summary(lake.complete(table))["total-position-deletes"]) for table in tables)
    assert deletes > 0, "the tables have no delete files"

    # The embedded ClickHouse reads only files below its working directory.
    with (
        lake_engines.session(broker, lake) as session,
        contextlib.chdir(broker.home),
        clickhouse_session(lake) as clickhouse,
    ):
        for table in tables:
            rows = lake.pyiceberg(table).scan().to_arrow().select(COLUMNS.split(",")).to_pylist()
            assert lines(row.values() for row in rows) == expected
            assert lines(session.sql(f"select {COLUMNS} from lake.topics.{table}").collect()) == expected
            assert session.sql(f"select count(*) from lake.topics.{table}").first()[0] == len(expected)
            for total, value in (
                ("count()", len(expected)),
                ("sum(turn)", sum(int(line.split("|")[1]) for line in expected)),
            ):
                assert int(str(clickhouse.query(f"select {total} from lake.`topics.{table}`", "TSV"))) == value

    print(f"{len(expected):,} rows, {deletes:,} position deletes")


@pytest.fixture
def broker():
    with registry_broker(PROPERTIES) as broker:
        yield broker


def test_postgresql_with_debezium_equals_its_tables_in_four_engines_after_kills(broker):
    port = reserve_port()
    dice = random.Random(os.environ.get("SEED", "1"))
    tables = [f"{name}_public_items" for name in CONNECTORS]
    for table, (partitions, _) in zip(tables, CONNECTORS.values(), strict=True):
        create_topic(broker, table, partitions, mode="upsert", envelope="debezium")
    with database(port) as sql, Lake(broker, "--topics", ".*_items", "--commit-interval-ms", "200") as lake:
        sql(
            "create table items (id int primary key, turn int, price numeric(12, 2), body text); create publication dbz_publication for all tables;"
            "alter table items alter body set storage external;" + INSERT.format(0, 5000)
        )
        duckdb = lake.duckdb()

        def source():
            return sorted(sql(f"select {COLUMNS} from items").splitlines())

        def wait_for(names):
            def is_equal(name):
                return (
                    worker.check_running()
                    and '"price"' in json.dumps(lake.complete(name)["schemas"])
                    and lines(duckdb.sql(f"select {COLUMNS} from lake.topics.{name}").fetchall()) == source()
                )

            wait_until(lambda: all(map(is_equal, names)), SECONDS_MAX, "DuckDB reads the rows of PostgreSQL", pause=0.5)

        with worker_for(broker, port) as worker:
            wait_for(tables)
            for turn, victim in enumerate([lake, lake, worker, lake, broker, lake] * 2, 1):
                if turn == 5:
                    sql("alter table items add note text")
                for number in range(4):
                    change(sql, 4 * turn + number, dice)
                    lake.complete(dice.choice(tables))
                if victim is worker:
                    pause_with_offsets(worker, broker.home / "offsets")
                victim.kill()
                victim.start()
                if turn % 3 == 0:
                    change(sql, 100 + turn, dice)
                    wait_for(tables)
            compare_engines(broker, lake, tables, source())
            sql("truncate items;" + INSERT.format(0, 9))
            wait_for(tables[1:])
