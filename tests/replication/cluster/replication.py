"""A replica returns with a log that differs from the leader's log. Each scenario then elects that replica and reads its records."""

from contextlib import closing

from tests.harness.replica_logs import directory_of
from tests.harness.topics import EARLIEST, NO_LEADER, PREFERRED, Topic, expect, retried
from tests.replication.cluster.admin import TOPIC, alter
from tests.replication.cluster.layouts import SEPARATE, YEOUL, Layout, runs_on

PROPERTIES = {"log.cleaner.backoff.ms": 200, "log.cleaner.dedupe.buffer.size": 1 << 21}
LEADERLESS_PROPERTIES = PROPERTIES | {
    "log.cleanup.policy": "compact",
    "log.initial.task.delay.ms": 0,
    "log.retention.check.interval.ms": 200,
}
# A full index ends a segment after a few batches.
UNCOMPACTED = {
    "cleanup.policy": "delete",
    "min.insync.replicas": 1,
    "segment.index.bytes": 60,
    "index.interval.bytes": 1,
}

REPLICATION = Layout("replication", SEPARATE, PROPERTIES).with_kafka()
LEADERLESS = Layout("leaderless", SEPARATE, LEADERLESS_PROPERTIES, YEOUL, is_nightly=True)


def new_producer_id(node):
    fields = {"transactional_id": None}
    return expect(
        retried(node.cluster, lambda: node.ask("InitProducerId", 4, fields), {"COORDINATOR_LOAD_IN_PROGRESS"})
    )["producer_id"]


@runs_on(*REPLICATION)
def test_followers_receive_the_records_and_deletions_of_a_parked_partition(cluster):
    """Followers receive the records and deletions of a partition that their fetch sessions have parked."""
    idle, busy = Topic(cluster, "idle", [1, 2, 3]), Topic(cluster, "busy", [1, 2, 3])

    for change in (lambda: idle.write(*"ab"), lambda: expect(idle.delete_records(1))):
        busy.write(*"x" * 20)
        change()

    idle.check_values("b", start=1)


@runs_on(*REPLICATION)
def test_a_change_of_the_leader_ends_the_wait_of_a_consumer_whose_partition_is_parked(cluster):
    """A change of the leader ends the wait of a consumer without a session, whose partition is parked."""
    topic = Topic(cluster, "parked", [1, 2])
    topic.write("a")
    # In version 10, a follower serves no consumer.
    fields = {
        "topics": [{"topic": topic.name, "partitions": [{"fetch_offset": 1, "partition_max_bytes": 1 << 20}]}],
        "min_bytes": 1,
    }

    with closing(cluster[1].connect()) as consumer:
        for _ in range(20):
            expect(consumer.ask("Fetch", 10, fields)["responses"][0]["partitions"][0])
        consumer.send("Fetch", 10, {**fields, "max_wait_ms": 600_000})
        cluster[1].ask(
            "AlterPartitionReassignments", 0, {"topics": [{"name": topic.name, "partitions": [{"replicas": [2, 1]}]}]}
        )
        expect(topic.elect(PREFERRED))
        expect(consumer.receive()["responses"][0]["partitions"][0], "NOT_LEADER_OR_FOLLOWER")


@runs_on(*REPLICATION)
def test_a_former_leader_truncates_the_records_that_no_follower_received(cluster):
    topic = Topic(cluster, "diverged", [1, 2])
    topic.write(*"ab")

    cluster[2].stop()
    topic.wait_for(isr={1}, elr={2})
    topic.write(*"xyz", acks=1)

    cluster[1].kill()
    topic.wait_for(leader=NO_LEADER)
    cluster.start(2)
    assert topic.write("c", acks=1) == [2], "the new leader does not continue after the committed records"

    topic.restore_preferred_leader()
    topic.check_values("abc")

    # The replay of the journal must not restore the truncated records.
    cluster[1].kill()
    topic.wait_for(leader=2)
    topic.restore_preferred_leader()
    topic.write("d")

    topic.check_values("abcd")


@runs_on(*REPLICATION)
def test_a_follower_behind_the_log_start_offset_starts_again_there(cluster):
    topic = Topic(cluster, "behind", [1, 2, 3])
    topic.write(*"ab")

    cluster[1].stop()
    topic.write(*"cdef")
    expect(topic.delete_records(4))

    topic.restore_preferred_leader()
    topic.write("g")
    topic.check_values("efg", start=4)


@runs_on(*REPLICATION)
def test_deleted_records_do_not_return_with_a_new_leader(cluster):
    topic = Topic(cluster, "shortened", [2, 3, 1])
    topic.write(*"abcd")
    assert expect(topic.delete_records(3))["low_watermark"] == 3, "the low watermark is not 3"

    cluster[2].kill()
    assert topic.offset(EARLIEST) == 3, "the new leader has another log start offset"
    expect(topic.fetch(topic.leader(), 2), "OFFSET_OUT_OF_RANGE")

    topic.write("e")
    topic.restore_preferred_leader()
    topic.check_values("de", start=3)


@runs_on(*REPLICATION)
def test_a_broker_with_a_replaced_disk_copies_all_records_also_batches_above_replica_fetch_max_bytes(cluster):
    topic = Topic(cluster, "replaced", [1, 2, 3], {"max.message.bytes": 2_000_000})
    values = ["a", "b" * 1_100_000, "c"]
    topic.write(*values)

    cluster[1].kill()
    cluster[1].replace_disk()
    topic.restore_preferred_leader()
    topic.check_values(values)


@runs_on(*REPLICATION)
def test_a_follower_copies_a_compacted_log_with_gaps_in_its_offsets(cluster):
    topic = Topic(
        cluster,
        "compacted",
        [1, 2, 3],
        {"cleanup.policy": "compact", "segment.ms": 100, "min.cleanable.dirty.ratio": 0.01},
    )
    newest = {}

    def write(key):
        (newest[key.encode()],) = topic.write("value", key=key)

    def is_compacted():
        write("rolls the segment")
        return sum(record.key == b"b" for record in topic.records()) == 1

    write("a")
    write("b")

    cluster[1].stop()
    for key in "bcbcdbcb":
        write(key)
    cluster.until(is_compacted, "the leader has compacted its log")

    topic.restore_preferred_leader()
    write("e")
    found = {record.key: record.offset for record in topic.records()}
    assert found == newest, f"the newest offsets of the keys are {found}, expected {newest}"
    topic.delete()  # Each replica compacts by itself, so these logs cannot be compared.


@runs_on(*REPLICATION)
def test_a_broker_discards_the_topics_that_were_deleted_or_created_again_while_it_was_down(cluster):
    old, deleted = Topic(cluster, "recreated", [1, 2, 3]), Topic(cluster, "deleted", [1, 2, 3])
    old.write(*"xy")
    deleted.write("x")

    cluster[1].kill()
    old.wait_for(isr={2, 3})
    old.delete()
    deleted.delete()
    new = Topic(cluster, "recreated", [1, 2, 3])
    new.write(*"abc")
    new.restore_preferred_leader()
    new.check_values("abc")
    cluster.until(
        lambda: not any((node.data / "deleted-0").exists() for node in cluster.brokers),
        "no broker keeps the deleted topic",
    )


@runs_on(*REPLICATION)
def test_a_new_leader_detects_the_retries_of_an_idempotent_producer_and_producer_ids_are_unique(cluster):
    ids = [new_producer_id(node) for node in cluster.brokers]
    topic = Topic(cluster, "idempotent", [1, 2, 3])

    def write(values, first_sequence=0):
        return [
            topic.write(value, producer=(ids[0], 0, sequence))[0]
            for sequence, value in enumerate(values, first_sequence)
        ]

    write("ab")
    cluster[1].kill()
    assert write("abc") == [0, 1, 2], "the new leader appended a retried batch"
    topic.check_gap(topic.leader(), (ids[0], 0, 9))

    topic.restore_preferred_leader()
    # A producer snapshot contains only the last batch, so a restarted broker may not know earlier batches.
    assert write("cd", first_sequence=2) == [2, 3], "the first leader appended a retried batch"
    topic.check_values("abcd")
    ids += [new_producer_id(node) for node in cluster.brokers]
    assert len(set(ids)) == len(ids), f"the brokers assigned the producer ids {ids}"


@runs_on(LEADERLESS)
def test_the_brokers_default_policy_does_not_compact_a_partition_that_has_no_leader_after_a_start(cluster):
    topic, values = Topic(cluster, "uncompacted", [1, 2], UNCOMPACTED), "a" * 30
    topic.write(*values, key="k")

    cluster[1].stop()
    topic.wait_for(isr={2})

    cluster[2].stop()
    cluster.start(1)
    topic.wait_for(leader=NO_LEADER)
    control = Topic(cluster, "cleaned", [1], UNCOMPACTED | {"cleanup.policy": "compact"})
    control.write(*values, key="k")
    cluster.until(lambda: len(control.records()) < len(values), "the cleaner has run")

    control.delete()
    topic.restore_preferred_leader()
    topic.check_values(values)


@runs_on(LEADERLESS)
def test_a_partition_without_a_leader_keeps_its_records_after_the_operator_has_raised_retention_ms(cluster):
    topic, control = (
        Topic(cluster, name, [1, 2], UNCOMPACTED | {"retention.ms": 45_000}) for name in ("raised", "expiring")
    )
    values = "a" * 30
    topic.write(*values)
    control.write(*values)

    # A stop moves the records from the journal to the segments.
    cluster[1].stop()
    cluster.start().wait_until_in_sync()

    cluster[1].pause()
    topic.wait_for(isr={2})

    cluster[2].stop()
    cluster[1].resume()
    topic.wait_for(leader=NO_LEADER)
    assert alter(cluster[1], (TOPIC, topic.name, "retention.ms", "-1")) == ["NONE"]
    kept, expiring = (directory_of(cluster[1], it.name, 0) / f"{0:020}.log" for it in (topic, control))
    assert kept.exists(), "the records have expired before the change"
    cluster.until(lambda: not expiring.exists(), "younger records of another topic have expired")

    control.delete()
    topic.restore_preferred_leader()
    topic.check_values(values)


@runs_on(LEADERLESS)
def test_a_broker_keeps_its_records_if_the_operator_has_raised_retention_ms_during_its_pause(cluster):
    topic, control = (
        Topic(cluster, name, [1, 2, 3], UNCOMPACTED | {"retention.ms": 30_000}) for name in ("missed", "unchanged")
    )
    values = "a" * 30
    topic.write(*values)
    control.write(*values)

    # A stop moves the records from the journal to the segments.
    cluster[1].stop()
    cluster.start().wait_until_in_sync()

    cluster[1].pause()
    topic.wait_for(isr={2, 3})
    assert alter(cluster[2], (TOPIC, topic.name, "retention.ms", "-1")) == ["NONE"]
    assert topic.offset(EARLIEST) == 0, "the records have expired before the change"
    cluster.until(lambda: control.offset(EARLIEST) > 0, "younger records of another topic have expired")

    control.delete()
    cluster[1].resume()
    topic.restore_preferred_leader()
    topic.check_values(values)
