"""Client quotas: throttle times, muted connections, and real clients that are slowed to their quota."""

import contextlib
import struct
import subprocess
import time
import urllib.request

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from tests.harness.batch import batch, record
from tests.harness.broker import Broker, java
from tests.harness.checks import wait_until
from tests.harness.clusters import Cluster
from tests.harness.ports import reserve_port
from tests.harness.wire import Closed, Connection, whole_request

THROTTLING_QUOTA_EXCEEDED = 89
# Short windows keep the checks short: an idle client may use 2 s of its byte rate, and 4 s of its mutation rate.
SHORT_WINDOWS = {"quota.window.num": "3", "controller.quota.window.num": "4"}
BATCH = batch(record(b"x" * 9_900))


class Client:
    """A connection with a client id."""

    def __init__(self, broker, client_id, seconds=10):
        self.connection = Connection(broker.port, seconds=seconds)
        self.client_id = client_id

    def ask(self, api, version, fields):
        self.connection.send(api, version, fields, self.client_id)
        return self.connection.receive()

    def produce(self, topic):
        """Produces 10 kB, and returns the throttle time in milliseconds."""
        response = self.ask("Produce", 9, produce_request(topic, -1))
        assert response["responses"][0]["partition_responses"][0]["error_code"] == 0, f"Produce failed: {response}"
        return response["throttle_time_ms"]

    def fetch(self, topic, offset, session=(0, -1), replica_id=-1):
        """Fetches a single batch."""
        partitions = [{"partition": 0, "fetch_offset": offset, "partition_max_bytes": 1}]
        return self.ask(
            "Fetch",
            11,
            {
                "replica_id": replica_id,
                "max_bytes": 1 << 20,
                "session_id": session[0],
                "session_epoch": session[1],
                "topics": [{"topic": topic, "partitions": partitions}],
            },
        )

    def create(self, counts, version=7):
        """Creates topics with these numbers of partitions. Returns their error codes and the throttle time."""
        topics = [
            {
                "name": name,
                "num_partitions": count,
                "replication_factor": 1,
                "configs": [{"name": "retention.ms", "value": "-1"}],
            }
            for name, count in counts.items()
        ]
        response = self.ask("CreateTopics", version, {"topics": topics, "timeout_ms": 10_000})
        return sorted(topic["error_code"] for topic in response["topics"]), response["throttle_time_ms"]

    def muted_seconds(self):
        """The time until the broker answers another request."""
        begin = time.monotonic()
        self.ask("ApiVersions", 0, {})
        return time.monotonic() - begin


def produce_request(topic, acks):
    return {
        "acks": acks,
        "timeout_ms": 10_000,
        "topic_data": [{"name": topic, "partition_data": [{"index": 0, "records": BATCH}]}],
    }


def set_quota(broker, entity, key, value, client=None):
    """Sets a quota, or removes it if the value is None. The name None stands for the default."""
    client = client or Client(broker, "admin")
    entry = {
        "entity": [{"entity_type": kind, "entity_name": name} for kind, name in entity.items()],
        "ops": [{"key": key, "value": float(value or 0), "remove": value is None}],
    }
    response = client.ask("AlterClientQuotas", 1, {"entries": [entry]})
    assert response["entries"][0]["error_code"] == 0, f"AlterClientQuotas failed: {response}"
    if broker.kind == "apache-kafka":
        # Apache Kafka applies changes in their order, but after it responds.
        create_topic(broker, f"after-quota-{time.monotonic_ns()}", client=client)


@contextlib.contextmanager
def quota(broker, entity, key, value):
    """A quota that would disturb other checks."""
    admin = Client(broker, "")
    set_quota(broker, entity, key, value, admin)
    try:
        yield
    finally:
        set_quota(broker, entity, key, None, admin)


def create_topic(broker, name, batches=0, client=None):
    client = client or Client(broker, "admin")
    assert client.create({name: 1})[0] == [0], f"cannot create {name}"
    request = {"replica_id": -1, "topics": [{"name": name, "partitions": [{"partition_index": 0, "timestamp": -1}]}]}
    wait_until(
        lambda: client.ask("ListOffsets", 2, request)["topics"][0]["partitions"][0]["error_code"] == 0,
        10,
        f"{name} has a leader",
    )
    for _ in range(batches):
        client.produce(name)


def check_near(found, expected, what):
    """The broker measures over a window that includes the time of the check, so a slow machine lowers a throttle time by up to 1 s."""
    assert expected - 1_000 <= found <= expected * 1.05, f"{what} is {found} ms, expected about {expected} ms"


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    """Each test has its own client ids and topics. At the end, the broker must stop cleanly."""
    properties = {**SHORT_WINDOWS, "yeoul.http.listener": f"127.0.0.1:{reserve_port()}"}
    with Broker(tmp_path_factory.mktemp("quotas"), properties=properties) as broker:
        yield broker
        broker.stop()


def test_a_producer_above_its_quota_gets_a_throttle_time_and_its_connection_is_muted(broker):
    create_topic(broker, "muted")
    set_quota(broker, {"client-id": "muted"}, "producer_byte_rate", 3_000)
    client, begin = Client(broker, "muted"), time.monotonic()
    throttle_ms = client.produce("muted")
    check_near(throttle_ms, 1_340, "the throttle time")
    assert Client(broker, "other").produce("muted") == 0, "another client id is throttled"

    client.muted_seconds()
    assert time.monotonic() - begin >= throttle_ms / 1000 - 0.01, "the broker answered during the throttle time"


def mute_without_acks(broker):
    """Returns a connection that has sent five batches with acks=0. After the first, it is muted for 1,000 s."""
    create_topic(broker, "unanswered")
    set_quota(broker, {"client-id": "unanswered"}, "producer_byte_rate", 10)

    connection = Connection(broker.port)
    connection.send_bytes(whole_request("Produce", 9, produce_request("unanswered", 0), 1, "unanswered") * 5)
    wait_until(lambda: end_offset(broker, "unanswered"), 10, "the first batch is stored")
    return connection


def end_offset(broker, topic):
    return Client(broker, "reader").fetch(topic, 0)["responses"][0]["partitions"][0]["high_watermark"]


def test_a_connection_with_acks_0_is_muted_too(broker):
    with contextlib.closing(mute_without_acks(broker)):
        Client(broker, "reader").produce("unanswered")

        assert end_offset(broker, "unanswered") == 2, "the broker stored further batches of a muted connection"


def test_muted_connections_do_not_delay_the_shutdown(tmp_path):
    with Broker(tmp_path, properties=SHORT_WINDOWS) as broker, contextlib.closing(mute_without_acks(broker)):
        broker.stop()


def test_quotas_have_kafkas_precedence_and_sharing_and_change_at_once(broker):
    create_topic(broker, "shared")

    def throttled(*client_ids):
        return [Client(broker, client_id).produce("shared") > 0 for client_id in client_ids]

    with quota(broker, {"client-id": None}, "producer_byte_rate", 5_100):
        assert throttled("a", "b") == [False, False], "the client ids share the default quota"

        with quota(broker, {"user": "ANONYMOUS"}, "producer_byte_rate", 1_000):
            times = [Client(broker, client_id).produce("shared") for client_id in "cd"]
            check_near(times[1] - times[0], 10_000, "the additional throttle time of a second client id of the user")

            with quota(broker, {"user": "ANONYMOUS", "client-id": "e"}, "producer_byte_rate", 1e9):
                assert throttled("e", "f") == [False, True], "the quota of the user and the client id has no precedence"

    assert throttled("c", "c", "c") == [False] * 3, "a removed quota still applies"


def test_a_throttled_fetch_is_empty_and_keeps_its_session_followers_are_exempt(broker):
    create_topic(broker, "session", batches=2)
    set_quota(broker, {"client-id": "session"}, "consumer_byte_rate", 5_100)
    client = Client(broker, "session")
    session_id = client.fetch("session", 0, (0, 0))["session_id"]
    response = client.fetch("session", 1, (session_id, 1))
    assert response["throttle_time_ms"] > 0, f"not empty: {response}"
    assert not response["responses"], f"not empty: {response}"
    assert response["session_id"] == session_id, f"not empty: {response}"

    response = Client(broker, "session").fetch("session", 0, (0, 0))
    assert response["throttle_time_ms"] > 0, f"a throttled full fetch has a session: {response}"
    assert response["session_id"] == 0, f"a throttled full fetch has a session: {response}"
    assert Client(broker, "session").fetch("session", 0, replica_id=2)["throttle_time_ms"] == 0, (
        "a follower is throttled"
    )

    set_quota(broker, {"client-id": "session"}, "consumer_byte_rate", None)
    response = client.ask(
        "Fetch", 11, {"replica_id": -1, "max_bytes": 1 << 20, "session_id": session_id, "session_epoch": 2}
    )
    records = response["responses"][0]["partitions"][0]["records"]
    assert struct.unpack_from(">q", records) == (1,), "the session did not continue with the withheld batch"


def test_request_time_is_limited(broker):
    set_quota(broker, {"client-id": "busy"}, "request_percentage", 0.000001)
    client = Client(broker, "busy")
    throttle_ms = wait_until(
        lambda: client.ask("Metadata", 12, {"topics": None})["throttle_time_ms"], 10, "Metadata is throttled"
    )

    assert throttle_ms == 1_000, f"the throttle time is {throttle_ms} ms instead of a sample"
    assert client.muted_seconds() > 0.2, "the connection is not muted"


def test_waiting_does_not_count_as_request_time(broker):
    create_topic(broker, "empty")
    set_quota(broker, {"client-id": "waiting"}, "request_percentage", 15)
    topics = [{"topic": "empty", "partitions": [{"partition": 0, "partition_max_bytes": 1}]}]
    request = {"replica_id": -1, "max_wait_ms": 600, "min_bytes": 1, "max_bytes": 1, "topics": topics}

    assert Client(broker, "waiting").ask("Fetch", 11, request)["throttle_time_ms"] == 0, (
        "the wait for records counts as processing time"
    )


def test_new_versions_fail_above_the_mutation_rate_and_old_versions_wait(broker):
    set_quota(broker, {"client-id": "creator"}, "controller_mutation_rate", 0.1)

    def client():
        return Client(broker, "creator")

    errors, throttle_ms = client().create({"burst-a": 3, "burst-b": 3})
    assert errors == [0, THROTTLING_QUOTA_EXCEEDED], f"the errors are {errors}"
    check_near(throttle_ms, 26_000, "the throttle time")

    errors, throttle_ms = client().create({"old": 1}, version=5)
    assert errors == [0], f"an old version got {errors} and {throttle_ms} ms"
    assert throttle_ms > 30_000, f"an old version got {errors} and {throttle_ms} ms"

    grown = client().ask(
        "CreatePartitions", 3, {"topics": [{"name": "old", "count": 2, "assignments": None}], "timeout_ms": 10_000}
    )
    deleted = client().ask("DeleteTopics", 5, {"topic_names": ["old"], "timeout_ms": 10_000})
    assert grown["results"][0]["error_code"] == THROTTLING_QUOTA_EXCEEDED
    assert deleted["responses"][0]["error_code"] == THROTTLING_QUOTA_EXCEEDED

    topics = Client(broker, "admin").ask("Metadata", 12, {"topics": None})["topics"]
    counts = sorted(len(topic["partitions"]) for topic in topics if topic["name"].startswith(("burst", "old")))
    assert counts == [1, 3], f"a rejected change took effect: {counts}"


def test_a_broker_applies_the_throttle_time_of_the_controller(tmp_path):
    with Cluster(tmp_path, roles=("controller", "broker"), properties=SHORT_WINDOWS) as cluster:
        broker = cluster[2]
        set_quota(broker, {"client-id": "creator"}, "controller_mutation_rate", 1)
        client = Client(broker, "creator")
        errors, throttle_ms = client.create({"burst-a": 6, "burst-b": 6})

        assert errors == [0, THROTTLING_QUOTA_EXCEEDED], f"the errors are {errors}"
        check_near(throttle_ms, 2_000, "the throttle time")
        assert client.muted_seconds() > 0.5, "the broker did not mute the connection"


def is_served(broker):
    try:
        return bool(Connection(broker.port).ask("ApiVersions", 0, {}))
    except Closed:
        return False


def test_connections_above_the_rate_of_their_address_are_closed(broker):
    with quota(broker, {"ip": "127.0.0.1"}, "connection_creation_rate", 2):
        served = [is_served(broker) for _ in range(4)]
        assert all(served), f"a burst within the quota is rejected: {served}"
        assert not all(is_served(broker) for _ in range(20)), "the broker serves connections above the quota"

    assert all(is_served(broker) for _ in range(20)), "a removed quota still applies"


@pytest.mark.yeoul_only
def test_metrics_show_limits_rates_and_throttle_times(broker):
    create_topic(broker, "measured")
    set_quota(broker, {"client-id": "writing"}, "producer_byte_rate", 3_000)
    set_quota(broker, {"client-id": "creating"}, "controller_mutation_rate", 0.1)
    set_quota(broker, {"client-id": "asking"}, "request_percentage", 0.000001)

    Client(broker, "writing").produce("measured")
    Client(broker, "creating").create({"measured-burst": 3})
    asking = Client(broker, "asking")
    wait_until(lambda: asking.ask("Metadata", 12, {"topics": None})["throttle_time_ms"], 10, "Metadata is throttled")

    text = urllib.request.urlopen(f"http://{broker.extra['yeoul.http.listener']}/metrics").read().decode()
    assert 'yeoul_quota_limit{user="",client_id="writing",quota="producer_byte_rate"} 3000.0' in text
    assert 'kafka_server_controllermutation_tokens{user="",client_id="creating"} -' in text
    assert 'yeoul_quota_throttle_time_ms_total{user="",client_id="asking",quota="request_percentage"} ' in text


def check_slowed(seconds, what):
    """Each client moves 5 s of its quota. A window of up to 3 s is free, and a client need not wait after its last request."""
    print(f"{what} took {seconds:.1f} s")
    assert 1.5 <= seconds <= 20


def test_librdkafka_is_slowed_to_its_quotas(broker):
    create_topic(broker, "librdkafka")
    for key in ("producer_byte_rate", "consumer_byte_rate"):
        set_quota(broker, {"client-id": "librdkafka"}, key, 100_000)
    settings = {"bootstrap.servers": broker.bootstrap, "client.id": "librdkafka"}
    producer, begin = Producer({**settings, "batch.size": 10_000}), time.monotonic()
    for _ in range(500):
        producer.produce("librdkafka", b"x" * 1_000)
    assert producer.flush(30) == 0, "records are left"
    check_slowed(time.monotonic() - begin, "producing")

    consumer = Consumer(
        {**settings, "group.id": "unused", "enable.auto.commit": False, "max.partition.fetch.bytes": 20_000}
    )
    consumer.assign([TopicPartition("librdkafka", 0, 0)])
    begin = time.monotonic()
    offsets = [message.offset() for message in consumer.consume(500, 30)]
    check_slowed(time.monotonic() - begin, "consuming")

    consumer.close()
    assert offsets == list(range(500)), f"the consumer received {len(offsets)} records"


@pytest.mark.nightly
def test_the_java_producer_and_consumer_are_slowed_to_their_quotas(broker):
    create_topic(broker, "java")
    set_quota(broker, {"client-id": "java"}, "producer_byte_rate", 100_000)
    words = [
        "--topic",
        "java",
        "--num-records",
        "500",
        "--record-size",
        "1000",
        "--throughput",
        "-1",
        "--print-metrics",
        "--bootstrap-server",
        broker.bootstrap,
        "--command-property",
        "client.id=java",
    ]
    done = subprocess.run(
        java(["org.apache.kafka.tools.ProducerPerformance", *words]), capture_output=True, text=True, timeout=60
    )
    lines = done.stdout.splitlines()
    summary = next((line for line in lines if line.startswith("500 records sent")), None)
    assert summary, f"the producer failed: {done.stdout[-500:]}{done.stderr[-500:]}"

    throttle_ms = next(float(line.split()[-1]) for line in lines if ":produce-throttle-time-max:" in line)
    assert throttle_ms > 0, "the producer saw no throttle time"
    check_slowed(500 / float(summary.split()[3]), "producing")

    # The consumer reads the records of the producer.
    set_quota(broker, {"client-id": "java"}, "consumer_byte_rate", 100_000)
    words = [
        "--topic",
        "java",
        "--num-records",
        "500",
        "--fetch-size",
        "20000",
        "--bootstrap-server",
        broker.bootstrap,
        "--hide-header",
        "--command-property",
        "client.id=java",
    ]
    done = subprocess.run(
        java(["org.apache.kafka.tools.ConsumerPerformance", *words]), capture_output=True, text=True, timeout=60
    )
    figures = done.stdout.strip().split(", ")
    assert len(figures) == 10, f"the consumer failed: {done.stdout[-500:]}{done.stderr[-500:]}"
    assert figures[4] == "500", f"the consumer failed: {done.stdout[-500:]}{done.stderr[-500:]}"
    check_slowed(int(figures[7]) / 1000, "consuming")


def throttle_times(broker):
    """The throttle times of fixed requests with the default windows, in milliseconds."""
    create_topic(broker, "compared", batches=1)
    for key, value in (("producer_byte_rate", 300), ("consumer_byte_rate", 300), ("controller_mutation_rate", 0.2)):
        set_quota(broker, {"client-id": "compared"}, key, value)
    set_quota(broker, {"client-id": "busy"}, "request_percentage", 0.000001)

    def client():
        return Client(broker, "compared")

    return [
        client().produce("compared"),
        client().produce("compared"),
        client().fetch("compared", 0)["throttle_time_ms"],
        client().fetch("compared", 0)["throttle_time_ms"],
        client().create({"a": 8})[1],
        client().create({"b": 8})[1],
        client().create({"c": 8}, version=5)[1],
        Client(broker, "busy").ask("Metadata", 12, {"topics": None})["throttle_time_ms"],
    ]


@pytest.mark.nightly
@pytest.mark.yeoul_only
def test_throttle_times_are_within_10_percent_of_apache_kafkas(tmp_path):
    times = []
    for kind in ("apache-kafka", "yeoul"):
        with Broker(f"{tmp_path}/{kind}", kind) as broker:
            times.append(throttle_times(broker))
    assert all(abs(ours - kafkas) <= kafkas / 10 for kafkas, ours in zip(*times, strict=True)), (
        f"Apache Kafka and Yeoul: {times}"
    )
    print(times)
