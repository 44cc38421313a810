"""Java's share consumer on three brokers, while the partition's leader, the share coordinator or the group coordinator is killed or paused."""

import itertools
import os
import subprocess
import tempfile
import threading
from pathlib import Path

from confluent_kafka import Producer

from tests.compatibility.groups.dead_letters import ENABLED, configure_group, letters_in
from tests.harness.broker import Runner, java
from tests.harness.checks import check
from tests.harness.clusters import Cluster

GROUP, TOPIC, LETTERS, PARTITIONS = "workers", "jobs", "dlq.jobs", 3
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


class Worker(Runner):
    """The consumer, with the (partition, offset) pairs of its output."""

    def __init__(self, cluster):
        self.delivered, self.finished, self.repeated = set(), set(), []
        self.command = java([str(Path(__file__).with_name("ShareWorker.java")), cluster.bootstrap, GROUP, TOPIC])
        self.log = Path(cluster.home, "worker.log")
        self.start()

    def start(self):
        with open(self.log, "wb") as log:
            self.process = subprocess.Popen(self.command, stdout=subprocess.PIPE, stderr=log, text=True)
        threading.Thread(target=self.follow, daemon=True).start()

    def follow(self):
        for event, *place in map(str.split, self.process.stdout):
            if event in ("delivered", "finished"):
                place = tuple(map(int, place))
                if event == "delivered" and place in self.finished:
                    self.repeated.append(place)
                getattr(self, event).add(place)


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
        check(error is None, f"the producer failed: {error}")
        self.values[message.partition(), message.offset()] = message.value()

    def until(self, condition, sentence):
        """Keeps producing while it waits."""

        def is_reached():
            check(self.worker.process.poll() is None, "the consumer has ended; see worker.log")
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
        (group,) = coordinator.ask("DescribeShareGroupOffsets", 1, {"groups": [{"group_id": GROUP, "topics": None}]})[
            "groups"
        ]
        return [row["lag"] for topic in group["topics"] for row in topic["partitions"]]

    def play(self):
        self.await_progress()
        for number in range(ROUNDS):
            self.play_round(VICTIMS[number % 3], number % 2 == 0)
        check(self.producer.flush(60) == 0, "the producer has unsent records")
        self.cluster.until(lambda: self.lags() == [0] * PARTITIONS, "the group has finished all records")
        lost = set(self.values) - self.worker.delivered
        check(not lost, f"never delivered: {sorted(lost)}")
        check(not self.worker.repeated, f"delivered after their confirmed acknowledgement: {self.worker.repeated}")
        letters = [
            ((int(headers[1][1]), int(headers[2][1])), value)
            for index in range(PARTITIONS)
            for _, value, headers in letters_in(self.cluster, LETTERS, index)
        ]
        dead = {(place, value) for place, value in self.values.items() if value != b"ACCEPT"}
        check(dead <= set(letters), f"no letter for {sorted(dead - set(letters))}")
        wrong = [place for place, value in letters if value == b"ACCEPT" and place in self.worker.finished]
        check(not wrong, f"letters for accepted records: {wrong}")
        return f"{len(self.values):,} records, {len(dead):,} letters, {len(letters) - len(dead)} more letters"


def run(suite):
    if not suite.nightly("a share group survives random faults"):
        return
    with (
        tempfile.TemporaryDirectory(prefix="yeoul-share-faults-") as home,
        Cluster(home, properties=PROPERTIES) as cluster,
    ):
        configure_group(
            cluster[1],
            GROUP,
            {
                "share.auto.offset.reset": "earliest",
                "errors.deadletterqueue.topic.name": LETTERS,
                "errors.deadletterqueue.copy.record.enable": "true",
            },
        )
        cluster.create_topic(TOPIC, [[1, 2, 3], [2, 3, 1], [3, 1, 2]])
        cluster.create_topic(LETTERS, [[2, 3, 1], [3, 1, 2], [3, 2, 1]], ENABLED)
        with Worker(cluster) as worker:
            if not suite.step(
                f"a share group loses and repeats no finished record through {ROUNDS} faults",
                Jobs(cluster, worker).play,
            ):
                cluster.report_failure()
