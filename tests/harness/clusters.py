"""Starts a cluster from ordinary configuration files. Each node is Yeoul or Apache Kafka, with any roles.

    with Cluster(home) as cluster:                # three combined nodes with the ids 1, 2 and 3
        cluster.create_topic("orders", partitions=3)
        cluster[2].kill()
        cluster.start(2)
        cluster.wait_until_in_sync()

`Cluster(home, [CONTROLLER, BROKER, BROKER], ["apache-kafka", "yeoul", "yeoul"])` has other roles and kinds.
`Cluster(home, WITH_WITNESS)` has two brokers and a witness, which is in `controllers` but not in `brokers`.
"""

import contextlib
import os
import shutil
import signal
import subprocess
from collections import namedtuple
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any, Self, TypeVar

from tests.harness import wire
from tests.harness.broker import START_SECONDS_MAX, STOP_SECONDS_MAX, TEST_JVM, Broker, default_kind
from tests.harness.checks import Failure, check, wait_until
from tests.harness.codec import Fields
from tests.harness.schema import errors

BROKER, CONTROLLER, COMBINED, WITNESS = "broker", "controller", "broker,controller", "witness"
WITH_WITNESS = (COMBINED, COMBINED, WITNESS)
SECONDS_MAX = 90
METADATA_LOG = {"topics": [{"topic_name": "__cluster_metadata", "partitions": [{"partition_index": 0}]}]}

# `replicas` is a list, `isr` and `elr` are sets of node ids.
Partition = namedtuple("Partition", "leader epoch replicas isr elr")
# By topic and index.
Partitions = dict[tuple[str, int], Partition]
T = TypeVar("T")


def error_of(fields: Fields) -> str:
    """The name of the error code in a part of a response."""
    return errors()[fields["error_code"]] if fields["error_code"] else "NONE"


class Node(Broker):
    """A node of a cluster. Changes of `kind`, `extra`, `program` and `wrapper` apply at its next start."""

    def __init__(self, cluster: "Cluster", node_id: int, roles: str, kind: str) -> None:
        super().__init__(f"{cluster.home}/{node_id}", kind, jvm=cluster.jvm)
        self.cluster = cluster
        self.id = node_id
        self.roles = roles
        self.listen_on("127.0.0.1")
        self.is_paused = False
        # The path of another build of Yeoul.
        self.program = None
        # Words before the server's command line. They must replace their process with the server.
        self.wrapper = []

    def listen_on(self, host: str) -> None:
        """Sets the address of both listeners."""
        self.host = host
        self.bootstrap = f"{host}:{self.port}"

    def properties(self) -> dict[str, Any]:
        """Kafka's defaults, except for replication and smaller internal topics."""
        listeners = {
            BROKER: f"PLAINTEXT://{self.bootstrap}",
            CONTROLLER: f"CONTROLLER://{self.host}:{self.controller_port}",
        }
        replicas = min(3, len(self.cluster.brokers))
        in_sync_min = min(2, replicas) if self.cluster.witness else max(1, replicas - 1)
        return {
            "process.roles": self.roles,
            "node.id": self.id,
            "controller.quorum.voters": ",".join(
                f"{node.id}@{node.host}:{node.controller_port}" for node in self.cluster.controllers
            ),
            "listeners": ",".join(listeners[role] for role in self.roles.replace(WITNESS, COMBINED).split(",")),
            "controller.listener.names": "CONTROLLER",
            "log.dirs": self.data,
            "default.replication.factor": replicas,
            "min.insync.replicas": in_sync_min,
            "offsets.topic.replication.factor": replicas,
            "offsets.topic.num.partitions": 5,
            "transaction.state.log.replication.factor": replicas,
            "transaction.state.log.min.isr": in_sync_min,
            "transaction.state.log.num.partitions": 5,
            "share.coordinator.state.topic.replication.factor": replicas,
            "share.coordinator.state.topic.min.isr": in_sync_min,
            "share.coordinator.state.topic.num.partitions": 5,
            "group.initial.rebalance.delay.ms": 0,
            **self.cluster.properties,
            **self.extra,
        }

    def commands(self) -> tuple[list[str], list[str]]:
        storage, server = ([self.program, "storage"], [self.program, "server"]) if self.program else super().commands()
        return storage, [*self.wrapper, *server]

    def pause(self) -> None:
        """Sends SIGSTOP and waits for its effect, because threads on a busy machine can continue for a moment.

        Yeoul fences a paused broker after about 2 s, unless the cluster sets `broker.session.timeout.ms`.
        """
        self.process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
        self.is_paused = True

    def resume(self) -> None:
        """Sends SIGCONT."""
        self.process.send_signal(signal.SIGCONT)
        self.is_paused = False

    def kill(self) -> None:
        super().kill()
        self.is_paused = False

    def replace_disk(self) -> None:
        """Deletes the log directory of a node that is down. The next start formats a new directory."""
        shutil.rmtree(self.data)

    def is_running(self) -> bool:
        """Whether the node was started and is not paused. Fails if it has exited by itself."""
        if self.process and self.process.poll() is not None:
            raise Failure(f"node {self.id} ({self.kind}) exited with {self.process.returncode}: {self.last_words()}")
        return bool(self.process) and not self.is_paused

    def connect(self, role: str = BROKER, seconds: float = SECONDS_MAX) -> wire.Connection:
        """Opens a connection to the listener of a role."""
        return wire.Connection(self.port if role == BROKER else self.controller_port, self.host, seconds)

    def ask(self, api: str, version: int, fields: Fields, role: str = BROKER, seconds: float = SECONDS_MAX) -> Fields:
        """Sends a request on a new connection, and returns its response."""
        with contextlib.closing(self.connect(role, seconds)) as connection:
            return connection.ask(api, version, fields)

    def probe(self, api: str, version: int, fields: Fields, role: str = BROKER) -> Fields | None:
        """Like `ask`, but returns None if the node does not respond soon."""
        try:
            return self.ask(api, version, fields, role, wire.ANSWER_SECONDS) if self.is_running() else None
        except OSError, wire.Closed:
            return None

    def answers(self) -> Any:
        """Whether a broker lists itself, or a controller responds. A witness serves its inter-broker listener once it is unfenced."""
        if self.roles == WITNESS:
            return self.probe("ApiVersions", 0, {})
        if BROKER in self.roles:
            return self.id in self.broker_ids()
        return self.probe("ApiVersions", 0, {}, CONTROLLER)

    def broker_ids(self) -> set[int]:
        """The unfenced brokers in the metadata of this broker."""
        metadata = self.probe("Metadata", 12, {"topics": []}) or {"brokers": []}
        return {broker["node_id"] for broker in metadata["brokers"]}

    def partitions(self, *topics: str) -> Partitions | None:
        """{(topic, index): Partition} in the metadata of this broker, by default for all topics. None if the broker does not respond."""
        response = self.probe("DescribeTopicPartitions", 0, {"topics": [{"name": topic} for topic in topics]})
        if response is None:
            return None
        return {
            (topic["name"], row["partition_index"]): Partition(
                row["leader_id"],
                row["leader_epoch"],
                row["replica_nodes"],
                set(row["isr_nodes"]),
                set(row["eligible_leader_replicas"] or []),
            )
            for topic in response["topics"]
            for row in topic["partitions"]
        }

    def quorum(self) -> Fields | None:
        """The response to DescribeQuorum if this controller leads, or else None."""
        response = self.probe("DescribeQuorum", 2, METADATA_LOG, CONTROLLER)
        rows = [row for topic in response["topics"] for row in topic["partitions"]] if response else []
        return next((row for row in rows if row["error_code"] == 0 and row["leader_id"] == self.id), None)


class Cluster:
    """Nodes with the ids 1 to N, in `home/ID`. As a context it starts and kills them, and prints their logs after an exception."""

    node_class = Node

    def __init__(
        self,
        home: Path | str,
        roles: Sequence[str] = (COMBINED,) * 3,
        kinds: Sequence[str] | None = None,
        properties: dict[str, Any] | None = None,
        jvm: Sequence[str] = TEST_JVM,
    ) -> None:
        self.home = home
        self.properties = properties or {}
        self.jvm = jvm

        kinds = kinds or [default_kind()] * len(roles)
        self.nodes = [
            self.node_class(self, node_id, *pair) for node_id, pair in enumerate(zip(roles, kinds, strict=True), 1)
        ]
        self.brokers = [node for node in self.nodes if BROKER in node.roles]
        self.controllers = [node for node in self.nodes if node.roles != BROKER]

    def __getitem__(self, node_id: int) -> Node:
        check(1 <= node_id <= len(self.nodes), f"the cluster has no node {node_id}")
        return self.nodes[node_id - 1]

    @property
    def bootstrap(self) -> str:
        """The value of `bootstrap.servers`."""
        return ",".join(node.bootstrap for node in self.brokers)

    @property
    def witness(self) -> Node | None:
        """The first node with that role, or None."""
        return next((node for node in self.nodes if node.roles == WITNESS), None)

    def running_brokers(self) -> list[Node]:
        """The brokers that are neither down nor paused. Fails if any node has exited by itself."""
        return [node for node in self.nodes if node.is_running() and node in self.brokers]

    def start(self, *node_ids: int) -> Self:
        """Starts nodes, by default all that are down. Waits until all running brokers list each other."""
        nodes = [self[node_id] for node_id in node_ids] or [node for node in self.nodes if not node.process]
        for node in nodes:
            node.format()
        for node in nodes:
            node.spawn()
        self.until(
            lambda: self.brokers_are_listed() and all(node.answers() for node in nodes),
            "the nodes have started",
            START_SECONDS_MAX,
        )
        return self

    def replace(self, node_id: int, kind: str) -> Self:
        """Stops a node cleanly if it runs, and starts another kind on its directory. Waits until the brokers list each other."""
        node = self[node_id]
        if node.process:
            node.stop()
        node.kind = kind
        return self.start(node_id)

    def add(self, roles: str = BROKER, kind: str | None = None, extra: dict[str, Any] | None = None) -> Node:
        """Adds a node with the next id and the settings `extra`, and returns it. The node is down until `start(node.id)`."""
        node = self.node_class(self, len(self.nodes) + 1, roles, kind or self.nodes[-1].kind)
        node.format_flags = self.nodes[-1].format_flags
        node.extra = extra or {}

        self.nodes.append(node)
        for role, nodes in ((BROKER, self.brokers), (CONTROLLER, self.controllers)):
            if role in roles.replace(WITNESS, CONTROLLER):
                nodes.append(node)
        return node

    def brokers_are_listed(self) -> bool:
        """Whether each running broker has all running brokers in its metadata."""
        brokers = self.running_brokers()
        return all(node.broker_ids() >= {other.id for other in brokers} for node in brokers)

    def stop(self) -> None:
        """Stops the nodes that are only brokers, because they need the controllers to stop. Then stops the other nodes together."""
        for node in self.nodes:
            if node.process and node.roles == BROKER:
                node.stop()
        # Apache Kafka keeps waiting for its controlled shutdown if the Yeoul voters have already stopped.
        kafka_nodes = [node for node in self.nodes if node.process and node.is_apache_kafka()]
        if len(kafka_nodes) == 1:
            kafka_nodes[0].stop()
        for node in self.signal_all(signal.SIGTERM):
            if node.is_apache_kafka() and self.outlives_quorum(node):
                print(
                    f"-- node {node.id} ({node.kind}) is killed, because its controlled shutdown waits for stopped controllers",
                    flush=True,
                )
                node.kill()
            else:
                node.check_clean_exit()

    def outlives_quorum(self, node: Node) -> bool:
        """Waits for a stopping node. Whether it still runs, although most controllers have exited."""
        with contextlib.suppress(subprocess.TimeoutExpired):
            node.process.wait(STOP_SECONDS_MAX)
        running = [other for other in self.controllers if other.process and other.process.poll() is None]
        return node in running and 2 * len(running) <= len(self.controllers)

    def kill(self) -> None:
        """Kills all nodes at the same moment."""
        for node in self.signal_all(signal.SIGKILL):
            node.kill()

    def signal_all(self, number: int) -> list[Node]:
        """Sends a signal to the nodes that are not down, and returns them."""
        nodes = [node for node in self.nodes if node.process]
        for node in nodes:
            node.process.send_signal(number)
        return nodes

    def until(self, condition: Callable[[], T | None], sentence: str, seconds: float = SECONDS_MAX) -> T:
        """Waits for the first true value of condition(). Fails at once if a node exits by itself."""

        def checked() -> T | None:
            self.running_brokers()
            return condition()

        return wait_until(checked, seconds, sentence, pause=0.1)

    def active_controller(self) -> Node:
        """Waits until a controller leads the quorum, and returns it."""
        return self.until(
            lambda: next((node for node in self.controllers if node.quorum()), None), "a controller leads"
        )

    def wait_for_metadata(self, condition: Callable[[Partitions], object], sentence: str, *topics: str) -> Partitions:
        """Waits until all running brokers describe the same partitions and condition(partitions) is true. Returns the partitions."""
        views = {}

        def is_reached() -> object:
            views.update({node.id: node.partitions(*topics) for node in self.running_brokers()})
            first, *others = views.values()
            return first is not None and all(other == first for other in others) and condition(first)

        try:
            self.until(is_reached, sentence)
        except AssertionError as failure:
            raise Failure(f"{failure}; the brokers describe {views}") from None
        return next(iter(views.values()))

    def partition(self, topic: str, index: int = 0, **expected: Any) -> Partition:
        """Waits until a partition has the expected fields, for example `leader=2, isr={2, 3}`, and returns it."""

        def matches(partitions: Partitions) -> object:
            found = partitions.get((topic, index))
            return found and found == found._replace(**expected)

        return self.wait_for_metadata(matches, f"{topic}-{index} exists with {expected}", topic)[topic, index]

    def wait_until_in_sync(self) -> Partitions:
        """Waits until every partition has a leader and all its replicas are in the ISR. Returns the partitions."""

        def is_in_sync(partitions: Partitions) -> bool:
            return all(found.leader in found.isr and found.isr == set(found.replicas) for found in partitions.values())

        return self.wait_for_metadata(is_in_sync, "all replicas are in sync")

    def wait_for_preferred_leaders(self) -> None:
        """Waits until all replicas are in sync and the first replica of each partition leads."""
        self.wait_until_in_sync()
        self.wait_for_metadata(
            lambda partitions: all(found.leader == found.replicas[0] for found in partitions.values()),
            "preferred leaders",
        )

    def create_topic(
        self,
        name: str,
        assignment: Iterable[Sequence[int]] = (),
        configs: Mapping[str, object] | None = None,
        partitions: int = -1,
        replicas: int = -1,
    ) -> None:
        """Creates a topic, and waits until all running brokers know it. `assignment` has a list of node ids for each partition."""
        topic = {
            "name": name,
            "num_partitions": partitions,
            "replication_factor": replicas,
            "assignments": [{"partition_index": index, "broker_ids": ids} for index, ids in enumerate(assignment)],
            "configs": [{"name": key, "value": str(value)} for key, value in (configs or {}).items()],
        }
        (result,) = self.running_brokers()[0].ask("CreateTopics", 7, {"topics": [topic]})["topics"]
        check(
            result["error_code"] == 0,
            f"CreateTopics of {name} failed with {error_of(result)}: {result['error_message']}",
        )
        self.partition(name)

    def reassign(self, topic: str, targets: Mapping[int, Sequence[int] | None], **fields: Any) -> dict[int, str]:
        """Starts reassignments. `targets` is {index: node ids}, with None to cancel. Returns {index: name of the error}."""
        partitions = [{"partition_index": index, "replicas": ids} for index, ids in targets.items()]
        version = 0 if any(node.kind.startswith("apache-kafka-3") for node in self.nodes) else 1
        request = {"topics": [{"name": topic, "partitions": partitions}], **fields}
        response = self.running_brokers()[0].ask("AlterPartitionReassignments", version, request)
        check(response["error_code"] == 0, f"AlterPartitionReassignments of {topic} failed with {error_of(response)}")
        return {row["partition_index"]: error_of(row) for row in response["responses"][0]["partitions"]}

    def reassignments(self) -> dict[tuple[str, int], tuple[list[int], list[int], list[int]]]:
        """{(topic, index): (replicas, adding, removing)} of the reassignments in progress."""
        response = self.running_brokers()[0].ask("ListPartitionReassignments", 0, {"topics": None})
        check(response["error_code"] == 0, f"ListPartitionReassignments failed with {error_of(response)}")
        return {
            (topic["name"], row["partition_index"]): (row["replicas"], row["adding_replicas"], row["removing_replicas"])
            for topic in response["topics"]
            for row in topic["partitions"]
        }

    def last_words(self) -> str:
        """The last lines of the log of each node."""
        return "\n".join(
            f"-- node {node.id} ({node.kind}, {node.roles}):\n{node.last_words()}"
            for node in self.nodes
            if node.log.exists()
        )

    def __enter__(self) -> Self:
        with contextlib.ExitStack() as on_failure:
            on_failure.push(self)
            self.start()
            on_failure.pop_all()
        return self

    def __exit__(self, failure: type[BaseException] | None, *_: object) -> None:
        self.kill()
        if failure:
            print(self.last_words(), flush=True)
