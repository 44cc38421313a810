#!/usr/bin/env python3
"""The lake against DuckDB: conversion of JSON, a query on the table, and the time until a query sees a record.

    cargo build --release -p yeoul -p yeoul-lake
    YEOUL=target/release/yeoul python bench/lake.py [--megabytes 1000] [--queries 300]

It needs the packages of tests/requirements.txt and tests/lake/requirements.txt. DuckDB uses one thread, as the lake does for one topic.
"""

import argparse
import itertools
import json
import os
import statistics
import sys
import tempfile
import threading
import time
from pathlib import Path

TESTS = Path(__file__).resolve().parent.parent / "tests"
sys.path[:0] = [str(TESTS / "lake"), str(TESTS / "flights"), str(TESTS)]

from broker import Broker, wait_until  # noqa: E402
from crashes import flight_objects  # noqa: E402
from flights import FLIGHTS, PARTITIONS  # noqa: E402
from lakes import Lake, create_topic, duckdb_with_iceberg, producer_for, same, send, summary  # noqa: E402

QUERY = "select carrier, origin, count(*), avg(dep_delay), max(distance) from {} group by all"
BACKFILL_SECONDS_MAX = 3600


def write_flights(broker, path, megabytes):
    """Writes the same JSON to a topic and to a file. Returns the number of records."""
    create_topic(broker, "flights", PARTITIONS)
    producer = producer_for(broker)
    with open(path, "w") as file:
        for number, flight in enumerate(itertools.cycle(flight_objects(min(FLIGHTS, megabytes * 4000)))):
            line = json.dumps({**flight, "id": number}, separators=(",", ":"))
            file.write(line + "\n")
            producer.produce("flights", line, flight["carrier"])
            if number % 20_000 == 19_999:
                producer.flush()
                if file.tell() >= megabytes * 1e6:
                    return number + 1


def cpu_seconds(pid):
    fields = Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def timed(action, clock=time.perf_counter):
    begin = clock()
    action()
    return clock() - begin


def p99(seconds):
    return sorted(seconds)[int(0.99 * len(seconds))]


class Probe(threading.Thread):
    """Measures the time until the broker acknowledges a record, 200 times a second."""

    def __init__(self, broker):
        super().__init__()
        self.producer, self.seconds, self.done = producer_for(broker, **{"linger.ms": 0}), [], threading.Event()
        send(self.producer, "probe", b"")

    def run(self):
        while not self.done.wait(0.005):
            self.seconds.append(timed(lambda: send(self.producer, "probe", bytes(100))))

    def during(self, action):
        """Returns the result of the action, and the p99 while it ran."""
        self.start()
        try:
            result = action()
        finally:
            self.done.set()
            self.join()
        return result, p99(self.seconds)


def backfill(broker, records):
    """Returns a lake whose table has all records."""
    lake = Lake(broker, "--topics", "flights|fresh")
    metadata = wait_until(lambda: (found := lake.metadata("flights"))["properties"]["yeoul.complete"] == "true" and found,
                          BACKFILL_SECONDS_MAX, "the table is complete", pause=0.2)
    same(summary(metadata)["total-records"], str(records))
    return lake


def query_seconds(connection, table):
    return statistics.median(timed(lambda: connection.execute(QUERY.format(table)).fetchall()) for _ in range(9))


def delays(broker, connection, count):
    """The times from an acknowledgement to the end of a query that sees the record."""
    create_topic(broker, "fresh")
    producer = producer_for(broker, **{"linger.ms": 0})
    for number in range(count):
        send(producer, "fresh", {"n": number})
        yield timed(lambda: wait_until(lambda: connection.execute("select max(n) from lake.topics.fresh").fetchone() == (number,), 60, "a row"))


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--megabytes", type=int, default=1000)
    parser.add_argument("--queries", type=int, default=300)
    flags = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="yeoul-bench-") as home, Broker(home) as broker:
        source, copy = Path(home, "flights.json"), Path(home, "flights.parquet")
        records = write_flights(broker, source, flags.megabytes)
        megabytes, duckdb = source.stat().st_size / 1e6, duckdb_with_iceberg()
        theirs = timed(lambda: duckdb.execute(f"copy (from read_json('{source}')) to '{copy}' (compression zstd)"), time.process_time)
        _, quiet = Probe(broker).during(lambda: time.sleep(5))
        lake, busy = Probe(broker).during(lambda: backfill(broker, records))
        with lake:
            ours, connection = cpu_seconds(lake.process.pid), lake.duckdb()
            print(f"JSON to table: {megabytes / ours:.0f} MB a CPU second, DuckDB {megabytes / theirs:.0f}: {theirs / ours:.2f}x (goal: 0.5x or more)")
            table, own = query_seconds(connection, "lake.topics.flights"), query_seconds(connection, f"'{copy}'")
            print(f"query: {table * 1e3:.0f} ms, on DuckDB's Parquet {own * 1e3:.0f} ms: {table / own:.2f}x (goal: 1.3x or less)")
            print(f"acknowledgement to query: p99 {p99(list(delays(broker, connection, flags.queries))) * 1e3:.0f} ms (goal: 1000 or less)")
            print(f"producer's p99 during the backfill: {busy * 1e3:.1f} ms, quiet {quiet * 1e3:.1f} ms: {busy / quiet:.2f}x (goal: 1.5x or less)")


if __name__ == "__main__":
    main()
