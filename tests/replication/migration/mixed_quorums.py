"""Controllers of both kinds vote in one quorum: first with static voters, then with dynamic voters. Only the nightly run has time for it."""

import pytest

from tests.harness.clusters import BROKER, CONTROLLER
from tests.harness.topics import Topic
from tests.harness.voters import (
    add,
    controller_address,
    producing,
    remove,
    through,
    wait_for_voters,
    yeoul,
    yeoul_quorum,
)
from tests.replication.migration.mixing import (
    KAFKA,
    KAFKA_4_3,
    RELEASES,
    YEOUL,
    check_no_faults,
    cluster_of,
    make_active,
)

PROPERTIES = {"metadata.log.max.record.bytes.between.snapshots": 1_000, "metadata.max.retention.bytes": 1}


def has_snapshot(node):
    return any(int(path.name[:20]) for path in node.data.glob("__cluster_metadata-0/*.checkpoint"))


def has_fetched_snapshot(node):
    """Apache Kafka logs only warnings here, but its new log does not start at offset 0."""
    if node.is_apache_kafka():
        return not (node.data / "__cluster_metadata-0" / f"{0:020}.log").exists()
    return "by a snapshot of the leader" in node.log.read_text()


def restore_from_snapshot(cluster, leader, follower):
    """The follower loses its disk, fetches the leader's snapshot, and then leads with that metadata."""
    make_active(cluster, leader)
    name = f"created-by-{leader.id}"
    cluster.create_topic(name)
    cluster.until(lambda: has_snapshot(leader), f"node {leader.id} has a snapshot")
    follower.kill()
    follower.replace_disk()
    cluster.start()
    wait_for_voters(cluster, 1, 2, 3)
    cluster.until(lambda: has_fetched_snapshot(follower), f"node {follower.id} has fetched a snapshot")
    make_active(cluster, follower)
    Topic(cluster, f"{name}-and-{follower.id}", [cluster.brokers[0].id]).delete()
    response = cluster.brokers[0].ask(
        "CreatePartitions", 3, {"topics": [{"name": name, "count": 2, "assignments": None}], "timeout_ms": 60_000}
    )
    assert response["results"][0]["error_code"] == 0, f"node {follower.id} does not know {name}: {response}"


def raise_kraft_version(cluster):
    """A new leader refuses until each voter has reported its supported versions."""
    return yeoul("features", "--bootstrap-server", cluster.bootstrap, "upgrade", "--feature", "kraft.version=1")[0] == 0


def remove_and_add(cluster, leader, voter):
    make_active(cluster, leader)
    bootstrap = through(cluster.brokers[0], BROKER)
    remove(yeoul_quorum, bootstrap, voter)
    wait_for_voters(cluster, *(node.id for node in cluster.controllers if node is not voter))
    cluster.until(
        lambda: voter.id in [row["replica_id"] for row in leader.quorum()["observers"]],
        f"node {voter.id} is an observer",
    )
    add(yeoul_quorum, bootstrap, voter)
    wait_for_voters(cluster, 1, 2, 3)


@pytest.mark.nightly
@pytest.mark.parametrize(("kind", "upgrader_id"), [(KAFKA_4_3, 1), (KAFKA, 2)], ids=[KAFKA_4_3, KAFKA])
def test_yeoul_and_apache_kafka_lead_a_quorum_in_turn(tmp_path, kind, upgrader_id):
    """They also fetch each other's snapshots, and remove and add each other."""
    roles, kinds = [CONTROLLER] * 3 + [BROKER], [kind, YEOUL, YEOUL, YEOUL]
    with cluster_of(tmp_path, roles, kinds, RELEASES[kind], PROPERTIES) as cluster:
        of_kafka, of_yeoul = cluster.start().nodes[:2]
        with producing(Topic(cluster, "written", [4])):
            restore_from_snapshot(cluster, of_yeoul, of_kafka)
            restore_from_snapshot(cluster, of_kafka, of_yeoul)

            make_active(cluster, cluster[upgrader_id])
            cluster.until(lambda: raise_kraft_version(cluster), "the leader accepts kraft.version 1")
            for node in cluster.nodes:
                node.extra = {
                    "controller.quorum.voters": "",
                    "controller.quorum.bootstrap.servers": ",".join(map(controller_address, cluster.controllers)),
                }

            remove_and_add(cluster, of_kafka, of_yeoul)
            remove_and_add(cluster, of_yeoul, of_kafka)

        cluster.stop()
        check_no_faults(cluster)
