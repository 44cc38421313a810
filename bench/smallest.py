"""A broker with 256 MB and no swap. Linux enforces the limit, so these rows need root."""

import contextlib
import json
import os
import statistics
import subprocess
import sys
import time

from bench import measure, page_cache
from bench.throughput import Load
from tests.harness.cgroups import memory_limit
from tests.harness.checks import Failure, wait_until
from tests.harness.clusters import COMBINED

MEMORY_BYTES = 256_000_000
LOAD = Load(gigabytes=1)
STEP_SECONDS_MAX = 60
STREAM = {"topics": "steady", "partitions": LOAD.partitions, "rate": 5000, "bytes": LOAD.value_bytes, "linger": 5}
STREAM_SECONDS = 12
# Apache Kafka's usual heap and the buffer of its log cleaner do not fit. Yeoul keeps its default settings.
SMALL_JVM = ["-Xmx96M", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:+ExitOnOutOfMemoryError"]
SMALL_KAFKA = {"log.cleaner.dedupe.buffer.size": 4 << 20}


@contextlib.contextmanager
def small_broker(make, wrapper=()):
    """Provides a broker that has the memory limit and has not started, and its cluster."""
    cluster = make([COMBINED])
    node = cluster[1]
    if node.is_apache_kafka():
        node.jvm, node.extra = SMALL_JVM, SMALL_KAFKA
    with memory_limit(MEMORY_BYTES) as limited:
        node.wrapper = [*limited, *wrapper]
        check_enforced(node.wrapper)
        yield node, cluster


def check_enforced(wrapper):
    """A broken wrapper must not look like a broker that fails or survives."""

    def fits(size):
        return subprocess.run([*wrapper, sys.executable, "-c", f"b'x' * {size}"]).returncode == 0

    if not fits(1) or fits(MEMORY_BYTES):
        raise Failure(
            "this machine does not enforce a memory limit. Run the row as root, with systemd or with cgroups of version 1"
        )


def run(make, scale):
    """Writes 1 GB at full speed and reads it, on one core. A broker that exits or hangs has only the figures of its completed steps."""
    results = {"smallest_survived": 0}
    with small_broker(make, ["taskset", "--cpu-list", str(max(os.sched_getaffinity(0)))]) as (node, cluster):
        try:
            with cluster:
                cluster.create_topic("load", partitions=LOAD.partitions)
                for command in ("produce", "consume"):
                    results[f"smallest_{command}_mb_s"] = mb_s(node, command, scale)
                results |= {"smallest_survived": 1, "smallest_peak_mb": measure.peak_resident_bytes(node.pid()) / 1e6}
        except AssertionError as failure:
            print(f"smallest: {failure}", file=sys.stderr)
    return results


def behind(make, scale):
    """A producer's latency without and with a replay of four times the memory. The row fails if Yeoul exits or hangs."""
    with small_broker(make) as (node, cluster):
        try:
            with cluster:
                return {"behind_survived": 1, **replay_figures(node, scale)}
        except AssertionError as failure:
            if not node.is_apache_kafka():
                raise
            print(f"behind: {failure}", file=sys.stderr)
            return {"behind_survived": 0}


def replay_figures(node, scale):
    for topic in ("load", "steady"):
        measure.drive("create", node.bootstrap, topic=topic, partitions=LOAD.partitions)
    mb_s(node, "produce", scale)
    page_cache.evict(node, "load")
    seconds, rates = STREAM_SECONDS * scale, []
    quiet = p99_ms_during(node, seconds, lambda: time.sleep(seconds))
    before = measure.disk_read_bytes(node.pid())
    disturbed = p99_ms_during(node, seconds, lambda: rates.append(mb_s(node, "consume", scale)))
    return {
        "behind_quiet_p99_ms": quiet,
        "behind_p99_ms": disturbed,
        "behind_times": disturbed / quiet,
        "behind_read_mb_s": statistics.harmonic_mean(rates),
        "behind_disk_gb": (measure.disk_read_bytes(node.pid()) - before) / 1e9 / len(rates),
    }


def p99_ms_during(node, seconds, action):
    """Repeats the action for at least this time, beside a steady producer."""
    with measure.begin("steady", node.bootstrap, **STREAM) as producer:
        try:
            deadline = time.monotonic() + seconds
            while time.monotonic() < deadline:
                action()
            producer.stdin.close()
            return result_of(producer, node, STEP_SECONDS_MAX)["p99_ms"]
        finally:
            producer.kill()


def result_of(driver, node, seconds):
    """Fails as soon as the broker exits. librdkafka would retry for minutes."""
    wait_until(lambda: node.is_running() and driver.poll() is not None, seconds, f"{driver.args[1]} ends", pause=0.02)
    if driver.returncode != 0:
        raise RuntimeError(f"bench-driver failed with exit code {driver.returncode}")
    return json.load(driver.stdout)


def mb_s(node, command, scale):
    words = measure.arguments(
        command, node.bootstrap, {"topic": "load", "records": LOAD.records(scale), **LOAD.options()}
    )
    with subprocess.Popen(words, stdout=subprocess.PIPE, text=True) as driver:
        try:
            result = result_of(driver, node, STEP_SECONDS_MAX * max(1, scale))
        finally:
            driver.kill()
    return result["bytes"] / 1e6 / result["seconds"]
