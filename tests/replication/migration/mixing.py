"""Steps that the scenarios on mixed clusters have in common."""

import contextlib
import re

from tests.harness.clusters import Cluster
from tests.harness.kafka_tools import KafkaTools
from tests.harness.migration import applications
from tests.harness.replica_dumps import check_equal_dumps, verify_replicas
from tests.harness.replica_logs import check_equal_logs
from tests.harness.topics import PREFERRED, Topic, expect
from tests.harness.voters import expect_exit, yeoul

YEOUL, KAFKA, KAFKA_4_3, KAFKA_3_9 = "yeoul", "apache-kafka", "apache-kafka-4.3.1", "apache-kafka-3.9.1"
RELEASES = {KAFKA: "4.4", KAFKA_4_3: "4.3", KAFKA_3_9: "3.9"}
PROPERTIES = applications.PROPERTIES | {
    "broker.heartbeat.interval.ms": 500,
    "broker.session.timeout.ms": 6_000,
    "auto.leader.rebalance.enable": "false",
    "metadata.log.max.record.bytes.between.snapshots": 5_000,
    "log.retention.ms": -1,
    "replica.fetch.backoff.ms": 100,
    "offsets.topic.num.partitions": 1,
    "transaction.state.log.num.partitions": 1,
    "share.coordinator.state.topic.num.partitions": 1,
}
CLIENT = {"client_software_name": "test", "client_software_version": "1"}
# Apache Kafka logs these faults and continues, for example without a snapshot.
FAULT = re.compile(r".*(Encountered .* fault|UnwritableMetadataException).*")


@contextlib.contextmanager
def cluster_of(home, roles, kinds, release, properties=None):
    """A cluster that is down, and that will be formatted with the features of a release."""
    cluster = Cluster(home, roles, kinds, PROPERTIES | (properties or {}))
    for node in cluster.nodes:
        node.format_flags = ["--release-version", release]
    try:
        yield cluster
    finally:
        cluster.kill()


def place(cluster, replicas_of):
    """Gives each partition the replicas `replicas_of(topic)`, and lets the first of them lead."""
    for (topic, index), found in cluster.wait_until_in_sync().items():
        if found.replicas != replicas_of(topic):
            assert cluster.reassign(topic, {index: replicas_of(topic)}) == {index: "NONE"}, (
                f"{topic}-{index} cannot move"
            )
    cluster.wait_for_metadata(
        lambda found: all(it.replicas == replicas_of(topic) for (topic, _), it in found.items()),
        "the replicas have moved",
    )
    elect_preferred_leaders(cluster)


def elect_preferred_leaders(cluster):
    cluster.wait_until_in_sync()
    expect(cluster.running_brokers()[0].ask("ElectLeaders", 2, {"election_type": PREFERRED, "topic_partitions": None}))
    cluster.wait_for_preferred_leaders()


def set_config(cluster, topic, name, value):
    resource = {"resource_type": 2, "resource_name": topic, "configs": [{"name": name, "value": str(value)}]}
    expect(cluster.running_brokers()[0].ask("IncrementalAlterConfigs", 1, {"resources": [resource]})["responses"][0])


def upgrade_features(cluster, *words):
    """Raises features, and waits until all brokers know the new levels."""

    def levels(node):
        return {
            row["name"]: row["max_version_level"] for row in node.ask("ApiVersions", 3, CLIENT)["finalized_features"]
        }

    before = levels(cluster.running_brokers()[0])
    expect_exit(yeoul("features", "--bootstrap-server", cluster.bootstrap, "upgrade", *words), 0, "upgraded")
    cluster.until(
        lambda: all(levels(node) != before for node in cluster.running_brokers()), "the brokers have the new features"
    )


def make_active(cluster, node):
    """Lets one of three voters win an election: the leader stops, and the third voter lacks a record."""
    while (leader := cluster.active_controller()) is not node:
        (third,) = [other for other in cluster.controllers if other not in (leader, node)]
        third.stop()
        Topic(cluster, "unknown-to-a-voter", [cluster.brokers[0].id]).delete()
        leader.stop()
        third.spawn()
        cluster.active_controller()
        cluster.start()


def check_no_faults(cluster):
    for node in cluster.nodes:
        fault = FAULT.search(node.log.read_text(errors="replace"))
        assert not fault, f"node {node.id} logged: {fault and fault[0]}"


def compare_replicas(cluster, with_tools=True):
    """Stops the cluster. Apache Kafka's tools need two more JVMs."""
    if with_tools:
        verify_replicas(cluster)
    partitions = cluster.wait_until_in_sync()
    cluster.stop()
    check_no_faults(cluster)
    if with_tools:
        with KafkaTools() as tools:
            check_equal_dumps(tools, cluster, partitions)
    return check_equal_logs(cluster, partitions)
