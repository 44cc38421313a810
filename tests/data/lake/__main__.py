"""`yeoul lake` turns topics into Iceberg tables that DuckDB, PyIceberg and Spark read.

    tests/run lake [--only=crashes,tables,values,widening,erasure,partitions,external,logins,access,engines,failover,sharing,handover,page,spark,bucket,azure,standalone]

NIGHTLY=1 adds all areas after `access`, and sends all flights with 20 kills.
"""

import sys
import tempfile
from pathlib import Path

from tests.data.lake import (
    access,
    azurite,
    bucket,
    erasure,
    failover,
    logins,
    page,
    partitions,
    restored,
    sharing,
    spark,
    values,
    widening,
)
from tests.data.lake.crashes import Crashes
from tests.data.lake.lakes import Lake
from tests.data.lake.servlet import commits, handover
from tests.data.lake.spark import standalone
from tests.data.lake.tables import Tables
from tests.harness.broker import Broker
from tests.harness.suite import NIGHTLY, Suite, selected

AREAS = ["crashes", "tables", "values", "widening", "erasure", "partitions", "external", "logins", "access"]
LONG_AREAS = ["engines", "failover", "sharing", "handover", "page", "spark", "bucket", "azure", "standalone"]
PROPERTIES = {
    "log.retention.ms": "-1",
    "auto.create.topics.enable": "false",
    "transaction.state.log.num.partitions": "1",
}


def check_crashes(suite, broker):
    with Lake(broker, "--commit-interval-ms", "100", "--log-level", "info,yeoul_lake=debug") as lake:
        crashes = Crashes(broker, lake)
        if suite.step("the lake and the broker are killed while flights arrive", crashes.produce):
            suite.step("DuckDB reads each flight and each error once", crashes.read_with_duckdb)
            suite.step("DuckDB reads each flight once without the catalog", crashes.read_directory)
            suite.step("PyIceberg reads each field of each flight", crashes.read_with_pyiceberg)
    return crashes


def check_tables(suite, broker):
    with Lake(broker) as lake:
        tables = Tables(broker, lake)
        suite.step("each query sees the last record, and a merge disturbs no running query", tables.fresh_and_merged)
        suite.step("new fields become columns, and other values go to the error table", tables.columns)
        suite.step("values that are not JSON stay unchanged", tables.raw_values)
        if broker.kind == "yeoul":
            suite.step("the topic's settings declare columns and a retention", tables.settings)
        suite.step("a table has only committed transactions", tables.transactions)
        suite.step("a table follows new partitions, and outlives its topic", tables.changes_of_the_topic)
        if NIGHTLY and broker.kind == "yeoul":
            suite.step("a table gets no row twice when a restore brings its topic back", restored.continues)
        suite.step("a deleted table is filled again from the start of the log", tables.refill)
        suite.step("two processes on one table write no record twice", tables.two_processes)
        suite.step("two processes share the topics, and each catalog has all rows", sharing.stopped, broker)
        suite.step("a lake of another cluster neither writes nor serves a table", tables.other_cluster)
        suite.step("merges continue without a damaged file", tables.damaged_file)
        suite.step("silent connections do not block the catalog", tables.silent_connections)
        suite.step("a group shows the offsets of the tables", tables.lag)
        suite.step("the catalog refuses writes, foreign hosts and unknown tables", tables.refusals)
        suite.step("without a broker, the properties say that the table is incomplete", tables.without_broker)


def main():
    suite = Suite("lake")
    areas = selected(suite, AREAS, LONG_AREAS)
    with tempfile.TemporaryDirectory(prefix="yeoul-lake-") as home, Broker(home, properties=PROPERTIES) as broker:
        if {"crashes", "spark"} & set(areas):
            crashes = check_crashes(suite, broker)
        if {"tables", "spark"} & set(areas):
            check_tables(suite, broker)
        if "spark" in areas:
            with Lake(broker) as crashes.lake:
                suite.step("Spark reads each flight once, and nested columns", spark.read, crashes)
        if "widening" in areas:
            widening.run(suite, broker)
        if "engines" in areas:
            widening.run_at_night(suite, broker)
        if "bucket" in areas:
            bucket.run(suite, broker)
        if "azure" in areas:
            azurite.run(suite, broker)
        if suite.failed:
            print(
                f"-- last lines of the lake's log:\n{Path(home, 'lake.log').read_text(errors='replace')[-4000:]}",
                flush=True,
            )
    if "values" in areas:
        values.run(suite)
    if "erasure" in areas:
        erasure.run(suite)
    if "partitions" in areas:
        partitions.run(suite)
    if "external" in areas:
        commits.run(suite)
    if "logins" in areas:
        logins.run(suite)
    if "access" in areas:
        access.run(suite)
    if "failover" in areas:
        failover.run(suite)
    if "sharing" in areas:
        sharing.run_at_night(suite)
    if "handover" in areas:
        handover.run(suite)
    if "page" in areas:
        with tempfile.TemporaryDirectory(prefix="yeoul-lake-") as home, Broker(home, "yeoul") as broker:
            suite.step("the page leads from a topic to a chart", page.notebook, broker)
    # It comes last, because it leaves the network.
    if "standalone" in areas:
        standalone.run(suite)
    return suite.end()


if __name__ == "__main__":
    sys.exit(main())
