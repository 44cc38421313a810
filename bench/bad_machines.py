"""The effect of one bad machine on producers: python -m bench.bad_machines [hanging] [slow] [damaged] [overload]

Each part has a new cluster with three brokers and default timeouts. `hanging` and `slow` need root. SCALE multiplies the sizes and the
quiet time, and BENCH_DIR selects the disk. Exits with 1 if a target is missed.
"""

import filecmp
import os
import subprocess
import tempfile
import threading
import time
from datetime import datetime
from functools import partial
from pathlib import Path

from confluent_kafka import Producer

from bench.disk import require_space
from bench.parts import run_parts
from bench.replication import LOAD, PARTITIONS, alarms, create
from tests.harness.bad_disks import flip_middle_byte, frozen, on_own_disks, on_served_disk
from tests.harness.broker import yeoul_binary
from tests.harness.checks import check, same, wait_until
from tests.harness.clusters import BROKER, COMBINED, CONTROLLER, SECONDS_MAX, Cluster
from tests.harness.slow_disk import degraded

SCALE = float(os.environ.get("SCALE", "1"))
RECORDS_PER_SECOND, WARM_UP_SECONDS, QUIET_SECONDS, WINDOW_SECONDS = 100, 3, max(1, 10 * SCALE), 5
HANGING_TARGET_SECONDS, SLOW_TARGET_SECONDS = 15, 45
SEGMENT_BYTES = max(1 << 20, int(SCALE * (1 << 30)))


class Stream:
    """During the block, librdkafka sends records to all partitions with acks=all. A latency starts at the record's scheduled time."""

    def __init__(self, cluster, topic, partitions=PARTITIONS, records_per_second=RECORDS_PER_SECOND):
        self.producer = Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True, "log_level": 0})
        self.topic, self.partitions, self.latencies, self.errors = topic, partitions, {}, []
        self.records_per_second = records_per_second
        self.thread, self.has_ended = threading.Thread(target=self.run), False

    def __enter__(self):
        self.begin = time.time()
        self.thread.start()
        return self

    def __exit__(self, *_):
        self.has_ended = True
        self.thread.join()
        self.producer.flush(WINDOW_SECONDS)

    def run(self):
        number = 0
        while not self.has_ended:
            now = time.time()
            while (due := self.begin + number / self.records_per_second) <= now:
                self.send(number, due)
                number += 1
            self.producer.poll(0.001)

    def send(self, number, due):
        def note(error, _):
            self.errors += [error] if error else []
            self.latencies[number] = time.time() - due

        self.producer.produce(self.topic, bytes(LOAD.value_bytes), partition=number % self.partitions, on_delivery=note)

    def sorted_latencies(self, start, seconds):
        """Waits for the records that are due in this period, and returns their latencies in seconds."""
        first = int((start - self.begin) * self.records_per_second)
        numbers = range(first, first + int(seconds * self.records_per_second) + 1)
        wait_until(
            lambda: all(number in self.latencies for number in reversed(numbers)),
            SECONDS_MAX,
            "the records are acknowledged",
            pause=0.1,
        )
        same(self.errors, [])
        return sorted(self.latencies[number] for number in numbers)

    def p99_ms(self, start, seconds):
        latencies = self.sorted_latencies(start, seconds)
        return latencies[len(latencies) * 99 // 100] * 1000

    def quiet_p99_ms(self, seconds=QUIET_SECONDS):
        return self.p99_ms(self.begin + WARM_UP_SECONDS, seconds)


def report(figure: str, result: object, target: str = "", is_reached: bool = True) -> bool:
    print(f"| {figure} | {result} | {target}{'' if is_reached else ' **missed**'} |", flush=True)
    return is_reached


def hanging(cluster):
    with on_own_disks(cluster):
        active = hanging_seconds(cluster.active_controller(), "active")
        cluster.wait_until_in_sync()
        other = hanging_seconds(cluster[cluster.active_controller().id % 3 + 1], "other")
    return report(
        "hanging disk, until all partitions take writes",
        f"active controller {active:.1f} s, another node {other:.1f} s",
        f"≤ {HANGING_TARGET_SECONDS} s",
        max(active, other) <= HANGING_TARGET_SECONDS,
    )


def hanging_seconds(node, topic):
    """The longest wait of the first records after the fault. It includes the client's search for the new leaders."""
    create(node.cluster, topic)
    with Stream(node.cluster, topic) as stream:
        stream.quiet_p99_ms(seconds=1)
        with frozen(node):
            return stream.sorted_latencies(time.time(), 1)[-1]


def slow(cluster):
    """Each flush of a follower takes 0.6 s. The result is the start of the first window with a good p99."""
    with on_served_disk(cluster[3]) as disk:
        cluster.create_topic("slow", [[1, 2, 3], [2, 1, 3]])
        with Stream(cluster, "slow", partitions=2) as stream:
            quiet = stream.quiet_p99_ms()
            with degraded(disk):
                p99s = list(p99s_until(stream, 2 * quiet))
    seconds = len(p99s) - 1
    result = f"{'' if p99s[-1] <= 2 * quiet else 'more than '}{seconds} s; p99 {quiet:.1f} ms before, {max(p99s):.0f} at worst, {p99s[-1]:.1f} after"
    if "a disk has finished no write" in cluster[3].log.read_text():
        result += "; the disk counted as hanging"
    return report(
        "slow follower, until p99 is within 2× of quiet",
        result,
        f"≤ {SLOW_TARGET_SECONDS} s",
        seconds <= SLOW_TARGET_SECONDS,
    )


def p99s_until(stream, good_ms):
    """Yields the p99 of windows that start a second apart."""
    begin = time.time()
    for second in range(SECONDS_MAX + 1):
        yield (p99 := stream.p99_ms(begin + second, WINDOW_SECONDS))
        if p99 <= good_ms:
            return


def damaged(cluster):
    """The producer writes to the damaged partition."""
    segment = closed_segment(cluster, "damaged")
    leader = cluster[cluster.partition("damaged").leader]
    with Stream(cluster, "damaged", partitions=1) as stream:
        quiet = stream.quiet_p99_ms()
        flip_middle_byte(leader.data / segment)
        begin = time.time()
        run_tool("scrub", cluster, "damaged")
        scrub_seconds, found = time.time() - begin, logged_at(leader, "found damaged records")
        seconds = logged_at(leader, "repaired damaged records") - found
        scrubbing, repairing = stream.p99_ms(begin, scrub_seconds), stream.p99_ms(found, seconds)
    report(
        f"damaged segment of {SEGMENT_BYTES >> 20} MiB, from detection to repair",
        f"{seconds:.2f} s; p99 {quiet:.1f} ms before, {repairing:.1f} during",
    )
    check(
        filecmp.cmp(leader.data / segment, cluster[leader.id % 3 + 1].data / segment, shallow=False),
        "the replicas differ after the repair",
    )
    return report("… the whole `yeoul scrub`", f"{scrub_seconds:.1f} s; p99 {scrubbing:.1f} ms")


def closed_segment(cluster, topic):
    """Fills a segment, and returns its path inside a log directory. After the restart, no journal has its records."""
    cluster.create_topic(topic, [[1, 2, 3]], {"segment.bytes": SEGMENT_BYTES})
    fill(cluster, topic, SEGMENT_BYTES // LOAD.value_bytes + 1)
    cluster.stop()
    cluster.start().wait_until_in_sync()
    return f"{topic}-0/{0:020}.log"


def logged_at(node, text):
    lines = [line for line in node.log.read_text().splitlines() if text in line]
    check(lines, f"node {node.id} has not logged {text!r}")
    return datetime.fromisoformat(lines[0].split()[0]).timestamp()


def overload(cluster):
    """No node fails, so each change is a false alarm."""
    require_space(cluster.home, 40 * SCALE, "overload")
    create(cluster, "load")
    before, begin, gigabytes = cluster.active_controller().quorum(), time.monotonic(), LOAD.gigabytes * SCALE
    fill(cluster, "load", LOAD.records(SCALE))
    rate, counts = gigabytes * 1000 / (time.monotonic() - begin), alarms(cluster, before)
    result = ", ".join(f"{count} {name.replace('_', ' ')}" for name, count in counts.items())
    return report(
        f"{gigabytes:g} GB at full speed", f"{rate:.0f} MB/s; {result}", "no change", not any(counts.values())
    )


def fill(cluster, topic, records):
    sizes = ["--num-records", str(records), "--record-size", str(LOAD.value_bytes), "--throughput", "-1"]
    run_tool("producer-perf-test", cluster, topic, *sizes, "--command-property", "acks=all", "batch.size=500000")


def run_tool(name, cluster, topic, *flags):
    done = subprocess.run(
        [yeoul_binary(), name, "--bootstrap-server", cluster.bootstrap, "--topic", topic, *flags],
        capture_output=True,
        text=True,
    )
    check(done.returncode == 0, f"{name} exited with {done.returncode}: {done.stdout}{done.stderr}")


def run(part):
    # The slow node must be only a follower, and not by chance the active controller.
    roles = [BROKER] * 3 + [CONTROLLER] if part is slow else [COMBINED] * 3
    with (
        tempfile.TemporaryDirectory(prefix="yeoul-bench-", dir=os.environ.get("BENCH_DIR")) as home,
        Cluster(Path(home), roles) as cluster,
    ):
        yield part(cluster)


if __name__ == "__main__":
    run_parts(__doc__, {part.__name__: partial(run, part) for part in (hanging, slow, damaged, overload)})
