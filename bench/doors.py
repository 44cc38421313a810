"""Commands against their peers: bench/run doors [sql] [values] [produce] [topics]

It needs the Python packages of `tests/run sql`, and kcat. SCALE multiplies the sizes: a million records, and 1,000 and
10,000 topics. A time is the median of ROUNDS (3) runs. Exits with 1 if a target is missed.
"""

import contextlib
import json
import os
import random
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from bench.bad_machines import SCALE, report
from bench.measure import process_cpu_seconds
from bench.parts import by_name, run_parts
from tests.harness.broker import Broker, yeoul_binary
from tests.harness.checks import check, same
from tests.harness.sql_shell import DUCKDB, SECONDS_MAX, Shell

ROUNDS = int(os.environ.get("ROUNDS", "3"))
RECORDS = int(1_000_000 * SCALE)
PARTITIONS = 4
TOPICS = int(1000 * SCALE)
TOPICS_PER_REQUEST = 500
QUERY = "select item, sum(units) as units from {} group by all order by all"

Command = Sequence[str | Path]


@dataclass(frozen=True)
class Use:
    """What a command has needed. The memory is the peak of its largest process."""

    seconds: float
    cpu_seconds: float
    resident_mib: float
    output: bytes


def run(command: Command, environment: Mapping[str, str], stdin: Path = Path(os.devnull)) -> Use:
    with stdin.open("rb") as lines, tempfile.TemporaryFile() as output:
        begin = time.monotonic()
        process = subprocess.Popen(command, stdin=lines, stdout=output, env=environment)
        _, status, usage = os.wait4(process.pid, 0)
        seconds = time.monotonic() - begin
        process.returncode = os.waitstatus_to_exitcode(status)
        check(process.returncode == 0, f"{command} has failed")
        output.seek(0)
        return Use(seconds, usage.ru_utime + usage.ru_stime, usage.ru_maxrss / 1024, output.read())


def compare(shell: Shell, own: Command, peer: Command, stdin: Path = Path(os.devnull)) -> tuple[Use, Use]:
    """The commands take turns, and must print the same. Returns the run of each with the median time."""
    pairs = [(run(own, shell.environment, stdin), run(peer, os.environ, stdin)) for _ in range(ROUNDS)]
    same(len({use.output for pair in pairs for use in pair}), 1)

    def median(uses: list[Use]) -> Use:
        seconds = statistics.median_low(use.seconds for use in uses)
        return next(use for use in uses if use.seconds == seconds)

    return median([use for use, _ in pairs]), median([use for _, use in pairs])


def report_ratio(figure: str, own: float, peer: float, unit: str, ratio_max: float) -> bool:
    ratio = own / peer
    result = f"{own:,.2f} {unit}, {ratio:.2f}× the {peer:,.2f} {unit}"
    return report(figure, result, f"≤ {ratio_max:.2g}×", ratio <= ratio_max)


@contextlib.contextmanager
def node(**properties: str) -> Iterator[Shell]:
    with tempfile.TemporaryDirectory(prefix="yeoul-bench-", dir=os.environ.get("BENCH_DIR")) as home:
        with Broker(home, properties=properties) as broker:
            yield Shell(broker)


def write_orders(path: Path) -> Path:
    """Writes a JSON object of about 130 bytes on each line."""
    draw = random.Random(1)
    with path.open("w") as lines:
        for number in range(RECORDS):
            order = {
                "id": number,
                "customer": f"customer-{draw.randrange(50_000)}",
                "item": f"item-{draw.randrange(100)}",
                "units": draw.randrange(1, 10),
                "price": draw.randrange(100, 10_000) / 100,
                "city": draw.choice(["Seoul", "Busan", "Daegu", "Incheon"]),
                "is_paid": draw.random() < 0.9,
            }
            print(json.dumps(order), file=lines)
    return path


def query(shell: Shell, topic: str, file: Path) -> tuple[Use, Use]:
    own = shell.command("sql", "--output=csv", QUERY.format(topic))
    return compare(shell, own, [DUCKDB, "-csv", "-c", QUERY.format(f"'{file}'")])


def sql() -> Iterator[bool]:
    with node() as shell:
        file = write_orders(shell.home / "orders.json")
        shell.create("orders", PARTITIONS)
        run(shell.command("produce", "orders"), shell.environment, file)
        own, duckdb = query(shell, "orders", file)
    figure = f"`yeoul sql`, a grouped sum of {RECORDS:,} JSON records, against DuckDB on the file"
    yield report_ratio(figure, own.seconds, duckdb.seconds, "s", 1.5)


def values() -> Iterator[bool]:
    with node() as shell:
        file, keyed = shell.home / "stock.json", shell.home / "stock.txt"
        draw = random.Random(1)
        with file.open("w") as lines, keyed.open("w") as keyed_lines:
            for number in range(RECORDS):
                value = json.dumps({"item": draw.randrange(100), "units": draw.randrange(10)}, separators=(",", ":"))
                print(value, file=lines)
                print(f"{number * 7919 % RECORDS}-{number % 7}\t{value}", file=keyed_lines)
        shell.create("stock", PARTITIONS, **{"cleanup.policy": "compact"})
        run(shell.command("produce", "stock", "--reader-property=parse.key=true"), shell.environment, keyed)
        own, duckdb = query(shell, "stock", file)
    yield report_ratio(f"the same on {RECORDS:,} current values", own.seconds, duckdb.seconds, "s", 2)
    yield report_ratio("… memory of the largest process", own.resident_mib, duckdb.resident_mib, "MiB", 1)


def produce() -> Iterator[bool]:
    with node() as shell:
        file = write_orders(shell.home / "orders.json")
        shell.create("orders", PARTITIONS)
        kcat = ["kcat", "-P", "-b", shell.broker.bootstrap, "-t", "orders", "-X", "enable.idempotence=true"]
        own, peer = compare(shell, shell.command("produce", "orders"), kcat, file)
    yield report_ratio(f"`yeoul produce` of {RECORDS:,} lines, against kcat", own.seconds, peer.seconds, "s", 1 / 1.5)


def run_backup(shell: Shell, *words: str) -> tuple[bytes, float]:
    """Returns the output of `yeoul backup`, and its CPU seconds plus those of the broker since its start."""
    use = run([yeoul_binary(), "backup", *words, "--bootstrap-server", shell.broker.bootstrap], shell.environment)
    return use.output, use.cpu_seconds + process_cpu_seconds(shell.broker.pid())


def backed_up(store: Path) -> contextlib.AbstractContextManager[Shell]:
    settings = {"remote.log.storage.system.enable": "true", "yeoul.backup.enable": "true"}
    return node(**settings, **{"rsm.config.url": f"file://{store}"})


def backup_and_restore(count: int) -> tuple[float, float]:
    """Returns the CPU seconds of the broker and the commands: until the first backup is complete, and for its restore."""
    names = [f"shop.topic-{number}" for number in range(count)]
    with tempfile.TemporaryDirectory(prefix="yeoul-bench-", dir=os.environ.get("BENCH_DIR")) as stores:
        with backed_up(Path(stores, "lost")) as lost:
            admin = AdminClient({"bootstrap.servers": lost.broker.bootstrap, "log_level": 0})
            for first in range(0, count, TOPICS_PER_REQUEST):
                requested = [NewTopic(name, 1, 1) for name in names[first : first + TOPICS_PER_REQUEST]]
                for created in admin.create_topics(requested, operation_timeout=SECONDS_MAX).values():
                    created.result()
            producer = lost.producer()
            for name in names:
                producer.produce(name, b"x" * 100)
            same(producer.flush(SECONDS_MAX), 0)
            del admin, producer
            _, backup = run_backup(lost, "wait")

        with backed_up(Path(stores, "new")) as new:
            output, restore = run_backup(new, "restore", "--from", f"{stores}/lost", "--output=json")
            same(sum(it["endOffset"] for it in json.loads(output)["partitions"]), count)
            return backup, restore


def topics() -> Iterator[bool]:
    few, many = backup_and_restore(TOPICS), backup_and_restore(10 * TOPICS)
    for figure, of_few, of_many in zip(("the first backup", "the restore"), few, many, strict=True):
        yield report_ratio(f"CPU for {figure} of {10 * TOPICS:,} topics, against {TOPICS:,}", of_many, of_few, "s", 12)


if __name__ == "__main__":
    run_parts(__doc__, by_name(sql, values, produce, topics))
