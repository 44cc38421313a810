"""Controllers join and leave, and new machines replace dead nodes, while a producer writes. docs/how-to/operate/cluster.md and repair.md have the steps."""

import pytest

from tests.harness.clusters import BROKER, COMBINED, CONTROLLER
from tests.harness.kafka_tools import KafkaTools
from tests.harness.ports import reserve_ports
from tests.harness.topics import Topic, expect, retried
from tests.harness.voters import (
    add,
    expect_exit,
    format_dynamic,
    make_dynamic,
    producing,
    remove,
    run_replacement,
    start_observer,
    through,
    wait_for_line,
    wait_for_voters,
    yeoul,
    yeoul_quorum,
)
from tests.replication.cluster.layouts import YEOUL, Layout, runs_on

# The leader deletes old records of the metadata log, so new nodes need a snapshot.
PROPERTIES = {"metadata.log.max.record.bytes.between.snapshots": 1_000, "metadata.max.retention.bytes": 1}

GROWTH = Layout("voters, growth", [COMBINED], PROPERTIES, YEOUL)
UNFIT = Layout("voters, unfit", [COMBINED], kinds=YEOUL)
MIXED = GROWTH.at_night("voters, mixed")
REPLACED = Layout("voters, replaced", [COMBINED] * 3, PROPERTIES, YEOUL)
SEPARATE_ROLES = Layout(
    "voters, separate roles", [BROKER] * 2 + [CONTROLLER] * 3, kinds=YEOUL, configure=format_dynamic
)


def replace(node):
    node.kill()
    replace_dead(node)


def replace_dead(node, *flags):
    node.replace_disk()
    run_replacement(node, *flags)


def expect_refusal(node, reason, *flags):
    """Tries a replacement in another directory, which must stay without metadata."""
    other = node.home / "refused"
    expect_exit(
        yeoul("server", node.write_properties(), "--replace", "--override", f"log.dirs={other}", *flags), 1, reason
    )
    assert not list(other.glob("*meta*")), f"the refused replacement has left {list(other.glob('*'))}"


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


@runs_on(GROWTH)
def test_a_single_node_grows_to_five_voters_and_shrinks_to_another_voter(cluster):
    """A single node grows to five voters and shrinks to another voter, with both tools and both kinds of bootstrap servers."""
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


@runs_on(UNFIT)
def test_the_leader_does_not_add_a_broker_a_dead_controller_or_the_endpoint_of_a_voter(cluster):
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


@runs_on(MIXED)
def test_an_apache_kafka_controller_joins_takes_over_and_leaves(cluster):
    """An Apache Kafka controller joins, takes over, accepts a Yeoul controller that joins by itself, and leaves."""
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
        third.kill()
        # Apache Kafka can still answer a waiting fetch of the dead node, which then seems to run.
        wait_for_line(kafka, f"Connection to node {third.id} ")
        replace_dead(third)
        remove(yeoul_quorum, through(kafka, CONTROLLER), kafka)
        wait_for_voters(cluster, 1, 3)

        kafka.stop()
        kafka.extra["controller.quorum.auto.join.enable"] = "true"
        cluster.start()
        wait_for_voters(cluster, 1, 2, 3)


@runs_on(REPLACED)
def test_replace_replaces_the_active_controller_of_a_static_quorum(cluster):
    replace_active_controller(cluster, "static")


@runs_on(REPLACED)
@pytest.mark.usefixtures("ends_cluster")
def test_replace_replaces_the_active_controller_of_a_dynamic_quorum(cluster):
    make_dynamic(cluster)
    replace_active_controller(cluster, "dynamic")


@runs_on(SEPARATE_ROLES)
def test_replace_refuses_a_running_node_an_unknown_node_and_the_loss_of_a_single_replica(cluster):
    """--replace refuses a running node and an unknown node, and loses a single replica only with --accept-data-loss."""
    node = cluster[1]
    expect_refusal(node, "is still running")
    expect_refusal(node, "has no node", "--override", "node.id=9")
    single = Topic(cluster, "single", [node.id])

    with producing(Topic(cluster, "replicated", [1, 2])):
        node.kill()
        expect_refusal(node, "single-0")
        replace_dead(node, "--accept-data-loss")
    single.delete()


@runs_on(SEPARATE_ROLES)
@pytest.mark.usefixtures("ends_cluster")
def test_replace_gives_a_controller_of_a_dynamic_quorum_another_address(cluster):
    node = cluster.active_controller()
    with producing(Topic(cluster, "separate", [2, 1])):
        node.port, node.controller_port = reserve_ports(2)
        replace(node)
        cluster.active_controller().kill()
        cluster.create_topic("separate-afterwards")
