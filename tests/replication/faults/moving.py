"""Injects the faults while replicas move between five brokers. Some consumers read from followers."""

import pytest

from tests.harness.clusters import BROKER, COMBINED, Cluster
from tests.harness.faults import nemesis
from tests.harness.faults.workload import Workload
from tests.harness.scale import NIGHTLY
from tests.harness.topics import expect, retried
from tests.harness.workloads.load import TOPICS
from tests.replication.faults.injection import inject_faults

PROPERTIES = nemesis.PROPERTIES | {
    "replica.selector.class": "org.apache.kafka.common.replica.RackAwareReplicaSelector",
    "log.segment.delete.delay.ms": 100,
}
SETTINGS = nemesis.SETTINGS | {
    ("read", "java"): ["client.rack=rack-0", "metadata.max.age.ms=10000"],
    ("read", "confluent"): ["client.rack=rack-1", "topic.metadata.refresh.interval.ms=1000"],
}
MOVED_TOPICS = [*TOPICS, "__consumer_offsets"]
MOVES_AT_ONCE = 5
# Bytes per second. The slow rate is below the rate of the producers, so a move lasts for the whole fault.
SLOW, FAST = 100, 1 << 30
TOPIC, NODE = 2, 4
# The active controller can change at any time after a fault.
RETRIABLE = {"NOT_CONTROLLER", "REQUEST_TIMED_OUT"}


def cluster_in(home):
    cluster = Cluster(home, [COMBINED] * 3 + [BROKER] * 2, properties=PROPERTIES)
    for node in cluster.nodes:
        node.extra["broker.rack"] = f"rack-{node.id % 3}"
    return cluster


class MovingNemesis(nemesis.Nemesis):
    """Starts reassignments before each fault. After the fault, it cancels or replaces some of them, and waits for the rest."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        # The lists of replicas with which each moved partition may end.
        self.outcomes = {}
        self.interrupted_moves = 0

    def faults(self):
        """Most faults are kills. Only the nightly run has the other faults."""
        kills = [self.kill_node, self.kill_in_succession, self.kill_all]
        others = [fault for fault in super().faults() if fault != self.cut_power_of_last_replica]
        return kills * 2 + others if NIGHTLY else kills

    def run(self, seconds):
        for topic in MOVED_TOPICS:
            self.throttle(TOPIC, topic, "replicas", "*")
        faults = super().run(seconds)
        assert self.interrupted_moves, "all moves ended before their faults"
        return f"{faults}, during {self.interrupted_moves} moves"

    def inject(self, fault):
        self.set_rate(SLOW)
        partitions = self.cluster.wait_until_in_sync()
        for key in self.dice.sample(sorted(key for key in partitions if key[0] in MOVED_TOPICS), MOVES_AT_ONCE):
            self.move(key)
        if self.dice.random() < 0.3:  # The fault then meets the completion of the moves.
            self.set_rate(FAST)
        self.interrupted_moves += len(self.moving())
        super().inject(fault)

    def recover(self):
        self.cluster.start()
        for key, row in sorted(self.moving().items()):
            choice = self.dice.random()
            if choice < 0.15:
                self.cancel(key, [node for node in row["replicas"] if node not in row["adding_replicas"]])
            elif choice < 0.3:
                self.move(key)
        self.set_rate(FAST)
        self.cluster.until(lambda: not self.moving(), "all moves end")
        self.cluster.wait_for_metadata(
            lambda found: all(key in found and found[key].replicas in lists for key, lists in self.outcomes.items()),
            f"the replicas are {self.outcomes}",
        )
        self.check_folders(self.cluster.wait_until_in_sync())

    def check_folders(self, partitions):
        def surplus():
            return [
                (node.id, key)
                for key in self.outcomes
                for node in self.cluster.nodes
                if node.id not in partitions[key].replicas and (node.data / f"{key[0]}-{key[1]}").exists()
            ]

        self.workload.wait_until_none(surplus, "the brokers delete the replicas that have moved")

    def move(self, key):
        self.outcomes[key] = [[node.id for node in self.dice.sample(self.cluster.nodes, 3)]]
        expect(self.reassign(key, self.outcomes[key][0]))

    def cancel(self, key, original):
        """The move can complete before the request arrives."""
        self.outcomes[key].append(original)
        self.reassign(key, None)

    def reassign(self, key, replicas):
        topics = [{"name": key[0], "partitions": [{"partition_index": key[1], "replicas": replicas}]}]
        return self.ask("AlterPartitionReassignments", {"topics": topics})["responses"][0]["partitions"][0]

    def moving(self):
        topics = self.ask("ListPartitionReassignments", {"topics": None})["topics"]
        return {(topic["name"], row["partition_index"]): row for topic in topics for row in topic["partitions"]}

    def set_rate(self, rate):
        for node in self.cluster.nodes:
            self.throttle(NODE, str(node.id), "rate", str(rate), node.id)

    def throttle(self, kind, name, setting, value, node_id=1):
        configs = [
            {"name": f"{side}.replication.throttled.{setting}", "value": value} for side in ("leader", "follower")
        ]
        fields = {"resources": [{"resource_type": kind, "resource_name": name, "configs": configs}]}
        self.ask("IncrementalAlterConfigs", fields, node_id, lambda response: response["responses"][0])

    def ask(self, api, fields, node_id=1, result_in=lambda response: response):
        return expect(retried(self.cluster, lambda: result_in(self.cluster[node_id].ask(api, 0, fields)), RETRIABLE))


@pytest.mark.area("moves")
def test_the_cluster_recovers_from_each_fault_while_replicas_move(tmp_path):
    inject_faults(Workload(cluster_in(tmp_path), nemesis.MEMBERS, SETTINGS), MovingNemesis)
