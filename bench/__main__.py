"""Benchmarks of Yeoul against Apache Kafka: bench/run [ROW ...]; see README.md."""

import json
import os
import platform
import resource
import signal
import statistics
import sys
import tempfile
import time
from pathlib import Path

from bench import disk, figures, measure, rows
from tests.harness.broker import Broker
from tests.harness.clusters import COMBINED, Cluster

DIRECTORY = os.environ.get("BENCH_DIR", tempfile.gettempdir())
VARIANTS = {
    "apache-kafka": ("apache-kafka", {}),
    "yeoul": ("yeoul", {}),
    figures.MEMORY: ("yeoul", {"yeoul.acks.flush": "false"}),
}


def variants_of(row):
    """Returns the variants for a row; the environment variable VARIANTS selects some of them."""
    wanted = os.environ.get("VARIANTS", ",".join(VARIANTS)).split(",")
    is_possible = {"apache-kafka": rows.ROWS[row].with_kafka, "yeoul": True, figures.MEMORY: rows.ROWS[row].from_memory}
    return [name for name in VARIANTS if name in wanted and is_possible[name]]


def run_variant(row, variant, scale):
    """Runs one row on one broker or cluster, in temporary directories, and returns the results."""
    kind, properties = VARIANTS[variant]
    with tempfile.TemporaryDirectory(prefix="yeoul-bench-", dir=DIRECTORY) as home:
        brokers = []

        def make(roles=(COMBINED,) * 3):
            place = Path(home) / str(len(brokers))
            if rows.ROWS[row].is_cluster:
                brokers.append(Cluster(place, roles, [kind] * len(roles), properties=properties, jvm=measure.JVM))
            else:
                brokers.append(Broker(place, kind, properties, measure.JVM))
            return brokers[-1]

        try:
            return rows.ROWS[row].run(make, scale)
        finally:
            for broker in brokers:
                broker.kill()


def run_row(row, rounds, scale):
    """Returns {variant: [results of each round]}. Every second round runs in the opposite order."""
    found = {variant: [] for variant in variants_of(row)}
    for count in range(rounds):
        order = list(found) if count % 2 == 0 else list(reversed(found))
        for variant in order:
            begin = time.monotonic()
            result = run_variant(row, variant, scale)
            found[variant].append(result)
            said = ", ".join(f"{key} {figures.shown(value)}" for key, value in result.items())
            print(f"{row} · {variant} · {time.monotonic() - begin:.0f} s: {said}", file=sys.stderr, flush=True)
    return found


def medians_of(results):
    """Returns {variant: {key: median of the rounds}}."""
    medians = {variant: {} for variant in VARIANTS}
    for found in results.values():
        for variant, rounds in found.items():
            for key in rounds[0] if rounds else ():
                medians[variant][key] = statistics.median(result[key] for result in rounds)
    return medians


def machine():
    """Describes the machine."""
    model = [line for line in Path("/proc/cpuinfo").read_text().splitlines() if line.startswith("model name")]
    memory = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") / 1e9
    return {
        "cpus": os.cpu_count(), "model": model[0].split(":", 1)[1].strip() if model else platform.machine(),
        "memory_gb": round(memory, 1), "kernel": platform.release(), "load_before": os.getloadavg()[0]}


def require_space(names, scale):
    """Exits if the disk has too little space for one of the rows. Each run deletes its data before the next one starts."""
    largest = max(names, key=lambda name: rows.ROWS[name].needed_gb(scale))
    disk.require_space(DIRECTORY, rows.ROWS[largest].needed_gb(scale), largest)


def disk_speed(scale):
    """Measures the disk for a few seconds."""
    with tempfile.TemporaryDirectory(prefix="yeoul-bench-", dir=DIRECTORY) as directory:
        return disk.speed(directory, max(0.1, 3 * min(1, scale)))


def main(names):
    scale, rounds = float(os.environ.get("SCALE", "1")), int(os.environ.get("ROUNDS", "1"))
    unknown = set(names) - set(rows.ROWS)
    if unknown:
        sys.exit(f"unknown rows: {', '.join(unknown)}. Available rows: {', '.join(rows.ROWS)}")
    names = names or list(rows.ROWS)
    device = disk.disk_of(DIRECTORY)
    require_space(names, scale)
    # Also a run that `timeout` ends stops its brokers and deletes its data.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    report = {"date": time.strftime("%Y-%m-%d %H:%M"), "scale": scale, "rounds": rounds, "machine": machine()}
    report["disk"] = {"name": device.name, "file_system": device.file_system, "speed": [disk_speed(scale)]}
    begin, others = time.monotonic(), measure.other_cpu_seconds()
    report["rows"] = {row: run_row(row, rounds, scale) for row in names}
    report["machine"]["others_cpus"] = (measure.other_cpu_seconds() - others) / (time.monotonic() - begin)
    report["disk"]["speed"].append(disk_speed(scale))
    report["medians"] = medians_of(report["rows"])
    print(words(report))
    if "JSON" in os.environ:
        Path(os.environ["JSON"]).write_text(json.dumps(report, indent=1) + "\n")


def words(report):
    """Formats the report as Markdown."""
    on = report["machine"]
    head = (
        f"{report['date']}, {on['cpus']} × {on['model']}, {on['memory_gb']} GB, Linux {on['kernel']}; scale {report['scale']}, "
        f"rounds {report['rounds']}; the kernel and other programs used {on['others_cpus']:.2f} CPUs")
    tables = [figures.table(report["medians"]), figures.tools_table(report["medians"])]
    return "\n\n".join(["\n" + head, disk_words(report["disk"]), *filter(None, tables)])


def disk_words(measured):
    """Names the disk, with its speed before and after the benchmarks."""
    small, flushed = (
        " and ".join(f"{speed[key]:,.0f}" for speed in measured["speed"]) for key in ("small_writes_s", "flushed_mb_s"))
    return (
        f"Disk: {measured['name']} with {measured['file_system']}; before and after the benchmarks {flushed} MB/s for five writers that "
        f"flush each MiB, {small} synchronous writes of 4 KiB per second")


if __name__ == "__main__":
    main(sys.argv[1:])
