"""The tables on Azurite, Microsoft's emulator of Azure's blob storage."""

import pytest

from tests.data.lake.bucket import merge_large_files
from tests.data.lake.crashes import WATCHED_COMMITS, Crashes
from tests.data.lake.erasure import Erasures
from tests.harness.broker import Broker
from tests.harness.checks import wait_until
from tests.harness.lake_erasures import NO_GRACE
from tests.harness.lakes import PATIENCE_SECONDS, Lake, create_topic, load_extension, producer_for, send
from tests.harness.object_stores import Azurite

pytestmark = [pytest.mark.nightly, pytest.mark.area("azure")]

ACCOUNT, KEY = Azurite.ACCOUNT, Azurite.SECRET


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
    """The statements with which DuckDB logs in."""
    endpoint = environment["AZURE_STORAGE_ENDPOINT"]
    login = f"DefaultEndpointsProtocol=http;AccountName={ACCOUNT};AccountKey={KEY};BlobEndpoint={endpoint}"
    return f"{load_extension('azure')}; create secret (type azure, connection_string '{login}')"


@pytest.fixture(scope="module")
def shared_lake(broker, environment):
    with Lake(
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
        Lake(broker, *NO_GRACE, location="az://tables/erasure", environment=environment) as lake,
    ):
        Erasures(broker, lake, server.files(), secret).dropping("t-dropped")
