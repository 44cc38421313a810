"""Runs the producers and consumers of harness/workloads against a cluster, and records their history."""

from collections import Counter
from collections.abc import Callable, Collection, Sequence

from tests.harness.checks import Failure, check
from tests.harness.clusters import Cluster, Partition
from tests.harness.faults.history import Assigned, Confirmed, Polled, Sent, anomalies
from tests.harness.replica_logs import batches_in, check_equal_logs, records_in
from tests.harness.workloads.actor import CLIENTS, Actor
from tests.harness.workloads.load import ASSIGNED, ERROR, PARTITIONS, TOPICS, name_of

PROGRESS_SECONDS_MAX = 180


class Workload:
    """Each client has a producer. `members` has a pair of a client and a group for each consumer.

    `settings` maps a role ("write" or "read") and a client to words of the form KEY=VALUE.
    """

    topics, writers, records_per_second = TOPICS, CLIENTS, 30
    # In the second topic, truncations also remove whole segments.
    topic_configs = [{}, {"segment.ms": 4_000}]

    def __init__(
        self, cluster: Cluster, members: Sequence[tuple[str, str]], settings: dict[tuple[str, str], list[str]]
    ) -> None:
        self.partitions = [f"{topic}-{index}" for topic in self.topics for index in range(PARTITIONS)]
        self.cluster, self.members, self.settings = cluster, members, settings
        self.groups = {group for _, group in members}
        self.producers, self.consumers = [], {}
        self.history, self.errors = [], []
        # The end of the acknowledged or received offsets, by producer or group, and by partition.
        self.ends = Counter()

    def start(self) -> None:
        """Starts the cluster and the clients, and waits until all of them work."""
        self.cluster.start()
        for topic, configs in zip(self.topics, self.topic_configs, strict=True):
            self.cluster.create_topic(topic, configs=configs, partitions=PARTITIONS)
        self.start_clients()
        self.wait_for_all_clients()

    def start_clients(self) -> None:
        for client in self.writers:
            self.producers.append(
                self.spawn(client, f"producer-{client}", "write", f"producer-{client}", str(self.records_per_second))
            )
        for client, group in self.members:
            self.consumers[self.spawn(client, f"consumer-{client}-of-{group}", "read", f"group.id={group}")] = group

    def producer_names(self) -> list[str]:
        return [producer.name for producer in self.producers]

    def spawn(self, client: str, name: str, role: str, *words: str) -> Actor:
        """Starts a client process with its settings."""
        return Actor(
            self.cluster.home,
            client,
            name,
            [role, self.cluster.bootstrap, *words, *self.settings.get((role, client), [])],
        )

    def follow(self) -> None:
        """Adds the new output of all clients to the history. Fails if a client has failed."""
        for producer in self.producers:
            for words in producer.new_lines():
                self.add_producer_line(producer.name, *words)
        for consumer, group in self.consumers.items():
            for words in consumer.new_lines():
                self.add_consumer_line(group, consumer.name, words)
        for actor in [*self.producers, *self.consumers]:
            if actor.process.poll() != 0:
                actor.check_running()

    def add_producer_line(self, producer: str, topic: str, index: str, offset: str, number: str) -> None:
        partition, value = f"{topic}-{index}", (producer, int(number))
        if offset == "None":
            self.history.append(Confirmed(partition, value))
        else:
            self.add(producer, Sent(partition, int(offset), value))

    def add_consumer_line(self, group: str, consumer: str, words: list[str]) -> None:
        if words[0] == ASSIGNED:
            self.history.append(Assigned(group, consumer))
        elif words[0] == ERROR:
            self.errors.append(f"{consumer}: {' '.join(words[1:])}")
        else:
            topic, index, offset, producer, number = words
            self.add(group, Polled(group, consumer, f"{topic}-{index}", int(offset), (producer, int(number))))

    def add(self, name: str, event: Sent | Polled) -> None:
        """Records an event, and the progress of the producer or group with this name."""
        self.history.append(event)
        self.ends[name, event.partition] = max(self.ends[name, event.partition], event.offset + 1)

    def acknowledged_ends(self) -> dict[str, int]:
        """The offset after the last acknowledged record of each partition."""
        self.follow()
        return {
            partition: max(self.ends[name, partition] for name in self.producer_names())
            for partition in self.partitions
        }

    def wait_until_none(self, lagging: Callable[[], Collection], sentence: str) -> None:
        """Waits until lagging() is empty."""

        def is_empty() -> bool:
            self.follow()
            return not lagging()

        try:
            self.cluster.until(is_empty, sentence, PROGRESS_SECONDS_MAX)
        except AssertionError as failure:
            raise Failure(f"{failure}; lagging: {lagging()}") from None

    def wait_for_writes(self) -> None:
        """Waits until each partition has acknowledged a new record of any producer."""
        before = self.acknowledged_ends()
        self.wait_until_none(
            lambda: before.items() & self.acknowledged_ends().items(), "each partition acknowledges a new record"
        )

    def wait_for_offsets(self, names: Collection[str], ends: dict[str, int]) -> None:
        """Waits until producers or groups have reached an end offset in each partition."""

        def lagging() -> list[tuple[str, str]]:
            return [
                (name, partition)
                for name in names
                for partition, end in ends.items()
                if self.ends[name, partition] < end
            ]

        self.wait_until_none(lagging, f"the clients reach the offsets {ends}")

    def wait_for_all_clients(self) -> None:
        """Waits until each producer has written, and each group has received, a new record in each partition."""
        ends = {partition: end + 1 for partition, end in self.acknowledged_ends().items()}
        self.wait_for_offsets([*self.groups, *self.producer_names()], ends)

    def finish(self) -> None:
        """Stops the producers, lets the groups read to the end, and stops the consumers."""
        for producer in self.producers:
            producer.end()
        self.wait_for_offsets(self.groups, self.acknowledged_ends())
        for consumer in self.consumers:
            consumer.end()
        self.follow()

    def compare_replicas(self) -> str:
        """Stops the cluster and compares the replicas."""
        partitions = self.cluster.wait_until_in_sync()
        self.cluster.stop()
        self.add_records_on_disk(partitions)
        return check_equal_logs(self.cluster, partitions)

    def add_records_on_disk(self, partitions: dict[tuple[str, int], Partition]) -> None:
        """The records enter the history as the polls of one more group."""
        self.history.append(Assigned("disk", "disk"))  # Otherwise empty logs would have no unseen records.
        leaders = {f"{topic}-{index}": self.cluster[found.leader] for (topic, index), found in partitions.items()}
        for partition in self.partitions:
            records = records_in(b"".join(batches_in(leaders[partition].data / partition).values()))
            self.history += [
                Polled("disk", "disk", partition, record.offset, name_of(record.value)) for record in records
            ]

    def check_history(self, expected: Collection[str] = ()) -> str:
        """`expected` names the anomalies that do not count."""
        found = {name: evidence for name, evidence in anomalies(self.history).items() if name not in expected}
        check(not found, "; ".join(f"{len(evidence)} × {name}: {evidence[:3]}" for name, evidence in found.items()))
        counts = Counter(map(type, self.history))
        return f"{counts[Sent]:,} records acknowledged, {counts[Polled]:,} read"

    def kill(self) -> None:
        """Kills the clients, but not the cluster."""
        for actor in [*self.producers, *self.consumers]:
            actor.kill()
