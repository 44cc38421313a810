"""A leader whose log, metadata or store is not what it expects."""

import shutil

from tests.harness.bad_disks import flip_middle_byte
from tests.harness.checks import check, same
from tests.harness.clusters import error_of
from tests.replication.cluster.transactions import RawProducer
from tests.replication.cluster.voters import expect_exit, wait_for_line, yeoul
from tests.storage.tiering.tiers import LATEST_TIERED, History

EARLIEST, PREFERRED = -2, 0
PAUSED = {"remote.log.copy.disable": "true", "local.retention.ms": -2}
RESUMED = {"remote.log.copy.disable": "false", "local.retention.ms": 1}


def lose_changes(cluster, topic, folder):
    """Tiers further records. Then stops the node, and resets a folder to its earlier state."""
    copy = cluster[1].data.with_name("copy")
    cluster.stop()
    shutil.copytree(folder, copy)
    cluster.start().wait_until_in_sync()
    topic.add().wait_until_only_in_tier()
    cluster.stop()
    shutil.rmtree(folder)
    copy.rename(folder)


def wait_for_adoption(cluster, topic):
    # The request fails while the leader starts from the tier.
    fields = {"replica_id": -1, "topics": [{"name": topic.name, "partitions": [{"timestamp": LATEST_TIERED}]}]}
    cluster.until(
        lambda: (
            topic.leader().ask("ListOffsets", 9, fields)["topics"][0]["partitions"][0]["offset"]
            == max(topic.expected, default=-1)
        ),
        "the leader commits the newest manifest",
    )


def check_continues(cluster, topic):
    objects = set(topic.objects(".log"))
    wait_for_adoption(cluster.start().lift_bar(), topic)
    topic.add().wait_until_only_in_tier().check_records()
    check(objects < set(topic.objects(".log")), "the leader has deleted objects")


def old_backup(cluster):
    """a node whose directory returns from a backup keeps the newer objects, and continues after them"""
    for count in (0, 100):
        topic = History(cluster, f"backup-{count}").add(count).wait_until_only_in_tier()
        lose_changes(cluster, topic, cluster[1].data)
        check_continues(cluster, topic)


def recovered_quorum(cluster):
    """after recover-quorum has lost commits, the leader finds the records that are only in the tier"""
    topic = History(cluster, "recovered").add().wait_until_only_in_tier()
    lose_changes(cluster, topic, cluster[1].data / "__cluster_metadata-0")
    # A voter that has lagged does not know the later offsets.
    for name in ("recovery-point", "replication"):
        (cluster[1].data / f"{name}-offset-checkpoint").unlink(missing_ok=True)
    expect_exit(
        yeoul("storage", "recover-quorum", "--config", cluster[1].write_properties(), "--execute"),
        0,
        "yeoul storage claim --execute",
    )
    backups = set(cluster.store.path.glob("*/backup/*"))
    check_continues(cluster, topic)
    cluster.until(
        lambda: set(cluster.store.path.glob("*/backup/*")) > backups, "a second backup leaves the lost one alone"
    )


def damaged_manifest(cluster):
    """a manifest survives a flipped byte, and the uploads continue when the records of a destroyed one are deleted"""
    topic = History(cluster, "flipped").add().wait_until_only_in_tier().wait_until_no_garbage()
    cluster.kill()
    flip_middle_byte(cluster.store.path / topic.objects(".manifest")[0])
    cluster.start()
    topic.check_records()
    cluster.kill()
    (cluster.store.path / topic.objects(".manifest")[0]).write_bytes(b"destroyed")
    wait_for_line(cluster.start()[1], "`yeoul delete-records` skips it, but also deletes all older records")
    topic.add().delete_records(200)
    topic.wait_until_only_in_tier().check_records(200).wait_until_no_garbage()


def missing_manifest(cluster):
    """a leader neither uploads nor deletes while the store lacks its manifest"""
    topic = History(cluster, "unmounted").add().wait_until_only_in_tier()
    cluster.until(lambda: len(topic.objects(".manifest")) == 1, "the old manifests are deleted")
    manifest, objects = cluster.store.path / topic.objects(".manifest")[0], topic.objects(".log")
    hidden = manifest.rename(manifest.with_suffix(".hidden"))
    topic.add()
    wait_for_line(cluster[1], "the store does not match the metadata")
    same((topic.objects(".log"), topic.objects(".manifest")), (objects, []))
    hidden.rename(manifest)
    topic.wait_until_only_in_tier().check_records()


def late_upload(cluster):
    """an idle leader deletes an upload that has completed late (Aiven #590)"""
    topic = History(cluster, "late").add().wait_until_only_in_tier()
    manifest, objects = cluster.store.path / topic.objects(".manifest")[-1], topic.objects(".log")
    number = int(manifest.name.split(".")[0])
    for late in (number, number + 1):
        manifest.with_name(f"{200:020}.{late}.{7:016x}.log").write_bytes(b"late")
    cluster.until(
        lambda: topic.objects(".log") == objects and len(topic.objects(".manifest")) == 1,
        "the listing equals the manifest",
    )
    topic.check_records()


def with_waiting_segments(cluster, name, damage):
    """Returns a paused topic whose preferred leader has a damaged segment just after the tier's end, and the offsets of that segment."""
    topic = History(cluster, name).add().wait_until_only_in_tier()
    topic.configure(PAUSED)
    leader = topic.add().leader()
    leader.stop()
    base, end = topic.segments(leader)[:2]
    damage(leader.data / f"{name}-0" / f"{base:020}.log")
    cluster.start(leader.id).wait_until_in_sync()
    return topic, range(base, end)


def lose_segment(path):
    """Without the checkpoint, the log takes the segment for deleted."""
    for file in [*path.parent.glob(f"{path.stem}.*"), path.parent.with_name("log-start-offset-checkpoint")]:
        file.unlink()


def lost_segment(cluster):
    """the loss of the only copy of a segment costs no tiered record, and uploads continue"""
    store, hidden = cluster.store.path, cluster.store.path.with_name("hidden")
    topic, lost = with_waiting_segments(
        cluster, "lost", lambda path: lose_segment(path) or store.rename(hidden) and store.touch()
    )
    # Without the store, the gap stays open. A search must not skip it.
    fields = {"replica_id": -1, "topics": [{"name": topic.name, "partitions": [{"timestamp": 1 << 50}]}]}
    cluster.until(
        lambda: (
            error_of(cluster[1].ask("ListOffsets", 9, fields)["topics"][0]["partitions"][0]) == "OFFSET_NOT_AVAILABLE"
        ),
        "the search fails",
    )
    store.unlink()
    hidden.rename(store)
    topic.configure(RESUMED)
    topic.expected = {offset: value for offset, value in topic.expected.items() if offset not in lost}
    topic.wait_until_only_in_tier().check_records()
    wait_for_line(cluster[1], "the tier has a gap")


def damaged_segment(cluster):
    """the upload of a damaged segment waits for its repair"""
    topic, _ = with_waiting_segments(cluster, "damaged", flip_middle_byte)
    topic.restore_preferred_leader()
    topic.configure(RESUMED)
    topic.wait_until_only_in_tier().check_records()
    wait_for_line(topic.leader(), "repaired damaged records")


def damaged_aborts(cluster):
    """a damaged, empty or missing transaction index of a later segment puts no aborted record into the tier"""
    harms = {
        "flipped": flip_middle_byte,
        "empty": lambda path: path.write_bytes(b""),
        "missing": lambda path: path.unlink(),
    }
    topics = [History(cluster, f"aborts-{name}", configs=PAUSED) for name in harms]
    for topic in topics:
        producer = RawProducer(topic)
        same(producer.produce("aborted")["base_offset"], 0)
        topic.add()
        producer.end(committed=False)
        topic.add().check_records()
    cluster[1].stop()
    for topic, harm in zip(topics, harms.values()):
        (index,) = (it for it in cluster[1].data.glob(f"{topic.name}-0/*.txnindex") if it.stat().st_size)
        harm(index)
    for topic in topics:
        topic.restore_preferred_leader()
        topic.configure(RESUMED)
        topic.wait_until_only_in_tier().check_records()


def leader_ahead(cluster):
    """a leader that starts above the tier's end hands over to a replica that has the records"""
    topic, _ = with_waiting_segments(cluster, "ahead", lose_segment)
    topic.elect(PREFERRED)
    wait_for_line(cluster[1], "which are not tiered yet")
    topic.configure(RESUMED)
    topic.wait_until_only_in_tier().check_records()


def switches(cluster):
    """deleted records stay deleted when tiering is switched on and off, also across kill -9"""
    topic = History(cluster, "switched", configs={"remote.storage.enable": "false", "local.retention.ms": -2}).add()
    for start, is_tiered in ((13, "true"), (77, "false"), (125, "true")):
        topic.delete_records(start)
        topic.configure({"remote.storage.enable": is_tiered, "remote.log.delete.on.disable": "true"})
        cluster.restart()
        same(topic.check_records(start).offset(EARLIEST), start)
    topic.configure(RESUMED)
    topic.wait_until_only_in_tier().check_records(start)


SINGLE_SCENARIOS = [
    missing_manifest,
    damaged_manifest,
    late_upload,
    switches,
    lost_segment,
    old_backup,
    recovered_quorum,
]
CLUSTER_SCENARIOS = [damaged_segment, damaged_aborts, leader_ahead]
