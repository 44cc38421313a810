"""Upsert tables have the newest row of each key. At night, they also follow PostgreSQL through Debezium."""

import itertools
import json
import random
import shutil
import subprocess
from decimal import Decimal
from pathlib import Path

from confluent_kafka import TopicPartition

from tests.data.lake import erasure
from tests.data.lake.lakes import PATIENCE_SECONDS, Lake, load_extension, producer_for, send, summary
from tests.data.schemas import converters, postgres
from tests.data.schemas.registries import avro, record, registry_broker
from tests.data.sql.shell import DUCKDB, Shell
from tests.harness.checks import check, same, wait_until
from tests.harness.isolation import read_committed

PROPERTIES = {"log.cleaner.backoff.ms": "50", "transaction.state.log.num.partitions": "1"}
UPSERT = {"yeoul.table.enable": "true", "yeoul.table.mode": "upsert"}
DEBEZIUM = {**UPSERT, "yeoul.table.envelope": "debezium"}
COMPACTED = {
    "cleanup.policy": "compact",
    "delete.retention.ms": "0",
    "segment.ms": "1",
    "min.cleanable.dirty.ratio": "0",
}


class Upserts:
    def __init__(self, broker, lake):
        self.broker, self.lake, self.shell = broker, lake, Shell(broker)
        self.producer, self.duckdb = producer_for(broker), lake.duckdb()

    def create(self, topic, settings, partitions=1):
        self.shell.create(topic, partitions, **settings)
        self.producer.list_topics(topic, PATIENCE_SECONDS)

    def expect(self, topic, columns, rows):
        """Checks both engines, and returns the table's metadata."""
        metadata, rows = self.lake.complete(topic), sorted(rows)
        same(sorted(self.duckdb.sql(f"select {columns} from lake.topics.{topic}").fetchall()), rows)
        same(self.duckdb.sql(f"select count(*) from lake.topics.{topic}").fetchone(), (len(rows),))
        found = self.lake.pyiceberg(topic).scan().to_arrow().select(columns.split(",")).to_pylist()
        same(sorted(tuple(row.values()) for row in found), rows)
        return metadata

    def updates(self):
        self.create("stock", UPSERT, 3)
        stock, dice, deletes = {}, random.Random(1), 0
        for turn in range(10):
            for key in map(str, dice.sample(range(200), 12 if turn else 200)):
                stock[key] = None if turn and dice.random() < 0.3 else turn + (0.5 if turn == 6 else 1)
                self.producer.produce("stock", stock[key] and json.dumps({"n": stock[key]}), key)
            same(self.producer.flush(PATIENCE_SECONDS), 0)
            if turn == 3:
                self.lake.kill()
                self.lake.start()
            metadata = self.expect("stock", "_key,n", (row for row in stock.items() if row[1]))
            deletes += int(summary(metadata)["total-delete-files"])
        check(deletes > 0, "the engines have read no delete file")
        total = sum(filter(None, stock.values()))
        same(
            self.duckdb.sql(f"select sum(n) from iceberg_scan('{self.lake.location}/topics/stock')").fetchone(),
            (total,),
        )
        installs = ";".join(
            load_extension(name).replace("load", "install", 1) for name in ("httpfs", "avro", "iceberg")
        )
        subprocess.run([DUCKDB, "-c", installs], env=self.shell.environment, check=True)
        done = self.shell.yeoul("sql", f"--catalog={self.lake.url}", "select sum(n) from lake.topics.stock")
        check(str(total).encode() in done.stdout, f"the sum is {total}: {done}")
        done = self.shell.yeoul("sql", f"--catalog={self.lake.url}", "select sum(n) from stock")
        check(b"lake.topics." in done.stderr, f"no notice says that the topic has the history: {done}")

    def odd_records(self):
        self.create("odd", UPSERT)
        for version in (1, 2):
            send(
                self.producer,
                "odd",
                {"n": version},
                key=json.dumps({"schema": {"type": "string", "version": version}, "payload": "a"}),
            )
        send(self.producer, "odd", {"n": 3}, "broken", key="b")
        send(self.producer, "odd", {"n": 4})
        aborting = producer_for(self.broker, **{"transactional.id": "aborting"})
        aborting.list_topics("odd", PATIENCE_SECONDS)
        aborting.init_transactions(PATIENCE_SECONDS)
        aborting.begin_transaction()
        send(aborting, "odd", {"n": 5}, None, key="a")
        aborting.abort_transaction(PATIENCE_SECONDS)
        send(self.producer, "odd", {"n": 6}, key="c")
        wait_until(
            lambda: self.duckdb.sql("from lake.topics.odd where _key = 'c'").fetchall(),
            PATIENCE_SECONDS,
            "the last row",
        )
        same(self.expect("odd", "_key,n", [("a", 2), ("c", 6)])["properties"]["yeoul.error-rows"], "2")

    def debezium_in_avro(self):
        self.create("events", DEBEZIUM)
        row = record(
            "Value",
            id="int",
            price={"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2},
            note=["null", "string"],
        )
        schema = record("Envelope", before=["null", row], after=["null", "Value"], op="string")
        number = self.broker.registry.register("events-value", schema)
        keys = [
            (self.broker.registry.register("events-key", key), key)
            for key in (record("Key", id="int"), record("Key", id="long"))
        ]
        for price, (op, key, version) in enumerate([("r", 1, 0), ("c", 2, 0), ("c", 3, 0), ("u", 1, 1), ("d", 2, 1)]):
            event = {"op": op, "before" if op == "d" else "after": {"id": key, "price": Decimal(price) / 100}}
            send(self.producer, "events", avro(number, schema, event), key=avro(*keys[version], {"id": key}))
        self.expect("events", "id,price,note", [(1, Decimal("0.03"), None), (3, Decimal("0.02"), None)])

    def erased_key(self):
        self.create("people", UPSERT)
        for keys in ([erasure.SECRET, *"abcdefgh"], [erasure.SECRET, "a"]):
            for key in keys:
                send(self.producer, "people", {"n": len(keys)}, key=key)
            self.lake.complete("people")
        erasure.wait_for_table(self.broker, self.lake, erasure.erase(self.broker, "people", "--key", erasure.SECRET))
        self.expect("people", "_key,n", [("a", 2), *((key, 9) for key in "bcdefgh")])
        files = [
            path for path in Path(self.lake.location, "topics/people").rglob("*.*") if ".deletes." not in path.name
        ]
        same([path for path in files if erasure.SECRET.encode() in erasure.decoded(path.name, path.read_bytes())], [])

    def missed_tombstones(self):
        for topic, settings in (("compacted", COMPACTED), ("expired", {})):
            self.create(topic, {**UPSERT, **settings})
            for key in "ab":
                send(self.producer, topic, {"n": 1}, key=key)
            self.lake.complete(topic)
        self.lake.kill()
        for topic in ("compacted", "expired"):
            send(self.producer, topic, None, key="a")

        def is_compacted():
            send(self.producer, "compacted", {"n": 2}, key="c")
            return all(message.key() != b"a" for message in read_committed(self.broker.bootstrap, "compacted"))

        wait_until(is_compacted, PATIENCE_SECONDS, "compaction removes the tombstone")
        for deleted in self.shell.admin.delete_records([TopicPartition("expired", 0, 3)]).values():
            deleted.result(PATIENCE_SECONDS)
        self.lake.start()
        self.expect("compacted", "_key,n", [("b", 1), ("c", 2)])
        wait_for_reason(self.lake, "expired", "outdated or deleted rows")

    def old_copy(self):
        """The broker repeats its leader epoch, and passes the old offsets while the lake is down."""
        topics = {
            "copied": {**UPSERT, **COMPACTED, "delete.retention.ms": "3600000"},
            "appended": {"yeoul.table.enable": "true"},
        }
        topics["erased_early"] = topics["appended"]

        def write(keys, number):
            producer = producer_for(self.broker)
            for topic, key in itertools.product(topics, keys):
                send(producer, topic, {"n": number}, key=key)

        for topic, settings in topics.items():
            self.create(topic, settings)
        write("a", 0)
        self.broker.stop()
        copy = shutil.copytree(self.broker.data, self.broker.home / "copy")
        self.broker.start()
        write("bcd", 1)
        for topic in topics:
            self.lake.complete(topic)
        self.lake.kill()
        self.broker.stop()
        shutil.rmtree(self.broker.data)
        copy.rename(self.broker.data)
        self.broker.start()
        write("effffffg", 2)
        wait_until(
            lambda: len(list(read_committed(self.broker.bootstrap, "copied"))) < 9,
            PATIENCE_SECONDS,
            "compaction leaves gaps",
        )
        send(producer_for(self.broker), "erased_early", {"n": 3}, key="d")
        early = erasure.erase(self.broker, "erased_early", "--key", "d")
        self.lake.start()
        rows = [("a", 0), *((key, 1) for key in "bcd"), *((key, 2) for key in "effffffg")]
        self.expect("appended", "_key,n", rows)
        check(
            "only copy" in self.expect("copied", "_key,n", set(rows))["properties"]["yeoul.warnings"],
            "the table does not warn",
        )
        send(producer_for(self.broker), "appended", {"n": 3}, key="d")
        erasure.wait_for_table(self.broker, self.lake, erasure.erase(self.broker, "appended", "--key", "d"))
        erasure.wait_for_table(self.broker, self.lake, early)
        for topic in ("appended", "erased_early"):
            self.expect(topic, "_key,n", (row for row in rows if row[0] != "d"))

    def backdated(self):
        """Records with old timestamps reuse the lost offsets: before later records, in a shorter log, and until compaction removes them."""
        appended = {"yeoul.table.enable": "true", "yeoul.table.format": "json", "retention.ms": "-1"}
        topics = {"followed": appended, "shorter": appended, "traceless": {**UPSERT, **COMPACTED}}

        def write(topic, keys, timestamp=1000):
            producer = producer_for(self.broker)
            for key in keys:
                send(producer, topic, "broken" if key.isupper() else {"n": 1}, key=key, timestamp=timestamp)

        for topic, settings in topics.items():
            self.create(topic, settings)
            write(topic, "a")
        self.broker.stop()
        copy = shutil.copytree(self.broker.data, self.broker.home / "backdated")
        self.broker.start()
        for topic in topics:
            write(topic, "bcdX")
            self.lake.complete(topic)
        self.lake.kill()
        self.broker.stop()
        shutil.rmtree(self.broker.data)
        copy.rename(self.broker.data)
        self.broker.start()
        write("followed", "eY")
        write("followed", "fgh", 2000)
        write("shorter", "eY")
        write("traceless", "eeee")
        times = itertools.count(2000, 1000)

        def is_compacted():
            write("traceless", "e", next(times))
            return not any(0 < message.offset() < 5 for message in read_committed(self.broker.bootstrap, "traceless"))

        wait_until(is_compacted, PATIENCE_SECONDS, "compaction removes the reused offsets")
        self.lake.start()
        for topic, keys in (("followed", "abcdefgh"), ("shorter", "abcde")):
            same(self.expect(topic, "_key", zip(keys))["properties"]["yeoul.error-rows"], "2")
        wait_until(
            lambda: "cannot tell" in self.lake.metadata("traceless")["properties"].get("yeoul.incomplete-reason", ""),
            PATIENCE_SECONDS,
            "the table doubts its rows",
        )
        same(sorted(self.duckdb.sql("select _key from lake.topics.traceless").fetchall()), list(zip("abcde")))
        write("traceless", "bcd")
        self.expect("traceless", "_key", zip("abcde"))


def wait_for_reason(lake, topic, reason):
    def has_reason():
        lake.get("namespaces/topics/tables")
        try:
            properties = lake.metadata(f"{topic}?commit=false")["properties"]
        except OSError:
            return False
        return reason in properties.get("yeoul.incomplete-reason", "")

    wait_until(has_reason, PATIENCE_SECONDS, f"{topic} is incomplete: {reason}")


def too_many_keys(broker):
    with Lake(broker, "--topics", "stock", "--upsert-keys-max", "10") as lake:
        wait_for_reason(lake, "stock", "higher --upsert-keys-max")


def run(suite):
    with registry_broker(suite, PROPERTIES) as broker:
        with Lake(broker, *erasure.NO_GRACE) as lake:
            upserts = Upserts(broker, lake)
            suite.step("an upsert table has the newest rows under merges, a widening and a kill", upserts.updates)
            suite.step("it handles null keys, broken values, aborted records and a new key schema", upserts.odd_records)
            suite.step(
                "it follows Debezium's events in Avro, also when the key's schema id changes", upserts.debezium_in_avro
            )
            suite.step("an erasure also removes the replaced rows from its files", upserts.erased_key)
            suite.nightly_step(
                "it repairs a tombstone lost to compaction, and reports one lost to retention",
                upserts.missed_tombstones,
            )
            suite.nightly_step(
                "tables keep lost rows and get all new ones after a start from old files", upserts.old_copy
            )
            suite.nightly_step("they also do if the new records have old timestamps", upserts.backdated)
        suite.step("it pauses with too many keys, and names the flag", too_many_keys, broker)
        suite.nightly_step(
            "PostgreSQL with Debezium equals its tables in four engines after kills", postgres.follow, broker
        )
        suite.nightly_step("it also equals them with each converter and usual transform", converters.follow, broker)
        if suite.failed:
            print(f"-- last lines of the lake's log:\n{lake.last_words()}", flush=True)
