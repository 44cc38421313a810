"""A bare mount point takes the place of the store, or a copy of the cluster reaches the store."""

import contextlib
import json
import shutil
from pathlib import Path

import pytest

from tests.harness.commands import yeoul
from tests.harness.erasures import erase_offsets
from tests.harness.isolation import read_committed
from tests.harness.layouts import on
from tests.harness.tier.clusters import SHORT_INTERVALS, Directory, TieredCluster, single_node
from tests.harness.tier.histories import EARLIEST_LOCAL, SMALL_SEGMENTS, TIERED, History
from tests.harness.tier.restores import restore, wait_for_backup
from tests.harness.voters import wait_for_line
from tests.storage.tiering.backups import add_secret, holders, tier_of, wait_until_erased
from tests.storage.tiering.kept import BACKED_UP
from tests.storage.tiering.layouts import SINGLE, THREE, Layout
from tests.storage.tiering.operation import FEATURE, disables_feature

pytestmark = pytest.mark.nightly

# A busy machine must not silence the owner.
PROPERTIES = SHORT_INTERVALS | {"yeoul.tier.heartbeat.interval.ms": 3_000}


def wait_for_status(cluster, text):
    def status():
        return " ".join(yeoul("status", "--bootstrap-server", cluster.bootstrap, code=None).stdout.split())

    cluster.until(lambda: text in status(), f"the status says: {text}")


@on(Layout("owners, unmounted", SINGLE))
def test_first_uploads_backups_deletions_and_erasures_wait_for_the_volume(cluster):
    """First uploads, backups, deletions and erasures wait for the volume, and the identity stays until the feature
    is disabled.
    """
    old, store = History(cluster, "old").keep_local(), cluster.store.path
    offset, secret = add_secret(old)
    cluster.until(lambda: holders(old, secret), "the store has the record")
    (identity,) = store.rglob("*.identity")
    written = identity.stat().st_mtime_ns

    cluster.kill()
    volume = store.rename(store.with_name("volume"))
    store.mkdir()
    cluster.start().wait_until_in_sync()
    new = History(cluster, "new").add()
    (erasure_id,) = erase_offsets(cluster[1], old.name, [offset])
    old.delete()

    wait_for_status(cluster, "Mount its volume")
    cluster.until(
        lambda: "lacks its identity" in (tier_of(cluster[1], erasure_id).get("obstacle") or ""),
        "the receipt has the error",
    )
    assert cluster.store.keys() == []
    assert new.offset(EARLIEST_LOCAL) == 0

    volume.rename(store)
    wait_until_erased(old, erasure_id, secret)
    new.wait_until_only_in_tier().check_records().delete()
    assert identity.stat().st_mtime_ns == written

    cluster.until(lambda: disables_feature(cluster[1]), "the feature is disabled")
    cluster.until(lambda: not any(store.iterdir()), "the store is empty")


@on(
    Layout("owners, copied node", SINGLE, properties=PROPERTIES),
    Layout("owners, copied cluster", THREE, properties=PROPERTIES),
)
def test_a_copy_deletes_nothing_and_stays_barred_until_it_claims_the_store(cluster):
    """A copy deletes nothing, and stays barred after the original has stopped, until it claims the store."""
    topic = History(cluster, "shared").add().wait_until_only_in_tier()
    copy = TieredCluster(f"{cluster.home}/copy", [node.roles for node in cluster.nodes], cluster.store, PROPERTIES)
    for node in cluster.nodes:
        node.pause()
    for node in cluster.nodes:
        shutil.copytree(node.data, copy[node.id].data)
    for node in cluster.nodes:
        node.resume()

    with copy:
        copy.yeoul("topics", "--delete", "--topic", topic.name)
        wait_for_line(copy[1], "another copy of this cluster owns the store")
        topic.add().wait_until_only_in_tier().check_records()

        cluster.kill()
        copy.restart()
        wait_for_status(copy, "yeoul storage claim")
        preview = json.loads(copy.yeoul("storage", "claim", "--output", "json").stdout)
        assert preview == {"store": cluster.store.url, "wasBarred": True, "executed": False}
        assert topic.objects(".log"), "the copy has deleted the objects"

        copy.yeoul("storage", "claim", "--execute")
        copy.until(lambda: not topic.objects(), "the new owner deletes the objects")


@on(Layout("owners, outdated node", SINGLE), Layout("owners, outdated cluster", THREE))
def test_a_copy_that_lacks_one_change_is_barred_and_so_is_the_original_after_its_claim(cluster):
    """A copy that lacks one change is barred while the original is down, and so is the original after the copy's
    claim.
    """
    topic = History(cluster, "kept").add().wait_until_only_in_tier()
    cluster.kill()
    copy = TieredCluster(f"{cluster.home}/copy", [node.roles for node in cluster.nodes], cluster.store)
    for node in cluster.nodes:
        shutil.copytree(node.data, copy[node.id].data)
    cluster.restart()
    History(cluster, "later", configs=BACKED_UP)
    wait_for_backup(cluster, topics=2)
    cluster.kill()

    with copy:
        copy.yeoul("topics", "--delete", "--topic", topic.name)
        wait_for_status(copy, "yeoul storage claim")

        copy.kill()
        cluster.restart()
        topic.add().wait_until_only_in_tier().check_records()

        cluster.kill()
        History(copy.start().lift_bar(), "claimed").add().wait_until_only_in_tier()
    wait_for_status(cluster.start(), "yeoul storage claim")
    wait_for_status(cluster, "The age of the backup is unknown")


@on(Layout("owners, displaced", SINGLE, properties=PROPERTIES))
def test_an_original_that_was_down_while_its_copy_uploaded_keeps_its_own_records(cluster):
    """An original that was down while its copy uploaded keeps its own records, and serves them at once."""
    topic = History(cluster, "diverged", configs={"local.retention.ms": -2, "segment.index.bytes": 1 << 20}).add(10)
    cluster.stop()
    copy = TieredCluster(f"{cluster.home}/diverged", [node.roles for node in cluster.nodes], cluster.store, PROPERTIES)
    shutil.copytree(cluster[1].data, copy[1].data)

    cluster.start()
    own = dict(topic.add(10).expected)
    History(cluster, "later")
    wait_for_backup(cluster, topics=2)
    cluster.stop()

    with copy as topic.cluster:
        copy.lift_bar()
        topic.configure(TIERED | SMALL_SEGMENTS)
        topic.add().wait_until_only_in_tier()

        topic.cluster, topic.expected = cluster.start(), own
        topic.add(10).check_records()
        wait_for_line(cluster[1], "another copy of this cluster owns the store")
        topic.check_records()


@contextlib.contextmanager
def copy_during_outage(topic, link):
    """Yields a copy that has uploaded other records than the running original has. The original has lost its `link` to the store."""
    cluster = topic.cluster
    link.symlink_to(cluster.store.path)
    cluster[1].extra["rsm.config.url"] = f"file://{link}"
    cluster.restart()
    topic.add().wait_until_only_in_tier()
    link.unlink()
    copy = TieredCluster(f"{cluster.home}/copy", [node.roles for node in cluster.nodes], cluster.store)
    cluster[1].pause()
    shutil.copytree(cluster[1].data, copy[1].data)
    cluster[1].resume()
    own = dict(topic.add().expected)
    with copy as topic.cluster:
        topic.add().wait_until_only_in_tier()
        topic.cluster, topic.expected = cluster, own
        yield copy


@on(Layout("owners, outage", SINGLE))
def test_an_original_that_lost_its_store_to_a_copy_neither_adopts_nor_claims(cluster):
    """An original that lost its store to a copy neither adopts nor claims, also after the copy has stopped."""
    topic, link = History(cluster, "taken"), Path(cluster.home, "link")
    with copy_during_outage(topic, link) as copy:
        copy.restart()
        History(copy, "second-claim").add().wait_until_only_in_tier()
    start, objects = topic.offset(EARLIEST_LOCAL), topic.objects()

    link.symlink_to(cluster.store.path)
    wait_for_status(cluster, "yeoul storage claim")
    refusal = cluster.yeoul("storage", "claim", "--execute", code=1).stderr
    assert "Move to a new store" in " ".join(refusal.split()), refusal

    cluster.restart()
    preview = cluster.yeoul("storage", "claim").stdout
    assert "they replace this cluster's" in preview, preview
    assert topic.offset(EARLIEST_LOCAL) == start
    assert topic.objects() == objects


@on(Layout("owners, new store", SINGLE))
def test_an_original_that_lost_its_store_to_a_copy_moves_its_local_records_to_a_new_store(cluster):
    """An original that lost its store to a copy moves its local records to a new store, and the old store has the
    older ones.
    """
    topic = History(cluster, "moved")
    link = Path(cluster.home, "link")
    old = cluster.store
    with copy_during_outage(topic, link):
        link.symlink_to(old.path)
        wait_for_status(cluster, "yeoul storage claim")
    start = topic.offset(EARLIEST_LOCAL)

    with single_node(cluster, "spare") as spare:
        restore(spare, old, "--newest", "--backup", next(old.path.glob("*/backup/*")).name)
        older = {it.offset(): it.value() for it in read_committed(spare.bootstrap, topic.name) if it.offset() < start}
        assert older == {offset: topic.expected[offset] for offset in range(start)}

    topic.configure({"remote.storage.enable": "false", "remote.log.delete.on.disable": "true"})
    cluster.yeoul("features", "disable", "--feature", FEATURE, "--unsafe")
    cluster.store = Directory(cluster.home, "new-store")
    cluster[1].extra["rsm.config.url"] = cluster.store.url
    cluster.restart()
    topic.configure(TIERED)
    topic.wait_until_only_in_tier().check_records(start)

    wait_for_backup(cluster, ends={topic.name: len(topic.expected)})
    cluster.lose_all_disks()
    restore(cluster, cluster.store)
    topic.check_records(start)
