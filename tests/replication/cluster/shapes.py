"""The defaults and the procedures of docs/how-to/operate/two-brokers.md. A producer writes during each procedure."""

import re

import pytest

from tests.harness.clusters import BROKER, COMBINED, WITH_WITNESS, WITNESS
from tests.harness.topics import Topic
from tests.harness.voters import (
    add,
    controller_address,
    directory_id,
    expect_exit,
    format_dynamic,
    producing,
    wait_for_voters,
    yeoul,
    yeoul_quorum,
)
from tests.replication.cluster import voters
from tests.replication.cluster.layouts import YEOUL, Layout, runs_on

INTERNAL = ["__consumer_offsets", "__transaction_state", "__share_group_state"]
# The type of a coordinator is the index of its key.
COORDINATOR_KEYS = ["group", "transaction", "group:AAAAAAAAAAAAAAAAAAAAAg:0"]


def use_defaults(node):
    complete = node.properties
    node.properties = lambda: {
        key: value for key, value in complete().items() if not key.endswith((".factor", ".min.isr", ".insync.replicas"))
    }


DEFAULTS = Layout("shapes, defaults", WITH_WITNESS, kinds=YEOUL, configure=use_defaults)
GROWTH = Layout("shapes, growth", [COMBINED], kinds=YEOUL, is_nightly=True)
STATIC = DEFAULTS.at_night("shapes, static")
DYNAMIC = DEFAULTS.at_night("shapes, dynamic", configure=format_dynamic)
DEMOTION = DEFAULTS.at_night("shapes, demotion", roles=[COMBINED] * 3)


def join_automatically(node):
    use_defaults(node)
    node.format_flags = ["--no-initial-controllers"]
    node.extra |= {
        "controller.quorum.voters": "",
        "controller.quorum.auto.join.enable": "true",
        "controller.quorum.bootstrap.servers": ",".join(map(controller_address, node.cluster.controllers)),
    }


def run(cluster, line, text="", code=0):
    expect_exit(yeoul(*line.replace("$BROKERS", cluster.bootstrap).split()), code, text)


def wait_until_healthy(cluster):
    run(cluster, "status --bootstrap-server $BROKERS --wait --timeout-seconds 70")


def create_internal_topics(cluster):
    def exist():
        for key_type, key in enumerate(COORDINATOR_KEYS):
            cluster[1].ask("FindCoordinator", 6, {"key_type": key_type, "coordinator_keys": [key]})
        return {topic for topic, _ in cluster[1].partitions() or ()} >= set(INTERNAL)

    cluster.until(exist, "the internal topics exist")


def check_replicas(cluster, count):
    """All topics have this number of replicas, and a minimum of 2."""
    partitions = cluster.wait_for_metadata(
        lambda found: {len(it.replicas) for it in found.values()} == {count}, f"{count} replicas everywhere"
    )
    resources = [
        {"resource_type": 2, "resource_name": topic, "configuration_keys": ["min.insync.replicas"]}
        for topic, index in partitions
        if index == 0
    ]
    results = cluster[1].ask("DescribeConfigs", 4, {"resources": resources})["results"]
    assert {result["configs"][0]["value"] for result in results} == {"2"}


def add_replicas(topic, count):
    cluster = topic.cluster
    run(
        cluster,
        f"rebalance --bootstrap-server $BROKERS --min-replicas {count} --execute --sample-seconds 0 --state-dir {cluster.home}",
        "Done",
    )
    check_replicas(cluster, count)
    topic.replicas = topic.wait_for().replicas


def write_without(node, name):
    """Kills a broker. Returns a topic with a record that this broker lacks."""
    wait_until_healthy(node.cluster)
    topic = Topic(node.cluster, name, [node.id, *(other.id for other in node.cluster.brokers if other != node)])
    node.kill()
    node.cluster.until(
        lambda: topic.produce(topic.leader(), "second copy")["error_code"] == 0, "the topic accepts a record"
    )
    return topic


def check_failover(cluster, name):
    write_without(cluster[1], name)
    cluster.start()
    wait_until_healthy(cluster)


def failed_start(node):
    """Starts a node that must exit, and returns its output."""
    node.format()
    code, out, error = yeoul("server", node.write_properties())
    assert code == 1, f"node {node.id} exited with {code}: {out}{error}"
    return out + error


def refusal(node):
    """The command in the error of a failed start."""
    error = failed_start(node)
    commands = re.findall(r"`yeoul ([^`]* BROKER [^`]*)`", error)
    assert commands, f"node {node.id} names no command: {error}"
    return commands[-1].replace("BROKER", "$BROKERS")


@runs_on(DEFAULTS)
def test_internal_and_ordinary_topics_get_two_replicas_and_a_minimum_of_2_even_while_a_broker_is_away(cluster):
    write_without(cluster[2], "absent")
    create_internal_topics(cluster)
    cluster.create_topic("ordinary")
    check_replicas(cluster, 2)
    run(
        cluster,
        "consumer-groups --bootstrap-server $BROKERS --reset-offsets --group g --topic absent --to-earliest --execute",
        "absent",
    )


@runs_on(GROWTH)
def test_a_single_node_grows_to_two_brokers_and_a_witness_and_then_gets_a_third_broker(cluster):
    create_internal_topics(cluster)
    with producing(topic := Topic(cluster, "grown", [1])):
        run(cluster, "features --bootstrap-server $BROKERS upgrade --feature kraft.version=1")

        cluster[1].stop()
        for node in (cluster[1], cluster.add(COMBINED), cluster.add(WITNESS)):
            join_automatically(node)
        cluster.start(1).start()
        add_replicas(topic, 2)
        wait_for_voters(cluster, 1, 2, 3)
        check_failover(cluster, "two")

        join_automatically(cluster.add(BROKER))
        cluster.start()
        add_replicas(topic, 3)
        check_failover(cluster, "three")


@runs_on(STATIC, DYNAMIC)
def test_replace_replaces_the_witness_and_a_broker_whose_newest_records_only_the_witness_has(cluster):
    with producing(Topic(cluster, "replaced", [1, 2])):
        voters.replace(cluster.witness)
        topic = write_without(cluster[2], "tail")
        run(cluster, "cluster unregister --bootstrap-server $BROKERS --id 3", "has records that a broker lacks", code=1)

        cluster[1].kill()
        cluster[2].spawn()
        voters.replace(cluster[1])
        assert topic.records()[-1].value == b"second copy"


@runs_on(STATIC)
@pytest.mark.usefixtures("ends_cluster")
def test_the_witness_becomes_the_third_broker_with_the_command_of_its_refusal(cluster):
    """The witness becomes the third broker with the command of its refusal, and no longer blocks a return to Apache Kafka."""
    node, way_back = cluster.witness, "migrate check --bootstrap-server $BROKERS --to apache-kafka"
    with producing(topic := Topic(cluster, "promoted", [1, 2])):
        wait_until_healthy(cluster)
        run(cluster, way_back, "does not support a witness", code=1)

        node.stop()
        node.roles = COMBINED
        run(cluster, refusal(node))
        cluster.brokers.append(node)
        cluster.start()
        add_replicas(topic, 3)
        check_failover(cluster, "three")
        run(cluster, way_back)


@runs_on(DYNAMIC)
@pytest.mark.usefixtures("ends_cluster")
def test_a_witness_with_a_new_id_takes_the_place_of_the_dead_witness(cluster):
    node = cluster.witness
    with producing(Topic(cluster, "renamed", [1, 2])):
        directory = directory_id(node)

        node.kill()
        node.replace_disk()
        node.id = 4
        join_automatically(node)

        run(
            cluster,
            f"metadata-quorum --bootstrap-server $BROKERS remove-controller --controller-id 3 --controller-directory-id {directory} --unregister",
        )
        wait_for_voters(cluster, 1, 2)
        run(cluster, "cluster unregister --bootstrap-server $BROKERS --id 3")
        node.extra["controller.quorum.auto.join.enable"] = "false"
        cluster.start()
        add(yeoul_quorum, ["--bootstrap-server", cluster.bootstrap], node)

        check_failover(cluster, "new-witness")


@runs_on(DEMOTION)
def test_an_empty_broker_becomes_the_witness_with_the_commands_of_its_refusals(cluster):
    node = cluster.brokers.pop()
    run(cluster, "features --bootstrap-server $BROKERS disable --feature eligible.leader.replicas.version")

    with producing(Topic(cluster, "demoted", [1, 2])):
        node.stop()
        node.roles = WITNESS

        for expected in ("unregister", "eligible.leader.replicas"):
            command = refusal(node)
            assert expected in command
            run(cluster, command)

        cluster.start()
        check_replicas(cluster, 2)
        check_failover(cluster, "two")
