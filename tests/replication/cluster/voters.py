"""Controllers join and leave, and new machines replace dead nodes, while a producer writes. docs/how-to/operate/controllers.md describes the steps."""

import contextlib
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import Producer

from tests.harness.broker import yeoul_binary
from tests.harness.checks import check
from tests.harness.clusters import BROKER, COMBINED, CONTROLLER, SECONDS_MAX
from tests.harness.kafka_tools import KafkaTools
from tests.harness.ports import reserve_ports
from tests.replication.cluster.topics import Topic, expect, retried

# The leader deletes old records of the metadata log, so new nodes need a snapshot.
PROPERTIES = {"metadata.log.max.record.bytes.between.snapshots": 1_000, "metadata.max.retention.bytes": 1}


@contextlib.contextmanager
def producing(topic):
    """Writes during the block. Each write must succeed, and the first replica must then have each record once."""
    producer = Producer({"bootstrap.servers": topic.cluster.bootstrap, "enable.idempotence": True, "log_level": 0})
    values, errors, has_ended = [], [], threading.Event()

    def write():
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


def yeoul(*words):
    done = subprocess.run(
        [yeoul_binary(), *words], stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=SECONDS_MAX
    )
    return done.returncode, done.stdout, done.stderr


def yeoul_quorum(words):
    return yeoul("metadata-quorum", *words)


def expect_exit(result, code, text):
    check(result[0] == code and text in result[1] + result[2], f"expected the exit code {code} and {text!r}: {result}")


def controller_address(node):
    return f"{node.host}:{node.controller_port}"


def through(node, role):
    return (
        ["--bootstrap-server", node.bootstrap]
        if role == BROKER
        else ["--bootstrap-controller", controller_address(node)]
    )


def directory_id(node):
    return (node.data / "meta.properties").read_text().split("directory.id=")[1].split()[0]


def add(tool, bootstrap, node):
    expect_exit(
        tool([*bootstrap, "--command-config", str(node.write_properties()), "add-controller"]),
        0,
        f"Added controller {node.id}",
    )


def remove(tool, bootstrap, node, *flags):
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


def make_dynamic(cluster):
    """Raises kraft.version. The nodes keep their settings, which later controllers are not part of."""
    expect_exit(
        yeoul("features", "--bootstrap-server", cluster.bootstrap, "upgrade", "--feature", "kraft.version=1"),
        0,
        "upgraded",
    )
    for node in cluster.nodes:
        node.extra = node.properties()


def start_observer(cluster, roles, kind=None, joins=False, known_id=1):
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


def wait_for_voters(cluster, *ids):
    """Waits until these nodes are the voters, and have all committed records."""

    def is_reached():
        quorum = cluster.active_controller().quorum()
        return (
            quorum
            and sorted(voter["replica_id"] for voter in quorum["current_voters"]) == list(ids)
            and all(voter["log_end_offset"] == quorum["high_watermark"] for voter in quorum["current_voters"])
        )

    cluster.until(is_reached, f"the voters are {ids}")


def wait_for_line(node, text, count=1):
    node.cluster.until(lambda: node.log.read_text().count(text) >= count, f"node {node.id} logs {text!r}")


def grow_and_shrink(cluster):
    """a single node grows to five voters and shrinks to another voter, with both tools and both kinds of bootstrap servers"""
    first, topic = cluster[1], Topic(cluster, "grown", [1])
    with KafkaTools() as tools, producing(topic):

        def kafka_quorum(words):
            return tools.call("org.apache.kafka.tools.MetadataQuorumCommand", words, "")

        make_dynamic(cluster)
        add(yeoul_quorum, through(first, BROKER), start_observer(cluster, COMBINED))
        add(yeoul_quorum, through(cluster[2], CONTROLLER), start_observer(cluster, COMBINED))
        topic.replicas = [2, 3, 1]
        cluster.reassign(topic.name, {0: topic.replicas})
        add(kafka_quorum, through(cluster[2], BROKER), start_observer(cluster, CONTROLLER))
        add(kafka_quorum, through(cluster[3], CONTROLLER), start_observer(cluster, CONTROLLER))
        wait_for_voters(cluster, 1, 2, 3, 4, 5)
        remove(kafka_quorum, through(first, CONTROLLER), first, "--unregister")
        remove(kafka_quorum, through(first, BROKER), cluster[2])
        wait_for_voters(cluster, 3, 4, 5)
        remove(yeoul_quorum, through(cluster[3], CONTROLLER), cluster[3])
        remove(yeoul_quorum, through(first, BROKER), cluster[4], "--unregister")
        wait_for_voters(cluster, 5)
        expect(first.ask("UnregisterController", 0, {"controller_id": 4}), "CONTROLLER_ID_NOT_REGISTERED")
    wait_for_line(first, "only an observer")
    cluster.kill()
    cluster.start(2, 3, 5).create_topic("without-node-1", [[2, 3]])


def unfit_voters(cluster):
    """the leader does not add a broker, a dead controller, or the endpoint of a voter"""
    first = cluster[1]

    def addition(node, host):
        listeners = [{"name": "CONTROLLER", "host": host, "port": first.controller_port}]
        observer = cluster.until(lambda: observer_state(node), f"node {node.id} is an observer")
        return first.ask(
            "AddRaftVoter",
            0,
            {
                "cluster_id": None,
                "timeout_ms": 2_000,
                "voter_id": node.id,
                "voter_directory_id": observer["replica_directory_id"],
                "listeners": listeners,
            },
        )

    def observer_state(node):
        return next((state for state in first.quorum()["observers"] if state["replica_id"] == node.id), None)

    def silence_ms(node):
        return (
            first.quorum()["current_voters"][0]["last_fetch_timestamp"] - observer_state(node)["last_fetch_timestamp"]
        )

    make_dynamic(cluster)
    broker, controller = start_observer(cluster, BROKER), start_observer(cluster, CONTROLLER)
    expect(addition(broker, "localhost"), "INVALID_REQUEST")
    expect(retried(cluster, lambda: addition(controller, first.host), {"REQUEST_TIMED_OUT"}), "INVALID_REQUEST")
    controller.kill()
    cluster.until(lambda: silence_ms(controller) > 2_500, "the fetch timeout of the dead controller has passed")
    expect(addition(controller, "localhost"), "REQUEST_TIMED_OUT")
    wait_for_voters(cluster, 1)
    Topic(cluster, "after-refusals", [1, 2]).write("record")


def kafka_joins_and_leaves(cluster):
    """an Apache Kafka controller joins, takes over, accepts a Yeoul controller that joins by itself, and leaves"""
    first = cluster[1]
    with producing(Topic(cluster, "mixed-voters", [1])):
        make_dynamic(cluster)
        kafka = start_observer(cluster, CONTROLLER, "apache-kafka")
        add(yeoul_quorum, through(first, BROKER), kafka)
        remove(yeoul_quorum, through(first, BROKER), first)
        wait_for_voters(cluster, 2)
        third = start_observer(cluster, CONTROLLER, "yeoul", joins=True)
        wait_for_voters(cluster, 2, 3)
        add(yeoul_quorum, through(first, BROKER), first)
        third.extra["controller.quorum.auto.join.enable"] = "false"
        replace(third)
        remove(yeoul_quorum, through(kafka, CONTROLLER), kafka)
        wait_for_voters(cluster, 1, 3)
        kafka.stop()
        kafka.extra["controller.quorum.auto.join.enable"] = "true"
        cluster.start()
        wait_for_voters(cluster, 1, 2, 3)


def run_replacement(node, *flags):
    completed = node.log.read_text().count(line := f"replacing node {node.id}: complete")
    node.spawn("--replace", *flags)
    wait_for_line(node, line, completed + 1)


def replace(node):
    node.kill()
    node.replace_disk()
    run_replacement(node)


def expect_refusal(node, reason, *flags):
    """Tries a replacement in another directory, which must stay without metadata."""
    other = node.home / "refused"
    expect_exit(
        yeoul("server", node.write_properties(), "--replace", "--override", f"log.dirs={other}", *flags), 1, reason
    )
    check(not list(other.glob("*meta*")), f"the refused replacement has left {list(other.glob('*'))}")


def replace_active_controller(cluster, name):
    """Replaces the active controller, repeats the command, and proves that the new node votes."""
    node = cluster.active_controller()
    others = [other for other in cluster.controllers if other != node]
    with producing(Topic(cluster, name, [node.id, *(other.id for other in others)])):
        replace(node)
        node.kill()
        run_replacement(node)
        others[0].kill()
        cluster.create_topic(f"{name}-afterwards", [[node.id, others[1].id]])
        cluster.start()


def static_voter(cluster):
    """--replace replaces the active controller of a static quorum"""
    replace_active_controller(cluster, "static")


def dynamic_voter(cluster):
    """--replace replaces the active controller of a dynamic quorum"""
    make_dynamic(cluster)
    replace_active_controller(cluster, "dynamic")


def refusals(cluster):
    """--replace refuses a running node and an unknown node, and loses a single replica only with --accept-data-loss"""
    node = cluster[1]
    expect_refusal(node, "is still running")
    expect_refusal(node, "has no node", "--override", "node.id=9")
    single = Topic(cluster, "single", [node.id])
    with producing(Topic(cluster, "replicated", [1, 2])):
        node.kill()
        expect_refusal(node, "single-0")
        node.replace_disk()
        run_replacement(node, "--accept-data-loss")
    single.delete()


def separate_controller(cluster):
    """--replace gives a controller of a dynamic quorum another address"""
    node = cluster.active_controller()
    with producing(Topic(cluster, "separate", [2, 1])):
        node.port, node.controller_port = reserve_ports(2)
        replace(node)
        cluster.active_controller().kill()
        cluster.create_topic("separate-afterwards")


def format_dynamic(node):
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
