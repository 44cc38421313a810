"""While a column widens, and while the lake is killed, each query is right or fails."""

import random
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from fractions import Fraction
from pathlib import Path

import duckdb
import pytest
from confluent_kafka.admin import AdminClient

from tests.harness.checks import wait_until
from tests.harness.lakes import PATIENCE_SECONDS, Lake, create_topic, duckdb_with_iceberg, producer_for, send

# Each value needs a wider type. A double holds the sums of the first two exactly.
PRICES = ["30", "0.5", "-12345678901234567.89", "0.000000000001"]
TOTALS = "select count(*), sum({}) from {}"


def engines_of(lake):
    """Each engine returns the number of rows and the sum of a column."""
    attached, plain = lake.duckdb(), duckdb_with_iceberg()

    def pyiceberg(topic, column):
        values = lake.pyiceberg(topic).scan(selected_fields=(column,)).to_arrow()[column].to_pylist()
        return len(values), exact_sum(value or 0 for value in values)

    return {
        "DuckDB": lambda topic, column: attached.execute(TOTALS.format(column, f'lake.topics."{topic}"')).fetchone(),
        "files": lambda topic, column: plain.execute(
            TOTALS.format(column, f"iceberg_scan('{lake.location}/topics/{topic}')")
        ).fetchone(),
        "PyIceberg": pyiceberg,
    }


def exact_sum(values):
    return sum(Fraction(value) for value in values)


class Prices:
    """A topic, and the prices that it has."""

    def __init__(self, broker, lake, topic, engines):
        self.lake, self.topic, self.engines, self.producer, self.sent = lake, topic, engines, producer_for(broker), []
        self.folder = Path(lake.location, "topics", topic)
        create_topic(broker, topic)

    def send(self, *prices):
        self.sent += prices
        send(
            self.producer,
            self.topic,
            *(f'{{"one":1,"price":{price},"items":[{{"price":{price}}}]}}' for price in prices),
        )

    def read(self, name):
        """Returns the number of rows that an engine sees, or its error. The sum must be right for these rows."""
        try:
            count, total = self.engines[name](self.topic, "price")
        except Exception as error:
            return str(error)
        assert (name, count, Fraction(total or 0)) == (name, count, exact_sum(self.sent[:count]))
        return count

    def read_complete(self):
        self.lake.complete(self.topic)
        assert {name: self.read(name) for name in self.engines} == dict.fromkeys(self.engines, len(self.sent))

    def version(self):
        return max(int(path.name[1:].split(".")[0]) for path in self.folder.glob("metadata/v*.metadata.json"))


def block_rewrite(prices):
    """Writes the first price, and returns its file with the right content. A wrong checksum stops a rewrite, and engines ignore it."""
    prices.send(PRICES[0])
    prices.read_complete()
    (file,) = prices.folder.glob("data/*.parquet")
    content = file.read_bytes()
    file.write_bytes(content.replace(b"crc32=", b"crc33="))
    return file, content


def killed(prices, rows=50):
    """Kills the lake after its commits, while columns widen and all engines read."""
    prices.send(*PRICES[:1] * rows)
    prices.read_complete()
    dice, answers, is_done = random.Random(45), [], False

    def read_on(name):
        while not is_done:
            answers.append(prices.read(name))
            time.sleep(0.05)

    with ThreadPoolExecutor(len(prices.engines)) as pool:
        readers = [pool.submit(read_on, name) for name in prices.engines]
        try:
            for price in PRICES[1:]:
                for sent in (price, "1"):
                    wait_until(lambda: peek(prices), PATIENCE_SECONDS, "the lake has opened the table")
                    before = prices.version()
                    prices.send(sent)
                    wait_until(
                        lambda before=before: prices.version() > before,
                        PATIENCE_SECONDS,
                        "the lake commits",
                        pause=0.002,
                    )
                    time.sleep(dice.choice([0, dice.random() / 4]))
                    prices.lake.kill()
                    prices.lake.start()
        finally:
            is_done = True
        for reader in readers:
            reader.result()
    prices.read_complete()
    right = sum(isinstance(answer, int) for answer in answers)
    print(f"{right} right, {len(answers) - right} failed")


def peek(prices):
    with suppress(OSError):
        return prices.lake.metadata(f"{prices.topic}?commit=false")


def open_transaction(prices, age_seconds=0):
    """Widens a column while two transactions of DuckDB are open, of which one has read the table."""
    prices.send(PRICES[0])
    prices.read_complete()
    query = TOTALS.format("price", f'lake.topics."{prices.topic}"')
    early, late = prices.lake.duckdb().begin(), prices.lake.duckdb().begin()
    assert early.execute(query).fetchone() == (1, 30)

    late.execute("select count(*) from duckdb_schemas()").fetchall()
    time.sleep(age_seconds)
    prices.send(PRICES[1])
    assert len(prices.lake.complete(prices.topic)["snapshots"]) == 1

    for connection in (early, late):
        with suppress(duckdb.Error):
            totals = connection.execute(query).fetchone()
            assert totals in [(1, 30), (2, 30.5)], f"the totals are {totals}"


@pytest.fixture(scope="module")
def shared_lake(broker):
    with Lake(broker, "--topics", "t-widening-.*") as lake:
        yield lake


@pytest.fixture(scope="module")
def engines(shared_lake):
    return engines_of(shared_lake)


def test_a_transaction_of_duckdb_that_began_before_a_widening_has_the_right_sum_or_fails(broker, lake, engines):
    open_transaction(Prices(broker, lake, "t-widening-open_transaction", engines))


def test_a_start_finishes_the_widening_in_the_table_of_a_deleted_topic(broker, lake, engines):
    prices = Prices(broker, lake, "t-widening-deleted", engines)
    file, content = block_rewrite(prices)
    prices.send(PRICES[1])
    with ThreadPoolExecutor() as pool:
        # This request causes the commit, and then waits for the widening.
        pool.submit(lake.metadata, prices.topic)
        wait_until(lambda: "yeoul.widening" in peek(prices)["properties"], PATIENCE_SECONDS, "the column is hidden")
        lake.kill()
    file.write_bytes(content)
    admin = AdminClient({"bootstrap.servers": broker.bootstrap, "log_level": 0})
    admin.delete_topics([prices.topic])[prices.topic].result(PATIENCE_SECONDS)
    lake.start()
    wait_until(lambda: prices.read("DuckDB") == 2, PATIENCE_SECONDS, "the column is available")


def test_each_sum_is_right_or_fails_while_columns_widen_and_the_lake_is_killed_after_its_commits(broker, lake, engines):
    killed(Prices(broker, lake, "t-widening-killed", engines))
