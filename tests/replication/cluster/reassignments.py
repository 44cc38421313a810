"""Partitions move between brokers. Nodes 1 to 3 are brokers with two log directories, and node 4 is the controller."""

import contextlib
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import confluent_kafka
import pytest

from tests.harness.broker import default_kind
from tests.harness.coordinators import Member
from tests.harness.reassignments import move, start
from tests.harness.topics import NO_LEADER, TIMEOUT_MS, Topic, expect
from tests.replication.cluster.admin import NODE, alter, setting, wait_for_sum
from tests.replication.cluster.layouts import SEPARATE, Layout, add_directory_and_http, runs_on

PROPERTIES = {"offsets.topic.num.partitions": 1}
SIDES = ("leader", "follower")
THROTTLED = {f"{side}.replication.throttled.replicas": "*" for side in SIDES}
UNLIMITED = 2**63 - 1

pytestmark = runs_on(Layout("reassignments", SEPARATE, PROPERTIES, configure=add_directory_and_http))


def wait_for_holders(topic, node_ids):
    """Waits until exactly these brokers have a directory of the partition."""

    def holders():
        return {node.id for node in topic.cluster.brokers if any(node.home.glob(f"*/{topic.name}-0"))}

    topic.cluster.until(lambda: holders() == node_ids, f"only the brokers {node_ids} have a log of {topic.name}")


def set_rate(cluster, side, rate):
    key = f"{side}.replication.throttled.rate"
    for node in cluster.running_brokers():
        assert alter(node, (NODE, node.id, key, str(rate))) == ["NONE"]
        cluster.until(
            lambda node=node: setting(node, NODE, node.id, key) == str(rate), f"node {node.id} has the new {key}"
        )


@contextlib.contextmanager
def throttle(cluster, side, rate):
    set_rate(cluster, side, rate)
    yield
    set_rate(cluster, side, UNLIMITED)


def fill(cluster, name, partitions, batches, batch_bytes):
    producer = confluent_kafka.Producer(
        {"bootstrap.servers": cluster.bootstrap, "batch.num.messages": 1, "enable.idempotence": True}
    )
    for index in range(partitions * batches):
        producer.produce(name, bytes(batch_bytes), partition=index % partitions)
    assert producer.flush(TIMEOUT_MS / 1000) == 0


def sizes_at(node, name):
    results = node.ask("DescribeLogDirs", 4, {"topics": None})["results"]
    return [
        row["partition_size"]
        for result in results
        for topic in result["topics"]
        if topic["name"] == name
        for row in topic["partitions"]
    ]


def write_until(topics, stop):
    """Writes numbers to each topic with librdkafka, and returns them. Fails if a write fails."""
    producer = confluent_kafka.Producer({"bootstrap.servers": topics[0].cluster.bootstrap, "enable.idempotence": True})
    values, errors = [], set()
    while not values or not stop.is_set():
        values.append(str(len(values)))
        for topic in topics:
            producer.produce(topic.name, values[-1], on_delivery=lambda error, _: errors.add(error and error.str()))
        assert producer.flush(TIMEOUT_MS / 1000) == 0
        assert errors == {None}
    return values


def drain(old, new):
    """Moves all replicas of a broker to another broker, after the controller has begun to reject new replicas on it."""
    cluster = old.cluster
    assert alter(old, (NODE, old.id, "cordoned.log.dirs", "*")) == ["NONE"]
    topic = {
        "name": "rejected",
        "num_partitions": -1,
        "replication_factor": -1,
        "assignments": [{"broker_ids": [old.id]}],
    }
    request = ("CreateTopics", 7, {"topics": [topic], "validate_only": True})
    cluster.until(lambda: "cordoned" in str(new.ask(*request)["topics"][0]["error_message"]), "the broker is cordoned")
    cluster.create_topic("spared", partitions=4)
    for (name, index), partition in cluster.wait_until_in_sync().items():
        if old.id in partition.replicas:
            assert name != "spared", "the cordoned broker has received a new partition"
            target = [new.id if node_id == old.id else node_id for node_id in partition.replicas]
            assert cluster.reassign(name, {index: target}) == {index: "NONE"}
    cluster.wait_for_metadata(
        lambda partitions: all(old.id not in found.replicas for found in partitions.values()), "the broker is empty"
    )


def test_a_partition_keeps_its_records_while_it_grows_moves_and_shrinks(cluster):
    """A partition keeps its records while it grows, moves and shrinks, and former replicas delete their logs."""
    topic, values = Topic(cluster, "resized", [1]), []
    start(topic, [1, 2], "INVALID_REPLICATION_FACTOR", allow_replication_factor_change=False)

    for replicas in ([2], [2, 3, 1], [3], [1, 2], [3, 1]):
        values.append(str(replicas))
        topic.write(values[-1])
        move(topic, replicas)
        topic.check_values(values)
        wait_for_holders(topic, set(replicas))


def test_a_move_to_a_stopped_broker_waits_can_be_canceled_and_completes_after_restarts(cluster):
    """A move to a stopped broker waits, can be canceled, and completes after restarts of the controller and that broker."""
    topic, deleted = (Topic(cluster, name, [1, 2]) for name in ("waiting", "deleted"))

    cluster[3].stop()
    start(topic, [3, 2])
    start(deleted, [3])
    deleted.delete()
    assert cluster.reassignments() == {("waiting", 0): ([3, 2, 1], [3], [1])}

    topic.write("a")
    start(topic, None)
    start(topic, None, "NO_REASSIGNMENT_IN_PROGRESS")
    topic.wait_for(replicas=[2, 1])
    start(topic, [3, 2])

    cluster[4].kill()
    cluster.start()
    topic.wait_for(replicas=[3, 2], isr={2, 3})
    topic.check_values("a")
    wait_for_holders(deleted, set())


def test_a_stopped_broker_deletes_updates_or_hands_over_the_replicas_that_have_moved(cluster):
    """A stopped broker deletes a replica that moved away, updates a replica that moved back, and hands over its only copy."""
    away, back, only = Topic(cluster, "away", [1, 2]), Topic(cluster, "back", [1, 2]), Topic(cluster, "only", [1])
    for topic in (away, back, only):
        topic.write("a")

    cluster[1].stop()
    move(away, [2, 3])
    move(back, [2, 3])
    back.write("b")
    start(back, [1])
    start(only, [2])
    only.wait_for(replicas=[2, 1], leader=NO_LEADER)

    cluster.start()
    wait_for_holders(away, {2, 3})

    for topic, replicas, values in ((back, [1], "ab"), (only, [2], "a")):
        topic.wait_for(replicas=replicas)
        topic.check_values(values)


def test_a_new_replica_starts_in_the_log_directory_that_alter_replica_log_dirs_has_named(cluster):
    for index in range(4):
        topic, directory = Topic(cluster, f"placed{index}", [1]), cluster[2].home / "other"
        dirs = [{"path": str(directory), "topics": [{"name": topic.name, "partitions": [0]}]}]
        expect(
            cluster[2].ask("AlterReplicaLogDirs", 2, {"dirs": dirs})["results"][0]["partitions"][0],
            "REPLICA_NOT_AVAILABLE",
        )
        move(topic, [2])
        assert (directory / f"{topic.name}-0").exists(), f"{topic.name} is not in {directory}"


def test_each_throttle_holds_back_a_new_replica_but_no_in_sync_replica(cluster):
    """Each throttle holds back a new replica but no in-sync replica, and a new rate applies to a running move."""
    for side in SIDES:
        topic = Topic(cluster, f"stalled-{side}", [1, 2], THROTTLED)
        with throttle(cluster, side, 1):
            fill(cluster, topic.name, 1, 20, 600_000)
            start(topic, [3, 2])
            wait_for_holders(topic, {1, 2, 3})
            topic.write(*"abc")
            if default_kind() == "yeoul":
                wait_for_sum(cluster.brokers, "reassigningpartitions", 1)
                wait_for_sum(cluster.brokers, "underreplicatedpartitions", 0)
            start(topic, None)
            wait_for_holders(topic, {1, 2})
            start(topic, [3, 2])
        topic.wait_for(replicas=[3, 2])
        topic.delete()


@pytest.mark.yeoul_only  # Apache Kafka exceeds a throttle during its first seconds.
def test_the_partitions_of_a_move_share_the_rate_of_each_throttle_evenly(cluster):
    partitions, batches, batch_bytes, rate = 4, 100, 10_000, 1_000_000
    for side in SIDES:
        name = f"shared-{side}"
        cluster.create_topic(name, [[1]] * partitions, THROTTLED)
        fill(cluster, name, partitions, batches, batch_bytes)
        with throttle(cluster, side, rate):
            begin = time.monotonic()
            cluster.reassign(name, dict.fromkeys(range(partitions), [2]))
            cluster.until(
                lambda name=name: max(sizes_at(cluster[2], name), default=0) >= batches * batch_bytes,
                "a partition is complete",
            )
            sizes = sizes_at(cluster[2], name)
            assert min(sizes) > max(sizes) / 4, f"the {side} prefers some partitions: {sizes}"
            cluster.until(lambda: not cluster.reassignments(), "all partitions have moved")
            # A busy machine only lowers the rate.
            found = partitions * batches * batch_bytes / (time.monotonic() - begin)
            assert found < 1.2 * rate, f"the {side} allowed {found:,.0f} bytes per second"


@pytest.mark.yeoul_only  # Apache Kafka counts new replicas for min.insync.replicas.
def test_a_partition_with_fewer_replicas_than_min_insync_replicas_accepts_writes_while_it_moves(cluster):
    topic = Topic(cluster, "single", [1])

    cluster[2].stop()
    start(topic, [2])
    topic.wait_for(replicas=[2, 1])
    topic.write("a")

    topic.check_values("a")


@pytest.mark.usefixtures("ends_cluster")
def test_a_broker_joins_and_a_groups_coordinator_is_drained_and_unregistered_without_a_failed_write(cluster):
    topics = [Topic(cluster, f"drained{first}", [first, first % 3 + 1]) for first in (1, 2, 3)]
    member, stop = Member(topics[0]), threading.Event()
    member.commit(1)
    old = member.coordinator()
    topics.append(Topic(cluster, "drained-alone", [old.id]))

    with ThreadPoolExecutor() as pool, contextlib.ExitStack() as at_end:
        at_end.callback(stop.set)
        written = pool.submit(write_until, topics, stop)
        new = cluster.add(extra={"broker.rack": old.extra["broker.rack"]})
        cluster.start()
        drain(old, new)

        old.stop()
        expect(new.ask("UnregisterBroker", 0, {"broker_id": old.id}))
        start(topics[0], [old.id], "INVALID_REPLICA_ASSIGNMENT")

    member.check_state(1)
    for topic in topics:
        topic.check_values(written.result())
