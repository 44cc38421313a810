"""The commands that write, query and list many records."""

import json
import random
from collections.abc import Iterator
from pathlib import Path

from bench.bad_machines import SCALE, report
from bench.doors.commands import PARTITIONS, Use, compare, duckdb, node, report_ratio, run, write_lines
from tests.harness.checks import same
from tests.harness.sql_shell import Shell

RECORDS = int(1_000_000 * SCALE)
LISTED_KEYS = 30 * RECORDS
QUERY = "select item, sum(units) as units from {} group by all order by all"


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
    return compare(shell, own, duckdb(QUERY.format(f"'{file}'")))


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


def large_list() -> Iterator[bool]:
    with node() as shell:
        rows = f"select 'item-' || i * 7919 % {LISTED_KEYS}, i % 1000 from range({LISTED_KEYS}) rows(i)"
        keyed = write_lines(shell.home / "stock.txt", rows)
        shell.create("stock", PARTITIONS, **{"cleanup.policy": "compact"})
        run(shell.command("produce", "stock", "--reader-property=parse.key=true"), shell.environment, keyed)
        use = run(shell.command("get", "stock"), shell.environment)
    same(use.output.count(b"\nitem-"), LISTED_KEYS)

    result = f"{use.resident_mib:,.0f} MiB, in {use.seconds:.1f} s"
    yield report(f"memory of `yeoul get` for {LISTED_KEYS:,} keys", result, "≤ 1,024 MiB", use.resident_mib <= 1024)
