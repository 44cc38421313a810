"""Adds, removes and replaces the voters of a quorum, while a producer writes."""

import contextlib
import threading
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import Producer

from tests.harness import commands
from tests.harness.checks import check
from tests.harness.clusters import BROKER, SECONDS_MAX, Cluster, Node
from tests.harness.topics import Topic


@contextlib.contextmanager
def producing(topic: Topic) -> Iterator[None]:
    """Writes during the block. Each write must succeed, and the first replica must then have each record once."""
    producer = Producer({"bootstrap.servers": topic.cluster.bootstrap, "enable.idempotence": True, "log_level": 0})
    values, errors, has_ended = [], [], threading.Event()

    def write() -> None:
        while not has_ended.wait(0.05):
            values.append(str(len(values)))
            producer.produce(topic.name, values[-1], on_delivery=lambda error, _: errors.append(error))

    with ThreadPoolExecutor() as pool:
        writing = pool.submit(write)
        try:
            yield
        finally:
            has_ended.set()
        writing.result()
    check(producer.flush(SECONDS_MAX) == 0 and not any(errors), f"the producer failed: {set(map(str, errors))}")
    topic.wait_for(isr=set(topic.replicas))
    if topic.leader().id != topic.replicas[0]:
        topic.restore_preferred_leader()
    topic.check_values(values)


# The exit code, the standard output and the standard error of a tool.
Outcome = tuple[int, str, str]


def yeoul(*words: object) -> Outcome:
    """Runs a command with any exit code. Its result has the form of `KafkaTools.call`, so a test can use both tools."""
    done = commands.yeoul(*words, code=None, seconds=SECONDS_MAX)
    return done.returncode, done.stdout, done.stderr


def yeoul_quorum(words: Sequence[str]) -> Outcome:
    """Runs `yeoul metadata-quorum`."""
    return yeoul("metadata-quorum", *words)


def expect_exit(result: Outcome, code: int, text: str) -> None:
    """Checks the exit code, and that one of both outputs contains the text."""
    check(result[0] == code and text in result[1] + result[2], f"expected the exit code {code} and {text!r}: {result}")


def controller_address(node: Node) -> str:
    return f"{node.host}:{node.controller_port}"


def through(node: Node, role: str) -> list[str]:
    """The flags with which a tool connects to the listener of a role."""
    return (
        ["--bootstrap-server", node.bootstrap]
        if role == BROKER
        else ["--bootstrap-controller", controller_address(node)]
    )


def directory_id(node: Node) -> str:
    """The id of the node's log directory, in Base64."""
    return (node.data / "meta.properties").read_text().split("directory.id=")[1].split()[0]


def add(tool: Callable[[list[str]], Outcome], bootstrap: list[str], node: Node) -> None:
    """Makes a controller a voter."""
    expect_exit(
        tool([*bootstrap, "--command-config", str(node.write_properties()), "add-controller"]),
        0,
        f"Added controller {node.id}",
    )


def remove(tool: Callable[[list[str]], Outcome], bootstrap: list[str], node: Node, *flags: str) -> None:
    """Takes the vote from a controller."""
    expect_exit(
        tool(
            [
                *bootstrap,
                "remove-controller",
                "-i",
                str(node.id),
                f"--controller-directory-id={directory_id(node)}",
                *flags,
            ]
        ),
        0,
        "Removed",
    )


def make_dynamic(cluster: Cluster) -> None:
    """Raises kraft.version. The nodes keep their settings, which later controllers are not part of."""
    expect_exit(
        yeoul("features", "--bootstrap-server", cluster.bootstrap, "upgrade", "--feature", "kraft.version=1"),
        0,
        "upgraded",
    )
    for node in cluster.nodes:
        node.extra = node.properties()


def start_observer(
    cluster: Cluster, roles: str, kind: str | None = None, joins: bool = False, known_id: int = 1
) -> Node:
    """Starts a node that knows only the address of a single controller."""
    node = cluster.add(
        roles,
        kind,
        {
            "controller.quorum.voters": "",
            "controller.quorum.bootstrap.servers": controller_address(cluster[known_id]),
            "controller.quorum.auto.join.enable": str(joins).lower(),
        },
    )
    node.format_flags = ["--no-initial-controllers"]
    cluster.start(node.id)
    return node


def wait_for_voters(cluster: Cluster, *ids: int) -> None:
    """Waits until these nodes are the voters, and have all committed records."""

    def is_reached() -> bool | None:
        quorum = cluster.active_controller().quorum()
        return (
            quorum
            and sorted(voter["replica_id"] for voter in quorum["current_voters"]) == list(ids)
            and all(voter["log_end_offset"] == quorum["high_watermark"] for voter in quorum["current_voters"])
        )

    cluster.until(is_reached, f"the voters are {ids}")


def wait_for_line(node: Node, text: str, count: int = 1) -> None:
    """Waits until the log of a node contains the text so many times."""
    node.cluster.until(lambda: node.log.read_text().count(text) >= count, f"node {node.id} logs {text!r}")


def run_replacement(node: Node, *flags: str) -> None:
    """Starts a node with `--replace`, and waits until the replacement is complete."""
    completed = node.log.read_text().count(line := f"replacing node {node.id}: complete")
    node.spawn("--replace", *flags)
    wait_for_line(node, line, completed + 1)


def format_dynamic(node: Node) -> None:
    """Prepares a node that has never started for a dynamic quorum of all controllers."""
    controllers = node.cluster.controllers
    node.extra |= {
        "controller.quorum.voters": "",
        "controller.quorum.bootstrap.servers": ",".join(map(controller_address, controllers)),
    }
    if node in controllers:
        node.format_flags = [
            "--initial-controllers",
            ",".join(f"{it.id}@{controller_address(it)}:{it.id}{'A' * 21}" for it in controllers),
        ]
