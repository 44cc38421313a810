"""Keeps a log directory with its store and its tables. They have a tiered topic, a backup with a restore point, schemas and erasures.

dispatch.py adds puts and a waiting job, and ledger.py adds an id, a hold and a view.
"""

import contextlib
import fcntl
import io
import os
import shutil
import tempfile
from pathlib import Path

import fastavro
import pytest

from tests.harness.clusters import COMBINED, SECONDS_MAX
from tests.harness.isolation import read_committed
from tests.harness.lakes import Lake, summary
from tests.harness.registries import add_registry, avro, record
from tests.harness.tier.clusters import Directory, TieredCluster, single_node
from tests.harness.tier.histories import TIERED
from tests.harness.tier.restores import PROPERTIES, is_consistent, restore
from tests.storage.upgrades import ledger
from tests.storage.upgrades.archives import VERSIONS, pack, unpack
from tests.storage.upgrades.dispatch import JOBS, SHELF, Dispatch

# Iceberg stores absolute paths, so the tables need the same folder in each run. The other files move to a new folder.
FIXED = Path("/tmp/yeoul-upgrades")
ORDERS, STOCK = "orders", "stock"
CONFIGS = {ORDERS: TIERED, STOCK: {"cleanup.policy": "compact", "yeoul.table.mode": "upsert"}}


class Shop:
    """A single node. `expected` has the acknowledged records as {topic: {key: [offset, value]}}. Only the stock repeats keys."""

    def __init__(self, cluster, expected):
        self.cluster, self.expected = cluster, expected
        self.node = add_registry(cluster[1])

    def write(self, orders, stock):
        """Commits a record with each of these keys, after an aborted attempt."""
        producer = self.cluster.transactional_producer("shop")
        for end in (producer.abort_transaction, producer.commit_transaction):
            producer.begin_transaction()
            sent = {ORDERS: self.send(producer, ORDERS, orders), STOCK: self.send(producer, STOCK, stock)}
            end(SECONDS_MAX)
        self.expected = {topic: self.expected[topic] | sent[topic] for topic in CONFIGS}

    def send(self, producer, topic, keys):
        schema = record(topic, note="string")
        schema_id = self.node.registry.register(f"{topic}-value", schema)
        note = f"one of {keys[0]} to {keys[-1]}"
        reports = []
        for key in keys:
            producer.produce(
                topic, avro(schema_id, schema, {"note": note}), key, on_delivery=lambda *report: reports.append(report)
            )
        assert producer.flush(SECONDS_MAX) == 0
        assert [error for error, _ in reports if error] == []
        return {message.key().decode(): [message.offset(), note] for _, message in reports}

    def erase(self, key):
        """Returns when the log, the store and the tables have confirmed the erasures."""
        for topic, records in self.expected.items():
            self.cluster.yeoul("erase", "--topic", topic, "--key", key, "--execute", "--wait")
            del records[key]

    def wait_for_tier(self):
        last = max(offset for offset, _ in self.expected[ORDERS].values())
        folder = self.node.data / f"{ORDERS}-0"
        self.cluster.until(
            lambda: all(int(path.stem) > last for path in folder.glob("*.log")), "only the tier has the orders"
        )

    def decode(self, value):
        schema = self.node.registry.get(f"/schemas/ids/{int.from_bytes(value[1:5])}/schema")
        return fastavro.schemaless_reader(io.BytesIO(value[5:]), schema)["note"]

    def check_topics(self):
        for topic, records in self.expected.items():
            found = [
                (it.key().decode(), [it.offset(), self.decode(it.value())])
                for it in read_committed(self.node.bootstrap, topic)
            ]
            assert sorted(dict(found).items() if topic == STOCK else found) == sorted(records.items())

    def lake(self):
        return Lake(self.node, "--erasure-grace-ms", "0", location=str(FIXED / "lake"))

    def check_tables(self, lake):
        for topic, records in self.expected.items():
            lake.complete(topic)
            rows = lake.pyiceberg(topic).scan().to_arrow().to_pylist()
            assert sorted((row["_key"], [row["_offset"], row["note"]]) for row in rows) == sorted(records.items())

    def continue_all(self, lake, orders, stock):
        self.write(orders, stock)
        self.wait_for_tier()
        self.check_topics()
        self.check_tables(lake)

    def check_restore(self, dispatch):
        """Format 1 has no `dispatch`, and no restore point."""
        with tempfile.TemporaryDirectory(dir=self.cluster.home) as home:
            restored = Shop(single_node(self.cluster, home), self.expected)
            with restored.cluster:
                report = restore(restored.cluster, self.cluster.store)
                if dispatch:
                    assert report["momentMs"], f"the store has no restore point: {report}"
                    assert is_consistent(report), f"the restore has not reached one moment: {report}"

                restored.check_topics()
                restored.write("z", "z")
                restored.check_topics()

                if dispatch:
                    restored_dispatch = Dispatch(restored.cluster, dispatch.values, dispatch.jobs)
                    restored_dispatch.sell()
                    restored_dispatch.check_restored_jobs()


@contextlib.contextmanager
def empty_shop():
    """Provides a node that is down, and an empty FIXED. Other runs on this machine wait."""
    with contextlib.ExitStack() as stack:
        lock = os.open(FIXED.parent, os.O_RDONLY)
        stack.callback(os.close, lock)
        fcntl.flock(lock, fcntl.LOCK_EX)
        shutil.rmtree(FIXED, ignore_errors=True)
        FIXED.mkdir()
        stack.callback(shutil.rmtree, FIXED)
        home = stack.enter_context(tempfile.TemporaryDirectory(prefix="yeoul-upgrades-"))
        yield Shop(
            TieredCluster(home, [COMBINED], Directory(home, "store"), PROPERTIES), {topic: {} for topic in CONFIGS}
        )


def store(version):
    """The last write replaces only one row of many, because the lake would otherwise merge the delete file away."""
    with empty_shop() as shop, shop.cluster as cluster:
        for topic, configs in CONFIGS.items():
            cluster.create_topic(topic, partitions=1, configs={"yeoul.table.enable": "true", **configs})
        with shop.lake() as lake:
            shop.continue_all(lake, "abcd", "abcdefghijklmnop")
            shop.erase("a")
            shop.continue_all(lake, "ef", "cx")
            assert summary(lake.metadata(STOCK))["total-delete-files"] == "1"
            lake.stop()

        dispatch = Dispatch(cluster, {}, {})
        dispatch.create()
        ledger.create_and_stop(cluster)
        # Files that their own version cannot restore would fail each later one.
        shop.check_restore(dispatch)

        shutil.move(shop.node.data, FIXED / "data")
        shutil.move(cluster.store.path, FIXED / "store")
        pack(FIXED, version, "shop", shop.expected | dispatch.listed())


@pytest.mark.nightly
@pytest.mark.parametrize("version", VERSIONS)
def test_the_program_restores_the_store_and_continues_it_and_the_tables(version):
    with empty_shop() as shop:
        listed = unpack(version, "shop", FIXED)
        shop.expected = {topic: listed[topic] for topic in CONFIGS}
        dispatch = Dispatch(shop.cluster, listed[SHELF], listed[JOBS]) if SHELF in listed else None
        shutil.copytree(FIXED / "data", shop.node.data)
        shutil.copytree(FIXED / "store", shop.cluster.store.path, dirs_exist_ok=True)
        old_metadata = "".join(path.read_text() for path in FIXED.rglob("*.metadata.json"))

        shop.check_restore(dispatch)

        with shop.cluster, shop.lake() as lake:
            shop.check_topics()
            shop.check_tables(lake)
            if dispatch:
                dispatch.sell()
                if version == "bbd65005":
                    dispatch.start_ledger()
                dispatch.continue_jobs()
            if (shop.node.data / f"{ledger.LEDGER}-0").exists():
                ledger.resume(shop.cluster)

            shop.erase("b")
            shop.continue_all(lake, "gh", "dy")
            for topic in CONFIGS:
                assert lake.metadata(topic)["table-uuid"] in old_metadata, (
                    f"the lake has filled a new table for {topic}"
                )
            lake.stop()
            shop.cluster.stop()

        shop.check_restore(dispatch)
