"""Transactions meet each kind of crash, and the histories in which Jepsen and Kafka's developers found bugs.

In each scenario, the topic, the group and the transactional id have the same name.
"""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from copy import copy

from tests.harness.checks import wait_until
from tests.harness.clusters import BROKER, COMBINED, SECONDS_MAX, error_of
from tests.harness.coordinators import TRANSACTION_KEY, coordinator_of
from tests.harness.isolation import check_none_hangs
from tests.harness.reassignments import move
from tests.harness.topics import Topic, expect
from tests.harness.transactions import RawProducer, ask_coordinator, check_committed, check_offset, stable_offset
from tests.replication.cluster.layouts import KAFKA, SEPARATE, YEOUL, Layout, runs_on

PROPERTIES = {"transaction.abort.timed.out.transaction.cleanup.interval.ms": 500}
RACES = 25

# At the end, no coordinator and no replica has an open transaction.
TRANSACTIONS = Layout("transactions", SEPARATE, PROPERTIES, check_running=check_none_hangs).with_kafka()
RACING_ABORTS = Layout("racing aborts", SEPARATE, PROPERTIES, YEOUL, is_nightly=True)
HANDOVER = Layout("handover", [COMBINED, BROKER, BROKER], kinds=[KAFKA, YEOUL, YEOUL], is_nightly=True)


def java_producer(java_client, name):
    return closing(java_client.transactional(name))


def write(producer, text, *topics):
    producer.begin()
    for topic in topics:
        producer.send(topic.name, 0, text)


def wait_for_state(cluster, name, state):
    def described():
        return ask_coordinator(
            cluster,
            name,
            "DescribeTransactions",
            0,
            {"transactional_ids": [name]},
            lambda found: found["transaction_states"][0],
        )

    cluster.until(lambda: described()["transaction_state"] == state, f"the transaction {name} is in the state {state}")


def race_with_abort(cluster, name, version, is_added):
    """The leader is not the coordinator, so the marker can overtake the verification. Each race needs its own producer, because
    a later marker would end a hanging transaction."""
    coordinator = coordinator_of(cluster, name, TRANSACTION_KEY)
    topic = Topic(cluster, name, [coordinator.id % len(cluster.brokers) + 1], {"min.insync.replicas": 1})
    topic.write("a")
    producer, leader = RawProducer(topic, timeout_ms=5_000), topic.leader()
    if is_added:
        fields = producer.identity | {"topics": [{"name": name, "partitions": [0]}]}
        added = coordinator.ask(
            "AddPartitionsToTxn", 3, {f"v3_and_below_{key}": value for key, value in fields.items()}
        )
        assert added["results_by_topic_v3_and_below"][0]["results_by_partition"][0]["partition_error_code"] == 0

    def is_aborted():
        return error_of(coordinator.ask("EndTxn", version, producer.identity | {"committed": False})) == "NONE"

    with ThreadPoolExecutor() as pool:
        sending = pool.submit(leader.ask, *producer.produce_request("aborted"))
        wait_until(is_aborted, SECONDS_MAX, f"the coordinator aborts {name}", pause=0)
        sending.result()


def hand_over_to(cluster, java_client, kind):
    """The producers keep running. Node 3 is down, so that a committed transaction lacks its marker."""
    topic, unmarked = Topic(cluster, f"open-for-{kind}", [1]), Topic(cluster, f"prepared-for-{kind}", [2, 3])
    topic.write("input")
    with java_producer(java_client, topic.name) as ongoing, java_producer(java_client, unmarked.name) as prepared:
        write(ongoing, "a", topic)
        ongoing.consume(topic.name)
        write(prepared, "aborted", topic, unmarked)
        prepared.abort()
        write(prepared, "b", topic, unmarked)
        cluster[3].stop()
        unmarked.wait_for(isr={2})
        prepared.commit()
        wait_for_state(cluster, unmarked.name, "PrepareCommit")
        cluster[1].stop()
        cluster[1].kind = kind
        cluster.start(1)
        wait_for_state(cluster, unmarked.name, "PrepareCommit")
        cluster.start()
        check_committed(unmarked, "b")
        check_committed(topic, "input")
        expect(stable_offset(topic), "UNSTABLE_OFFSET_COMMIT")
        ongoing.send(topic.name, 0, "c")
        ongoing.commit()
        write(prepared, "d", topic)
        prepared.commit()
    check_committed(topic, "input", *"abcd")
    check_offset(topic, 1)


@runs_on(*TRANSACTIONS)
def test_a_java_producer_commits_after_kill_9_of_its_coordinator(cluster, java_client):
    topic = Topic(cluster, "ongoing", [1, 2, 3])

    with java_producer(java_client, topic.name) as producer:
        write(producer, "a", topic)
        coordinator_of(cluster, topic.name, TRANSACTION_KEY).kill()
        wait_for_state(cluster, topic.name, "Ongoing")
        check_committed(topic)
        producer.commit()

    check_committed(topic, "a")


@runs_on(*TRANSACTIONS)
def test_a_new_coordinator_repeats_a_marker_and_waits_with_another_marker_for_a_partition(cluster, java_client):
    """A new coordinator repeats a marker, and waits with another marker for a partition (KAFKA-19999)."""
    coordinator = coordinator_of(cluster, "prepared", TRANSACTION_KEY)
    online, offline = [node for node in cluster.brokers if node is not coordinator]
    # Apache Kafka omits the marker of a partition without a leader. It waits only for a partition with too few replicas.
    replicas = [online.id, offline.id] if any(node.kind == KAFKA for node in cluster.brokers) else [offline.id]
    marked, unmarked = Topic(cluster, "prepared", [online.id]), Topic(cluster, "unmarked", replicas)

    with java_producer(java_client, marked.name) as producer:
        write(producer, "a", marked, unmarked)

        offline.stop()
        cluster.until(lambda: offline.id not in online.broker_ids(), f"node {offline.id} is fenced")
        producer.commit()
        check_committed(marked, "a")
        wait_for_state(cluster, marked.name, "PrepareCommit")

        coordinator.kill()
        cluster.start(offline.id)
        write(producer, "b", marked, unmarked)
        producer.commit()

    for topic in (marked, unmarked):
        check_committed(topic, "a", "b")


@runs_on(*TRANSACTIONS)
def test_transactions_end_on_the_next_leader_and_do_not_block_the_first_leader_when_it_returns(cluster, java_client):
    topic = Topic(cluster, "reelected", [1, 2, 3])

    with java_producer(java_client, topic.name) as producer, java_producer(java_client, "aborting") as aborting:
        write(aborting, "aborted", topic)
        write(producer, "a", topic)

        cluster[1].kill()
        producer.commit()
        wait_for_state(cluster, topic.name, "CompleteCommit")
        check_committed(topic)

        aborting.abort()
        write(producer, "b", topic)
        topic.restore_preferred_leader()
        check_committed(topic, "a")

        producer.send(topic.name, 0, "c")
        producer.commit()

    check_committed(topic, *"abc")


@runs_on(*TRANSACTIONS)
def test_offsets_stay_pending_after_kill_9_of_the_group_coordinator_until_the_abort_or_the_commit(cluster, java_client):
    topic = Topic(cluster, "pending", [1, 2, 3])
    topic.write("input")

    with java_producer(java_client, topic.name) as producer:
        for end, offset in [(producer.abort, -1), (producer.commit, 1)]:
            cluster.start().wait_until_in_sync()
            producer.begin()
            producer.consume(topic.name)
            coordinator_of(cluster, topic.name).kill()
            expect(stable_offset(topic), "UNSTABLE_OFFSET_COMMIT")
            end()
            check_offset(topic, offset)


@runs_on(*TRANSACTIONS)
def test_the_successor_of_a_producer_aborts_its_transaction_although_one_of_its_topics_is_deleted(cluster, java_client):
    topic, deleted = Topic(cluster, "replaced", [2, 3, 1]), Topic(cluster, "deleted", [3, 1, 2])
    with java_producer(java_client, topic.name) as producer:
        write(producer, "aborted", topic, deleted)
    deleted.delete()

    with java_producer(java_client, topic.name) as producer:
        write(producer, "a", topic)
        producer.commit()

    check_committed(topic, "a")


@runs_on(*TRANSACTIONS)
def test_a_new_coordinator_aborts_the_transaction_of_a_silent_producer(cluster):
    """A new coordinator aborts the transaction of a silent producer, whose next batch gets an abortable error (KAFKA-19690)."""
    topic = Topic(cluster, "silent", [3, 1, 2])
    producer = RawProducer(topic, timeout_ms=5_000)
    expect(producer.produce("aborted"))

    topic.write("a")
    coordinator_of(cluster, topic.name, TRANSACTION_KEY).kill()
    check_committed(topic, "a")
    expect(producer.produce("late", 1), "INVALID_PRODUCER_EPOCH")


@runs_on(*TRANSACTIONS)
def test_a_new_leader_accepts_repeated_batches_and_a_new_coordinator_a_repeated_commit(cluster):
    """A new leader answers repeated batches with their offsets, and a new coordinator accepts a repeated commit."""
    topic = Topic(cluster, "retried", [2, 3, 1])
    producer = RawProducer(topic)

    for fault in (cluster[2].kill, lambda: cluster.start().wait_until_in_sync()):
        offsets = [expect(producer.produce(text, sequence))["base_offset"] for sequence, text in enumerate("abc")]
        assert offsets == [0, 1, 2], f"the batches have the offsets {offsets}"
        fault()

    copy(producer).end(committed=True)
    coordinator_of(cluster, topic.name, TRANSACTION_KEY).kill()
    producer.end(committed=True)
    expect(producer.produce("d"))
    producer.end(committed=True)

    check_committed(topic, *"abcd")


@runs_on(*TRANSACTIONS)
def test_a_delayed_batch_and_a_delayed_abort_do_not_affect_the_next_transaction(cluster):
    """A delayed batch and a delayed abort do not affect the next transaction (KAFKA-17754)."""
    topic = Topic(cluster, "delayed", [1, 2, 3])
    producer = RawProducer(topic)
    delayed = copy(producer)
    expect(producer.produce("aborted"))

    producer.end(committed=False)
    expect(producer.produce("a"))
    expect(delayed.produce("late", 1), "INVALID_PRODUCER_EPOCH")
    expect(delayed.ask("EndTxn", 5, committed=False), "PRODUCER_FENCED")
    expect(producer.produce("b", 1))
    producer.end(committed=True)

    check_committed(topic, "a", "b")


@runs_on(*TRANSACTIONS)
def test_a_batch_of_the_older_protocol_cannot_open_a_transaction_without_its_coordinator(cluster):
    """A batch of the older protocol cannot open a transaction that its coordinator does not know (KIP-890)."""
    topic = Topic(cluster, "unverified", [2, 3, 1])
    expect(RawProducer(topic).produce("hanging", version=10), "INVALID_TXN_STATE")
    topic.write("a")
    check_committed(topic, "a")


@runs_on(*TRANSACTIONS)
def test_aborted_and_open_transactions_move_with_their_partition(cluster):
    """Aborted and open transactions move with their partition, and a follower hides them like the leader."""
    topic = Topic(cluster, "moved-transactions", [1])
    producer = RawProducer(topic)
    expect(producer.produce("aborted"))

    producer.end(False)
    expect(producer.produce("a"))
    move(topic, [2, 3])
    fields = {
        "isolation_level": 1,
        "topics": [{"topic": topic.name, "partitions": [{"partition": 0, "partition_max_bytes": 1000}]}],
    }

    def offsets_at(node):
        found = node.ask("Fetch", 12, fields)["responses"][0]["partitions"][0]
        return (
            [aborted["first_offset"] for aborted in found["aborted_transactions"] or ()],
            found["last_stable_offset"],
            found["high_watermark"],
        )

    cluster.until(
        lambda: offsets_at(cluster[2]) == offsets_at(cluster[3]) == ([0], 2, 3),
        "both replicas stop at the open transaction",
    )
    producer.end(True)
    cluster.until(
        lambda: offsets_at(cluster[2]) == offsets_at(cluster[3]) == ([0], 4, 4),
        "both replicas show the committed transaction",
    )
    check_committed(topic, "a")


@runs_on(RACING_ABORTS)
def test_no_transaction_stays_open_if_its_abort_races_with_its_first_batch(cluster):
    for count in range(RACES):
        for version in (4, 5):
            for is_added in (False, True):
                race_with_abort(cluster, f"race-{count}-{version}-{is_added}", version, is_added)
    check_none_hangs(cluster)


@runs_on(HANDOVER)
def test_open_and_prepared_transactions_move_in_a_log_directory_from_apache_kafka_to_yeoul_and_back(
    cluster, java_client
):
    for name in ("__consumer_offsets", "__transaction_state"):
        cluster.create_topic(name, [[1]] * 5, {"cleanup.policy": "compact"})
    for kind in ("yeoul", KAFKA):
        hand_over_to(cluster, java_client, kind)
    check_none_hangs(cluster)
