"""Replicas join, return and lead while the history is only in the tier."""

import pytest

from tests.harness.isolation import check_none_hangs
from tests.harness.layouts import on
from tests.harness.reassignments import move
from tests.harness.tier.histories import LATEST_TIERED, History
from tests.harness.topics import EARLIEST, PREFERRED, expect
from tests.harness.transactions import RawProducer
from tests.storage.tiering.layouts import S3_CLUSTER, THREE_BROKERS, TOTAL_LOSS, WITNESSED, Layout

ALONE = {"min.insync.replicas": 1}
UNCLEAN = ALONE | {"unclean.leader.election.enable": "true"}
REPLICAS = Layout("replicas", THREE_BROKERS)


def lead(topic, node_id):
    topic.cluster.start()
    move(topic, [node_id, *(it for it in topic.replicas if it != node_id)])
    topic.elect(PREFERRED)
    topic.wait_for(leader=node_id)
    return topic


@on(TOTAL_LOSS)
def test_a_new_replica_copies_only_the_local_part_and_knows_the_producers_of_the_tiered_part(cluster):
    topic = History(cluster, "moved", [1], ALONE)
    assert topic.write("once", producer=(4711, 0, 0)) == [0]
    topic.expected[0] = b"once"
    topic.add().wait_until_only_in_tier().keep_local().add(1)

    move(topic, [2])

    assert topic.write("once", producer=(4711, 0, 0)) == [0]
    assert cluster.until(lambda: topic.segments(cluster[2]), "the new replica has a segment")[0] == 201
    topic.add().check_records()


@pytest.mark.nightly
@on(S3_CLUSTER)
def test_a_leader_that_is_paused_during_an_upload_harms_nothing_when_it_resumes(cluster):
    """See Redpanda #3365."""
    topic = History(cluster, "paused").add().wait_until_only_in_tier()
    link = cluster[1].link
    topic.wait_until_no_garbage()

    with link.hanging(".log"):
        link.requests.clear()
        topic.add()
        cluster.until(lambda: any(".log" in it for it in link.requests), "the leader uploads")
        cluster[1].pause()
        topic.leader()
        topic.add().wait_until_only_in_tier()
    cluster[1].resume()

    lead(topic, 1).add().wait_until_only_in_tier().check_records().wait_until_no_garbage()


@pytest.mark.nightly
@on(REPLICAS)
def test_the_first_tiered_topic_works_while_a_broker_is_down(cluster):
    """The first tiered topic works while a broker is down, and the broker catches up from the tier."""
    topic = History(cluster, "later", configs={"remote.storage.enable": "false"}).add()
    cluster[3].stop()

    topic.configure({"remote.storage.enable": "true"})
    lead(topic.add().wait_until_only_in_tier(), 3).check_records()


@pytest.mark.nightly
@on(REPLICAS)
def test_a_broker_with_a_new_disk_copies_only_the_local_part_and_leads(cluster):
    topic = History(cluster, "replaced").add().wait_until_only_in_tier().keep_local().add(1)

    cluster[3].stop()
    cluster[3].replace_disk()

    lead(topic, 3).check_records()
    assert topic.segments(cluster[3])[0] == 200


@pytest.mark.nightly
@on(REPLICAS)
def test_leaders_with_different_segment_boundaries_upload_each_offset_once(cluster):
    """Leaders with different segment boundaries upload each offset once, also with kill -9 (KAFKA-15168)."""
    topic = History(cluster, "boundaries")

    for node_id in (2, 3, 1):
        topic.add(333).leader().kill()
        lead(topic.add(127), node_id)

    topic.add().wait_until_only_in_tier().check_records().wait_until_no_garbage()


@pytest.mark.nightly
@on(REPLICAS)
def test_a_follower_with_other_records_below_the_tiers_end_discards_them_and_leads(cluster):
    topic = History(cluster, "diverged", [1, 2], UNCLEAN).add().wait_until_only_in_tier().keep_local()
    cluster[2].stop()
    topic.send(cluster.producer(**{"linger.ms": 1000}), 300)
    assert topic.offset(LATEST_TIERED) == 199

    cluster[1].stop()
    cluster.start(2)
    topic.configure({"local.retention.ms": 1})
    topic.add().wait_until_only_in_tier().keep_local().add(5)

    lead(topic, 1).add().check_records()
    assert any(cluster[1].data.glob("diverged-0*/*.saved")), "the committed records are not saved"


@pytest.mark.nightly
@on(REPLICAS)
def test_a_former_leader_saves_nothing_when_the_tier_replaces_its_uncommitted_records(cluster):
    topic = History(cluster, "uncommitted", [1, 2], {"min.insync.replicas": 2}).add().wait_until_only_in_tier()
    cluster[2].stop()
    topic.send(cluster.producer(**{"acks": 1, "enable.idempotence": False}), 300)

    cluster[1].stop()
    cluster.start(2)
    topic.configure({"min.insync.replicas": 1})
    topic.add().wait_until_only_in_tier()

    lead(topic, 1).add().check_records()
    assert list(cluster[1].data.glob("uncommitted-0*/*.saved")) == []


@pytest.mark.nightly
@on(REPLICAS)
def test_an_unclean_leader_that_ends_below_the_tier_reuses_no_offset_and_no_transaction_hangs(cluster):
    topic = History(cluster, "unclean", [1, 2], UNCLEAN).add()
    producer = RawProducer(topic)
    topic.expected[expect(producer.produce("committed"))["base_offset"]] = b"committed"
    cluster[2].stop()
    producer.end(committed=True)
    topic.add().wait_until_only_in_tier()

    cluster[1].stop()
    cluster.start(2)

    topic.add().check_records()
    assert len(topic.expected) == 601
    check_none_hangs(cluster, topic.name)
    lead(topic, 1).check_records()


@pytest.mark.nightly
@on(REPLICAS)
def test_a_new_leader_at_90_percent_of_retention_bytes_keeps_the_start(cluster):
    """A new leader at 90 % of retention.bytes keeps the start (KAFKA-20732)."""
    topic = History(cluster, "counted", configs={"retention.bytes": 1_160_000, "local.retention.ms": -2}).add(
        1000, 1000
    )
    cluster.until(lambda: topic.offset(LATEST_TIERED) > 900, "the closed segments are in the tier, and still local")

    lead(topic, 2).add()
    cluster.until(lambda: topic.offset(LATEST_TIERED) > 1100, "the new leader uploads")

    topic.check_records().add(500, 1000)
    cluster.until(lambda: topic.offset(EARLIEST) > 300, "retention.bytes raises the start")
    assert topic.offset(EARLIEST) < 420, f"the log starts at offset {topic.offset(EARLIEST)}"


@pytest.mark.nightly
@on(WITNESSED)
def test_a_broker_returns_through_the_tier_and_the_witness_while_the_other_broker_is_down(cluster):
    topic = History(cluster, "witnessed").add()
    cluster[2].kill()
    topic.add().wait_until_only_in_tier().keep_local().add(5)

    cluster[1].kill()
    cluster.start(2)

    lead(topic.add().check_records(), 1).check_records()
