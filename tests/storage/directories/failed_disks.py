"""A failed disk takes only its own directory offline."""

from tests.harness.broker import TwoDirectories
from tests.harness.checks import wait_until
from tests.harness.mounts import repaired_ext4, small_ext4
from tests.storage.directories.partitions import (
    NOT_LEADER,
    PARTITIONS,
    STORAGE_ERROR,
    count_records,
    create,
    described,
    fetched,
    leaders,
    produce,
    produced,
    quietly,
)


def test_one_disk_fails_and_the_other_directory_stays_online(tmp_path):
    """After a repair and a restart, all records must be present."""
    broker = TwoDirectories(tmp_path)
    image = tmp_path / "image"
    with small_ext4(tmp_path / "other", image) as disk:
        with broker:
            create(broker, "t", PARTITIONS)
            for number in range(PARTITIONS):
                assert produced(broker, "t", number, b"first") == 0, "the first record does not have offset 0"
            places, _ = described(broker)
            failing = [int(name[2:]) for name in places[str(broker.home / "other")] if name.startswith("t-")]
            healthy = [number for number in range(PARTITIONS) if number not in failing]
            assert failing, f"the partitions are in {places}"
            assert healthy, f"the partitions are in {places}"

            disk.fail()
            wait_until(
                lambda: all(produce(broker, "t", number, bytes(70_000))[0] == STORAGE_ERROR for number in failing),
                60,
                "writes fail",
            )
            for number in healthy:
                produced(broker, "t", number, b"second")
            _, errors = described(broker)
            assert errors[str(broker.data)] is None, f"{errors}"
            assert "KafkaStorageException" in errors[str(broker.home / "other")], f"{errors}"
            wait_until(lambda: leaders(broker, "t", failing) == {-1}, 30, "the partitions have no leader")

            create(broker, "later", 2)
            produced(broker, "later", 0, b"first")
            broker.process.send_signal(15)
            broker.ended("SIGTERM")

    with repaired_ext4(tmp_path / "other", image), broker:
        for number in range(PARTITIONS):
            count = count_records(broker, "t", number)
            assert count >= (1 if number in failing else 2), (
                f"t-{number} has only {count} records. The failed disk had {failing}. "
                f"Error and high watermark now: {fetched(broker, 't', number, 0)[:2]}"
            )
            produced(broker, "t", number, b"third")
        broker.stop()


def test_an_idle_disk_fails(tmp_path):
    """Its directory must go offline at the next read, and the other one must stay online."""
    broker = TwoDirectories(tmp_path)
    with small_ext4(tmp_path / "other", tmp_path / "image") as disk:
        with broker:
            create(broker, "t", PARTITIONS)
            for number in range(PARTITIONS):
                produced(broker, "t", number, b"first")
            broker.stop()
        with broker:
            places, _ = described(broker)
            failing = [int(name[2:]) for name in places[str(broker.home / "other")] if name.startswith("t-")]
            healthy = next(number for number in range(PARTITIONS) if number not in failing)

            disk.fail()
            refusals = (STORAGE_ERROR, NOT_LEADER)
            wait_until(lambda: fetched(broker, "t", failing[0], 0)[0] in refusals, 30, "reads fail")
            wait_until(lambda: leaders(broker, "t", failing) == {-1}, 30, "the partitions have no leader")
            _, errors = described(broker)
            assert errors[str(broker.data)] is None, f"{errors}"
            assert "KafkaStorageException" in errors[str(broker.home / "other")], f"{errors}"
            assert count_records(broker, "t", healthy) == 1, "the other directory does not respond"
            broker.process.send_signal(15)
            broker.ended("SIGTERM")


def test_the_broker_exits_with_an_error_if_the_disk_of_the_metadata_log_fails(tmp_path):
    broker = TwoDirectories(tmp_path)
    with small_ext4(broker.data, tmp_path / "image") as disk:
        with broker:
            create(broker, "t", 2)
            disk.fail()
            quietly(create, broker, "u", 1)
            code = broker.process.wait(60)
            broker.process = None

        assert code not in (0, None), f"it exited with {code}"
        said = broker.log.read_text(errors="replace")
        assert str(broker.data) in said, f"it printed {broker.last_words()}"
        if broker.kind == "yeoul":
            assert "start the broker again" in said, f"it printed {broker.last_words()}"
