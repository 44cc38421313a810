"""While a column widens, and while the lake is killed, each query is right or fails."""

import json
import random
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import chdir, suppress
from fractions import Fraction
from functools import partial
from pathlib import Path

import duckdb
from confluent_kafka.admin import AdminClient

from tests.data.lake import spark
from tests.data.lake.lakes import PATIENCE_SECONDS, Lake, create_topic, duckdb_with_iceberg, producer_for, send
from tests.harness.checks import check, same, wait_until

# Each value needs a wider type. A double holds the sums of the first two exactly.
PRICES = ["30", "0.5", "-12345678901234567.89", "0.000000000001"]
TOTALS = "select count(*), sum({}) from {}"
# The catalog shows DuckDB snapshots that are this much older than they are.
BACKDATE_SECONDS = 60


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
        self.broker, self.folder = broker, Path(lake.location, "topics", topic)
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
        same((name, count, Fraction(total or 0)), (name, count, exact_sum(self.sent[:count])))
        return count

    def read_complete(self):
        self.lake.complete(self.topic)
        same({name: self.read(name) for name in self.engines}, dict.fromkeys(self.engines, len(self.sent)))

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


def deleted(prices):
    """a start finishes the widening in the table of a deleted topic"""
    file, content = block_rewrite(prices)
    prices.send(PRICES[1])
    with ThreadPoolExecutor() as pool:
        # This request causes the commit, and then waits for the widening.
        pool.submit(prices.lake.metadata, prices.topic)
        wait_until(lambda: "yeoul.widening" in peek(prices)["properties"], PATIENCE_SECONDS, "the column is hidden")
        prices.lake.kill()
    file.write_bytes(content)
    admin = AdminClient({"bootstrap.servers": prices.broker.bootstrap, "log_level": 0})
    admin.delete_topics([prices.topic])[prices.topic].result(PATIENCE_SECONDS)
    prices.lake.start()
    wait_until(lambda: prices.read("DuckDB") == 2, PATIENCE_SECONDS, "the column is available")


def held(prices):
    """only the column that widens is unavailable, and rows that arrive meanwhile count afterwards"""
    file, content = block_rewrite(prices)
    for price in PRICES[1:3]:
        prices.send(price, "1")
        prices.lake.metadata(prices.topic)
        for name, engine in prices.engines.items():
            check("price" in str(prices.read(name)), f"{name} does not miss the column: {prices.read(name)}")
            same((name, *map(int, engine(prices.topic, "one"))), (name, len(prices.sent), len(prices.sent)))
    widening = json.loads(prices.lake.metadata(prices.topic)["properties"]["yeoul.widening"])
    same(widening["price"]["cause"], "the record at offset 3 of partition 0")
    prices.lake.kill()
    file.write_bytes(content)
    prices.lake.start()
    prices.read_complete()


def killed(prices, rows=50):
    """each sum is right or fails while columns widen and the lake is killed after its commits"""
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
                    wait_until(lambda: prices.version() > before, PATIENCE_SECONDS, "the lake commits", pause=0.002)
                    time.sleep(dice.choice([0, dice.random() / 4]))
                    prices.lake.kill()
                    prices.lake.start()
        finally:
            is_done = True
        for reader in readers:
            reader.result()
    prices.read_complete()
    right = sum(isinstance(answer, int) for answer in answers)
    return f"{right} right, {len(answers) - right} failed"


def peek(prices):
    with suppress(OSError):
        return prices.lake.metadata(f"{prices.topic}?commit=false")


def open_transaction(prices, age_seconds=0):
    """a transaction of DuckDB that began before a widening has the right sum or fails"""
    prices.send(PRICES[0])
    prices.read_complete()
    query = TOTALS.format("price", f'lake.topics."{prices.topic}"')
    early, late = prices.lake.duckdb().begin(), prices.lake.duckdb().begin()
    same(early.execute(query).fetchone(), (1, 30))
    late.execute("select count(*) from duckdb_schemas()").fetchall()
    time.sleep(age_seconds)
    prices.send(PRICES[1])
    same(len(prices.lake.complete(prices.topic)["snapshots"]), 1)
    for connection in (early, late):
        with suppress(duckdb.Error):
            totals = connection.execute(query).fetchone()
            check(totals in [(1, 30), (2, 30.5)], f"the totals are {totals}")


def run(suite, broker):
    with Lake(broker, "--topics", "t-widening-.*") as lake:
        engines = engines_of(lake)
        for step in (open_transaction, deleted, killed):
            suite.step(step.__doc__, step, Prices(broker, lake, f"t-widening-{step.__name__}", engines))


def clickhouse_session(lake):
    from chdb.session import Session

    session = Session()
    session.query("set allow_experimental_database_iceberg = 1")
    session.query(
        f"create database lake engine = DataLakeCatalog('{lake.url}/v1') "
        "settings catalog_type = 'rest', warehouse = 'yeoul', vended_credentials = false"
    )
    return session


def clickhouse_of(lake):
    session = clickhouse_session(lake)

    def totals(topic, column):
        count, total = str(session.query(TOTALS.format(column, f"lake.`topics.{topic}`"), "TSV")).split()
        return int(count), 0 if total == "\\N" else total

    return totals


def run_at_night(suite, broker):
    """Adds Spark, ClickHouse, row groups that a rewrite copies, and the checks that must wait."""
    # The embedded ClickHouse reads only files below its working directory.
    with Lake(broker, "--topics", "t-engines-.*") as lake, spark.session(broker, lake) as session, chdir(broker.home):
        engines = {
            **engines_of(lake),
            "ClickHouse": clickhouse_of(lake),
            "Spark": lambda topic, column: session.sql(TOTALS.format(column, f"lake.topics.`{topic}`")).first(),
        }
        for step, options in [
            (held, {}),
            (killed, {"rows": 70_000}),
            (open_transaction, {"age_seconds": BACKDATE_SECONDS + 2}),
        ]:
            suite.step(
                f"with all engines, {step.__doc__}",
                partial(step, **options),
                Prices(broker, lake, f"t-engines-{step.__name__}", engines),
            )
