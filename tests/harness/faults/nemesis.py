"""Injects faults into a cluster. Each fault takes a victim and the other nodes, and ends by repairing itself."""

import os
import random
import time
from collections import Counter
from collections.abc import Callable

from tests.harness.broker import default_kind
from tests.harness.clusters import Node
from tests.harness.faults.disks import Disk
from tests.harness.faults.workload import Workload
from tests.harness.network import Network
from tests.harness.topics import PREFERRED, Topic, expect, retried
from tests.harness.workloads.actor import CLIENTS
from tests.harness.workloads.load import TOPICS

PINGS = os.environ.get("PINGS") == "1"
# Nodes exchange pings only if none of them sets a session timeout.
SESSIONS = {} if PINGS else {"broker.heartbeat.interval.ms": 500, "broker.session.timeout.ms": 3_000}
# Short timeouts fit more elections into the time.
PROPERTIES = {
    **SESSIONS,
    "replica.lag.time.max.ms": 3_000,
    "leader.imbalance.check.interval.seconds": 2,
    "yeoul.journal.bytes.max": 4 << 20,
    "metadata.log.max.record.bytes.between.snapshots": 10_000,
}
# The shared group rebalances during the faults. The other group reads each offset a second time.
MEMBERS = [*((client, "shared") for client in CLIENTS), ("confluent", "alone")]
# These producers soon leave a silent leader, and retry batches that it may have appended. kafka-python keeps waiting for that leader.
SETTINGS = {
    ("write", "java"): ["request.timeout.ms=2000", "metadata.max.age.ms=1000"],
    ("write", "confluent"): [
        "request.timeout.ms=2000",
        "socket.timeout.ms=3000",
        "topic.metadata.refresh.interval.ms=1000",
    ],
}
# From below to above the timeouts.
FAULT_SECONDS = (1, 6)

Fault = Callable[..., None]


class Nemesis:
    """`network` and `disks` are None if the machine does not allow them."""

    def __init__(self, workload: Workload, network: Network | None, disks: dict[int, Disk] | None, seed: int) -> None:
        self.workload, self.cluster, self.network, self.disks = workload, workload.cluster, network, disks
        self.dice = random.Random(seed)

    def faults(self) -> list[Fault]:
        """The faults that this machine and this kind of broker allow."""
        found = [self.kill_node, self.kill_in_succession, self.kill_all, self.pause_node]
        if self.network:
            found += [self.isolate_node, self.cut_link, self.cut_one_direction]
        # Apache Kafka exits on a full disk, and acknowledges records before it flushes them.
        if self.disks and default_kind() == "yeoul":
            found += [self.fill_disk, self.cut_power]
            found += [self.cut_power_of_last_replica] if self.network else []
        return found

    def run(self, seconds: float) -> str:
        """Injects each fault once, then random faults until the time is over."""
        end, counts = time.monotonic() + seconds, Counter()
        pending = self.dice.sample(self.faults(), len(self.faults()))
        while pending or time.monotonic() < end:
            fault = pending.pop() if pending else self.dice.choice(self.faults())
            self.inject(fault)
            counts[fault.__name__] += 1
        self.workload.wait_for_all_clients()
        return ", ".join(f"{count} × {name}" for name, count in sorted(counts.items()))

    def inject(self, fault: Fault) -> None:
        """Applies a fault to random nodes, and waits until the cluster has recovered."""
        nodes, controller = (
            self.dice.sample(self.cluster.nodes, len(self.cluster.nodes)),
            self.cluster.active_controller(),
        )
        print(
            f"      {time.strftime('%T')} {fault.__name__}: nodes {[node.id for node in nodes]}, active controller {controller.id}",
            flush=True,
        )
        fault(*nodes)
        self.recover()
        self.workload.wait_for_writes()

    def recover(self) -> None:
        """Starts all nodes, and waits until their replicas are in sync."""
        self.cluster.start().wait_until_in_sync()

    def hold(self, seconds: tuple[float, float] = FAULT_SECONDS) -> None:
        """Lets a fault last for a random time, in which the cluster may be unavailable."""
        time.sleep(self.dice.uniform(*seconds))

    def wait_for_failover(self, victim: Node, observer: Node, *topics: str) -> None:
        """The other nodes must take over the topics, by default all topics, and acknowledge records."""

        def is_replaced() -> bool | None:
            partitions = observer.partitions(*topics)
            return partitions and not any(victim.id in partition.isr for partition in partitions.values())

        self.cluster.until(is_replaced, f"node {victim.id} leaves every ISR")
        self.workload.wait_for_writes()

    def elect_preferred_leaders(self, broker: Node) -> None:
        """After a replica takes over from an unreachable leader, the periodic election skips the partition for an hour."""

        def are_elected() -> bool | None:
            broker.probe("ElectLeaders", 2, {"election_type": PREFERRED, "topic_partitions": None})
            partitions = broker.partitions()
            return partitions and all(found.leader == found.replicas[0] for found in partitions.values())

        self.cluster.until(are_elected, "ElectLeaders restores the preferred leaders")
        self.cluster.wait_for_preferred_leaders()

    def kill_node(self, victim: Node, second: Node, *_: Node) -> None:
        victim.kill()
        self.wait_for_failover(victim, second)

    def kill_in_succession(self, *nodes: Node) -> None:
        """Kills each node while the previous node recovers."""
        for node in nodes:
            node.kill()
            self.hold((0, 1))
            node.spawn()
            self.hold((0, 1))

    def kill_all(self, *_: Node) -> None:
        self.cluster.kill()

    def pause_node(self, victim: Node, second: Node, *_: Node) -> None:
        victim.pause()
        self.wait_for_failover(victim, second)
        victim.resume()

    def isolate_node(self, victim: Node, *others: Node) -> None:
        for other in others:
            self.network.cut(victim, other)
        self.wait_for_failover(victim, others[0])
        self.network.heal()

    def cut_link(self, victim: Node, second: Node, *_: Node) -> None:
        """The other nodes still reach both nodes. The link loses the packets of one direction or of both."""
        self.dice.choice([self.network.cut, self.network.drop])(victim, second)
        self.hold()
        self.network.heal()

    def cut_one_direction(self, victim: Node, *others: Node) -> None:
        """Cuts either the incoming or the outgoing connections of the victim: for replication, for the controllers, or for both."""
        links = self.dice.choice([[(victim, other) for other in others], [(other, victim) for other in others]])
        for listener in self.dice.choice([["port"], ["controller_port"], ["port", "controller_port"]]):
            for source, target in links:
                self.network.drop(source, target, getattr(target, listener))
        self.hold()
        self.network.heal()

    def fill_disk(self, victim: Node, second: Node, *_: Node) -> None:
        """Large records also use up the space that the journal has allocated. The victim may also restart on the full disk."""
        ballast = Topic(self.cluster, "ballast", [victim.id])
        ballast.write("first")
        request = ballast.produce_request("x" * 500_000)
        self.disks[victim.id].fill()
        result = retried(self.cluster, lambda: victim.ask(*request)["responses"][0]["partition_responses"][0], {"NONE"})
        expect(result, "KAFKA_STORAGE_ERROR")
        self.wait_for_failover(victim, second, *TOPICS)
        if self.dice.random() < 0.5:
            victim.kill()
            victim.spawn()
            self.hold()
        self.disks[victim.id].free()
        self.recover()
        ballast.delete()

    def cut_power(self, *nodes: Node) -> None:
        """The nodes lose the data that they did not flush."""
        for node in nodes:
            node.pause()
        for node in nodes:
            self.disks[node.id].fail()
        for node in nodes:
            node.kill()
            self.disks[node.id].remount()

    def cut_power_of_last_replica(self, victim: Node, second: Node, third: Node) -> None:
        """The victim loses its followers, and then its power. Eligible leader replicas must take over."""

        def is_last_replica() -> bool:
            return any(partition.isr == {victim.id} for partition in (second.partitions(*TOPICS) or {}).values())

        self.elect_preferred_leaders(second)
        for follower in (second, third):
            self.network.drop(follower, victim, victim.port)
        self.cluster.until(is_last_replica, f"node {victim.id} is the only member of an ISR")
        self.cut_power(victim)
        self.network.heal()
        self.wait_for_failover(victim, second)
