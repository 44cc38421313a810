"""Readers meet a slow store, damaged objects, forgotten leader epochs and a full cache."""

from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import AcknowledgeType, ShareConsumer

from tests.harness.batch import WRITTEN_MS
from tests.harness.checks import check, same
from tests.harness.clusters import error_of
from tests.harness.erasures import erase_offsets
from tests.harness.raw_groups import RawGroups
from tests.harness.replica_logs import records_in
from tests.operations.console.web import Browser
from tests.replication.cluster.topics import EARLIEST, Topic, expect
from tests.storage.tiering.readers import MAX_TIMESTAMP
from tests.storage.tiering.stores import LARGE_SEGMENTS
from tests.storage.tiering.tiers import History


def offsets_from(topic, node, offset, **options):
    """Repeats a fetch until it has records. Each error fails."""
    found = topic.cluster.until(
        lambda: expect(topic.fetch(node, offset, **options))["records"], f"offset {offset} arrives"
    )
    return [record.offset for record in records_in(found)]


def epochs(cluster):
    """a leader and a follower check a consumer's tiered epoch, and report the start of the tier"""
    topic = History(cluster, "epochs").add(100)
    topic.leader().stop()
    topic.wait_for(leader=2)
    topic.add(100).restore_preferred_leader()
    topic.add(100).wait_until_only_in_tier()
    for node in (cluster[1], cluster[3]):
        same(offsets_from(topic, node, 100, last_fetched_epoch=0)[0], 100)
        for offset in (150, 300):
            cluster.until(
                lambda: (
                    expect(topic.fetch(node, offset, last_fetched_epoch=0)).get("diverging_epoch")
                    == {"epoch": 0, "end_offset": 100}
                ),
                f"epoch 0 diverges before offset {offset}",
            )
        same(expect(topic.fetch(node, 300, last_fetched_epoch=topic.wait_for().epoch))["log_start_offset"], 0)
    same(expect(topic.produce(cluster[1], "last"))["log_start_offset"], 0)


def damage(cluster):
    """a flipped offset and a missing object give KAFKA_STORAGE_ERROR until the object is back"""
    topic, node = History(cluster, "damaged").add().wait_until_only_in_tier(), cluster[1]
    path = cluster.store.path / topic.objects(".log")[0]
    content = path.read_bytes()
    for harm in (lambda: path.write_bytes(content[:7] + b"\1" + content[8:]), path.unlink):
        harm()
        cluster.restart()
        cluster.until(lambda: error_of(topic.fetch(node, 0)) == "KAFKA_STORAGE_ERROR", "the fetch fails")
        check(path.name in node.log.read_text(), "the log does not name the object")
        same(offsets_from(topic, node, 199)[-1], 199)
    path.write_bytes(content)
    topic.check_records()


def removed(cluster):
    """cached chunks hide deleted and erased records, and an old consumer passes objects with only empty batches"""
    topic, node = History(cluster, "removed").add(1, timestamp=WRITTEN_MS + 5000).add(199), cluster[1]
    topic.wait_until_only_in_tier().check_records()
    expect(topic.delete_records(5))
    expect(topic.fetch(node, 4), "OFFSET_OUT_OF_RANGE")
    erase_offsets(node, topic.name, [*range(5, 150), 199])
    same([topic.offset(it) for it in (EARLIEST, 0, MAX_TIMESTAMP)], [5, 150, 198])
    cluster.restart()
    fields = {"topics": [{"topic": topic.name, "partitions": [{"fetch_offset": 20, "partition_max_bytes": 1 << 20}]}]}
    found = cluster.until(
        lambda: expect(node.ask("Fetch", 10, fields)["responses"][0]["partitions"][0])["records"], "records arrive"
    )
    same(records_in(found)[0].offset, 150)


def lag(cluster):
    """the lag of a stopped group has the age of its tiered record"""
    topic, node = History(cluster, "lagging").add().wait_until_only_in_tier(), cluster[1]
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

    check(cluster.until(ages, "the metric appears")[0] > 86_400, "the lag starts at the local log")


def crowd(cluster):
    """150 readers all advance, although their chunks exceed the largest cache"""
    topic = History(cluster, "crowded", configs=LARGE_SEGMENTS).add(12_000, 50_000)
    topic.configure({"local.retention.ms": 1})
    topic.wait_until_only_in_tier()

    def read(start):
        for offset in range(start, start + 80, 20):
            check(
                offset in offsets_from(topic, cluster[1], offset, partition_max_bytes=1),
                f"the fetch lacks offset {offset}",
            )

    with ThreadPoolExecutor(150) as pool:
        list(pool.map(read, range(0, 12_000, 80)))
    topic.delete()


def slow_tools(cluster):
    """the console and yeoul erase do not take an empty fetch from a slow store for the end"""
    shown, erased = (History(cluster, name).add(60).wait_until_only_in_tier() for name in ("shown", "erased"))
    node = cluster[1]
    node.link.delay_seconds = 0.7
    same(
        [it["offset"] for it in Browser(node).api(f"/topics/{shown.name}/messages?start=oldest&limit=3")["messages"]],
        [0, 1, 2],
    )
    erase_offsets(node, erased.name, [7])
    node.link.delay_seconds = 0
    del erased.expected[7]
    erased.check_records()


def dead_letters(cluster):
    """a share group starts at a tiered timestamp of a slow store, and its dead letters have the tiered values"""
    topic, node = History(cluster, "jobs").add(100).wait_until_only_in_tier(), cluster[1]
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
