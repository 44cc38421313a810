"""The nodes of a metadata quorum: Apache Kafka, and the program `quorum_node` of the crate `quorum`."""

import re
import select
import subprocess
from collections import namedtuple

from tests.harness import wire
from tests.harness.broker import Broker, built_example
from tests.harness.checks import wait_until
from tests.harness.logs import spawn_logged
from tests.harness.replica_logs import batches_in

# Beside other suites, Apache Kafka can need more than 90 s to start and to copy the log in parts of 300 bytes.
SECONDS_MAX = 300
METADATA_LOG = {"topics": [{"topic_name": "__cluster_metadata", "partitions": [{"partition_index": 0}]}]}
CLIENT_METRICS = 16

Status = namedtuple("Status", "epoch leader_id is_active high_watermark log_end_offset kraft_version")


class Node(Broker):
    """A node that is only a controller, unless the properties say otherwise."""

    def __init__(self, home, node_id, port, properties):
        super().__init__(f"{home}/{node_id}", self.KIND, properties)
        self.id, self.controller_port = node_id, port
        self.metadata = self.data / "__cluster_metadata-0"

    def properties(self):
        """The timeouts tolerate a busy machine. The small sizes split snapshots into parts, and cut batches in responses."""
        return {
            "process.roles": "controller",
            "node.id": self.id,
            "listeners": f"CONTROLLER://127.0.0.1:{self.controller_port}",
            "controller.listener.names": "CONTROLLER",
            "log.dirs": self.data,
            "controller.quorum.fetch.timeout.ms": 4000,
            "controller.quorum.fetch.max.bytes": 300,
            "controller.quorum.fetch.snapshot.max.bytes": 200,
            "metadata.log.max.record.bytes.between.snapshots": 1,
            **self.extra,
        }

    def last_words(self):
        """The last lines of the log, without the frequent lines about snapshots and registrations."""
        lines = self.log.read_text(errors="replace").splitlines()
        return "\n".join(
            [line[:300] for line in lines if not re.search("(?i)wrote a metadata snapshot|registration", line)][-30:]
        )

    def ask(self, api, version, fields):
        """Sends a request to the controller listener."""
        connection = wire.Connection(self.controller_port)
        try:
            return connection.ask(api, version, fields)
        finally:
            connection.close()

    def described(self):
        """The response to DescribeQuorum if this node leads and has committed a record, or else None."""
        assert self.process.poll() is None, f"node {self.id} has exited"
        try:
            partition = self.ask("DescribeQuorum", 2, METADATA_LOG)["topics"][0]["partitions"][0]
        except OSError, wire.Closed:
            return None
        return partition if partition["error_code"] == 0 and partition["high_watermark"] > 0 else None

    def snapshots(self):
        """The paths of the snapshots by end offset."""
        return {int(path.name[:20]): path for path in self.metadata.glob("*.checkpoint")}

    def batches(self):
        """The batches in the segments by base offset."""
        return batches_in(self.metadata)


class Kafka(Node):
    """A node of Apache Kafka."""

    KIND = "apache-kafka"

    def start(self):
        """Starts the node without waiting for it."""
        self.format()
        self.spawn()

    def change(self, name):
        """Adds a client metrics subscription. Returns whether the node has acknowledged it."""
        configs = [{"name": "interval.ms", "config_operation": 0, "value": "60000"}]
        resources = [{"resource_type": CLIENT_METRICS, "resource_name": name, "configs": configs}]
        return self.ask("IncrementalAlterConfigs", 1, {"resources": resources})["responses"][0]["error_code"] == 0


class Yeoul(Node):
    """A node of Yeoul. crates/broker/quorum/examples/quorum_node/main.rs lists its commands."""

    KIND = "yeoul"

    def start(self, *flags):
        """Starts the node, and waits until it has loaded its log."""
        self.format()
        command = [built_example("quorum_node"), self.write_properties(), *flags]
        self.process = spawn_logged(command, self.log, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.status()

    def stop(self):
        """Stops the node normally."""
        self.process.stdin.close()
        assert self.ended("the end of its input") == 0, f"node {self.id} did not stop normally"

    def command(self, line):
        """Returns the answer to a command."""
        print(line, file=self.process.stdin, flush=True)
        answer = select.select([self.process.stdout], [], [], SECONDS_MAX)[0] and self.process.stdout.readline()
        assert answer, f"node {self.id} does not answer `{line}`"
        return answer.strip()

    def status(self):
        """The state of the node."""
        return Status(*map(int, self.command("status").split()))

    def change(self, name):
        """Adds a client metrics subscription. Returns whether the node has acknowledged it."""
        return self.command(f"change {name}").isdigit()


def until(condition, sentence):
    """Waits for the first true value of condition()."""
    return wait_until(condition, SECONDS_MAX, sentence, pause=0.05)


def run_tool(tools, name, words):
    """The output of a tool of Apache Kafka, which must succeed."""
    code, out, error = tools.call(f"org.apache.kafka.tools.{name}", words, "")
    assert code == 0, f"{name} {words} exited with {code}: {out}{error}"
    return out


def check_metadata(yeoul, kafka, names, repeat_change=lambda: None):
    """Compares the image of Yeoul with the newest snapshot, which Apache Kafka writes from its own image after a change.

    Apache Kafka skips a snapshot while it starts or writes another snapshot. An idle Yeoul leader must then repeat its last change.
    """

    def is_equal():
        repeat_change()
        image, snapshots = yeoul.command("image"), kafka.snapshots()
        is_complete = all(f'"{name}"' in image for name in names)
        return is_complete and snapshots and image == yeoul.command(f"snapshot {snapshots[max(snapshots)]}")

    until(is_equal, f"nodes {yeoul.id} and {kafka.id} have the same metadata, with all acknowledged changes")


def check_logs(nodes, end_offset):
    """Compares the logs byte by byte, from the highest start offset up to a committed offset."""
    logs = [node.batches() for node in nodes]
    offsets = range(max(map(min, logs)), end_offset)
    first, *others = [{offset: batch for offset, batch in log.items() if offset in offsets} for log in logs]
    assert first, f"the logs have no batch in {offsets}"
    for other in others:
        assert other == first, f"the logs differ in {offsets}"
    return f"{len(first)} batches"
