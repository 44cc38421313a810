"""Java's share consumer on three brokers, while the partition's leader, the share coordinator or the group coordinator is killed or paused."""

import itertools
import os

import pytest
from confluent_kafka import Producer

from tests.harness.clusters import Cluster
from tests.harness.dead_letters import ENABLED, configure_group, letters_in
from tests.harness.share_sessions import BACKOFF
from tests.harness.share_worker import GROUP, TOPIC, Worker

LETTERS, PARTITIONS = "dlq.jobs", 3
ROUNDS = int(os.environ.get("ROUNDS", "12"))
# The leader of the first partition of each topic is a victim.
VICTIMS = (TOPIC, "__share_group_state", "__consumer_offsets")
PROPERTIES = {
    "offsets.topic.num.partitions": "1",
    "share.coordinator.state.topic.num.partitions": "1",
    "share.coordinator.snapshot.update.records.per.snapshot": "20",
    "share.coordinator.state.topic.prune.interval.ms": "1000",
    "share.coordinator.cold.partition.snapshot.interval.ms": "1000",
    "group.share.record.lock.duration.ms": "15000",
    "broker.session.timeout.ms": "5000",
    "broker.heartbeat.interval.ms": "500",
}


class Jobs:
    """Produces records whose values tell the consumer how to acknowledge them."""

    def __init__(self, cluster, worker):
        self.cluster, self.worker, self.values, self.numbers = cluster, worker, {}, itertools.count()
        self.producer = Producer(
            {
                "bootstrap.servers": cluster.bootstrap,
                "enable.idempotence": True,
                "socket.timeout.ms": 3000,
                "log_level": 0,
            }
        )

    def note(self, error, message):
        assert error is None, f"the producer failed: {error}"
        self.values[message.partition(), message.offset()] = message.value()

    def until(self, condition, sentence):
        """Keeps producing while it waits."""

        def is_reached():
            assert self.worker.process.poll() is None, "the consumer has ended; see worker.log"
            for number in itertools.islice(self.numbers, 10):
                value = "RELEASE" if number % 50 == 7 else "REJECT" if number % 10 == 3 else "ACCEPT"
                self.producer.produce(TOPIC, value, partition=number % PARTITIONS, on_delivery=self.note)
            self.producer.poll(0)
            return condition()

        self.cluster.until(is_reached, sentence)

    def await_progress(self):
        before = set(self.values)
        self.until(
            lambda: len({index for index, _ in self.worker.finished - before}) == PARTITIONS,
            "each partition has new finished records",
        )

    def play_round(self, topic, is_killed):
        victim = self.cluster[self.cluster.partition(topic).leader]
        self.await_progress()
        victim.kill() if is_killed else victim.pause()
        self.until(
            lambda: all(victim.id not in node.broker_ids() for node in self.cluster.running_brokers()),
            "the victim is fenced",
        )
        self.await_progress()
        self.cluster.start() if is_killed else victim.resume()
        self.cluster.wait_until_in_sync()

    def lags(self):
        coordinator = self.cluster[self.cluster.partition("__consumer_offsets").leader]
        response = coordinator.ask("DescribeShareGroupOffsets", 1, {"groups": [{"group_id": GROUP, "topics": None}]})
        (group,) = response["groups"]
        return [row["lag"] for topic in group["topics"] for row in topic["partitions"]]


@pytest.fixture
def cluster(tmp_path):
    with Cluster(tmp_path, properties=PROPERTIES) as cluster:
        settings = {
            "share.auto.offset.reset": "earliest",
            "errors.deadletterqueue.topic.name": LETTERS,
            "errors.deadletterqueue.copy.record.enable": "true",
        }
        if not cluster[1].is_apache_kafka():
            settings[BACKOFF] = "100"
        configure_group(cluster[1], GROUP, settings)
        cluster.create_topic(TOPIC, [[1, 2, 3], [2, 3, 1], [3, 1, 2]])
        cluster.create_topic(LETTERS, [[2, 3, 1], [3, 1, 2], [3, 2, 1]], ENABLED)
        yield cluster


@pytest.fixture
def worker(cluster):
    with Worker(cluster) as worker:
        yield worker


@pytest.mark.nightly
def test_a_share_group_loses_and_repeats_no_finished_record_through_faults(cluster, worker):
    jobs = Jobs(cluster, worker)
    jobs.await_progress()

    for number in range(ROUNDS):
        jobs.play_round(VICTIMS[number % 3], number % 2 == 0)
    assert jobs.producer.flush(60) == 0, "the producer has unsent records"
    cluster.until(lambda: jobs.lags() == [0] * PARTITIONS, "the group has finished all records")

    lost = set(jobs.values) - worker.delivered
    assert not lost, f"never delivered: {sorted(lost)}"
    assert not worker.repeated, f"delivered after their confirmed acknowledgement: {worker.repeated}"

    letters = [
        ((int(headers[1][1]), int(headers[2][1])), value)
        for index in range(PARTITIONS)
        for _, value, headers in letters_in(cluster, LETTERS, index)
    ]
    dead = {(place, value) for place, value in jobs.values.items() if value != b"ACCEPT"}
    without_letter = dead - set(letters)
    assert not without_letter, f"no letter for {sorted(without_letter)}"
    wrong = [place for place, value in letters if value == b"ACCEPT" and place in worker.finished]
    assert not wrong, f"letters for accepted records: {wrong}"
    print(f"{len(jobs.values):,} records, {len(dead):,} letters, {len(letters) - len(dead)} more letters")
