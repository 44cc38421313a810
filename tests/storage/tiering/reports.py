"""Public bug reports on the tiers of other systems. The other modules have those that the design names."""

import contextlib
import os
import time
from pathlib import Path

import pytest

from tests.harness.batch import WRITTEN_MS, batch, record
from tests.harness.layouts import on
from tests.harness.tier.clusters import single_node
from tests.harness.tier.histories import EARLIEST_LOCAL, LATEST_TIERED, History
from tests.harness.tier.offsets import commit, committed
from tests.harness.tier.restores import restore, wait_for_backup
from tests.harness.topics import EARLIEST, LATEST, Topic, expect
from tests.storage.tiering.layouts import SINGLE, Layout

pytestmark = pytest.mark.nightly

MINUTE_MS = 60_000
REPORTS = Layout("reports", SINGLE)


@on(REPORTS)
def test_a_fetch_serves_several_tiered_partitions_and_only_its_first_batch_may_exceed_the_limit(cluster):
    """See KAFKA-19795, KAFKA-20019."""
    tiered = [History(cluster, f"wide-{number}") for number in range(3)]
    local = Topic(cluster, "narrow", [1])
    for topic in (*tiered, local):
        topic.write("." * 100_000)
    for topic in tiered:
        topic.wait_until_only_in_tier()

    def served(topics, max_bytes):
        wanted = [{"topic": it.name, "partitions": [{"partition_max_bytes": 1 << 20}]} for it in topics]
        responses = cluster[1].ask("Fetch", 12, {"topics": wanted, "max_bytes": max_bytes})["responses"]
        sizes = [len(expect(it["partitions"][0])["records"] or b"") for it in responses]
        assert sum(sizes) <= max(max_bytes, 101_000), f"a fetch of {max_bytes} bytes returns {sizes}"
        return sum(size > 100_000 for size in sizes)

    for topics in ([*tiered, local], [local, *tiered]):
        for max_bytes, count in ((1 << 20, 4), (250_000, 2), (1, 1)):
            cluster.until(
                lambda topics=topics, max_bytes=max_bytes, count=count: served(topics, max_bytes) == count,
                f"a fetch of {max_bytes} bytes serves {count} partitions",
            )


@on(REPORTS)
def test_each_timestamp_finds_its_offset_around_the_edges_of_the_log_and_the_tier(cluster):
    """Each timestamp finds its offset around the log start, the local start and the tier's end (Redpanda #9815)."""
    topic = History(cluster, "times").add(100).wait_until_only_in_tier().keep_local().add(100)
    cluster.until(lambda: topic.offset(LATEST_TIERED) > 100, "some records are in both places")
    near = [edge + it for edge in (0, 33, 100, 105, topic.offset(LATEST_TIERED), 199) for it in (-1, 0, 1)]

    for start in (0, 33, 100, 105):
        expect(topic.delete_records(start))
        assert [topic.offset(WRITTEN_MS + it) for it in near] == [max(it, start) if it < 200 else -1 for it in near]


@on(REPORTS)
def test_delete_records_above_the_end_of_the_tier_survives_uploads_and_kill_9(cluster):
    """DeleteRecords above the tier's end survives uploads and kill -9 (Redpanda #11579, #27952)."""
    topic = History(cluster, "ahead").add().wait_until_only_in_tier().keep_local().add(10)

    expect(topic.delete_records(205))
    topic.add().configure({"local.retention.ms": 1})
    topic.wait_until_only_in_tier()
    cluster.restart()

    expect(topic.check_records(205).fetch(cluster[1], 204), "OFFSET_OUT_OF_RANGE")


@on(REPORTS)
def test_uploads_and_reads_continue_while_the_manifest_has_only_expired_objects(cluster):
    """See Redpanda #30303."""
    topic = History(cluster, "emptied").add().wait_until_only_in_tier()
    topic.configure({"yeoul.retention.arrival.enable": "false"})
    topic.configure({"retention.ms": 10 * MINUTE_MS, "file.delete.delay.ms": 10 * MINUTE_MS})
    cluster.until(lambda: topic.offset(EARLIEST) == 200, "all records expire")

    topic.add(timestamp=int(time.time() * 1000)).wait_until_only_in_tier().check_records(200)
    assert topic.offset(0) == 200


@on(REPORTS)
def test_local_retention_bytes_applies_and_no_deleted_file_stays_open(cluster):
    """See Aiven #560, #736."""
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


@on(REPORTS)
def test_records_from_the_future_or_without_a_timestamp_leave_the_disk_and_do_not_expire(cluster):
    """See KAFKA-20609, KAFKA-15047."""
    for name, timestamp in (("timeless", -1), ("future", int(time.time() * 1000) + 50 * MINUTE_MS)):
        topic = History(cluster, name, configs={"retention.ms": 10 * MINUTE_MS})
        data = [{"name": name, "partition_data": [{"records": batch(record(b"odd"), times=(timestamp, timestamp))}]}]
        response = topic.leader().ask("Produce", 11, {"acks": -1, "timeout_ms": MINUTE_MS, "topic_data": data})
        expect(response["responses"][0]["partition_responses"][0])
        topic.expected[0] = b"odd"

        topic.wait_until_only_in_tier().add().wait_until_only_in_tier().check_records()


@on(Layout("reports, restore", SINGLE))
def test_a_restore_has_the_newest_settings_empty_partitions_and_groups_in_another_offsets_topic(cluster):
    """See Redpanda #10297, #14325, #8869, #15191."""
    History(cluster, "changed").add(300).wait_until_only_in_tier().delete()
    changed = History(cluster, "changed", configs={"retention.bytes": 1, "retention.ms": 1})
    changed.configure({"retention.bytes": -1, "retention.ms": -1})
    emptied = History(cluster, "emptied").add().wait_until_only_in_tier()
    unused = History(cluster, "unused")
    expect(emptied.delete_records(200))
    cluster.until(lambda: not emptied.objects(".log"), "the objects are deleted")
    commit(cluster, changed.add().name, 50)
    wait_for_backup(cluster, ends={"changed": 200, "emptied": 200, "unused": 0}, groups=1)

    with single_node(cluster, "new", {"offsets.topic.num.partitions": 7, "log.retention.bytes": 1}) as new:
        restore(new, cluster.store)
        assert committed(new, "changed")[0] == 50
        for topic, start in ((changed, 0), (emptied, 200), (unused, 0)):
            topic.cluster = new
            assert [topic.offset(EARLIEST), topic.offset(LATEST)] == [start, topic.count]
            topic.add().wait_until_only_in_tier().check_records(start)
