"""Spark reads the tables through the catalog."""

import os
import subprocess
import sys
from pathlib import Path

from tests.data.lake.crashes import TOTALS
from tests.harness.checks import same

VERSION = "1.12.0"


def runtime_jar(name="iceberg-spark-runtime-4.1_2.13"):
    """One of Iceberg's libraries for Spark. Maven downloads it once."""
    folder = Path(os.environ.get("YEOUL_CACHE", Path.home() / ".cache" / "yeoul")) / "iceberg"
    jar = folder / f"{name}-{VERSION}.jar"
    if not jar.exists():
        folder.mkdir(exist_ok=True)
        subprocess.run(
            [
                "mvn",
                "-q",
                "-B",
                "dependency:copy",
                f"-Dartifact=org.apache.iceberg:{name}:{VERSION}",
                f"-DoutputDirectory={folder}",
            ],
            check=True,
            cwd=folder,
        )
    return jar


def session(broker, lake):
    from pyspark.sql import SparkSession

    os.environ.update(SPARK_LOCAL_IP="127.0.0.1", PYSPARK_PYTHON=sys.executable)
    settings = {
        "spark.driver.extraClassPath": str(runtime_jar()),
        "spark.driver.extraJavaOptions": "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC",
        "spark.ui.enabled": "false",
        "spark.ui.showConsoleProgress": "false",
        "spark.sql.shuffle.partitions": "1",
        "spark.sql.warehouse.dir": str(broker.home / "spark"),
        "spark.sql.catalog.lake": "org.apache.iceberg.spark.SparkCatalog",
        "spark.sql.catalog.lake.type": "rest",
        "spark.sql.catalog.lake.uri": lake.url,
        "spark.sql.catalog.lake.cache-enabled": "false",
    }
    return SparkSession.builder.master("local[1]").config(map=settings).getOrCreate()


def read(crashes):
    with session(crashes.broker, crashes.lake) as spark:
        same(tuple(spark.sql(TOTALS.format("_kafka_partition", "lake.topics.flights")).first()), crashes.totals)
        last = crashes.flights[-1]
        row = spark.sql(f"select * from lake.topics.flights where id = {last['id']}").first().asDict()
        same({name: row[name] for name in last}, last)
        same(spark.sql("select count(distinct _value) from lake.topics.`flights.errors`").first()[0], crashes.broken)
        nested = spark.sql("select * from lake.topics.`t-columns` order by _offset").collect()
        same([row.legs and row.legs[0].km for row in nested], [None, 1.5, None])
