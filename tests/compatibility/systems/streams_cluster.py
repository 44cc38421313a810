"""Two instances of Kafka Streams share a streams group (KIP-1071) on three brokers. Instances and coordinators fail.

The counts must be exact after each failure.
"""

import pytest

from tests.harness.checks import wait_until
from tests.harness.clusters import Cluster
from tests.harness.streams_messages import DESCRIBE
from tests.harness.word_count import (
    APPLICATION,
    BROKER_PROPERTIES,
    PARTITIONS,
    PATIENCE_SECONDS,
    STREAMS_PROTOCOL,
    WordCount,
)

# Each instance has two threads.
MEMBERS = 4
PROPERTIES = {**BROKER_PROPERTIES, "group.streams.num.standby.replicas": 1, "group.streams.session.timeout.ms": 15_000}


class Deployment:
    def __init__(self, home, cluster):
        self.cluster = cluster
        self.job = WordCount(home, cluster, replicas=3)
        self.job.application = self.instance(1)
        self.second = self.instance(2)

    def instance(self, number):
        return self.job.instance(f"instance-{number}", *STREAMS_PROTOCOL, f"application.server=127.0.0.1:{number}")

    def coordinator(self):
        """Returns the running broker that describes the group, and its description."""

        def found():
            responses = (
                (node, node.probe(DESCRIBE, 1, {"group_ids": [APPLICATION]})) for node in self.cluster.running_brokers()
            )
            return next(
                (
                    (node, response["groups"][0])
                    for node, response in responses
                    if response and response["groups"][0]["group_state"]
                ),
                None,
            )

        return self.cluster.until(found, "a broker describes the group")

    def stable(self, count):
        """Waits for a stable group with this many members, and returns them."""

        def members():
            _, group = self.coordinator()
            return group["group_state"] == "Stable" and len(group["members"]) == count and group["members"]

        return wait_until(members, PATIENCE_SECONDS, f"the group is stable with {count} members", pause=0.2)

    def identities(self):
        return {member["member_id"] for member in self.stable(MEMBERS)}


def ports_by_task(members, role):
    """The port tells the instance that has a task."""
    return {
        (entry["subtopology_id"], partition): member["user_endpoint"]["port"]
        for member in members
        for entry in member["assignment"][role]
        for partition in entry["partitions"]
    }


@pytest.fixture
def deployment(tmp_path):
    with Cluster(tmp_path, properties=PROPERTIES) as cluster:
        deployment = Deployment(tmp_path, cluster)
        yield deployment
        deployment.job.close()
        deployment.second.kill()


@pytest.mark.nightly
def test_a_streams_group_counts_words_exactly_once_while_coordinators_and_instances_fail(deployment):
    cluster, job = deployment.cluster, deployment.job

    # It counts words exactly once on three brokers.
    print(job.create())

    # A second instance gets active tasks and standby tasks.
    job.write()
    deployment.second.start()
    members = deployment.stable(MEMBERS)
    active, standby = ports_by_task(members, "active_tasks"), ports_by_task(members, "standby_tasks")
    assert len(active) == 2 * PARTITIONS
    assert set(active.values()) == {1, 2}
    assert len(standby) == PARTITIONS
    assert all(port != active[task] for task, port in standby.items()), f"active: {active}, standby: {standby}"
    job.write()
    print(job.check_counts())

    # The group keeps its members after kill -9 of the coordinator.
    before = deployment.identities()
    coordinator, _ = deployment.coordinator()
    job.kill_while_counting(coordinator)
    job.write()
    print(job.check_counts())
    cluster.start().wait_until_in_sync()
    assert deployment.identities() == before

    # It continues after a pause of the coordinator.
    coordinator, _ = deployment.coordinator()
    job.write()
    coordinator.pause()
    deployment.coordinator()
    coordinator.resume()
    cluster.wait_until_in_sync()
    deployment.stable(MEMBERS)
    job.write()
    print(job.check_counts())

    # The standby tasks take over after kill -9 of an instance.
    job.kill_while_counting(deployment.second)
    deployment.stable(MEMBERS // 2)
    print(job.check_counts())

    # It stops cleanly.
    job.stop()
