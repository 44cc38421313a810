"""A group on three brokers converts between the protocols, while members join and leave and its coordinator is killed or paused."""

import os
import random
from contextlib import closing
from itertools import pairwise

import pytest

from tests.harness import consumer_group
from tests.harness.clusters import Cluster
from tests.harness.consumer_group import GROUP, PARTITIONS, TOPIC, Group, Java, Librdkafka

SEED = int(os.environ.get("SEED", "7"))
ROUNDS = int(os.environ.get("ROUNDS", "20"))
PROPERTIES = consumer_group.PROPERTIES | {
    "offsets.topic.num.partitions": "1",
    "group.consumer.min.session.timeout.ms": "15000",
    "group.consumer.session.timeout.ms": "15000",
}
# A member that waits for a paused coordinator must look for the next coordinator before its session ends.
CLASSIC = {
    "partition.assignment.strategy": "cooperative-sticky",
    "heartbeat.interval.ms": 300,
    "session.timeout.ms": 15_000,
    "socket.timeout.ms": 5_000,
}
CONSUMER = {"group.protocol": "consumer", "socket.timeout.ms": 5_000}


class ClusterGroup(Group):
    def __init__(self, cluster):
        super().__init__(cluster)
        self.cluster, self.random, self.types = cluster, random.Random(SEED), []

    def create_first_topic(self):
        self.broker.create_topic(TOPIC, partitions=PARTITIONS, replicas=3)

    def join_or_leave(self, name):
        if name in self.members:
            self.remove(name)
        else:
            self.members[name] = (
                Java(self.cluster) if name == "java" else Librdkafka(self.cluster, name, TOPIC, CONSUMER)
            )

    def settle_evenly(self):
        self.settle([PARTITIONS // len(self.members)] * len(self.members))

    def coordinator(self):
        return self.cluster[self.cluster.partition("__consumer_offsets").leader]

    def group_type(self):
        groups = self.coordinator().ask("ListGroups", 5, {})["groups"]
        return next((group["group_type"] for group in groups if group["group_id"] == GROUP), None)

    def play_round(self):
        """The fault hits the coordinator while the rebalance runs."""
        victim, is_killed = self.coordinator(), self.random.random() < 0.5
        self.join_or_leave(self.random.choice(["java", "librdkafka"]))
        for member in self.members.values():
            member.poll()
        victim.kill() if is_killed else victim.pause()
        self.cluster.until(lambda: self.coordinator() is not victim, "another broker coordinates")
        self.cluster.start() if is_killed else victim.resume()
        self.settle_evenly()
        self.cluster.wait_until_in_sync()
        self.types.append("classic" if len(self.members) == 1 else "consumer")
        self.cluster.until(lambda: self.group_type() == self.types[-1], f"the group has the type {self.types[-1]}")


@pytest.mark.nightly
def test_a_converting_group_reads_all_records_through_faults_of_its_coordinator(tmp_path):
    print(f"ROUNDS={ROUNDS} SEED={SEED}")
    with Cluster(tmp_path, properties=PROPERTIES) as cluster, closing(ClusterGroup(cluster)) as group:
        group.members["classic"] = Librdkafka(cluster, "classic", TOPIC, CLASSIC)
        group.settle_evenly()

        for _ in range(ROUNDS):
            group.play_round()

        conversions = sum(before != after for before, after in pairwise(["classic", *group.types]))
        assert conversions >= 2, f"the group has converted only {conversions} times"
        print(f"{conversions} conversions, {group.sent:,} records, {len(group.values()) - group.sent} read twice")
