"""Delivery to share groups on one broker: Java's and librdkafka's share consumers, and raw requests for failures and limits."""

import re
import subprocess
import tempfile
import time
import urllib.request
from pathlib import Path

import pytest
from confluent_kafka import AcknowledgeType, Producer, ShareConsumer

from tests.harness.broker import Broker, java
from tests.harness.checks import wait_until
from tests.harness.dead_letters import REJECT
from tests.harness.ports import reserve_port
from tests.harness.share_sessions import ACCEPT, BACKOFF, PROPERTIES, RELEASE, Member, Queue
from tests.harness.wire import Closed

JAVA_SCENARIOS = {
    "implicit": "three of Java's consumers receive each record once",
    "explicit": "Java's consumer accepts, releases and rejects, and its close releases the rest",
    "record-limit": "record_limit splits a batch",
    "renew": "a renewed lock outlasts a lock that expires",
    "transactions": "read_committed skips aborted records",
}


@pytest.fixture(scope="module")
def http_address():
    return f"127.0.0.1:{reserve_port()}"


@pytest.fixture(scope="module")
def shared_broker(http_address):
    # Apache Kafka ignores this setting.
    properties = PROPERTIES | {"yeoul.http.listener": http_address}
    with (
        tempfile.TemporaryDirectory(prefix="yeoul-share-delivery-") as home,
        Broker(home, properties=properties) as broker,
    ):
        yield broker


@pytest.fixture
def broker(shared_broker):
    """The shared broker, which starts again if a test has stopped it."""
    return shared_broker if shared_broker.process else shared_broker.start()


@pytest.fixture(scope="module")
def java_output(shared_broker):
    """One JVM runs all scenarios at the same time. It prints a line for each, with its name and its outcome."""
    if not shared_broker.process:
        shared_broker.start()
    command = java([str(Path(__file__).with_name("ShareConsumers.java")), shared_broker.bootstrap], log_level="ERROR")
    return subprocess.run(command, capture_output=True, text=True, timeout=180)


@pytest.mark.parametrize("scenario", JAVA_SCENARIOS, ids=JAVA_SCENARIOS.values())
def test_java(java_output, scenario):
    outcomes = dict(line.partition(" ")[::2] for line in java_output.stdout.splitlines())

    assert outcomes.get(scenario) == "ok", java_output.stderr[-2000:]


def test_librdkafkas_consumer_receives_a_released_record_up_to_the_delivery_limit(broker):
    queue = Queue(broker, "librdkafka").retry_like_kafka()
    queue.configure("share.auto.offset.reset", "earliest")
    queue.produce([b"accept", b"release", b"reject"])
    kinds = {b"accept": AcknowledgeType.ACCEPT, b"release": AcknowledgeType.RELEASE, b"reject": AcknowledgeType.REJECT}
    received = []

    with ShareConsumer(queue.settings | {"group.id": queue.name, "share.acknowledgement.mode": "explicit"}) as consumer:
        consumer.subscribe([queue.name])

        def has_received(count):
            for message in consumer.poll(0.1):
                received.append((message.value(), message.delivery_count()))
                consumer.acknowledge(message, kinds[message.value()])
            return len(received) >= count

        wait_until(lambda: has_received(7), 40, "the released record reaches the delivery limit")
        queue.produce([b"accept"])
        wait_until(lambda: has_received(8), 20, "the next record arrives")

    assert received == [
        (b"accept", 1),
        (b"release", 1),
        (b"reject", 1),
        *[(b"release", count) for count in range(2, 6)],
        (b"accept", 1),
    ]


@pytest.mark.yeoul_only
@pytest.mark.parametrize("backoff", ["", "60000"], ids=["at-once", "with-back-off"])
def test_a_late_marker_reaches_no_member_and_leaves_no_lag(broker, backoff):
    def position():
        fields = {"group_id": queue.name, "topics": [{"topic_id": queue.id, "partitions": [{"partition": 0}]}]}
        state = queue.ask("ReadShareGroupStateSummary", 1, fields)["results"][0]["partitions"][0]
        return state["start_offset"] + state["delivery_complete_count"]

    queue = Queue(broker, f"marked{backoff}").initialize()
    queue.configure(BACKOFF, backoff)
    queue.configure("share.isolation.level", "read_uncommitted")
    producer = Producer(queue.settings | {"transactional.id": queue.name})
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce(queue.name, b"job")
    assert producer.flush(60) == 0
    member = Member(queue, "a")
    assert member.fetch() == [(0, 0, 1)]
    member.fetch((0, 0, ACCEPT), records=0)

    producer.commit_transaction(60)

    def has_passed_marker():
        assert member.fetch(wait_ms=100) == []
        return position() == 2

    wait_until(has_passed_marker, 20, "the group has completed both offsets")


def test_an_acknowledgement_wakes_a_fetch_that_waits_for_locks(broker):
    queue = Queue(broker, "locks").initialize()
    queue.configure("share.partition.max.record.locks", "100")
    queue.produce([b"x"] * 120)
    first, second = Member(queue, "first"), Member(queue, "second")
    assert first.fetch(records=500) == [(0, 99, 1)]

    second.send()
    first.fetch((0, 99, ACCEPT), records=0)

    assert second.receive()[0]["acquired_records"] == [{"first_offset": 100, "last_offset": 119, "delivery_count": 1}]


@pytest.mark.yeoul_only
def test_a_closed_connection_and_a_new_record_wake_a_fetch(broker):
    """The connection times out before the fetch does."""
    queue = Queue(broker, "wakeups").initialize().retry_like_kafka()
    queue.produce([b"x"])
    first, second = Member(queue, "first"), Member(queue, "second")
    first.fetch()

    for change, offset, count in ((first.connection.close, 0, 2), (lambda: queue.produce([b"x"]), 1, 1)):
        second.send(wait_ms=600_000)
        change()
        assert second.receive()[0]["acquired_records"] == [
            {"first_offset": offset, "last_offset": offset, "delivery_count": count}
        ]


def test_small_fetches_take_turns_with_the_partitions(broker):
    queue = Queue(broker, "fair", 3).initialize()
    for number in queue.partitions:
        queue.produce([b"x"] * 60, number)

    member, served = Member(queue, "member"), set()
    for _ in range(6):
        member.fetch(records=10)
        served |= {one["partition_index"] for one in member.partitions if one["acquired_records"]}

    assert served == {0, 1, 2}


@pytest.mark.yeoul_only
def test_the_deletion_of_a_topic_ends_a_waiting_fetch(broker):
    queue = Queue(broker, "deleted").initialize()
    queue.produce([b"x"])
    member = Member(queue, "member")
    member.fetch()

    member.send()
    queue.ask("DeleteTopics", 6, {"topics": [{"name": queue.name}], "timeout_ms": 10_000})

    assert member.receive()[0]["error_code"] in (3, 6, 100), f"the partition has no error: {member.response}"


@pytest.mark.yeoul_only
def test_a_new_member_sees_a_reset_although_an_old_session_exists(broker):
    queue = Queue(broker, "reset").initialize()
    queue.produce([b"x"] * 10)
    former = Member(queue, "former")
    former.fetch()
    former.fetch((0, 9, ACCEPT), records=0)

    queue.initialize(5, state_epoch=2)

    assert Member(queue, "new").fetch() == [(5, 9, 1)]


@pytest.mark.yeoul_only
@pytest.mark.parametrize("start_offset", [0, 25])
def test_a_new_member_sees_a_reset_that_keeps_the_state_epoch(broker, start_offset):
    """A group that is deleted and created again repeats its state epochs."""
    queue = Queue(broker, f"same-epoch-{start_offset}").initialize()
    queue.produce([b"x"] * 30)
    former = Member(queue, "former")
    former.fetch(records=10)
    former.fetch((0, 9, ACCEPT), records=0)

    queue.initialize(start_offset)

    assert Member(queue, "new").fetch() == [(start_offset, 29, 1)]


@pytest.mark.yeoul_only
def test_records_wait_for_a_group_that_has_only_fetched_from_an_idle_partition(broker):
    queue = Queue(broker, "idle").initialize(-1)
    queue.configure("share.auto.offset.reset", "latest")
    queue.produce([b"old"] * 3)
    former = Member(queue, "former")
    assert former.fetch(wait_ms=0) == []

    fields = {"group_id": queue.name, "topics": [{"topic_id": queue.id, "partitions": [{"partition": 0}]}]}
    wait_until(
        lambda: queue.ask("ReadShareGroupStateSummary", 0, fields)["results"][0]["partitions"][0]["start_offset"] == 3,
        20,
        "the start offset is stored",
    )

    former.connection.close()
    queue.produce([b"job"] * 10)

    assert Member(queue, "new").fetch() == [(3, 12, 1)]


@pytest.mark.nightly
@pytest.mark.yeoul_only
def test_the_limit_for_the_entries_of_a_request_includes_forgotten_partitions(broker):
    queue = Queue(broker, "forgotten")
    forgotten = [{"topic_id": queue.id, "partitions": [0] * 1_100_000}]

    with pytest.raises(Closed):
        queue.ask("ShareFetch", 2, {"group_id": queue.name, "member_id": "member", "forgotten_topics_data": forgotten})


@pytest.mark.nightly
@pytest.mark.yeoul_only
def test_a_small_response_does_not_keep_large_reads_in_memory(broker):
    """Only the small records between large ones are available. After the restart, each of them needs a large read from a file."""
    queue, offsets = Queue(broker, "sparse").initialize(), range(0, 300, 2)
    queue.produce([b"x", b"x" * 900_000] * len(offsets), batch_records=1)
    accepted = [
        {"first_offset": small + 1, "last_offset": small + 1, "delivery_state": 2, "delivery_count": 1}
        for small in offsets
    ]
    state = {"partition": 0, "state_epoch": 1, "state_batches": accepted}
    queue.ask(
        "WriteShareGroupState", 1, {"group_id": queue.name, "topics": [{"topic_id": queue.id, "partitions": [state]}]}
    )
    broker.stop()
    broker.start()

    def peak_kb():
        return int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{broker.pid()}/status").read_text())[1])

    before = peak_kb()
    assert Member(queue, "member").fetch(records=500) == [(offset, offset, 1) for offset in offsets]
    assert peak_kb() - before < 40_000, f"the fetch has used {peak_kb() - before} kB"


@pytest.mark.yeoul_only
def test_a_throttled_response_keeps_its_records(broker):
    queue = Queue(broker, "quota").initialize()
    queue.produce([b"x" * 20_000])
    entity = {"entity_type": "client-id", "entity_name": "limited"}
    operation = {"key": "consumer_byte_rate", "value": 1_000.0}
    queue.ask("AlterClientQuotas", 1, {"entries": [{"entity": [entity], "ops": [operation]}]})

    member = Member(queue, "limited")
    assert member.fetch() == [(0, 0, 1)]
    assert member.response["throttle_time_ms"] > 0, "the response has no throttle time"


@pytest.mark.yeoul_only
def test_the_metrics_show_locks_and_acknowledgements(broker, http_address):
    rejecting = Member(Queue(broker, "rejected").initialize(), "member")
    rejecting.queue.produce([b"x"])
    rejecting.fetch()
    rejecting.fetch((0, 0, REJECT), records=0)

    queue = Queue(broker, "metrics")
    queue.produce([b"x"] * 10)
    queue.name = 'a "quoted" group'
    member = Member(queue.initialize(), "member")
    member.fetch()

    with urllib.request.urlopen(f"http://{http_address}/metrics", timeout=20) as response:
        lines = response.read().decode().splitlines()

    values = {
        name: float(value)
        for name, _, value in (line.rpartition(" ") for line in lines if line.startswith("kafka_server_share"))
    }
    labels = r'{group="a \"quoted\" group",topic="metrics",partition="0"}'
    assert values.get(f"kafka_server_sharepartitionmetrics_inflightmessagecount{labels}") == 10
    assert values['kafka_server_sharegroupmetrics_recordacknowledgements_total{ackType="Reject"}'] >= 1, (
        f"no rejection is counted: {values}"
    )


def test_acknowledgements_and_delivery_counts_survive_kill_9(broker):
    """After the restart, the records are in files. They fill several reads."""
    queue = Queue(broker, "crash").initialize().retry_like_kafka()
    values = [b"%04d" % number * 1_000 for number in range(600)]
    queue.produce(values)
    before = Member(queue, "before")
    assert before.fetch(records=30) == [(0, 29, 1)]
    before.fetch((0, 9, ACCEPT), (12, 13, RELEASE), (15, 29, ACCEPT), records=0)

    broker.kill()
    broker.start()
    queue.ask("FindCoordinator", 6, {"key_type": 2, "coordinator_keys": ["g:AAAAAAAAAAAAAAAAAAAAAg:0"]})

    after, counts, deadline = Member(queue, "after"), {}, time.monotonic() + 60
    while 599 not in counts and time.monotonic() < deadline:
        after.send(records=70)
        for partition in after.receive():
            for one in partition["acquired_records"]:
                offsets = range(one["first_offset"], one["last_offset"] + 1)
                missing = [offset for offset in offsets if values[offset] not in partition["records"]]
                assert not missing, f"{one} is wrong"
                assert counts.keys().isdisjoint(offsets), f"{one} is repeated"
                counts |= dict.fromkeys(offsets, one["delivery_count"])
    assert counts == {10: 1, 11: 1, 12: 2, 13: 2, 14: 1} | dict.fromkeys(range(30, 600), 1)


def test_the_broker_stops_cleanly_with_open_sessions(broker):
    queue = Queue(broker, "stopped").initialize()
    queue.produce([b"x"])
    member = Member(queue, "member")
    member.fetch()

    broker.stop()
