"""The corner cases of `yeoul storage restore`, and the way back to Apache Kafka."""

import json
import shutil
import time
from pathlib import Path

from confluent_kafka import TopicPartition

from tests.harness.batch import WRITTEN_MS
from tests.harness.checks import Failure, check, same
from tests.harness.clusters import COMBINED, SECONDS_MAX
from tests.harness.erasures import files_below
from tests.harness.isolation import check_none_hangs
from tests.replication.cluster.topics import EARLIEST, LATEST
from tests.storage.tiering.tiers import EARLIEST_LOCAL, SHORT_INTERVALS, Directory, History, TieredCluster
from tests.storage.tiering.total_loss import AUTHORIZER, billing, check_too_early, is_consistent
from tests.storage.tiering.uploads import wait_for_adoption

ONLY_TAIL_BACKUPS = {"local.retention.ms": -2, "segment.index.bytes": 1 << 20}
READ_ONLY = {"remote.log.copy.disable": "true", "local.retention.ms": -2, "local.retention.bytes": -2}
OPEN_WITHOUT_ACLS = {
    "authorizer.class.name": AUTHORIZER["authorizer.class.name"],
    "allow.everyone.if.no.acl.found": "true",
}


def restore(cluster, store, *flags, code=0):
    """Returns the report, with `ends` by topic."""
    report = json.loads(
        cluster.yeoul("storage", "restore", "--from", store.url, "--output", "json", *flags, code=code).stdout
    )
    return report | {"ends": {it["topic"]: it["end_offset"] for it in report["partitions"]}}


def wait_for_backup(cluster, *flags, **expected):
    def is_stored():
        try:
            report = restore(cluster, cluster.store, "--dry-run", *flags)
        except Failure as failure:
            return check_too_early(failure)
        return is_consistent(report) and all(report[key] == value for key, value in expected.items())

    cluster.until(is_stored, f"the backup has {expected}")


def single_node(cluster, name, properties=None):
    home = Path(cluster.home, name)
    return TieredCluster(home, [COMBINED], Directory(home, "store"), SHORT_INTERVALS | (properties or {}))


def commit(cluster, topic, offset):
    with billing(cluster) as consumer:
        consumer.commit(offsets=[TopicPartition(topic, 0, offset, metadata="note")], asynchronous=False)


def committed(cluster, topic):
    with billing(cluster) as consumer:
        (found,) = consumer.committed([TopicPartition(topic, 0)], SECONDS_MAX)
    return found.offset, found.metadata


def rehearsal(cluster):
    """a single node restores a live cluster, ends its open transaction, and repeats without undoing anything"""
    old, recent = (
        History(cluster, "old").add().wait_until_only_in_tier(),
        History(cluster, "recent", configs=ONLY_TAIL_BACKUPS),
    )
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
    with single_node(cluster, "new", {"log.retention.ms": 1_000}) as new:
        old.cluster = recent.cluster = new
        taken, early = History(new, "taken"), new.producer()
        taken.send(early, 1)
        elsewhere = Path(new.home, "elsewhere.properties")
        elsewhere.write_text(f"rsm.config.url={Directory(new.home, 'elsewhere').url}")
        report = restore(new, cluster.store, "--to-config", elsewhere, code=1)
        check("does not see the copy" in str(report["problems"]) and not report["topics"], str(report))
        report = restore(new, cluster.store, code=1)
        check(len(report["problems"]) == 1 and "`taken`" in report["problems"][0], str(report))
        check(
            "replicas of topic `old`" in str(report["missing"]) and "no authorizer" in str(report["missing"]),
            str(report),
        )
        same((old.offset(EARLIEST), committed(new, "old")), (15, (50, "note")))
        old.expected |= old.send(early, 10)
        commit(new, "old", 215)
        taken.delete()
        same(restore(new, cluster.store)["ends"], report["ends"])
        same((committed(new, "old")[0], len(old.check_records(15).expected)), (215, 220))
        recent.add(5).check_records()
        check_none_hangs(new, "recent")
        check("12345" in new.yeoul("configs", "--describe", "--client", "shop").stdout, "the quota is missing")
        check(
            "54321" in new.yeoul("configs", "--describe", "--broker-defaults").stdout,
            "the cluster's setting is missing",
        )


def damage(cluster):
    """a damaged or missing file fails the dry run, and only --accept-loss restores its topic"""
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
            check(
                key in str(restore(cluster, cluster.store, "--dry-run", code=1)["problems"]),
                f"the report does not name {key}",
            )
        path.write_bytes(intact)
    path.unlink()
    with single_node(cluster, "new") as new:
        same(restore(new, cluster.store, code=1)["topics"], 0)
    # The restored ACL takes the permission for a restore away.
    with single_node(cluster, "secured", OPEN_WITHOUT_ACLS) as history.cluster:
        check(
            key in str(restore(history.cluster, cluster.store, "--accept-loss")["missing"]), "the report hides the loss"
        )
        history.check_records(int(Path(history.objects(".log")[0]).name[:20]))
        check(
            "Alter" in history.cluster.yeoul("storage", "restore", "--from", cluster.store.url, code=1).stderr,
            "no permission was checked",
        )


def second_loss(cluster):
    """a restore copies no erased record, and a second loss with the same id and store asks which backup to use"""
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
    same(
        [
            key
            for key in cluster.store.keys()
            if cluster.store.path / key not in source and secret in cluster.store.read(key)
        ],
        [],
    )
    history.add()
    same(restore(cluster, cluster.store), first)
    cluster.until(
        lambda: "complete" in cluster.yeoul("erase", "--list").stdout.lower().split(), "the imported erasure completes"
    )
    (second,) = {path.name for path in cluster.store.path.glob("*/backup/*")} - {first["backup_id"]}
    wait_for_backup(cluster, "--backup", second, ends={"history": 400})
    cluster.lose_all_disks()
    check(
        f"--backup {second}" in cluster.yeoul("storage", "restore", "--from", cluster.store.url, code=1).stderr,
        "no choice is offered",
    )
    restore(cluster, cluster.store, "--backup", second)
    same(len(history.add().check_records().expected), 599)
    same([path for path, content in source.items() if path.read_bytes() != content], [])


def failovers(cluster):
    """no failover or restart passes for a start from old directories"""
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


def old_directory(cluster):
    """after each start from old copies of all directories, a restore has exactly the new records, topics and offsets"""
    recent, tiered = History(cluster, "recent", configs=ONLY_TAIL_BACKUPS).add(10), History(cluster, "tiered")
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
    same(committed(cluster, recent.check_records().name)[0], 15)


def overtaken_backup(cluster):
    """old copies of all directories begin a second backup, also if their metadata log has passed the lost one"""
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


def default_store(cluster):
    """without a properties file, the download finds the store in the data directory"""
    history = History(cluster, "history").add(600, padding_bytes=20_000).wait_until_only_in_tier()
    history.configure(READ_ONLY)
    cluster[1].stop()
    shutil.copytree(cluster.store.path, cluster[1].data / "yeoul.tier")
    (row,) = json.loads(cluster.yeoul("storage", "download", "--data", cluster[1].data, "--output", "json").stdout)
    same(set(row), {"topic", "partition", "startOffset", "downloadedBytes"})
    cluster.start()
    same(history.check_records().offset(EARLIEST_LOCAL), 0)


def way_back(cluster):
    """after the download, Apache Kafka serves all committed records from each replica"""
    idle, history = History(cluster, "idle").add().wait_until_only_in_tier(), History(cluster, "history").add()
    producer = cluster.transactional_producer("aborting")
    producer.begin_transaction()
    history.send(producer, 5)
    history.add()
    producer.abort_transaction(SECONDS_MAX)
    history.add(10).wait_until_only_in_tier().delete_records(15)
    cluster[1].stop()
    check("still uploads" in download(cluster, cluster[1], code=1).stderr, "the download did not check the settings")
    cluster.start().wait_until_in_sync()
    check(
        "Continue only if" in cluster.yeoul("storage", "download", "--help").stdout,
        "the help lacks the steps that errors refer to",
    )
    advice = cluster.yeoul("storage", "download", "--check", code=1).stderr
    check(
        advice.count("yeoul configs --bootstrap-server ") == 2, f"each topic needs a command for this cluster: {advice}"
    )
    for topic in (idle, history):
        # Apache Kafka can fail on a tiny index that has overflowed.
        topic.configure(READ_ONLY | {"segment.index.bytes": 1 << 20})
        topic.keep_local()
    for node in cluster.brokers:
        history.add()
        check(
            "still need the tier" in cluster.yeoul("storage", "download", "--check", code=1).stderr,
            "the check has another reason",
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
        same(topic.check_records(start).offset(EARLIEST_LOCAL), start)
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
        same(history.check_records(15).offset(WRITTEN_MS + 123), 123)


def disable_feature(cluster):
    try:
        return cluster.yeoul("features", "disable", "--feature", "yeoul.tier.version")
    except Failure as failure:
        return check("still delete" in str(failure), str(failure))


def interrupt_download(cluster, node, history):
    """Lets a download fail at the last object. The broker must start on what it leaves."""
    path = cluster.store.path / history.objects(".log")[-1]
    hidden = path.rename(Path(cluster.home, "hidden"))
    check("is missing" in download(cluster, node, code=1).stderr, "the download has another error")
    hidden.rename(path)
    if node.id == 1:
        cluster.start().wait_until_in_sync()
        history.check_records(15)
        node.stop()
