"""Upsert tables have the newest row of each key. At night, they also follow PostgreSQL through Debezium."""

import itertools
import json
import random
import shutil
import time
from decimal import Decimal
from pathlib import Path

import pytest
from confluent_kafka import TopicPartition

from tests.harness.checks import wait_until
from tests.harness.isolation import read_committed
from tests.harness.lake_engines import install_extensions
from tests.harness.lake_erasures import NO_GRACE, erase, wait_for_table
from tests.harness.lakes import PATIENCE_SECONDS, Lake, producer_for, send, summary
from tests.harness.registries import avro, record, registry_broker
from tests.harness.sql_shell import Shell
from tests.harness.table_files import decoded

pytestmark = pytest.mark.usefixtures("lake")

PROPERTIES = {"log.cleaner.backoff.ms": "50", "transaction.state.log.num.partitions": "1"}
# It is the highest value of its column, and short enough for the bounds.
SECRET = "zz-secret"
UPSERT = {"yeoul.table.enable": "true", "yeoul.table.mode": "upsert"}
DEBEZIUM = {**UPSERT, "yeoul.table.envelope": "debezium"}
COMPACTED = {
    "cleanup.policy": "compact",
    "delete.retention.ms": "0",
    "segment.ms": "1",
    "min.cleanable.dirty.ratio": "0",
}


class Upserts:
    """Creates topics, and compares their tables in DuckDB and PyIceberg."""

    def __init__(self, broker, lake):
        self.broker, self.lake, self.shell = broker, lake, Shell(broker)
        self.producer, self.duckdb = producer_for(broker), lake.duckdb()

    def create(self, topic, settings, partitions=1):
        self.shell.create(topic, partitions, **settings)
        self.producer.list_topics(topic, PATIENCE_SECONDS)

    def expect(self, topic, columns, rows):
        """Checks both engines, and returns the table's metadata."""
        metadata, rows = self.lake.complete(topic), sorted(rows)
        assert sorted(self.duckdb.sql(f"select {columns} from lake.topics.{topic}").fetchall()) == rows
        assert self.duckdb.sql(f"select count(*) from lake.topics.{topic}").fetchall() == [(len(rows),)]
        found = self.lake.pyiceberg(topic).scan().to_arrow().select(columns.split(",")).to_pylist()
        assert sorted(tuple(row.values()) for row in found) == rows
        return metadata


def wait_for_reason(lake, topic, reason):
    def has_reason():
        lake.get("namespaces/topics/tables")
        try:
            properties = lake.metadata(f"{topic}?commit=false")["properties"]
        except OSError:
            return False
        return reason in properties.get("yeoul.incomplete-reason", "")

    wait_until(has_reason, PATIENCE_SECONDS, f"{topic} is incomplete: {reason}")


@pytest.fixture(scope="module")
def broker():
    with registry_broker(PROPERTIES) as broker:
        yield broker


@pytest.fixture(scope="module")
def shared_lake(broker):
    with Lake(broker, *NO_GRACE) as lake:
        yield lake


@pytest.fixture(scope="module")
def upserts(broker, shared_lake):
    return Upserts(broker, shared_lake)


def test_an_upsert_table_has_the_newest_rows_under_merges_a_widening_and_a_kill(lake, upserts):
    upserts.create("stock", UPSERT, 3)
    stock, dice, deletes = {}, random.Random(1), 0
    for turn in range(10):
        for key in map(str, dice.sample(range(200), 12 if turn else 200)):
            stock[key] = None if turn and dice.random() < 0.3 else turn + (0.5 if turn == 6 else 1)
            upserts.producer.produce("stock", stock[key] and json.dumps({"n": stock[key]}), key)
        assert upserts.producer.flush(PATIENCE_SECONDS) == 0
        if turn == 3:
            lake.kill()
            lake.start()
        metadata = upserts.expect("stock", "_key,n", (row for row in stock.items() if row[1]))
        deletes += int(summary(metadata)["total-delete-files"])

    assert deletes > 0, "the engines have read no delete file"

    total = sum(filter(None, stock.values()))
    assert upserts.duckdb.sql(f"select sum(n) from iceberg_scan('{lake.location}/topics/stock')").fetchall() == [
        (total,)
    ]

    install_extensions(upserts.shell)
    done = upserts.shell.yeoul("sql", f"--catalog={lake.url}", "select sum(n) from lake.topics.stock")
    assert str(total).encode() in done.stdout, f"the sum is {total}: {done}"

    done = upserts.shell.yeoul("sql", f"--catalog={lake.url}", "select sum(n) from stock")
    assert b"lake.topics." in done.stderr, f"no notice says that the topic has the history: {done}"


def test_it_handles_null_keys_broken_values_aborted_records_and_a_new_key_schema(broker, upserts):
    upserts.create("odd", UPSERT)
    for version in (1, 2):
        send(
            upserts.producer,
            "odd",
            {"n": version},
            key=json.dumps({"schema": {"type": "string", "version": version}, "payload": "a"}),
        )
    send(upserts.producer, "odd", {"n": 3}, "broken", key="b")
    send(upserts.producer, "odd", {"n": 4})
    aborting = producer_for(broker, **{"transactional.id": "aborting"})
    aborting.list_topics("odd", PATIENCE_SECONDS)
    aborting.init_transactions(PATIENCE_SECONDS)
    aborting.begin_transaction()
    send(aborting, "odd", {"n": 5}, None, key="a")
    aborting.abort_transaction(PATIENCE_SECONDS)
    send(upserts.producer, "odd", {"n": 6}, key="c")
    wait_until(
        lambda: upserts.duckdb.sql("from lake.topics.odd where _key = 'c'").fetchall(),
        PATIENCE_SECONDS,
        "the last row",
    )

    assert upserts.expect("odd", "_key,n", [("a", 2), ("c", 6)])["properties"]["yeoul.error-rows"] == "2"


def test_it_follows_debeziums_events_in_avro_also_when_the_keys_schema_id_changes(broker, upserts):
    upserts.create("events", DEBEZIUM)
    row = record(
        "Value",
        id="int",
        price={"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2},
        note=["null", "string"],
    )
    schema = record("Envelope", before=["null", row], after=["null", "Value"], op="string")
    number = broker.registry.register("events-value", schema)
    keys = [
        (broker.registry.register("events-key", key), key)
        for key in (record("Key", id="int"), record("Key", id="long"))
    ]
    for price, (op, key, version) in enumerate([("r", 1, 0), ("c", 2, 0), ("c", 3, 0), ("u", 1, 1), ("d", 2, 1)]):
        event = {"op": op, "before" if op == "d" else "after": {"id": key, "price": Decimal(price) / 100}}
        send(upserts.producer, "events", avro(number, schema, event), key=avro(*keys[version], {"id": key}))
    upserts.expect("events", "id,price,note", [(1, Decimal("0.03"), None), (3, Decimal("0.02"), None)])


def test_an_erasure_also_removes_the_replaced_rows_from_its_files(broker, lake, upserts):
    upserts.create("people", UPSERT)
    for keys in ([SECRET, *"abcdefgh"], [SECRET, "a"]):
        for key in keys:
            send(upserts.producer, "people", {"n": len(keys)}, key=key)
        lake.complete("people")
    wait_for_table(broker, lake, erase(broker, "people", "--key", SECRET))
    upserts.expect("people", "_key,n", [("a", 2), *((key, 9) for key in "bcdefgh")])

    files = [path for path in Path(lake.location, "topics/people").rglob("*.*") if ".deletes." not in path.name]
    assert [path for path in files if SECRET.encode() in decoded(path.name, path.read_bytes())] == []


@pytest.mark.nightly
def test_it_repairs_a_tombstone_lost_to_compaction_and_reports_one_lost_to_retention(broker, lake, upserts):
    for topic, settings in (("compacted", COMPACTED), ("expired", {})):
        upserts.create(topic, {**UPSERT, **settings})
        for key in "ab":
            send(upserts.producer, topic, {"n": 1}, key=key)
        lake.complete(topic)
    lake.kill()
    for topic in ("compacted", "expired"):
        send(upserts.producer, topic, None, key="a")

    def is_compacted():
        send(upserts.producer, "compacted", {"n": 2}, key="c")
        return all(message.key() != b"a" for message in read_committed(broker.bootstrap, "compacted"))

    wait_until(is_compacted, PATIENCE_SECONDS, "compaction removes the tombstone")
    for deleted in upserts.shell.admin.delete_records([TopicPartition("expired", 0, 3)]).values():
        deleted.result(PATIENCE_SECONDS)
    lake.start()
    upserts.expect("compacted", "_key,n", [("b", 1), ("c", 2)])
    wait_for_reason(lake, "expired", "outdated or deleted rows")


@pytest.mark.nightly
def test_tables_keep_lost_rows_and_get_all_new_ones_after_a_start_from_old_files(broker, lake, upserts):
    """The broker repeats its leader epoch, and passes the old offsets while the lake is down."""
    topics = {
        "copied": {**UPSERT, **COMPACTED, "delete.retention.ms": "3600000"},
        "appended": {"yeoul.table.enable": "true"},
    }
    topics["erased_early"] = topics["appended"]

    def write(keys, number):
        producer = producer_for(broker)
        # A fast disk takes several records in a millisecond. They would share the active segment, which is not compacted.
        for topic, (index, key) in itertools.product(topics, enumerate(keys)):
            send(producer, topic, {"n": number}, key=key, timestamp=time.time_ns() // 1_000_000 + 2 * index)

    for topic, settings in topics.items():
        upserts.create(topic, settings)
    write("a", 0)
    broker.stop()
    copy = shutil.copytree(broker.data, broker.home / "copy")
    broker.start()
    write("bcd", 1)
    for topic in topics:
        lake.complete(topic)
    lake.kill()
    broker.stop()
    shutil.rmtree(broker.data)
    copy.rename(broker.data)
    broker.start()
    write("effffffg", 2)
    wait_until(
        lambda: len(list(read_committed(broker.bootstrap, "copied"))) < 9,
        PATIENCE_SECONDS,
        "compaction leaves gaps",
    )
    send(producer_for(broker), "erased_early", {"n": 3}, key="d")
    early = erase(broker, "erased_early", "--key", "d")
    lake.start()
    for topic in topics:
        lake.accept_lost_rows(topic)
    rows = [("a", 0), *((key, 1) for key in "bcd"), *((key, 2) for key in "effffffg")]
    upserts.expect("appended", "_key,n", rows)

    assert "only copy" in upserts.expect("copied", "_key,n", set(rows))["properties"]["yeoul.warnings"], (
        "the table does not warn"
    )

    send(producer_for(broker), "appended", {"n": 3}, key="d")
    wait_for_table(broker, lake, erase(broker, "appended", "--key", "d"))
    wait_for_table(broker, lake, early)
    for topic in ("appended", "erased_early"):
        upserts.expect(topic, "_key,n", (row for row in rows if row[0] != "d"))


@pytest.mark.nightly
def test_tables_keep_lost_rows_and_get_new_ones_with_old_timestamps_after_a_start_from_old_files(broker, lake, upserts):
    """Records with old timestamps reuse the lost offsets: before later records, in a shorter log, and until compaction removes them."""
    appended = {"yeoul.table.enable": "true", "yeoul.table.format": "json", "retention.ms": "-1"}
    topics = {"followed": appended, "shorter": appended, "traceless": {**UPSERT, **COMPACTED}}

    def write(topic, keys, timestamp=1000):
        producer = producer_for(broker)
        for key in keys:
            send(producer, topic, "broken" if key.isupper() else {"n": 1}, key=key, timestamp=timestamp)

    for topic, settings in topics.items():
        upserts.create(topic, settings)
        write(topic, "a")
    broker.stop()
    copy = shutil.copytree(broker.data, broker.home / "backdated")
    broker.start()
    for topic in topics:
        write(topic, "bcdX")
        lake.complete(topic)
    lake.kill()
    broker.stop()
    shutil.rmtree(broker.data)
    copy.rename(broker.data)
    broker.start()
    write("followed", "eY")
    write("followed", "fgh", 2000)
    write("shorter", "eY")
    write("traceless", "eeee")
    times = itertools.count(2000, 1000)

    def is_compacted():
        write("traceless", "e", next(times))
        return not any(0 < message.offset() < 5 for message in read_committed(broker.bootstrap, "traceless"))

    wait_until(is_compacted, PATIENCE_SECONDS, "compaction removes the reused offsets")
    lake.start()

    for topic, keys in (("followed", "abcdefgh"), ("shorter", "abcde")):
        lake.accept_lost_rows(topic)
        assert upserts.expect(topic, "_key", zip(keys))["properties"]["yeoul.error-rows"] == "2"

    wait_until(
        lambda: "cannot tell" in lake.metadata("traceless")["properties"].get("yeoul.incomplete-reason", ""),
        PATIENCE_SECONDS,
        "the table doubts its rows",
    )
    assert sorted(upserts.duckdb.sql("select _key from lake.snapshots.traceless").fetchall()) == list(zip("abcde"))

    write("traceless", "bcd")
    upserts.expect("traceless", "_key", zip("abcde"))


def test_it_pauses_with_too_many_keys_and_names_the_flag(broker, lake, upserts):
    upserts.create("crowded", UPSERT)
    producer = producer_for(broker)
    for key in range(20):
        send(producer, "crowded", {"n": 1}, key=str(key))
    lake.complete("crowded")
    lake.kill()

    with Lake(broker, "--topics", "crowded", "--upsert-keys-max", "10") as limited:
        wait_for_reason(limited, "crowded", "higher --upsert-keys-max")
