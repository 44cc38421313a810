"""Connects Spark, ClickHouse and DuckDB's shell to the catalog of a lake."""

import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING
from unittest.mock import patch

from tests.harness.broker import Broker
from tests.harness.lakes import PATIENCE_SECONDS, Lake, load_extension
from tests.harness.postgres import download
from tests.harness.sql_shell import DUCKDB, Shell
from tests.runner.build_folder import CACHE

if TYPE_CHECKING:
    from chdb.session import Session
    from pyspark.sql import SparkSession

# Iceberg's reader needs sun.misc.Unsafe.
ALLOW_UNSAFE = "--sun-misc-unsafe-memory-access=allow"
ICEBERG_VERSION = "1.12.0"
SPARK_JARS = [
    f"org.apache.iceberg:iceberg-spark-runtime-4.1_2.13:{ICEBERG_VERSION}",
    # The Hadoop of Spark 4.1 fails on Java 25, and Iceberg has no library for a later Spark.
    "org.apache.hadoop:hadoop-client-api:3.5.0",
    "org.apache.hadoop:hadoop-client-runtime:3.5.0",
]


def jar_of(artifact: str) -> Path:
    """The file of `GROUP:NAME:VERSION`. Maven downloads it once."""
    _, name, version = artifact.split(":")
    jar = CACHE / "iceberg" / f"{name}-{version}.jar"
    if not jar.exists():
        jar.parent.mkdir(exist_ok=True)
        download(artifact, jar.parent)
    return jar


def spark_class_path(*more_artifacts: str) -> str:
    """The jars that precede Spark's own."""
    return ":".join(str(jar_of(artifact)) for artifact in [*SPARK_JARS, *more_artifacts])


@contextmanager
def session(broker: Broker, lake: Lake) -> Iterator["SparkSession"]:
    """A local Spark with the catalog as `lake`. Its JVM ends with the block."""
    from pyspark.sql import SparkSession

    settings = {
        "spark.driver.extraClassPath": spark_class_path(),
        "spark.driver.extraJavaOptions": f"-XX:TieredStopAtLevel=1 -XX:+UseSerialGC {ALLOW_UNSAFE}",
        "spark.ui.enabled": "false",
        "spark.ui.showConsoleProgress": "false",
        "spark.sql.shuffle.partitions": "1",
        "spark.sql.warehouse.dir": str(broker.home / "spark"),
        "spark.sql.catalog.lake": "org.apache.iceberg.spark.SparkCatalog",
        "spark.sql.catalog.lake.type": "rest",
        "spark.sql.catalog.lake.uri": lake.url,
        "spark.sql.catalog.lake.cache-enabled": "false",
    }
    # Spark replaces this handler.
    on_interrupt = signal.getsignal(signal.SIGINT)
    try:
        with (
            patch.dict(os.environ, SPARK_LOCAL_IP="127.0.0.1", PYSPARK_PYTHON=sys.executable),
            SparkSession.builder.master("local[1]").config(map=settings).getOrCreate() as spark,
        ):
            yield spark
    finally:
        signal.signal(signal.SIGINT, on_interrupt)
        end_jvm_of_spark()


def clickhouse_session(lake: Lake) -> "Session":
    """An embedded ClickHouse with the catalog as `lake`. Use it in a `with` block, because a process can have only one."""
    from chdb.session import Session

    session = Session()
    session.query("set allow_experimental_database_iceberg = 1")
    session.query(
        f"create database lake engine = DataLakeCatalog('{lake.url}/v1') "
        "settings catalog_type = 'rest', warehouse = 'yeoul', vended_credentials = false"
    )
    return session


def end_jvm_of_spark() -> None:
    """PySpark would keep its JVM until Python exits."""
    from pyspark import SparkContext

    if gateway := SparkContext._gateway:
        gateway.shutdown()
        # The JVM exits at the end of its input.
        gateway.proc.stdin.close()
        gateway.proc.wait(PATIENCE_SECONDS)
        SparkContext._gateway = SparkContext._jvm = None


def install_extensions(shell: Shell) -> None:
    """Gives DuckDB's shell the extensions with which `yeoul sql` reads the tables of a lake."""
    installs = ";".join(load_extension(name).replace("load", "install", 1) for name in ("httpfs", "avro", "iceberg"))
    subprocess.run([DUCKDB, "-c", installs], env=shell.environment, check=True)
