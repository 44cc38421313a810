"""A replica starts from the tier in the middle of a transaction, or cannot see the store."""

import time

import pytest

from tests.harness.clusters import BROKER, CONTROLLER, SECONDS_MAX, WITNESS
from tests.harness.isolation import check_none_hangs
from tests.harness.layouts import on
from tests.harness.tier.histories import EARLIEST_LOCAL, LATEST_TIERED, TIERED, History
from tests.harness.topics import LATEST, expect
from tests.harness.transactions import RawProducer
from tests.storage.tiering.layouts import THREE_BROKERS, TWO_BROKERS, WITNESSED, Layout
from tests.storage.tiering.replicas import ALONE, UNCLEAN, lead

pytestmark = pytest.mark.nightly

RESTARTED = "the replica continues at the end of the tier"
STARTS = Layout("replica starts", THREE_BROKERS)


@on(STARTS)
def test_a_follower_that_starts_above_the_leader_when_tiering_begins_keeps_its_log_and_leads(cluster):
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
    lines = [line for it in cluster.brokers for line in it.log.read_text().splitlines()]
    assert [line for line in lines if RESTARTED in line and topic.name in line] == []


@on(STARTS)
def test_a_follower_with_another_store_catches_up_from_its_leader_keeps_its_segments_and_says_why(cluster):
    topic = History(cluster, "unshared", [1, 2], ALONE).add().wait_until_only_in_tier()
    node = cluster[2]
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
    assert topic.segments(node)[0] == 200

    node.stop()
    node.extra = right
    lead(topic, 2).wait_until_only_in_tier().check_records()


@on(STARTS)
@pytest.mark.parametrize(
    ("committed", "has_record"),
    [(True, False), (False, False), (False, True)],
    ids=["committed", "aborted", "aborted with its record"],
)
def test_an_unclean_leader_ends_the_transactions_that_began_in_the_tier_with_their_outcomes(
    cluster, committed, has_record
):
    """Broker 2 misses a marker right after the tier's end, and perhaps the transaction's record too."""
    topic = History(cluster, f"marker-{committed}-{has_record}", [1, 2], UNCLEAN)
    producer = RawProducer(topic)
    if not has_record:
        cluster[2].stop()
    assert expect(producer.produce("open"))["base_offset"] == 0
    if has_record:
        cluster[2].stop()
    cluster.until(lambda: 1 in topic.segments(cluster[1]), "the segment is closed")
    topic.keep_local().expected |= {0: b"open"} if committed else {}
    producer.end(committed)
    cluster.until(lambda: topic.offset(LATEST_TIERED) == 0, "the tier has the record without its marker")

    cluster[1].stop()
    cluster.start(2)

    assert topic.add(3).offset(LATEST) == 5
    check_none_hangs(cluster, topic.name)
    lead(topic.check_records(), 1).check_records()
    cluster.wait_until_in_sync()


@on(STARTS)
def test_a_new_leader_does_not_commit_a_running_transaction_that_began_below_the_logs_start(cluster):
    """A new leader does not commit a running transaction that began below the log start offset."""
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


@on(STARTS)
@pytest.mark.parametrize("lost", [0, 5], ids=["behind", "with other records"])
def test_a_follower_that_is_behind_an_empty_tier_recognizes_the_retry_of_a_deleted_batch(cluster, lost):
    topic = History(cluster, f"emptied-{lost}", [1, 2], {"min.insync.replicas": 2}).keep_local()
    cluster[2].stop()
    topic.send(cluster.producer(**{"acks": 1, "enable.idempotence": False}), lost)
    cluster[1].stop()
    cluster.start(2)

    topic.configure(ALONE | {"local.retention.ms": 1})
    assert topic.write("once", producer=(4711, 0, 0)) == [0]
    expect(topic.wait_until_only_in_tier().delete_records(1))
    cluster.start().wait_until_in_sync()

    assert lead(topic, 1).write("once", producer=(4711, 0, 0)) == [0]


@on(WITNESSED)
def test_a_witness_joins_a_leader_without_local_records_and_passes_the_new_records_on(cluster):
    """A witness joins a leader without local records, and passes the new records to a broker that has the old ones."""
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

    assert topic.add(5).offset(EARLIEST_LOCAL) == 0
    lead(topic.check_records(), 1).check_records()


@on(Layout("witness, separate controllers", [BROKER, BROKER, CONTROLLER, CONTROLLER, WITNESS]))
def test_a_broker_returns_through_a_witness_that_has_missed_the_deletion_of_the_whole_tier(cluster):
    """A broker with other records returns through a witness that has missed the deletion of the whole tier."""
    topic = History(cluster, "outdated", [1, 2], {"min.insync.replicas": 2}).keep_local()
    # With several committed batches, the witness skips the first ones.
    topic.write(*"abcde")
    cluster.witness.stop()
    cluster[2].stop()
    topic.send(cluster.producer(**{"acks": 1, "enable.idempotence": False}), 5)
    cluster[1].stop()

    cluster.start(2, cluster.witness.id)
    topic.add(1).configure({"local.retention.ms": 1})
    assert topic.write("once", producer=(4711, 0, 0)) == [6]
    topic.wait_until_only_in_tier()

    cluster.witness.stop()
    expect(topic.delete_records(7))
    cluster[2].stop()
    cluster.start(cluster.witness.id, 1)

    assert topic.add(1).write("once", producer=(4711, 0, 0)) == [6]
    topic.check_records(7)


@on(Layout("many starts", TWO_BROKERS))
def test_a_new_disk_starts_150_replicas_from_the_tier(cluster):
    count, node, producer = 150, cluster[2], cluster.producer()
    cluster.create_topic("many", [[1, 2]] * count, TIERED | ALONE)
    for partition in range(count):
        producer.produce("many", b"old", partition=partition)
    assert producer.flush(SECONDS_MAX) == 0
    cluster.until(
        lambda: [int(it.stem) for it in cluster[1].data.glob("many-*/*.log")] == [1] * count,
        "the records are only in the tier",
        200,
    )

    node.stop()
    node.replace_disk()
    began = time.monotonic()
    cluster.start().wait_until_in_sync()

    assert sum(RESTARTED in line and "many-" in line for line in node.log.read_text().splitlines()) == count
    print(f"in sync after {time.monotonic() - began:.1f} s")
