"""Each engine reads each flight exactly once, after kill -9 of the broker and the lake while they work."""

import json
import random
import time

import pytest

from tests.data.lake.tables import NESTED_VALUES
from tests.harness import lake_engines
from tests.harness.checks import wait_until
from tests.harness.flight_objects import NAMES, flight_objects
from tests.harness.flights import FLIGHTS, PARTITIONS
from tests.harness.lakes import PATIENCE_SECONDS, Lake, create_topic, duckdb_with_iceberg, producer_for, send
from tests.harness.scale import NIGHTLY

KILLS, COUNT = (20, FLIGHTS) if NIGHTLY else (3, 24_000)
# These flags let `Crashes` see the start of each commit in the log.
WATCHED_COMMITS = ("--commit-interval-ms", "100", "--log-level", "info,yeoul_lake=debug")
# After this many flights, the producer sends a value for the error table.
BROKEN_EVERY = 500
TOTALS = "select count(*), count(distinct id), sum(id), sum(dep_delay), count(tailnum), count(distinct ({}, _offset)) from {}"


class Crashes:
    """The flights in a topic and in its table."""

    def __init__(self, broker, lake, topic="flights", kills=KILLS, count=COUNT):
        self.broker, self.lake, self.topic, self.kills = broker, lake, topic, kills
        self.flights = flight_objects(count)
        delays, planes = (
            [flight[name] for flight in self.flights if flight[name] is not None] for name in ("dep_delay", "tailnum")
        )
        self.totals = (count, count, sum(range(count)), sum(delays), len(planes), count)
        self.broken = len(range(0, count, BROKEN_EVERY))

    def produce(self):
        """Kills both programs after each part of the flights. The lake is killed at a random time after it has begun a commit."""
        create_topic(self.broker, self.topic, PARTITIONS)
        producer, dice = producer_for(self.broker), random.Random(22)
        size = len(self.flights) // (self.kills + 1) + 1
        for part in range(self.kills + 1):
            before = self.progress()
            for flight in self.flights[part * size : (part + 1) * size]:
                producer.produce(self.topic, json.dumps(flight), flight["carrier"])
                if flight["id"] % BROKEN_EVERY == 0:
                    producer.produce(self.topic, f"flight {flight['id']}", flight["carrier"])
            if part < self.kills:
                wait_until(
                    lambda before=before: self.progress() != before,
                    PATIENCE_SECONDS,
                    "the lake begins a commit",
                    pause=0.002,
                )
                time.sleep(dice.choice([0, dice.random() / 50, dice.random() / 2]))
                self.lake.kill()
                self.broker.kill()
                self.broker.restart()
                self.lake.start()
        assert producer.flush(PATIENCE_SECONDS) == 0

        self.lake.complete(self.topic)
        print(f"{len(self.flights):,} flights, {self.kills} kills of each program")

    def progress(self):
        """The number of commits that the lake's log announces."""
        return self.lake.log.read_bytes().count(b"committing")

    def read_with_duckdb(self, *statements):
        connection = self.lake.duckdb()
        for statement in statements:
            connection.execute(statement)
        assert connection.execute(TOTALS.format("_partition", f"lake.topics.{self.topic}")).fetchone() == self.totals
        errors = connection.execute(f'select count(*), count(distinct _value) from lake.topics."{self.topic}.errors"')
        assert errors.fetchone() == (self.broken, self.broken)

    def read_with_pyiceberg(self, properties=None):
        table = self.lake.pyiceberg(self.topic, **(properties or {}))
        rows = table.scan(selected_fields=("id", *NAMES)).to_arrow().sort_by("id").to_pylist()
        assert len(rows) == len(self.flights)
        assert [(row, flight) for row, flight in zip(rows, self.flights, strict=True) if row != flight][:1] == []
        # A filter makes the engine skip files by their bounds.
        scan = table.scan(row_filter="id >= 20000 and dep_delay < -5 and dest > 'M'", selected_fields=("id",))
        found = scan.to_arrow().num_rows
        assert found == sum((flight["dep_delay"] or 0) < -5 and flight["dest"] > "M" for flight in self.flights[20000:])


@pytest.fixture(scope="module")
def shared_lake(broker):
    with Lake(broker, *WATCHED_COMMITS) as lake:
        yield lake


@pytest.fixture(scope="module")
def crashes(broker, shared_lake):
    """The lake and the broker are killed while flights arrive."""
    crashes = Crashes(broker, shared_lake)
    crashes.produce()
    return crashes


def test_duckdb_reads_each_flight_and_each_error_once(crashes):
    crashes.read_with_duckdb()


def test_duckdb_reads_each_flight_once_without_the_catalog(crashes):
    table = f"iceberg_scan('{crashes.lake.location}/topics/{crashes.topic}')"
    assert duckdb_with_iceberg().execute(TOTALS.format("_partition", table)).fetchone() == crashes.totals


def test_pyiceberg_reads_each_field_of_each_flight(crashes):
    crashes.read_with_pyiceberg()


@pytest.mark.nightly
@pytest.mark.area("spark")
def test_spark_reads_each_flight_once_and_nested_columns(broker, lake, crashes):
    create_topic(broker, "t-columns")
    for value in (*NESTED_VALUES, None):
        send(producer_for(broker), "t-columns", value)
        lake.complete("t-columns")

    with lake_engines.session(broker, lake) as spark:
        totals = spark.sql(TOTALS.format("_kafka_partition", "lake.topics.flights")).first()
        assert tuple(totals) == crashes.totals

        last = crashes.flights[-1]
        row = spark.sql(f"select * from lake.topics.flights where id = {last['id']}").first().asDict()
        assert {name: row[name] for name in last} == last
        assert spark.sql("select count(distinct _value) from lake.topics.`flights.errors`").first()[0] == crashes.broken

        nested = spark.sql("select * from lake.topics.`t-columns` order by _offset").collect()
        assert [row.legs and row.legs[0].km for row in nested] == [None, 1.5, None]
