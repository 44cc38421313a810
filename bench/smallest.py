"""A broker on the smallest machine: one core and 256 MB without swap. Linux enforces both limits, so this row needs root."""

import contextlib
import json
import os
import re
import subprocess
import sys
from pathlib import Path

from bench import measure
from bench.throughput import Load
from tests.harness.checks import Failure, wait_until
from tests.harness.clusters import COMBINED

MEMORY_BYTES = 256_000_000
LOAD = Load(gigabytes=1)
STEP_SECONDS_MAX = 60
# Apache Kafka's usual heap and the buffer of its log cleaner do not fit. Yeoul keeps its default settings.
SMALL_JVM = ["-Xmx96M", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:+ExitOnOutOfMemoryError"]
SMALL_KAFKA = {"log.cleaner.dedupe.buffer.size": 4 << 20}


@contextlib.contextmanager
def memory_limit():
    """Provides the words that run a command with the limit, which includes the command's page cache."""
    version_1 = re.search(r"^\d+:memory:/(.*)", Path("/proc/self/cgroup").read_text(), re.MULTILINE)
    if not version_1:
        yield ["systemd-run", "--quiet", "--scope", f"--property=MemoryMax={MEMORY_BYTES}", "--property=MemorySwapMax=0"]
        return
    group = Path("/sys/fs/cgroup/memory", version_1[1], f"yeoul-bench-{os.getpid()}")
    group.mkdir()
    try:
        (group / "memory.limit_in_bytes").write_text(str(MEMORY_BYTES))
        (group / "memory.swappiness").write_text("0")
        yield ["sh", "-c", 'echo $$ >"$0" && exec "$@"', group / "cgroup.procs"]
    finally:
        group.rmdir()


def check_enforced(wrapper):
    """A broken wrapper must not look like a broker that fails or survives."""
    def fits(size):
        return subprocess.run([*wrapper, sys.executable, "-c", f"b'x' * {size}"]).returncode == 0
    if not fits(1) or fits(MEMORY_BYTES):
        raise Failure("this machine does not enforce a memory limit. Run the row as root, with systemd or with cgroups of version 1")


def run(make, scale):
    """Writes 1 GB at full speed and reads it. A broker that exits or hangs has only the figures of its completed steps."""
    cluster, results = make([COMBINED]), {"smallest_survived": 0}
    node = cluster[1]
    if node.is_apache_kafka():
        node.jvm, node.extra = SMALL_JVM, SMALL_KAFKA
    with memory_limit() as limited:
        node.wrapper = [*limited, "taskset", "--cpu-list", str(max(os.sched_getaffinity(0)))]
        check_enforced(node.wrapper)
        try:
            with cluster:
                cluster.create_topic("load", partitions=LOAD.partitions)
                for command in ("produce", "consume"):
                    results[f"smallest_{command}_mb_s"] = mb_s(node, command, scale)
                results |= {"smallest_survived": 1, "smallest_peak_mb": measure.peak_resident_bytes(node.pid()) / 1e6}
        except Failure as failure:
            print(f"smallest: {failure}", file=sys.stderr)
    return results


def mb_s(node, command, scale):
    """Fails as soon as the broker exits. librdkafka would retry for minutes."""
    words = measure.arguments(command, node.bootstrap, {"topic": "load", "records": LOAD.records(scale), **LOAD.options()})
    with subprocess.Popen(words, stdout=subprocess.PIPE, text=True) as driver:
        try:
            wait_until(lambda: node.is_running() and driver.poll() is not None, STEP_SECONDS_MAX * max(1, scale), f"{command} ends", pause=0.1)
            result = json.loads(measure.finish(driver))
        finally:
            driver.kill()
    return result["bytes"] / 1e6 / result["seconds"]
