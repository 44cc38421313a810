"""A replica loads its backup, and the operator sees the backup's age."""

import contextlib
import json
import re
import time

import pytest

from tests.harness.clusters import SECONDS_MAX
from tests.harness.commands import yeoul
from tests.harness.console.web import Browser
from tests.harness.isolation import read_committed
from tests.harness.layouts import on
from tests.harness.tier.histories import History
from tests.harness.topics import EARLIEST, LATEST, expect
from tests.harness.transactions import RawProducer
from tests.storage.tiering.layouts import THREE_BROKERS, TWO_BROKERS, Layout
from tests.storage.tiering.operation import metric
from tests.storage.tiering.replicas import UNCLEAN, lead

pytestmark = pytest.mark.nightly
UNCLEAN_LOADS = Layout("loads, unclean", TWO_BROKERS)

BACKED_UP = UNCLEAN | {"yeoul.backup.enable": "true", "remote.storage.enable": "false", "local.retention.ms": -2}


def status(cluster, *words):
    return yeoul("status", "--bootstrap-server", cluster.bootstrap, *words, code=None, seconds=SECONDS_MAX).stdout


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


@on(Layout("loads, lost disk", TWO_BROKERS))
def test_an_only_replica_with_a_new_disk_loads_objects_and_tail_backups(cluster):
    """An only replica with a new disk loads objects and tail backups, with their gaps, aborts and producers."""
    small = History(cluster, "small", [2], BACKED_UP).add(3)
    topic = History(cluster, "large", [2], BACKED_UP).add(20)
    expect(topic.delete_records(5))
    assert topic.write("once", producer=(4711, 0, 0)) == [20]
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
    cluster.until(lambda: cluster[2].log.read_text().count("has loaded its backup") >= 3, "all three logs are loaded")
    assert topic.write("once", producer=(4711, 0, 0)) == [20]
    assert topic.add(1).check_records(5).offset(EARLIEST) == 5
    assert table.offset(LATEST) == 905
    found = {it.offset(): it.value() for it in read_committed(cluster.bootstrap, table.name)}
    assert table.expected.items() <= found.items() < (table.expected | values).items(), f"the table has {sorted(found)}"
    assert 904 in found, f"the table has {sorted(found)}"


@on(Layout("loads, forgotten abort", TWO_BROKERS))
def test_an_aborted_record_stays_hidden_if_the_cleaner_removes_it_between_two_uploads(cluster):
    """An aborted record stays hidden if the cleaner removes it between two uploads within its transaction."""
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


@on(Layout("loads, override", TWO_BROKERS))
def test_after_the_override_a_half_loaded_leader_leaves_the_partition_to_a_whole_replica(cluster):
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


@on(Layout("loads, missed", THREE_BROKERS))
def test_replicas_that_missed_a_restore_and_the_override_leave_the_partition_to_a_whole_replica(cluster):
    """Replicas that were down during a restore and the override leave the partition to a whole replica."""
    settings = {"min.insync.replicas": 2, "unclean.leader.election.enable": "false"}
    topic = History(cluster, "missed", [1, 2, 3], BACKED_UP | settings).add(5)
    wait_for_backup(cluster[1])
    cluster.yeoul("topics", "--delete", "--topic", topic.name)

    cluster[2].stop()
    cluster[3].stop()
    cluster.yeoul("backup", "restore", "--topic", topic.name)
    topic.configure({"yeoul.backup.enable": "false"})

    cluster[1].stop()
    cluster.start(2)
    cluster.start(3)
    cluster.until(
        lambda: re.search(r"\tElr: 1?\t", cluster.yeoul("topics", "--describe", "--topic", topic.name).stdout),
        "both leave the ELR",
    )
    lead(topic, 2).check_records()


@on(Layout("loads, surviving producer", TWO_BROKERS))
def test_a_copy_of_a_restored_topic_takes_no_new_batch_for_a_duplicate_of_a_restored_one(cluster):
    """A replica that has copied a restored topic takes no new batch for a duplicate of a restored one."""
    topic = History(cluster, "survived", [1], BACKED_UP)
    assert topic.write("old", producer=(4711, 0, 0)) == [0]
    producer = RawProducer(topic)
    expect(producer.produce("aborted"))
    producer.end(False)
    topic.add(1)
    wait_for_backup(cluster[1])

    cluster.yeoul("topics", "--delete", "--topic", topic.name)
    cluster.yeoul("backup", "restore", "--topic", topic.name, "--as", "renamed")
    topic.name = "renamed"
    lead(topic, 3 - topic.leader().id)

    assert topic.write("new", producer=(4711, 0, 0)) == [4]
    topic.expected |= {0: b"old", 4: b"new"}
    topic.check_records()


@on(UNCLEAN_LOADS)
def test_yeoul_backup_accepts_a_topic_that_switches_its_own_backup_off(cluster):

    def passes():
        words = ["backup", "--bootstrap-server", cluster.bootstrap, "--output", "json"]
        report = json.loads(yeoul(*words, code=None, seconds=SECONDS_MAX).stdout)
        return report["backup"] and any(it["name"] == "backup" and it["passes"] for it in report["checks"])

    History(cluster, "scratch", [2], BACKED_UP | {"yeoul.backup.enable": "false"}).add(1)
    History(cluster, "valuable", [2], BACKED_UP).add(1)
    cluster.until(passes, "the check of the backup passes")


@on(UNCLEAN_LOADS)
def test_an_unclean_leader_sets_its_records_aside_and_loads_the_copy(cluster):
    """An unclean leader sets its records aside and loads the copy, and its follower needs no store."""
    topic = History(cluster, "unclean", [1, 2], BACKED_UP).add(5)
    cluster[2].stop()
    topic.add()
    cluster.until(lambda: len(topic.objects(".index")) > 1, "the copy passes the follower")

    lose_disk(cluster[1])
    cluster.start(2)
    topic.add(1).check_records()
    assert any(b'"n": 4' in path.read_bytes() for path in cluster[2].data.glob("unclean-0.*stray/*.saved")), (
        "no records were saved"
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
    assert time.monotonic() - begin >= 0.1, "the ShareFetch has not waited"


@on(UNCLEAN_LOADS)
def test_a_half_loaded_log_never_leads_and_continues_after_a_repair_or_the_override(cluster):
    """A half-loaded log never leads, also after a crash, and continues after a repair or the override."""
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
    assert list(abandoned.send(cluster.producer(), 1)) == [0]


@on(UNCLEAN_LOADS)
def test_the_age_grows_without_the_store_is_unknown_after_a_restart_and_delays_no_write(cluster):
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
        assert json.loads(status(cluster, "--output", "json"))["backup"]["lagMs"] is None
        assert metric(node, "yeoul_backup_unknown_partitions") > 0, "the metrics know the age"

    wait_for_status(cluster, "The backup is up to date.")
    cluster.until(
        lambda: "백업이 최신" in Browser(node, {"Accept-Language": "ko"}).get("/").text, "the console shows the age"
    )
