"""The batch layer: `batch.py CATALOG TOPIC GENERATION RULE`. Spark computes the whole history again, from one snapshot of the table."""

import json
import os
import sys
from pathlib import Path
from string import Template

from pyspark.sql import SparkSession


def connect(catalog):
    return (
        SparkSession.builder.master("local[2]")
        .config(
            map={
                "spark.sql.catalog.lake": "org.apache.iceberg.spark.SparkCatalog",
                "spark.sql.catalog.lake.type": "rest",
                "spark.sql.catalog.lake.uri": catalog,
                "spark.sql.catalog.lake.cache-enabled": "false",
                "spark.sql.shuffle.partitions": "2",
                "spark.ui.enabled": "false",
                "spark.ui.showConsoleProgress": "false",
            }
        )
        .getOrCreate()
    )


def newest_snapshot(spark, table):
    """None if the topic never had a record."""
    return spark.sql(f"""select snapshot_id, summary from {table}.snapshots
                         where summary['total-records'] != '0' order by committed_at desc limit 1""").first()


def next_offsets(snapshot):
    """The snapshot contains exactly the records below these offsets. `yeoul lake` writes them in the same commit as the rows."""
    partitions = json.loads(snapshot.summary["yeoul.progress"])["partitions"]
    return {partition: position["offset"] for partition, position in partitions.items()}


def append(rows, table):
    rows.write.jdbc(os.environ["DATABASE_URL"], table, mode="append", properties={"driver": "org.postgresql.Driver"})


def run(spark, table, generation, rule):
    snapshot = newest_snapshot(spark, table)
    print("computing the batch view", flush=True)
    if snapshot:
        query = Template(Path(__file__).with_name("batch.sql").read_text())
        append(
            spark.sql(query.substitute(table=table, snapshot=snapshot.snapshot_id, generation=generation, rule=rule)),
            "lambda.batch_view",
        )
    # This row is the commit. If the job dies earlier, nobody reads the rows of its generation.
    offsets = json.dumps(next_offsets(snapshot) if snapshot else {})
    append(
        spark.sql(
            "select :generation as generation, :offsets as offsets", {"generation": generation, "offsets": offsets}
        ),
        "lambda.batches",
    )


if __name__ == "__main__":
    catalog, topic, generation, rule = sys.argv[1:]
    with connect(catalog) as spark:
        run(spark, f"lake.topics.`{topic}`", int(generation), int(rule))
