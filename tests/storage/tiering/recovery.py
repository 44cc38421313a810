"""The corner cases of `yeoul backup restore`, and the way back to Apache Kafka."""

import json
import shutil
import time
from pathlib import Path

import pytest

from tests.harness.batch import WRITTEN_MS
from tests.harness.clusters import SECONDS_MAX
from tests.harness.erasures import files_below
from tests.harness.isolation import check_none_hangs
from tests.harness.layouts import on
from tests.harness.tier.clusters import SHORT_INTERVALS, Directory, single_node
from tests.harness.tier.histories import EARLIEST_LOCAL, History
from tests.harness.tier.offsets import commit, committed
from tests.harness.tier.restores import restore, wait_for_backup
from tests.harness.topics import EARLIEST, LATEST
from tests.storage.tiering.layouts import AUTHORIZER, ONE_BROKER, SINGLE, THREE, TWO_BROKERS, Layout
from tests.storage.tiering.uploads import wait_for_adoption

pytestmark = pytest.mark.nightly

ONLY_TAIL_BACKUPS = {"local.retention.ms": -2, "segment.index.bytes": 1 << 20}
READ_ONLY = {"remote.log.copy.disable": "true", "local.retention.ms": -2, "local.retention.bytes": -2}
OPEN_WITHOUT_ACLS = {
    "authorizer.class.name": AUTHORIZER["authorizer.class.name"],
    "allow.everyone.if.no.acl.found": "true",
}


@on(Layout("recovery, rehearsal", THREE, properties=SHORT_INTERVALS | AUTHORIZER))
def test_a_single_node_restores_a_live_cluster_and_repeats_without_undoing_anything(cluster):
    """A single node restores a live cluster, ends its open transaction, and repeats without undoing anything."""
    old = History(cluster, "old").add().wait_until_only_in_tier()
    recent = History(cluster, "recent", configs=ONLY_TAIL_BACKUPS)
    cluster.create_topic("taken", partitions=1, configs={"yeoul.backup.enable": "false"})
    producer = cluster.transactional_producer("open")
    producer.begin_transaction()
    recent.send(producer, 5)
    old.delete_records(15)
    old.add(10)
    recent.add(20)
    for topic in ("old", "taken"):
        commit(cluster, topic, 50)
    cluster.yeoul("configs", "--alter", "--client", "shop", "--add-config", "producer_byte_rate=12345")
    cluster.yeoul("configs", "--alter", "--broker-defaults", "--add-config", "message.max.bytes=54321")
    cluster.yeoul("acls", "--add", "--allow-principal", "User:shop", "--topic", "other")

    # A later point would fail the repetitions.
    cluster.wait_for_point()
    wait_for_backup(cluster, ends={"old": 210, "recent": 25}, groups=1, acls=1)

    # This default would delete the restored records at once.
    with single_node(cluster, "new", {"log.retention.ms": 1_000} | AUTHORIZER) as new:
        old.cluster = recent.cluster = new
        taken, early = History(new, "taken"), new.producer()
        taken.send(early, 1)

        elsewhere = Path(new.home, "elsewhere.properties")
        elsewhere.write_text(f"rsm.config.url={Directory(new.home, 'elsewhere').url}")
        report = restore(new, cluster.store, "--to-config", elsewhere, code=1)
        assert "does not see the copy" in str(report["problems"]), str(report)
        assert not report["topics"], str(report)

        report = restore(new, cluster.store, code=1)
        assert len(report["problems"]) == 1, str(report)
        assert "`taken`" in report["problems"][0], str(report)
        assert "replicas of topic `old`" in str(report["missing"]), str(report)
        assert old.offset(EARLIEST) == 15
        assert committed(new, "old") == (50, "note")

        old.expected |= old.send(early, 10)
        commit(new, "old", 215)
        taken.delete()
        assert restore(new, cluster.store)["ends"] == report["ends"]
        assert committed(new, "old")[0] == 215
        assert len(old.check_records(15).expected) == 220
        recent.add(5).check_records()
        check_none_hangs(new, "recent")

        assert "12345" in new.yeoul("configs", "--describe", "--client", "shop").stdout, "the quota is missing"
        assert "54321" in new.yeoul("configs", "--describe", "--broker-defaults").stdout, (
            "the cluster's setting is missing"
        )


@on(Layout("recovery, damage", SINGLE, properties=SHORT_INTERVALS | AUTHORIZER))
def test_a_damaged_or_missing_file_fails_the_dry_run_and_only_accept_loss_restores_its_topic(cluster):
    history = History(cluster, "history").add().wait_until_only_in_tier().keep_local()
    history.configure(ONLY_TAIL_BACKUPS)
    history.add(10)
    cluster.yeoul("acls", "--add", "--allow-principal", "User:admin", "--cluster", "--operation", "Alter")
    wait_for_backup(cluster, ends={"history": 210}, acls=1)
    cluster.kill()

    for key in (
        history.objects(".piece")[-1],
        history.objects(".manifest")[-1],
        history.objects(".index")[0],
        history.objects(".log")[0],
    ):
        path = cluster.store.path / key
        intact = path.read_bytes()
        # A manifest and an index have two copies of their content.
        for damaged in (intact[:-1], intact.replace(intact[:20], intact[:7] + bytes([intact[7] ^ 1]) + intact[8:20])):
            path.write_bytes(damaged)
            assert key in str(restore(cluster, cluster.store, "--dry-run", code=1)["problems"]), (
                f"the report does not name {key}"
            )
        path.write_bytes(intact)

    path.unlink()
    with single_node(cluster, "new") as new:
        assert restore(new, cluster.store, code=1)["topics"] == 0

    # The restored ACL takes the permission for a restore away.
    with single_node(cluster, "secured", OPEN_WITHOUT_ACLS) as history.cluster:
        assert key in str(restore(history.cluster, cluster.store, "--accept-data-loss")["missing"]), (
            "the report hides the loss"
        )
        history.check_records(int(Path(history.objects(".log")[0]).name[:20]))
        assert "Alter" in history.cluster.yeoul("backup", "restore", "--from", cluster.store.url, code=1).stderr, (
            "no permission was checked"
        )


@on(Layout("recovery, second loss", ONE_BROKER))
def test_a_restore_copies_no_erased_record_and_a_second_loss_asks_which_backup_to_use(cluster):
    """A restore copies no erased record, and a second loss with the same id and store asks which backup to use."""
    history = History(cluster, "history").add().wait_until_only_in_tier()
    # The objects from before the erasure return, as if it had been pending.
    folder = (cluster.store.path / history.objects(".log")[0]).parent
    history.wait_until_no_garbage()
    # The broker is about to remove the emptied folder of tail backups.
    saved = shutil.copytree(folder, Path(cluster.home, "saved"), ignore=shutil.ignore_patterns("pieces"))
    cluster.yeoul("erase", "--topic", "history", "--key", "k7", "--execute")
    secret = history.expected.pop(7)
    wait_for_backup(cluster, ends={"history": 200}, erasures=1)
    cluster.kill()
    shutil.rmtree(folder)
    shutil.copytree(saved, folder)
    source = {path: path.read_bytes() for path in files_below(cluster.store.path)}

    cluster.lose_all_disks()
    first = restore(cluster, cluster.store)
    copied = [key for key in cluster.store.keys() if cluster.store.path / key not in source]
    assert [key for key in copied if secret in cluster.store.read(key)] == []

    history.add()
    assert restore(cluster, cluster.store) == first
    cluster.until(
        lambda: "complete" in cluster.yeoul("erase", "--list").stdout.lower().split(), "the imported erasure completes"
    )

    (second,) = {path.name for path in cluster.store.path.glob("*/backup/*")} - {first["backupId"]}
    wait_for_backup(cluster, "--backup", second, ends={"history": 400})
    cluster.lose_all_disks()
    assert f"--backup {second}" in cluster.yeoul("backup", "restore", "--from", cluster.store.url, code=1).stderr, (
        "no choice is offered"
    )
    restore(cluster, cluster.store, "--backup", second)
    assert len(history.add().check_records().expected) == 599
    assert [path for path, content in source.items() if path.read_bytes() != content] == []


@on(Layout("recovery, failovers", THREE))
def test_no_failover_or_restart_passes_for_a_start_from_old_directories(cluster):
    for count, node in enumerate(cluster.nodes):
        node.kill()
        cluster.start().wait_until_in_sync()
        History(cluster, f"after-{count}")
        wait_for_backup(cluster, topics=count + 1)

    cluster[1].stop()
    History(cluster, "other-caretaker", [2, 3])
    wait_for_backup(cluster, topics=4)

    cluster.restart()
    History(cluster, "last")
    wait_for_backup(cluster, topics=5)


@on(Layout("recovery, old directory", SINGLE), Layout("recovery, old directories", THREE))
def test_after_each_start_from_old_directories_a_restore_has_exactly_the_new_state(cluster):
    """After each start from old copies of all directories, a restore has exactly the new records, topics and
    offsets.
    """
    recent = History(cluster, "recent", configs=ONLY_TAIL_BACKUPS).add(10)
    tiered = History(cluster, "tiered")
    cluster.transactional_producer("known")
    cluster.stop()
    copies = {node.data: shutil.copytree(node.data, Path(cluster.home, f"copy-{node.id}")) for node in cluster.nodes}
    kept, backups = dict(recent.expected), set()
    # A restore must not look into this folder.
    (cluster.store.path / "lost+found").mkdir()
    (cluster.store.path / "lost+found/backup").touch()

    for count in (30, 25, 15):
        cluster.kill()
        for data, copy in copies.items():
            shutil.rmtree(data)
            shutil.copytree(copy, data)
        cluster.start().wait_until_in_sync()
        if backups:
            cluster.lift_bar()
        (backup,) = cluster.until(
            lambda: {path.name for path in cluster.store.path.glob("*/backup/*")} - backups, "a new backup begins"
        )
        backups.add(backup)
        wait_for_adoption(cluster, tiered)

        # The tier remembers these two producers. After the next start, no record may pass for their duplicate.
        producer = cluster.transactional_producer("known")
        producer.begin_transaction()
        tiered.expected |= tiered.send(producer, 1, timestamp=int(time.time() * 1000))
        producer.commit_transaction(SECONDS_MAX)
        cluster.until(lambda: tiered.offset(LATEST) == max(tiered.expected) + 2, "the marker follows the new record")
        tiered.add(1, timestamp=int(time.time() * 1000)).wait_until_only_in_tier().check_records()

        recent.expected = dict(kept)
        commit(cluster, recent.add(count).name, count)
        History(cluster, f"new-{count}")
        wait_for_backup(
            cluster,
            "--backup",
            backup,
            ends={"recent": 10 + count, "tiered": tiered.offset(LATEST), f"new-{count}": 0},
            groups=1,
        )

    cluster.restart()
    History(cluster, "last")
    wait_for_backup(cluster, "--backup", backup, topics=4)
    cluster.lose_all_disks()
    restore(cluster, cluster.store, "--backup", backup)
    assert committed(cluster, recent.check_records().name)[0] == 15


@on(Layout("recovery, overtaken backup", SINGLE))
def test_old_copies_of_all_directories_begin_a_second_backup(cluster):
    """Old copies of all directories begin a second backup, also if their metadata log has passed the lost one."""
    History(cluster, "kept")
    cluster.stop()
    copies = {node.data: shutil.copytree(node.data, Path(cluster.home, f"copy-{node.id}")) for node in cluster.nodes}
    cluster.start().wait_until_in_sync()
    History(cluster, "lost")
    wait_for_backup(cluster, topics=2)
    cluster.kill()

    for data, copy in copies.items():
        shutil.rmtree(data)
        copy.rename(data)
    store = cluster.store.path
    hidden = store.rename(store.with_name("hidden"))
    store.touch()
    cluster.start().create_topic("many", partitions=100)
    cluster.kill()

    store.unlink()
    hidden.rename(store)
    cluster.start().lift_bar().until(lambda: len(list(store.glob("*/backup/*"))) == 2, "a second backup begins")


def download(cluster, node, code=0):
    return cluster.yeoul("storage", "download", "--config", node.home / "server.properties", code=code)


@on(Layout("recovery, default store", SINGLE))
def test_without_a_properties_file_the_download_finds_the_store_in_the_data_directory(cluster):
    history = History(cluster, "history").add(600, padding_bytes=20_000).wait_until_only_in_tier()
    history.configure(READ_ONLY)
    cluster[1].stop()
    shutil.copytree(cluster.store.path, cluster[1].data / "yeoul.tier")

    (row,) = json.loads(cluster.yeoul("storage", "download", "--data", cluster[1].data, "--output", "json").stdout)
    assert set(row) == {"topic", "partition", "startOffset", "downloadedBytes"}

    cluster.start()
    assert history.check_records().offset(EARLIEST_LOCAL) == 0


@on(Layout("recovery, way back", TWO_BROKERS))
def test_after_the_download_apache_kafka_serves_all_committed_records_from_each_replica(cluster):
    idle = History(cluster, "idle").add().wait_until_only_in_tier()
    history = History(cluster, "history").add()
    producer = cluster.transactional_producer("aborting")
    producer.begin_transaction()
    history.send(producer, 5)
    history.add()
    producer.abort_transaction(SECONDS_MAX)
    history.add(10).wait_until_only_in_tier().delete_records(15)

    cluster[1].stop()
    assert "still uploads" in download(cluster, cluster[1], code=1).stderr, "the download did not check the settings"
    cluster.start().wait_until_in_sync()
    assert "Continue only if" in cluster.yeoul("storage", "download", "--help").stdout, (
        "the help lacks the steps that errors refer to"
    )
    advice = cluster.yeoul("storage", "download", "--check", code=1).stderr
    assert advice.count("yeoul configs --bootstrap-server ") == 2, (
        f"each topic needs a command for this cluster: {advice}"
    )

    for topic in (idle, history):
        # Apache Kafka can fail on a tiny index that has overflowed.
        topic.configure(READ_ONLY | {"segment.index.bytes": 1 << 20})
        topic.keep_local()

    for node in cluster.brokers:
        history.add()
        assert "still need the tier" in cluster.yeoul("storage", "download", "--check", code=1).stderr, (
            "the check has another reason"
        )
        download(cluster, node, code=1)
        node.stop() if node.id == 1 else node.kill()
        interrupt_download(cluster, node, history)
        download(cluster, node)
        download(cluster, node)
        cluster.start().wait_until_in_sync()
    cluster.yeoul("storage", "download", "--check")

    for topic, start in ((idle, 0), (history, 15)):
        topic.configure({"remote.storage.enable": "false", "remote.log.delete.on.disable": "true"})
        assert topic.check_records(start).offset(EARLIEST_LOCAL) == start
    cluster.yeoul("scrub")
    cluster.until(lambda: disable_feature(cluster), "the feature is disabled")
    cluster.until(lambda: not cluster.store.keys(), "the store is empty")

    cluster.properties["remote.log.storage.system.enable"] = "false"
    for node in cluster.brokers:
        cluster.replace(node.id, "apache-kafka")
        cluster.wait_until_in_sync()
    for node in cluster.brokers:
        node.stop()
        cluster.start().wait_until_in_sync()
        idle.check_records()
        assert history.check_records(15).offset(WRITTEN_MS + 123) == 123


def disable_feature(cluster):
    try:
        return cluster.yeoul("features", "disable", "--feature", "yeoul.tier.version")
    except AssertionError as failure:
        assert "still delete" in str(failure)
        return None


def interrupt_download(cluster, node, history):
    """Lets a download fail at the last object. The broker must start on what it leaves."""
    path = cluster.store.path / history.objects(".log")[-1]
    hidden = path.rename(Path(cluster.home, "hidden"))
    assert "is missing" in download(cluster, node, code=1).stderr, "the download has another error"
    hidden.rename(path)
    if node.id == 1:
        cluster.start().wait_until_in_sync()
        history.check_records(15)
        node.stop()
