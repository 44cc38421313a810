"""The places on one broker in which a copy can hide."""

import os
from pathlib import Path

import pytest

from tests.harness.erasures import CODECS, segment_files
from tests.harness.layouts import on
from tests.harness.mounts import repaired_ext4, small_ext4
from tests.harness.replica_logs import directory_of
from tests.harness.topics import expect
from tests.harness.voters import expect_exit, yeoul
from tests.storage.erasure.layouts import SINGLE, Layout
from tests.storage.erasure.leaks import SMALL_SEGMENTS, Leak

JOURNAL = "yeoul.journal"
DELETION_SECONDS_MAX = 60
MOVE_RATE = "replica.alter.log.dirs.io.max.bytes.per.second"


def add_directory(node):
    node.extra |= {"log.dirs": f"{node.data},{node.home / 'other'}", "log.cleaner.enable": "false"}


DISKS = Layout("disks", SINGLE, add_directory)
DELETIONS = Layout("deletions", SINGLE)


@on(DISKS)
def test_in_each_codec_the_secret_vanishes_from_all_segments_and_the_journal(cluster):
    """In each codec, the secret vanishes from closed segments, the active segment and the journal, with the cleaner
    switched off.
    """
    node = cluster[1]
    topics = {
        codec: Leak(cluster, codec, configs=SMALL_SEGMENTS).add("x", "x..", ".x.", "..x", "xxx", ".", codec=codec)
        for codec in CODECS
    }
    node.stop()
    cluster.start()

    for codec, topic in topics.items():
        topic.add(".x", "x", codec=codec).check_stored(node, place=JOURNAL)
        topic.check_stored(node, place=f"{0:020}.log")
        is_plain = any(topic.secret in path.read_bytes() for path in topic.copies())
        assert is_plain == (codec == "none")

        topic.erase().check_records()
        topic.check_erased()


@on(DISKS)
def test_1000_records_in_3_of_20_segments_rewrite_only_these_segments(cluster):
    """1,000 records in 3 of 20 segments rewrite only these segments."""
    node, topic = cluster[1], Leak(cluster, "segments", configs={"segment.ms": 1})
    for number in range(20):
        topic.add({2: "x" * 300, 9: "x." * 300, 17: "." + "x" * 400}.get(number, "..."), codec="zstd")
    node.stop()
    before = segment_files(node, topic.name)
    assert len(before) == 20
    cluster.start()

    topic.erase().check_erased()

    after = segment_files(node, topic.name)
    assert list(after) == list(before)
    assert [number for number, name in enumerate(before) if before[name] != after[name]] == [2, 9, 17]


@on(DISKS)
def test_the_flag_key_also_erases_below_the_log_start_offset_and_in_deleted_segments(cluster):
    """--key also erases below the log start offset, and in segments that await their removal."""
    topic = Leak(cluster, "below", configs={"segment.ms": 1}).add("x..", "x.x.")
    cluster[1].stop()
    cluster.start()
    expect(topic.delete_records(4))
    topic.check_stored(cluster[1], place=f"{0:020}.log")

    words = ["--topic", topic.name, "--key", topic.secret.decode(), "--execute", "--wait"]
    expect_exit(yeoul("erase", "--bootstrap-server", cluster.bootstrap, *words), 0, "complete")

    assert topic.copies() == []
    assert list(topic.read()) == [4, 6]


def limit_moves(node, rate):
    resource = {"resource_type": 4, "resource_name": str(node.id), "configs": [{"name": MOVE_RATE, "value": str(rate)}]}
    expect(node.ask("IncrementalAlterConfigs", 1, {"resources": [resource]})["responses"][0])


def start_move(node, topic):
    """Returns the future path of the replica."""
    (target,) = {node.data, node.home / "other"} - {directory_of(node, topic.name, 0).parent}
    response = node.ask(
        "AlterReplicaLogDirs", 2, {"dirs": [{"path": str(target), "topics": [{"name": topic.name, "partitions": [0]}]}]}
    )
    expect(response["results"][0]["partitions"][0])
    return target / f"{topic.name}-0"


@on(DISKS)
def test_the_secret_vanishes_from_the_log_directory_that_a_replica_has_left(cluster):
    topic = Leak(cluster, "moved").add(".x.", codec="gzip")
    cluster.until(start_move(cluster[1], topic).exists, "the replica has moved")

    topic.erase().check_erased()


@on(DISKS)
def test_the_secret_vanishes_from_the_copy_of_a_running_move_and_the_move_finishes(cluster):
    node = cluster[1]
    topic = Leak(cluster, "moving").add(".x.", codec="gzip").add(".", ".", padding=bytes(550_000))
    limit_moves(node, 1)
    target = start_move(node, topic)
    topic.check_stored(node, place=str(target.parent))
    assert not target.exists(), "the move has finished too early"

    topic.erase().check_erased()

    limit_moves(node, 1 << 30)
    cluster.until(target.exists, "the replica has moved")
    topic.check_erased()


@on(DISKS)
def test_an_accepted_erasure_survives_kill_9_and_the_journal_does_not_bring_the_records_back(cluster):
    topic = Leak(cluster, "crash", configs=SMALL_SEGMENTS).add(*[".x"] * 30, codec="snappy").erase()

    for _ in range(2):
        cluster.kill()
        cluster.start()
        topic.check_records()
        topic.add(".").check_erased()


def check_journal_forgets(topic, delete):
    topic.check_stored(topic.leader(), place=JOURNAL)
    delete()
    topic.cluster.until(
        lambda: not any(JOURNAL in str(path) for path in topic.copies()),
        "the journal has no copy",
        DELETION_SECONDS_MAX,
    )


@pytest.mark.nightly
@on(DELETIONS)
def test_the_records_of_a_deleted_topic_leave_the_journal_within_a_minute(cluster):
    topic = Leak(cluster, "deleted").add(".x.", codec="zstd")

    check_journal_forgets(topic, topic.delete)


@pytest.mark.nightly
@on(DELETIONS)
def test_deleted_records_leave_the_journal_within_a_minute_and_the_other_records_survive_kill_9(cluster):
    topic = Leak(cluster, "shortened").add("xx", "..", codec="zstd")

    check_journal_forgets(topic, lambda: expect(topic.delete_records(2)))

    topic.forget_secrets()
    cluster.kill()
    cluster.start()
    topic.check_records()


@pytest.mark.nightly
@on(Layout("failed disk", SINGLE))
def test_an_erasure_stays_pending_while_a_log_directory_is_offline(cluster):
    """An erasure stays pending while a log directory is offline, and clears that directory after its return."""
    assert os.geteuid() == 0, "mounting a disk that can fail needs root"
    node = cluster.add()
    add_directory(node)
    image = Path(cluster.home, "image")

    with small_ext4(node.home / "other", image) as disk:
        cluster.start()
        topic = Leak(cluster, "offline", [1, node.id]).add(".x.")
        if directory_of(node, topic.name, 0).parent == node.data:
            cluster.until(start_move(node, topic).exists, "the replica has moved")
        topic.check_stored(node, place="/other/")

        disk.fail()
        topic.add(".").erase().check_pending(node.id)
        topic.wait_for_receipt(lambda found: "offline" in str(found["places"]), "the receipt gives the reason")
        node.kill()

    with repaired_ext4(disk.path, image):
        topic.check_stored(node, place="/other/")
        cluster.start()
        topic.check_erased()
        node.kill()
