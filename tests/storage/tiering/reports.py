"""Public bug reports on the tiers of other systems. The other modules have those that the design names."""

import contextlib
import os
import time
from pathlib import Path

from tests.harness.batch import WRITTEN_MS, batch, record
from tests.harness.checks import check, same
from tests.replication.cluster.topics import EARLIEST, LATEST, Topic, expect
from tests.storage.tiering import recovery
from tests.storage.tiering.tiers import EARLIEST_LOCAL, LATEST_TIERED, History

MINUTE_MS = 60_000


def odd_timestamps(cluster):
    """records from the future or without a timestamp leave the disk, and do not expire (KAFKA-20609, KAFKA-15047)"""
    for name, timestamp in (("timeless", -1), ("future", int(time.time() * 1000) + 50 * MINUTE_MS)):
        topic = History(cluster, name, configs={"retention.ms": 10 * MINUTE_MS})
        data = [{"name": name, "partition_data": [{"records": batch(record(b"odd"), times=(timestamp, timestamp))}]}]
        expect(
            topic.leader().ask("Produce", 11, {"acks": -1, "timeout_ms": MINUTE_MS, "topic_data": data})["responses"][
                0
            ]["partition_responses"][0]
        )
        topic.expected[0] = b"odd"
        topic.wait_until_only_in_tier().add().wait_until_only_in_tier().check_records()


def fetch_limits(cluster):
    """a fetch serves several tiered partitions, and only its first batch may exceed the limit (KAFKA-19795, KAFKA-20019)"""
    tiered, local = [History(cluster, f"wide-{number}") for number in range(3)], Topic(cluster, "narrow", [1])
    for topic in (*tiered, local):
        topic.write("." * 100_000)
    for topic in tiered:
        topic.wait_until_only_in_tier()

    def served(topics, max_bytes):
        wanted = [{"topic": it.name, "partitions": [{"partition_max_bytes": 1 << 20}]} for it in topics]
        responses = cluster[1].ask("Fetch", 12, {"topics": wanted, "max_bytes": max_bytes})["responses"]
        sizes = [len(expect(it["partitions"][0])["records"] or b"") for it in responses]
        check(sum(sizes) <= max(max_bytes, 101_000), f"a fetch of {max_bytes} bytes returns {sizes}")
        return sum(size > 100_000 for size in sizes)

    for topics in ([*tiered, local], [local, *tiered]):
        for max_bytes, count in ((1 << 20, 4), (250_000, 2), (1, 1)):
            cluster.until(
                lambda: served(topics, max_bytes) == count, f"a fetch of {max_bytes} bytes serves {count} partitions"
            )


def time_queries(cluster):
    """each timestamp finds its offset around the log start, the local start and the tier's end (Redpanda #9815)"""
    topic = History(cluster, "times").add(100).wait_until_only_in_tier().keep_local().add(100)
    cluster.until(lambda: topic.offset(LATEST_TIERED) > 100, "some records are in both places")
    near = [edge + it for edge in (0, 33, 100, 105, topic.offset(LATEST_TIERED), 199) for it in (-1, 0, 1)]
    for start in (0, 33, 100, 105):
        expect(topic.delete_records(start))
        same([topic.offset(WRITTEN_MS + it) for it in near], [max(it, start) if it < 200 else -1 for it in near])


def deleted_ahead(cluster):
    """DeleteRecords above the tier's end survives uploads and kill -9 (Redpanda #11579, #27952)"""
    topic = History(cluster, "ahead").add().wait_until_only_in_tier().keep_local().add(10)
    expect(topic.delete_records(205))
    topic.add().configure({"local.retention.ms": 1})
    topic.wait_until_only_in_tier()
    cluster.restart()
    expect(topic.check_records(205).fetch(cluster[1], 204), "OFFSET_OUT_OF_RANGE")


def expired_tier(cluster):
    """uploads and reads continue while the manifest has only expired objects (Redpanda #30303)"""
    topic = History(cluster, "emptied").add().wait_until_only_in_tier()
    topic.configure({"retention.ms": 10 * MINUTE_MS, "file.delete.delay.ms": 10 * MINUTE_MS})
    cluster.until(lambda: topic.offset(EARLIEST) == 200, "all records expire")
    topic.add(timestamp=int(time.time() * 1000)).wait_until_only_in_tier().check_records(200)
    same(topic.offset(0), 200)


def freed_space(cluster):
    """local.retention.bytes applies, and no deleted file stays open (Aiven #560, #736)"""
    topic = History(cluster, "freed", configs={"local.retention.ms": -2, "local.retention.bytes": 200_000}).add(
        1000, 1000
    )
    cluster.until(lambda: 720 < topic.offset(EARLIEST_LOCAL) < 820, "about 200 records stay local")
    topic.check_records()

    def has_closed_all():
        with contextlib.suppress(FileNotFoundError):
            targets = list(map(os.readlink, Path(f"/proc/{cluster[1].process.pid}/fd").iterdir()))
            return any(topic.name in it for it in targets) and not any(it.endswith("(deleted)") for it in targets)

    cluster.until(has_closed_all, "only existing files are open")


def restored_shapes(cluster):
    """a restore has the newest settings, empty partitions, and groups in another offsets topic (Redpanda #10297, #14325, #8869, #15191)"""
    History(cluster, "changed").add(300).wait_until_only_in_tier().delete()
    changed = History(cluster, "changed", configs={"retention.bytes": 1, "retention.ms": 1})
    changed.configure({"retention.bytes": -1, "retention.ms": -1})
    emptied, unused = History(cluster, "emptied").add().wait_until_only_in_tier(), History(cluster, "unused")
    expect(emptied.delete_records(200))
    cluster.until(lambda: not emptied.objects(".log"), "the objects are deleted")
    recovery.commit(cluster, changed.add().name, 50)
    recovery.wait_for_backup(cluster, ends={"changed": 200, "emptied": 200, "unused": 0}, groups=1)
    with recovery.single_node(cluster, "new", {"offsets.topic.num.partitions": 7, "log.retention.bytes": 1}) as new:
        recovery.restore(new, cluster.store)
        same(recovery.committed(new, "changed")[0], 50)
        for topic, start in ((changed, 0), (emptied, 200), (unused, 0)):
            topic.cluster = new
            same([topic.offset(EARLIEST), topic.offset(LATEST)], [start, topic.count])
            topic.add().wait_until_only_in_tier().check_records(start)


SCENARIOS = [fetch_limits, time_queries, deleted_ahead, expired_tier, freed_space, odd_timestamps]
