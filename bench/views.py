"""Views beside Kafka Streams and PostgreSQL: python -m bench.views [rivals history join]

`rivals` runs the views and the kappa architecture of examples/inventory, each with a new broker and the same events.
Kafka Streams commits every 100 ms, and then every 10 ms. Each target uses its better result. No reservation service runs.
A delay lasts from the acknowledgement of an event to the first answer that includes it.
`history` times a step of totals before and after their input has grown tenfold.
`join` times a step of a join of two compacted topics, with 10,000, 100,000 and a million keys in each.
The example installs what `rivals` needs. SCALE multiplies the sizes and the times. Exits with 1 if a target is missed.
"""

import bisect
import contextlib
import importlib
import itertools
import json
import random
import statistics
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from confluent_kafka import Producer

from bench.bad_machines import SCALE, report
from bench.parts import by_name, run_parts
from tests.harness.broker import REPOSITORY, Broker, yeoul_binary
from tests.harness.checks import same, wait_until
from tests.harness.clusters import SECONDS_MAX
from tests.harness.commands import yeoul
from tests.harness.console.web import Browser, console_broker
from tests.harness.views import Views

sys.path.insert(0, str(REPOSITORY / "examples" / "inventory"))
example, generator, reference = map(importlib.import_module, ["runner.main", "events", "reference"])

HISTORY = int(200_000 * SCALE)
PROBES = max(5, int(50 * SCALE))
EVENTS_PER_SECOND = max(100, int(10_000 * SCALE))
WARM_UP_SECONDS, LOAD_SECONDS = max(1, int(10 * SCALE)), max(1, int(20 * SCALE))
STEP_RECORDS = 100
JOINED_KEYS = [max(100, int(keys * SCALE)) for keys in (10_000, 100_000, 1_000_000)]
POLL_SECONDS = 0.002


class Figures(NamedTuple):
    lines: float
    median_ms: float
    p99_ms: float
    new_rule_seconds: float
    memory_mib: float


def writer(bootstrap: str, topic: str) -> Callable[[Iterable[tuple[str, str]]], None]:
    """A function that writes keys and values, and returns with their acknowledgement."""
    producer = Producer(
        {"bootstrap.servers": bootstrap, "enable.idempotence": True, "queue.buffering.max.messages": 0, "log_level": 0}
    )
    producer.list_topics(topic, SECONDS_MAX)

    def write(records: Iterable[tuple[str, str]]) -> None:
        for key, value in records:
            producer.produce(topic, value, key)
        same(producer.flush(SECONDS_MAX), 0)

    return write


def records_of(events: Iterable[Any]) -> list[tuple[str, str]]:
    return [(event.sku, json.dumps(event._asdict())) for event in events]


def median_delay_ms(write: Callable[[int], None], is_visible: Callable[[int], bool], probes: int = PROBES) -> float:
    """From the acknowledgement of each numbered write until a reader sees it."""
    delays = []
    for number in range(1, probes + 1):
        write(number)
        begin = time.perf_counter()
        wait_until(partial(is_visible, number), SECONDS_MAX, "the write is visible", POLL_SECONDS)
        delays.append(time.perf_counter() - begin)

        # The next write meets an idle processor, at a random point of its commit interval.
        time.sleep(delays[-1] + 0.1 * random.random())
    return statistics.median(delays) * 1000


def p99_under_load_ms(write: Callable[[int, int], None], count: Callable[[], int]) -> float:
    """`write(first, end)` sends a part of the load, and `count()` is the number of its events in the answers."""
    total = EVENTS_PER_SECOND * (WARM_UP_SECONDS + LOAD_SECONDS)
    acknowledged: list[float] = []
    counts: list[int] = []
    times: list[float] = []

    def send() -> None:
        begin = time.perf_counter()
        while len(acknowledged) < total:
            time.sleep(0.005)
            due = min(total, int((time.perf_counter() - begin) * EVENTS_PER_SECOND))
            write(len(acknowledged), due)
            acknowledged.extend([time.perf_counter()] * (due - len(acknowledged)))

    def has_all() -> bool:
        counts.append(max([count(), *counts[-1:]]))
        times.append(time.perf_counter())
        return counts[-1] >= total

    with ThreadPoolExecutor() as pool:
        sender = pool.submit(send)
        wait_until(has_all, WARM_UP_SECONDS + LOAD_SECONDS + SECONDS_MAX, "the answers have the load", POLL_SECONDS)
        sender.result()

    measured = range(EVENTS_PER_SECOND * WARM_UP_SECONDS, total)
    delays = [times[bisect.bisect_right(counts, number)] - acknowledged[number] for number in measured]
    return statistics.quantiles(delays, n=100)[-1] * 1000


@contextlib.contextmanager
def site_of(name: str, events: int, settings: str) -> Iterator[Any]:
    """The example's broker and tools. `settings` are for Kafka Streams."""
    with contextlib.ExitStack() as cleanup:
        folder = cleanup.enter_context(tempfile.TemporaryDirectory(prefix="yeoul-bench-"))
        supervisor = example.Supervisor(Path(folder))
        tools = example.Tools(supervisor)
        try:
            with example.locked_cache():
                tools.install([name], name == "kappa")
            cluster = example.Cluster(supervisor, yeoul_binary(), None, None, False)
            cluster.java_settings.write_text(cluster.java_settings.read_text() + settings)
            yield example.Site(supervisor, tools, cluster, cleanup, events)
        finally:
            supervisor.stop_all()


def measure(name: str, events: Sequence[Any], settings: str = "") -> Figures:
    """Runs an architecture of the example. Its final answers must equal the reference."""
    records = records_of(events)
    with site_of(name, len(events), settings) as site:
        write = writer(site.cluster.address, site.events_topic)
        write(records[:HISTORY])
        architecture = getattr(importlib.import_module(f"{name}.deploy"), name.title())(site)

        def count() -> int:
            return int(dict(architecture.answers())["events read"])

        site.wait_for_events(name, HISTORY, count)
        begin = time.perf_counter()
        architecture.change_rule(2, HISTORY)
        new_rule_seconds = time.perf_counter() - begin

        median_ms = median_delay_ms(
            lambda number: write([records[HISTORY + number - 1]]), lambda number: count() == HISTORY + number
        )
        memory_mib = site.supervisor.memory_bytes()[name] / 2**20

        load = records[HISTORY + PROBES :]
        p99_ms = p99_under_load_ms(lambda first, end: write(load[first:end]), lambda: count() - HISTORY - PROBES)
        same(sorted(f"{key} {quantity}" for key, quantity in architecture.answers()), reference.answers(events, 2))
    return Figures(example.report.lines_of_code(name), median_ms, p99_ms, new_rule_seconds, memory_mib)


def rivals() -> Iterator[bool]:
    count = HISTORY + PROBES + EVENTS_PER_SECOND * (WARM_UP_SECONDS + LOAD_SECONDS)
    events = reference.decisions(generator.requests(count))
    ours = measure("views", events)
    usual, eager = (measure("kappa", events, f"commit.interval.ms={ms}\n") for ms in (100, 10))

    best = Figures(*map(min, usual, eager, strict=True))
    limits = {
        "lines of the user's code": 30,
        "from the acknowledgement to the answer, median, ms": min(40, best.median_ms),
        f"p99 at {EVENTS_PER_SECOND:,} events a second, ms": 100,
        f"a new rule over {HISTORY:,} events, s": best.new_rule_seconds / 5,
        "memory with DuckDB or PostgreSQL, MiB": best.memory_mib / 2,
    }
    for (figure, limit), views, first, second in zip(limits.items(), ours, usual, eager, strict=True):
        result = f"views {views:.4g}; Kafka Streams {first:.4g}, and {second:.4g} with commits every 10 ms"
        yield report(figure, result, f"≤ {limit:.4g}", views <= limit)


def create(broker: Broker, topic: str, *settings: str) -> Callable[[Iterable[tuple[str, str]]], None]:
    """Creates a topic, and returns its writer."""
    yeoul("topics", "create", topic, "--bootstrap-server", broker.bootstrap, *(f"--config={it}" for it in settings))
    return writer(broker.bootstrap, topic)


def lookup(broker: Broker, view: str, key: str, column: str) -> int | None:
    answer = Browser(broker).api(f"/topics/{view}/value?key={key}")
    return int(json.loads(answer["value"]["text"])[column]) if answer["found"] else None


def history() -> Iterator[bool]:
    events = records_of(reference.decisions(generator.requests(HISTORY)))
    step = [(key, json.dumps(json.loads(value) | {"sku": "probe"})) for key, value in events[:STEP_RECORDS]]
    totals = {"totals": "select sku, count(*) as events, sum(quantity) as units from events group by all"}

    with console_broker() as broker:
        write = create(broker, "events")
        write(events)

        def step_ms() -> float:
            before = lookup(broker, "totals", "probe", "events") or 0
            return median_delay_ms(
                lambda _: write(step),
                lambda number: lookup(broker, "totals", "probe", "events") == before + number * len(step),
            )

        with Views(broker, "history", totals) as views:
            short = step_ms()
            for _ in range(9):
                write(events)
            views.wait_until_current()
            long = step_ms()

    figure = f"a step of totals with {len(step)} records, after {HISTORY:,} and {10 * HISTORY:,} events, ms"
    yield report(figure, f"{short:.1f} and {long:.1f}", "the same, within a fifth", long <= 1.2 * short)


def join_step_ms(keys: int) -> float:
    """One item in a hundred is low."""
    low = """select s._key as item, s.units, p.reorder_at
             from stock s join products p on p._key = s._key where s.units < p.reorder_at"""
    with console_broker() as broker:
        stock, products = (create(broker, topic, "cleanup.policy=compact") for topic in ("stock", "products"))
        items = [f"item-{number}" for number in range(keys)]
        stock(zip(items, itertools.cycle([f'{{"units": {units}}}' for units in range(100)])))
        products((item, '{"reorder_at": 1}') for item in items)

        with Views(broker, "join", {"low": low}):
            return median_delay_ms(
                lambda number: stock([(items[0], f'{{"units": {-number}}}')]),
                lambda number: lookup(broker, "low", items[0], "units") == -number,
                probes=min(PROBES, 20),
            )


def join() -> Iterator[bool]:
    for keys in JOINED_KEYS:
        yield report(f"a step of a join of {keys:,} keys, until a lookup has it, ms", f"{join_step_ms(keys):.0f}")


if __name__ == "__main__":
    run_parts(__doc__, by_name(rivals, history, join))
