"""The cost of erasures: python -m bench.erasure [one] [thousand] [wipe] [memory] [cpu]

`cpu` compares the program YEOUL with OLD_YEOUL, without any erasure. Both brokers run at once and take turns, PAIRS (21) times.
`memory` gives each erasure RECORDS (1) records. SCALE multiplies the sizes, and BENCH_DIR selects the disk. Exits with 1 if a target is missed.
"""

import contextlib
import ctypes
import os
import random
import shutil
import statistics
import time
import uuid
from concurrent.futures import ThreadPoolExecutor

from bench import measure
from bench.bad_machines import SCALE, SEGMENT_BYTES, Stream, fill, report, run_tool
from bench.disk import disk_of, require_space
from bench.parts import by_name, run_parts
from bench.replication import LOAD
from bench.witness import running
from tests.harness.broker import yeoul_binary
from tests.harness.checks import check, wait_until
from tests.harness.clusters import COMBINED, SECONDS_MAX
from tests.harness.erasures import ask, erase_json, erase_offsets, segment_files
from tests.harness.lakes import Lake
from tests.harness.replica_logs import directory_of, records_in
from tests.harness.topics import Topic, expect

PAIRS = int(os.environ.get("PAIRS", "21"))
SMALL_SEGMENT_BYTES = max(1 << 20, int(SCALE * 100e6))
AFFECTED_SEGMENTS = (2, 9, 17)
WIPE_INTERVAL_SECONDS = 30
ERASURES_MAX, CONNECTIONS = 10_000, 100
RECORDS = int(os.environ.get("RECORDS", "1"))


@contextlib.contextmanager
def filled(segments, segment_bytes):
    """Provides a topic with three replicas and so many closed segments."""
    with running([COMBINED] * 3) as cluster:
        require_space(cluster.home, 3 * (segments + 2) * segment_bytes / 1e9, "erasure")
        topic = Topic(cluster, "erased", [1, 2, 3], {"segment.bytes": segment_bytes})
        fill(cluster, topic.name, segments * segment_bytes // LOAD.value_bytes + 1)
        cluster.until(
            lambda: all(len(segment_files(node, topic.name)) > segments for node in cluster.nodes),
            "the segments are written",
        )
        os.sync()
        yield topic


def evict(paths):
    """The copy and the erasure both start without the page cache."""
    for path in paths:
        with open(path, "rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def copy_seconds(topic):
    """The time to copy and flush the first segment of all replicas at once."""
    sources = [directory_of(node, topic.name, 0) / f"{0:020}.log" for node in topic.cluster.nodes]
    targets = [node.home / "copy" for node in topic.cluster.nodes]

    def copy(source, target):
        with open(shutil.copyfile(source, target), "rb") as file:
            os.fsync(file)

    evict(sources)
    with ThreadPoolExecutor() as pool:
        seconds = measure.seconds_of(lambda: list(pool.map(copy, sources, targets)))
    for path in targets:
        path.unlink()
    os.sync()
    evict(sources)
    return seconds


def one():
    """Both times begin with the start of the command."""
    offset = SEGMENT_BYTES // LOAD.value_bytes // 2
    with filled(1, SEGMENT_BYTES) as topic, ThreadPoolExecutor() as pool:

        def serves(node):
            return any(
                record.offset == offset
                for record in records_in(expect(topic.fetch(node, offset, partition_max_bytes=1))["records"])
            )

        check(all(map(serves, topic.cluster.nodes)), "a replica does not serve the record before its erasure")
        copy = copy_seconds(topic)
        command = pool.submit(measure.seconds_of, erase_offsets, topic.cluster, topic.name, [offset], "--wait")
        hidden = measure.seconds_of(
            wait_until, lambda: not any(map(serves, topic.cluster.nodes)), SECONDS_MAX, "no replica serves the record"
        )
        complete = command.result()
    yield report(
        f"one record in a segment of {SEGMENT_BYTES >> 20:,} MiB: unreadable on three replicas",
        f"{hidden:.2f} s",
        "≤ 1 s",
        hidden <= 1,
    )
    yield report(
        "… complete",
        f"{complete:.1f} s, {complete / copy:.2f}× the {copy:.1f} s to copy the three segments",
        "≤ 3×",
        complete <= 3 * copy,
    )


def thousand():
    """The producer writes to the same partition."""
    with filled(20, SMALL_SEGMENT_BYTES) as topic, Stream(topic.cluster, topic.name, partitions=1) as stream:
        quiet, device = stream.quiet_p99_ms(), disk_of(topic.cluster.home)
        before = {node: list(segment_files(node, topic.name).items())[:20] for node in topic.cluster.nodes}
        starts = {node: [int(name.removesuffix(".log")) for name, _ in files] for node, files in before.items()}
        # Replicas can end their segments at different offsets.
        ranges = []
        for number in AFFECTED_SEGMENTS:
            latest_start = max(it[number] for it in starts.values())
            earliest_end = min(it[number + 1] for it in starts.values())
            ranges.append(range(latest_start, earliest_end))
        offsets = sorted(random.Random(0).sample([offset for one_range in ranges for offset in one_range], 1000))
        begin, written = time.time(), device.written_bytes()
        seconds = measure.seconds_of(erase_offsets, topic.cluster, topic.name, offsets, "--wait")
        written, during = device.written_bytes() - written, stream.p99_ms(begin, seconds)
        changes = [rewritten(files, segment_files(node, topic.name)) for node, files in before.items()]
    result = f"{sum(map(len, changes))} segments with {sum(sum(it.values()) for it in changes) / 1e6:,.0f} MB; {written / 1e6:,.0f} MB of writes in all"
    yield report(
        f"1,000 records in 3 of 20 segments of {SMALL_SEGMENT_BYTES / 1e6:.0f} MB: rewritten on three replicas",
        result,
        "only these 9",
        all(tuple(it) == AFFECTED_SEGMENTS for it in changes),
    )
    yield report("… a producer's p99", f"{quiet:.1f} ms before, {during:.1f} ms during the {seconds:.1f} s")


def rewritten(before, after):
    """{number of the segment: its new size}"""
    return {number: after[name][1] for number, (name, (inode, _)) in enumerate(before) if after[name][0] != inode}


def wipe():
    """Small batches fill the journal. The period is the shortest interval between two wipes, as under steady retention."""
    with running([COMBINED]) as cluster:
        cluster.create_topic("kept", partitions=1)
        cluster.create_topic("deleted", partitions=100)
        load = ["--record-size", str(LOAD.value_bytes), "--throughput", "-1", "--command-property", "batch.size=4096"]
        run_tool("producer-perf-test", cluster, "deleted", "--num-records", str(int(500_000 * SCALE)), *load)
        os.sync()
        with Stream(cluster, "kept", partitions=1) as stream:
            quiet, begin = stream.quiet_p99_ms(WIPE_INTERVAL_SECONDS), time.time()
            run_tool("topics", cluster, "deleted", "--delete")
            during = stream.p99_ms(begin, WIPE_INTERVAL_SECONDS)
    yield report(
        f"a producer's p99 in {WIPE_INTERVAL_SECONDS} s",
        f"{quiet:.1f} ms without a deletion, {during:.1f} ms with a deletion and its wipe",
    )


def cpu_seconds_of(cluster, action, *arguments):
    """The CPU time of the only node during a call. Its clock includes ended threads, and is finer than the ticks in /proc."""
    clock = ctypes.c_int()
    check(
        ctypes.CDLL(None).clock_getcpuclockid(cluster[1].pid(), ctypes.byref(clock)) == 0, "the broker has no CPU clock"
    )
    before = time.clock_gettime(clock.value)
    action(*arguments)
    return time.clock_gettime(clock.value) - before


def cpu_round(cluster, name):
    """The broker's CPU seconds per GB to produce and to fetch. The batches have Kafka's default size, so costs for each batch show."""
    records = max(1000, int(200_000 * SCALE))
    count, gigabytes = ["--num-records", str(records)], records * LOAD.value_bytes / 1e9
    load = [
        "--record-size",
        str(LOAD.value_bytes),
        "--throughput",
        "-1",
        "--command-property",
        "acks=all",
        "batch.size=16384",
    ]
    cluster.create_topic(name, partitions=6)
    os.sync()
    produce = cpu_seconds_of(cluster, run_tool, "producer-perf-test", cluster, name, *count, *load)
    fetch = cpu_seconds_of(cluster, run_tool, "consumer-perf-test", cluster, name, *count)
    return {
        "produce": produce / gigabytes,
        "fetch": fetch / gigabytes,
        "produce and fetch": (produce + fetch) / gigabytes,
    }


def add_largest_erasures(node, topic, count):
    """They match no record, and wait for a table with the longest obstacle."""
    names, ids = ["n" * 4072], [str(uuid.uuid4()) for _ in range(count)]
    request = {
        "topic_id": topic["topic_id"],
        "topic_name": topic["name"],
        "reason": "r" * 1000,
        "passed_groups": names,
        "dead_letter_topics": names,
    }
    with contextlib.closing(node.connect()) as connection:
        connection.socket.settimeout(SECONDS_MAX)
        for erasure_id in ids:
            entries = [{"timestamp": random.getrandbits(40)} for _ in range(RECORDS)]
            expect(ask(connection, "EraseRecords", erasure_id=erasure_id, entries=entries, **request))
        expect(
            ask(
                connection,
                "ConfirmErasure",
                erasure_ids=ids,
                node_id=-1,
                obstacle="o" * 1000,
                strays=names,
                location="/" * 500,
            )
        )


def memory():
    """The peak includes the requests, a list, and the start of a lake."""
    with running([COMBINED]) as cluster:
        node, name = cluster[1], Topic(cluster, "e" * 200, [1]).name
        fill(cluster, name, 1)
        (topic,) = node.ask("Metadata", 12, {"topics": [{"name": name}]})["topics"]
        with ThreadPoolExecutor(CONNECTIONS) as pool:
            list(pool.map(lambda _: add_largest_erasures(node, topic, ERASURES_MAX // CONNECTIONS), range(CONNECTIONS)))
        for table in ("before", "after"):
            cluster.start()
            fill(cluster, Topic(cluster, table, [1], {"yeoul.table.enable": "true"}).name, 1)
            with Lake(node) as lake:
                check(len(erase_json(node, "--list")["erasures"]) == ERASURES_MAX, "the list lacks erasures")
                wait_until(
                    lambda table=table: table in str(lake.get("namespaces/topics/tables")),
                    5 * SECONDS_MAX,
                    "the lake has the table",
                )
            peak = measure.peak_resident_bytes(node.pid()) / 1e6
            yield report(
                f"peak memory with {ERASURES_MAX:,} erasures, {table} a restart",
                f"{peak:.0f} MB",
                "< 200 MB",
                peak < 200,
            )
            node.stop()


def cpu():
    """No topic is deleted, because a deletion clears the journal. The first pair is a warm-up."""
    with running([COMBINED]) as old, running([COMBINED]) as new:
        require_space(old.home, 0.42 * SCALE * (PAIRS + 1), "erasure")
        for cluster, program in [(old, os.path.abspath(os.environ["OLD_YEOUL"])), (new, yeoul_binary())]:
            cluster.kill()
            cluster[1].replace_disk()
            cluster[1].program = program
            cluster.start()
        pairs = []
        for number in range(PAIRS + 1):
            order = (old, new) if number % 2 else (new, old)
            pairs.append({it: cpu_round(it, f"load-{number}") for it in order})
        del pairs[0]  # the warm-up
    for name in pairs[0][old]:
        before, after = (statistics.median(pair[cluster][name] for pair in pairs) for cluster in (old, new))
        low, ratio, high = statistics.quantiles(pair[new][name] / pair[old][name] for pair in pairs)
        result = f"{before:.3f} before, {after:.3f} now; median of {PAIRS} ratios {ratio:.3f}, quartiles {low:.3f} to {high:.3f}"
        yield report(f"{name} without erasures: CPU seconds per GB", result, "≤ 1.02", ratio <= 1.02)


if __name__ == "__main__":
    run_parts(__doc__, by_name(one, thousand, wipe, memory, cpu), needs_old_program="cpu")
