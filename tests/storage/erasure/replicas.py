"""No replica keeps an erased record or brings it back. Most tests have the brokers 1 to 3, and the controller 4."""

import os
import random
import re
import shutil
import uuid
from contextlib import closing
from pathlib import Path

import pytest

from tests.harness.batch import batch, record
from tests.harness.checks import wait_until
from tests.harness.clusters import COMBINED, WITH_WITNESS
from tests.harness.erasures import CODECS, SECONDS_MAX, contains, copies, erase_json, run_erase
from tests.harness.layouts import on
from tests.harness.proxy import Proxy
from tests.harness.reassignments import move
from tests.harness.replica_logs import check_equal_logs, directory_of, records_in
from tests.harness.topics import LATEST, expect
from tests.harness.voters import expect_exit, run_replacement, wait_for_line
from tests.harness.wire import Closed
from tests.storage.erasure.layouts import SEPARATE, Layout
from tests.storage.erasure.leaks import COMPACTED, SMALL_SEGMENTS, Leak

ALL = [1, 2, 3]
UNCLEAN = {"min.insync.replicas": 1, "unclean.leader.election.enable": "true"}
PRODUCER_ID = 1_000_000
ROUNDS, SEED = int(os.environ.get("ROUNDS", "10")), int(os.environ.get("SEED", "1"))
REPLICAS = Layout("replicas", SEPARATE)
RETURNING = Layout("returning replicas", SEPARATE)


@on(REPLICAS)
def test_an_absent_replica_keeps_the_first_erasure_pending_and_hides_the_record_when_it_leads(cluster):
    """An absent replica keeps the first erasure pending, and hides the record when it leads after an unclean
    election.
    """
    topic = Leak(cluster, "absent", [1, 2], UNCLEAN).add(".x.", "x", ".", codec="lz4")
    cluster[2].kill()
    topic.wait_for(isr={1})

    topic.erase().check_pending(2)
    expect_exit(run_erase(cluster[1], "--list"), 0, "pending")
    assert topic.copies(cluster[1]) == []
    topic.check_stored(cluster[2])

    cluster[1].stop()
    check_first_response(topic, cluster[2])
    cluster.start()
    topic.check_erased()


def check_first_response(topic, node):
    """Starts a node, and fetches without a pause until it serves records."""

    def served():
        try:
            return topic.fetch(node, 0)["records"]
        except OSError, Closed:
            return None

    node.spawn()
    records = wait_until(served, SECONDS_MAX, f"node {node.id} serves {topic.name}", pause=0)
    assert not contains(records, topic.secret), f"node {node.id} serves the erased record"


@on(REPLICAS)
def test_the_secret_vanishes_from_three_replicas_which_keep_equal_bytes(cluster):
    topic = Leak(cluster, "three", ALL, SMALL_SEGMENTS)
    for codec in CODECS:
        topic.add("x", ".x.", codec=codec)
    topic.check_stored(*cluster.brokers)

    topic.erase().check_erased()
    check_equal_logs(cluster, cluster[1].partitions(topic.name))


@on(REPLICAS)
def test_the_retry_of_an_erased_batch_gets_its_old_offset_also_from_a_new_leader(cluster):
    """The retry of an erased batch gets its old offset, also from a new leader that has copied only the empty batch."""
    topic = Leak(cluster, "retry", [1, 2], {"min.insync.replicas": 1}).add(".").add("xx", producer=(PRODUCER_ID, 0, 0))
    topic.erase().check_erased()

    for replicas in ([2], [3]):
        move(topic, replicas)
        assert topic.send_last_batch() == 1
        assert topic.offset(LATEST) == 3

    topic.add(".", producer=(PRODUCER_ID, 0, 2)).check_erased()


@on(REPLICAS)
def test_the_secret_vanishes_from_a_broker_that_is_no_replica_any_more(cluster):
    topic = Leak(cluster, "former", [1, 2]).add(".x.")
    topic.check_stored(cluster[2])
    move(topic, [1, 3])

    topic.erase().check_erased()


@on(REPLICAS)
def test_a_broker_that_missed_the_erasure_and_the_topics_deletion_erases_in_its_stray_directory(cluster):
    """A broker that missed the erasure and the deletion of the topic erases in its stray directory, which the
    receipt names.
    """
    topic = Leak(cluster, "astray", ALL).add(".x.", codec="gzip")
    cluster[3].kill()
    topic.erase().delete()
    topic.check_pending(3)
    topic.check_stored(cluster[3])

    cluster.start()
    topic.check_complete()
    (directory,) = cluster[3].data.glob(f"{topic.name}-0.*-stray")
    assert directory.name in str(topic.receipt()), f"the receipt lacks {directory.name}: {topic.receipt()}"
    assert any(path.parent == directory for path in copies(topic.expected[2][2], cluster[3])), (
        "the stray has lost its other records"
    )


@on(REPLICAS)
def test_a_broker_that_returns_from_a_snapshot_hides_the_record_and_erases_it_again(cluster):
    """A broker that returns from a snapshot after the completion hides the record, and erases it again."""
    node, saved = cluster[1], Path(cluster.home, "snapshot")
    topic = Leak(cluster, "snapshot", [1], UNCLEAN).add(".x.", codec="zstd")
    node.pause()
    shutil.copytree(node.data, saved)
    node.resume()
    topic.erase().check_erased()

    node.kill()
    node.replace_disk()
    saved.rename(node.data)
    topic.check_stored(node)

    check_first_response(topic, node)
    cluster.until(lambda: not topic.copies(), "the broker erases the record again")
    topic.check_records()


@pytest.mark.nightly
@on(RETURNING)
def test_a_start_executes_a_pending_erasure_before_it_checks_the_complete_ones_again(cluster):
    node, saved = cluster[2], Path(cluster.home, "two-secrets")
    topic = Leak(cluster, "order", [1, 2], {"segment.ms": 1, "min.insync.replicas": 1}).add(".x.", ".x.", "...")

    node.stop()
    shutil.copytree(node.data / "order-0", saved)
    cluster.start()
    topic.erase(offsets=[1]).wait_for_receipt(
        lambda found: found["state"] == "complete", "the first erasure is complete"
    )

    node.stop()
    shutil.copytree(saved, node.data / "order-0", dirs_exist_ok=True)
    topic.erase(offsets=[4]).check_pending(2)
    cluster.start()
    cluster.until(lambda: not topic.copies(), "the broker erases both records")

    def rewritten():
        return re.findall(r"without its erased records.*order-0.*segment=(\d+)", node.log.read_text())

    cluster.until(
        lambda: rewritten()[-2:] == ["3", "0"], "the broker rewrites the segment of the pending erasure first"
    )
    topic.check_erased()


@pytest.mark.nightly
@on(RETURNING)
def test_a_record_with_the_same_offset_timestamp_and_key_after_an_unclean_election_stays(cluster):
    topics = [
        Leak(cluster, name, [1, 2], UNCLEAN | configs).add(".")
        for name, configs in [("reused", {}), ("reused-key", COMPACTED)]
    ]
    cluster[2].stop()
    for topic in topics:
        topic.add("x", key=b"customer").erase()

    cluster[1].stop()
    cluster.start(2)
    for topic in topics:
        topic.end = 1
        topic.add(".", key=b"customer").check_records()

    for topic in topics:
        topic.restore_preferred_leader()
        topic.check_erased()


@pytest.mark.nightly
@on(RETURNING)
def test_an_old_value_does_not_return_from_a_follower_that_has_not_compacted_its_log(cluster):
    cluster[2].extra["log.cleaner.enable"] = "false"
    cluster.replace(2, "yeoul")
    topic = Leak(cluster, "old-value", [1, 2], COMPACTED | SMALL_SEGMENTS | {"min.insync.replicas": 1})
    topic.add("x", "x", key=b"customer").add(*"." * 8)
    cluster.until(lambda: 0 not in topic.read(), "the leader has compacted its log")
    assert records_in(expect(topic.fetch(cluster[2], 0))["records"])[0].offset == 0

    topic.erase(offsets=[1]).check_erased()
    cluster[1].stop()
    topic.check_records()


@pytest.mark.nightly
@on(RETURNING)
def test_the_flag_key_erases_a_spelling_that_only_a_follower_has(cluster):
    """--key erases a spelling that only a follower has, which has not compacted its log."""
    cluster[2].extra["log.cleaner.enable"] = "false"
    cluster.replace(2, "yeoul")
    topic = Leak(cluster, "old-spelling", [1, 2], COMPACTED | SMALL_SEGMENTS | {"delete.retention.ms": 0})
    key = b'{"schema":null,"payload":{"id": 7}}'
    topic.add(".").add("x", key=key)
    topic.last_request["topic_data"][0]["partition_data"] = [{"records": batch(record(None, 0, key=key), 1)}]
    topic.end = topic.send_last_batch() + 1
    cluster.until(lambda: not {1, 2} & set(topic.add(".").read()), "the leader has removed the tombstone")
    topic.check_stored(cluster[2], place=topic.name)

    expect_exit(
        run_erase(cluster[1], "--topic", topic.name, "--key", '{"id":7}', "--execute", "--wait"), 3, "is complete"
    )

    topic.forget_secrets()
    assert topic.copies() == []
    # A follower learns the high watermark with its next fetch.
    cluster.until(lambda: topic.fetch(cluster[2], topic.end - 1)["records"], "the follower serves the last record")
    assert topic.read(cluster[2]) == topic.expected


def damage(node, topic, offset):
    """Changes a record of the first segment."""
    path = directory_of(node, topic.name, 0) / f"{0:020}.log"
    value = topic.expected[offset][2]
    assert value in path.read_bytes(), f"{path} lacks the offset {offset}"
    path.write_bytes(path.read_bytes().replace(value, bytes(len(value))))


@pytest.mark.nightly
@on(RETURNING)
def test_a_follower_with_a_damaged_batch_completes_the_erasure_after_its_repair_and_saves_no_copy(cluster):
    topic = Leak(cluster, "damaged", ALL, SMALL_SEGMENTS).add(".x.", *"." * 8)
    cluster[2].stop()
    damage(cluster[2], topic, 0)

    topic.erase()
    cluster.start()

    topic.check_erased()
    topic.wait_for(isr=set(ALL))
    assert topic.read(cluster[2]) == topic.expected


@pytest.mark.nightly
@on(RETURNING)
def test_the_receipt_says_that_the_disk_of_an_unregistered_broker_is_not_checked(cluster):
    """The receipt says that the disk of an unregistered broker is not checked, and that broker erases when it
    returns.
    """
    topic = Leak(cluster, "unregistered", ALL).add(".x.")
    cluster[3].stop()
    topic.erase().check_pending(3)

    expect(cluster[1].ask("UnregisterBroker", 0, {"broker_id": 3}))
    topic.check_complete(cluster[1], cluster[2])
    assert "disk not checked" in str(topic.receipt()["places"]), f"the receipt is {topic.receipt()}"

    cluster.start()
    cluster.until(lambda: not topic.copies(), "the broker erases the record")


def lengthen_sessions(node):
    node.extra["broker.session.timeout.ms"] = 600_000


@pytest.mark.nightly
@on(Layout("late metadata", SEPARATE, lengthen_sessions))
def test_no_repair_or_fetch_copies_the_record_from_a_leader_that_does_not_know_the_erasure(cluster):
    """Neither a repair nor a fetch copies the record from a leader that does not know the erasure."""
    late = cluster[1]
    with Proxy() as proxy:
        proxy.broker_port = cluster[4].controller_port
        late.extra["controller.quorum.voters"] = f"4@{proxy.bootstrap}"
        cluster.replace(late.id, "yeoul")
        cluster[3].stop()
        topic = Leak(cluster, "late", ALL, SMALL_SEGMENTS).add(".x.", *"." * 8)
        cluster[2].stop()
        cluster.start(2)
        topic.wait_for(isr={1, 2})

        entry = {"offset": 1, "leader_epoch": topic.wait_for().epoch, "timestamp": topic.expected.pop(1)[0]}
        request = {
            "erasure_id": str(uuid.UUID(int=1)),
            "topic_id": topic.id(),
            "topic_name": topic.name,
            "entries": [entry],
        }
        proxy.delay_seconds = 600
        damage(cluster[2], topic, 0)
        # The command could choose the late broker, which cannot forward the request.
        with closing(cluster[2].connect()) as connection:
            connection.send("EraseRecords", 0, request, client_id="yeoul-report")
            expect(connection.receive())

        cluster[3].spawn()
        for node in (cluster[2], cluster[3]):
            cluster.until(lambda node=node: copies(topic.expected[0][2], node), f"node {node.id} has copied the batch")
        assert topic.copies(cluster[3]) == []
        cluster.until(lambda: not topic.copies(cluster[2]), "the repaired replica has no copy")
        assert topic.secret in topic.fetch(late, 0)["records"], (
            "the leader knows the erasure, so this test proves nothing"
        )

        late.kill()
        # A stopped proxy would keep its connections open, and with them the long session.
        cluster.until(lambda: cluster[2].broker_ids() == {2, 3}, "the late broker is fenced")

    del late.extra["controller.quorum.voters"]
    cluster.start()
    topic.erasure_id = erase_json(cluster, "--list")["erasures"][0]["id"]
    topic.check_erased()


@on(Layout("witness", WITH_WITNESS))
def test_the_secret_vanishes_from_the_witness_and_the_broker_that_returns_does_not_receive_it(cluster):
    topic = Leak(cluster, "witnessed", [1, 2]).add(".")
    cluster[2].kill()
    topic.add(".x.", codec="zstd", producer=(PRODUCER_ID, 0, 0)).check_stored(cluster.witness)

    topic.erase().check_pending(2)
    assert topic.copies() == []

    cluster[1].kill()
    cluster.start(2)
    topic.check_erased()


@pytest.mark.nightly
@on(Layout("crashes", [COMBINED] * 3))
def test_erasures_complete_although_random_nodes_crash_during_the_rewrites(cluster):
    """Erasures complete although random nodes crash during the rewrites, and no other record changes."""
    print(f"{ROUNDS} rounds, SEED={SEED}")
    chance = random.Random(SEED)

    for number in range(ROUNDS):
        topic = Leak(cluster, f"kills-{number}", chance.sample(ALL, 3), SMALL_SEGMENTS).add("x")
        for _ in range(60):
            topic.add(chance.choices("x..", k=chance.randint(1, 4)), codec=chance.choice(CODECS))

        topic.erase()
        for _ in range(2):
            for node in chance.sample(cluster.nodes, chance.randint(1, 3)):
                node.kill()
            cluster.start()

        topic.check_erased()
        cluster.wait_until_in_sync()
        topic.delete()


@on(REPLICAS)
def test_the_flag_key_exits_with_1_while_a_replica_is_out_of_sync_and_its_repetition_erases_all(cluster):
    """--key exits with 1 while a replica is out of sync, and its repetition erases the record that was above the
    high watermark.
    """
    topic = Leak(cluster, "unreadable", [1, 2]).add(".x.")
    words = "--topic", topic.name, "--key", topic.secret.decode(), "--execute"
    cluster[2].stop()
    topic.wait_for(isr={1})
    topic.write("late", acks=1, key=topic.secret.decode())

    expect_exit(run_erase(cluster[1], *words), 1, "unreadable-0 is out of sync")
    assert 1 not in topic.read(), "the command has not erased the readable record"

    cluster.start().wait_until_in_sync()
    cluster.until(lambda: 3 in topic.read(), "the late record is readable")
    assert "out of sync" not in str(erase_json(cluster, *words, "--wait")), (
        "the command warns although all replicas are in sync"
    )
    assert topic.copies() == []


@pytest.mark.nightly
@on(RETURNING)
def test_the_receipt_names_the_stray_directory_of_an_earlier_topic_with_the_same_name(cluster):
    earlier = Leak(cluster, "again", ALL).add("x")
    cluster[3].kill()
    earlier.delete()
    cluster.start()

    topic = Leak(cluster, earlier.name, ALL).add("x").erase()
    topic.check_erased()

    (directory,) = cluster[3].data.glob(f"{topic.name}-0.*-stray")
    assert directory.name in str(topic.receipt()), f"the receipt lacks {directory.name}: {topic.receipt()}"


@pytest.mark.nightly
@on(Layout("takeover", [COMBINED] * 2))
def test_an_erasure_after_a_takeover_waits_for_the_other_machine_which_erases_when_it_returns(cluster):
    failed, survivor = cluster.nodes
    topic = Leak(cluster, "taken", [1, 2], COMPACTED | {"min.insync.replicas": 2}).add(".x.")
    failed.kill()
    wait_for_line(survivor, "--take-over")
    survivor.stop()
    survivor.spawn("--take-over")
    cluster.until(survivor.answers, "the survivor serves clients")

    topic.add("x.").erase().check_pending(failed.id)
    topic.check_stored(failed)

    run_replacement(failed)
    wait_for_line(survivor, "the takeover has ended")
    topic.check_erased()
