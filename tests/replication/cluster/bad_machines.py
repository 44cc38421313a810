"""Machines return from snapshots, and their disks hang, become slow or are lost. docs/internals/decisions/replication.md#one-bad-machine-harms-no-other has the rules."""

import statistics
import subprocess
import time

from tests.harness.bad_disks import frozen, on_own_disks, on_served_disk
from tests.harness.clusters import COMBINED, error_of
from tests.harness.coordinators import Member
from tests.harness.slow_disk import DEGRADED_FLUSH_SECONDS, degraded
from tests.harness.topics import NO_LEADER, UNCLEAN, Topic, expect
from tests.replication.cluster.layouts import SEPARATE, YEOUL, Layout, runs_on

PROPERTIES = {"replica.lag.time.max.ms": 10_000}
# Less than the default of replica.lag.time.max.ms, after which a leader removes any silent follower.
HANGING_SECONDS_MAX = 25

BROKERS = Layout("bad machines, separate roles", SEPARATE, PROPERTIES, YEOUL, is_nightly=True)
NODES = Layout("bad machines, combined roles", [COMBINED] * 3, kinds=YEOUL, is_nightly=True)
LOST_REPLICAS = Layout(
    "bad machines, lost replicas", SEPARATE, {"offsets.topic.num.partitions": 1}, YEOUL, is_nightly=True
)


def topic_for_each_leader(cluster, name):
    """Returns three topics with the value a."""
    topics = [Topic(cluster, f"{name}-{replicas[0]}", replicas) for replicas in ([1, 2, 3], [2, 3, 1], [3, 1, 2])]
    for topic in topics:
        topic.write("a")
    return topics


def take_snapshot(node):
    node.pause()
    subprocess.run(["cp", "--archive", "--sparse=always", node.data, node.home / "snapshot"], check=True)
    node.resume()


def restore_snapshot(node):
    node.replace_disk()
    (node.home / "snapshot").rename(node.data)


def has_stored_high_watermark(node, topic, offset):
    checkpoint = node.data / "replication-offset-checkpoint"
    return checkpoint.exists() and f"{topic.name} 0 {offset}" in checkpoint.read_text().splitlines()


def outdate_snapshot(cluster, name):
    """Returns topics with the values a and b. Node 1 has a snapshot without b, and all brokers know that b is committed."""
    topics = topic_for_each_leader(cluster, name)
    take_snapshot(cluster[1])
    for topic in topics:
        topic.write("b")
    cluster.until(
        lambda: all(has_stored_high_watermark(node, topic, 2) for node in cluster.brokers for topic in topics),
        "b is committed",
    )
    cluster.wait_until_in_sync()
    return topics


def check_recovery(cluster, topics):
    cluster.start().wait_until_in_sync()
    for topic in topics:
        topic.write("c")
        topic.check_values("abc")


def survive_hanging_disk(node, name):
    cluster = node.cluster
    topics, others = topic_for_each_leader(cluster, name), [other for other in cluster.brokers if other is not node]
    trigger = Topic(cluster, f"{name}-trigger", [others[0].id, node.id])
    trigger.write("a")
    with frozen(node):
        # A node notices the fault only when it has something to write.
        expect(trigger.produce(others[0], "b", acks=1))
        cluster.until(
            lambda: all(other.broker_ids() == {1, 2, 3} - {node.id} for other in others),
            f"node {node.id} is fenced",
            HANGING_SECONDS_MAX,
        )
        for topic in topics:
            offer(topic, others, "b")
    check_recovery(cluster, topics)


def offer(topic, nodes, value):
    """Unlike `Topic.write`, this does not ask the other brokers, whose metadata may be outdated."""
    topic.cluster.until(
        lambda: any(error_of(topic.produce(node, value)) == "NONE" for node in nodes), f"{topic.name} takes a write"
    )


def write_seconds(topic, leader):
    begin = time.monotonic()
    expect(topic.produce(leader, "timed"))
    return time.monotonic() - begin


def lose_disks(cluster, *nodes):
    """Replaces brokers with empty brokers."""
    for node in nodes:
        node.kill()
        node.replace_disk()
    cluster.until(
        lambda: not cluster.running_brokers()[0].broker_ids() & {node.id for node in nodes}, "the brokers are fenced"
    )
    for node in nodes:
        node.spawn("--replace", "--accept-data-loss")
    cluster.start()


@runs_on(BROKERS)
def test_a_follower_with_a_slow_disk_leaves_the_isr_and_returns_with_a_quick_disk(cluster):
    """A follower with a slow disk leaves the ISR, so that writes are quick again, and returns with a quick disk."""
    leader = cluster[1]
    with on_served_disk(cluster[3]) as disk:
        topic = Topic(cluster, "slow", [1, 2, 3])
        topic.write("a")

        def isr_after_write():
            expect(topic.produce(leader, "b"))
            return leader.partitions(topic.name)[topic.name, 0].isr

        with degraded(disk):
            cluster.until(lambda: isr_after_write() == {1, 2}, "the slow follower leaves the ISR")
            assert leader.broker_ids() == {1, 2, 3}
            median = statistics.median(write_seconds(topic, leader) for _ in range(50))
            assert median < DEGRADED_FLUSH_SECONDS / 2, f"a write still takes {median:.2f} s"
        cluster.until(lambda: isr_after_write() == {1, 2, 3}, "the follower returns")


@runs_on(BROKERS)
def test_no_record_is_lost_if_a_broker_returns_from_a_snapshot_while_the_others_run(cluster):
    topics = outdate_snapshot(cluster, "running")

    cluster[1].kill()
    restore_snapshot(cluster[1])
    check_recovery(cluster, topics)


@runs_on(BROKERS)
def test_no_record_is_lost_if_the_broker_that_stopped_last_returns_first_from_a_snapshot(cluster):
    topics = outdate_snapshot(cluster, "stopped")

    for node in reversed(cluster.brokers):
        node.stop()
    restore_snapshot(cluster[1])
    cluster.start(1)
    check_recovery(cluster, topics)


@runs_on(NODES)
def test_no_record_is_lost_if_all_nodes_crash_and_one_of_the_first_two_returns_from_a_snapshot(cluster):
    topics = outdate_snapshot(cluster, "outage")

    cluster.kill()
    restore_snapshot(cluster[1])
    cluster.start(1, 2)
    cluster.until(lambda: cluster[2].broker_ids() == {1, 2}, "node 3 is fenced")
    check_recovery(cluster, topics)


@runs_on(NODES)
def test_all_partitions_take_writes_while_the_disk_of_one_node_hangs(cluster):
    """All partitions take writes while the disk of the active controller hangs, or that of another node."""
    with on_own_disks(cluster):
        survive_hanging_disk(cluster.active_controller(), "active")
        survive_hanging_disk(cluster[cluster.active_controller().id % 3 + 1], "standby")


@runs_on(LOST_REPLICAS)
def test_an_unclean_election_brings_back_partitions_that_have_lost_all_replicas(cluster):
    """An unclean election brings back partitions that have lost all replicas, also that of a group coordinator."""
    offsets = Topic(cluster, "__consumer_offsets", [1, 2], {"cleanup.policy": "compact"})
    lost, kept = [Topic(cluster, "pair", [1, 2]), Topic(cluster, "single", [1])], Topic(cluster, "kept", [3, 1])
    for topic in (*lost, kept):
        topic.write("a")
    Member(kept).commit(0)
    lose_disks(cluster, cluster[1], cluster[2])

    for topic in (*lost, offsets):
        topic.wait_for(leader=NO_LEADER)
        expect(topic.elect(UNCLEAN))

    cluster.wait_until_in_sync()
    for topic in lost:
        topic.write("b")
        topic.check_values("b")

    kept.check_values("a")
    member = Member(kept)
    member.check_state(-1)

    member.commit(1)
    member.check_state(1)
