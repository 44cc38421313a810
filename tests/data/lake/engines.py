"""The widening of columns with Spark and ClickHouse, with row groups that a rewrite copies, and with long waits.

Spark also reads tables behind open transactions, and incomplete tables.
"""

import json
from contextlib import chdir

import pytest

from tests.data.lake.completeness import python_engines, query_behind_transactions
from tests.data.lake.widening import PRICES, TOTALS, Prices, block_rewrite, engines_of, killed, open_transaction
from tests.harness import lake_engines
from tests.harness.commands import yeoul
from tests.harness.lakes import Lake, create_topic, producer_for, send

pytestmark = pytest.mark.nightly

# The catalog shows DuckDB snapshots that are this much older than they are.
BACKDATE_SECONDS = 60


@pytest.fixture(scope="module")
def shared_lake(broker):
    with Lake(broker, "--topics", "t-engines-.*") as lake:
        yield lake


@pytest.fixture(scope="module")
def spark(broker, shared_lake):
    with lake_engines.session(broker, shared_lake) as spark:
        yield spark


@pytest.fixture(scope="module")
def engines(broker, shared_lake, spark):
    def clickhouse_totals(topic, column):
        count, total = str(clickhouse.query(TOTALS.format(column, f"lake.`topics.{topic}`"), "TSV")).split()
        return int(count), 0 if total == "\\N" else total

    def spark_totals(topic, column):
        return spark.sql(TOTALS.format(column, f"lake.topics.`{topic}`")).first()

    # The embedded ClickHouse reads only files below its working directory.
    with chdir(broker.home), lake_engines.clickhouse_session(shared_lake) as clickhouse:
        yield {**engines_of(shared_lake), "ClickHouse": clickhouse_totals, "Spark": spark_totals}


def test_only_the_column_that_widens_is_unavailable_and_rows_that_arrive_meanwhile_count_afterwards(
    broker, lake, engines
):
    prices = Prices(broker, lake, "t-engines-held", engines)
    file, content = block_rewrite(prices)

    for price in PRICES[1:3]:
        prices.send(price, "1")
        lake.metadata(prices.topic)
        for name, engine in prices.engines.items():
            assert "price" in str(prices.read(name)), f"{name} does not miss the column: {prices.read(name)}"
            assert (name, *map(int, engine(prices.topic, "one"))) == (name, len(prices.sent), len(prices.sent))

    widening = json.loads(lake.metadata(prices.topic)["properties"]["yeoul.widening"])
    assert widening["price"]["cause"] == "the record at offset 3 of partition 0"

    lake.kill()
    file.write_bytes(content)
    lake.start()
    prices.read_complete()


def test_each_sum_of_all_engines_is_right_or_fails_while_columns_widen_and_the_lake_is_killed(broker, lake, engines):
    killed(Prices(broker, lake, "t-engines-killed", engines), rows=70_000)


def test_an_old_transaction_of_duckdb_has_the_right_sum_or_fails_after_a_widening(broker, lake, engines):
    open_transaction(Prices(broker, lake, "t-engines-open_transaction", engines), age_seconds=BACKDATE_SECONDS + 2)


def test_no_query_of_any_engine_fails_behind_transactions_that_stay_open_for_over_a_minute(broker, lake, spark):
    def count(space, topic):
        return spark.sql(f"select count(n) from lake.{space}.`{topic}`").first()[0]

    all_engines = {**python_engines(lake), "Spark": count}
    query_behind_transactions(broker, lake, "t-engines-steady", all_engines, seconds=BACKDATE_SECONDS + 2)


@pytest.mark.yeoul_only
def test_spark_names_the_reason_for_an_incomplete_table_and_reads_its_snapshots(broker, lake, spark):
    topic = "t-engines-recreated"
    create_topic(broker, topic)
    send(producer_for(broker), topic, {"n": 1})
    first = lake.complete(topic)["current-snapshot-id"]
    send(producer_for(broker), topic, {"n": 2})
    lake.complete(topic)
    yeoul("topics", "--delete", "--topic", topic, "--bootstrap-server", broker.bootstrap)
    create_topic(broker, topic)

    with pytest.raises(Exception, match="deleted and created again"):
        spark.sql(f"select * from lake.topics.`{topic}`").collect()
    assert topic in [table.tableName for table in spark.sql("show tables in lake.topics").collect()]
    assert spark.sql(f"select sum(n) from lake.snapshots.`{topic}` version as of {first}").first()[0] == 1
