"""librdkafka's idempotent producer writes while all leaders change several times a second.

A change can make it send a new batch before a retry (librdkafka#4953). Random faults change too few leaders to meet this race reliably.
"""

import itertools
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka import KafkaError, KafkaException, Producer

from tests.harness.clusters import Cluster
from tests.harness.replica_logs import batches_in, directory_of, records_in
from tests.harness.topics import Topic
from tests.replication.faults.injection import SECONDS

TOPIC, PARTITIONS = "changes", range(24)
ROUNDS_PER_CHANGE = 100
# The brokers must not need to recognize the client.
SETTINGS = {
    "client.software.name": "any",
    "client.software.version": "1",
    "enable.idempotence": True,
    "linger.ms": 1,
    "retry.backoff.ms": 10,
    "queue.buffering.max.messages": 0,
    "delivery.report.only.error": True,
}

pytestmark = [pytest.mark.on_request, pytest.mark.area("leader-changes")]


def change_leaders(cluster, change):
    cluster.reassign(TOPIC, {index: [(index + change + place) % 3 + 1 for place in range(3)] for index in PARTITIONS})
    cluster[1].ask("ElectLeaders", 2, {"topic_partitions": [{"topic": TOPIC, "partitions": list(PARTITIONS)}]})


def produce(cluster, seconds):
    """Writes the numbers from 0 to each partition, and returns their count."""
    errors, changes, end = [], [], time.monotonic() + seconds
    producer = Producer(
        {**SETTINGS, "bootstrap.servers": cluster.bootstrap, "on_delivery": lambda error, _: errors.append(error)}
    )
    with ThreadPoolExecutor(1) as operator:
        for number in itertools.takewhile(lambda _: time.monotonic() < end, itertools.count()):
            for index in PARTITIONS:
                producer.produce(TOPIC, str(number), partition=index)
            producer.poll(0.002)
            if number == 0:  # Apache Kafka accepts any sequence number from a producer that it does not know.
                producer.flush(60)
            if number % ROUNDS_PER_CHANGE == 0:
                changes.append(operator.submit(change_leaders, cluster, len(changes)))
    for change in changes:
        change.result()
    assert producer.flush(60) == 0, "the producer has unsent records"
    assert not errors, f"the brokers did not accept all records: {errors[:3]}"
    return number + 1


def test_librdkafka_writes_each_record_once(tmp_path):
    with Cluster(tmp_path) as cluster:
        cluster.create_topic(TOPIC, [[1, 2, 3] for _ in PARTITIONS])
        count = produce(cluster, SECONDS or 120)
        cluster.wait_until_in_sync()
        cluster.stop()

    logs = [list(batches_in(directory_of(cluster[1], TOPIC, index)).values()) for index in PARTITIONS]
    producer_epoch = max(int.from_bytes(batches[-1][51:53]) for batches in logs)

    for index, batches in enumerate(logs):
        numbers = [int(record.value) for record in records_in(b"".join(batches))]
        assert numbers == list(range(count)), (
            f"partition {index} has {len(numbers)} records, not {count} in order. Last epoch: {producer_epoch}"
        )

    assert producer_epoch == 0, f"the producer has raised its epoch to {producer_epoch}"
    print(f"{count * len(PARTITIONS):,} records, {count // ROUNDS_PER_CHANGE * len(PARTITIONS):,} changes")


def test_librdkafka_fails_after_an_unclean_election_has_lost_its_record(tmp_path):
    """librdkafka fails only if its oldest batch gets OUT_OF_ORDER_SEQUENCE_NUMBER. After any other batch, it continues silently."""
    with Cluster(tmp_path) as cluster:
        topic = Topic(cluster, TOPIC, [1, 2], {"min.insync.replicas": 1, "unclean.leader.election.enable": "true"})
        producer = Producer(
            {"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True, "batch.num.messages": 1}
        )

        def write(*values):
            for value in values:
                producer.produce(TOPIC, value)
            assert producer.flush(60) == 0, f"the brokers did not accept {values}"

        write("kept")
        cluster[2].stop()
        write("lost")

        cluster[1].kill()
        cluster.start(2)
        topic.wait_for(leader=2)

        with pytest.raises(KafkaException) as failure:
            write("oldest", "next")
        assert failure.value.args[0].code() == KafkaError.OUT_OF_ORDER_SEQUENCE_NUMBER
