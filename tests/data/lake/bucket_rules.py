"""The backup and the tables in buckets with Object Lock, with versions, and without conditional writes."""

import subprocess

import pytest

from tests.harness.broker import Broker
from tests.harness.checks import wait_until
from tests.harness.commands import yeoul
from tests.harness.lake_erasures import NO_GRACE, erase, receipt_of, wait_for_table
from tests.harness.lakes import PATIENCE_SECONDS, Lake, create_topic, producer_for, send, summary
from tests.harness.mock_bucket import MockBucket
from tests.harness.ports import reserve_port

pytestmark = [pytest.mark.nightly, pytest.mark.yeoul_only, pytest.mark.area("tables")]

BACKUP = {
    "yeoul.backup.enable": "true",
    "remote.log.manager.task.interval.ms": 200,
    "yeoul.tier.backup.interval.ms": 500,
    "yeoul.tier.heartbeat.interval.ms": 400,
}


def lake_in(bucket, broker, *flags):
    return Lake(broker, *flags, location="s3://mock/lake", environment=bucket.environment)


def add_row(broker, lake, topic):
    """Returns the number of rows."""
    send(producer_for(broker), topic, b"marked value")
    return int(summary(lake.complete(topic))["total-records"])


@pytest.mark.parametrize("versioning", [None, "Suspended", "Enabled"])
def test_the_status_and_the_receipt_name_old_versions_and_a_lock_needs_no_setting(tmp_path, versioning):
    with (
        MockBucket(versioning, is_locked=versioning == "Enabled") as bucket,
        Broker(tmp_path, "yeoul", BACKUP | bucket.properties()) as broker,
        lake_in(bucket, broker, *NO_GRACE) as lake,
    ):
        create_topic(broker, "t-kept")
        assert add_row(broker, lake, "t-kept") == 1
        wait_until(
            lambda: any(key.startswith("tier/") and b"marked value" in it for key, it in dict(bucket.objects).items()),
            PATIENCE_SECONDS,
            "the backup has the record",
        )

        erasure = erase(broker, "t-kept", "--partition", "0", "--offset", "0")
        wait_for_table(broker, lake, erasure)
        limits = str(receipt_of(broker, erasure)[0]["notCovered"])
        assert ["this bucket keeps" in limits, "the lake's bucket" in limits] == [versioning is not None] * 2

        def advises():
            return "has versioning" in yeoul("status", "--bootstrap-server", broker.bootstrap, code=None).stdout

        wait_until(lambda: advises() == (versioning == "Enabled"), PATIENCE_SECONDS, "the status knows the bucket")
        assert "tiered storage has failed" not in broker.log.read_text()


def test_a_folder_without_files_is_no_table(broker):
    with MockBucket() as bucket, lake_in(bucket, broker, "--topics", "t-listed") as lake:
        bucket.objects |= {"lake/topics/t-dropped/": b"", "lake/errors/t-listed/": b""}
        create_topic(broker, "t-listed")
        add_row(broker, lake, "t-listed")
        assert [it["name"] for it in lake.get("namespaces/topics/tables")["identifiers"]] == ["t-listed"]


def test_a_store_without_conditional_writes_refuses_a_second_process_but_not_a_successor(broker):
    with MockBucket(ignores_conditions=True) as bucket, lake_in(bucket, broker, "--topics", "t-alone") as lake:
        create_topic(broker, "t-alone")
        assert add_row(broker, lake, "t-alone") == 1

        for group in "yeoul-lake", "another":
            command = [*lake.command, "--group", group]
            command[command.index("--listen") + 1] = f"127.0.0.1:{reserve_port()}"
            second = subprocess.run(command, env=lake.environment, capture_output=True, text=True, timeout=60)
            assert second.returncode == 1 and "another lake process uses this --location" in second.stderr
        drop = yeoul(
            "lake", "drop", "t-alone", "--location", lake.location, "--execute", environment=lake.environment, code=1
        )
        assert "another lake process" in drop.stderr
        assert add_row(broker, lake, "t-alone") == 2

        lake.kill()
        lake.start()
        assert add_row(broker, lake, "t-alone") == 3
        lake.stop()
        assert "lake/lease" not in bucket.objects
