"""Idempotent producers that a partition does not know: new ones during leader changes, and old ones in a recreated topic."""

import asyncio
import itertools
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from aiokafka import AIOKafkaProducer
from confluent_kafka import Producer
from kafka import KafkaProducer

from tests.harness.clusters import COMBINED, Cluster
from tests.harness.replica_logs import batches_in, directory_of, records_in
from tests.harness.topics import Topic, expect
from tests.replication.faults.injection import SECONDS
from tests.replication.faults.leader_changes import PARTITIONS, SETTINGS, TOPIC, change_leaders

BATCHES = 5

pytestmark = [pytest.mark.on_request, pytest.mark.area("leader-changes")]


def write_during_change(cluster, operator, change):
    errors = []
    producer = Producer(
        {
            **SETTINGS,
            "bootstrap.servers": cluster.bootstrap,
            "batch.num.messages": 1,
            "on_delivery": lambda error, _: errors.append(error),
        }
    )
    # The producer gets its id and the old leaders first.
    producer.produce("other", "")
    producer.list_topics(TOPIC, 60)
    producer.flush(60)
    changed = operator.submit(change_leaders, cluster, change)
    for index in PARTITIONS:
        for number in range(BATCHES):
            producer.produce(TOPIC, str(change * BATCHES + number), partition=index)
        producer.poll(0.002 * (1 + change % 5))
    changed.result()
    assert producer.flush(60) == 0, "the producer has unsent records"
    assert not errors, f"the brokers did not accept all records: {errors[:3]}"


def test_no_batch_overtakes_the_first_of_a_producer(tmp_path):
    """Each change of the leaders meets the first batches of another producer."""
    with Cluster(tmp_path) as cluster, ThreadPoolExecutor(1) as operator:
        cluster.create_topic(TOPIC, [[1, 2, 3] for _ in PARTITIONS])
        cluster.create_topic("other", [[1, 2, 3]])
        end = time.monotonic() + (SECONDS or 60)
        for change in itertools.takewhile(lambda _: time.monotonic() < end, itertools.count()):
            write_during_change(cluster, operator, change)
        cluster.wait_until_in_sync()
        cluster.stop()

    for index in PARTITIONS:
        batches = batches_in(directory_of(cluster[1], TOPIC, index)).values()
        numbers = [int(record.value) for record in records_in(b"".join(batches))]
        assert numbers == list(range((change + 1) * BATCHES)), f"partition {index} has {numbers}"
    print(f"{(change + 1) * len(PARTITIONS):,} first batches")


async def write_twice(cluster, kafka_python):
    librdkafka = Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True})
    async with AIOKafkaProducer(bootstrap_servers=cluster.bootstrap, enable_idempotence=True) as aiokafka:
        for values in ("ab", "cd"):
            topics = [Topic(cluster, name, [1]) for name in ("librdkafka", "kafka-python", "aiokafka")]
            for value in map(str.encode, values):
                librdkafka.produce("librdkafka", value)
                librdkafka.flush(60)
                kafka_python.send("kafka-python", value).get(60)
                await asyncio.wait_for(aiokafka.send_and_wait("aiokafka", value), 60)
            for topic in topics:
                topic.check_values(values)
                topic.delete()


def test_three_clients_continue_in_a_recreated_topic(tmp_path):
    """The first batch in each new log has the sequence number 2."""
    with Cluster(
        tmp_path, [COMBINED], properties={"auto.create.topics.enable": "false", "min.insync.replicas": 1}
    ) as cluster:
        kafka_python = KafkaProducer(bootstrap_servers=cluster.bootstrap, enable_idempotence=True)
        try:
            asyncio.run(write_twice(cluster, kafka_python))
        finally:
            kafka_python.close(timeout=60)


def test_a_new_leader_recognizes_retries_of_removed_batches(tmp_path):
    """A broker is away while its leader deletes or compacts batches. It then leads, also after a crash that damages its snapshots."""
    with Cluster(
        tmp_path, properties={"log.cleaner.backoff.ms": 100, "auto.leader.rebalance.enable": "false"}
    ) as cluster:
        deleted = Topic(cluster, "deleted", [1, 2, 3])
        passed = Topic(cluster, "passed", [1, 2, 3])
        compacted = Topic(
            cluster,
            "compacted",
            [1, 2, 3],
            {"cleanup.policy": "compact", "segment.ms": 1, "min.cleanable.dirty.ratio": 0},
        )

        def send(topic):
            offsets = [topic.write("old", key="k", producer=(7, 0, sequence))[0] for sequence in range(BATCHES)]
            assert offsets == list(range(BATCHES))

        cluster[1].stop()
        for sequence in range(1, 3 * BATCHES):
            passed.write("old", producer=(7, 0, sequence))
        expect(passed.delete_records(-1))

        send(deleted)
        send(compacted)
        expect(deleted.delete_records(BATCHES))

        compacted.write("new", "newer", "newest", key="k")
        cluster.until(lambda: compacted.records()[0].offset >= BATCHES, "the cleaner removes the records")

        for is_damaging in (False, True, False):
            for topic in (deleted, compacted):
                topic.restore_preferred_leader()
                send(topic)
            passed.restore_preferred_leader()
            # The partition never had the sequence number 0.
            for sequence, error in enumerate(["REQUEST_TIMED_OUT", *["DUPLICATE_SEQUENCE_NUMBER"] * 9, "NONE"]):
                expect(
                    passed.at_leader(
                        lambda node, sequence=sequence: passed.produce(node, "old", producer=(7, 0, sequence))
                    ),
                    error,
                )
            cluster[1].kill()
            for path in directory_of(cluster[1], "deleted", 0).iterdir():
                if is_damaging and path.suffix in (".snapshot", ".seed"):
                    path.write_bytes(bytes(path.stat().st_size))
            deleted.leader()
