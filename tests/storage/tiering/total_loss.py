"""All data directories vanish under load. A new cluster with the same id restores them from the same store."""

import bisect
import itertools
import random
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka import KafkaException, TopicPartition

from tests.harness.batch import WRITTEN_MS
from tests.harness.checks import wait_until
from tests.harness.clusters import SECONDS_MAX
from tests.harness.isolation import check_none_hangs, read_committed
from tests.harness.layouts import on
from tests.harness.object_stores import Azurite
from tests.harness.tier.clusters import SHORT_INTERVALS, TieredCluster
from tests.harness.tier.histories import LATEST_TIERED, TIERED, History
from tests.harness.tier.offsets import billing
from tests.harness.tier.restores import rehearse, restore_with_config
from tests.storage.tiering.layouts import AUTHORIZER, S3_CLUSTER, SINGLE, THREE, TOTAL_LOSS, Layout

# The segment of `quiet` never closes, so only tail backups have its records.
PARTITIONS = [("orders", 0), ("orders", 1), ("orders", 2), ("quiet", 0)]
LOST_SECONDS_MAX = 70


def record_at(topic, index, offset):
    name = f"{topic}-{index}-{offset}".encode()
    return {
        "key": name,
        "value": random.Random(name).randbytes(500),
        "timestamp": WRITTEN_MS + offset,
        "headers": [("name", name)],
    }


class Load:
    """An idempotent and a transactional producer write until `has_ended` is set."""

    def __init__(self, cluster):
        self.cluster, self.has_ended = cluster, threading.Event()
        # The time of each record's acknowledgement, by offset.
        self.times = {partition: [] for partition in PARTITIONS}
        # (offset, value) of the transactions that the producer tried to commit. Each has two records.
        self.payments = []

    def write_records(self):
        producer = self.cluster.producer(**{"linger.ms": 50})
        for offset in itertools.takewhile(lambda _: not self.has_ended.wait(0.005), itertools.count()):
            for (topic, index), times in self.times.items():
                producer.produce(
                    topic,
                    partition=index,
                    **record_at(topic, index, offset),
                    on_delivery=lambda error, _, times=times: error or times.append(time.monotonic()),
                )
            producer.poll(0)
        producer.purge()

    def write_transactions(self):
        producer = self.cluster.transactional_producer("payments")
        for number in itertools.takewhile(lambda _: not self.has_ended.wait(0.05), itertools.count()):
            commits = number % 3 > 0
            producer.begin_transaction()
            for part in ("debit", "credit"):
                producer.produce(
                    "payments",
                    f"{part} {number}",
                    on_delivery=lambda error, it, commits=commits: (
                        commits and not error and self.payments.append((it.offset(), it.value()))
                    ),
                )
            self.repeat(producer.flush)
            self.repeat(producer.commit_transaction if commits else producer.abort_transaction)

    def repeat(self, call):
        """Short timeouts let the thread end soon after the cluster."""
        while not self.has_ended.is_set():
            try:
                if not call(0.5):
                    return
            except KafkaException as error:
                assert error.args[0].retriable(), f"the transaction failed: {error}"

    def check_ages(self, ends, now):
        """Returns the age of the oldest acknowledged record that the store lacks."""
        ages = [
            now - times[ends.get(it, 0)]
            for it, times in self.times.items()
            if ends.get(it, 0) < bisect.bisect(times, now)
        ]
        assert max(ages, default=0) <= LOST_SECONDS_MAX, f"the store lacks records of these ages in seconds: {ages}"
        return max(ages, default=0)


def described(cluster):
    commands = [("configs", "--describe", "--entity-type", "topics"), ("acls", "--list")]
    return {
        line.partition("sensitive")[0]
        for words in commands
        for line in cluster.yeoul(*words).stdout.splitlines()
        if "__" not in line
    }


def prepare(cluster):
    """Returns a topic without load."""
    cluster.create_topic(
        "untiered", partitions=2, configs={"cleanup.policy": "compact", "yeoul.backup.enable": "false"}
    )
    cluster.yeoul("acls", "--add", "--allow-principal", "User:shop", "--producer", "--topic", "orders")
    small = {
        "remote.storage.enable": "true",
        "local.retention.bytes": 1,
        "segment.index.bytes": 240,
        "index.interval.bytes": 1,
    }
    cluster.create_topic("orders", partitions=3, configs=small)
    cluster.create_topic("payments", partitions=1, configs=small)
    cluster.create_topic("quiet", partitions=1, configs=TIERED | {"local.retention.ms": -2})
    with billing(cluster) as consumer:
        consumer.commit(
            offsets=[TopicPartition("orders", 0, 7), TopicPartition("orders", 1, 10**9)], asynchronous=False
        )
    return History(cluster, "idle").add()


def lose_under_load(cluster, load, seconds):
    """Rehearses the restore until the store has a part of everything. Returns the time of the loss, and the largest age of a missing record."""
    begin, ages = time.monotonic(), []

    def is_ready():
        for writer in filter(lambda it: it.done(), writers):
            writer.result()
        now, (report, ends) = time.monotonic(), rehearse(cluster)
        if not report:
            return False
        ages.append(load.check_ages(ends, now))
        is_filled = (
            all(ends.get(it, 0) > 500 for it in PARTITIONS)
            and ends.get(("payments", 0), 0) > 30
            and ends.get(("idle", 0)) == 200
        )
        return is_filled and report["groups"] and now > begin + seconds

    with ThreadPoolExecutor() as pool:
        writers = [pool.submit(load.write_records), pool.submit(load.write_transactions)]
        try:
            cluster.until(
                lambda: any("/point." in key for key in cluster.store.keys()), "the store has a restore point"
            )
            wait_until(is_ready, seconds + SECONDS_MAX, "the store has records of all partitions", pause=1)
            cluster.kill()
            return time.monotonic(), max(ages)
        finally:
            load.has_ended.set()


def check_records(cluster, load, ends):
    for topic, partitions in (("orders", 3), ("quiet", 1)):
        counts = [0] * partitions
        for it in read_committed(cluster.bootstrap, topic, partitions, {"check.crcs": True}):
            found = {"key": it.key(), "value": it.value(), "timestamp": it.timestamp()[1], "headers": it.headers()}
            assert it.offset() == counts[it.partition()]
            assert found == record_at(topic, it.partition(), it.offset())
            counts[it.partition()] += 1
        assert counts == [ends[topic, index] for index in range(partitions)]
    # A transaction's marker directly follows its second record.
    pairs = list(zip(load.payments[::2], load.payments[1::2], strict=False))
    expected = [it for pair in pairs if pair[1][0] + 1 < ends["payments", 0] for it in pair]
    # If only the marker is missing, the restore commits the transaction whose coordinator had decided so.
    unmarked = [it for pair in pairs if pair[1][0] + 1 == ends["payments", 0] for it in pair]
    found = [(it.offset(), it.value()) for it in read_committed(cluster.bootstrap, "payments")]
    assert found == (expected + unmarked if len(found) > len(expected) else expected)
    check_none_hangs(cluster, "payments")


def check_total_loss(cluster, seconds):
    """Loses all disks after at least this time under load, and restores them."""
    idle, load = prepare(cluster), Load(cluster)
    settings = described(cluster)

    lost_at, age = lose_under_load(cluster, load, seconds)
    for node in cluster.nodes:
        node.replace_disk()
    source = set(cluster.store.keys())

    # Other ports keep the old producers out.
    with TieredCluster(
        f"{cluster.home}/new", [node.roles for node in cluster.nodes], cluster.store, cluster.properties
    ) as new:
        report, ends = restore_with_config(new)
        check_records(new, load, ends)
        age = max(age, load.check_ages(ends, lost_at))
        assert "untiered" in str(report["missing"]), f"the report lists as missing: {report['missing']}"

        with billing(new) as consumer:
            commits = consumer.committed([TopicPartition("orders", it) for it in (0, 1)], SECONDS_MAX)
            assert [it.offset for it in commits] == [7, ends["orders", 1]]
        new.transactional_producer("payments")
        assert settings - described(new) == set()

        # A reused producer id would turn these batches into duplicates (Redpanda #15054).
        idle.cluster = new
        assert len(idle.add().add().check_records().expected) == 600
        new.until(lambda: idle.offset(LATEST_TIERED) > 400, "the new cluster uploads")
        assert source - set(cluster.store.keys()) == set()
    print(f"{sum(ends.values()):,} offsets; the store was at most {age:.0f} s behind")


@on(TOTAL_LOSS, at_night=[S3_CLUSTER, Layout("Azure restore", SINGLE, Azurite, SHORT_INTERVALS | AUTHORIZER)])
def test_all_disks_are_lost_under_load_and_the_restore_has_every_record_up_to_the_printed_ends(cluster):
    check_total_loss(cluster, seconds=0)


@pytest.mark.nightly
@on(Layout("default timing", THREE, properties=AUTHORIZER))
def test_with_the_default_intervals_the_store_always_has_each_record_that_is_older_than_70_s(cluster):
    check_total_loss(cluster, seconds=2 * LOST_SECONDS_MAX + 30)
