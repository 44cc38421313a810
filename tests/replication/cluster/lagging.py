"""Followers that stop fetching. Broker sessions do not expire in this cluster, so only leaders can shrink an ISR."""

from contextlib import closing
from copy import copy

from tests.harness.coordinators import TRANSACTION_KEY, coordinator_of
from tests.harness.reassignments import move
from tests.harness.topics import EARLIEST, LATEST, PREFERRED, Topic, expect, retried
from tests.harness.transactions import RawProducer, check_committed
from tests.replication.cluster.layouts import SEPARATE, Layout, runs_on

PROPERTIES = {"broker.session.timeout.ms": 600_000, "replica.lag.time.max.ms": 4_000}

pytestmark = runs_on(*Layout("lagging", SEPARATE, PROPERTIES).with_kafka())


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
    response = connection.ask(*topic.produce_request(str(sequence), producer=(producer_id, 0, sequence)))
    return response["responses"][0]["partition_responses"][0]


def test_a_paused_follower_leaves_the_isr_and_joins_it_again(cluster):
    topic = Topic(cluster, "lagging", [1, 2, 3])
    topic.write("a")

    cluster[3].pause()
    topic.write("b")
    topic.wait_for(leader=1, isr={1, 2}, elr=set())
    assert 3 in cluster[1].broker_ids(), "the controller fenced the paused broker before its session expired"
    topic.check_values("ab")

    cluster[3].resume()
    topic.wait_for(leader=1, isr={1, 2, 3})


def test_below_min_insync_replicas_acks_all_fails_and_consumers_see_no_new_record(cluster):
    """Below min.insync.replicas, acks=all fails after and before the append, and consumers see no new record."""
    topic = Topic(cluster, "strict", [1, 2, 3], {"min.insync.replicas": 3})
    topic.write("a")

    cluster[3].pause()
    if cluster[1].kind == "yeoul":
        expect(topic.produce(cluster[1], "b"), "NOT_ENOUGH_REPLICAS_AFTER_APPEND")
    else:  # Apache Kafka keeps waiting for the high watermark, which cannot advance.
        expect(topic.produce(cluster[1], "b", timeout_ms=10_000), "REQUEST_TIMED_OUT")
    topic.wait_for(isr={1, 2}, elr={3})
    expect(topic.produce(cluster[1], "rejected"), "NOT_ENOUGH_REPLICAS")
    assert topic.write("c", acks=1) == [2], "the leader appended a rejected record"
    assert topic.offset(LATEST) == 1, "the high watermark advanced below min.insync.replicas"
    topic.check_values("a")

    cluster[3].resume()
    topic.wait_for(isr={1, 2, 3}, elr=set())
    expect(retried(cluster, lambda: topic.produce(cluster[1], "d"), {"NOT_ENOUGH_REPLICAS"}))
    topic.check_values("abcd")


def test_produce_and_delete_records_time_out_while_they_wait_for_a_paused_follower(cluster):
    topic = Topic(cluster, "waiting", [1, 2, 3])
    topic.write(*"abc")

    cluster[3].pause()
    expect(topic.produce(cluster[1], "d", timeout_ms=200), "REQUEST_TIMED_OUT")
    expect(topic.delete_records(2, timeout_ms=200), "REQUEST_TIMED_OUT")

    cluster[3].resume()
    assert expect(topic.delete_records(2))["low_watermark"] == 2
    assert topic.offset(EARLIEST) == 2, "the log does not start at offset 2"
    topic.check_values("cd", start=2)


def test_the_leader_recognizes_the_retry_of_a_batch_that_five_newer_batches_have_overtaken(cluster):
    """The leader recognizes the retry of a batch that timed out, although five newer batches succeeded."""
    topic = Topic(cluster, "overtaken", [1, 2, 3])
    topic.write("a")

    cluster[3].pause()
    expect(topic.produce(cluster[1], "b", producer=(7, 0, 0), timeout_ms=200), "REQUEST_TIMED_OUT")
    cluster[3].resume()
    for sequence, value in enumerate("cdefg", 1):
        topic.write(value, producer=(7, 0, sequence))
    retry = topic.produce(cluster[1], "b", producer=(7, 0, 0))
    if cluster[1].kind == "yeoul":
        assert expect(retry)["base_offset"] == 1, f"the retry returned {retry}"

    topic.check_values("abcdefg")


def test_a_batch_behind_a_rejected_batch_gets_a_retriable_error(cluster):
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


def test_an_unknown_producer_continues_in_the_middle_of_its_sequence_only_with_a_retry(cluster):
    """An unknown producer continues in the middle of its sequence only with a retry, because its first batch can be at another broker."""
    topic = with_new_leader(cluster, "forgotten")

    with closing(cluster[2].connect()) as connection:
        for error in ["NOT_LEADER_OR_FOLLOWER", "NONE"] if cluster[2].kind == "yeoul" else ["NONE"]:
            for sequence in (5, 6):
                expect(send_batch(connection, topic, 7, sequence), error)
        expect(send_batch(connection, topic, 8, 0))

    topic.check_values("a560")


def test_an_unknown_producer_keeps_its_order_on_several_connections(cluster):
    """An unknown producer keeps its order, although its batches arrive unordered on several connections."""
    topic = with_new_leader(cluster, "unordered")
    if cluster[2].kind == "yeoul":
        for sequence in (2, 1, 2):
            with closing(cluster[2].connect()) as connection:
                expect(send_batch(connection, topic, 7, sequence), "NOT_LEADER_OR_FOLLOWER")
    for sequence in range(3):
        expect(topic.produce(cluster[2], str(sequence), producer=(7, 0, sequence)))
    topic.check_values("a012")


def test_a_second_batch_does_not_overtake_the_first_which_came_before_its_topic(cluster):
    """The second batch of a new producer does not overtake the first, which came before its topic."""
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


def test_an_unknown_producer_keeps_its_order_in_a_transaction_of_version_1(cluster):
    """An unknown producer keeps its order in a transaction of version 1, whose first batch went to another broker."""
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


def test_a_second_batch_does_not_overtake_the_first_which_came_before_the_election(cluster):
    """The second batch of a new producer does not overtake the first, which a broker has rejected before it became the leader."""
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
