"""Two brokers and a witness beside three brokers: python -m bench.witness [produce] [12] [1000] [idle] [10000]

A number measures the interruption after `kill -9` with so many partitions. 10000 runs only by name. All timeouts have their defaults.
SCALE multiplies the sizes, ROUNDS (3) sets the kills for each figure, and BENCH_DIR selects the disk. Exits with 1 if a target is missed.
"""

import contextlib
import os
import random
import statistics
import tempfile
import time
from functools import partial
from pathlib import Path

from bench import many_partitions, measure
from bench.bad_machines import SCALE, fill, report
from bench.disk import require_space
from bench.parts import run_parts
from bench.replication import ASSIGNMENT, PARTITIONS, write_to_all
from bench.throughput import Load, whole
from tests.harness.checks import wait_until
from tests.harness.clusters import COMBINED, WITH_WITNESS, Cluster

LAYOUTS = [((COMBINED,) * 3, ASSIGNMENT), (WITH_WITNESS, [[1, 2], [2, 1]] * (PARTITIONS // 2))]
LOAD = Load(gigabytes=2)
ROUNDS = int(os.environ.get("ROUNDS", "3"))
IDLE_SECONDS = max(1, 10 * SCALE)
VICTIMS = {"a broker": False, "the broker that is the active controller": True}


@contextlib.contextmanager
def running(roles):
    with (
        tempfile.TemporaryDirectory(prefix="yeoul-bench-", dir=os.environ.get("BENCH_DIR")) as home,
        Cluster(Path(home), roles) as cluster,
    ):
        yield cluster


def produce():
    three, two = (produced(*layout) for layout in LAYOUTS)
    rate, cpu, stored = ratios = [own / other for own, other in zip(two, three, strict=True)]
    cells = [f"{other:,.2f} | {own:,.2f} ({ratio:.2f}×)" for other, own, ratio in zip(three, two, ratios, strict=True)]
    yield report("produce with `acks=all`: MB/s", cells[0], "≥ 1.2×", rate >= 1.2)
    yield report("CPU seconds of all nodes per GB", cells[1], "≤ 0.75×", cpu <= 0.75)
    yield report("GB on all disks after a stop", cells[2], "2/3", round(stored, 2) <= 0.67)


def produced(roles, assignment):
    """Returns the rate, the CPU time and the stored size. A tenth of the load comes first, as a warm-up."""
    gigabytes = LOAD.gigabytes * SCALE
    with running(roles) as cluster:
        require_space(cluster.home, 5 * gigabytes, "produce")
        cluster.create_topic("load", assignment)
        write_to_all(cluster, "load")
        fill(cluster, "load", LOAD.records(SCALE / 10))
        os.sync()
        before = measure.broker_cpu_seconds(cluster)
        seconds = measure.seconds_of(fill, cluster, "load", LOAD.records(SCALE))
        cpu_seconds = measure.broker_cpu_seconds(cluster) - before
        cluster.stop()
        stored = sum(path.stat().st_blocks * 512 for node in cluster.nodes for path in node.data.rglob("*"))
    return gigabytes * 1000 / seconds, cpu_seconds / gigabytes, stored / 1e9


def scaled(partitions):
    """Each topic has the same size, and a partition for each leader."""
    return max(3, whole(partitions * SCALE / len(many_partitions.TOPICS))) * len(many_partitions.TOPICS)


@contextlib.contextmanager
def with_partitions(partitions, roles, assignment):
    with running(roles) as cluster:
        producer = many_partitions.Producer(cluster, partitions // len(many_partitions.TOPICS), assignment)
        many_partitions.create(cluster, producer)
        yield cluster, producer


def interruption(partitions, target_seconds=None):
    three, two = (interruptions(partitions, *layout) for layout in LAYOUTS)
    for victim in VICTIMS:
        cells = " | ".join(
            f"{statistics.median(times[victim]):.2f} s (at most {max(times[victim]):.2f})" for times in (three, two)
        )
        target = (f"≤ {target_seconds} s", statistics.median(two[victim]) <= target_seconds) if target_seconds else ()
        yield report(f"`kill -9` of {victim}, until {partitions:,} partitions take a write", cells, *target)


def interruptions(partitions, roles, assignment):
    with with_partitions(partitions, roles, assignment) as (cluster, producer):
        return {
            victim: [failover_seconds(cluster, producer, is_active) for _ in range(ROUNDS)]
            for victim, is_active in VICTIMS.items()
        }


def failover_seconds(cluster, producer, is_active):
    settle(cluster, cluster.brokers if is_active else cluster.nodes)
    producer.write_to_all()
    # The result depends on the time since the last fetch and the last tick, so that time must be random.
    time.sleep(random.uniform(0.5, 1.5))
    active = cluster.active_controller()
    node = random.choice([node for node in cluster.brokers if (node is active) == is_active])
    return measure.seconds_of(node.kill) + measure.seconds_of(producer.write_to_all)


def settle(cluster, controllers):
    """Waits until one of these nodes is the active controller, the preferred replicas lead, and the witness has no logs."""

    def is_settled():
        if not many_partitions.restore_leaders(cluster.start()[1]) or (
            cluster.witness and any(cluster.witness.data.glob("many-*"))
        ):
            return False
        active = cluster.active_controller()
        if active not in controllers:
            active.pause()  # Unlike a restart, this keeps the memory of the process.
            cluster.active_controller()
            active.resume()
        return active in controllers

    wait_until(is_settled, many_partitions.SECONDS_MAX, "the cluster has recovered", pause=0.2)


def idle(partitions):
    with with_partitions(partitions, *LAYOUTS[1]) as (cluster, producer):
        yield idle_use(cluster, f"the idle witness, with {partitions:,} partitions")
        failover_seconds(cluster, producer, is_active=False)
        settle(cluster, [cluster.witness])
        yield idle_use(cluster, "the same after the absence of a broker")


def idle_use(cluster, figure):
    pid, note = cluster.witness.pid(), ", as the active controller" if cluster.witness.quorum() else ""
    time.sleep(IDLE_SECONDS / 2)
    before = measure.process_cpu_seconds(pid)
    time.sleep(IDLE_SECONDS)
    share, megabytes = (measure.process_cpu_seconds(pid) - before) / IDLE_SECONDS, measure.resident_bytes(pid) / 1e6
    return report(
        figure + note,
        f"| {megabytes:.0f} MB, {100 * share:.1f} % of a core",
        "≤ 40 MB, ≤ 1 %",
        megabytes <= 40 and share <= 0.01,
    )


if __name__ == "__main__":
    parts = {
        "produce": produce,
        "12": partial(interruption, 12, 1.5),
        "1000": partial(interruption, scaled(1000), 3),
        "idle": partial(idle, scaled(1000)),
        "10000": partial(interruption, scaled(10_000)),
    }
    run_parts(__doc__, parts, columns=("three brokers", "two brokers and a witness"), only_by_name="10000")
