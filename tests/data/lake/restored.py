"""A table continues when `yeoul storage restore --topic` brings its topic back."""

import json
import subprocess
import tempfile

from tests.data.lake.lakes import PATIENCE_SECONDS, Lake, create_topic, producer_for, send
from tests.data.lake.tables import Tables
from tests.harness.broker import Broker, yeoul_binary
from tests.harness.checks import check, same, wait_until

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
    command = [yeoul_binary(), "storage", *words, "--bootstrap-server", broker.bootstrap, "--output", "json"]
    return subprocess.run(command, capture_output=True, text=True)


def stored_ends(broker, store):
    report = json.loads(storage(broker, "restore", "--from", store, "--dry-run").stdout or "{}")
    return [it["end_offset"] for it in report.get("partitions", [])]


def continues():
    """The same copy returns three times: at once, after its restored topic, and after another topic with its name."""
    with (
        tempfile.TemporaryDirectory(prefix="yeoul-lake-") as home,
        tempfile.TemporaryDirectory(prefix="yeoul-store-") as store,
        Broker(home, "yeoul", BACKUP | {"rsm.config.url": f"file://{store}"}) as broker,
        Lake(broker) as lake,
    ):
        tables = Tables(broker, lake)

        def add(number):
            send(producer_for(broker), TOPIC, {"n": number})
            same(sorted(tables.rows(TOPIC, "n")), [(n,) for n in range(number + 1)])

        def delete():
            tables.admin.delete_topics([TOPIC])[TOPIC].result(30)

        create_topic(broker, TOPIC)
        add(0)
        add(1)
        wait_until(lambda: stored_ends(broker, store) == [2], PATIENCE_SECONDS, "the store has both records", pause=0.5)
        delete()
        (copy,) = json.loads(storage(broker, "deleted").stdout)
        for number, is_restored in (2, True), (3, True), (4, False), (5, True):
            if is_restored:
                done = storage(broker, "restore", "--topic", TOPIC, "--topic-id", copy["topicId"])
                check(done.returncode == 0, done.stderr)
            else:
                create_topic(broker, TOPIC)
            add(number)
            delete()
