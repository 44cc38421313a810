"""Workers of Kafka Connect, and connectors that copy the lines of a file through a topic into another file.

Connect delivers each line at least once. After a kill, uncommitted lines may arrive twice, but committed lines must not.
No line may be lost, and first deliveries must be in order. The source connector creates the topic, with one partition.

The distributed workers run the source exactly once, so their topic must not contain any line twice.
"""

import json
import urllib.error
import urllib.request
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import Any

from confluent_kafka import Consumer, TopicPartition

from tests.harness import clusters
from tests.harness.broker import Broker
from tests.harness.checks import check, wait_until
from tests.harness.isolation import read_committed
from tests.harness.ports import reserve_port
from tests.harness.program import Program, write_properties

LINES_A_STEP = 500
START_SECONDS_MAX = 90
ARRIVAL_SECONDS_MAX = 90
COMMIT_SECONDS_MAX = 30
INTERNAL_TOPICS = {"configs": 1, "offsets": 3, "status": 2}


class Pipe:
    """The source file, the sink file, and the connectors between them."""

    def __init__(self, home: Path | str, topic: str, broker: Broker | clusters.Cluster) -> None:
        self.topic, self.bootstrap = topic, broker.bootstrap
        self.reader = Consumer(
            {"bootstrap.servers": broker.bootstrap, "group.id": "unused", "isolation.level": "read_uncommitted"}
        )
        self.source, self.sink = Path(home) / f"{topic}.in", Path(home) / f"{topic}.out"
        self.source.touch()
        self.written = 0
        self.committed_lines, self.committed_arrivals = 0, 0

    def connectors(self) -> dict[str, dict[str, str]]:
        """Returns the properties of both connectors by name."""
        package = "org.apache.kafka.connect.file.FileStream"
        return {
            f"{self.topic}-source": {
                "connector.class": f"{package}SourceConnector",
                "file": str(self.source),
                "topic": self.topic,
                "tasks.max": "1",
                "topic.creation.default.partitions": "1",
                "topic.creation.default.replication.factor": "1",
            },
            f"{self.topic}-sink": {
                "connector.class": f"{package}SinkConnector",
                "file": str(self.sink),
                "topics": self.topic,
                "tasks.max": "1",
            },
        }

    def write(self) -> None:
        """Appends lines to the source file."""
        with self.source.open("a") as lines:
            lines.writelines(
                f"line {number} of {self.topic}\n" for number in range(self.written, self.written + LINES_A_STEP)
            )
        self.written += LINES_A_STEP

    def arrived(self) -> list[str]:
        """Returns the complete lines in the sink's file."""
        return self.sink.read_text().split("\n")[:-1] if self.sink.exists() else []

    def write_around(self, kill: Callable[[], object]) -> None:
        """Writes lines before and after a kill. The kill follows the first new record, so the source has usually not committed it."""
        before = self.high_watermark()
        self.write()
        wait_until(lambda: self.high_watermark() > before, ARRIVAL_SECONDS_MAX, "the source sends a line")
        kill()
        self.write()

    def high_watermark(self) -> int:
        return self.reader.get_watermark_offsets(TopicPartition(self.topic, 0), 30)[1]

    def check_arrival(self, worker: "Worker") -> str:
        """Waits until all lines have arrived. They must be in order, and only uncommitted lines may arrive twice."""

        def all_there():
            worker.check_running()
            return len(set(self.arrived())) >= self.written

        wait_until(
            all_there, ARRIVAL_SECONDS_MAX, f"the sink's file contains {self.written} lines of {self.topic}", pause=0.1
        )
        self.wait_for_commits(worker)
        lines, sent = self.arrived(), self.source.read_text().splitlines()
        check(list(dict.fromkeys(lines)) == sent, f"the sink's file differs from the source's file: {lines[:3]}")
        came_again = set(lines[self.committed_arrivals :]) & set(sent[: self.committed_lines])
        check(not came_again, f"{len(came_again)} committed lines arrived again")
        self.committed_lines, self.committed_arrivals = len(sent), len(lines)
        return f"{len(sent):,} lines, {len(lines) - len(sent)} duplicates"

    def wait_for_commits(self, worker: "Worker") -> None:
        """Waits until the source has committed the end of its file, and the sink's group the end of the topic."""

        def committed():
            worker.check_running()
            topic_end = max(message.offset() for message in read_committed(self.bootstrap, self.topic)) + 1
            source, sink = map(worker.offset_of, self.connectors())
            return source == {"position": self.source.stat().st_size} and sink and sink["kafka_offset"] >= topic_end

        wait_until(
            committed, COMMIT_SECONDS_MAX, "source and sink commit the ends of the file and of the topic", pause=0.1
        )


class ExactlyOncePipe(Pipe):
    """The source writes its lines and its position in one transaction."""

    def connectors(self) -> dict[str, dict[str, str]]:
        found = super().connectors()
        found[f"{self.topic}-source"] |= {"exactly.once.support": "required", "transaction.boundary": "interval"}
        return found

    def check_arrival(self, worker: "Worker") -> str:
        super().check_arrival(worker)
        lines = [message.value().decode() for message in read_committed(self.bootstrap, self.topic)]
        check(
            lines == self.source.read_text().splitlines(),
            f"the {len(lines)} lines of the topic differ from the {self.written} of the source",
        )
        return f"{len(lines):,} lines exactly once, {self.high_watermark() - len(lines)} markers and aborted lines"


class Worker(Program):
    """A Connect worker with its REST interface."""

    def __init__(
        self, home: Path | str, name: str, mode: str, properties: dict[str, Any], files: Sequence[str] = ()
    ) -> None:
        port = reserve_port()
        self.address = f"127.0.0.1:{port}"
        path = write_properties(
            Path(home) / f"{name}.properties", {**properties, "listeners": f"http://{self.address}"}
        )
        super().__init__(home, name, [f"org.apache.kafka.connect.cli.Connect{mode}", path, *files])

    def ask(self, path: str, method: str = "GET", body: Any = None) -> Any:
        """Sends a request, and returns the parsed response. An empty response returns None."""
        request = urllib.request.Request(
            f"http://{self.address}{path}",
            method=method,
            data=body and json.dumps(body).encode(),
            headers={"Content-Type": "application/json"},
        )
        with urllib.request.urlopen(request, timeout=30) as answer:
            return json.loads(answer.read() or "null")

    def offset_of(self, connector: str) -> dict[str, Any] | None:
        """Returns the committed offset of a connector with one partition, or None."""
        offsets = self.ask(f"/connectors/{connector}/offsets")["offsets"]
        return offsets[0]["offset"] if offsets else None

    def states(self) -> list[tuple[str, str]]:
        """Returns (state, worker) for each known connector and task, or nothing if the worker does not respond."""
        try:
            known = self.ask("/connectors?expand=status").values()
        except OSError, urllib.error.HTTPError:
            return []
        parts = [part for one in known for part in (one["status"]["connector"], *one["status"]["tasks"])]
        return [(part["state"], part["worker_id"]) for part in parts]

    def wait_for_running(self, workers: Iterable["Worker"]) -> None:
        """Waits until two connectors and their two tasks run, on exactly these workers."""
        addresses = {worker.address for worker in workers}

        def running():
            self.check_running()
            states = self.states()
            return (
                len(states) == 4
                and {state for state, _ in states} == {"RUNNING"}
                and {at for _, at in states} == addresses
            )

        wait_until(
            running,
            START_SECONDS_MAX,
            f"source and sink run on {len(addresses)} workers; before: {self.states()}",
            pause=0.2,
        )

    def wait_for_answer(self) -> None:
        """Waits until the worker lists its connectors."""

        def answers():
            self.check_running()
            try:
                return self.ask("/connectors") is not None
            except OSError, urllib.error.HTTPError:
                return False

        wait_until(answers, START_SECONDS_MAX, f"the worker {self.name} responds", pause=0.2)


def common_properties(broker: Broker | clusters.Cluster) -> dict[str, str]:
    """Returns the properties of all workers. The session timeout is the shortest that brokers accept, so that a killed worker's task moves
    soon."""
    return {
        "bootstrap.servers": broker.bootstrap,
        "plugin.discovery": "service_load",
        "offset.flush.interval.ms": "500",
        "key.converter": "org.apache.kafka.connect.storage.StringConverter",
        "value.converter": "org.apache.kafka.connect.storage.StringConverter",
        # Otherwise the sink can create the topic first, with more partitions.
        "consumer.allow.auto.create.topics": "false",
        "consumer.metadata.max.age.ms": "1000",
        "consumer.session.timeout.ms": "6000",
        "consumer.heartbeat.interval.ms": "1000",
    }


class Cluster:
    """A Connect cluster, which stores its state in three topics."""

    def __init__(self, home: Path | str, broker: Broker | clusters.Cluster) -> None:
        self.home, self.broker = home, broker
        self.pipe = ExactlyOncePipe(home, "distributed", broker)
        self.workers = {}

    def properties(self) -> dict[str, Any]:
        return {
            **common_properties(self.broker),
            "group.id": "connect-cluster",
            "exactly.once.source.support": "enabled",
            "consumer.isolation.level": "read_committed",
            "config.storage.topic": "connect-configs",
            "config.storage.replication.factor": "1",
            "offset.storage.topic": "connect-offsets",
            "offset.storage.replication.factor": "1",
            "offset.storage.partitions": INTERNAL_TOPICS["offsets"],
            "status.storage.topic": "connect-status",
            "status.storage.replication.factor": "1",
            "status.storage.partitions": INTERNAL_TOPICS["status"],
            "session.timeout.ms": "6000",
            "heartbeat.interval.ms": "1000",
            "scheduled.rebalance.max.delay.ms": "0",
        }

    def start(self, name: str) -> Worker:
        """Starts a worker of the cluster, and waits until it responds."""
        worker = self.workers[name] = Worker(self.home, name, "Distributed", self.properties())
        worker.start().wait_for_answer()
        return worker

    def create(self) -> str:
        """The first worker creates the topics and runs both connectors."""
        worker = self.start("first")
        self.pipe.write()
        for name, connector in self.pipe.connectors().items():
            worker.ask(f"/connectors/{name}/config", "PUT", connector)
        worker.wait_for_running([worker])
        return self.pipe.check_arrival(worker)

    def kill(self) -> None:
        for worker in self.workers.values():
            worker.kill()
