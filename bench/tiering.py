"""The speed and the cost of tiering: python -m bench.tiering [directory] [s3] [replica] [untiered]

`untiered` compares the program YEOUL with OLD_YEOUL, PAIRS (15) times. `s3` needs SeaweedFS, which `tests/run tiering` installs.
SCALE multiplies the sizes, and BENCH_DIR selects the disk. Exits with 1 if a target is missed.
"""

import contextlib
import os
import random
import statistics
import tempfile
import time
from pathlib import Path

from bench import measure
from bench.bad_machines import SCALE, Stream, fill, report
from bench.disk import require_space
from bench.erasure import cpu_seconds_of, evict
from bench.parts import by_name, run_parts
from bench.replication import LOAD
from bench.witness import running
from tests.harness.broker import yeoul_binary
from tests.harness.checks import check, wait_until
from tests.harness.clusters import BROKER, COMBINED, SECONDS_MAX
from tests.harness.object_stores import SeaweedFs
from tests.harness.tier.clusters import Directory, TieredCluster
from tests.harness.tier.histories import EARLIEST_LOCAL, LATEST_TIERED, History

PAIRS, READS, WAIT_SECONDS_MAX = int(os.environ.get("PAIRS", "15")), 3, 1200
# A prompt start of uploads and deletions. Tail backups would upload a varying part of the records a second time.
PROPERTIES = {
    "remote.log.manager.task.interval.ms": 500,
    "log.retention.check.interval.ms": 500,
    "log.initial.task.delay.ms": 0,
    "log.segment.delete.delay.ms": 0,
    "yeoul.tier.backup.interval.ms": 3_600_000,
}
SEGMENT_BYTES = max(1 << 20, int(SCALE * 200e6))
UNTIERED = {
    "remote.storage.enable": "false",
    "local.retention.ms": -2,
    "segment.bytes": SEGMENT_BYTES,
    "segment.index.bytes": 10 << 20,
    "index.interval.bytes": 4096,
}


def records_in(gigabytes):
    return int(gigabytes * SCALE * 1e9 / LOAD.value_bytes)


def fill_randomly(cluster, topic, records):
    """SeaweedFS would compress other values, and spend most of the CPU time on that."""
    producer = cluster.producer(**{"linger.ms": 50})
    for number in reversed(range(records)):
        producer.produce(topic, random.randbytes(LOAD.value_bytes))
        check(number % 50_000 or not producer.flush(SECONDS_MAX), "the broker does not acknowledge the records")


@contextlib.contextmanager
def filled(kind, gigabytes, roles=(COMBINED,)):
    """Provides a partition on broker 1 that is not tiered yet."""
    with (
        tempfile.TemporaryDirectory(prefix="yeoul-bench-", dir=os.environ.get("BENCH_DIR")) as home,
        kind(Path(home, "store"), "tier") as store,
    ):
        require_space(Path(home), 2.3 * gigabytes * SCALE, "tiering")
        cluster = TieredCluster(home, roles, store, PROPERTIES)
        del cluster.properties["yeoul.journal.bytes.max"], cluster.properties["broker.session.timeout.ms"]
        with cluster:
            topic = History(cluster, "history", [1], UNTIERED)
            topic.count = records_in(gigabytes)
            (fill if kind is Directory else fill_randomly)(cluster, topic.name, topic.count)
            os.sync()
            yield topic


def upload(topic):
    """Waits until all closed segments are in the tier."""
    end = topic.segments(topic.cluster[1])[-1]
    topic.configure({"remote.storage.enable": "true"})
    wait_until(
        lambda: topic.offset(LATEST_TIERED) >= end - 1, WAIT_SECONDS_MAX, "the segments are uploaded", pause=0.25
    )


def upload_costs(topic, store):
    """The CPU time excludes the producer's share, which is measured before the upload."""
    cluster = topic.cluster
    gigabytes = sum(path.stat().st_size for path in sorted(cluster[1].data.glob("history-0/*.log"))[:-1]) / 1e9
    cluster.create_topic("live", partitions=1)
    with Stream(cluster, "live", partitions=1) as stream:
        quiet_cores = cpu_seconds_of(cluster, stream.quiet_p99_ms) / (time.time() - stream.begin)
        begin = time.time()
        cpu, seconds = cpu_seconds_of(cluster, upload, topic), time.time() - begin
        quiet, during = stream.quiet_p99_ms(), stream.p99_ms(begin, seconds)
    own = (cpu - quiet_cores * seconds) / gigabytes
    result = f"{own:.2f} ({cpu / gigabytes:.2f} with the producer's requests), at {gigabytes * 1000 / seconds:.0f} MB/s"
    yield report(f"uploads to {store}: CPU seconds per GB", result, "≤ 1", own <= 1)
    yield report("… a producer's p99", f"{quiet:.1f} ms before, {during:.1f} ms during the {seconds:.1f} s")
    topic.configure({"local.retention.ms": 1})
    topic.wait_until_only_in_tier()


def cold_read(topic):
    """The MB/s of one consumer, after a restart and without the segments and objects of a directory in the page cache."""
    cluster = topic.cluster
    cluster.stop()
    os.sync()
    evict(Path(cluster.home).rglob("0*.log"))
    cluster.start().wait_until_in_sync()
    output = cluster.yeoul("consumer-perf-test", "--topic", topic.name, "--num-records", topic.count).stdout
    titles, values = (line.split(", ") for line in output.splitlines()[-2:])
    row = dict(zip(titles, values, strict=False))
    check(int(row["data.consumed.in.nMsg"]) >= topic.count, f"the consumer stopped early: {output}")
    return topic.count * LOAD.value_bytes / 1000 / int(row["fetch.time.ms"])


def read_rate(topic):
    return statistics.median(cold_read(topic) for _ in range(READS))


def directory():
    with filled(Directory, 2) as topic:
        local = read_rate(topic)
        yield from upload_costs(topic, "a directory")
        tiered = read_rate(topic)
    result = f"{tiered:.0f} MB/s, {tiered / local:.2f}× the {local:.0f} MB/s of a cold read from the log directory"
    yield report("a consumer reads from a tier in a directory", result, "≥ 0.8×", tiered >= 0.8 * local)


def s3():
    """The server and the delaying proxy share the cores with the broker and the consumer. The connections have no TLS."""
    with filled(SeaweedFs, 1) as topic:
        topic.cluster[1].link.delay_seconds = 0.03
        yield from upload_costs(topic, "S3")
        rate = read_rate(topic)
    yield report(
        "a consumer reads one partition from S3 with 30 ms of added latency",
        f"{rate:.0f} MB/s",
        "≥ 100 MB/s",
        rate >= 100,
    )


def add_replica(topic):
    """Returns the seconds until broker 2 is in sync, and removes its replica again."""
    cluster = topic.cluster
    os.sync()
    begin = time.monotonic()
    cluster.reassign(topic.name, {0: [1, 2]})
    wait_until(lambda: not cluster.reassignments(), WAIT_SECONDS_MAX, "the new replica is in sync", pause=0.05)
    seconds = time.monotonic() - begin
    topic.wait_for(isr={1, 2})
    cluster.reassign(topic.name, {0: [1]})
    cluster.until(lambda: not any(cluster[2].data.glob("history-0*")), "the replica is deleted")
    return seconds


def replica():
    """The last 200 MB are not in the tier, so the new replica must copy them."""
    with filled(Directory, 10, (COMBINED, BROKER)) as topic:
        untiered = add_replica(topic)
        upload(topic)
        topic.configure({"local.retention.ms": 1})
        topic.wait_until_only_in_tier().configure({"local.retention.ms": -2, "segment.bytes": 1 << 30})
        fill(topic.cluster, topic.name, records_in(0.2))
        tiered = add_replica(topic)
        check(
            topic.offset(EARLIEST_LOCAL) == topic.offset(LATEST_TIERED) + 1 == topic.count, "the local part has changed"
        )
    result = f"{tiered:.1f} s, {tiered / untiered:.3f}× the {untiered:.1f} s without a tier"
    yield report(
        f"adding a replica of {10 * SCALE:g} GB with {200 * SCALE:g} MB local",
        result,
        "≤ 0.1×",
        tiered <= untiered / 10,
    )


def untiered_round(cluster, program):
    """Each round has a new directory. Lower figures are better."""
    node, records = cluster[1], records_in(0.3)
    node.kill()
    node.replace_disk()
    node.program = program
    node.format()
    os.sync()
    start = measure.seconds_of(
        lambda: node.spawn() or wait_until(node.answers, SECONDS_MAX, "the broker starts", pause=0.001)
    )
    memory = measure.settled_resident_bytes(node.pid(), 1)
    cluster.create_topic("load", partitions=6)
    begin, gigabytes = time.monotonic(), records * LOAD.value_bytes / 1e9
    cpu = cpu_seconds_of(cluster, fill, cluster, "load", records)
    return {
        "start, ms": start * 1000,
        "idle memory, MB": memory / 1e6,
        "produce, seconds per GB": (time.monotonic() - begin) / gigabytes,
        "produce, CPU seconds per GB": cpu / gigabytes,
    }


def untiered():
    """The programs take turns. The first pair is a warm-up."""
    old, new = os.path.abspath(os.environ["OLD_YEOUL"]), yeoul_binary()
    with running([COMBINED]) as cluster:
        pairs = []
        for number in range(PAIRS + 1):
            order = (old, new) if number % 2 else (new, old)
            pairs.append({it: untiered_round(cluster, it) for it in order})
        del pairs[0]  # the warm-up
    for name in pairs[0][old]:
        before, after = (statistics.median(pair[it][name] for pair in pairs) for it in (old, new))
        low, ratio, high = statistics.quantiles(pair[new][name] / pair[old][name] for pair in pairs)
        result = f"{before:.2f} before, {after:.2f} now; median of {PAIRS} ratios {ratio:.3f}, quartiles {low:.3f} to {high:.3f}"
        yield report(f"without tiering: {name}", result, "≤ 1.05", ratio <= 1.05)
    yield report("the program", " before, ".join(f"{os.path.getsize(it) / 1e6:.1f} MB" for it in (old, new)) + " now")


if __name__ == "__main__":
    run_parts(__doc__, by_name(directory, s3, replica, untiered), needs_old_program="untiered")
