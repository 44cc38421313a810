"""A leader whose log, metadata or store is not what it expects."""

import shutil

import pytest

from tests.harness.bad_disks import flip_middle_byte
from tests.harness.clusters import error_of
from tests.harness.layouts import on
from tests.harness.tier.histories import LATEST_TIERED, History
from tests.harness.transactions import RawProducer
from tests.harness.voters import expect_exit, wait_for_line, yeoul
from tests.storage.tiering.layouts import SINGLE, THREE_BROKERS, Layout

pytestmark = pytest.mark.nightly

EARLIEST, PREFERRED = -2, 0
PAUSED = {"remote.log.copy.disable": "true", "local.retention.ms": -2}
RESUMED = {"remote.log.copy.disable": "false", "local.retention.ms": 1}
SINGLE_UPLOADER = Layout("single uploader", SINGLE)
REPLICATED_UPLOADER = Layout("replicated uploader", THREE_BROKERS)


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
    assert objects < set(topic.objects(".log")), "the leader has deleted objects"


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


@on(SINGLE_UPLOADER)
def test_a_leader_neither_uploads_nor_deletes_while_the_store_lacks_its_manifest(cluster):
    topic = History(cluster, "unmounted").add().wait_until_only_in_tier()
    cluster.until(lambda: len(topic.objects(".manifest")) == 1, "the old manifests are deleted")
    manifest = cluster.store.path / topic.objects(".manifest")[0]
    objects = topic.objects(".log")

    hidden = manifest.rename(manifest.with_suffix(".hidden"))
    topic.add()
    wait_for_line(cluster[1], "the store does not match the metadata")
    assert topic.objects(".log") == objects
    assert topic.objects(".manifest") == []

    hidden.rename(manifest)
    topic.wait_until_only_in_tier().check_records()


@on(SINGLE_UPLOADER)
def test_a_manifest_survives_a_flipped_byte_and_delete_records_skips_a_destroyed_one(cluster):
    """A manifest survives a flipped byte, and the uploads continue when the records of a destroyed one are deleted."""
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


@on(SINGLE_UPLOADER)
def test_an_idle_leader_deletes_an_upload_that_has_completed_late(cluster):
    """See Aiven #590."""
    topic = History(cluster, "late").add().wait_until_only_in_tier()
    manifest = cluster.store.path / topic.objects(".manifest")[-1]
    objects = topic.objects(".log")
    number = int(manifest.name.split(".")[0])

    for late in (number, number + 1):
        manifest.with_name(f"{200:020}.{late}.{7:016x}.log").write_bytes(b"late")

    cluster.until(
        lambda: topic.objects(".log") == objects and len(topic.objects(".manifest")) == 1,
        "the listing equals the manifest",
    )
    topic.check_records()


@on(SINGLE_UPLOADER)
def test_deleted_records_stay_deleted_when_tiering_is_switched_on_and_off(cluster):
    """Deleted records stay deleted when tiering is switched on and off, also across kill -9."""
    topic = History(cluster, "switched", configs={"remote.storage.enable": "false", "local.retention.ms": -2}).add()

    for start, is_tiered in ((13, "true"), (77, "false"), (125, "true")):
        topic.delete_records(start)
        topic.configure({"remote.storage.enable": is_tiered, "remote.log.delete.on.disable": "true"})
        cluster.restart()
        assert topic.check_records(start).offset(EARLIEST) == start

    topic.configure(RESUMED)
    topic.wait_until_only_in_tier().check_records(start)


@on(SINGLE_UPLOADER)
def test_the_loss_of_the_only_copy_of_a_segment_costs_no_tiered_record_and_uploads_continue(cluster):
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


@on(SINGLE_UPLOADER)
@pytest.mark.parametrize("count", [0, 100], ids=["empty", "with records"])
def test_a_node_whose_directory_returns_from_a_backup_keeps_the_newer_objects(cluster, count):
    """It continues after them."""
    topic = History(cluster, f"backup-{count}").add(count).wait_until_only_in_tier()

    lose_changes(cluster, topic, cluster[1].data)

    check_continues(cluster, topic)


@on(SINGLE_UPLOADER)
def test_after_recover_quorum_has_lost_commits_the_leader_finds_the_records_in_the_tier(cluster):
    """After recover-quorum has lost commits, the leader finds the records that are only in the tier."""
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


@on(REPLICATED_UPLOADER)
def test_the_upload_of_a_damaged_segment_waits_for_its_repair(cluster):
    topic, _ = with_waiting_segments(cluster, "damaged", flip_middle_byte)

    topic.restore_preferred_leader()
    topic.configure(RESUMED)

    topic.wait_until_only_in_tier().check_records()
    wait_for_line(topic.leader(), "repaired damaged records")


@on(REPLICATED_UPLOADER)
def test_a_damaged_transaction_index_of_a_later_segment_puts_no_aborted_record_into_the_tier(cluster):
    """A damaged, empty or missing transaction index of a later segment puts no aborted record into the tier."""
    harms = {
        "flipped": flip_middle_byte,
        "empty": lambda path: path.write_bytes(b""),
        "missing": lambda path: path.unlink(),
    }
    topics = [History(cluster, f"aborts-{name}", configs=PAUSED) for name in harms]
    for topic in topics:
        producer = RawProducer(topic)
        assert producer.produce("aborted")["base_offset"] == 0
        topic.add()
        producer.end(committed=False)
        topic.add().check_records()

    cluster[1].stop()
    for topic, harm in zip(topics, harms.values(), strict=True):
        (index,) = (it for it in cluster[1].data.glob(f"{topic.name}-0/*.txnindex") if it.stat().st_size)
        harm(index)

    for topic in topics:
        topic.restore_preferred_leader()
        topic.configure(RESUMED)
        topic.wait_until_only_in_tier().check_records()


@on(REPLICATED_UPLOADER)
def test_a_leader_that_starts_above_the_tiers_end_hands_over_to_a_replica_that_has_the_records(cluster):
    topic, _ = with_waiting_segments(cluster, "ahead", lose_segment)

    topic.elect(PREFERRED)
    wait_for_line(cluster[1], "which are not tiered yet")

    topic.configure(RESUMED)
    topic.wait_until_only_in_tier().check_records()
