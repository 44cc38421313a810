"""The speed of the backup: python -m bench.backup [producers] [restore]

SCALE multiplies the sizes: 1 GB for each of the PAIRS (5) of rounds, and 5 GB for the restore. BENCH_DIR selects the disk of the
brokers, and STORE_DIR that of the stores. LOAD_MB_S limits the producer to a load that the store can take.
Exits with 1 if a target is missed.
"""

import contextlib
import os
import random
import statistics
import subprocess
import tempfile
from pathlib import Path

from bench.backup_cpu import properties, restored_records
from bench.bad_machines import SCALE, report, run_tool
from bench.disk import require_space
from bench.erasure import evict
from bench.measure import seconds_of
from bench.parts import by_name, run_parts
from bench.replication import LOAD
from bench.tiering import WAIT_SECONDS_MAX, records_in
from tests.harness.checks import check, same, wait_until
from tests.harness.clusters import COMBINED, SECONDS_MAX
from tests.harness.erasures import files_below
from tests.harness.tier.clusters import Directory, TieredCluster

PAIRS, LOAD_MB_S, PARTITIONS = int(os.environ.get("PAIRS", "5")), float(os.environ.get("LOAD_MB_S", "0")), 4
PROPERTIES = properties(SCALE)


def folder(variable):
    return tempfile.TemporaryDirectory(prefix="yeoul-bench-", dir=os.environ.get(variable, os.environ.get("BENCH_DIR")))


@contextlib.contextmanager
def node(has_backup):
    with folder("BENCH_DIR") as home, folder("STORE_DIR") as store:
        cluster = TieredCluster(
            home, [COMBINED], Directory(store, "store"), PROPERTIES | {"yeoul.backup.enable": str(has_backup).lower()}
        )
        del cluster.properties["yeoul.journal.bytes.max"], cluster.properties["broker.session.timeout.ms"]
        with cluster:
            yield cluster


def wait_for_copy(cluster, records):
    wait_until(
        lambda: restored_records(cluster.store.url, "--dry-run") == records,
        WAIT_SECONDS_MAX,
        "the store has all records",
        pause=1,
    )


def produce(cluster, records):
    sizes = [
        "--num-records",
        records,
        "--record-size",
        LOAD.value_bytes,
        "--throughput",
        int(LOAD_MB_S * 1e6 / LOAD.value_bytes) or -1,
    ]
    run_tool(
        "producer-perf-test", cluster, "load", *map(str, sizes), "--command-property", "acks=all", "batch.size=500000"
    )


def producer_rate(has_backup):
    """In MB/s. The backup works before the round begins."""
    with node(has_backup) as cluster:
        cluster.create_topic("load", partitions=PARTITIONS)
        produce(cluster, 100)
        if has_backup:
            wait_for_copy(cluster, 100)
        os.sync()
        return 1000 * SCALE / seconds_of(lambda: produce(cluster, records_in(1)))


def producers():
    pairs = []
    for number in range(PAIRS):
        order = (False, True) if number % 2 else (True, False)
        pairs.append({it: producer_rate(it) for it in order})
    without, with_backup = (statistics.median(pair[it] for pair in pairs) for it in (False, True))
    ratio = statistics.median(pair[True] / pair[False] for pair in pairs)
    result = f"{with_backup:.0f} MB/s, {ratio:.2f}× the {without:.0f} MB/s without it"
    yield report(
        f"a producer with the backup on, at {f'{LOAD_MB_S:g} MB/s' if LOAD_MB_S else 'full speed'}",
        result,
        "≥ 0.9×",
        ratio >= 0.9,
    )


def fill(cluster, policy, records):
    """Each twentieth record replaces its predecessor, so a compacted log has gaps."""
    cluster.create_topic(policy, partitions=PARTITIONS, configs={"cleanup.policy": policy})
    producer = cluster.producer(**{"linger.ms": 50})
    for number in reversed(range(records)):
        producer.produce(policy, random.randbytes(LOAD.value_bytes), str(number + (number % 20 == 0)))
        check(number % 50_000 or not producer.flush(SECONDS_MAX), "the broker does not acknowledge the records")


def cold_seconds(store, work):
    os.sync()
    evict(files_below(store.path))
    return seconds_of(lambda: (work(), os.sync()))


def copy(source, target):
    """A file system that shares blocks would not write them."""
    subprocess.run(["cp", "-r", "--reflink=never", source, target], check=True)
    os.sync()


def restore():
    """The backup begins after the writes, so that the store has few records twice, which would slow down only the plain copy."""
    records = records_in(2.5)
    with node(False) as lost:
        require_space(Path(lost.home), 17 * SCALE, "backup")
        for policy in ("compact", "delete"):
            fill(lost, policy, records)
        lost.yeoul("configs", "--alter", "--broker-defaults", "--add-config", "yeoul.backup.enable=true")
        wait_for_copy(lost, 2 * records)
        lost.kill()
        lost[1].replace_disk()
        gigabytes = sum(path.stat().st_size for path in files_below(lost.store.path)) / 1e9
        with folder("STORE_DIR") as store, folder("BENCH_DIR") as disk:
            one_copy = cold_seconds(lost.store, lambda: copy(lost.store.path, f"{disk}/copy"))
            # A restore reads each object once, so this copy finds them in the page cache.
            two_copies = one_copy + seconds_of(copy, lost.store.path, f"{store}/copy")
        with node(False) as new:
            seconds = cold_seconds(
                lost.store,
                lambda: same(restored_records(lost.store.url, "--bootstrap-server", new.bootstrap), 2 * records),
            )

    figure = f"a restore of {gigabytes:.2f} GB, half of it compacted, against `cp` with a flush"
    ratio = one_copy / seconds
    result = f"{1000 * gigabytes / seconds:.0f} MB/s, {ratio:.2f}× the {1000 * gigabytes / one_copy:.0f} MB/s"
    yield report(figure, result, "≥ 0.7×", ratio >= 0.7)

    figure = "… against the two copies that it writes, to the new store and to the disk"
    result = f"{seconds:.1f} s, {seconds / two_copies:.2f}× the {two_copies:.1f} s"
    yield report(figure, result, "≤ 2×", seconds <= 2 * two_copies)


if __name__ == "__main__":
    run_parts(__doc__, by_name(producers, restore))
