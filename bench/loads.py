"""The loads that users have: those of the OpenMessaging Benchmark at the size of a small machine, and keys over many partitions.

A JVM needs long to start and to warm up, so the loads of a row share their brokers.
"""

import json
from dataclasses import dataclass, replace
from typing import Any

from bench import cloud_disk, measure
from bench.delays import CLOUD_FLUSH_MS, flushes_slower_by
from bench.figures import SWEEPS
from bench.throughput import Load, rates_with_disk, whole
from tests.harness.broker import Broker
from tests.harness.checks import check
from tests.harness.clusters import COMBINED, Cluster

SECONDS, SWEEP_SECONDS = 8, 5
# Yeoul's journal grows during the warm-up. The JVMs of three nodes share the cores while they compile.
WARM_UP_SECONDS, JVM_WARM_UP_SECONDS = 3, {1: 25, 3: 45}
DISKS = {"fast": 0, "slow": CLOUD_FLUSH_MS}
# All other work takes much less time than this, so a duration divided by it is a number of flushes.
COUNTED_FLUSH_MS = 30


@dataclass(frozen=True)
class Producers:
    """Producers at full speed. Each keeps `requests` in flight to each leader, and a batch has `batch` records of `bytes`."""

    topic: str
    partitions: int
    producers: int
    requests: int
    batch: int
    bytes: int = 1024
    consumer: str = "no"

    def create(self, cluster, replicas=None):
        cluster.create_topic(self.topic, in_turn(cluster, self.partitions, replicas))

    def send(self, cluster: Broker | Cluster, seconds: float) -> dict[str, Any]:
        return measure.drive("spread", cluster.bootstrap, seconds=seconds, **vars(self))

    def measured(self, name: str, cluster: Broker | Cluster, seconds: float) -> dict[str, float]:
        result = measure.with_use(cluster, lambda: self.send(cluster, seconds))
        return rates_with_disk(name, result) | {f"{name}_p99_ms": result["p99_ms"]}


# Keys spread the records of a producer over all partitions, so its batches stay small.
KEYS = Producers("keys", partitions=300, producers=50, requests=1, batch=2)
FULL_SPEED = Producers("full", partitions=100, producers=4, requests=5, batch=128, consumer="yes")
FIXED_RATE = {"topic": "fixed", "partitions": 16, "rate": 5000, "bytes": 1024, "linger": 5}
BACKLOG = Load(gigabytes=0.5, partitions=FIXED_RATE["partitions"])
BULK = Producers("bulk", partitions=3, producers=1, requests=4, batch=960)
ONE_PARTITION = Producers("one", partitions=1, producers=4, requests=4, batch=960)


def in_turn(cluster, partitions, replicas=None):
    """Returns an assignment in which the brokers lead the partitions in turn. By default, each has all partitions."""
    ids = [node.id for node in cluster.brokers]
    return [[ids[(index + place) % len(ids)] for place in range(replicas or len(ids))] for index in range(partitions)]


def warm_up_seconds(cluster):
    return JVM_WARM_UP_SECONDS[len(cluster.nodes)] if cluster[1].is_apache_kafka() else WARM_UP_SECONDS


def keys(make, scale):
    """Keys over 300 partitions on one node, on both disks."""
    results = {}
    with make([COMBINED]) as cluster:
        KEYS.create(cluster)
        KEYS.send(cluster, warm_up_seconds(cluster) * scale)
        for disk, delay_ms in DISKS.items():
            with flushes_slower_by(delay_ms):
                results |= KEYS.measured(f"keys_{disk}", cluster, SECONDS * scale)
    return results


def keys_on_cloud_disk(make, scale):
    """The same with the limits of a cloud disk. It runs longer, because an empty journal takes a burst at twice the rate."""
    with cloud_disk.limited_broker(make) as node:
        KEYS.create(node.cluster)
        KEYS.send(node.cluster, warm_up_seconds(node.cluster) * scale)
        return KEYS.measured("keys-cloud", node.cluster, 2 * SECONDS * scale)


def standard(make, scale):
    """The four loads with three replicas and a live consumer, on both disks."""
    at_full_speed = [FULL_SPEED, replace(KEYS, consumer="yes")]
    backlog = {"topic": FIXED_RATE["topic"], "records": BACKLOG.records(scale), **BACKLOG.options()}
    results = {}
    with make() as cluster:
        cluster.create_topic(FIXED_RATE["topic"], in_turn(cluster, BACKLOG.partitions))
        measure.drive("produce", cluster.bootstrap, **backlog)
        seconds_each = warm_up_seconds(cluster) * scale / 3
        for load in at_full_speed:
            load.create(cluster)
            load.send(cluster, seconds_each)
        measure.drive("paced", cluster.bootstrap, seconds=whole(seconds_each), **FIXED_RATE)

        for disk, delay_ms in DISKS.items():
            with flushes_slower_by(delay_ms):
                fixed = measure.driven_with_use(cluster, "paced", seconds=whole(SECONDS * scale), **FIXED_RATE)
                results |= {f"standard-fixed_{disk}_{name}": fixed[name] for name in ("p50_ms", "p99_ms")}
                results |= beside_backlog(f"standard-backlog_{disk}", cluster, backlog, scale)
                for load in at_full_speed:
                    results |= load.measured(f"standard-{load.topic}_{disk}", cluster, SECONDS * scale)
    return results


def beside_backlog(name, cluster, backlog, scale):
    """The fixed rate, while a second consumer reads the backlog of the same topic."""
    with measure.begin("paced", cluster.bootstrap, seconds=whole(SECONDS * scale), **FIXED_RATE) as live:
        late = measure.drive("consume", cluster.bootstrap, **backlog)
        p99_ms = json.loads(measure.finish(live))["p99_ms"]
    return {f"{name}_p99_ms": p99_ms, f"{name}_mb_s": late["bytes"] / 1e6 / late["seconds"]}


def flushes(make, scale):
    """Counts the flushes that one small record waits for on three nodes, and the bytes that one partition moves for each flush."""
    seconds = SECONDS * scale
    small = {"partitions": 3, "bytes": 200}
    alone = replace(ONE_PARTITION, topic="alone")

    def count():
        options = {"topic": "probe", "seconds": seconds, "pause": COUNTED_FLUSH_MS, **small}
        return measure.drive("serial", cluster.bootstrap, **options)["p50_ms"] / COUNTED_FLUSH_MS

    def count_beside(command, **options):
        with measure.begin(command, cluster.bootstrap, **options) as other:
            waits = count()
            measure.finish(other)
        return waits

    def mb_for_each_flush(load):
        result = load.send(cluster, seconds / 2)
        return result["bytes"] / 1e6 / (result["seconds"] * 1000 / COUNTED_FLUSH_MS)

    with make() as cluster:
        probe, busy = (Producers(topic, producers=1, requests=1, batch=1, **small) for topic in ("probe", "busy"))
        for load in (probe, busy, BULK, ONE_PARTITION, alone):
            load.create(cluster, replicas=1 if load is alone else 3)
            load.send(cluster, 0)

        with flushes_slower_by(COUNTED_FLUSH_MS):
            idle = count()
            check(idle >= 1, f"a flush escapes the delay: a record waits for {idle:.2f} flushes")
            return {
                "flushes_idle": idle,
                "flushes_busy": count_beside("steady", topics="busy", rate=600, linger=0, **small),
                "flushes_own": count_beside("steady", topics="probe", rate=600, linger=0, **small),
                "flushes_bulk": count_beside("spread", seconds=seconds, **vars(BULK)),
                "flushes_alone_mb": mb_for_each_flush(alone),
                "flushes_replicated_mb": mb_for_each_flush(ONE_PARTITION),
            }


def sweeps(make, scale):
    """Varies one thing at a time, starting from keys on one node with the flush of a cloud disk."""
    base = {"partitions": KEYS.partitions, "batch": KEYS.batch * KEYS.bytes, "flush": CLOUD_FLUSH_MS}
    points, results = {}, {}
    with make([COMBINED]) as cluster:
        KEYS.create(cluster)
        KEYS.send(cluster, warm_up_seconds(cluster) * scale)
        for varied, (_, values) in SWEEPS.items():
            for value in values:
                point = tuple((base | {varied: value}).values())
                if point not in points:
                    points[point] = sweep_point(cluster, *point, scale)
                results |= {f"sweep-{varied}-{value}{key}": found for key, found in points[point].items()}
    return results


def sweep_point(cluster, partitions, batch_bytes, flush_ms, scale):
    """The names of the results lack their beginning."""
    record_bytes = min(batch_bytes, KEYS.bytes)
    load = replace(KEYS, batch=batch_bytes // record_bytes, bytes=record_bytes)
    if partitions != KEYS.partitions:
        load = replace(load, topic=f"keys{partitions}", partitions=partitions)
        load.create(cluster)
    load.send(cluster, scale if load.topic == KEYS.topic else WARM_UP_SECONDS * scale)

    with flushes_slower_by(flush_ms):
        return load.measured("", cluster, SWEEP_SECONDS * scale)
