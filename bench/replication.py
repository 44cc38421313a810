"""The benchmarks of a cluster of three combined nodes. Each function takes a factory for clusters and a scale."""

import contextlib
import json
import random
import re
import statistics
import subprocess
import time
from collections import defaultdict
from itertools import pairwise

from bench import measure
from bench.throughput import Load, rates_with_disk, whole
from tests.harness.batch import batch, record
from tests.harness.broker import java, yeoul_binary
from tests.harness.checks import check, wait_until
from tests.harness.clusters import SECONDS_MAX, Node
from tests.harness.network import Network

PARTITIONS = 12
# Each node leads a third of the partitions, and its partitions fail over to both other nodes.
ASSIGNMENT = [[1, 2, 3], [2, 3, 1], [3, 1, 2], [1, 3, 2], [2, 1, 3], [3, 2, 1]] * (PARTITIONS // 6)
LOAD = Load(gigabytes=12, partitions=PARTITIONS)
HEARTBEAT_SECONDS = 2
DUMPED_RECORD = re.compile(r"^\| offset: (\d+) .*? payload: (.*)$", re.MULTILINE)
FAULTS = {"kill": Node.kill, "pause": Node.pause}


def create(cluster, topic):
    """Creates a topic, and waits until each partition has acknowledged a record."""
    cluster.create_topic(topic, ASSIGNMENT)
    write_to_all(cluster, topic)


def write_to_all(cluster, topic, without=None):
    """Offers a record for each partition to all running brokers, until a leader acknowledges it."""
    pending = set(range(PARTITIONS))

    def is_done():
        for node in cluster.running_brokers():
            if node is not without:
                pending.difference_update(acknowledged(node, topic, pending))
        return not pending

    wait_until(is_done, SECONDS_MAX, f"all partitions of {topic} acknowledge a record", pause=0.01)


def acknowledged(node, topic, partitions):
    """Sends a record to each partition with acks=all, and returns the partitions that acknowledge it."""
    records = batch(record(b"probe"), times=(int(time.time() * 1000),) * 2)
    data = [{"name": topic, "partition_data": [{"index": index, "records": records} for index in partitions]}]
    responses = (
        node.ask("Produce", 9, {"acks": -1, "timeout_ms": 30_000, "topic_data": data})["responses"]
        if partitions
        else []
    )
    return {row["index"] for response in responses for row in response["partition_responses"] if row["error_code"] == 0}


def failover(fault, make, scale):
    """The time from a fault of a leader until all partitions have acknowledged a new record."""
    results, cluster = {}, make()
    with contextlib.ExitStack() as stack:
        apply, heal = link_fault(cluster, stack) if fault == "cut" else (FAULTS[fault], lambda: None)
        stack.enter_context(cluster)
        for role in ("broker", "controller"):
            times = []
            for count in range(whole(5 * scale)):
                times.append(failover_seconds(cluster, apply, role, f"{role}-{count}"))
                heal()
            results |= {f"{fault}_{role}_s": statistics.median(times), f"{fault}_{role}_max_s": max(times)}
    return results


def link_fault(cluster, stack):
    """Gives each node its own network until the stack ends. Returns a function that cuts the links of a node, and a function that heals them."""
    network = Network(cluster.nodes, stack)

    def isolate(node):
        for other in set(cluster.nodes) - {node}:
            network.cut(node, other)

    return isolate, network.heal


def failover_seconds(cluster, apply, role, topic):
    """Applies a fault to the active controller or to another node, after the cluster has recovered from the previous fault."""
    recover(cluster)
    create(cluster, topic)
    # The result depends on the time since the last heartbeat, so that time must be random.
    time.sleep(random.uniform(1, 1 + HEARTBEAT_SECONDS))
    active = cluster.active_controller()
    node = active if role == "controller" else random.choice([node for node in cluster.nodes if node is not active])
    begin = time.monotonic()
    apply(node)
    write_to_all(cluster, topic, without=node)
    return time.monotonic() - begin


def recover(cluster):
    """Resumes or starts all nodes, and waits until their replicas are in sync."""
    for node in cluster.nodes:
        if node.is_paused:
            node.resume()
    cluster.start()
    cluster.wait_until_in_sync()


def rolling_restart(make, _):
    """Restarts each node while Kafka's Java producer sends 1,000 records per second."""
    with make() as cluster:
        create(cluster, "rolling")
        output = cluster.home / "producer.json"
        with start_producer(cluster, "rolling", output) as producer:
            try:
                wait_until(
                    lambda: output.read_text().count("send_success") > 2000,
                    SECONDS_MAX,
                    "the producer is warm",
                    pause=0.2,
                )
                seconds = restart_each(cluster)
                check(producer.poll() is None, f"the producer exited with {producer.returncode}")
            finally:
                producer.terminate()
        events = [json.loads(line) for line in output.read_text().splitlines() if line.startswith("{")]
    (totals,) = [event for event in events if event["name"] == "tool_data"]
    return {
        "rolling_failed": totals["sent"] - totals["acked"],
        "rolling_gap_ms": longest_gap_ms(events),
        "rolling_s": seconds,
    }


def start_producer(cluster, topic, output):
    """Starts kafka-verifiable-producer with the default of the Java client for retries, which the tool would disable."""
    settings = cluster.home / "producer.properties"
    settings.write_text(f"retries={2**31 - 1}\n")
    flags = [
        "--bootstrap-server",
        cluster.bootstrap,
        "--topic",
        topic,
        "--throughput",
        "1000",
        "--repeating-keys",
        "100",
    ]
    with open(output, "wb") as file:
        command = java(
            ["org.apache.kafka.tools.VerifiableProducer", *flags, "--command-config", settings], log_level="OFF"
        )
        return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=file)


def restart_each(cluster):
    """Returns the duration of a rolling restart in seconds."""
    begin = time.monotonic()
    for node in cluster.nodes:
        node.stop()
        recover(cluster)
    return time.monotonic() - begin


def longest_gap_ms(events):
    """Returns the longest time between two acknowledgements of the same partition."""
    times = defaultdict(list)
    for event in events:
        if event["name"] == "producer_send_success":
            times[event["partition"]].append(event["timestamp"])
    return max(later - earlier for series in times.values() for earlier, later in pairwise(series))


def produce(make, scale):
    """Sends 12 GB after 1 GB as warm-up. No node fails, so each fence and each election during this time is a false alarm."""
    with make() as cluster:
        for topic in ("warm", "load"):
            create(cluster, topic)
        before = cluster.active_controller().quorum()
        measure.drive(
            "produce", cluster.bootstrap, topic="warm", records=LOAD.records(scale / LOAD.gigabytes), **LOAD.options()
        )
        result = measure.driven_with_use(
            cluster, "produce", topic="load", records=LOAD.records(scale), **LOAD.options()
        )
        counts = {f"cluster-produce_{name}": count for name, count in alarms(cluster, before).items()}
    return rates_with_disk("cluster-produce", result) | counts


def memory(make, scale):
    """The resident memory of the largest node, a minute after a consumer has read 3 GB."""
    load = Load(gigabytes=3, partitions=PARTITIONS)
    with make() as cluster:
        create(cluster, "load")
        measure.drive("produce", cluster.bootstrap, topic="load", records=load.records(scale), **load.options())
        # `create` has written a record to each partition.
        measure.drive(
            "consume", cluster.bootstrap, topic="load", records=load.records(scale) + PARTITIONS, partitions=PARTITIONS
        )
        time.sleep(60 * scale)
        return {
            "cluster-memory_mb": max(measure.resident_bytes(node.pid()) for node in cluster.nodes) / 1e6,
            "cluster-memory_peak_mb": max(measure.peak_resident_bytes(node.pid()) for node in cluster.nodes) / 1e6,
        }


def alarms(cluster, before):
    """Counts the reactions to failures in the metadata log since this state of the quorum. Polling the metadata would miss short changes."""
    active = cluster.active_controller()
    after = active.quorum()
    # Until Yeoul stops, the newest records are only in its journal.
    active.stop()
    records = metadata_records(active, range(before["high_watermark"], after["high_watermark"]))
    changes = [entry["data"] for entry in records if entry["type"] == "PARTITION_CHANGE_RECORD"]
    registrations = [entry["data"] for entry in records if entry["type"] == "BROKER_REGISTRATION_CHANGE_RECORD"]
    return {
        "fences": sum(registration.get("fenced") == 1 for registration in registrations),
        "leader_changes": sum("leader" in change for change in changes),
        "isr_changes": sum("isr" in change for change in changes),
        "elections": after["leader_epoch"] - before["leader_epoch"],
    }


def metadata_records(node, offsets):
    files = ",".join(map(str, sorted(node.data.glob("__cluster_metadata-0/*.log"))))
    dump = subprocess.check_output(
        [yeoul_binary(), "dump-log", "--cluster-metadata-decoder", "--files", files], text=True
    )
    return [json.loads(payload) for offset, payload in DUMPED_RECORD.findall(dump) if int(offset) in offsets]


def paced(make, scale):
    """End-to-end latency at 5,000 records per second, after a warm-up of the same length."""
    options = {
        "topic": "paced",
        "partitions": PARTITIONS,
        "rate": 5000,
        "bytes": LOAD.value_bytes,
        "linger": 5,
        "seconds": whole(60 * scale),
    }
    with make() as cluster:
        create(cluster, "paced")
        measure.drive("paced", cluster.bootstrap, **options)
        result = measure.driven_with_use(cluster, "paced", **options)
    figures = {f"cluster-paced_{name}_ms": result[f"{name}_ms"] for name in ("p50", "p99", "p999", "max")}
    return {**figures, "cluster-paced_cpu_us": result["broker_cpu_seconds"] / result["records"] * 1e6}
