"""The tables on a real S3 server, SeaweedFS, which checks the signatures of requests."""

import os
import random
from unittest.mock import patch

import pytest
from confluent_kafka.admin import AdminClient, NewTopic

from tests.data.lake.crashes import WATCHED_COMMITS, Crashes
from tests.data.lake.erasure import Erasures
from tests.data.lake.widening import PRICES, TOTALS, Prices
from tests.harness.broker import Broker
from tests.harness.checks import wait_until
from tests.harness.lake_erasures import NO_GRACE
from tests.harness.lakes import PATIENCE_SECONDS, Lake, producer_for, send, summary
from tests.harness.object_stores import SeaweedFs

pytestmark = pytest.mark.nightly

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
    query = f'select count(distinct _value), sum(octet_length(_value)) from lake.topics."{topic}"'
    assert lake.duckdb().execute(secret).execute(query).fetchone() == (8, 16_000_000)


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


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with (
        patch.dict(os.environ, AWS_EC2_METADATA_DISABLED="true"),
        SeaweedFs(tmp_path_factory.mktemp("bucket") / "seaweedfs", "tables") as server,
    ):
        yield server


@pytest.fixture(scope="module")
def environment(server):
    return logins(server)[0]


@pytest.fixture(scope="module")
def secret(server):
    return logins(server)[1]


@pytest.fixture(scope="module")
def properties(environment):
    """The login of PyIceberg."""
    return {
        "s3.endpoint": environment["AWS_ENDPOINT"],
        "s3.access-key-id": KEY,
        "s3.secret-access-key": SECRET,
        "s3.region": "us-east-1",
    }


@pytest.fixture(scope="module")
def shared_lake(broker, environment):
    with Lake(
        broker, "--topics", "bucket.*", *WATCHED_COMMITS, location="s3://tables/lake", environment=environment
    ) as lake:
        yield lake


@pytest.fixture(scope="module")
def crashes(broker, shared_lake):
    """The lake and the broker are killed while flights arrive."""
    crashes = Crashes(broker, shared_lake, "bucket", kills=3, count=24_000)
    crashes.produce()
    return crashes


def test_s3_duckdb_reads_each_flight_once(crashes, secret):
    crashes.read_with_duckdb(secret)


def test_s3_pyiceberg_reads_each_flight_once(crashes, properties):
    crashes.read_with_pyiceberg(properties)


def test_s3_large_files_are_merged(broker, lake, secret):
    merge_large_files(broker, lake, secret)


def test_s3_the_sum_is_exact_after_each_widening(broker, lake, secret):
    duckdb = lake.duckdb().execute(secret)
    engines = {
        "DuckDB": lambda topic, column: duckdb.execute(TOTALS.format(column, f'lake.topics."{topic}"')).fetchone()
    }
    prices = Prices(broker, lake, "bucket-prices", engines)
    for price in PRICES:
        prices.send(price)
        prices.read_complete()


@pytest.mark.yeoul_only
def test_s3_an_erasure_leaves_no_copy(tmp_path, server, environment, secret, properties):
    with Broker(tmp_path) as broker, Lake(broker, location="s3://tables/erasure", environment=environment) as lake:
        Erasures(broker, lake, server.files(), secret, properties).grace("t-erased")


@pytest.mark.yeoul_only
def test_s3_a_drop_deletes_one_table(tmp_path, server, environment, secret, properties):
    with (
        Broker(tmp_path) as broker,
        Lake(broker, *NO_GRACE, location="s3://tables/drop", environment=environment) as lake,
    ):
        Erasures(broker, lake, server.files(), secret, properties).dropping("t-dropped")
