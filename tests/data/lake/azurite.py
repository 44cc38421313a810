"""The tables on Azurite, Microsoft's emulator of Azure's blob storage."""

import tempfile

from tests.data.lake.bucket import merge_large_files
from tests.data.lake.crashes import Crashes
from tests.data.lake.erasure import NO_GRACE, Erasures
from tests.data.lake.lakes import PATIENCE_SECONDS, Lake, create_topic, load_extension, producer_for, send
from tests.harness.broker import Broker
from tests.harness.checks import wait_until
from tests.harness.object_stores import Azurite

ACCOUNT, KEY = Azurite.ACCOUNT, Azurite.SECRET


def old_versions_are_deleted(server, broker, lake):
    """Azure has its own request for deletions."""
    from pyarrow.fs import FileType

    create_topic(broker, "azure-busy")
    producer = producer_for(broker)
    lake.complete("azure-busy")

    def is_deleted():
        send(producer, "azure-busy", {"n": 1})
        lake.complete("azure-busy")
        return (
            server.files().get_file_info("tables/lake/topics/azure-busy/metadata/v1.metadata.json").type
            == FileType.NotFound
        )

    wait_until(is_deleted, 3 * PATIENCE_SECONDS, "the first version is deleted")


def run(suite, broker):
    with Azurite(broker.home / "azurite", "tables") as server:
        endpoint = f"http://{server.address}/{ACCOUNT}"
        environment = {
            "AZURE_STORAGE_ACCOUNT_NAME": ACCOUNT,
            "AZURE_STORAGE_ACCOUNT_KEY": KEY,
            "AZURE_STORAGE_ENDPOINT": endpoint,
            "AZURE_ALLOW_HTTP": "true",
        }
        login = f"DefaultEndpointsProtocol=http;AccountName={ACCOUNT};AccountKey={KEY};BlobEndpoint={endpoint}"
        secret = f"{load_extension('azure')}; create secret (type azure, connection_string '{login}')"
        flags = ["--topics", "azure.*", "--commit-interval-ms", "100", "--log-level", "info,yeoul_lake=debug"]
        with Lake(broker, *flags, location="az://tables/lake", environment=environment) as lake:
            crashes = Crashes(broker, lake, "azure", kills=3, count=24_000)
            if suite.step("Azure: the lake and the broker are killed while flights arrive", crashes.produce):
                suite.step("Azure: DuckDB reads each flight once", crashes.read_with_duckdb, secret)
            suite.step("Azure: large files are merged", merge_large_files, broker, lake, secret, "azure-large")
            suite.step("Azure: old versions are deleted", old_versions_are_deleted, server, broker, lake)
        if broker.kind == "yeoul":
            with (
                Broker(tempfile.mkdtemp(dir=broker.home)) as own,
                Lake(own, *NO_GRACE, location="az://tables/erasure", environment=environment) as lake,
            ):
                erasures = Erasures(own, lake, server.files(), secret)
                suite.step(
                    "Azure: a drop completes an erasure, although PyArrow leaves folder markers",
                    erasures.dropping,
                    "t-dropped",
                )
