"""A replica starts from the tier in the middle of a transaction, or cannot see the store."""

import time

from tests.harness.checks import same
from tests.harness.clusters import SECONDS_MAX
from tests.harness.isolation import check_none_hangs
from tests.replication.cluster.topics import LATEST, expect
from tests.replication.cluster.transactions import RawProducer
from tests.storage.tiering.replicas import ALONE, UNCLEAN, lead
from tests.storage.tiering.tiers import EARLIEST_LOCAL, LATEST_TIERED, TIERED, History

RESTARTED = "the replica continues at the end of the tier"


def lose_marker(cluster, committed, has_record):
    """Broker 2 misses a marker right after the tier's end, and perhaps the transaction's record too. Returns the topic."""
    topic = History(cluster.start(), f"marker-{committed}-{has_record}", [1, 2], UNCLEAN)
    producer = RawProducer(topic)
    if not has_record:
        cluster[2].stop()
    same(expect(producer.produce("open"))["base_offset"], 0)
    if has_record:
        cluster[2].stop()
    cluster.until(lambda: 1 in topic.segments(cluster[1]), "the segment is closed")
    topic.keep_local().expected |= {0: b"open"} if committed else {}
    producer.end(committed)
    cluster.until(lambda: topic.offset(LATEST_TIERED) == 0, "the tier has the record without its marker")
    cluster[1].stop()
    cluster.start(2)
    return topic


def lost_markers(cluster):
    """an unclean leader ends the transactions that began in the tier with their outcomes"""
    for committed, has_record in ((True, False), (False, False), (False, True)):
        topic = lose_marker(cluster, committed, has_record)
        same(topic.add(3).offset(LATEST), 5)
        check_none_hangs(cluster, topic.name)
        lead(topic.check_records(), 1).check_records()
        cluster.wait_until_in_sync()


def running_transaction(cluster):
    """a new leader does not commit a running transaction that began below the log start offset"""
    topic = History(cluster, "running", [1, 2], ALONE)
    producer = RawProducer(topic)
    cluster[2].stop()
    expect(producer.produce("deleted"))
    expect(topic.add(5).delete_records(6))
    cluster.start().wait_until_in_sync()
    lead(topic, 2).add(5)
    cluster.until(
        lambda: topic.offset(LATEST_TIERED) == 10, "a leader that does not know the transaction extends the tier"
    )
    expect(producer.produce("aborted", sequence=1))
    lead(topic, 1).add(1)
    producer.end(False)
    topic.add(1).wait_until_only_in_tier().check_records(6)


def empty_tier(cluster):
    """a follower that is behind an empty tier, or has other records, recognizes the retry of a deleted batch"""
    found = []
    for lost in (0, 5):
        topic = History(cluster, f"emptied-{lost}", [1, 2], {"min.insync.replicas": 2}).keep_local()
        cluster[2].stop()
        topic.send(cluster.producer(**{"acks": 1, "enable.idempotence": False}), lost)
        cluster[1].stop()
        cluster.start(2)
        topic.configure(ALONE | {"local.retention.ms": 1})
        same(topic.write("once", producer=(4711, 0, 0)), [0])
        expect(topic.wait_until_only_in_tier().delete_records(1))
        cluster.start().wait_until_in_sync()
        found += lead(topic, 1).write("once", producer=(4711, 0, 0))
    same(found, [0, 0])


def other_store(cluster):
    """a follower with another store catches up from its leader, keeps its segments, and says why"""
    topic, node = History(cluster, "unshared", [1, 2], ALONE).add().wait_until_only_in_tier(), cluster[2]
    cluster.until(lambda: topic.segments(node)[:1] == [200], "the follower deletes its segments too")
    topic.keep_local().add(5)
    node.stop()
    topic.add()
    cluster.until(lambda: topic.offset(LATEST_TIERED) > 300, "the tier passes the follower")
    right, node.extra = node.extra, node.extra | {"rsm.config.url": f"{cluster.store.url}-other"}
    cluster.start().wait_until_in_sync()
    topic.configure({"local.retention.ms": 1})
    cluster.until(
        lambda: topic.offset(EARLIEST_LOCAL) == 405 and 405 in topic.segments(node), "both replicas apply the retention"
    )
    cluster.until(lambda: "keeps the local segments" in node.log.read_text(), "the follower reports its store", 120)
    same(topic.segments(node)[0], 200)
    node.stop()
    node.extra = right
    lead(topic, 2).wait_until_only_in_tier().check_records()


def idle_witness(cluster):
    """a witness joins a leader without local records, and passes the new records to a broker that has the old ones"""
    topic, node = History(cluster, "idle"), cluster[2]
    node.stop()
    right, node.extra = node.extra, node.extra | {"log.initial.task.delay.ms": 3_600_000}
    cluster.start().wait_until_in_sync()
    topic.add()
    cluster.until(lambda: topic.offset(EARLIEST_LOCAL) == 200, "only the leader deletes its segments")
    topic.keep_local()
    node.stop()
    node.extra = right
    topic.add(5)
    cluster[1].kill()
    cluster.start(2)
    same(topic.add(5).offset(EARLIEST_LOCAL), 0)
    lead(topic.check_records(), 1).check_records()


def outdated_witness(cluster):
    """a broker with other records returns through a witness that has missed the deletion of the whole tier"""
    topic = History(cluster, "outdated", [1, 2], {"min.insync.replicas": 2}).keep_local()
    # With several committed batches, the witness skips the first ones.
    topic.write(*"abcde")
    cluster.witness.stop()
    cluster[2].stop()
    topic.send(cluster.producer(**{"acks": 1, "enable.idempotence": False}), 5)
    cluster[1].stop()
    cluster.start(2, cluster.witness.id)
    topic.add(1).configure({"local.retention.ms": 1})
    same(topic.write("once", producer=(4711, 0, 0)), [6])
    topic.wait_until_only_in_tier()
    cluster.witness.stop()
    expect(topic.delete_records(7))
    cluster[2].stop()
    cluster.start(cluster.witness.id, 1)
    same(topic.add(1).write("once", producer=(4711, 0, 0)), [6])
    topic.check_records(7)


def follower_ahead(cluster):
    """a follower that starts above the leader when tiering begins keeps its log, and leads"""
    node = cluster[1]
    node.stop()
    right, node.extra = node.extra, node.extra | {"log.initial.task.delay.ms": 3_600_000}
    topic = History(
        cluster.start(), "uneven", [1, 2], {"remote.storage.enable": "false", "local.retention.ms": -2}
    ).add(200, 1000)
    topic.configure({"retention.bytes": 50_000})
    cluster.until(lambda: min(topic.segments(cluster[2]), default=0) > 80, "only the follower deletes segments")
    topic.configure({"retention.bytes": -1, "remote.storage.enable": "true"})
    cluster.until(lambda: topic.offset(LATEST_TIERED) > 130, "the tier passes the follower's start")
    topic.configure({"local.retention.ms": 1})
    node.stop()
    node.extra = right
    cluster.start().wait_until_in_sync()
    lead(topic.wait_until_only_in_tier().keep_local().add(5), 1).check_records()
    same(
        [
            line
            for it in cluster.brokers
            for line in it.log.read_text().splitlines()
            if RESTARTED in line and topic.name in line
        ],
        [],
    )


def many_replicas(cluster):
    """a new disk starts 150 replicas from the tier"""
    count, node, producer = 150, cluster[2], cluster.producer()
    cluster.create_topic("many", [[1, 2]] * count, TIERED | ALONE)
    for partition in range(count):
        producer.produce("many", b"old", partition=partition)
    same(producer.flush(SECONDS_MAX), 0)
    cluster.until(
        lambda: [int(it.stem) for it in cluster[1].data.glob("many-*/*.log")] == [1] * count,
        "the records are only in the tier",
        200,
    )
    node.stop()
    node.replace_disk()
    began = time.monotonic()
    cluster.start().wait_until_in_sync()
    same(sum(RESTARTED in line and "many-" in line for line in node.log.read_text().splitlines()), count)
    return f"in sync after {time.monotonic() - began:.1f} s"


LONG_SCENARIOS = [follower_ahead, other_store, lost_markers, running_transaction, empty_tier]
