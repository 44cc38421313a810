"""Tables with partitions by day or hour. PyIceberg's transforms judge the partition of each row."""

import json
import random
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from kafka import KafkaProducer
from pyarrow import parquet

from tests.harness.checks import wait_until
from tests.harness.commands import yeoul
from tests.harness.lake_erasures import NO_GRACE, erase, wait_for_table
from tests.harness.lake_sharing import new_broker
from tests.harness.lakes import PATIENCE_SECONDS, Lake, create_topic, summary

HOUR = 3_600_000
DAY = 24 * HOUR
START = 20_000 * DAY
# The years 1 to 9999. Other timestamps, and -1, are null in a table.
VALID = range(-62_135_596_800_000, 253_402_300_800_000)
PROPERTIES = {"log.retention.ms": "-1", "log.message.timestamp.after.max.ms": 2**63 - 1, "log.roll.ms": 2**63 - 1}


def text(timestamp):
    return (datetime.fromtimestamp(0, UTC) + timedelta(milliseconds=timestamp)).isoformat()


def bytes_read():
    return int(Path("/proc/self/io").read_text().split()[1])


class Table:
    """`times` has the expected `_timestamp` of each row in milliseconds, by its field `n`."""

    def __init__(self, broker, lake, topic, period):
        self.broker, self.lake, self.topic = broker, lake, topic
        self.times, self.count = {}, 0
        create_topic(broker, topic, partition_by=f"{period}(_timestamp)")

    def send(self, timestamps, price=1, padding=0):
        # librdkafka replaces the timestamp 0.
        producer = KafkaProducer(bootstrap_servers=self.broker.bootstrap, batch_size=900_000, linger_ms=5000)
        for n, timestamp in enumerate(timestamps, self.count):
            value = {
                "n": n,
                "price": price,
                "tags": [str(n)] * (n % 3),
                "_timestamp_day": random.randbytes(padding).hex(),
            }
            producer.send(self.topic, json.dumps(value).encode(), str(n).encode(), timestamp_ms=timestamp)
            self.times[n] = timestamp if timestamp in VALID and timestamp != -1 else None
        self.count += len(timestamps)
        producer.flush()
        producer.close()
        self.lake.complete(self.topic)

    def files(self):
        """Returns the transform of each file, or `None`."""
        table, transforms = self.lake.pyiceberg(self.topic), []
        for task in table.scan().plan_files():
            fields = table.specs()[task.file.spec_id].fields
            transforms.append(str(fields[0].transform) if fields else None)
            for field in fields:
                partition_of = field.transform.transform(table.schema().find_type(field.source_id))
                times = parquet.ParquetFile(task.file.file_path).read(["_timestamp"])[0].cast("int64").to_pylist()
                assert set(map(partition_of, times)) == {task.file.partition[0]}
        return transforms

    def verify(self):
        duckdb, table = self.lake.duckdb(), self.lake.pyiceberg(self.topic)
        rows = duckdb.sql(f"select n, epoch_ms(_timestamp), tags from lake.topics.{self.topic} order by n").fetchall()
        assert rows == [(n, time, [str(n)] * (n % 3)) for n, time in self.times.items()]

        ranges = [range(-DAY, 0), range(0, HOUR), range(START + 1, START + DAY)]
        filters = {
            f"_timestamp >= '{text(it.start)}' and _timestamp < '{text(it.stop)}'": [
                n for n, time in self.times.items() if time is not None and time in it
            ]
            for it in ranges
        }
        filters["_timestamp is null"] = [n for n, time in self.times.items() if time is None]
        for condition, expected in filters.items():
            found = duckdb.sql(f"select n from lake.topics.{self.topic} where {condition} order by n").fetchall()
            assert (condition, [n for (n,) in found]) == (condition, expected)
            assert (condition, sorted(table.scan(condition, ("n",)).to_arrow()["n"].to_pylist())) == (
                condition,
                expected,
            )

        return self.files()


@pytest.fixture(scope="module")
def broker():
    with new_broker("yeoul", properties=PROPERTIES) as broker:
        yield broker


@pytest.fixture(scope="module")
def shared_lake(broker):
    with Lake(broker, *NO_GRACE) as lake:
        yield lake


def test_rows_keep_their_partitions_through_merges_new_settings_a_widening_and_an_erasure(broker, lake):
    table = Table(broker, lake, "changes", "day")
    table.send([0, -1, -2, -DAY, -DAY - 1, VALID[0], VALID[-1], VALID.stop, START + DAY - 1, START + DAY])
    for number in range(7):
        table.send([START + number, START + DAY + number])
    wait_until(
        lambda: summary(lake.metadata("changes"))["total-data-files"] == "8",
        PATIENCE_SECONDS,
        "each day has one file",
        0.1,
    )
    alter = ["configs", "--bootstrap-server", broker.bootstrap, "--alter", "--topic", "changes", "--add-config"]
    yeoul(*alter, "yeoul.table.mode=upsert", code=1)
    for setting in ("none", "hour(_timestamp)"):
        lake.kill()
        yeoul(*alter, f"yeoul.table.partition.by={setting}")
        lake.start()
        table.send([START + 1, -2, START + HOUR, -1], price=2.5)
    wait_for_table(broker, lake, erase(broker, "changes", "--key", "12"))
    del table.times[12]

    assert sorted(table.verify(), key=str) == [None] + ["day"] * 8 + ["hour"] * 4
    assert lake.duckdb().execute("select sum(price) from lake.topics.changes").fetchone() == (23 + 8 * 2.5,)


@pytest.mark.nightly
def test_duckdb_reads_at_most_a_twentieth_of_the_bytes_for_one_day_of_30(broker, lake):
    """The days alternate, so the bounds of files and row groups would not help without partitions."""
    Table(broker, lake, "month", "day").send(
        [START + number % 30 * DAY + number for number in range(6000)], padding=1000
    )

    def cost(days):
        duckdb = lake.duckdb()
        before = bytes_read()
        condition = f"_timestamp >= '{text(START)}' and _timestamp < '{text(START + days * DAY)}'"
        distinct = duckdb.execute(
            f"select count(distinct to_json(t)) from lake.topics.month t where {condition}"
        ).fetchone()
        assert distinct == (200 * days,)
        return bytes_read() - before

    # The first query also loads libraries.
    _, day, month = cost(1), cost(1), cost(30)
    assert 0 < 20 * day <= month, f"{day} of {month} bytes"

    print(f"{day:,} of {month:,} bytes")


@pytest.mark.nightly
def test_scattered_timestamps_cause_a_limited_number_of_files(broker, lake):
    table = Table(broker, lake, "scattered", "hour")
    table.send([START - number * 5 * HOUR for number in range(5000)])
    table.send([START + 1], price=2.5)

    files = table.verify()
    assert None in files, f"{len(files)} files"
    assert len(files) <= 1002, f"{len(files)} files"
    assert "too many partitions" in lake.log.read_text(), "the lake does not warn"
