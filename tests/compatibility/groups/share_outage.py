"""A worker releases all jobs while its database is down. The cluster has three nodes.

A worker's arguments are the bootstrap servers, the name of its group and topic, and a file that exists during the outage.
Before each acknowledgement, it prints "released" or "accepted", the offset, the delivery count, and the milliseconds since 1970.
"""

import json
import time
from collections import namedtuple
from pathlib import Path

import pytest
from confluent_kafka import Producer

from tests.harness.broker import Runner, java, python
from tests.harness.clients.go_client import go_program
from tests.harness.clusters import Cluster
from tests.harness.coordinators import coordinator_of
from tests.harness.dead_letters import configure_group
from tests.harness.logs import spawn_logged
from tests.harness.scale import NIGHTLY
from tests.harness.share_sessions import BACKOFF, PROPERTIES
from tests.harness.status import status

# The nine waits of a job outlast the outage: they take 29.2 s at night, and else 8.2 s.
DELIVERIES_MAX = 10
STEPS_MS = [200, 1_000, 4_000] if NIGHTLY else [200, 1_000]
OUTAGE_SECONDS = 20 if NIGHTLY else 3
JOBS = 1_000 if NIGHTLY else 100
# The broker and the workers round their clocks to milliseconds.
ROUNDING_MS = 2
COMMANDS = {
    "confluent-kafka": lambda: python("tests.harness.outage_worker"),
    "java": lambda: java([str(Path(__file__).with_name("OutageWorker.java"))], log_level="ERROR"),
    "franz-go": lambda: [go_program("outageworker")],
}
CLIENTS = ["confluent-kafka", *(pytest.param(client, marks=pytest.mark.nightly) for client in ("java", "franz-go"))]

Delivery = namedtuple("Delivery", "outcome offset count time_ms")

pytestmark = pytest.mark.yeoul_only


class Worker(Runner):
    """A topic that node 1 leads, a group with the same name, and its only member. It starts during the outage."""

    def __init__(self, cluster, client, name, settings):
        self.cluster = cluster
        self.name = name
        configure_group(cluster[1], name, settings)
        cluster.create_topic(name, [[1, 2, 3]])

        self.outage = Path(cluster.home, f"{name}.outage")
        self.outage.touch()
        self.output = Path(cluster.home, f"{name}.out")
        command = [*COMMANDS[client](), cluster.bootstrap, name, self.outage]
        with self.output.open("w") as output:
            self.process = spawn_logged(command, Path(cluster.home, f"{name}.log"), stdout=output)

    def produce(self, count):
        producer = Producer({"bootstrap.servers": self.cluster.bootstrap, "enable.idempotence": True, "log_level": 2})
        producer.list_topics(self.name, 20)
        for _ in range(count):
            producer.produce(self.name, b"job")
        assert producer.flush(60) == 0, "the producer has unsent jobs"

    def deliveries(self):
        assert self.process.poll() is None, f"the worker has ended; see {self.name}.log"
        *lines, _incomplete = self.output.read_text().split("\n")
        return [Delivery(outcome, *map(int, numbers)) for outcome, *numbers in map(str.split, lines)]

    def accepted(self):
        return {delivery.offset for delivery in self.deliveries() if delivery.outcome == "accepted"}

    def await_all_jobs(self, condition, sentence):
        """Waits until each job has a delivery that meets the condition."""
        self.cluster.until(lambda: len({one.offset for one in self.deliveries() if condition(one)}) == JOBS, sentence)

    def await_no_lag(self):
        def lags():
            request = {"groups": [{"group_id": self.name, "topics": None}]}
            (group,) = coordinator_of(self.cluster, self.name).ask("DescribeShareGroupOffsets", 1, request)["groups"]
            return [row["lag"] for topic in group["topics"] for row in topic["partitions"]]

        self.cluster.until(lambda: lags() == [0], "the group has finished all jobs")

    def reported_drops(self):
        """The numbers of this group's dropped jobs in the problems of `yeoul status`."""
        report = json.loads(status(self.cluster[2], "--output", "json").stdout)
        facts = [problem["facts"] for problem in report["problems"]]
        return [one["messages"] for one in facts if one["kind"] == "dropped_messages" and one["group"] == self.name]


def early_retries(deliveries):
    """A new leader repeats a delivery count that was not stored, so only the first delivery with each count matters."""
    first_ms = {}
    for delivery in deliveries:
        first_ms.setdefault((delivery.offset, delivery.count), delivery.time_ms)

    early = []
    for (offset, count), failed_ms in first_ms.items():
        retried_ms = first_ms.get((offset, count + 1))
        step_ms = STEPS_MS[min(count, len(STEPS_MS)) - 1]
        if retried_ms is not None and retried_ms - failed_ms < step_ms - ROUNDING_MS:
            early.append(f"job {offset} waited {retried_ms - failed_ms} ms after delivery {count}")
    return early


@pytest.fixture(scope="module")
def shared_cluster(tmp_path_factory):
    with Cluster(tmp_path_factory.mktemp("outage"), properties=PROPERTIES) as cluster:
        yield cluster


@pytest.fixture
def cluster(shared_cluster):
    """Starts the node that the previous test has killed."""
    shared_cluster.start().wait_until_in_sync()
    return shared_cluster


@pytest.mark.parametrize("client", CLIENTS)
def test_a_backoff_keeps_all_jobs_through_an_outage_and_a_killed_leader(cluster, client):
    settings = {BACKOFF: ",".join(map(str, STEPS_MS)), "share.delivery.count.limit": DELIVERIES_MAX}
    with Worker(cluster, client, f"patient-{client}", settings) as worker:
        worker.produce(JOBS)
        worker.await_all_jobs(lambda delivery: delivery.count >= 2, "each job fails twice")

        cluster[cluster.partition(worker.name).leader].kill()
        killed_ms = time.time() * 1_000
        worker.await_all_jobs(lambda delivery: delivery.time_ms > killed_ms, "each job fails under the next leader")

        end_ms = worker.deliveries()[0].time_ms + OUTAGE_SECONDS * 1_000
        cluster.until(lambda: time.time() * 1_000 >= end_ms, "the outage has lasted long enough")
        worker.outage.unlink()

        worker.await_no_lag()
        assert worker.accepted() == set(range(JOBS))
        assert early_retries(worker.deliveries()) == []


@pytest.mark.nightly
@pytest.mark.parametrize("client", COMMANDS)
def test_with_kafkas_settings_an_outage_drops_all_jobs_and_the_status_says_so(cluster, client):
    """The leader stays, because it counts the drops in its memory."""
    with Worker(cluster, client, f"hasty-{client}", {BACKOFF: "", "share.delivery.count.limit": 5}) as worker:
        worker.produce(JOBS)
        cluster.until(lambda: worker.reported_drops() == [JOBS], "yeoul status reports the dropped jobs")

        worker.outage.unlink()
        worker.produce(1)

        worker.await_no_lag()
        assert worker.accepted() == {JOBS}
        assert early_retries(worker.deliveries()), "the check of the waits finds nothing"
