"""The benchmark of 10,000 partitions with 3 replicas on three combined nodes. The target is 100 MB for each node."""

import itertools
import statistics
import struct
import time
from concurrent.futures import ThreadPoolExecutor

from bench import measure
from bench.replication import ASSIGNMENT
from bench.throughput import whole
from tests.harness.batch import batch, record
from tests.harness.broker import ask, frame
from tests.harness.checks import check, wait_until
from tests.harness.clusters import error_of
from tests.harness.wire import KEYS

# Apache Kafka cannot create 10,000 partitions in a single request.
TOPICS = ["many-0", "many-1", "many-2", "many-3"]
PARTITIONS_PER_TOPIC = 2500
WRITE_ROUNDS = 20
SECONDS_MAX = 900
PRODUCER_ID = 1
# The producer requests no metadata. If the expected leader keeps rejecting a record, the producer offers it to all brokers.
ATTEMPTS_PER_SEARCH = 40
# A partition in a Produce response of version 3: index, error code, and 16 bytes for offset and time.
PRODUCED = struct.Struct(">ih16x")


class Producer:
    """An idempotent producer. It encodes its own requests, because the codec of the tests would take longer than the brokers."""

    def __init__(self, cluster, partitions_per_topic, assignment=ASSIGNMENT):
        self.cluster, self.indexes, self.sequences = cluster, range(partitions_per_topic), itertools.count()
        self.assignment = assignment

    def write_to_all(self):
        """Sends a record to each partition, until a leader acknowledges it."""
        records = batch(
            record(b"probe"), times=(int(time.time() * 1000),) * 2, producer=(PRODUCER_ID, 0, next(self.sequences))
        )
        pending, attempts = {topic: set(self.indexes) for topic in TOPICS}, itertools.count(1)

        def is_done():
            nodes = self.cluster.running_brokers()
            is_search = next(attempts) % ATTEMPTS_PER_SEARCH == 0
            requests = [
                produce_request(pending if is_search else led_by(node, nodes, pending, self.assignment), records)
                for node in nodes
            ]
            for response in pool.map(lambda node, request: ask(node.port, request, SECONDS_MAX), nodes, requests):
                for topic, indexes in acknowledged(response):
                    pending[topic] -= indexes
            return not any(pending.values())

        with ThreadPoolExecutor() as pool:
            wait_until(is_done, SECONDS_MAX, "all partitions acknowledge a record", pause=0.05)


def led_by(node, running, pending, assignment):
    """Returns the partitions whose first running replica is on this node."""
    ids = {other.id for other in running}
    leads = [next(filter(ids.__contains__, replicas)) == node.id for replicas in assignment]
    return {topic: [index for index in indexes if leads[index % len(leads)]] for topic, indexes in pending.items()}


def produce_request(pending, records):
    """Version 3, without a transactional id, with acks=all."""
    parts = [struct.pack(">hhii", -1, -1, 30_000, len(pending))]
    for topic, indexes in pending.items():
        parts.append(struct.pack(f">h{len(topic)}si", len(topic), topic.encode(), len(indexes)))
        parts += [struct.pack(">ii", index, len(records)) + records for index in indexes]
    return frame(KEYS["Produce"], 3, b"".join(parts))


def acknowledged(response):
    """Yields each topic of a response with its partitions that have no error."""
    end = 4
    for _ in range(*struct.unpack_from(">i", response)):
        (length,) = struct.unpack_from(">h", response, end)
        topic, count = struct.unpack_from(f">{length}si", response, end + 2)
        start = end + 2 + length + 4
        end = start + count * PRODUCED.size
        yield topic.decode(), {index for index, error in PRODUCED.iter_unpack(response[start:end]) if error == 0}


def run(make, scale):
    """Creates the partitions, writes to all of them, and kills two nodes in turn."""
    with make() as cluster:
        producer = Producer(cluster, whole(PARTITIONS_PER_TOPIC * scale))
        results = {"create_s": measure.seconds_of(create, cluster, producer), "created_mb": largest_mb(cluster)}
        times = [paced_write_seconds(producer) for _ in range(whole(WRITE_ROUNDS * scale))]
        results |= {
            "write_s": statistics.median(times),
            "write_max_s": max(times),
            "written_mb": largest_mb(cluster),
            "failover_mb": 0,
        }
        for role in ("broker", "controller"):
            results[f"{role}_s"] = failover_seconds(cluster, producer, role)
            results["failover_mb"] = max(results["failover_mb"], largest_mb(cluster))
    return {f"many_{name}": value for name, value in results.items()}


def create(cluster, producer):
    assignments = [
        {"partition_index": index, "broker_ids": ids}
        for index, ids in zip(producer.indexes, itertools.cycle(producer.assignment))
    ]
    for name in TOPICS:
        topic = {"name": name, "num_partitions": -1, "replication_factor": -1, "assignments": assignments}
        (result,) = cluster[1].ask("CreateTopics", 7, {"topics": [topic]}, seconds=SECONDS_MAX)["topics"]
        check(result["error_code"] == 0, f"CreateTopics of {name} failed with {error_of(result)}")
    producer.write_to_all()


def paced_write_seconds(producer):
    seconds = measure.seconds_of(producer.write_to_all)
    time.sleep(max(0, 1 - seconds))
    return seconds


def largest_mb(cluster):
    return max(measure.resident_bytes(node.pid()) for node in cluster.running_brokers()) / 1e6


def failover_seconds(cluster, producer, role):
    """Kills the active controller or another node. The node leads a third of the partitions."""
    for node in cluster.nodes:
        if not node.process:
            node.spawn()
    wait_until(
        lambda: cluster.brokers_are_listed() and restore_leaders(cluster[1]),
        SECONDS_MAX,
        "the cluster has recovered",
        pause=1,
    )
    producer.write_to_all()
    active = cluster.active_controller()
    node = active if role == "controller" else next(node for node in cluster.nodes if node is not active)
    return measure.seconds_of(node.kill) + measure.seconds_of(producer.write_to_all)


def restore_leaders(node):
    """Requests preferred elections. Returns whether all replicas are in sync and each first replica leads."""
    node.ask("ElectLeaders", 2, {"topic_partitions": None})
    rows = [row for topic in node.ask("Metadata", 12, {"topics": None})["topics"] for row in topic["partitions"]]
    return all(
        len(row["isr_nodes"]) == len(row["replica_nodes"]) and row["leader_id"] == row["replica_nodes"][0]
        for row in rows
    )
