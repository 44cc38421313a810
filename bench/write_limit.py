"""Writes at the limit of the disk, on one node. The limit is the bytes in flight, divided by the added time of a flush."""

import os
from collections.abc import Callable
from dataclasses import replace
from unittest import mock

from bench import ceilings, delays, measure
from bench.delays import CLOUD_FLUSH_MS, flushes_slower_by
from bench.figures import CEILING_PREFIX, LIMIT_PARTITIONS
from bench.loads import JVM_WARM_UP_SECONDS, SECONDS, WARM_UP_SECONDS, Producers
from tests.harness.broker import Broker
from tests.harness.checks import check
from tests.harness.console.web import add_console

HARD_DISK_FLUSH_MS = 10
# Like Java's defaults.
FIVE_BATCHES = Producers("five", partitions=1, producers=1, requests=5, batch=16)
ONE_PARTITION = Producers("one", partitions=1, producers=16, requests=1, batch=2)
# The smallest topic is first, because each stays on the broker.
WIDE = {count: replace(ONE_PARTITION, topic=f"wide{count}", partitions=count) for count in LIMIT_PARTITIONS}


def prepare(broker: Broker, load: Producers, scale: float, is_first: bool = False) -> None:
    """Creates the topic and its files. The first load also warms up the JVM."""
    measure.drive("create", broker.bootstrap, topic=load.topic, partitions=load.partitions)
    load.send(broker, (JVM_WARM_UP_SECONDS[1] if is_first and broker.is_apache_kafka() else WARM_UP_SECONDS) * scale)


def this_disk(make: Callable[[], Broker], scale: float) -> dict[str, float]:
    """More and more partitions, without a delay."""
    results: dict[str, float] = {}
    with make() as broker:
        for count, load in WIDE.items():
            prepare(broker, load, scale, is_first=not results)
            results |= load.measured(f"limit-fast-{count}", broker, SECONDS * scale)
    return results | {"limit-fast_cpu_times": results["limit-fast-3000_cpu_s_gb"] / results["limit-fast-300_cpu_s_gb"]}


def slow_flushes(make: Callable[[], Broker], scale: float) -> dict[str, float]:
    """Few bytes in flight, and then more and more partitions, with the flush of a cloud disk."""
    results: dict[str, float] = {}
    with make() as broker:

        def measure_with(flush_ms: float, name: str, load: Producers) -> None:
            with flushes_slower_by(flush_ms):
                results.update(load.measured(name, broker, SECONDS * scale))

        for load in (FIVE_BATCHES, ONE_PARTITION):
            name = f"limit-{load.topic}"
            prepare(broker, load, scale, is_first=not results)
            measure_with(CLOUD_FLUSH_MS, name, load)
            in_flight_bytes = load.producers * load.requests * load.batch * load.bytes
            limit_mb_s = in_flight_bytes / 1e3 / (CLOUD_FLUSH_MS + delays.FLUSH_MS)
            results[f"{name}_share"] = results[f"{name}_mb_s"] / limit_mb_s
            check(broker.is_apache_kafka() or results[f"{name}_share"] <= 1, "a flush escapes the delay")

        for count, load in WIDE.items():
            prepare(broker, load, scale)
            measure_with(CLOUD_FLUSH_MS, f"limit-slow-{count}", load)
            if count == 300:
                measure_with(HARD_DISK_FLUSH_MS, "limit-hard", load)
    return results


def thread_ceilings(make: Callable[[], Broker], scale: float) -> dict[str, float]:
    """Batches of 2 KiB to 300 partitions in one log directory."""
    load = WIDE[300]
    with make() as broker:
        prepare(broker, load, scale)
        before = ceilings.threads_of(broker.pid())
        sent_bytes = load.send(broker, SECONDS * scale)["bytes"]
        found = ceilings.ceilings_mb_s(before, ceilings.threads_of(broker.pid()), sent_bytes)
    check(found, "no thread has a busy time in /proc/PID/task/*/schedstat")
    return {"ceiling_mb_s": min(found.values())} | {CEILING_PREFIX + name: mb_s for name, mb_s in found.items()}


def lock_ceilings(make: Callable[[], Broker], scale: float) -> dict[str, float]:
    """The same load on another broker, because the measurement of locks slows the threads."""
    load = WIDE[300]
    with mock.patch.dict(os.environ, YEOUL_LOCK_TIMES="1"), add_console(make()) as broker:
        prepare(broker, load, scale)
        before = ceilings.held_seconds_of(broker)
        sent_bytes = load.send(broker, SECONDS * scale)["bytes"]
        found = ceilings.lock_ceilings_mb_s(before, ceilings.held_seconds_of(broker), sent_bytes)
    check(found, "the broker reports no times of its locks")
    return {CEILING_PREFIX + name: mb_s for name, mb_s in found.items()}


def all_ceilings(make: Callable[[], Broker], scale: float) -> dict[str, float]:
    return thread_ceilings(make, scale) | lock_ceilings(make, scale)
