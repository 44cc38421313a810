"""Delivery to share groups on one broker: Java's and librdkafka's share consumers, and raw requests for failures and limits."""

import re
import subprocess
import tempfile
import time
import urllib.request
from pathlib import Path

from confluent_kafka import AcknowledgeType, Producer, ShareConsumer
from confluent_kafka.admin import AdminClient, NewTopic

from tests.harness.broker import Broker, default_kind, java
from tests.harness.checks import check, same, wait_until
from tests.harness.ports import reserve_port
from tests.harness.wire import Closed, Connection

PROPERTIES = {
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
    "share.coordinator.state.topic.num.partitions": "1",
    "group.share.min.record.lock.duration.ms": "1000",
    "group.share.min.heartbeat.interval.ms": "200",
    "group.share.heartbeat.interval.ms": "200",
    "group.share.assignment.interval.ms": "0",
}
ACCEPT, RELEASE = 1, 2
GROUP_RESOURCE = 32
JAVA_SCENARIOS = {
    "implicit": "three of Java's consumers receive each record once",
    "explicit": "Java's consumer accepts, releases and rejects, and its close releases the rest",
    "record-limit": "record_limit splits a batch",
    "renew": "a renewed lock outlasts a lock that expires",
    "transactions": "read_committed skips aborted records",
}


class Queue:
    """A topic and a group with the same name. The group starts at offset 0."""

    def __init__(self, broker, name, partitions=1):
        self.broker, self.name, self.partitions = broker, name, range(partitions)
        self.settings = {"bootstrap.servers": f"127.0.0.1:{broker.port}", "log_level": 2}
        admin = AdminClient(self.settings)
        admin.create_topics([NewTopic(name, partitions, 1)])[name].result()
        self.id = wait_until(self.described, 20, f"{name} exists")["topic_id"]

    def ask(self, api, version, fields):
        connection = Connection(self.broker.port, seconds=20)
        try:
            return connection.ask(api, version, fields)
        finally:
            connection.close()

    def described(self):
        topic = self.ask("Metadata", 12, {"topics": [{"name": self.name}], "allow_auto_topic_creation": False})[
            "topics"
        ][0]
        return None if topic["error_code"] else topic

    def initialize(self, start_offset=0, state_epoch=1):
        """Writes the state as the group coordinator does, for members without heartbeats."""
        self.ask("FindCoordinator", 6, {"key_type": 2, "coordinator_keys": ["g:AAAAAAAAAAAAAAAAAAAAAg:0"]})
        partitions = [
            {"partition": number, "state_epoch": state_epoch, "start_offset": start_offset}
            for number in self.partitions
        ]
        fields = {"group_id": self.name, "topics": [{"topic_id": self.id, "partitions": partitions}]}
        wait_until(
            lambda: (
                not any(
                    one["error_code"]
                    for one in self.ask("InitializeShareGroupState", 0, fields)["results"][0]["partitions"]
                )
            ),
            30,
            "the share state is initialized",
        )
        return self

    def configure(self, name, value):
        configs = [{"name": name, "config_operation": 0, "value": value}]
        self.ask(
            "IncrementalAlterConfigs",
            1,
            {"resources": [{"resource_type": GROUP_RESOURCE, "resource_name": self.name, "configs": configs}]},
        )

    def produce(self, values, partition=0, batch_records=10):
        producer = Producer(self.settings | {"batch.num.messages": batch_records, "linger.ms": 1_000})
        producer.list_topics(self.name, 20)
        for value in values:
            producer.produce(self.name, value, partition=partition)
        same(producer.flush(20), 0)


class Member:
    """A share session on its own connection."""

    def __init__(self, queue, name):
        self.queue, self.name, self.epoch = queue, name, 0
        self.connection = Connection(queue.broker.port, seconds=25)

    def send(self, acknowledged=(), records=100, wait_ms=20_000):
        """`acknowledged` contains (first offset, last offset, type) for partition 0."""
        batches = [
            {"first_offset": first, "last_offset": last, "acknowledge_types": [kind]}
            for first, last, kind in acknowledged
        ]
        partitions = [
            {"partition_index": number, "acknowledgement_batches": [] if number else batches}
            for number in self.queue.partitions
        ]
        self.connection.send(
            "ShareFetch",
            2,
            {
                "group_id": self.queue.name,
                "member_id": self.name,
                "share_session_epoch": self.epoch,
                "max_wait_ms": wait_ms,
                "min_bytes": 1,
                "max_records": records,
                "batch_size": 500,
                "topics": [{"topic_id": self.queue.id, "partitions": partitions}],
            },
            client_id=self.name,
        )
        self.epoch += 1

    def receive(self):
        self.response = self.connection.receive()
        same(self.response["error_code"], 0)
        return [partition for topic in self.response["responses"] for partition in topic["partitions"]]

    def fetch(self, *acknowledged, **limits):
        """Returns (first offset, last offset, delivery count) of the acquired records."""
        self.send(acknowledged, **limits)
        self.partitions = self.receive()
        same(
            [(one["error_code"], one["acknowledge_error_code"]) for one in self.partitions],
            [(0, 0)] * len(self.partitions),
        )
        return [
            (one["first_offset"], one["last_offset"], one["delivery_count"])
            for part in self.partitions
            for one in part["acquired_records"]
        ]


def run_java(broker):
    command = java(
        [str(Path(__file__).with_name("ShareConsumers.java")), f"127.0.0.1:{broker.port}"], log_level="ERROR"
    )
    done = subprocess.run(command, capture_output=True, text=True, timeout=180)
    return dict(line.partition(" ")[::2] for line in done.stdout.splitlines()), done.stderr[-2000:]


def librdkafka(broker):
    queue = Queue(broker, "librdkafka")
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
    same(
        received,
        [
            (b"accept", 1),
            (b"release", 1),
            (b"reject", 1),
            *[(b"release", count) for count in range(2, 6)],
            (b"accept", 1),
        ],
    )


def locks_wake_a_fetch(broker):
    queue = Queue(broker, "locks").initialize()
    queue.configure("share.partition.max.record.locks", "100")
    queue.produce([b"x"] * 120)
    first, second = Member(queue, "first"), Member(queue, "second")
    same(first.fetch(records=500), [(0, 99, 1)])
    second.send()
    first.fetch((0, 99, ACCEPT), records=0)
    same(second.receive()[0]["acquired_records"], [{"first_offset": 100, "last_offset": 119, "delivery_count": 1}])


def changes_wake_a_fetch(broker):
    """The connection times out before the fetch does."""
    queue = Queue(broker, "wakeups").initialize()
    queue.produce([b"x"])
    first, second = Member(queue, "first"), Member(queue, "second")
    first.fetch()
    for change, offset, count in ((first.connection.close, 0, 2), (lambda: queue.produce([b"x"]), 1, 1)):
        second.send(wait_ms=600_000)
        change()
        same(
            second.receive()[0]["acquired_records"],
            [{"first_offset": offset, "last_offset": offset, "delivery_count": count}],
        )


def no_partition_starves(broker):
    queue = Queue(broker, "fair", 3).initialize()
    for number in queue.partitions:
        queue.produce([b"x"] * 60, number)
    member, served = Member(queue, "member"), set()
    for _ in range(6):
        member.fetch(records=10)
        served |= {one["partition_index"] for one in member.partitions if one["acquired_records"]}
    same(served, {0, 1, 2})


def deletion_ends_a_fetch(broker):
    queue = Queue(broker, "deleted").initialize()
    queue.produce([b"x"])
    member = Member(queue, "member")
    member.fetch()
    member.send()
    queue.ask("DeleteTopics", 6, {"topics": [{"name": queue.name}], "timeout_ms": 10_000})
    check(member.receive()[0]["error_code"] in (3, 6, 100), f"the partition has no error: {member.response}")


def reset_with_a_lingering_session(broker):
    queue = Queue(broker, "reset").initialize()
    queue.produce([b"x"] * 10)
    former = Member(queue, "former")
    former.fetch()
    former.fetch((0, 9, ACCEPT), records=0)
    queue.initialize(5, state_epoch=2)
    same(Member(queue, "new").fetch(), [(5, 9, 1)])


def reset_with_the_same_epoch(broker):
    """A group that is deleted and created again repeats its state epochs."""
    for start_offset in (0, 25):
        queue = Queue(broker, f"same-epoch-{start_offset}").initialize()
        queue.produce([b"x"] * 30)
        former = Member(queue, "former")
        former.fetch(records=10)
        former.fetch((0, 9, ACCEPT), records=0)
        queue.initialize(start_offset)
        same(Member(queue, "new").fetch(), [(start_offset, 29, 1)])


def idle_start(broker):
    queue = Queue(broker, "idle").initialize(-1)
    queue.produce([b"old"] * 3)
    former = Member(queue, "former")
    same(former.fetch(wait_ms=0), [])
    fields = {"group_id": queue.name, "topics": [{"topic_id": queue.id, "partitions": [{"partition": 0}]}]}
    wait_until(
        lambda: queue.ask("ReadShareGroupStateSummary", 0, fields)["results"][0]["partitions"][0]["start_offset"] == 3,
        20,
        "the start offset is stored",
    )
    former.connection.close()
    queue.produce([b"job"] * 10)
    same(Member(queue, "new").fetch(), [(3, 12, 1)])


def many_forgotten_partitions(broker):
    queue = Queue(broker, "forgotten")
    forgotten = [{"topic_id": queue.id, "partitions": [0] * 1_100_000}]
    try:
        response = queue.ask(
            "ShareFetch", 2, {"group_id": queue.name, "member_id": "member", "forgotten_topics_data": forgotten}
        )
    except Closed:
        return
    check(False, f"the broker has handled the request: {response}")


def sparse_records(broker):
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
    same(Member(queue, "member").fetch(records=500), [(offset, offset, 1) for offset in offsets])
    check(peak_kb() - before < 40_000, f"the fetch has used {peak_kb() - before} kB")


def quota_keeps_the_records(broker):
    queue = Queue(broker, "quota").initialize()
    queue.produce([b"x" * 20_000])
    entity, operation = (
        {"entity_type": "client-id", "entity_name": "limited"},
        {"key": "consumer_byte_rate", "value": 1_000.0},
    )
    queue.ask("AlterClientQuotas", 1, {"entries": [{"entity": [entity], "ops": [operation]}]})
    member = Member(queue, "limited")
    same(member.fetch(), [(0, 0, 1)])
    check(member.response["throttle_time_ms"] > 0, "the response has no throttle time")


def metrics(broker, port):
    queue = Queue(broker, "metrics")
    queue.produce([b"x"] * 10)
    queue.name = 'a "quoted" group'
    member = Member(queue.initialize(), "member")
    member.fetch()
    lines = urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics", timeout=20).read().decode().splitlines()
    values = {
        name: float(value)
        for name, _, value in (line.rpartition(" ") for line in lines if line.startswith("kafka_server_share"))
    }
    labels = r'{group="a \"quoted\" group",topic="metrics",partition="0"}'
    same(values.get(f"kafka_server_sharepartitionmetrics_inflightmessagecount{labels}"), 10)
    check(
        values['kafka_server_sharegroupmetrics_recordacknowledgements_total{ackType="Reject"}'] >= 1,
        f"no rejection is counted: {values}",
    )


def crash(broker):
    """After the restart, the records are in files. They fill several reads."""
    queue = Queue(broker, "crash").initialize()
    values = [b"%04d" % number * 1_000 for number in range(600)]
    queue.produce(values)
    before = Member(queue, "before")
    same(before.fetch(records=30), [(0, 29, 1)])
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
                check(
                    all(values[offset] in partition["records"] and offset not in counts for offset in offsets),
                    f"{one} is wrong",
                )
                counts |= dict.fromkeys(offsets, one["delivery_count"])
    same(counts, {10: 1, 11: 1, 12: 2, 13: 2, 14: 1} | dict.fromkeys(range(30, 600), 1))


def run(suite):
    # The broker takes the first two ports.
    is_yeoul, http_port = default_kind() == "yeoul", reserve_port()
    properties = PROPERTIES | ({"yeoul.http.listener": f"127.0.0.1:{http_port}"} if is_yeoul else {})
    with (
        tempfile.TemporaryDirectory(prefix="yeoul-share-delivery-") as home,
        Broker(home, properties=properties) as broker,
    ):
        results, errors = run_java(broker)
        for name, title in JAVA_SCENARIOS.items():
            suite.step(title, check, results.get(name) == "ok", results.get(name, errors))
        suite.step("librdkafka's consumer receives a released record up to the delivery limit", librdkafka, broker)
        suite.step("an acknowledgement wakes a fetch that waits for locks", locks_wake_a_fetch, broker)
        suite.step("small fetches take turns with the partitions", no_partition_starves, broker)
        if is_yeoul:
            suite.step("a closed connection and a new record wake a fetch", changes_wake_a_fetch, broker)
            suite.step("the deletion of a topic ends a waiting fetch", deletion_ends_a_fetch, broker)
            suite.step(
                "a new member sees a reset although an old session exists", reset_with_a_lingering_session, broker
            )
            suite.step("a new member sees a reset that keeps the state epoch", reset_with_the_same_epoch, broker)
            suite.step("records wait for a group that has only fetched from an idle partition", idle_start, broker)
            suite.step("a throttled response keeps its records", quota_keeps_the_records, broker)
            suite.step("the metrics show locks and acknowledgements", metrics, broker, http_port)
        if is_yeoul:
            suite.nightly_step(
                "the limit for the entries of a request includes forgotten partitions",
                many_forgotten_partitions,
                broker,
            )
            suite.nightly_step("a small response does not keep large reads in memory", sparse_records, broker)
        suite.step("acknowledgements and delivery counts survive kill -9", crash, broker)
        suite.step("the broker stops cleanly with open sessions", broker.stop)
        suite.last_words_of(broker)
