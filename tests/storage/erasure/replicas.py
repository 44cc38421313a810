"""No replica keeps an erased record or brings it back. Most scenarios have the brokers 1 to 3, and the controller 4."""

import os
import random
import re
import shutil
import uuid
from contextlib import closing
from pathlib import Path

from tests.compatibility.clients.proxy import Proxy
from tests.harness.batch import batch, record
from tests.harness.checks import check, same, wait_until
from tests.harness.erasures import CODECS, SECONDS_MAX, contains, copies, erase_json, run_erase
from tests.harness.replica_logs import check_equal_logs, directory_of, records_in
from tests.harness.wire import Closed
from tests.replication.cluster.reassignments import move
from tests.replication.cluster.topics import LATEST, expect
from tests.replication.cluster.voters import expect_exit, run_replacement, wait_for_line
from tests.storage.erasure.leaks import COMPACTED, SMALL_SEGMENTS, Leak

ALL = [1, 2, 3]
UNCLEAN = {"min.insync.replicas": 1, "unclean.leader.election.enable": "true"}
PRODUCER_ID = 1_000_000
ROUNDS, SEED = int(os.environ.get("ROUNDS", "10")), int(os.environ.get("SEED", "1"))


def absent_replica(cluster):
    """an absent replica keeps the first erasure pending, and hides the record when it leads after an unclean election"""
    topic = Leak(cluster, "absent", [1, 2], UNCLEAN).add(".x.", "x", ".", codec="lz4")
    cluster[2].kill()
    topic.wait_for(isr={1})
    topic.erase().check_pending(2)
    expect_exit(run_erase(cluster[1], "--list"), 0, "pending")
    same(topic.copies(cluster[1]), [])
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
        except (OSError, Closed):
            return None

    node.spawn()
    records = wait_until(served, SECONDS_MAX, f"node {node.id} serves {topic.name}", pause=0)
    check(not contains(records, topic.secret), f"node {node.id} serves the erased record")


def three_replicas(cluster):
    """the secret vanishes from three replicas, which keep equal bytes"""
    topic = Leak(cluster, "three", ALL, SMALL_SEGMENTS)
    for codec in CODECS:
        topic.add("x", ".x.", codec=codec)
    topic.check_stored(*cluster.brokers)
    topic.erase().check_erased()
    check_equal_logs(cluster, cluster[1].partitions(topic.name))


def retry(cluster):
    """the retry of an erased batch gets its old offset, also from a new leader that has copied only the empty batch"""
    topic = Leak(cluster, "retry", [1, 2], {"min.insync.replicas": 1}).add(".").add("xx", producer=(PRODUCER_ID, 0, 0))
    topic.erase().check_erased()
    for replicas in ([2], [3]):
        move(topic, replicas)
        same((topic.send_last_batch(), topic.offset(LATEST)), (1, 3))
    topic.add(".", producer=(PRODUCER_ID, 0, 2)).check_erased()


def former_replica(cluster):
    """the secret vanishes from a broker that is no replica any more"""
    topic = Leak(cluster, "former", [1, 2]).add(".x.")
    topic.check_stored(cluster[2])
    move(topic, [1, 3])
    topic.erase().check_erased()


def stray(cluster):
    """a broker that missed the erasure and the deletion of the topic erases in its stray directory, which the receipt names"""
    topic = Leak(cluster, "astray", ALL).add(".x.", codec="gzip")
    cluster[3].kill()
    topic.erase().delete()
    topic.check_pending(3)
    topic.check_stored(cluster[3])
    cluster.start()
    topic.check_complete()
    (directory,) = cluster[3].data.glob(f"{topic.name}-0.*-stray")
    check(directory.name in str(topic.receipt()), f"the receipt lacks {directory.name}: {topic.receipt()}")
    check(
        any(path.parent == directory for path in copies(topic.expected[2][2], cluster[3])),
        "the stray has lost its other records",
    )


def snapshot(cluster):
    """a broker that returns from a snapshot after the completion hides the record, and erases it again"""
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


def pending_first(cluster):
    """a start executes a pending erasure before it checks the complete ones again"""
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


def reused_offset(cluster):
    """a record with the same offset, timestamp and key after an unclean election stays"""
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


def old_value(cluster):
    """an old value does not return from a follower that has not compacted its log"""
    cluster[2].extra["log.cleaner.enable"] = "false"
    cluster.replace(2, "yeoul")
    topic = Leak(cluster, "old-value", [1, 2], COMPACTED | SMALL_SEGMENTS | {"min.insync.replicas": 1})
    topic.add("x", "x", key=b"customer").add(*"." * 8)
    cluster.until(lambda: 0 not in topic.read(), "the leader has compacted its log")
    same(records_in(expect(topic.fetch(cluster[2], 0))["records"])[0].offset, 0)
    topic.erase(offsets=[1]).check_erased()
    cluster[1].stop()
    topic.check_records()


def old_spelling(cluster):
    """--key erases a spelling that only a follower has, which has not compacted its log"""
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
    same((topic.copies(), topic.read(cluster[2])), ([], topic.expected))


def damage(node, topic, offset):
    """Changes a record of the first segment."""
    path, value = directory_of(node, topic.name, 0) / f"{0:020}.log", topic.expected[offset][2]
    check(value in path.read_bytes(), f"{path} lacks the offset {offset}")
    path.write_bytes(path.read_bytes().replace(value, bytes(len(value))))


def damaged_batch(cluster):
    """a follower with a damaged batch completes the erasure after its repair, and saves no copy"""
    topic = Leak(cluster, "damaged", ALL, SMALL_SEGMENTS).add(".x.", *"." * 8)
    cluster[2].stop()
    damage(cluster[2], topic, 0)
    topic.erase()
    cluster.start()
    topic.check_erased()
    topic.wait_for(isr=set(ALL))
    same(topic.read(cluster[2]), topic.expected)


def unregistered_broker(cluster):
    """the receipt says that the disk of an unregistered broker is not checked, and that broker erases when it returns"""
    topic = Leak(cluster, "unregistered", ALL).add(".x.")
    cluster[3].stop()
    topic.erase().check_pending(3)
    expect(cluster[1].ask("UnregisterBroker", 0, {"broker_id": 3}))
    topic.check_complete(cluster[1], cluster[2])
    check("disk not checked" in str(topic.receipt()["places"]), f"the receipt is {topic.receipt()}")
    cluster.start()
    cluster.until(lambda: not topic.copies(), "the broker erases the record")


def lengthen_sessions(node):
    node.extra["broker.session.timeout.ms"] = 600_000


def late_metadata(cluster):
    """neither a repair nor a fetch copies the record from a leader that does not know the erasure"""
    late = cluster[1]
    with Proxy() as proxy:
        proxy.broker_port, late.extra["controller.quorum.voters"] = cluster[4].controller_port, f"4@{proxy.bootstrap}"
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
        same(topic.copies(cluster[3]), [])
        cluster.until(lambda: not topic.copies(cluster[2]), "the repaired replica has no copy")
        check(
            topic.secret in topic.fetch(late, 0)["records"],
            "the leader knows the erasure, so this scenario proves nothing",
        )
        late.kill()
        # A stopped proxy would keep its connections open, and with them the long session.
        cluster.until(lambda: cluster[2].broker_ids() == {2, 3}, "the late broker is fenced")
    del late.extra["controller.quorum.voters"]
    cluster.start()
    topic.erasure_id = erase_json(cluster, "--list")["erasures"][0]["id"]
    topic.check_erased()


def witness(cluster):
    """the secret vanishes from the witness, and the broker that returns does not receive it"""
    topic = Leak(cluster, "witnessed", [1, 2]).add(".")
    cluster[2].kill()
    topic.add(".x.", codec="zstd", producer=(PRODUCER_ID, 0, 0)).check_stored(cluster.witness)
    topic.erase().check_pending(2)
    same(topic.copies(), [])
    cluster[1].kill()
    cluster.start(2)
    topic.check_erased()


def random_kills(cluster):
    """erasures complete although random nodes crash during the rewrites, and no other record changes"""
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
    return f"{ROUNDS} rounds, SEED={SEED}"


def unreadable_key(cluster):
    """--key exits with 1 while a replica is out of sync, and its repetition erases the record that was above the high watermark"""
    topic = Leak(cluster, "unreadable", [1, 2]).add(".x.")
    words = "--topic", topic.name, "--key", topic.secret.decode(), "--execute"
    cluster[2].stop()
    topic.wait_for(isr={1})
    topic.write("late", acks=1, key=topic.secret.decode())
    expect_exit(run_erase(cluster[1], *words), 1, "unreadable-0 is out of sync")
    check(1 not in topic.read(), "the command has not erased the readable record")
    cluster.start().wait_until_in_sync()
    cluster.until(lambda: 3 in topic.read(), "the late record is readable")
    check(
        "out of sync" not in str(erase_json(cluster, *words, "--wait")),
        "the command warns although all replicas are in sync",
    )
    same(topic.copies(), [])


def earlier_topic(cluster):
    """the receipt names the stray directory of an earlier topic with the same name"""
    earlier = Leak(cluster, "again", ALL).add("x")
    cluster[3].kill()
    earlier.delete()
    cluster.start()
    topic = Leak(cluster, earlier.name, ALL).add("x").erase()
    topic.check_erased()
    (directory,) = cluster[3].data.glob(f"{topic.name}-0.*-stray")
    check(directory.name in str(topic.receipt()), f"the receipt lacks {directory.name}: {topic.receipt()}")


def takeover(cluster):
    """an erasure after a takeover waits for the other machine, which erases when it returns"""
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


SCENARIOS = [absent_replica, three_replicas, retry, former_replica, stray, snapshot, unreadable_key]
LONG_SCENARIOS = [
    pending_first,
    reused_offset,
    old_value,
    old_spelling,
    damaged_batch,
    unregistered_broker,
    earlier_topic,
]
