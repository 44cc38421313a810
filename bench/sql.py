"""Compares `yeoul sql` with DuckDB on a file with the same JSON: the flights of tests/harness/flights.py, counted by carrier.

    YEOUL=target/release/yeoul ~/.cache/yeoul/venv/bin/python -m bench.sql

`tests/run sql` installs the Python packages. Each figure is the median of ROUNDS runs, and excludes the broker's CPU time.
"""

import os
import resource
import statistics
import subprocess
import tempfile
import time
from pathlib import Path

from tests.harness.broker import Broker
from tests.harness.checks import same
from tests.harness.flights import PARTITIONS, json_flights
from tests.harness.sql_shell import DUCKDB, Shell

ROUNDS = int(os.environ.get("ROUNDS", 3))
QUERY = "select carrier, count(*) as flights from {} group by all order by all"


def cpu_seconds():
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def measure(title, command, environment):
    """Prints a row of the table, and returns the output of the command."""
    runs = []
    for _ in range(ROUNDS):
        begin, cpu = time.monotonic(), cpu_seconds()
        output = subprocess.run(command, env=environment, check=True, capture_output=True).stdout
        runs.append((time.monotonic() - begin, cpu_seconds() - cpu))
    cells = [f"{statistics.median(column):.2f} s" for column in zip(*runs, strict=True)]
    print(f"| {title} | {' | '.join(cells)} |", flush=True)
    return output


def main():
    with tempfile.TemporaryDirectory(prefix="yeoul-bench-") as home, Broker(home) as broker:
        shell, file, flights = Shell(broker), Path(home) / "flights.json", list(json_flights())
        file.write_text("".join(f"{value}\n" for _, value in flights))
        shell.fill("flights", ({"key": carrier, "value": value} for carrier, value in flights), PARTITIONS)
        print(
            f"{len(flights):,} flights, {file.stat().st_size / 1e6:.0f} MB\n\n| command | time | CPU |\n|---|---|---|"
        )
        commands = {
            "DuckDB on the file": [DUCKDB, "-csv", "-c", QUERY.format(f"'{file}'")],
            "DuckDB on the file, with types from all lines": [
                DUCKDB,
                "-csv",
                "-c",
                QUERY.format(f"read_json('{file}', sample_size = -1)"),
            ],
            "`yeoul sql`": shell.command("sql", "--output=csv", QUERY.format("flights")),
        }
        same(len({measure(title, command, shell.environment) for title, command in commands.items()}), 1)
        consume = shell.command("consume", "--topic=flights", "--from-beginning", f"--max-messages={len(flights)}")
        measure("`yeoul consume`, without a query", consume, shell.environment)
        measure("`yeoul sql 'select 1'`", shell.command("sql", "select 1"), shell.environment)


if __name__ == "__main__":
    main()
