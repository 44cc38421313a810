"""The lake against DuckDB: conversion of JSON, queries, the time until a query sees a record, and producers during a backfill.

    cargo build --release
    YEOUL=target/release/yeoul ~/.cache/yeoul/venv/bin/python -m bench.lake [--megabytes 1000] [--queries 300] [--catalogs]

`--megabytes 10000` is the check of a 10 GB backfill. $TMPDIR needs a disk with 2.5 times that space. The exit code is 1 if a goal is missed.
It needs the packages of tests/requirements.txt and tests/data/lake/requirements.txt. DuckDB uses one thread, as the lake does for one topic.
"""

import argparse
import itertools
import json
import multiprocessing
import os
import statistics
import sys
import tempfile
import time
from pathlib import Path

from tests.harness.broker import Broker
from tests.harness.checks import same, wait_until
from tests.harness.flight_objects import flight_objects
from tests.harness.flights import FLIGHTS, PARTITIONS
from tests.harness.iceberg_servlet import Servlet
from tests.harness.lakes import Lake, duckdb_with_iceberg, producer_for, send, summary

QUERY = "select carrier, origin, count(*), avg(dep_delay), max(distance) from {} group by all"
BACKFILL_SECONDS_MAX = 3600
QUIET_SECONDS = 15
# The probe sends no record while it waits, so its percentiles understate long waits. The report also shows their share of the time.
LONG_WAIT_SECONDS = 0.005
# A machine has settled when such waits take less than this share of a quiet period.
SETTLED_SHARE = 0.005
SETTLE_SECONDS_MAX = 600
PROCESSES = multiprocessing.get_context("spawn")


def write_flights(broker, path, megabytes):
    """Writes the same JSON to a topic and to a file. Returns the number of records."""
    producer = producer_for(broker, **{"linger.ms": 50})
    flights = [
        (flight["carrier"], json.dumps({**flight, "id": 0}, separators=(",", ":")).encode().removeprefix(b'{"id":0'))
        for flight in flight_objects(min(FLIGHTS, megabytes * 4000))
    ]
    with open(path, "wb") as file:
        for number, (carrier, rest) in enumerate(itertools.cycle(flights)):
            line = b'{"id":%d%b' % (number, rest)
            file.write(line + b"\n")
            producer.produce("flights", line, carrier)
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


def probe(bootstrap, pipe):
    """Measures the time until the broker acknowledges a record, 200 times a second, until the pipe has a message."""
    producer, seconds = producer_for(argparse.Namespace(bootstrap=bootstrap), **{"linger.ms": 0}), []
    send(producer, "probe", b"")
    pipe.send("ready")
    while not pipe.poll(0.005):
        seconds.append(timed(lambda: send(producer, "probe", bytes(100), partition=0)))
    pipe.send(seconds)


def probed(broker, action):
    """Returns the result of the action, and a producer's waits meanwhile. The producer is a process, so Python's lock cannot delay it."""
    ours, theirs = PROCESSES.Pipe()
    PROCESSES.Process(target=probe, args=(broker.bootstrap, theirs), daemon=True).start()
    ours.recv()
    result = action()
    ours.send("stop")
    return result, ours.recv()


def long_share(waits, seconds):
    return sum(wait for wait in waits if wait > LONG_WAIT_SECONDS) / seconds


def long_waits(waits, seconds):
    return f"longest {max(waits) * 1e3:.0f} ms, {long_share(waits, seconds):.1%} of the time in waits above {LONG_WAIT_SECONDS * 1e3:.0f} ms"


def quiet_waits(broker):
    return probed(broker, lambda: time.sleep(QUIET_SECONDS))[1]


def settle(broker, source):
    """Waits until the machine has finished the work that the setup caused. Its stalls would distort both sides of the ratio."""
    os.sync()
    # The source stays on the disk, because a disk that discards its blocks would delay the producer.
    with open(source, "rb") as file:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    if all(
        long_share(quiet_waits(broker), QUIET_SECONDS) >= SETTLED_SHARE
        for _ in range(SETTLE_SECONDS_MAX // QUIET_SECONDS)
    ):
        print("The machine stalls the producer even without a backfill, so the next ratio is unreliable")


def backfill(lake, records):
    def complete():
        metadata = lake.metadata("flights")
        return metadata["properties"]["yeoul.complete"] == "true" and metadata

    def is_idle():
        return timed(lambda: time.sleep(1), lambda: cpu_seconds(lake.process.pid)) < 0.015

    lake.start()
    same(
        summary(wait_until(complete, BACKFILL_SECONDS_MAX, "the table is complete", pause=1))["total-records"],
        str(records),
    )
    # The last merges belong to the backfill. They would otherwise raise the quiet p99.
    wait_until(is_idle, BACKFILL_SECONDS_MAX, "the merges are finished")


def query_seconds(connection, *tables):
    """The median time for each table. The tables take turns, so that other load affects them equally."""

    def seconds_for(table):
        return timed(lambda: connection.execute(QUERY.format(table)).fetchall())

    rounds = [[seconds_for(table) for table in tables] for _ in range(9)]
    return map(statistics.median, zip(*rounds, strict=True))


def delays(broker, connection, count):
    """The times from an acknowledgement to the end of a query that sees the record."""

    def newest_row():
        return connection.execute("select max(n) from lake.topics.fresh").fetchone()

    def seconds_until_visible(number):
        return timed(lambda: wait_until(lambda: newest_row() == (number,), 60, "a row"))

    producer = producer_for(broker, **{"linger.ms": 0})
    for number in range(count):
        send(producer, "fresh", {"n": number})
        yield seconds_until_visible(number)


def report(figures, value, limit, is_minimum=False):
    """Prints a result, and returns whether it meets its goal."""
    is_met = value >= limit if is_minimum else value <= limit
    print(
        f"{figures}: {value:.2f} (goal: {limit} or {'more' if is_minimum else 'less'}){'' if is_met else ' MISSED'}",
        flush=True,
    )
    return is_met


def disturbance(broker, lake, records):
    """Compares a producer's waits during a backfill with its waits before and after it."""
    before = quiet_waits(broker)
    seconds, busy = probed(broker, lambda: timed(lambda: backfill(lake, records)))
    quiet = before + quiet_waits(broker)
    print(
        f"backfill in {seconds:.0f} s. Producer: {long_waits(busy, seconds)}. Quiet: {long_waits(quiet, 2 * QUIET_SECONDS)}"
    )
    return report(
        f"producer's p99 during the backfill {p99(busy) * 1e3:.2f} ms, quiet {p99(quiet) * 1e3:.2f} ms",
        p99(busy) / p99(quiet),
        1.5,
    )


def measure(broker, flags):
    source, copy = broker.home / "flights.json", broker.home / "flights.parquet"
    with Lake(broker, "--topics", "flights|fresh") as lake:
        lake.stop()
        records = write_flights(broker, source, flags.megabytes)
        megabytes, duckdb = source.stat().st_size / 1e6, duckdb_with_iceberg()
        theirs = timed(
            lambda: duckdb.execute(f"copy (from read_json('{source}')) to '{copy}' (compression zstd)"),
            time.process_time,
        )
        on_json = timed(lambda: duckdb.execute(QUERY.format(f"'{source}'")).fetchall())
        settle(broker, source)
        yield disturbance(broker, lake, records)
        ours, connection = cpu_seconds(lake.process.pid), lake.duckdb()
        yield report(
            f"JSON to table {megabytes / ours:.0f} MB a CPU second, DuckDB {megabytes / theirs:.0f}",
            theirs / ours,
            0.5,
            is_minimum=True,
        )
        table, own = query_seconds(connection, "lake.topics.flights", f"'{copy}'")
        yield report(f"query {table * 1e3:.0f} ms, on DuckDB's Parquet {own * 1e3:.0f} ms", table / own, 1.3)
        yield report(f"the same, on the JSON {on_json * 1e3:.0f} ms", table / on_json, 0.1)
        yield report(
            "seconds from acknowledgement to query, p99", p99(list(delays(broker, connection, flags.queries))), 1
        )


def fill_seconds(broker, records, *flags):
    with tempfile.TemporaryDirectory(dir=broker.home) as location:
        os.sync()
        begin = time.perf_counter()
        with Lake(broker, "--topics", "flights", *flags, location=location) as lake:
            wait_until(
                lambda: lake.metadata("flights")["properties"]["yeoul.complete"] == "true",
                BACKFILL_SECONDS_MAX,
                "a full table",
                pause=0.1,
            )
            seconds = time.perf_counter() - begin
            same(summary(lake.metadata("flights"))["total-records"], str(records))
    return seconds


def compare_catalogs(broker, flags):
    """The catalogs take turns. The first round warms the servlet and the page cache."""
    source = broker.home / "flights.json"
    records = write_flights(broker, source, flags.megabytes)
    with Servlet(broker.home) as servlet:
        rounds = [
            (
                fill_seconds(broker, records),
                fill_seconds(broker, records, "--catalog", servlet.url, "--namespace", f"round{number}"),
            )
            for number in range(4)
        ]
    megabytes = source.stat().st_size / 1e6
    own, external = (megabytes / statistics.median(seconds) for seconds in zip(*rounds[1:], strict=True))
    yield report(
        f"external against built-in fill rate, {external:.1f} and {own:.1f} MB/s", external / own, 0.9, is_minimum=True
    )


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--megabytes", type=int, default=1000)
    parser.add_argument("--queries", type=int, default=300)
    parser.add_argument(
        "--catalogs", action="store_true", help="only compare the fill rates with an external and the built-in catalog"
    )
    flags = parser.parse_args()
    with (
        tempfile.TemporaryDirectory(prefix="yeoul-bench-") as home,
        Broker(home, properties={"num.partitions": PARTITIONS}) as broker,
    ):
        return 0 if all(list((compare_catalogs if flags.catalogs else measure)(broker, flags))) else 1


if __name__ == "__main__":
    sys.exit(main())
