"""Follows "Move to new machines" in docs/how-to/operate/migration.md. Only the nightly run has time for it."""

import pytest

from tests.harness.clusters import BROKER, COMBINED, CONTROLLER
from tests.harness.migration import applications
from tests.harness.topics import Topic
from tests.harness.voters import (
    add,
    expect_exit,
    make_dynamic,
    producing,
    remove,
    start_observer,
    through,
    wait_for_voters,
    yeoul,
    yeoul_quorum,
)
from tests.replication.migration.mixing import KAFKA, RELEASES, YEOUL, cluster_of, compare_replicas


def administer(broker, command, *words):
    expect_exit(yeoul(command, *through(broker, BROKER), *map(str, words)), 0, "")


def drain(old_nodes, broker):
    for node in old_nodes:
        administer(broker, "configs", "--alter", "--broker", node.id, "--add-config", "cordoned.log.dirs=*")
    administer(broker, "rebalance", "--drain", ",".join(str(node.id) for node in old_nodes), "--execute")


def replace_controller(cluster, old, broker):
    def has_caught_up():
        observers = (cluster.active_controller().quorum() or {}).get("observers", [])
        return any(row["replica_id"] == new.id and row["last_caught_up_timestamp"] > 0 for row in observers)

    new = start_observer(cluster, CONTROLLER, YEOUL, known_id=old.id)
    cluster.until(has_caught_up, f"node {new.id} has caught up")
    add(yeoul_quorum, through(broker, BROKER), new)
    old.stop()
    remove(yeoul_quorum, through(broker, BROKER), old)


@pytest.mark.nightly
def test_new_brokers_and_controllers_of_yeoul_replace_all_nodes_of_apache_kafka_under_load(tmp_path):
    with cluster_of(tmp_path, [COMBINED] * 3, [KAFKA] * 3, RELEASES[KAFKA]) as cluster:
        old_nodes = list(cluster.start().nodes)
        running = applications.start(cluster, applications.BASIC | applications.NEWER)
        topic = Topic(cluster, "written", [node.id for node in old_nodes])
        brokers = [cluster.add(BROKER, YEOUL) for _ in old_nodes]

        with producing(topic):
            cluster.start()
            drain(old_nodes, brokers[0])
            applications.step(running)
            make_dynamic(cluster)

            for node in old_nodes:
                replace_controller(cluster, node, brokers[0])
                administer(brokers[0], "rebalance", "--remove", node.id, "--execute")
                applications.step(running)
            topic.replicas = topic.wait_for().replicas

        wait_for_voters(cluster, 7, 8, 9)
        registered = {
            row["broker_id"]
            for row in brokers[0].ask("DescribeCluster", 2, {"include_fenced_brokers": True})["brokers"]
        }
        assert registered == {node.id for node in brokers}, f"the registered brokers are {registered}"

        # The new brokers have only the old controllers in their files.
        cluster.replace(brokers[0].id, YEOUL)
        applications.step(running)
        print(compare_replicas(cluster, with_tools=False))
