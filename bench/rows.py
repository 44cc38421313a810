"""The benchmarks. Each function takes a factory for brokers and a scale, and returns its results by name."""

import functools
import os
import statistics
import time
from collections.abc import Callable
from dataclasses import dataclass

from bench import (
    backup_cpu,
    cloud_disk,
    groups,
    large_cluster,
    loads,
    many_clients,
    many_partitions,
    measure,
    one_record,
    reassignment,
    replication,
    share,
    smallest,
    throughput,
    tls,
    tools,
    transactions,
    write_limit,
)
from bench.throughput import GB, whole
from tests.harness.checks import wait_until

PARTITIONS = 16
RECORD_BYTES = 1024


def single(make, scale):
    """One record per request, on 64 connections with one outstanding request each."""
    options = {
        "topic": "single",
        "partitions": PARTITIONS,
        "connections": 64,
        "bytes": RECORD_BYTES,
        "acks": 1,
        "seconds": 15 * scale,
    }
    with make() as broker:
        measure.drive("create", broker.bootstrap, topic="single", partitions=PARTITIONS)
        measure.drive("single", broker.bootstrap, **options)
        result = measure.driven_with_use(broker, "single", **options)
        broker.stop()
    return {
        "single_per_s": result["records"] / result["seconds"],
        "single_p50_ms": result["p50_ms"],
        "single_p99_ms": result["p99_ms"],
        "single_cpu_us": result["broker_cpu_seconds"] / result["records"] * 1e6,
    }


def paced(make, scale):
    """End-to-end latency at 20,000 records per second, measured from the scheduled time of each record."""
    options = {
        "topic": "paced",
        "partitions": PARTITIONS,
        "rate": 20_000,
        "bytes": RECORD_BYTES,
        "linger": 5,
        "seconds": whole(60 * scale),
    }
    with make() as broker:
        measure.drive("create", broker.bootstrap, topic="paced", partitions=PARTITIONS)
        measure.drive("paced", broker.bootstrap, **options)
        result = measure.driven_with_use(broker, "paced", **options)
        broker.stop()
    figures = {f"paced_{name}_ms": result[f"{name}_ms"] for name in ("p50", "p90", "p99", "p999", "max")}
    return {
        **figures,
        "paced_cpu_us": result["broker_cpu_seconds"] / result["records"] * 1e6,
        "paced_written": result["disk_bytes"] / (result["records"] * RECORD_BYTES),
    }


def first_record_seconds(broker, topic, action):
    """Returns the time from the action that starts a broker to the first acknowledged record. The driver is already waiting."""
    driver = measure.begin("first", broker.bootstrap, topic=topic)
    begin = time.monotonic()
    action()
    driver.stdout.readline()
    seconds = time.monotonic() - begin
    measure.finish(driver)
    return seconds


def start(make, scale):
    """Time to format an empty directory, start, and acknowledge the first record. The first run is warm-up."""
    times = []
    for _ in range(1 + whole(3 * scale)):
        broker = make()

        def format_and_spawn(broker=broker):
            broker.format()
            broker.spawn()

        times.append(first_record_seconds(broker, "first", format_and_spawn))
        broker.stop()
    return {"start_s": statistics.median(times[1:])}


def restart(make, scale):
    """Restart with 3 GB in active segments, after kill -9 and after a clean shutdown."""
    records = whole(3 * GB / RECORD_BYTES * scale)
    with make() as broker:
        measure.drive("create", broker.bootstrap, topic="load", partitions=PARTITIONS)
        measure.drive(
            "produce", broker.bootstrap, topic="load", partitions=PARTITIONS, records=records, bytes=RECORD_BYTES
        )
        broker.kill()
        crashed = first_record_seconds(broker, "load", broker.spawn)
        stop_after_write_back(broker)
        clean = first_record_seconds(broker, "load", broker.spawn)
        broker.stop()
    return {"restart_clean_s": clean, "restart_killed_s": crashed}


def stop_after_write_back(broker):
    """Stops a broker that may have gigabytes in the page cache. It would write them while it stops, which takes minutes on a slow disk."""
    os.sync()
    broker.stop()


def idle_memory(make, scale):
    """Resident memory after the start on an empty directory."""
    with make() as broker:
        time.sleep(10 * scale)
        return {
            "idle_mb": measure.resident_bytes(broker.pid()) / 1e6,
            "idle_allocated_mb": measure.allocated_bytes(broker.pid()) / 1e6,
        }


def memory(make, scale):
    """Resident memory for idle connections, and for many partitions."""
    connections, partitions = whole(2000 * scale), whole(2000 * scale)
    with make() as broker:
        settle = max(1, 10 * scale)
        idle = measure.settled_resident_bytes(broker.pid(), settle)
        driver = measure.begin("idle", broker.bootstrap, connections=connections)
        connected = measure.settled_resident_bytes(broker.pid(), settle)
        measure.finish(driver)
        wait_until(lambda: open_files(broker.pid()) < connections / 2 + 500, 60, "the connections are closed")
        before = measure.settled_resident_bytes(broker.pid(), settle)
        created = measure.drive("create", broker.bootstrap, topic="many", partitions=partitions)
        after = measure.settled_resident_bytes(broker.pid(), settle)
        broker.stop()
    return {
        "connection_kb": (connected - idle) / connections / 1e3,
        "partition_kb": (after - before) / partitions / 1e3,
        "create_answered_s": created["answered_seconds"],
        "create_s": created["served_seconds"],
    }


def join(make, scale):
    """A hundred members join a classic group, without the initial delay, which is the same for both brokers. Then all of them rejoin."""
    delay_ms = 1000
    broker = make()
    broker.extra = {**broker.extra, "group.initial.rebalance.delay.ms": str(delay_ms)}
    with broker:
        options = {"members": whole(100 * scale), "rounds": whole(200 * scale), "delay": delay_ms}
        result = measure.drive("join", broker.bootstrap, **options)
        broker.stop()
    return {"join_ms": result["joined_seconds"] * 1e3, "rejoin_ms": result["rejoined_seconds"] * 1e3}


def partitions(make, scale):
    """10,000 partitions in four topics: time to create them, memory, and restart after kill -9."""
    topics, each = 4, whole(2500 * scale)
    with make() as broker:
        settle = max(1, 10 * scale)
        measure.drive("create", broker.bootstrap, topic="first", partitions=1)
        before = measure.settled_resident_bytes(broker.pid(), settle)
        made = [
            measure.drive("create", broker.bootstrap, topic=f"many-{number}", partitions=each)
            for number in range(topics)
        ]
        after = measure.settled_resident_bytes(broker.pid(), settle)
        broker.kill()
        restarted = first_record_seconds(broker, "first", broker.spawn)
        broker.stop()
    return {
        "partitions_create_s": sum(created["served_seconds"] for created in made),
        "partitions_kb": (after - before) / (topics * each) / 1e3,
        "partitions_restart_s": restarted,
    }


def open_files(pid):
    """Returns the number of open file descriptors of a process."""
    return len(os.listdir(f"/proc/{pid}/fd"))


def cleaner(make, scale):
    """Compaction of a 1 GB log, which removes nine tenths of it. Subtracts the CPU time of a run without the cleaner."""
    records = whole(GB / 272 * scale)
    broker = make()
    eager = {
        **broker.extra,
        "log.cleanup.policy": "compact",
        "log.segment.bytes": str(whole(max(1, 64 * scale)) << 20),
        "log.cleaner.backoff.ms": "100",
        "log.cleaner.min.cleanable.ratio": "0.01",
    }
    broker.extra = {**eager, "log.cleaner.enable": "false"}
    with broker:
        measure.drive("create", broker.bootstrap, topic="keyed", partitions=1)
        measure.drive("keyed", broker.bootstrap, topic="keyed", records=records, bytes=256, keys=whole(records / 10))
        broker.stop()
    logs = sorted((broker.data / "keyed-0").glob("*.log"))
    dirty = sum(path.stat().st_size for path in logs[:-1])
    broker.extra = eager
    spawned = time.monotonic()
    with broker:
        answered = time.monotonic()
        wait_until(lambda: cleaned_offset(broker, "keyed") >= int(logs[-1].stem), 600, "the log is cleaned")
        cleaned = time.monotonic()
        cpu_seconds = measure.process_cpu_seconds(broker.pid())
        broker.stop()
    broker.extra = {**eager, "log.cleaner.enable": "false"}
    with broker:
        time.sleep(cleaned - answered)
        cpu_seconds -= measure.process_cpu_seconds(broker.pid())
        broker.stop()
    return {
        "cleaner_mb_s": dirty / 1e6 / (cleaned - answered),
        "cleaner_cpu_s_gb": cpu_seconds / (dirty / GB),
        "cleaner_from_start_s": cleaned - spawned,
    }


def cleaned_offset(broker, topic):
    """Returns the offset up to which partition 0 of a topic is clean."""
    path = broker.data / "cleaner-offset-checkpoint"
    lines = path.read_text().splitlines() if path.exists() else []
    return next((int(line.split()[2]) for line in lines if line.startswith(f"{topic} 0 ")), 0)


@dataclass(frozen=True)
class Row:
    """A benchmark, and the disk space that it needs: `gigabytes` at scale 1, and `reserved_gb` at any scale, because each partition
    reserves some space for its next records. `from_memory` rows also run with acknowledgements before the flush, like Apache Kafka.
    `minimal` takes a directory and a scale, and measures the minimal server. `slow_disk` is a profile of tests/harness/slow_disk.py.
    `with_flushing_kafka` rows also run Apache Kafka with a flush for each write. `delays_flushes` rows change the delay while they run."""

    run: Callable
    gigabytes: float = 1
    reserved_gb: float = 1
    from_memory: bool = False
    is_cluster: bool = False
    with_kafka: bool = True
    with_flushing_kafka: bool = False
    delays_flushes: bool = False
    minimal: Callable | None = None
    slow_disk: str | None = None
    needs_root: bool = False

    def needed_gb(self, scale):
        return self.gigabytes * scale + self.reserved_gb


def load(name, gigabytes, reserved_gb=1, from_memory=False):
    """Returns the row for one of the loads that are not read."""
    return Row(functools.partial(throughput.only_produce, name), gigabytes, reserved_gb, from_memory)


ROWS = {
    "standard": Row(loads.standard, 20, reserved_gb=12, is_cluster=True, with_flushing_kafka=True, delays_flushes=True),
    "keys": Row(loads.keys, 12, reserved_gb=5, is_cluster=True, delays_flushes=True),
    "keys-cloud": Row(loads.keys_on_cloud_disk, 12, reserved_gb=5, is_cluster=True, needs_root=True),
    "flushes": Row(loads.flushes, 3, reserved_gb=2, is_cluster=True, with_kafka=False, delays_flushes=True),
    "late-readers": Row(cloud_disk.late_readers, 2),
    "backup": Row(backup_cpu.run, 4, with_kafka=False),
    "sweeps": Row(loads.sweeps, 20, reserved_gb=10, is_cluster=True, delays_flushes=True),
    "limit-fast": Row(write_limit.this_disk, 20, reserved_gb=10),
    "limit-slow": Row(write_limit.slow_flushes, 25, reserved_gb=10, delays_flushes=True),
    "ceilings": Row(write_limit.all_ceilings, 16, reserved_gb=5, with_kafka=False),
    "idle-consumers": Row(many_clients.idle_consumers),
    "commits": Row(many_clients.commits),
    "produce": Row(throughput.produce, 5, from_memory=True),
    "produce-long": load("produce-long", 15, from_memory=True),
    "produce-slow": Row(
        functools.partial(throughput.only_produce, "produce-slow"), 3, slow_disk="100MB", needs_root=True
    ),
    "produce-prepared": Row(throughput.prepared, 15, from_memory=True, minimal=throughput.minimal_prepared),
    "produce-small": load("produce-small", 3),
    "produce-lz4": load("produce-lz4", 4),
    "produce-1": load("produce-1", 5),
    "produce-256": load("produce-256", 5, reserved_gb=9),
    "produce-java": Row(throughput.java, 7),
    "produce-java-1": Row(cloud_disk.java, 2, is_cluster=True, needs_root=True),
    "late-groups": Row(cloud_disk.late_groups, 2, is_cluster=True, needs_root=True),
    "serial": Row(one_record.serial, minimal=functools.partial(one_record.minimal_serial, "serial", 1)),
    "trickle": Row(functools.partial(one_record.trickle, "trickle", 12), minimal=one_record.minimal_trickle),
    "trickle-1000": Row(functools.partial(one_record.trickle, "trickle-1000", 1000)),
    "trickle-session": Row(one_record.session_trickle),
    "smallest": Row(smallest.run, is_cluster=True, needs_root=True),
    "single": Row(single, 3, from_memory=True),
    "paced": Row(paced, 3, from_memory=True),
    "start": Row(start),
    "restart": Row(restart, 4),
    "idle": Row(idle_memory),
    "memory": Row(memory),
    "join": Row(join),
    "groups": Row(groups.run),
    "share": Row(share.run, 1),
    "partitions": Row(partitions),
    "behind": Row(smallest.behind, 2, is_cluster=True, needs_root=True),
    "cleaner": Row(cleaner, 3),
    "tools": Row(tools.tools, 12),
    "tls": Row(tls.rates, 5),
    "tls-handshakes": Row(tls.handshakes),
    "transactions": Row(functools.partial(transactions.run, 1), is_cluster=True),
    "cluster-transactions": Row(functools.partial(transactions.run, 3), is_cluster=True),
    "cluster-kill": Row(functools.partial(replication.failover, "kill"), is_cluster=True),
    "cluster-pause": Row(functools.partial(replication.failover, "pause"), is_cluster=True),
    "cluster-cut": Row(functools.partial(replication.failover, "cut"), is_cluster=True, needs_root=True),
    "cluster-serial": Row(
        one_record.cluster_serial,
        is_cluster=True,
        minimal=functools.partial(one_record.minimal_serial, "cluster-serial", 3),
    ),
    "cluster-memory": Row(replication.memory, 10, reserved_gb=2, is_cluster=True),
    "cluster-partitions": Row(many_partitions.run, 2, is_cluster=True),
    "cluster-million": Row(large_cluster.run, 3, is_cluster=True, with_kafka=False),
    "cluster-move": Row(reassignment.move, 22, reserved_gb=3, is_cluster=True),
    "cluster-rolling": Row(replication.rolling_restart, is_cluster=True),
    "cluster-produce": Row(replication.produce, 40, reserved_gb=3, from_memory=True, is_cluster=True),
    "cluster-paced": Row(replication.paced, 2, reserved_gb=2, from_memory=True, is_cluster=True),
}
