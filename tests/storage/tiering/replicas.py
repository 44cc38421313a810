"""Replicas join, return and lead while the history is only in the tier."""

from tests.harness.checks import check, same
from tests.harness.isolation import check_none_hangs
from tests.replication.cluster.reassignments import move
from tests.replication.cluster.topics import EARLIEST, PREFERRED, expect
from tests.replication.cluster.transactions import RawProducer
from tests.storage.tiering.tiers import LATEST_TIERED, History

ALONE = {"min.insync.replicas": 1}
UNCLEAN = ALONE | {"unclean.leader.election.enable": "true"}


def lead(topic, node_id):
    topic.cluster.start()
    move(topic, [node_id, *(it for it in topic.replicas if it != node_id)])
    topic.elect(PREFERRED)
    topic.wait_for(leader=node_id)
    return topic


def new_replica(cluster):
    """a new replica copies only the local part, and knows the producers of the tiered part"""
    topic = History(cluster, "moved", [1], ALONE)
    same(topic.write("once", producer=(4711, 0, 0)), [0])
    topic.expected[0] = b"once"
    topic.add().wait_until_only_in_tier().keep_local().add(1)
    move(topic, [2])
    same(topic.write("once", producer=(4711, 0, 0)), [0])
    same(cluster.until(lambda: topic.segments(cluster[2]), "the new replica has a segment")[0], 201)
    topic.add().check_records()


def replaced_disk(cluster):
    """a broker with a new disk copies only the local part, and leads"""
    topic = History(cluster, "replaced").add().wait_until_only_in_tier().keep_local().add(1)
    cluster[3].stop()
    cluster[3].replace_disk()
    lead(topic, 3).check_records()
    same(topic.segments(cluster[3])[0], 200)


def leader_changes(cluster):
    """leaders with different segment boundaries upload each offset once, also with kill -9 (KAFKA-15168)"""
    topic = History(cluster, "boundaries")
    for node_id in (2, 3, 1):
        topic.add(333).leader().kill()
        lead(topic.add(127), node_id)
    topic.add().wait_until_only_in_tier().check_records().wait_until_no_garbage()


def former_leader(cluster):
    """a leader that is paused during an upload harms nothing when it resumes (Redpanda #3365)"""
    topic, link = History(cluster, "paused").add().wait_until_only_in_tier(), cluster[1].link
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


def diverged_follower(cluster):
    """a follower with other records below the tier's end discards them, and leads"""
    topic = History(cluster, "diverged", [1, 2], UNCLEAN).add().wait_until_only_in_tier().keep_local()
    cluster[2].stop()
    topic.send(cluster.producer(**{"linger.ms": 1000}), 300)
    same(topic.offset(LATEST_TIERED), 199)
    cluster[1].stop()
    cluster.start(2)
    topic.configure({"local.retention.ms": 1})
    topic.add().wait_until_only_in_tier().keep_local().add(5)
    lead(topic, 1).add().check_records()
    check(any(cluster[1].data.glob("diverged-0*/*.saved")), "the committed records are not saved")


def uncommitted_records(cluster):
    """a former leader saves nothing when the tier replaces its uncommitted records"""
    topic = History(cluster, "uncommitted", [1, 2], {"min.insync.replicas": 2}).add().wait_until_only_in_tier()
    cluster[2].stop()
    topic.send(cluster.producer(**{"acks": 1, "enable.idempotence": False}), 300)
    cluster[1].stop()
    cluster.start(2)
    topic.configure({"min.insync.replicas": 1})
    topic.add().wait_until_only_in_tier()
    lead(topic, 1).add().check_records()
    same(list(cluster[1].data.glob("uncommitted-0*/*.saved")), [])


def unclean_leader(cluster):
    """an unclean leader that ends below the tier reuses no offset, and no transaction hangs"""
    topic = History(cluster, "unclean", [1, 2], UNCLEAN).add()
    producer = RawProducer(topic)
    topic.expected[expect(producer.produce("committed"))["base_offset"]] = b"committed"
    cluster[2].stop()
    producer.end(committed=True)
    topic.add().wait_until_only_in_tier()
    cluster[1].stop()
    cluster.start(2)
    topic.add().check_records()
    same(len(topic.expected), 601)
    check_none_hangs(cluster, topic.name)
    lead(topic, 1).check_records()


def counted_once(cluster):
    """a new leader at 90 % of retention.bytes keeps the start (KAFKA-20732)"""
    topic = History(cluster, "counted", configs={"retention.bytes": 1_160_000, "local.retention.ms": -2}).add(
        1000, 1000
    )
    cluster.until(lambda: topic.offset(LATEST_TIERED) > 900, "the closed segments are in the tier, and still local")
    lead(topic, 2).add()
    cluster.until(lambda: topic.offset(LATEST_TIERED) > 1100, "the new leader uploads")
    topic.check_records().add(500, 1000)
    cluster.until(lambda: topic.offset(EARLIEST) > 300, "retention.bytes raises the start")
    check(topic.offset(EARLIEST) < 420, f"the log starts at offset {topic.offset(EARLIEST)}")


def node_is_down(cluster):
    """the first tiered topic works while a broker is down, and the broker catches up from the tier"""
    topic = History(cluster, "later", configs={"remote.storage.enable": "false"}).add()
    cluster[3].stop()
    topic.configure({"remote.storage.enable": "true"})
    lead(topic.add().wait_until_only_in_tier(), 3).check_records()


def witness(cluster):
    """a broker returns through the tier and the witness while the other broker is down"""
    topic = History(cluster, "witnessed").add()
    cluster[2].kill()
    topic.add().wait_until_only_in_tier().keep_local().add(5)
    cluster[1].kill()
    cluster.start(2)
    lead(topic.add().check_records(), 1).check_records()


LONG_SCENARIOS = [
    node_is_down,
    replaced_disk,
    leader_changes,
    diverged_follower,
    uncommitted_records,
    unclean_leader,
    counted_once,
]
