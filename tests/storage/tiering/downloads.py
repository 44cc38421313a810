"""Readers meet a slow store, damaged objects, forgotten leader epochs and a full cache."""

from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka import AcknowledgeType, ShareConsumer

from tests.harness.batch import WRITTEN_MS
from tests.harness.clusters import error_of
from tests.harness.console.web import Browser
from tests.harness.erasures import erase_offsets
from tests.harness.layouts import on
from tests.harness.object_stores import SeaweedFs
from tests.harness.raw_groups import RawGroups
from tests.harness.replica_logs import records_in
from tests.harness.tier.histories import History
from tests.harness.topics import EARLIEST, Topic, expect
from tests.storage.tiering.layouts import SINGLE, THREE, Layout
from tests.storage.tiering.readers import MAX_TIMESTAMP
from tests.storage.tiering.stores import LARGE_SEGMENTS

pytestmark = pytest.mark.nightly
DOWNLOADS = Layout("downloads", SINGLE)
SLOW_DOWNLOADS = Layout("downloads, slow", SINGLE, SeaweedFs)


def offsets_from(topic, node, offset, **options):
    """Repeats a fetch until it has records. Each error fails."""
    found = topic.cluster.until(
        lambda: expect(topic.fetch(node, offset, **options))["records"], f"offset {offset} arrives"
    )
    return [record.offset for record in records_in(found)]


@on(Layout("downloads, cluster", THREE))
def test_a_leader_and_a_follower_check_a_tiered_epoch_and_report_the_start_of_the_tier(cluster):
    """A leader and a follower check a consumer's tiered epoch, and report the start of the tier."""
    topic = History(cluster, "epochs").add(100)
    topic.leader().stop()
    topic.wait_for(leader=2)
    topic.add(100).restore_preferred_leader()
    topic.add(100).wait_until_only_in_tier()

    for node in (cluster[1], cluster[3]):
        assert offsets_from(topic, node, 100, last_fetched_epoch=0)[0] == 100
        for offset in (150, 300):
            cluster.until(
                lambda node=node, offset=offset: (
                    expect(topic.fetch(node, offset, last_fetched_epoch=0)).get("diverging_epoch")
                    == {"epoch": 0, "end_offset": 100}
                ),
                f"epoch 0 diverges before offset {offset}",
            )
        assert expect(topic.fetch(node, 300, last_fetched_epoch=topic.wait_for().epoch))["log_start_offset"] == 0
    assert expect(topic.produce(cluster[1], "last"))["log_start_offset"] == 0


@on(DOWNLOADS)
def test_a_flipped_offset_and_a_missing_object_give_kafka_storage_error_until_the_object_is_back(cluster):
    topic = History(cluster, "damaged").add().wait_until_only_in_tier()
    node = cluster[1]
    path = cluster.store.path / topic.objects(".log")[0]
    content = path.read_bytes()

    for harm in (lambda: path.write_bytes(content[:7] + b"\1" + content[8:]), path.unlink):
        harm()
        cluster.restart()
        cluster.until(lambda: error_of(topic.fetch(node, 0)) == "KAFKA_STORAGE_ERROR", "the fetch fails")
        assert path.name in node.log.read_text(), "the log does not name the object"
        assert offsets_from(topic, node, 199)[-1] == 199

    path.write_bytes(content)
    topic.check_records()


@on(DOWNLOADS)
def test_cached_chunks_hide_deleted_and_erased_records(cluster):
    """Cached chunks hide deleted and erased records, and an old consumer passes objects with only empty batches."""
    topic = History(cluster, "removed").add(1, timestamp=WRITTEN_MS + 5000).add(199)
    node = cluster[1]
    topic.wait_until_only_in_tier().check_records()

    expect(topic.delete_records(5))
    expect(topic.fetch(node, 4), "OFFSET_OUT_OF_RANGE")

    erase_offsets(node, topic.name, [*range(5, 150), 199])
    assert [topic.offset(it) for it in (EARLIEST, 0, MAX_TIMESTAMP)] == [5, 150, 198]

    cluster.restart()
    fields = {"topics": [{"topic": topic.name, "partitions": [{"fetch_offset": 20, "partition_max_bytes": 1 << 20}]}]}
    found = cluster.until(
        lambda: expect(node.ask("Fetch", 10, fields)["responses"][0]["partitions"][0])["records"], "records arrive"
    )
    assert records_in(found)[0].offset == 150


@on(DOWNLOADS)
def test_the_lag_of_a_stopped_group_has_the_age_of_its_tiered_record(cluster):
    topic = History(cluster, "lagging").add().wait_until_only_in_tier()
    node = cluster[1]
    groups = RawGroups(node)
    groups.start_offsets("other", topic.name, [0])
    groups.commit("late", topic.name, [7])

    def ages():
        lines = Browser(node).get("/metrics").body.decode().splitlines()
        return [
            float(line.split()[-1])
            for line in lines
            if line.startswith('yeoul_consumergroup_lag_seconds{consumergroup="late"')
        ]

    assert cluster.until(ages, "the metric appears")[0] > 86_400, "the lag starts at the local log"


@on(DOWNLOADS)
def test_150_readers_all_advance_although_their_chunks_exceed_the_largest_cache(cluster):
    topic = History(cluster, "crowded", configs=LARGE_SEGMENTS).add(12_000, 50_000)
    topic.configure({"local.retention.ms": 1})
    topic.wait_until_only_in_tier()

    def read(start):
        for offset in range(start, start + 80, 20):
            assert offset in offsets_from(topic, cluster[1], offset, partition_max_bytes=1), (
                f"the fetch lacks offset {offset}"
            )

    with ThreadPoolExecutor(150) as pool:
        list(pool.map(read, range(0, 12_000, 80)))
    topic.delete()


@on(SLOW_DOWNLOADS)
def test_the_console_and_yeoul_erase_do_not_take_an_empty_fetch_from_a_slow_store_for_the_end(cluster):
    shown, erased = (History(cluster, name).add(60).wait_until_only_in_tier() for name in ("shown", "erased"))
    node = cluster[1]
    node.link.delay_seconds = 0.7

    page = Browser(node).api(f"/topics/{shown.name}/messages?start=oldest&limit=3")
    assert [it["offset"] for it in page["messages"]] == [0, 1, 2]

    erase_offsets(node, erased.name, [7])
    node.link.delay_seconds = 0
    del erased.expected[7]
    erased.check_records()


@on(SLOW_DOWNLOADS)
def test_the_dead_letters_of_a_share_group_have_the_tiered_values_of_a_slow_store(cluster):
    """A share group starts at a tiered timestamp of a slow store, and its dead letters have the tiered values."""
    topic = History(cluster, "jobs").add(100).wait_until_only_in_tier()
    node = cluster[1]
    letters = Topic(cluster, "dlq.jobs", [1], {"errors.deadletterqueue.group.enable": "true"})
    settings = "share.auto.offset.reset=by_duration:P9000D,errors.deadletterqueue.topic.name=dlq.jobs,errors.deadletterqueue.copy.record.enable=true"
    cluster.yeoul("configs", "--alter", "--entity-type", "groups", "--entity-name", "jobs", "--add-config", settings)

    node.link.delay_seconds = 0.7
    with ShareConsumer(
        {
            "bootstrap.servers": cluster.bootstrap,
            "group.id": "jobs",
            "share.acknowledgement.mode": "explicit",
            "log_level": 0,
        }
    ) as consumer:
        consumer.subscribe([topic.name])

        def has_rejected_all():
            for message in consumer.poll(0.1):
                consumer.acknowledge(message, AcknowledgeType.REJECT)
            return len(letters.records()) >= topic.count

        cluster.until(has_rejected_all, "each record has a letter")
    node.link.delay_seconds = 0

    letters.check_values([value.decode() for value in topic.expected.values()])
