"""Each engine reads each flight exactly once, after kill -9 of the broker and the lake while they work."""

import json
import random
import time

from tests.data.lake.lakes import PATIENCE_SECONDS, create_topic, duckdb_with_iceberg, producer_for
from tests.harness.checks import same, wait_until
from tests.harness.suite import NIGHTLY
from tests.storage.flights.flights import FLIGHTS, PARTITIONS, flights

KILLS, COUNT = (20, FLIGHTS) if NIGHTLY else (3, 24_000)
NAMES = (
    "year month day dep_time sched_dep_time dep_delay arr_time sched_arr_time arr_delay carrier flight tailnum origin dest "
    "air_time distance hour minute time_hour".split()
)
TEXTS = {"carrier", "tailnum", "origin", "dest", "time_hour"}
# After this many flights, the producer sends a value for the error table.
BROKEN_EVERY = 500
TOTALS = "select count(*), count(distinct id), sum(id), sum(dep_delay), count(tailnum), count(distinct ({}, _offset)) from {}"


def flight_objects(count):
    """The first flights as dictionaries, with their number as `id`."""

    def value(name, text):
        return None if text in ("NA", "") else text if name in TEXTS else int(float(text))

    return [
        {"id": number, **{name: value(name, text) for name, text in zip(NAMES, line.split(","))}}
        for number, (_, line) in enumerate(flights()[:count])
    ]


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
                wait_until(lambda: self.progress() != before, PATIENCE_SECONDS, "the lake begins a commit", pause=0.002)
                time.sleep(dice.choice([0, dice.random() / 50, dice.random() / 2]))
                self.lake.kill()
                self.broker.kill()
                self.broker.restart()
                self.lake.start()
        same(producer.flush(PATIENCE_SECONDS), 0)
        self.lake.complete(self.topic)
        return f"{len(self.flights):,} flights, {self.kills} kills of each program"

    def progress(self):
        """The number of commits that the lake's log announces."""
        return self.lake.log.read_bytes().count(b"committing")

    def read_with_duckdb(self, *statements):
        connection = self.lake.duckdb()
        for statement in statements:
            connection.execute(statement)
        same(connection.sql(TOTALS.format("_partition", f"lake.topics.{self.topic}")).fetchone(), self.totals)
        errors = connection.sql(f'select count(*), count(distinct _value) from lake.topics."{self.topic}.errors"')
        same(errors.fetchone(), (self.broken, self.broken))

    def read_directory(self):
        table = f"iceberg_scan('{self.lake.location}/topics/{self.topic}')"
        same(duckdb_with_iceberg().sql(TOTALS.format("_partition", table)).fetchone(), self.totals)

    def read_with_pyiceberg(self, properties=None):
        table = self.lake.pyiceberg(self.topic, **(properties or {}))
        rows = table.scan(selected_fields=("id", *NAMES)).to_arrow().sort_by("id").to_pylist()
        same(len(rows), len(self.flights))
        same([(row, flight) for row, flight in zip(rows, self.flights) if row != flight][:1], [])
        # A filter makes the engine skip files by their bounds.
        found = (
            table.scan(row_filter="id >= 20000 and dep_delay < -5 and dest > 'M'", selected_fields=("id",))
            .to_arrow()
            .num_rows
        )
        same(found, sum((flight["dep_delay"] or 0) < -5 and flight["dest"] > "M" for flight in self.flights[20000:]))
