"""Kafka Connect copies the lines of a file through a topic into another file, while the test kills its workers and the broker.

Connect delivers each line at least once. After a kill, uncommitted lines may arrive twice, but committed lines must not. No line may be
lost, and first deliveries must be in order. The source connector creates the topic itself, with one partition.

The distributed workers run the source exactly once, so their topic must not contain any line twice.
"""

import json
import urllib.error
import urllib.request
from pathlib import Path

from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource

from tests.compatibility.systems.program import Program, write_properties
from tests.harness.checks import check, wait_until
from tests.harness.isolation import read_committed
from tests.harness.ports import reserve_port

LINES_A_STEP = 500
START_SECONDS_MAX = 90
ARRIVAL_SECONDS_MAX = 90
COMMIT_SECONDS_MAX = 30
INTERNAL_TOPICS = {"configs": 1, "offsets": 3, "status": 2}


class Pipe:
    """The source file, the sink file, and the connectors between them."""

    def __init__(self, home, topic, broker):
        self.topic, self.bootstrap = topic, broker.bootstrap
        self.reader = Consumer(
            {"bootstrap.servers": broker.bootstrap, "group.id": "unused", "isolation.level": "read_uncommitted"}
        )
        self.source, self.sink = Path(home) / f"{topic}.in", Path(home) / f"{topic}.out"
        self.source.touch()
        self.written = 0
        self.committed_lines, self.committed_arrivals = 0, 0

    def connectors(self):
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

    def write(self):
        """Appends lines to the source file."""
        with self.source.open("a") as lines:
            lines.writelines(
                f"line {number} of {self.topic}\n" for number in range(self.written, self.written + LINES_A_STEP)
            )
        self.written += LINES_A_STEP

    def arrived(self):
        """Returns the complete lines in the sink's file."""
        return self.sink.read_text().split("\n")[:-1] if self.sink.exists() else []

    def write_around(self, kill):
        """Writes lines before and after a kill. The kill follows the first new record, so the source has usually not committed it."""
        before = self.high_watermark()
        self.write()
        wait_until(lambda: self.high_watermark() > before, ARRIVAL_SECONDS_MAX, "the source sends a line")
        kill()
        self.write()

    def high_watermark(self):
        return self.reader.get_watermark_offsets(TopicPartition(self.topic, 0), 30)[1]

    def check_arrival(self, worker):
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

    def wait_for_commits(self, worker):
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

    def connectors(self):
        found = super().connectors()
        found[f"{self.topic}-source"] |= {"exactly.once.support": "required", "transaction.boundary": "interval"}
        return found

    def check_arrival(self, worker):
        super().check_arrival(worker)
        lines = [message.value().decode() for message in read_committed(self.bootstrap, self.topic)]
        check(
            lines == self.source.read_text().splitlines(),
            f"the {len(lines)} lines of the topic differ from the {self.written} of the source",
        )
        return f"{len(lines):,} lines exactly once, {self.high_watermark() - len(lines)} markers and aborted lines"


class Worker(Program):
    """A Connect worker with its REST interface."""

    def __init__(self, home, name, mode, properties, files=()):
        port = reserve_port()
        self.address = f"127.0.0.1:{port}"
        path = write_properties(
            Path(home) / f"{name}.properties", {**properties, "listeners": f"http://{self.address}"}
        )
        super().__init__(home, name, [f"org.apache.kafka.connect.cli.Connect{mode}", path, *files])

    def ask(self, path, method="GET", body=None):
        """Sends a request, and returns the parsed response. An empty response returns None."""
        request = urllib.request.Request(
            f"http://{self.address}{path}",
            method=method,
            data=body and json.dumps(body).encode(),
            headers={"Content-Type": "application/json"},
        )
        with urllib.request.urlopen(request, timeout=30) as answer:
            return json.loads(answer.read() or "null")

    def offset_of(self, connector):
        """Returns the committed offset of a connector with one partition, or None."""
        offsets = self.ask(f"/connectors/{connector}/offsets")["offsets"]
        return offsets[0]["offset"] if offsets else None

    def states(self):
        """Returns (state, worker) for each known connector and task, or nothing if the worker does not respond."""
        try:
            known = self.ask("/connectors?expand=status").values()
        except (OSError, urllib.error.HTTPError):
            return []
        parts = [part for one in known for part in (one["status"]["connector"], *one["status"]["tasks"])]
        return [(part["state"], part["worker_id"]) for part in parts]

    def wait_for_running(self, workers):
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

    def wait_for_answer(self):
        """Waits until the worker lists its connectors."""

        def answers():
            self.check_running()
            try:
                return self.ask("/connectors") is not None
            except (OSError, urllib.error.HTTPError):
                return False

        wait_until(answers, START_SECONDS_MAX, f"the worker {self.name} responds", pause=0.2)


def common_properties(broker):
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


def standalone(suite, home, broker):
    """Tests a standalone worker, which stores its offsets in a file."""
    pipe = Pipe(home, "standalone", broker)
    properties = {**common_properties(broker), "offset.storage.file.filename": Path(home) / "standalone.offsets"}
    files = [
        write_properties(Path(home) / f"{name}.properties", {"name": name, **connector})
        for name, connector in pipe.connectors().items()
    ]

    def start():
        pipe.write()
        worker.start().wait_for_running([worker])
        return pipe.check_arrival(worker)

    def restart():
        pipe.write_around(worker.kill)
        return start()

    worker = Worker(home, "standalone", "Standalone", properties, files)
    try:
        if suite.step("connect, standalone: copies a file", start):
            suite.step(
                "connect, standalone: continues after kill -9 of the broker", through_broker_kill, pipe, worker, broker
            )
            suite.step("connect, standalone: continues after kill -9 of the worker", restart)
            suite.step("connect, standalone: stops cleanly", worker.stop)
    finally:
        worker.kill()


def through_broker_kill(pipe, worker, broker):
    """Lines must arrive that were written before the broker's restart."""
    pipe.write_around(broker.kill)
    broker.restart()
    return pipe.check_arrival(worker)


class Cluster:
    """A Connect cluster, which stores its state in three topics."""

    def __init__(self, home, broker):
        self.home, self.broker = home, broker
        self.pipe = ExactlyOncePipe(home, "distributed", broker)
        self.workers = {}

    def properties(self):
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

    def start(self, name):
        """Starts a worker of the cluster, and waits until it responds."""
        worker = self.workers[name] = Worker(self.home, name, "Distributed", self.properties())
        worker.start().wait_for_answer()
        return worker

    def create(self):
        """The first worker creates the topics and runs both connectors."""
        worker = self.start("first")
        self.pipe.write()
        for name, connector in self.pipe.connectors().items():
            worker.ask(f"/connectors/{name}/config", "PUT", connector)
        worker.wait_for_running([worker])
        return self.pipe.check_arrival(worker)

    def check_internal_topics(self):
        """The internal topics must be compacted, and have the configured number of partitions."""
        admin = AdminClient({"bootstrap.servers": self.broker.bootstrap})
        found = admin.list_topics(timeout=30).topics
        for kind, partitions in INTERNAL_TOPICS.items():
            name = f"connect-{kind}"
            check(len(found[name].partitions) == partitions, f"{name} has {len(found[name].partitions)} partitions")
            (configs,) = admin.describe_configs([ConfigResource(ConfigResource.Type.TOPIC, name)]).values()
            policy = configs.result(30)["cleanup.policy"].value
            check(policy == "compact", f"the cleanup policy of {name} is {policy}")

    def share(self):
        """A second worker must take over part of the work."""
        second = self.start("second")
        second.wait_for_running(self.workers.values())

    def lose_the_first(self):
        """After the kill of the first worker, the second worker must run everything."""
        self.pipe.write_around(self.workers.pop("first").kill)
        second = self.workers["second"]
        second.wait_for_running([second])
        return self.pipe.check_arrival(second)

    def lose_the_broker(self):
        (worker,) = self.workers.values()
        return through_broker_kill(self.pipe, worker, self.broker)

    def lose_all(self):
        """A new worker must restore everything from the topics."""
        self.pipe.write_around(self.workers.pop("second").kill)
        third = self.start("third")
        third.wait_for_running([third])
        for name, connector in self.pipe.connectors().items():
            found = third.ask(f"/connectors/{name}/config")
            check(found == {"name": name, **connector}, f"the properties of {name} changed to {found}")
        return self.pipe.check_arrival(third)

    def delete(self):
        """Deletes the connectors, and stops the worker."""
        (worker,) = self.workers.values()
        for name in self.pipe.connectors():
            worker.ask(f"/connectors/{name}", "DELETE")
        wait_until(lambda: worker.ask("/connectors") == [], 30, "the worker lists no connectors")
        worker.stop()

    def kill(self):
        for worker in self.workers.values():
            worker.kill()


def distributed(suite, home, broker):
    cluster = Cluster(home, broker)
    try:
        if not suite.step("connect, distributed: copies a file", cluster.create):
            return
        suite.step("connect, distributed: the internal topics are compacted", cluster.check_internal_topics)
        suite.nightly_step("connect, distributed: a second worker takes over a part", cluster.share)
        suite.nightly_step(
            "connect, distributed: the second worker continues after kill -9 of the first", cluster.lose_the_first
        )
        suite.step("connect, distributed: continues after kill -9 of the broker", cluster.lose_the_broker)
        suite.nightly_step("connect, distributed: a new worker restores everything from the topics", cluster.lose_all)
        suite.step("connect, distributed: deletes connectors", cluster.delete)
    finally:
        cluster.kill()
