"""Settings or files change while brokers are down. Nodes 1 to 3 are brokers with two log directories, and node 4 is the only controller."""

import os
import shutil

import pytest

from tests.harness.replica_logs import directory_of
from tests.harness.topics import NO_LEADER, Topic
from tests.replication.cluster.admin import NODE, TOPIC, alter, directories_of, move_to
from tests.replication.cluster.layouts import SEPARATE, YEOUL, Layout, add_directory_and_http, runs_on

pytestmark = runs_on(Layout("outages", SEPARATE, kinds=YEOUL, configure=add_directory_and_http))


def stop_all_replicas(cluster, name):
    """Returns a topic with the values a to c, whose eligible replicas are on the brokers 1 and 2."""
    topic = Topic(cluster, name, [1, 2, 3])
    topic.write(*"abc")
    for node_id in (3, 2, 1):
        cluster[node_id].stop()
    return topic


def test_eligible_replicas_survive_a_new_min_insync_replicas_but_only_until_a_leader_commits_alone(cluster):
    topic = stop_all_replicas(cluster, "minimum")
    cluster.start(3)

    for change in [(NODE, "", "min.insync.replicas", "2"), (TOPIC, topic.name, "min.insync.replicas", "1")]:
        assert alter(cluster[3], change) == ["NONE"]
        topic.wait_for(leader=NO_LEADER, elr={1, 2})

    cluster[3].stop()
    cluster.start(2)
    topic.write("d")

    cluster[2].stop()
    cluster.start(1)
    topic.wait_for(leader=NO_LEADER, elr={2})
    cluster.start()

    topic.check_values("abcd")


def test_an_eligible_replica_with_a_cut_segment_does_not_lead_and_copies_its_log_again(cluster):
    topic = stop_all_replicas(cluster, "cut")
    damaged = directory_of(cluster[1], topic.name, 0)
    os.truncate(next(damaged.glob("*.log")), 100)
    cluster.start(1)
    topic.wait_for(leader=NO_LEADER, elr={2})

    cluster.start()
    topic.wait_for(leader=2, isr={1, 2, 3})
    topic.write("d")
    topic.check_values("abcd")

    topic.restore_preferred_leader()
    topic.check_values("abcd")


@pytest.mark.usefixtures("ends_cluster")
def test_a_broker_copies_an_eligible_replica_again_after_its_directory_was_removed_from_log_dirs(cluster):
    topic, node = Topic(cluster, "removed", [1, 2]), cluster[1]
    topic.write("a")
    kept, removed = node.extra["log.dirs"].split(",")
    move_to(node, topic.name, removed)
    cluster.until(
        lambda: directories_of(node, topic.name) == [(removed, False)], "the replica is in the second directory"
    )

    node.stop()
    topic.wait_for(leader=2, elr={1})
    node.extra["log.dirs"] = kept
    shutil.rmtree(removed)
    topic.restore_preferred_leader()
    topic.write("b")

    topic.check_values("ab")
