"""A full disk takes no directory offline. Apache Kafka does that, so only Yeoul runs these tests."""

import re

import pytest
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic, ResourceType

from tests.harness.broker import STOP_SECONDS_MAX, Broker, TwoDirectories
from tests.harness.checks import wait_until
from tests.harness.mounts import mount, small_btrfs, small_tmpfs
from tests.storage.directories.partitions import (
    PARTITIONS,
    STORAGE_ERROR,
    count_records,
    create,
    described,
    produce,
    produced,
    works,
)

pytestmark = pytest.mark.yeoul_only


def test_a_full_disk(tmp_path):
    """One directory is full. Its producers must get a retriable error, and reads and the other directory must work. When there is space,
    writes must work again."""
    broker = TwoDirectories(tmp_path)
    with small_tmpfs(tmp_path / "other", 32) as disk, broker:
        create(broker, "t", PARTITIONS)
        places, _ = described(broker)
        number = next(int(name[2:]) for name in places[str(broker.home / "other")] if name.startswith("t-"))
        elsewhere = next(int(name[2:]) for name in places[str(broker.data)] if name.startswith("t-"))

        taken = 0
        while True:
            error, offset = produce(broker, "t", number, bytes(700_000))
            if error:
                break
            assert offset == taken, f"the record has offset {offset}"
            taken += 1
            assert taken < 200, "the disk is not full"

        assert error == STORAGE_ERROR, f"error {error}"
        assert count_records(broker, "t", number) == taken, "records are missing on the full disk"
        produced(broker, "t", elsewhere, b"first")
        _, errors = described(broker)
        assert set(errors.values()) == {None}, f"the full disk is reported as failed: {errors}"

        mount("-o", "remount,size=128m", str(disk.path))
        assert produced(broker, "t", number, b"again") == taken, "the next record has another offset"
        assert count_records(broker, "t", number) == taken + 1, "records are missing"

        broker.kill()
        broker.restart()
        assert count_records(broker, "t", number) == taken + 1, "records are missing after a kill"
        broker.stop()
    print(f"{taken} records until it was full")


def test_metadata_changes_and_offset_commits_on_a_full_disk(tmp_path):
    """The only disk is full. Creating topics and committing offsets must fail, and work again when there is space."""
    broker = Broker(tmp_path)
    with small_tmpfs(broker.data, 40) as disk, broker:
        create(broker, "t", 1)
        consumer = Consumer({"bootstrap.servers": broker.bootstrap, "group.id": "g", "enable.auto.commit": False})

        def commit(offset):
            consumer.commit(offsets=[TopicPartition("t", 0, offset)], asynchronous=False)

        wait_until(lambda: works(commit, 1), 30, "an offset is committed")
        while produce(broker, "t", 0, bytes(700_000))[0] == 0:
            pass

        admin = AdminClient({"bootstrap.servers": broker.bootstrap})
        with pytest.raises(KafkaException):
            admin.create_topics([NewTopic("u", 1, 1)], request_timeout=10)["u"].result(20)
        assert not works(commit, 2), "an offset was committed on the full disk"

        mount("-o", "remount,size=160m", str(disk.path))
        wait_until(lambda: works(commit, 3), 30, "offsets can be committed again")
        wait_until(lambda: works(create, broker, "v", 1), 30, "topics can be created again")
        committed = consumer.committed([TopicPartition("t", 0)], timeout=20)[0].offset
        assert committed == 3, f"the committed offset is {committed}"
        consumer.close()
        broker.stop()


def delete_topic(admin):
    return admin.delete_topics(["old"], operation_timeout=20)


def delete_records(admin):
    return admin.delete_records([TopicPartition("old", 0, -1)])


def shorten_retention(admin):
    shorter = ConfigEntry("retention.bytes", "1000000", incremental_operation=AlterConfigOpType.SET)
    return admin.incremental_alter_configs([ConfigResource(ResourceType.TOPIC, "old", incremental_configs=[shorter])])


@pytest.mark.parametrize("free_space", [delete_topic, delete_records, shorten_retention])
def test_space_is_freed_on_a_full_disk(tmp_path, free_space):
    """That must also work after a restart on the full disk. Then records must be accepted again without a restart."""
    broker = Broker(tmp_path, properties={"log.segment.bytes": "2000000"})
    with small_tmpfs(broker.data, 48) as disk, broker:
        create(broker, "old", 1)
        create(broker, "new", 1)
        producer = Producer({"bootstrap.servers": broker.bootstrap})
        for _ in range(20):
            producer.produce("old", bytes(700_000))
        assert producer.flush(60) == 0, "not all records were sent"

        (disk.path / "filler").write_bytes(bytes(16_000_000))
        taken = 0
        while produce(broker, "new", 0, bytes(700_000))[0] == 0:
            taken += 1
        assert count_records(broker, "new", 0) == taken, "records are missing on the full disk"

        broker.kill()
        broker.restart()
        assert count_records(broker, "new", 0) == taken, "records are missing after a restart on the full disk"

        admin = AdminClient({"bootstrap.servers": broker.bootstrap})
        for done in free_space(admin).values():
            done.result(30)
        wait_until(lambda: produce(broker, "new", 0, bytes(700_000))[0] == 0, 30, "records are accepted again")
        assert count_records(broker, "new", 0) == taken + 1, "records are missing"
        broker.stop()


@pytest.mark.nightly
@pytest.mark.parametrize("free_space", [delete_topic, delete_records, shorten_retention])
def test_space_is_freed_on_a_full_btrfs(tmp_path, free_space):
    """By default, btrfs needs free space even to overwrite the journal."""
    broker = Broker(tmp_path, properties={"log.segment.bytes": "2000000"})
    with small_btrfs(broker.data, tmp_path / "btrfs.img"), broker:
        create(broker, "old", 1)
        create(broker, "new", 1)
        for value_bytes in (700_000, 20_000):
            while produce(broker, "old", 0, bytes(value_bytes))[0] == 0:
                pass

        admin = AdminClient({"bootstrap.servers": broker.bootstrap})
        for done in free_space(admin).values():
            done.result(30)
        wait_until(lambda: produce(broker, "new", 0, bytes(700_000))[0] == 0, 90, "records are accepted again")
        broker.stop()


def test_a_start_on_a_full_disk(tmp_path):
    """A start on a full disk must fail with advice, and succeed when there is space."""
    broker = Broker(tmp_path)
    with small_tmpfs(broker.data, 32) as disk:
        with broker:
            create(broker, "t", 1)
            produced(broker, "t", 0, b"first")
            broker.stop()

        disk.fill()
        broker.spawn()
        code = broker.process.wait(STOP_SECONDS_MAX)
        broker.process = None
        assert code not in (0, None), f"it exited with {code}"
        said = broker.last_words()
        assert str(broker.data) in said, f"it printed {said}"
        assert re.search("No space left", said), f"it printed {said}"
        assert "free some space" in said, f"it printed {said}"

        (disk.path / "filler").unlink()
        with broker:
            assert count_records(broker, "t", 0) == 1, "the record is missing"
            broker.stop()
