"""A bare mount point takes the place of the store, or a copy of the cluster reaches the store."""

import json
import shutil
import subprocess

from tests.harness.broker import yeoul_binary
from tests.harness.checks import check, same
from tests.harness.erasures import erase_offsets
from tests.replication.cluster.voters import wait_for_line
from tests.storage.tiering.backups import add_secret, holders, tier_of, wait_until_erased
from tests.storage.tiering.operation import disables_feature
from tests.storage.tiering.tiers import EARLIEST_LOCAL, SHORT_INTERVALS, SMALL_SEGMENTS, TIERED, History, TieredCluster

# A busy machine must not silence the owner.
PROPERTIES = SHORT_INTERVALS | {"yeoul.tier.heartbeat.interval.ms": 3_000}


def wait_for_status(cluster, text):
    command = [yeoul_binary(), "status", "--bootstrap-server", cluster.bootstrap]
    cluster.until(lambda: text in " ".join(subprocess.run(command, capture_output=True, text=True).stdout.split()), f"the status says: {text}")


def unmounted(cluster):
    """first uploads, backups, deletions and erasures wait for the volume, and the identity stays until the feature is disabled"""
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
    cluster.until(lambda: "lacks its identity" in (tier_of(cluster[1], erasure_id).get("obstacle") or ""), "the receipt has the error")
    same((cluster.store.keys(), new.offset(EARLIEST_LOCAL)), ([], 0))
    volume.rename(store)
    wait_until_erased(old, erasure_id, secret)
    new.wait_until_only_in_tier().check_records().delete()
    same(identity.stat().st_mtime_ns, written)
    cluster.until(lambda: disables_feature(cluster[1]), "the feature is disabled")
    cluster.until(lambda: not any(store.iterdir()), "the store is empty")


def copied(cluster):
    """a copy deletes nothing, and stays barred after the original has stopped, until it claims the store"""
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
        same(preview, {"store": cluster.store.url, "wasBarred": True, "executed": False})
        check(topic.objects(".log"), "the copy has deleted the objects")
        copy.yeoul("storage", "claim", "--execute")
        copy.until(lambda: not topic.objects(), "the new owner deletes the objects")


def displaced(cluster):
    """an original that was down while its copy uploaded keeps its own records, and serves them at once"""
    topic = History(cluster, "diverged", configs={"local.retention.ms": -2, "segment.index.bytes": 1 << 20}).add(10)
    cluster.stop()
    copy = TieredCluster(f"{cluster.home}/diverged", [node.roles for node in cluster.nodes], cluster.store, PROPERTIES)
    shutil.copytree(cluster[1].data, copy[1].data)
    cluster.start()
    own = dict(topic.add(10).expected)
    cluster.stop()
    with copy as topic.cluster:
        topic.configure(TIERED | SMALL_SEGMENTS)
        topic.add().wait_until_only_in_tier()
        topic.cluster, topic.expected = cluster.start(), own
        topic.add(10).check_records()
        wait_for_line(cluster[1], "another copy of this cluster owns the store")
        topic.check_records()
