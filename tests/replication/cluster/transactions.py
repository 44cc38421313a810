"""Transactions meet each kind of crash, and the histories in which Jepsen and Kafka's developers found bugs.

In each scenario, the topic, the group and the transactional id have the same name.
"""

import functools
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from copy import copy

from tests.compatibility.clients.with_java import Client as JavaClient
from tests.harness.batch import TRANSACTIONAL
from tests.harness.checks import check, same, wait_until
from tests.harness.clusters import SECONDS_MAX, error_of
from tests.harness.isolation import check_none_hangs, read_committed
from tests.replication.cluster.failover import COORDINATOR_MOVES, TRANSACTION_KEY, coordinator_of
from tests.replication.cluster.reassignments import move
from tests.replication.cluster.topics import Topic, expect, retried

KAFKA = "apache-kafka"
PROPERTIES = {"transaction.abort.timed.out.transaction.cleanup.interval.ms": 500}
BUSY = COORDINATOR_MOVES | {"CONCURRENT_TRANSACTIONS"}
RACES = 25


@functools.cache
def java_client(cluster):
    """The scenarios of a cluster share a JVM, which ends with the suite."""
    return JavaClient(cluster.bootstrap, None)


def java_producer(cluster, name):
    return closing(java_client(cluster).transactional(name))


def write(producer, text, *topics):
    producer.begin()
    for topic in topics:
        producer.send(topic.name, 0, text)


def ask_coordinator(cluster, name, api, version, fields, result_of=lambda response: response):
    return retried(
        cluster, lambda: result_of(coordinator_of(cluster, name, TRANSACTION_KEY).ask(api, version, fields)), BUSY
    )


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


def check_committed(topic, *expected):
    """Each fetch returns a single batch, so it can start inside an aborted transaction. Small fetches hid records in Bufstream."""

    def is_complete():
        messages = read_committed(topic.leader().bootstrap, topic.name, settings={"max.partition.fetch.bytes": 1})
        found = tuple(message.value().decode() for message in messages)
        check(found == expected[: len(found)], f"{topic.name} contains {found}, expected {expected}")
        return found == expected

    topic.cluster.until(is_complete, f"a consumer of {topic.name} reads {expected}")


def stable_offset(topic, retriable=COORDINATOR_MOVES):
    def request():
        fields = {
            "group_id": topic.name,
            "topics": [{"name": topic.name, "partition_indexes": [0]}],
            "require_stable": True,
        }
        response = coordinator_of(topic.cluster, topic.name).ask("OffsetFetch", 7, fields)
        return response if response["error_code"] else response["topics"][0]["partitions"][0]

    return retried(topic.cluster, request, retriable)


def check_offset(topic, expected):
    found = expect(stable_offset(topic, COORDINATOR_MOVES | {"UNSTABLE_OFFSET_COMMIT"}))["committed_offset"]
    check(found == expected, f"the group {topic.name} has the offset {found}, expected {expected}")


class RawProducer:
    """A producer of transaction version 2. A copy of it sends delayed requests."""

    def __init__(self, topic, timeout_ms=600_000):
        self.topic, self.identity = topic, {"transactional_id": topic.name}
        self.adopt(self.ask("InitProducerId", 5, transaction_timeout_ms=timeout_ms))

    def ask(self, api, version, **fields):
        return ask_coordinator(self.topic.cluster, self.topic.name, api, version, self.identity | fields)

    def adopt(self, response):
        self.identity = self.identity | {key: expect(response)[key] for key in ("producer_id", "producer_epoch")}

    def produce_request(self, text, sequence=0, version=12):
        producer = self.identity["producer_id"], self.identity["producer_epoch"], sequence
        api, _, fields = self.topic.produce_request(text, producer=producer, attributes=TRANSACTIONAL)
        return api, version, fields | {"transactional_id": self.topic.name}

    def produce(self, text, sequence=0, version=12):
        def request(node):
            return node.ask(*self.produce_request(text, sequence, version))["responses"][0]["partition_responses"][0]

        return retried(self.topic.cluster, lambda: self.topic.at_leader(request), BUSY | {"NOT_ENOUGH_REPLICAS"})

    def end(self, committed):
        self.adopt(self.ask("EndTxn", 5, committed=committed))


def coordinator_before_commit(cluster):
    """a Java producer commits after kill -9 of its coordinator"""
    topic = Topic(cluster, "ongoing", [1, 2, 3])
    with java_producer(cluster, topic.name) as producer:
        write(producer, "a", topic)
        coordinator_of(cluster, topic.name, TRANSACTION_KEY).kill()
        wait_for_state(cluster, topic.name, "Ongoing")
        check_committed(topic)
        producer.commit()
    check_committed(topic, "a")


def coordinator_between_markers(cluster):
    """a new coordinator repeats a marker, and waits with another marker for a partition (KAFKA-19999)"""
    coordinator = coordinator_of(cluster, "prepared", TRANSACTION_KEY)
    online, offline = [node for node in cluster.brokers if node is not coordinator]
    # Apache Kafka omits the marker of a partition without a leader. It waits only for a partition with too few replicas.
    replicas = [online.id, offline.id] if any(node.kind == KAFKA for node in cluster.brokers) else [offline.id]
    marked, unmarked = Topic(cluster, "prepared", [online.id]), Topic(cluster, "unmarked", replicas)
    with java_producer(cluster, marked.name) as producer:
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


def reelected_leader(cluster):
    """transactions end on the next leader, and do not block the first leader when it returns"""
    topic = Topic(cluster, "reelected", [1, 2, 3])
    with java_producer(cluster, topic.name) as producer, java_producer(cluster, "aborting") as aborting:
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


def group_coordinator(cluster):
    """offsets stay pending after kill -9 of the group coordinator, until the abort or the commit"""
    topic = Topic(cluster, "pending", [1, 2, 3])
    topic.write("input")
    with java_producer(cluster, topic.name) as producer:
        for end, offset in [(producer.abort, -1), (producer.commit, 1)]:
            cluster.start().wait_until_in_sync()
            producer.begin()
            producer.consume(topic.name)
            coordinator_of(cluster, topic.name).kill()
            expect(stable_offset(topic), "UNSTABLE_OFFSET_COMMIT")
            end()
            check_offset(topic, offset)


def replaced_producer(cluster):
    """the successor of a producer aborts its transaction, although one of its topics is deleted"""
    topic, deleted = Topic(cluster, "replaced", [2, 3, 1]), Topic(cluster, "deleted", [3, 1, 2])
    with java_producer(cluster, topic.name) as producer:
        write(producer, "aborted", topic, deleted)
    deleted.delete()
    with java_producer(cluster, topic.name) as producer:
        write(producer, "a", topic)
        producer.commit()
    check_committed(topic, "a")


def timeout(cluster):
    """a new coordinator aborts the transaction of a silent producer, whose next batch gets an abortable error (KAFKA-19690)"""
    topic = Topic(cluster, "silent", [3, 1, 2])
    producer = RawProducer(topic, timeout_ms=5_000)
    expect(producer.produce("aborted"))
    topic.write("a")
    coordinator_of(cluster, topic.name, TRANSACTION_KEY).kill()
    check_committed(topic, "a")
    expect(producer.produce("late", 1), "INVALID_PRODUCER_EPOCH")


def retries(cluster):
    """a new leader answers repeated batches with their offsets, and a new coordinator accepts a repeated commit"""
    topic = Topic(cluster, "retried", [2, 3, 1])
    producer = RawProducer(topic)
    for fault in (cluster[2].kill, lambda: cluster.start().wait_until_in_sync()):
        offsets = [expect(producer.produce(text, sequence))["base_offset"] for sequence, text in enumerate("abc")]
        check(offsets == [0, 1, 2], f"the batches have the offsets {offsets}")
        fault()
    copy(producer).end(committed=True)
    coordinator_of(cluster, topic.name, TRANSACTION_KEY).kill()
    producer.end(committed=True)
    expect(producer.produce("d"))
    producer.end(committed=True)
    check_committed(topic, *"abcd")


def delayed_requests(cluster):
    """a delayed batch and a delayed abort do not affect the next transaction (KAFKA-17754)"""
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


def unverified_batch(cluster):
    """a batch of the older protocol cannot open a transaction that its coordinator does not know (KIP-890)"""
    topic = Topic(cluster, "unverified", [2, 3, 1])
    expect(RawProducer(topic).produce("hanging", version=10), "INVALID_TXN_STATE")
    topic.write("a")
    check_committed(topic, "a")


def racing_aborts(cluster):
    """no transaction stays open if its abort races with its first batch"""
    for count in range(RACES):
        for version in (4, 5):
            for is_added in (False, True):
                race_with_abort(cluster, f"race-{count}-{version}-{is_added}", version, is_added)
    check_none_hangs(cluster)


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
        same(added["results_by_topic_v3_and_below"][0]["results_by_partition"][0]["partition_error_code"], 0)

    def is_aborted():
        return error_of(coordinator.ask("EndTxn", version, producer.identity | {"committed": False})) == "NONE"

    with ThreadPoolExecutor() as pool:
        sending = pool.submit(leader.ask, *producer.produce_request("aborted"))
        wait_until(is_aborted, SECONDS_MAX, f"the coordinator aborts {name}", pause=0)
        sending.result()


def moved_partition(cluster):
    """aborted and open transactions move with their partition, and a follower hides them like the leader"""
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


def none_hangs(cluster):
    """no coordinator and no replica has an open transaction at the end"""
    check_none_hangs(cluster)


def handover(cluster):
    """open and prepared transactions move in a log directory from Apache Kafka to Yeoul, and back"""
    for name in ("__consumer_offsets", "__transaction_state"):
        cluster.create_topic(name, [[1]] * 5, {"cleanup.policy": "compact"})
    for kind in ("yeoul", KAFKA):
        hand_over_to(cluster, kind)
    check_none_hangs(cluster)


def hand_over_to(cluster, kind):
    """The producers keep running. Node 3 is down, so that a committed transaction lacks its marker."""
    topic, unmarked = Topic(cluster, f"open-for-{kind}", [1]), Topic(cluster, f"prepared-for-{kind}", [2, 3])
    topic.write("input")
    with java_producer(cluster, topic.name) as ongoing, java_producer(cluster, unmarked.name) as prepared:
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


SCENARIOS = [
    coordinator_before_commit,
    coordinator_between_markers,
    reelected_leader,
    group_coordinator,
    replaced_producer,
    timeout,
    retries,
    delayed_requests,
    unverified_batch,
    moved_partition,
    none_hangs,
]
