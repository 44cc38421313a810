"""The faults for two brokers and a witness."""

from collections.abc import Sequence
from typing import Any

from tests.harness.clusters import Node
from tests.harness.faults.nemesis import Fault, Nemesis
from tests.harness.faults.transactional import TransactionalNemesis
from tests.harness.witnesses import recover


class WitnessNemesis(Nemesis):
    """Any two nodes must acknowledge records, and the witness must free its disk after each fault."""

    def faults(self) -> list[Fault]:
        found = [*super().faults(), self.swap_brokers, self.fail_again]
        return found + [self.cut_joining_witness] if self.network else found

    def brokers_among(self, nodes: Sequence[Node]) -> list[Node]:
        return [node for node in nodes if node in self.cluster.brokers]

    def recover(self) -> None:
        recover(self.cluster)

    def wait_for_failover(self, victim: Node, *arguments: Any) -> None:
        """The metadata does not show when the cluster misses its witness."""
        if victim is self.cluster.witness:
            self.hold()
        super().wait_for_failover(victim, *arguments)

    def crash(self, *nodes: Node) -> None:
        """Kills nodes, with a power failure if they have their own disks."""
        if self.disks:
            self.cut_power(*nodes)
        for node in nodes:
            node.kill()

    def swap_brokers(self, *nodes: Node) -> None:
        """The brokers never run together, so each gets the new records from the witness. The witness may crash too."""
        absent, present = self.brokers_among(nodes)
        self.kill_node(absent, present)
        for _ in range(self.dice.randint(1, 3)):
            witnesses = self.dice.choice([[], [self.cluster.witness]])
            self.crash(present, *witnesses)
            absent, present = present, absent
            self.cluster.start(*(node.id for node in (present, *witnesses)))
            self.wait_for_failover(absent, present)

    def fail_again(self, *nodes: Node) -> None:
        """A node crashes while a broker returns and the witness discards its logs."""
        first, second = self.brokers_among(nodes)
        self.kill_node(first, second)
        self.cluster.start()
        self.hold((0, 0.5))
        victim, other = self.dice.sample(nodes, 2)
        self.crash(victim)
        self.wait_for_failover(victim, other)

    def cut_joining_witness(self, *nodes: Node) -> None:
        """The witness repeatedly loses its fetches, or all its packets."""
        absent, present = self.brokers_among(nodes)
        absent.kill()
        for _ in range(4):
            self.network.drop(self.cluster.witness, present, self.dice.choice([present.port, None]))
            self.hold((0, 2))
            self.network.heal()
            self.hold((0, 0.3))
        self.wait_for_failover(absent, present)

    def fill_disk(self, victim: Node, second: Node, third: Node) -> None:
        """A full witness matters only while a broker is away. It must join when it has space again."""
        if victim in self.cluster.brokers:
            return super().fill_disk(victim, second)
        self.disks[victim.id].fill()
        self.workload.wait_for_writes()
        second.kill()
        self.hold()
        self.disks[victim.id].free()
        return self.wait_for_failover(second, third)

    def cut_power_of_last_replica(self, *nodes: Node) -> None:
        super().cut_power_of_last_replica(*self.brokers_among(nodes), self.cluster.witness)


class TransactionalWitnessNemesis(WitnessNemesis, TransactionalNemesis):
    """Also pauses the clients."""
