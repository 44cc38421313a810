"""The cost of schemas: python -m bench.schemas [unused] [validation] [conversion]

`unused` and `validation` compare PAIRS (15) pairs of rounds. With OLD_YEOUL, `unused` takes that program for the start without a registry,
and `conversion` compares its lake with the new one.
It needs the packages of `tests/run schemas`. SCALE multiplies the sizes, and BENCH_DIR selects the disk. Exits with 1 if a target is missed.
"""

import contextlib
import functools
import itertools
import json
import os
import random
import shutil
import statistics
import tempfile
from pathlib import Path
from unittest.mock import patch

import fastavro

from bench import measure
from bench.bad_machines import SCALE, report, run_tool
from bench.disk import require_space
from bench.erasure import cpu_seconds_of
from bench.parts import by_name, run_parts
from tests.harness.broker import yeoul_binary
from tests.harness.checks import check, same, wait_until
from tests.harness.clusters import COMBINED, SECONDS_MAX, Cluster
from tests.harness.flight_objects import TEXTS, flight_objects
from tests.harness.lakes import Lake, producer_for, summary
from tests.harness.registries import add_registry, avro, framed, record

PAIRS = int(os.environ.get("PAIRS", "15"))
LISTENER = "yeoul.registry.listener"
# Small records show the cost for each record.
VALUE_BYTES = 100


@contextlib.contextmanager
def running():
    with tempfile.TemporaryDirectory(prefix="yeoul-bench-", dir=os.environ.get("BENCH_DIR")) as home:
        require_space(Path(home), 5 * SCALE, "schemas")
        cluster = Cluster(Path(home), [COMBINED])
        node = add_registry(cluster[1])
        with cluster:
            yield node


def in_turns(one_round, first, second, count=PAIRS):
    """Returns pairs of results. The order alternates, and a warm-up comes first."""
    pairs = []
    for number in range(count + 1):
        order = (first, second) if number % 2 else (second, first)
        pairs.append({it: one_round(it) for it in order})
    return [(pair[first], pair[second]) for pair in pairs[1:]]


def report_ratio(figure, pairs, limit):
    before, after = map(statistics.median, zip(*pairs, strict=True))
    low, ratio, high = statistics.quantiles(second / first for first, second in pairs)
    result = (
        f"{before:.3f} and {after:.3f}; median of {len(pairs)} ratios {ratio:.3f}, quartiles {low:.3f} to {high:.3f}"
    )
    return report(figure, result, f"≤ {limit}", ratio <= limit)


def unused():
    def start(address):
        node.kill()
        node.replace_disk()
        node.extra = {LISTENER: address} if address else {}
        node.program = yeoul_binary() if address else os.path.abspath(os.environ.get("OLD_YEOUL", yeoul_binary()))
        node.format()
        os.sync()
        seconds = measure.seconds_of(
            lambda: node.spawn() or wait_until(node.answers, SECONDS_MAX, "the broker starts", pause=0.001)
        )
        figures = {"ms": seconds * 1000, "MB": measure.settled_resident_bytes(node.pid(), 0.5) / 1e6}
        check(not address or node.registry.get("/subjects") == [], "the registry is not empty")
        return figures

    with running() as node:
        pairs = in_turns(start, None, node.extra[LISTENER])
    for figure, unit, limit in [("start", "ms", 5), ("idle memory", "MB", 1)]:
        base = statistics.median(off[unit] for off, _ in pairs)
        added = statistics.median(on[unit] - off[unit] for off, on in pairs)
        yield report(
            f"an unused registry: {figure}",
            f"{base:.1f} {unit} without it, {added:+.2f} with it",
            f"≤ +{limit} {unit}",
            added <= limit,
        )


def validation():
    """The batches have Kafka's default size. The tool reads its payloads as lines of text, which the prefix of id 1 allows."""

    def produce(topic):
        os.sync()
        load = [
            "--num-records",
            str(records),
            "--payload-file",
            payloads,
            "--throughput",
            "-1",
            "--command-property",
            f"compression.type={codec}",
        ]
        return cpu_seconds_of(node.cluster, run_tool, "producer-perf-test", node.cluster, topic, *load) / (
            records * VALUE_BYTES / 1e9
        )

    records = max(1000, int(1_000_000 * SCALE))
    for codec in ("none", "lz4"):
        with running() as node:
            number = node.registry.register("on-value", {"type": "fixed", "name": "Text", "size": VALUE_BYTES - 5})
            payloads = node.home / "payloads"
            values = [framed(number, random.randbytes(20).hex().encode()) for _ in range(10_000)]
            payloads.write_bytes(b"\n".join(value.ljust(VALUE_BYTES, b".") for value in values))
            for name, value in [("off", "false"), ("on", "true")]:
                node.cluster.create_topic(name, configs={"yeoul.value.schema.validation": value}, partitions=6)
            pairs = in_turns(produce, "off", "on")
        yield report_ratio(
            f"produce with the codec {codec}, without and with validation: CPU seconds per GB", pairs, 1.05
        )


def conversion():
    """Both topics have the same flights. Each round converts one topic with a new lake."""

    def convert(topic, program=None):
        with patch.dict(os.environ, YEOUL=program or yeoul_binary()), Lake(node, "--topics", topic) as lake:
            same(summary(lake.complete(topic))["total-records"], str(records))
            seconds = measure.process_cpu_seconds(lake.process.pid)
            check('"dep_delay"' in json.dumps(lake.metadata(topic)["schemas"]), "the fields are not columns")
        shutil.rmtree(lake.location)
        return seconds / records * 1e6

    records = max(1000, int(1_000_000 * SCALE))
    flights = flight_objects(min(records, 100_000))
    schema = record("Flight", **{name: ["null", "string" if name in TEXTS else "long"] for name in flights[0]})
    with running() as node:
        number, parsed = node.registry.register("avro-value", schema), fastavro.parse_schema(schema)
        producer = producer_for(node, **{"linger.ms": 50})
        for topic, encode in [
            ("json", lambda it: json.dumps(it, separators=(",", ":"))),
            ("avro", lambda it: avro(number, parsed, it)),
        ]:
            node.cluster.create_topic(topic, partitions=1)
            for left, value in zip(reversed(range(records)), itertools.cycle(map(encode, flights))):
                producer.produce(topic, value)
                check(left % 50_000 or not producer.flush(SECONDS_MAX), "the broker does not acknowledge the records")
        if old := os.environ.get("OLD_YEOUL"):
            for topic in ("json", "avro"):
                pairs = in_turns(functools.partial(convert, topic), old, yeoul_binary())
                yield report_ratio(f"{topic} to a table, old and new: CPU seconds per million records", pairs, 1.05)
            return
        pairs = in_turns(convert, "json", "avro", 3)
    yield report_ratio("JSON and Avro to a table: CPU seconds per million records", pairs, 1)


if __name__ == "__main__":
    run_parts(__doc__, by_name(unused, validation, conversion))
