"""Records the history of workers that poll and send in transactions. transactor.py describes their output."""

import signal
from collections import Counter
from collections.abc import Sequence
from pathlib import Path

from tests.harness.broker import java, python
from tests.harness.checks import check
from tests.harness.clusters import Cluster, Node, Partition
from tests.harness.faults import nemesis
from tests.harness.faults.history import ABORTED, COMMITTED, Assigned, Hanging, Polled, Transaction, events
from tests.harness.faults.workload import Workload
from tests.harness.isolation import hanging_transactions, read_committed
from tests.harness.scale import NIGHTLY
from tests.harness.workloads.actor import Actor
from tests.harness.workloads.load import PARTITIONS, settings_in

PROPERTIES = nemesis.PROPERTIES | {
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": 500,
    "group.min.session.timeout.ms": 3_000,
}
WORKERS = {"java": ["java-1", "java-2", "java-3"], "confluent": ["confluent-1"]}
# No fault explains these errors. INVALID_TXN_STATE is allowed, because Kafka also returns it for a commit after a timeout.
FORBIDDEN_ERRORS = {"InvalidPidMappingException", "UnknownServerException", "INVALID_PRODUCER_ID_MAPPING", "UNKNOWN"}


def transactor(
    cluster: Cluster, client: str, name: str, role: str, *words: str | Path, settings: Sequence[str] = ()
) -> Actor:
    """Starts Transactor.java or transactor.py in a role."""
    command = (
        java([str(Path(__file__).with_name("Transactor.java"))])
        if client == "java"
        else python("tests.harness.faults.transactor")
    )
    return Actor(
        cluster.home,
        client,
        name,
        [role, cluster.bootstrap, *words],
        ["env", "CLIENT_SETTINGS=" + "\n".join(settings), *command],
    )


class Worker:
    """Adds the lines of a worker to the history. Each method handles the line with its name."""

    def __init__(self, workload: Workload, name: str) -> None:
        self.workload, self.name, self.group = workload, name, f"reader-{name}"
        self.sends, self.reads = {}, []
        self.has_stopped = False

    def sent(self, partition: str, offset: str, number: str) -> None:
        self.sends[int(number)] = (*partition.rsplit("-", 1), offset, number)

    def polled(self, partition: str, offset: str, producer: str, number: str, time: str) -> None:
        self.reads.append((producer, int(number)))
        self.workload.add(self.group, Polled(self.group, self.name, partition, int(offset), self.reads[-1], int(time)))

    def ended(self, outcome: str, first: str, end: str, commit_time: str) -> None:
        """Only a commit acknowledges the records."""
        numbers = range(int(first), int(end))
        self.workload.history.append(
            Transaction(outcome, tuple((self.name, number) for number in numbers), tuple(self.reads), int(commit_time))
        )
        for number in numbers if outcome == COMMITTED else ():
            check(number in self.sends, f"{self.name} committed record {number} without an acknowledgement")
            self.workload.add_producer_line(self.name, *self.sends[number])
        self.sends, self.reads = {}, []

    def failed(self, error: str) -> None:
        self.workload.errors.append(error)

    def stopped(self) -> None:
        self.has_stopped = True


class TransactionalWorkload(Workload):
    """Each worker has a transactional producer, and a consumer that reads all partitions."""

    names, pause_ms = WORKERS, 0

    def __init__(self, cluster: Cluster, settings: dict | None = None) -> None:
        self.workers = {name: Worker(self, name) for names in self.names.values() for name in names}
        super().__init__(cluster, [(name, worker.group) for name, worker in self.workers.items()], settings or {})
        self.stop_file = Path(cluster.home) / "stop"

    def start_clients(self) -> None:
        for client, names in self.names.items():
            words = [",".join(self.topics), self.stop_file, str(self.pause_ms), *names]
            self.producers.append(
                transactor(self.cluster, client, client, "mix", *words, settings=self.settings.get(("mix", client), []))
            )

    def producer_names(self) -> list[str]:
        return list(self.workers)

    def follow(self) -> None:
        for actor in self.producers:
            actor.check_running()
            for name, kind, *words in actor.new_lines():
                getattr(self.workers[name], kind)(*words)

    def finish(self) -> str:
        """A new consumer also reads the whole logs, for which the brokers need their indexes of aborted transactions."""
        self.stop_file.touch()
        self.wait_until_none(
            lambda: [name for name, worker in self.workers.items() if not worker.has_stopped], "the producers stop"
        )
        self.history += [*map(Hanging, hanging_transactions(self.cluster)), Assigned("last", "last")]
        for topic in self.topics:
            for message in read_committed(
                self.cluster.bootstrap, topic, PARTITIONS, settings_in(self.settings.get(("mix", "confluent"), []))
            ):
                producer, number = message.value().decode().split()
                self.add(
                    "last",
                    Polled("last", "last", f"{topic}-{message.partition()}", message.offset(), (producer, int(number))),
                )
        self.wait_for_offsets(
            self.groups, {partition: end for (name, partition), end in self.ends.items() if name == "last"}
        )
        self.kill()
        return self.check_outcomes()

    def check_outcomes(self) -> str:
        """Checks the errors of the producers, and returns the number of each outcome and error."""
        outcomes, errors = Counter(event.outcome for event in events(self.history, Transaction)), Counter(self.errors)
        check(outcomes[ABORTED], "no transaction was aborted")
        check(not FORBIDDEN_ERRORS & (errors - self.excused_errors()).keys(), f"the producers received {errors}")
        return ", ".join(f"{count:,} {name}" for name, count in (outcomes + errors).most_common())

    def excused_errors(self) -> Counter[str]:
        """How often a known bug explains each forbidden error."""
        return Counter()

    def add_records_on_disk(self, partitions: dict[tuple[str, int], Partition]) -> None:
        """The segments also contain aborted records, so they are not part of this history."""


class TransactionalNemesis(nemesis.Nemesis):
    """Also pauses the clients."""

    def faults(self) -> list[nemesis.Fault]:
        """Only the nightly run has faults of links and disks."""
        return [
            *(
                super().faults()
                if NIGHTLY
                else [self.kill_node, self.kill_in_succession, self.kill_all, self.pause_node]
            ),
            self.pause_clients,
        ]

    def pause_clients(self, *_: Node) -> None:
        """The coordinators must abort the open transactions after their timeout. Then the producers try to continue them."""
        for actor in self.workload.producers:
            actor.process.send_signal(signal.SIGSTOP)
        self.workload.history += map(Hanging, hanging_transactions(self.cluster))
        for actor in self.workload.producers:
            actor.process.send_signal(signal.SIGCONT)
