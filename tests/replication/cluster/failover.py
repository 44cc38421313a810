"""Controllers and group coordinators fail."""

from tests.harness.checks import check
from tests.harness.clusters import METADATA_LOG
from tests.replication.cluster.topics import Topic, expect, retried

PROPERTIES = {"leader.imbalance.check.interval.seconds": 1}
COORDINATOR_MOVES = {"COORDINATOR_NOT_AVAILABLE", "COORDINATOR_LOAD_IN_PROGRESS", "NOT_COORDINATOR"}
GROUP_KEY, TRANSACTION_KEY = 0, 1


def coordinator_of(cluster, key, key_type=GROUP_KEY):
    """Waits until all running brokers name the same running coordinator, and returns it."""

    def agreed():
        brokers = cluster.running_brokers()
        named = {node.ask("FindCoordinator", 3, {"key": key, "key_type": key_type})["node_id"] for node in brokers}
        return next((node for node in brokers if named == {node.id}), None)

    return cluster.until(agreed, f"{key} has a coordinator")


class Member:
    """Joins a new group as its only member. The group has the name of the topic."""

    def __init__(self, topic):
        self.cluster, self.name = topic.cluster, topic.name
        self.identity = {"group_id": self.name}
        protocols = {"protocol_type": "test", "protocols": [{"name": "test"}]}
        joined = self.ask(
            "JoinGroup", 3, {"session_timeout_ms": 1_800_000, "rebalance_timeout_ms": 60_000, **protocols}
        )
        self.identity |= {"member_id": joined["member_id"], "generation_id": joined["generation_id"]}
        self.ask("SyncGroup", 3, {"assignments": [{"member_id": joined["member_id"], "assignment": b"assigned"}]})

    def coordinator(self):
        return coordinator_of(self.cluster, self.name)

    def ask(self, api, version, fields, result_of=lambda response: response):
        """Sends a request that must succeed at the coordinator."""

        def request():
            return result_of(self.coordinator().ask(api, version, self.identity | fields))

        return expect(retried(self.cluster, request, COORDINATOR_MOVES))

    def commit(self, offset):
        topics = [{"name": self.name, "partitions": [{"committed_offset": offset}]}]
        fields = {"generation_id_or_member_epoch": self.identity["generation_id"], "topics": topics}
        self.ask("OffsetCommit", 8, fields, lambda response: response["topics"][0]["partitions"][0])

    def check_state(self, offset):
        """Checks that the coordinator has the committed offset, and the member with its generation and assignment."""
        (topic,) = self.ask("OffsetFetch", 7, {"topics": [{"name": self.name, "partition_indexes": [0]}]})["topics"]
        check(
            topic["partitions"][0]["committed_offset"] == offset,
            f"the group committed offset {offset}, but has {topic}",
        )
        self.ask("Heartbeat", 3, {})
        check(self.ask("SyncGroup", 3, {})["assignment"] == b"assigned", "the member has lost its assignment")


def described_quorum(cluster):
    """every broker describes the voters and the observers"""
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


def controller_failover(cluster):
    """every broker reaches the new active controller after kills of a minority of the voters"""
    for _ in range(len(cluster.controllers) // 2):
        killed = cluster.active_controller()
        killed.kill()
        for node in cluster.running_brokers():
            topic = {"name": f"without-{killed.id}-through-{node.id}", "num_partitions": 1, "replication_factor": -1}
            expect(node.ask("CreateTopics", 7, {"topics": [topic]})["topics"][0])
            cluster.partition(topic["name"])


def automatic_preferred_leader(cluster):
    """leadership returns to the preferred replica by itself"""
    topic = Topic(cluster, "balanced", [1, 2, 3])
    topic.write("a")
    cluster[1].stop()
    topic.write("b")
    cluster.start(1)
    topic.wait_for(leader=1, isr={1, 2, 3})
    topic.check_values("ab")


def coordinator_failover(cluster):
    """a group keeps its member and offsets when its coordinator is killed, and when the coordinator returns"""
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


def all_killed(cluster):
    """after kill -9 of all nodes, the cluster starts with all records and groups"""
    topic = Topic(cluster, "survivor", [2, 3, 1])
    member = Member(topic)
    topic.write(*"abc")
    member.commit(2)
    cluster.kill()
    cluster.start()
    topic.check_values("abc")
    member.check_state(2)


def replaced_node(cluster):
    """the active controller returns with a replaced disk, and then another node may fail"""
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


def without_majority(cluster):
    """a single node resigns as controller and acknowledges no record, and the cluster continues when a second node returns"""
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
    check(values in (b"ac", b"abc"), f"the topic contains {values}")


QUORUM_SCENARIOS = [described_quorum, controller_failover]
SCENARIOS = [
    *QUORUM_SCENARIOS,
    automatic_preferred_leader,
    coordinator_failover,
    all_killed,
    replaced_node,
    without_majority,
]
