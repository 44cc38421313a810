"""A replica loads its backup, and the operator sees the backup's age."""

import contextlib
import json
import re
import subprocess
import time

from tests.harness.broker import yeoul_binary
from tests.harness.checks import check, same
from tests.harness.clusters import SECONDS_MAX
from tests.harness.isolation import read_committed
from tests.operations.console.web import Browser
from tests.replication.cluster.topics import EARLIEST, LATEST, expect
from tests.replication.cluster.transactions import RawProducer
from tests.storage.tiering.operation import metric
from tests.storage.tiering.replicas import UNCLEAN, lead
from tests.storage.tiering.tiers import History

BACKED_UP = UNCLEAN | {"yeoul.backup.enable": "true", "remote.storage.enable": "false", "local.retention.ms": -2}


def status(cluster, *words):
    command = [yeoul_binary(), "status", "--bootstrap-server", cluster.bootstrap, *words]
    return subprocess.run(command, capture_output=True, text=True, timeout=SECONDS_MAX).stdout


def wait_for_status(cluster, *texts):
    cluster.until(lambda: all(map(status(cluster).__contains__, texts)), f"the status says {texts}")


def wait_for_backup(node):
    node.cluster.until(
        lambda: "\nyeoul_backup_lag_seconds 0.0\n" in Browser(node).get("/metrics").body.decode(),
        "the backup is up to date",
    )


def lose_disk(node):
    wait_for_backup(node)
    node.stop()
    node.replace_disk()


def elect_empty_replicas(cluster):
    cluster.start().yeoul("leader-election", "--election-type", "unclean", "--all-topic-partitions")


@contextlib.contextmanager
def unusable(store):
    away = store.path.rename(store.path.with_name("away"))
    store.path.touch()
    yield
    store.path.unlink()
    away.rename(store.path)


def lost_disk(cluster):
    """an only replica with a new disk loads objects and tail backups, with their gaps, aborts and producers"""
    small = History(cluster, "small", [2], BACKED_UP).add(3)
    topic = History(cluster, "large", [2], BACKED_UP).add(20)
    expect(topic.delete_records(5))
    same(topic.write("once", producer=(4711, 0, 0)), [20])
    topic.expected[20] = b"once"
    producer = RawProducer(topic)
    expect(producer.produce("aborted"))
    topic.add()
    producer.end(False)
    topic.add()
    expect(producer.produce("open"))
    table = History(
        cluster, "table", [2], BACKED_UP | {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": 0}
    ).add(5)
    values = table.send(cluster.producer(**{"batch.num.messages": 10}), 900, key="same")
    cluster.until(lambda: "a full copy has replaced" in cluster[2].log.read_text(), "the backup is compacted")
    lose_disk(cluster[2])
    elect_empty_replicas(cluster)
    small.add(1).check_records()
    same(topic.write("once", producer=(4711, 0, 0)), [20])
    same(topic.add(1).check_records(5).offset(EARLIEST), 5)
    same(table.offset(LATEST), 905)
    found = {it.offset(): it.value() for it in read_committed(cluster.bootstrap, table.name)}
    check(
        table.expected.items() <= found.items() < (table.expected | values).items() and 904 in found,
        f"the table has {sorted(found)}",
    )


def forgotten_abort(cluster):
    """an aborted record stays hidden if the cleaner removes it between two uploads within its transaction"""
    topic = History(
        cluster, "forgotten", [2], BACKED_UP | {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": 0}
    )
    # The later transactions hold the uploads back.
    aborted, committed, _ = producers = [
        cluster.transactional_producer(name) for name in ("aborted", "committed", "open")
    ]
    sent = []
    for producer in producers:
        producer.begin_transaction()
        sent.append(topic.send(producer, 1))
        topic.add(150)
    topic.send(aborted, 1)
    aborted.abort_transaction(SECONDS_MAX)

    def is_cleaned():
        with contextlib.suppress(FileNotFoundError):
            return sent[0][0] not in (cluster[2].data / "forgotten-0" / f"{0:020}.log").read_bytes()

    cluster.until(is_cleaned, "the cleaner removes the aborted record")
    committed.commit_transaction(SECONDS_MAX)
    topic.expected |= sent[1]
    cluster.until(
        lambda: any(b'"n": 220,' in cluster.store.read(key) for key in topic.objects(".log")), "the uploads continue"
    )
    lose_disk(cluster[2])
    elect_empty_replicas(cluster)
    topic.add(1).check_records()


def unclean_leader(cluster):
    """an unclean leader sets its records aside and loads the copy, and its follower needs no store"""
    topic = History(cluster, "unclean", [1, 2], BACKED_UP).add(5)
    cluster[2].stop()
    topic.add()
    cluster.until(lambda: len(topic.objects(".index")) > 1, "the copy passes the follower")
    lose_disk(cluster[1])
    cluster.start(2)
    topic.add(1).check_records()
    check(
        any(b'"n": 4' in path.read_bytes() for path in cluster[2].data.glob("unclean-0.*stray/*.saved")),
        "no records were saved",
    )
    with unusable(cluster.store):
        lead(topic, 1).add(1).check_records()


def check_share_fetch_waits(node, topic):
    """An immediate error would make a share consumer retry in a busy loop."""
    topic_id = node.ask("Metadata", 12, {"topics": [{"name": topic.name}]})["topics"][0]["topic_id"]
    request = {
        "group_id": "queue",
        "member_id": "member",
        "max_wait_ms": 500,
        "min_bytes": 1,
        "max_records": 1,
        "batch_size": 1,
        "topics": [{"topic_id": topic_id, "partitions": [{"partition_index": 0}]}],
    }
    begin = time.monotonic()
    expect(node.ask("ShareFetch", 2, request)["responses"][0]["partitions"][0], "KAFKA_STORAGE_ERROR")
    check(time.monotonic() - begin >= 0.1, "the ShareFetch has not waited")


def damage(cluster):
    """a half-loaded log never leads, also after a crash, and continues after a repair or the override"""
    repaired, abandoned = topics = [
        History(cluster, name, [2], BACKED_UP).add(400) for name in ("repaired", "abandoned")
    ]
    cluster.until(lambda: all(len(it.objects(".index")) > 3 for it in topics), "the copies have several objects")
    lose_disk(cluster[2])
    paths = [cluster.store.path / it.objects(".log")[2] for it in topics]
    intact = paths[0].read_bytes()
    for path in paths:
        path.write_bytes(bytes(path.stat().st_size))
    elect_empty_replicas(cluster)
    wait_for_status(cluster, "Clients fail", "2 partitions", "is damaged", "yeoul.backup.enable=false")
    check_share_fetch_waits(cluster[2], repaired)
    cluster[2].kill()
    cluster.start()
    wait_for_status(cluster, "is damaged")
    paths[0].write_bytes(intact)
    repaired.add(1).check_records()
    wait_for_status(cluster, "partition 0 of abandoned")
    cluster.yeoul("configs", "--alter", "--topic", "abandoned", "--add-config", "yeoul.backup.enable=false")
    same(list(abandoned.send(cluster.producer(), 1)), [0])


def override(cluster):
    """after the override, a half-loaded leader leaves the partition to a whole replica"""
    topic = History(cluster, "overridden", [1, 2], BACKED_UP | {"min.insync.replicas": 2}).add(5)
    wait_for_backup(cluster[1])
    cluster[2].stop()
    cluster[1].stop()
    (cluster[1].data / "overridden-0" / "backup.loading").touch()
    with unusable(cluster.store):
        cluster.start(1)
        cluster.start(2)
        wait_for_status(cluster, "partition 0 of overridden")
        cluster.yeoul("configs", "--alter", "--topic", topic.name, "--add-config", "yeoul.backup.enable=false")
        topic.wait_for(leader=2)
        lead(topic.add(1), 1).check_records()


def missed_load(cluster):
    """replicas that were down during a restore and the override leave the partition to a whole replica"""
    settings = {"min.insync.replicas": 2, "unclean.leader.election.enable": "false"}
    topic = History(cluster, "missed", [1, 2, 3], BACKED_UP | settings).add(5)
    wait_for_backup(cluster[1])
    cluster.yeoul("topics", "--delete", "--topic", topic.name)
    cluster[2].stop()
    cluster[3].stop()
    cluster.yeoul("storage", "restore", "--topic", topic.name)
    topic.configure({"yeoul.backup.enable": "false"})
    cluster[1].stop()
    cluster.start(2)
    cluster.start(3)
    cluster.until(
        lambda: re.search(r"\tElr: 1?\t", cluster.yeoul("topics", "--describe", "--topic", topic.name).stdout),
        "both leave the ELR",
    )
    lead(topic, 2).check_records()


def surviving_producer(cluster):
    """a replica that has copied a restored topic takes no new batch for a duplicate of a restored one"""
    topic = History(cluster, "survived", [1], BACKED_UP)
    same(topic.write("old", producer=(4711, 0, 0)), [0])
    producer = RawProducer(topic)
    expect(producer.produce("aborted"))
    producer.end(False)
    topic.add(1)
    wait_for_backup(cluster[1])
    cluster.yeoul("topics", "--delete", "--topic", topic.name)
    cluster.yeoul("storage", "restore", "--topic", topic.name, "--as", "renamed")
    topic.name = "renamed"
    lead(topic, 3 - topic.leader().id)
    same(topic.write("new", producer=(4711, 0, 0)), [4])
    topic.expected |= {0: b"old", 4: b"new"}
    topic.check_records()


def excluded(cluster):
    """`yeoul backup` accepts a topic that switches its own backup off"""

    def passes():
        command = [yeoul_binary(), "backup", "--bootstrap-server", cluster.bootstrap, "--output", "json"]
        report = json.loads(subprocess.run(command, capture_output=True, timeout=SECONDS_MAX).stdout)
        return report["backup"] and any(it["name"] == "backup" and it["passes"] for it in report["checks"])

    History(cluster, "scratch", [2], BACKED_UP | {"yeoul.backup.enable": "false"}).add(1)
    History(cluster, "valuable", [2], BACKED_UP).add(1)
    cluster.until(passes, "the check of the backup passes")


def age(cluster):
    """the age grows without the store, is unknown after a restart, and delays no write"""
    node, topic = cluster[2], History(cluster, "aging", [2], BACKED_UP).add(3)
    wait_for_backup(node)
    with unusable(cluster.store):
        topic.add(3)
        cluster.until(lambda: metric(node, "yeoul_backup_lag_seconds") > 2, "the age grows")
        node.kill()
        cluster.start()
        topic.add(1).check_records()
        History(cluster, "new", [2], BACKED_UP).add(1)
        wait_for_status(cluster, "The age of the backup is unknown")
        same(json.loads(status(cluster, "--output", "json"))["backup"]["lagMs"], None)
        check(metric(node, "yeoul_backup_unknown_partitions") > 0, "the metrics know the age")
    wait_for_status(cluster, "The backup is up to date.")
    cluster.until(
        lambda: "백업이 최신" in Browser(node, {"Accept-Language": "ko"}).get("/").text, "the console shows the age"
    )
