"""Controllers and group coordinators fail."""

from tests.harness.clusters import BROKER, COMBINED, CONTROLLER, METADATA_LOG
from tests.harness.coordinators import Member
from tests.harness.topics import Topic, expect, retried
from tests.replication.cluster.layouts import Layout, runs_on

PROPERTIES = {"leader.imbalance.check.interval.seconds": 1}

FAILOVER = Layout("failover", [COMBINED] * 3, PROPERTIES).with_kafka()
FIVE_VOTERS = Layout("five voters", [BROKER] + [CONTROLLER] * 5, is_nightly=True)


@runs_on(*FAILOVER, FIVE_VOTERS)
def test_every_broker_describes_the_voters_and_the_observers(cluster):
    voters = {node.id for node in cluster.controllers}
    expected = [voters, {node.id for node in cluster.nodes} - voters]

    def members(node):
        rows = [row for topic in node.ask("DescribeQuorum", 2, METADATA_LOG)["topics"] for row in topic["partitions"]]
        return [
            {state["replica_id"] for row in rows for state in row[role]} for role in ("current_voters", "observers")
        ]

    cluster.until(
        lambda: all(members(node) == expected for node in cluster.brokers), f"the voters and observers are {expected}"
    )


@runs_on(*FAILOVER, FIVE_VOTERS)
def test_every_broker_reaches_the_new_active_controller_after_kills_of_a_minority_of_the_voters(cluster):
    for _ in range(len(cluster.controllers) // 2):
        killed = cluster.active_controller()
        killed.kill()
        for node in cluster.running_brokers():
            topic = {"name": f"without-{killed.id}-through-{node.id}", "num_partitions": 1, "replication_factor": -1}
            expect(node.ask("CreateTopics", 7, {"topics": [topic]})["topics"][0])
            cluster.partition(topic["name"])


@runs_on(*FAILOVER)
def test_leadership_returns_to_the_preferred_replica_by_itself(cluster):
    topic = Topic(cluster, "balanced", [1, 2, 3])
    topic.write("a")

    cluster[1].stop()
    topic.write("b")
    cluster.start(1)
    topic.wait_for(leader=1, isr={1, 2, 3})
    topic.check_values("ab")


@runs_on(*FAILOVER)
def test_a_group_keeps_its_member_and_offsets_when_its_coordinator_is_killed_and_returns(cluster):
    """A group keeps its member and offsets when its coordinator is killed, and when the coordinator returns."""
    member = Member(Topic(cluster, "grouped", [1, 2, 3]))
    cluster.wait_for_preferred_leaders()
    first = member.coordinator()

    # In the second round, a broker loads a group that it has coordinated before.
    for offset in (10, 20):
        member.commit(offset)
        first.kill()
        member.check_state(offset)
        member.commit(offset + 1)
        second = member.coordinator()
        cluster.start()
        cluster.wait_for_preferred_leaders()
        member.check_state(offset + 1)
        expect(
            retried(cluster, lambda node=second: node.ask("Heartbeat", 3, member.identity), {"NONE"}), "NOT_COORDINATOR"
        )


@runs_on(*FAILOVER)
def test_after_kill_9_of_all_nodes_the_cluster_starts_with_all_records_and_groups(cluster):
    topic = Topic(cluster, "survivor", [2, 3, 1])
    member = Member(topic)
    topic.write(*"abc")
    member.commit(2)

    cluster.kill()
    cluster.start()
    topic.check_values("abc")
    member.check_state(2)


@runs_on(*FAILOVER)
def test_the_active_controller_returns_with_a_replaced_disk_and_then_another_node_may_fail(cluster):
    node = cluster.active_controller()
    others = [other.id for other in cluster.nodes if other is not node]
    topic = Topic(cluster, "inherited", [node.id, *others])
    topic.write(*"ab")

    node.kill()
    topic.write("c")
    node.replace_disk()
    cluster.start().wait_for_preferred_leaders()

    cluster[others[0]].kill()
    topic.write("d")
    topic.check_values("abcd")


@runs_on(*FAILOVER)
def test_a_single_node_resigns_as_controller_and_acknowledges_no_record_until_a_second_returns(cluster):
    """A single node resigns as controller and acknowledges no record, and the cluster continues when a second node returns."""
    last = cluster.active_controller()
    others = [node for node in cluster.nodes if node is not last]
    topic = Topic(cluster, "minority", [last.id, *(node.id for node in others)])
    topic.write("a")

    # Without the pauses, the quorum could commit a smaller ISR between the kills.
    for node in others:
        node.pause()
    for node in others:
        node.kill()
    expect(topic.produce(last, "b", timeout_ms=500), "REQUEST_TIMED_OUT")
    cluster.until(lambda: not last.quorum(), "the active controller resigns")
    topic.check_values("a")

    cluster.start(others[0].id)
    topic.wait_for(isr={last.id, others[0].id})
    topic.write("c")
    values = b"".join(record.value for record in topic.records())
    assert values in (b"ac", b"abc"), f"the topic contains {values}"
