"""Followers that stop fetching. Broker sessions do not expire in this cluster, so only leaders can shrink an ISR."""

from contextlib import closing
from copy import copy

from tests.harness.checks import check
from tests.replication.cluster.reassignments import move
from tests.replication.cluster.topics import EARLIEST, LATEST, PREFERRED, Topic, expect, retried
from tests.replication.cluster.transactions import TRANSACTION_KEY, RawProducer, check_committed, coordinator_of

PROPERTIES = {"broker.session.timeout.ms": 600_000, "replica.lag.time.max.ms": 4_000}


def shrink_and_grow(cluster):
    """a paused follower leaves the ISR and joins it again"""
    topic = Topic(cluster, "lagging", [1, 2, 3])
    topic.write("a")
    cluster[3].pause()
    topic.write("b")
    topic.wait_for(leader=1, isr={1, 2}, elr=set())
    check(3 in cluster[1].broker_ids(), "the controller fenced the paused broker before its session expired")
    topic.check_values("ab")
    cluster[3].resume()
    topic.wait_for(leader=1, isr={1, 2, 3})


def too_few_replicas(cluster):
    """below min.insync.replicas, acks=all fails after and before the append, and consumers see no new record"""
    topic = Topic(cluster, "strict", [1, 2, 3], {"min.insync.replicas": 3})
    topic.write("a")
    cluster[3].pause()
    if cluster[1].kind == "yeoul":
        expect(topic.produce(cluster[1], "b"), "NOT_ENOUGH_REPLICAS_AFTER_APPEND")
    else:  # Apache Kafka keeps waiting for the high watermark, which cannot advance.
        expect(topic.produce(cluster[1], "b", timeout_ms=10_000), "REQUEST_TIMED_OUT")
    topic.wait_for(isr={1, 2}, elr={3})
    expect(topic.produce(cluster[1], "rejected"), "NOT_ENOUGH_REPLICAS")
    check(topic.write("c", acks=1) == [2], "the leader appended a rejected record")
    check(topic.offset(LATEST) == 1, "the high watermark advanced below min.insync.replicas")
    topic.check_values("a")
    cluster[3].resume()
    topic.wait_for(isr={1, 2, 3}, elr=set())
    expect(retried(cluster, lambda: topic.produce(cluster[1], "d"), {"NOT_ENOUGH_REPLICAS"}))
    topic.check_values("abcd")


def timeouts(cluster):
    """Produce and DeleteRecords time out while they wait for a paused follower"""
    topic = Topic(cluster, "waiting", [1, 2, 3])
    topic.write(*"abc")
    cluster[3].pause()
    expect(topic.produce(cluster[1], "d", timeout_ms=200), "REQUEST_TIMED_OUT")
    expect(topic.delete_records(2, timeout_ms=200), "REQUEST_TIMED_OUT")
    cluster[3].resume()
    check(
        expect(topic.delete_records(2))["low_watermark"] == topic.offset(EARLIEST) == 2,
        "the log does not start at offset 2",
    )
    topic.check_values("cd", start=2)


def overtaken_retry(cluster):
    """the leader recognizes the retry of a batch that timed out, although five newer batches succeeded"""
    topic = Topic(cluster, "overtaken", [1, 2, 3])
    topic.write("a")
    cluster[3].pause()
    expect(topic.produce(cluster[1], "b", producer=(7, 0, 0), timeout_ms=200), "REQUEST_TIMED_OUT")
    cluster[3].resume()
    for sequence, value in enumerate("cdefg", 1):
        topic.write(value, producer=(7, 0, sequence))
    retry = topic.produce(cluster[1], "b", producer=(7, 0, 0))
    if cluster[1].kind == "yeoul":
        check(expect(retry)["base_offset"] == 1, f"the retry returned {retry}")
    topic.check_values("abcdefg")


def gap_after_outage(cluster):
    """a batch behind a rejected batch gets a retriable error"""
    topic = Topic(cluster, "gap", [1, 2, 3], {"min.insync.replicas": 3})
    topic.write("a", producer=(7, 0, 0))
    with closing(cluster[1].connect()) as connection:

        def send(sequence):
            return send_batch(connection, topic, 7, sequence)

        cluster[3].pause()
        topic.write("c", acks=1)
        topic.wait_for(isr={1, 2})
        expect(send(1), "NOT_ENOUGH_REPLICAS")
        cluster[3].resume()
        expect(retried(cluster, lambda: topic.produce(cluster[1], "d"), {"NOT_ENOUGH_REPLICAS"}))
        expect(send(2), "NOT_LEADER_OR_FOLLOWER" if cluster[1].kind == "yeoul" else "OUT_OF_ORDER_SEQUENCE_NUMBER")
        expect(send(1))
        topic.check_gap(cluster[1], (7, 0, 3))


def first_batch(cluster):
    """the second batch of a new producer does not overtake the first, which a broker has rejected before it became the leader"""
    topic = Topic(cluster, "first", [1, 2, 3])
    topic.write("a")
    with closing(cluster[2].connect()) as connection:
        expect(send_batch(connection, topic, 7, 0), "NOT_LEADER_OR_FOLLOWER")
        move(topic, [2, 1, 3])
        topic.elect(PREFERRED)
        topic.wait_for(leader=2)
        topic.write("b")
        if cluster[2].kind == "yeoul":  # Apache Kafka has no such rule
            expect(send_batch(connection, topic, 7, 1), "NOT_LEADER_OR_FOLLOWER")
        for sequence in (0, 1):
            expect(send_batch(connection, topic, 7, sequence))
    topic.check_values("ab01")


def first_leader(cluster):
    """the second batch of a new producer does not overtake the first, which came before its topic"""
    topic = Topic(cluster, "original", [2, 3])
    topic.write("a")
    early = copy(topic)
    early.name = "early"
    with closing(cluster[2].connect()) as connection:
        expect(send_batch(connection, early, 7, 0), "UNKNOWN_TOPIC_OR_PARTITION")
        Topic(cluster, early.name, [2, 3]).write("a")
        if cluster[2].kind == "yeoul":
            expect(send_batch(connection, early, 7, 1), "NOT_LEADER_OR_FOLLOWER")
        for sequence in (0, 1):
            expect(send_batch(connection, early, 7, sequence))
    early.check_values("a01")


def forgotten_producer(cluster):
    """an unknown producer continues in the middle of its sequence only with a retry, because its first batch can be at another broker"""
    topic = with_new_leader(cluster, "forgotten")
    with closing(cluster[2].connect()) as connection:
        for error in ["NOT_LEADER_OR_FOLLOWER", "NONE"] if cluster[2].kind == "yeoul" else ["NONE"]:
            for sequence in (5, 6):
                expect(send_batch(connection, topic, 7, sequence), error)
        expect(send_batch(connection, topic, 8, 0))
    topic.check_values("a560")


def unordered_connections(cluster):
    """an unknown producer keeps its order, although its batches arrive unordered on several connections"""
    topic = with_new_leader(cluster, "unordered")
    if cluster[2].kind == "yeoul":
        for sequence in (2, 1, 2):
            with closing(cluster[2].connect()) as connection:
                expect(send_batch(connection, topic, 7, sequence), "NOT_LEADER_OR_FOLLOWER")
    for sequence in range(3):
        expect(topic.produce(cluster[2], str(sequence), producer=(7, 0, sequence)))
    topic.check_values("a012")


def first_batch_of_transaction(cluster):
    """an unknown producer keeps its order in a transaction of version 1, whose first batch went to another broker"""
    topic = with_new_leader(cluster, "begun")
    producer = RawProducer(topic)
    fields = producer.identity | {"topics": [{"name": topic.name, "partitions": [0]}]}
    coordinator = coordinator_of(cluster, topic.name, TRANSACTION_KEY)
    coordinator.ask("AddPartitionsToTxn", 3, {f"v3_and_below_{name}": value for name, value in fields.items()})
    with closing(cluster[2].connect()) as connection:
        for sequence in (1, 2) if cluster[2].kind == "yeoul" else ():
            response = connection.ask(*producer.produce_request(str(sequence), sequence, version=11))
            expect(response["responses"][0]["partition_responses"][0], "NOT_LEADER_OR_FOLLOWER")
    for sequence in range(3):
        expect(producer.produce(str(sequence), sequence, version=11))
    expect(producer.ask("EndTxn", 4, committed=True))
    check_committed(topic, *"a012")


def with_new_leader(cluster, name):
    """A topic with the record "a", whose leader has changed to broker 2."""
    topic = Topic(cluster, name, [3, 2])
    move(topic, [2, 3])
    topic.elect(PREFERRED)
    topic.wait_for(leader=2)
    topic.write("a")
    return topic


def send_batch(connection, topic, producer_id, sequence):
    """The value of the record is its sequence number."""
    return connection.ask(*topic.produce_request(str(sequence), producer=(producer_id, 0, sequence)))["responses"][0][
        "partition_responses"
    ][0]


SCENARIOS = [
    shrink_and_grow,
    too_few_replicas,
    timeouts,
    overtaken_retry,
    gap_after_outage,
    forgotten_producer,
    unordered_connections,
    first_leader,
    first_batch_of_transaction,
    first_batch,
]
