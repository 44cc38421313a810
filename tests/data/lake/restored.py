"""A table continues when a restore brings its topic back, also in a new cluster."""

import json
import shutil
import urllib.error
from unittest.mock import patch

import pytest
from confluent_kafka.admin import AdminClient

from tests.data.lake.tables import ordered_rows
from tests.harness.broker import CLUSTER_ID, Broker
from tests.harness.checks import wait_until
from tests.harness.commands import yeoul
from tests.harness.lakes import PATIENCE_SECONDS, Lake, create_topic, producer_for, send

pytestmark = [pytest.mark.nightly, pytest.mark.yeoul_only, pytest.mark.area("tables")]

TOPIC = "t-restored"
BACKUP = {
    "remote.log.storage.system.enable": "true",
    "yeoul.backup.enable": "true",
    "auto.create.topics.enable": "false",
    "remote.log.manager.task.interval.ms": 200,
    "yeoul.tier.backup.interval.ms": 500,
    "yeoul.tier.heartbeat.interval.ms": 400,
}


def backup_command(broker, *words):
    return yeoul("backup", *words, "--bootstrap-server", broker.bootstrap, "--output", "json", code=None)


def stored_ends(broker, store):
    report = json.loads(backup_command(broker, "restore", "--from", store, "--dry-run").stdout or "{}")
    return [it["endOffset"] for it in report.get("partitions", [])]


def test_a_table_gets_no_row_twice_when_a_restore_brings_its_topic_back(tmp_path, tmp_path_factory):
    """The same copy returns three times: at once, after its restored topic, and after another topic with its name."""
    store = tmp_path_factory.mktemp("store")
    with (
        Broker(tmp_path, "yeoul", BACKUP | {"rsm.config.url": f"file://{store}"}) as broker,
        Lake(broker) as lake,
    ):
        duckdb = lake.duckdb()
        admin = AdminClient({"bootstrap.servers": broker.bootstrap, "log_level": 0})

        def add(number):
            send(producer_for(broker), TOPIC, {"n": number})
            if number == 3:
                # The copy lacks the record that followed its last restore.
                lake.accept_lost_rows(TOPIC)
            assert sorted(ordered_rows(duckdb, TOPIC, "n")) == [(n,) for n in range(number + 1)]

        def delete():
            admin.delete_topics([TOPIC])[TOPIC].result(30)

        create_topic(broker, TOPIC)
        add(0)
        add(1)
        wait_until(lambda: stored_ends(broker, store) == [2], PATIENCE_SECONDS, "the store has both records", pause=0.5)
        delete()
        (copy,) = json.loads(backup_command(broker, "deleted").stdout)
        for number, is_restored in (2, True), (3, True), (4, False), (5, True):
            if is_restored:
                done = backup_command(broker, "restore", "--topic", TOPIC, "--topic-id", copy["topicId"])
                assert done.returncode == 0, done.stderr
            else:
                create_topic(broker, TOPIC)
                lake.accept_recreation(TOPIC)
            if number == 5:
                # Without this topic's fingerprints, the lake must see the shorter log before it grows again.
                lake.accept_lost_rows(TOPIC)
                lake.complete(TOPIC)
            add(number)
            delete()


def test_the_tables_continue_in_a_new_cluster_after_the_operator_has_accepted_it(tmp_path_factory):
    """The backup lacks a row and a bad record of `t-log`, and a tombstone of `t-stock`."""
    first, second, store, backup, tables = (tmp_path_factory.mktemp("restored") for _ in range(5))

    def send_each(broker, value):
        for topic in "t-log", "t-stock":
            send(producer_for(broker), topic, value, key="pen")

    with (
        Broker(first, "yeoul", BACKUP | {"rsm.config.url": f"file://{store}"}) as broker,
        Lake(broker, location=str(tables)) as lake,
    ):
        create_topic(broker, "t-log")
        create_topic(broker, "t-stock", mode="upsert")
        send_each(broker, {"n": 1})
        wait_until(lambda: stored_ends(broker, store) == [1, 1], PATIENCE_SECONDS, "the store has both", pause=0.5)
        broker.stop()
        shutil.copytree(store, backup, dirs_exist_ok=True)
        broker.restart()
        send(producer_for(broker), "t-log", {"n": 2}, "lost")
        send(producer_for(broker), "t-stock", None, key="pen")
        for topic in "t-log", "t-stock":
            lake.complete(topic)

    cluster_id = "YW5vdGhlci1jbHVzdGVyIQ"
    with (
        patch("tests.harness.broker.CLUSTER_ID", cluster_id),
        Broker(second, "yeoul", BACKUP | {"rsm.config.url": f"file://{second}/store"}) as broker,
    ):
        done = backup_command(broker, "restore", "--from", backup)
        assert done.returncode == 0, done.stderr

        with Lake(broker, location=str(tables)) as lake:
            assert "Nothing was changed" in lake.accept("t-log", "--cluster-id", cluster_id)
            for wrong in "", "ID":
                refused = yeoul("lake", "accept", "t-log", "--location", tables, "--cluster-id", wrong, code=2)
                assert "expected the id of the restored cluster" in refused.stderr
            with pytest.raises(urllib.error.HTTPError) as refusal:
                lake.metadata("t-log")
            assert f"accept --topic t-log --cluster-id {cluster_id}" in refusal.value.read().decode()

            lake.stop()
            for topic in "t-log", "t-stock":
                assert f"no longer to {CLUSTER_ID}" in lake.accept(topic, "--cluster-id", cluster_id, "--execute")
            lake.start()
            lake.complete("t-stock")
            assert ordered_rows(lake.duckdb(), "t-stock", "n") == [(1,)]

            lake.accept_lost_rows("t-log")
            send(producer_for(broker), "t-log", "new")
            send_each(broker, {"n": 3})
            for topic, numbers in ("t-log", [1, 2, 3]), ("t-stock", [3]):
                lake.complete(topic)
                assert sorted(ordered_rows(lake.duckdb(), topic, "n")) == [(n,) for n in numbers]
            assert lake.refusal("t-log.errors") is None
            assert sorted(lake.pyiceberg("t-log.errors").scan().to_arrow()["_value"].to_pylist()) == [b"lost", b"new"]
