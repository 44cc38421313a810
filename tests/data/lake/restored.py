"""A table continues when `yeoul storage restore --topic` brings its topic back."""

import json

import pytest
from confluent_kafka.admin import AdminClient

from tests.data.lake.tables import ordered_rows
from tests.harness.broker import Broker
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


def storage(broker, *words):
    return yeoul("storage", *words, "--bootstrap-server", broker.bootstrap, "--output", "json", code=None)


def stored_ends(broker, store):
    report = json.loads(storage(broker, "restore", "--from", store, "--dry-run").stdout or "{}")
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
            assert sorted(ordered_rows(duckdb, TOPIC, "n")) == [(n,) for n in range(number + 1)]

        def delete():
            admin.delete_topics([TOPIC])[TOPIC].result(30)

        create_topic(broker, TOPIC)
        add(0)
        add(1)
        wait_until(lambda: stored_ends(broker, store) == [2], PATIENCE_SECONDS, "the store has both records", pause=0.5)
        delete()
        (copy,) = json.loads(storage(broker, "deleted").stdout)
        for number, is_restored in (2, True), (3, True), (4, False), (5, True):
            if is_restored:
                done = storage(broker, "restore", "--topic", TOPIC, "--topic-id", copy["topicId"])
                assert done.returncode == 0, done.stderr
            else:
                create_topic(broker, TOPIC)
                lake.accept_recreation(TOPIC)
            if number == 5:
                # Without this topic's fingerprints, the lake must see the shorter log before it grows again.
                lake.complete(TOPIC)
            add(number)
            delete()
