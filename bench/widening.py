"""The CPU time of the lake's conversion against DuckDB's, and how long a column is unavailable while it widens.

    cargo build --release
    YEOUL=target/release/yeoul ~/.cache/yeoul/venv/bin/python -m bench.widening [--megabytes 1000]

`--megabytes` is the size as JSON. $TMPDIR needs a disk with 2.5 times that space. The exit code is 1 if the conversion misses its goal.
It needs the packages of tests/requirements.txt and tests/data/lake/requirements.txt.
"""

import argparse
import sys
import tempfile
import time

from bench.lake import BACKFILL_SECONDS_MAX, backfill, cpu_seconds, report, timed, write_flights
from tests.harness.broker import Broker
from tests.harness.checks import same, wait_until
from tests.harness.flights import PARTITIONS
from tests.harness.lakes import Lake, duckdb_with_iceberg, producer_for, send, summary

SUM = "select sum(dep_delay) from lake.topics.flights"


def widen(broker, lake):
    """Returns the seconds from the first fraction until queries have the column again."""

    def is_published():
        properties = lake.metadata("flights")["properties"]
        return properties["yeoul.complete"] == "true" and "yeoul.widening" not in properties

    connection = lake.duckdb()
    (before,) = connection.execute(SUM).fetchone()
    send(producer_for(broker), "flights", {"dep_delay": 0.5})
    seconds = timed(lambda: wait_until(is_published, BACKFILL_SECONDS_MAX, "the column is published", pause=0.2))
    same(connection.execute(SUM).fetchone(), (before + 0.5,))
    return seconds


def measure(broker, lake, megabytes):
    source, copy, duckdb = broker.home / "flights.json", broker.home / "flights.parquet", duckdb_with_iceberg()
    lake.stop()
    records = write_flights(broker, source, megabytes)
    theirs = timed(
        lambda: duckdb.execute(f"copy (from read_json('{source}')) to '{copy}' (compression zstd)"), time.process_time
    )
    backfill(lake, records)
    ours, megabytes = cpu_seconds(lake.process.pid), source.stat().st_size / 1e6
    is_met = report(
        f"JSON to table {megabytes / ours:.0f} MB a CPU second, DuckDB {megabytes / theirs:.0f}",
        theirs / ours,
        0.5,
        is_minimum=True,
    )
    stored = int(summary(lake.metadata("flights"))["total-files-size"]) / 1e6
    print(
        f"a column is unavailable for {widen(broker, lake):.1f} s: {records:,} rows, {megabytes:.0f} MB as JSON, {stored:.0f} MB as Parquet"
    )
    return is_met


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--megabytes", type=int, default=1000)
    flags = parser.parse_args()
    with (
        tempfile.TemporaryDirectory(prefix="yeoul-bench-") as home,
        Broker(home, properties={"num.partitions": PARTITIONS}) as broker,
        Lake(broker, "--topics", "flights") as lake,
    ):
        return 0 if measure(broker, lake, flags.megabytes) else 1


if __name__ == "__main__":
    sys.exit(main())
