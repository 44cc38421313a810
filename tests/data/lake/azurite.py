"""The tables on Azurite, Microsoft's emulator of Azure's blob storage."""

import os
import pickle
import subprocess
import sys
from pathlib import Path

import pytest

from tests.data.lake.bucket import merge_large_files
from tests.data.lake.crashes import WATCHED_COMMITS, Crashes
from tests.data.lake.erasure import Erasures
from tests.harness.broker import Broker
from tests.harness.checks import wait_until
from tests.harness.lake_erasures import NO_GRACE
from tests.harness.lakes import PATIENCE_SECONDS, Lake, create_topic, producer_for, send
from tests.harness.object_stores import Azurite

pytestmark = [pytest.mark.nightly, pytest.mark.area("azure")]

ACCOUNT, KEY = Azurite.ACCOUNT, Azurite.SECRET
# `tests/run` installs requirements-azure.txt here.
PACKAGES = Path(os.environ.get("YEOUL_CACHE", Path.home() / ".cache" / "yeoul")) / "duckdb-azure"
PRINT_ROWS = "import duckdb, pickle, sys; pickle.dump(duckdb.sql(sys.argv[1]).fetchall(), sys.stdout.buffer)"


class AzureDuckDb:
    """A connection to the DuckDB in PACKAGES. Each query has a new process, because Python imports only one version."""

    def __init__(self, *statements):
        self.statements = list(statements)

    def execute(self, statement):
        self.statements.append(statement)
        return self

    def fetchall(self):
        """Runs all statements, and removes the last one, which is the query."""
        extensions = [next(PACKAGES.rglob(f"{it}.duckdb_extension")) for it in ("httpfs", "avro", "azure", "iceberg")]
        loads = [f"load '{path}'" for path in extensions]
        # A slow query would draw its progress into the output.
        script = ";".join(["set enable_progress_bar = false", *loads, *self.statements])
        self.statements.pop()
        command = [sys.executable, "-c", PRINT_ROWS, script]
        return pickle.loads(subprocess.check_output(command, env={"PYTHONPATH": str(PACKAGES)}))

    def fetchone(self):
        return self.fetchall()[0]


class AzureLake(Lake):
    def duckdb(self):
        return AzureDuckDb(self.attach)


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with Azurite(tmp_path_factory.mktemp("azure") / "azurite", "tables") as server:
        yield server


@pytest.fixture(scope="module")
def environment(server):
    """The login of a lake."""
    return {
        "AZURE_STORAGE_ACCOUNT_NAME": ACCOUNT,
        "AZURE_STORAGE_ACCOUNT_KEY": KEY,
        "AZURE_STORAGE_ENDPOINT": f"http://{server.address}/{ACCOUNT}",
        "AZURE_ALLOW_HTTP": "true",
    }


@pytest.fixture(scope="module")
def secret(environment):
    """The statement with which DuckDB logs in."""
    endpoint = environment["AZURE_STORAGE_ENDPOINT"]
    login = f"DefaultEndpointsProtocol=http;AccountName={ACCOUNT};AccountKey={KEY};BlobEndpoint={endpoint}"
    return f"create secret (type azure, connection_string '{login}')"


@pytest.fixture(scope="module")
def shared_lake(broker, environment):
    with AzureLake(
        broker, "--topics", "azure.*", *WATCHED_COMMITS, location="az://tables/lake", environment=environment
    ) as lake:
        yield lake


@pytest.fixture(scope="module")
def crashes(broker, shared_lake):
    """The lake and the broker are killed while flights arrive."""
    crashes = Crashes(broker, shared_lake, "azure", kills=3, count=24_000)
    crashes.produce()
    return crashes


def test_azure_duckdb_reads_each_flight_once(crashes, secret):
    crashes.read_with_duckdb(secret)


def test_azure_large_files_are_merged(broker, lake, secret):
    merge_large_files(broker, lake, secret, "azure-large")


def test_azure_old_versions_are_deleted(server, broker, lake):
    """Azure has its own request for deletions."""
    from pyarrow.fs import FileType

    create_topic(broker, "azure-busy")
    producer = producer_for(broker)
    lake.complete("azure-busy")

    def is_deleted():
        send(producer, "azure-busy", {"n": 1})
        lake.complete("azure-busy")
        first = server.files().get_file_info("tables/lake/topics/azure-busy/metadata/v1.metadata.json")
        return first.type == FileType.NotFound

    wait_until(is_deleted, 3 * PATIENCE_SECONDS, "the first version is deleted")


@pytest.mark.yeoul_only
def test_azure_a_drop_completes_an_erasure_although_pyarrow_leaves_folder_markers(
    tmp_path, server, environment, secret
):
    with (
        Broker(tmp_path) as broker,
        AzureLake(broker, *NO_GRACE, location="az://tables/erasure", environment=environment) as lake,
    ):
        Erasures(broker, lake, server.files(), secret).dropping("t-dropped")
