"""Benchmarks of Yeoul against Apache Kafka: bench/run [publish] [ROW ...]; see README.md."""

import contextlib
import functools
import json
import os
import platform
import resource
import signal
import sys
import tempfile
import time
import traceback
from pathlib import Path
from unittest import mock

from bench import delays, disk, figures, measure, page, peers, rows
from bench.figures import BEFORE, FLUSHING, KAFKA, MEMORY, MINIMAL, YEOUL
from tests.harness.broker import Broker
from tests.harness.clusters import COMBINED, Cluster
from tests.harness.slow_disk import slow_disk

DIRECTORY = os.environ.get("BENCH_DIR", tempfile.gettempdir())
VARIANTS = [KAFKA, FLUSHING, *peers.COMMANDS, BEFORE, YEOUL, MEMORY, MINIMAL]
# The first is the brokers' default for the topic setting flush.messages.
PROPERTIES = {FLUSHING: {"log.flush.interval.messages": 1}, MEMORY: {"yeoul.acks.flush": "false"}}


def variants_of(row):
    """Returns the variants for a row; the environment variable VARIANTS selects some of them."""
    wanted = os.environ.get("VARIANTS", ",".join(VARIANTS)).split(",")
    is_possible = {
        KAFKA: row.with_kafka,
        FLUSHING: row.with_flushing_kafka,
        BEFORE: os.environ.get("BEFORE"),
        YEOUL: True,
        MEMORY: row.from_memory,
        MINIMAL: row.minimal,
    }
    # A peer is a single node. A program that bypasses libc, as those in Go do, would escape a delay of the flushes.
    has_delay = row.delays_flushes or delays.IS_DISK_SLOWER
    is_possible |= dict.fromkeys(peers.COMMANDS, row.with_kafka and not row.is_cluster and not has_delay)
    return [name for name in VARIANTS if name in wanted and is_possible[name]]


def run_variant(row, variant, scale):
    """Runs one row on one broker or cluster, in temporary directories, and returns the results."""
    kind = KAFKA if variant in (KAFKA, FLUSHING) else YEOUL
    os.sync()  # The disk must not be busy with the files of the previous run.
    with contextlib.ExitStack() as stack:
        directory = stack.enter_context(slow_disk(row.slow_disk)) if row.slow_disk else DIRECTORY
        home = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="yeoul-bench-", dir=directory)))
        if variant == BEFORE:
            stack.enter_context(mock.patch.dict(os.environ, YEOUL=os.environ["BEFORE"]))
        if row.delays_flushes or delays.IS_DISK_SLOWER:
            stack.enter_context(mock.patch.dict(os.environ, delays.flush_environment(home, delays.FLUSH_MS)))
        new_cluster = functools.partial(delays.DistantCluster, stack) if delays.NETWORK_MS else Cluster

        def make(roles=(COMBINED,) * 3):
            place = Path(tempfile.mkdtemp(dir=home))
            properties = dict(PROPERTIES.get(variant, {}))
            if row.is_cluster:
                broker = new_cluster(place, roles, [kind] * len(roles), properties=properties, jvm=measure.JVM)
            elif variant in peers.COMMANDS:
                broker = peers.Peer(place, variant, properties)
            else:
                broker = Broker(place, kind, properties, measure.JVM)
            stack.callback(broker.kill)
            return broker

        return row.minimal(home, scale) if variant == MINIMAL else row.run(make, scale)


def run_row(name, rounds, scale):
    """Takes {variant: number of rounds}, and returns {variant: [results of each round]}. Every second round runs in the opposite order."""
    found = {variant: [] for variant in variants_of(rows.ROWS[name]) if rounds.get(variant)}
    for count in range(max(rounds.values())):
        order = [variant for variant in found if count < rounds[variant]]
        for variant in order if count % 2 == 0 else reversed(order):
            begin = time.monotonic()
            result = run_variant(rows.ROWS[name], variant, scale)
            found[variant].append(result)
            said = ", ".join(f"{key} {figures.shown(value)}" for key, value in result.items())
            print(f"{name} · {variant} · {time.monotonic() - begin:.0f} s: {said}", file=sys.stderr, flush=True)
    return found


def machine():
    """Describes the machine."""
    model = [line for line in Path("/proc/cpuinfo").read_text().splitlines() if line.startswith("model name")]
    memory = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") / 1e9
    return {
        "cpus": os.cpu_count(),
        "model": model[0].split(":", 1)[1].strip() if model else platform.machine(),
        "memory_gb": round(memory, 1),
        "kernel": platform.release(),
    }


def require_space(names, scale):
    """Exits if the disk has too little space for one of the rows. Each run deletes its data before the next one starts."""
    largest = max(names, key=lambda name: rows.ROWS[name].needed_gb(scale))
    disk.require_space(DIRECTORY, rows.ROWS[largest].needed_gb(scale), largest)


def disk_speed(scale):
    """Measures the disk for two seconds."""
    with tempfile.TemporaryDirectory(prefix="yeoul-bench-", dir=DIRECTORY) as directory:
        return disk.speed(directory, max(0.1, min(1, scale)))


def measured_row(name, rounds, scale):
    """Returns the results of a row with the conditions of its measurement."""
    conditions = {"date": time.strftime("%Y-%m-%d %H:%M"), "scale": scale, "machine": machine()}
    conditions["disk"] = {"file_system": disk.disk_of(DIRECTORY).file_system, **disk_speed(scale)}
    begin, others = time.monotonic(), measure.other_cpu_seconds()
    results = run_row(name, rounds, scale)
    seconds = time.monotonic() - begin
    return {
        **conditions,
        "seconds": seconds,
        "others_cpus": (measure.other_cpu_seconds() - others) / seconds,
        "results": results,
    }


def selected(names, available):
    """Returns the rows to run. Exits if a named row is unknown or impossible."""
    if unknown := set(names) - set(available):
        sys.exit(f"unknown rows: {', '.join(unknown)}. Available rows: {', '.join(available)}")
    refused = [name for name in names or available if rows.ROWS[name].needs_root and os.geteuid() != 0]
    if refused:
        print(f"These rows need root and do not run: {', '.join(refused)}", file=sys.stderr)
    if refused and names:
        sys.exit(1)
    return [name for name in names or available if name not in refused]


def plan_of(name, is_published):
    """The environment variable ROUNDS replaces the number of rounds, but adds no variant to a published row."""
    plan = page.PLANS[name] if is_published else page.Plan(dict.fromkeys(VARIANTS, 1))
    rounds = {variant: int(os.environ.get("ROUNDS", count)) for variant, count in plan.rounds.items() if count}
    return page.Plan(rounds, plan.section, plan.scale)


def run(names, is_published):
    """Measures the rows, and saves the results after each. Returns the names of the rows that failed."""
    scale = float(os.environ.get("SCALE", "1"))
    require_space(names, scale)
    folder, report = page.folder_for(scale) if is_published else None, {}
    for name in names:
        plan = plan_of(name, is_published)
        try:
            report[name] = measured_row(name, plan.rounds, scale * plan.scale)
        except Exception:
            traceback.print_exc()
            continue
        if is_published:
            page.publish(folder, {name: report[name]})
        if "JSON" in os.environ:
            Path(os.environ["JSON"]).write_text(json.dumps(report, indent=1) + "\n")
    if report:
        samples = figures.samples_of(row["results"] for row in report.values())
        medians = figures.medians_of(samples)
        print(
            "",
            page.conditions(report.values()),
            figures.table(samples),
            *filter(None, [figures.tools_table(medians), figures.ceilings_table(medians)]),
            sep="\n\n",
        )
    return [name for name in names if name not in report]


def main(words):
    # Also a run that `timeout` ends stops its brokers and deletes its data.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    if (before := os.environ.get("BEFORE")) and not os.access(before, os.X_OK):
        sys.exit(f"BEFORE={before} is not a program. Set it to the path of another build of yeoul.")
    if delays.DISK_MODE not in delays.DISK_MODES:
        sys.exit(f"DISK_MODE={delays.DISK_MODE} is unknown. The modes are: {', '.join(delays.DISK_MODES)}")
    if taken := set(peers.COMMANDS) & {KAFKA, FLUSHING, BEFORE, YEOUL, MEMORY, MINIMAL}:
        sys.exit(f"PEERS uses the name of a built-in variant: {', '.join(taken)}")
    is_published = words[:1] == ["publish"]
    if is_published and (delays.IS_DISK_SLOWER or delays.NETWORK_MS):
        sys.exit("The published titles name their own delays. Remove FLUSH_MS, DISK_MODE and NETWORK_MS.")
    names = selected(words[1:], page.PLANS) if is_published else selected(words, rows.ROWS)
    if failed := run(names, is_published):
        sys.exit(
            f"Some rows failed. Repeat them with: bench/run {'publish ' if is_published else ''}{' '.join(failed)}"
        )


if __name__ == "__main__":
    main(sys.argv[1:])
