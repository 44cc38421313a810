"""The tables on a real S3 server, SeaweedFS, which checks the signatures of requests."""

import os
import random
import tempfile

from confluent_kafka.admin import AdminClient, NewTopic

from tests.data.lake.crashes import Crashes
from tests.data.lake.erasure import Erasures
from tests.data.lake.lakes import PATIENCE_SECONDS, Lake, producer_for, send, summary
from tests.data.lake.widening import PRICES, TOTALS, Prices
from tests.harness.broker import Broker
from tests.harness.checks import same, wait_until
from tests.harness.object_stores import SeaweedFs

KEY, SECRET = SeaweedFs.KEY, SeaweedFs.SECRET


def merge_large_files(broker, lake, secret, topic="bucket-large"):
    """The merged file needs an upload in several parts. Each input has a single record, so that no commit can split it."""
    admin = AdminClient({"bootstrap.servers": broker.bootstrap, "log_level": 0})
    admin.create_topics([NewTopic(topic, 1, 1, config={"max.message.bytes": "3000000"})])[topic].result(30)
    producer = producer_for(broker, **{"message.max.bytes": 3_000_000})
    for _ in range(8):
        send(producer, topic, random.randbytes(2_000_000))
        lake.complete(topic)
    wait_until(
        lambda: summary(lake.metadata(topic))["total-data-files"] == "1", PATIENCE_SECONDS, "the files are merged", 0.5
    )
    found = (
        lake.duckdb()
        .execute(secret)
        .sql(f'select count(distinct _value), sum(octet_length(_value)) from lake.topics."{topic}"')
    )
    same(found.fetchone(), (8, 16_000_000))


def widen(broker, lake, secret):
    duckdb = lake.duckdb().execute(secret)
    engines = {
        "DuckDB": lambda topic, column: duckdb.execute(TOTALS.format(column, f'lake.topics."{topic}"')).fetchone()
    }
    prices = Prices(broker, lake, "bucket-prices", engines)
    for price in PRICES:
        prices.send(price)
        prices.read_complete()


def logins(server):
    """The environment of a lake, and the statement for DuckDB."""
    environment = {
        "AWS_ACCESS_KEY_ID": KEY,
        "AWS_SECRET_ACCESS_KEY": SECRET,
        "AWS_REGION": "us-east-1",
        "AWS_ENDPOINT": f"http://{server.address}",
        "AWS_ALLOW_HTTP": "true",
    }
    secret = f"create secret (type s3, key_id '{KEY}', secret '{SECRET}', endpoint '{server.address}', url_style 'path', use_ssl false)"
    return environment, secret


def run(suite, broker):
    os.environ["AWS_EC2_METADATA_DISABLED"] = "true"
    with SeaweedFs(broker.home / "seaweedfs", "tables") as server:
        environment, secret = logins(server)
        properties = {
            "s3.endpoint": environment["AWS_ENDPOINT"],
            "s3.access-key-id": KEY,
            "s3.secret-access-key": SECRET,
            "s3.region": "us-east-1",
        }
        flags = ["--topics", "bucket.*", "--commit-interval-ms", "100", "--log-level", "info,yeoul_lake=debug"]
        with Lake(broker, *flags, location="s3://tables/lake", environment=environment) as lake:
            crashes = Crashes(broker, lake, "bucket", kills=3, count=24_000)
            if suite.step("S3: the lake and the broker are killed while flights arrive", crashes.produce):
                suite.step("S3: DuckDB reads each flight once", crashes.read_with_duckdb, secret)
                suite.step("S3: PyIceberg reads each flight once", crashes.read_with_pyiceberg, properties)
            suite.step("S3: large files are merged", merge_large_files, broker, lake, secret)
            suite.step("S3: the sum is exact after each widening", widen, broker, lake, secret)
        if broker.kind == "yeoul":
            with (
                Broker(tempfile.mkdtemp(dir=broker.home)) as own,
                Lake(own, location="s3://tables/erasure", environment=environment) as lake,
            ):
                erasures = Erasures(own, lake, server.files(), secret, properties)
                suite.step("S3: an erasure leaves no copy", erasures.grace, "t-erased")
                suite.step("S3: a drop deletes one table", erasures.dropping, "t-dropped")
