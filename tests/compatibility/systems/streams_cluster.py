"""Two instances of Kafka Streams share a streams group (KIP-1071) on three brokers. Instances and coordinators fail.

The counts must be exact after each failure.
"""

from pathlib import Path

from tests.compatibility.systems.streams import (
    APPLICATION,
    BROKER_PROPERTIES,
    PARTITIONS,
    PATIENCE_SECONDS,
    STREAMS_PROTOCOL,
    WordCount,
)
from tests.harness.checks import check, wait_until
from tests.harness.clusters import Cluster
from tests.harness.streams_messages import DESCRIBE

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

    def add_an_instance(self):
        self.job.write()
        self.second.start()
        members = self.stable(MEMBERS)
        active, standby = (
            {
                (entry["subtopology_id"], partition): member["user_endpoint"]["port"]
                for member in members
                for entry in member["assignment"][role]
                for partition in entry["partitions"]
            }
            for role in ("active_tasks", "standby_tasks")
        )
        check(len(active) == 2 * PARTITIONS and set(active.values()) == {1, 2}, f"the active tasks are {active}")
        check(
            len(standby) == PARTITIONS and all(port != active[task] for task, port in standby.items()),
            f"the standby tasks are {standby}",
        )
        self.job.write()
        return self.job.check_counts()

    def kill_the_coordinator(self):
        before = self.identities()
        self.job.kill_while_counting(self.coordinator()[0])
        self.job.write()
        counted = self.job.check_counts()
        self.cluster.start().wait_until_in_sync()
        check(self.identities() == before, f"the members changed from {before} to {self.identities()}")
        return counted

    def identities(self):
        return {member["member_id"] for member in self.stable(MEMBERS)}

    def pause_the_coordinator(self):
        old, _ = self.coordinator()
        self.job.write()
        old.pause()
        self.coordinator()
        old.resume()
        self.cluster.wait_until_in_sync()
        self.stable(MEMBERS)
        self.job.write()
        return self.job.check_counts()

    def kill_an_instance(self):
        self.job.kill_while_counting(self.second)
        self.stable(MEMBERS // 2)
        return self.job.check_counts()


def streams_cluster(suite, home, _):
    home = Path(home) / "streams-cluster"
    with Cluster(home, properties=PROPERTIES) as cluster:
        deployment = Deployment(home, cluster)
        try:
            # A failed step can leave a broker stopped, so the later steps would fail too.
            all(
                suite.step(f"streams group: {title}", step)
                for title, step in (
                    ("counts words exactly once on three brokers", deployment.job.create),
                    ("a second instance gets active tasks and standby tasks", deployment.add_an_instance),
                    ("keeps its members after kill -9 of the coordinator", deployment.kill_the_coordinator),
                    ("continues after a pause of the coordinator", deployment.pause_the_coordinator),
                    ("the standby tasks take over after kill -9 of an instance", deployment.kill_an_instance),
                    ("stops cleanly", deployment.job.stop),
                )
            )
        finally:
            deployment.job.application.kill()
            deployment.second.kill()
