"""Situations from public bug reports of other brokers. Broker sessions do not expire in this cluster, so a paused follower stays in the ISR."""

import contextlib
import time

from tests.harness.batch import batch, record
from tests.harness.clusters import error_of
from tests.harness.coordinators import COORDINATOR_MOVES, Member
from tests.harness.ports import reserve_port
from tests.harness.replica_logs import records_in
from tests.harness.topics import EARLIEST, LATEST, NO_LEADER, NOT_LEADER_YET, PREFERRED, Topic, expect, retried
from tests.replication.cluster.admin import TOPIC, alter, move
from tests.replication.cluster.layouts import SEPARATE, YEOUL, Layout, add_directory_and_http, runs_on
from tests.replication.cluster.replication import new_producer_id

PROPERTIES = {
    "broker.session.timeout.ms": 600_000,
    "offsets.topic.num.partitions": 1,
    "log.retention.check.interval.ms": 200,
}
OFFSETS = "__consumer_offsets"

# With these long sessions, only Yeoul detects a killed broker.
pytestmark = runs_on(Layout("reports", SEPARATE, PROPERTIES, YEOUL, add_directory_and_http))


def write_batch(topic, values, acks=-1):
    """Writes all values in a single batch."""
    api, version, fields = topic.produce_request("", acks)
    records = b"".join(record(value.encode(), delta) for delta, value in enumerate(values))
    fields["topic_data"][0]["partition_data"] = [
        {"records": batch(records, len(values), times=(int(time.time() * 1000),) * 2)}
    ]
    expect(topic.at_leader(lambda node: node.ask(api, version, fields)["responses"][0]["partition_responses"][0]))


def check_from(topic, start, values):
    """Like `check_values`, but the first batch may begin below the log start offset."""
    assert topic.offset(EARLIEST) == start
    assert "".join(found.value.decode() for found in topic.records() if found.offset >= start) == values


def set_config(topic, key, value):
    assert alter(topic.leader(), (TOPIC, topic.name, key, str(value))) == ["NONE"]


def reassign(cluster, name, replicas):
    fields = {"topics": [{"name": name, "partitions": [{"replicas": replicas}]}]}
    expect(cluster.running_brokers()[0].ask("AlterPartitionReassignments", 0, fields)["responses"][0]["partitions"][0])
    cluster.partition(name, replicas=replicas)


def move_leader(cluster, name, leader):
    """Elects an in-sync replica without a restart."""
    reassign(cluster, name, sorted(cluster.partition(name).replicas, key=lambda node_id: node_id != leader))
    expect(
        cluster[leader].ask(
            "ElectLeaders", 2, {"election_type": PREFERRED, "topic_partitions": [{"topic": name, "partitions": [0]}]}
        )
    )
    cluster.partition(name, leader=leader)


def hand_over(topic, old, new):
    """Stops the only running replica, and then starts an eligible replica."""
    topic.cluster[old].stop()
    topic.cluster.start(new)
    topic.wait_for(leader=new)


def list_offset(topic, node, timestamp, version=7, replica_id=-1):
    fields = {"replica_id": replica_id, "topics": [{"name": topic.name, "partitions": [{"timestamp": timestamp}]}]}
    return node.ask("ListOffsets", version, fields)["topics"][0]["partitions"][0]


@contextlib.contextmanager
def pending(node, *request):
    """Sends a request, and yields the function that receives its response."""
    with contextlib.closing(node.connect()) as connection:
        connection.send(*request)
        yield connection.receive


@contextlib.contextmanager
def paused(node):
    node.pause()
    yield
    node.resume()


def size_of(node, name):
    results = node.ask("DescribeLogDirs", 4, {"topics": [{"topic": name, "partitions": [0]}]})["results"]
    return sum(row["partition_size"] for result in results for topic in result["topics"] for row in topic["partitions"])


def test_a_follower_starts_again_at_a_log_start_offset_within_a_batch(cluster):
    """A follower starts again at a log start offset within a batch (KAFKA-6975)."""
    topic = Topic(cluster, "unaligned", [1, 2, 3])
    topic.write("a")

    cluster[1].stop()
    write_batch(topic, "bcde")
    expect(topic.delete_records(3))
    cluster.start().wait_until_in_sync()

    cluster[1].kill()
    topic.write("f")
    topic.restore_preferred_leader()
    topic.write("g")

    check_from(topic, 3, "defg")


def test_a_former_leader_catches_up_if_its_truncated_log_ends_within_a_batch_of_the_new_leader(cluster):
    """A former leader catches up if its truncated log ends within the new leader's first batch (like KAFKA-6975)."""
    topic = Topic(cluster, "overlapping", [1, 2, 3])
    topic.write(*"ab")

    cluster[2].stop()
    cluster[3].stop()
    topic.write(*"xyz", acks=1)
    hand_over(topic, 1, 3)
    cluster.start(2)
    topic.wait_for(isr={2, 3})

    write_batch(topic, "cdef")
    expect(topic.delete_records(4))
    topic.restore_preferred_leader()
    topic.write("g")

    check_from(topic, 4, "efg")


def test_replicas_converge_after_each_has_led_twice_without_the_other(cluster):
    """Replicas converge after each has led twice without the other (KAFKA-6361), and forget the sequences of truncated batches."""
    topic, producer_id = Topic(cluster, "alternating", [1, 2]), new_producer_id(cluster[1])
    topic.write("a", producer=(producer_id, 0, 0))

    cluster[2].stop()
    topic.write("d", acks=1, producer=(producer_id, 0, 1))

    for old, new, value in [(1, 2, "b"), (2, 1, "x"), (1, 2, "c")]:
        hand_over(topic, old, new)
        topic.write(value, acks=1)

    topic.restore_preferred_leader()
    assert topic.write("d", producer=(producer_id, 0, 1)) == [3]
    topic.check_values("abcd")


def test_a_follower_copies_records_that_the_current_settings_of_the_topic_forbid(cluster):
    """A follower copies records that the current settings of the topic forbid (KAFKA-9617)."""
    topic, value = Topic(cluster, "stricter", [1, 2, 3], {"max.message.bytes": 2_000_000}), "a" * 1_100_000

    cluster[1].stop()
    topic.write(value)
    settings = {
        "max.message.bytes": 100,
        "segment.bytes": 1 << 20,
        "cleanup.policy": "compact",
        "message.timestamp.before.max.ms": 1,
    }
    for key, limit in settings.items():
        set_config(topic, key, limit)
    topic.restore_preferred_leader()

    topic.check_values([value])


def test_a_new_leader_acknowledges_no_retry_until_its_followers_have_the_record(cluster):
    """A new leader reports no latest offset (KAFKA-2334) and acknowledges no retry until its followers have the record."""
    topic, producer = Topic(cluster, "retried", [1, 2, 3]), (new_producer_id(cluster[1]), 0, 0)
    topic.write("a")

    with paused(cluster[3]):
        for _ in range(2):
            expect(topic.produce(cluster[1], "b", producer=producer, timeout_ms=100), "REQUEST_TIMED_OUT")
        cluster.until(
            lambda: size_of(cluster[2], topic.name) == size_of(cluster[1], topic.name),
            "the running follower has the record",
        )
        move_leader(cluster, topic.name, 2)
        expect(
            topic.at_leader(lambda node: topic.produce(node, "b", producer=producer, timeout_ms=100)),
            "REQUEST_TIMED_OUT",
        )
        expect(list_offset(topic, cluster[2], LATEST), "OFFSET_NOT_AVAILABLE")
        expect(list_offset(topic, cluster[2], LATEST, version=4), "LEADER_NOT_AVAILABLE")
        assert records_in(expect(topic.fetch(cluster[2], 2))["records"]) == []

    assert topic.write("b", producer=producer) == [1]
    topic.check_values("ab")


def test_leaders_know_the_epochs_of_records_after_elections_without_writes_and_after_a_move(cluster):
    """Leaders know the epochs of records after elections without writes (KAFKA-7415, Redpanda 30347) and after a move (KAFKA-15608)."""
    topic = Topic(cluster, "epochs", [1, 2, 3], {"min.insync.replicas": 3})
    topic.write(*"ab")
    for leader in (2, 3, 1):
        move_leader(cluster, topic.name, leader)
    cluster.until(move(cluster[1], topic.name), "the leader has moved to its other log directory")
    assert topic.offset(LATEST) == 2
    epochs = [list_offset(topic, cluster[1], timestamp)["leader_epoch"] for timestamp in (EARLIEST, 0, LATEST)]
    assert epochs == [0, 0, 3]

    for epoch in range(4):
        fields = {"topics": [{"topic": topic.name, "partitions": [{"leader_epoch": epoch}]}]}
        result = expect(cluster[1].ask("OffsetForLeaderEpoch", 4, fields)["topics"][0]["partitions"][0])
        assert result["end_offset"] == 2
    topic.write("c")


def test_after_retention_of_all_records_a_new_leader_knows_the_producer(cluster):
    """After retention of all records, a new leader knows the producer (Redpanda 29623), and a follower that missed them leads (KAFKA-9491)."""
    topic, producer_id = Topic(cluster, "expired", [1, 2, 3], {"retention.ms": 1}), new_producer_id(cluster[1])

    cluster[1].stop()
    topic.write("a", producer=(producer_id, 0, 0))
    cluster.until(lambda: size_of(cluster[3], topic.name) == 0, "the follower has deleted the segment")

    move_leader(cluster, topic.name, 3)
    assert topic.write("a", producer=(producer_id, 0, 0)) == [0]
    topic.check_gap(cluster[3], (producer_id, 0, 2))

    cluster.start().wait_until_in_sync()
    move_leader(cluster, topic.name, 1)
    assert topic.offset(LATEST) == 1
    assert expect(topic.fetch(cluster[1], 1))["high_watermark"] == 1


def test_a_lower_min_insync_replicas_commits_the_waiting_records(cluster):
    """A lower min.insync.replicas commits the waiting records, so stopped replicas are no longer eligible (KIP-966)."""
    topic = Topic(cluster, "lowered", [1, 2])

    cluster[2].stop()
    topic.wait_for(elr={2})
    topic.write("a", acks=1)
    set_config(topic, "min.insync.replicas", 1)
    topic.check_values("a")

    cluster[1].stop()
    cluster.start(2)
    topic.wait_for(leader=NO_LEADER, elr={1})
    cluster.start()

    topic.check_values("a")


def test_waiting_produce_and_fetch_requests_end_when_their_leader_loses_the_partition(cluster):
    """Waiting Produce and Fetch requests end when the leader moves, loses its replica, or the topic is deleted."""
    changes = {
        "moves": lambda topic: move_leader(cluster, topic.name, 2),
        "leaves": lambda topic: reassign(cluster, topic.name, [2, 3]),
        "ends": Topic.delete,
    }
    for name, change in changes.items():
        topic = Topic(cluster, name, [1, 2, 3])
        topic.write("a")
        topics = [{"topic": name, "partitions": [{"fetch_offset": 1, "partition_max_bytes": 1_000}]}]
        with (
            paused(cluster[3]),
            pending(cluster[1], *topic.produce_request("b")) as produced,
            pending(cluster[1], "Fetch", 12, {"max_wait_ms": 600_000, "min_bytes": 1, "topics": topics}) as fetched,
        ):
            cluster.until(
                lambda topic=topic: list_offset(topic, cluster[1], LATEST, replica_id=2)["offset"] == 2,
                "the leader has the record",
            )
            change(topic)
            for result in produced()["responses"][0]["partition_responses"] + fetched()["responses"][0]["partitions"]:
                assert error_of(result) in NOT_LEADER_YET, f"a waiting request for {name} received {result}"


def test_followers_reach_a_leader_that_returns_with_another_port(cluster):
    topic = Topic(cluster, "readdressed", [1, 2, 3])
    topic.write("a")

    cluster[1].stop()
    cluster[1].port = reserve_port()
    cluster[1].listen_on(cluster[1].host)
    topic.restore_preferred_leader()
    topic.write("b")

    topic.check_values("ab")


def test_a_coordinator_that_loses_its_partition_does_not_acknowledge_a_waiting_commit(cluster):
    """A coordinator that loses its partition does not acknowledge a waiting OffsetCommit (KAFKA-20634)."""
    member = Member(Topic(cluster, "committing", [1, 2, 3]))
    move_leader(cluster, OFFSETS, 1)
    member.commit(1)
    size = size_of(cluster[1], OFFSETS)
    topics = [{"name": member.name, "partitions": [{"committed_offset": 2}]}]
    fields = member.identity | {"generation_id_or_member_epoch": member.identity["generation_id"], "topics": topics}

    with paused(cluster[3]), pending(cluster[1], "OffsetCommit", 8, fields) as committed:
        cluster.until(lambda: size_of(cluster[1], OFFSETS) > size, "the coordinator has written the offset")
        move_leader(cluster, OFFSETS, 2)
        result = committed()["topics"][0]["partitions"][0]
        assert error_of(result) in COORDINATOR_MOVES, f"the former coordinator responded with {result}"

    member.commit(3)
    move_leader(cluster, OFFSETS, 1)
    member.check_state(3)


def test_a_coordinator_that_loses_its_replica_sends_members_to_the_new_coordinator(cluster):
    """A coordinator that loses its replica sends members to the new coordinator (KAFKA-4362)."""
    member = Member(Topic(cluster, "reassigned", [1, 2, 3]))
    member.commit(1)
    old = member.coordinator()
    reassign(cluster, OFFSETS, [node.id for node in cluster.brokers if node is not old])
    expect(retried(cluster, lambda: old.ask("Heartbeat", 3, member.identity), {"NONE"}), "NOT_COORDINATOR")
    member.check_state(1)
