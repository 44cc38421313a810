"""A broker with an HTTP listener, its topic, and its metrics."""

import socket
import urllib.error
import urllib.request
from contextlib import contextmanager

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic
from prometheus_client.openmetrics.parser import text_string_to_metric_families

from tests.harness.broker import Broker
from tests.harness.ports import reserve_port

TOPIC, GROUP = "seen", "watchers"
RECORDS = 500
ANSWER_SECONDS = 20


class SeenBroker(Broker):
    """A broker with an HTTP listener."""

    def __init__(self, home, properties=None):
        super().__init__(home, "yeoul")
        self.http_port = reserve_port()
        self.extra = {"yeoul.http.listener": f"127.0.0.1:{self.http_port}", **(properties or {})}


def create_topic(broker):
    admin = AdminClient({"bootstrap.servers": broker.bootstrap})
    admin.create_topics([NewTopic(TOPIC, 2, 1)])[TOPIC].result(ANSWER_SECONDS)


@contextmanager
def broker_with_topic(home, properties):
    """A running broker with `TOPIC`. It must stop cleanly after the block."""
    with SeenBroker(home, properties) as broker:
        create_topic(broker)
        yield broker
        broker.stop()


def produce(broker, count=RECORDS):
    producer = Producer({"bootstrap.servers": broker.bootstrap, "client.id": "writer-of-seen", "linger.ms": 0})
    for number in range(count):
        producer.produce(TOPIC, partition=0, value=b"v%d" % number)
    assert producer.flush(ANSWER_SECONDS) == 0, "the broker did not acknowledge all records"


def get(broker, path, seconds=ANSWER_SECONDS):
    """Sends a GET request. Returns (status, text)."""
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{broker.http_port}{path}", timeout=seconds) as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()


def samples(broker):
    """Reads the metrics with the official OpenMetrics parser, which is strict. Returns {(name, sorted labels): value}."""
    status, text = get(broker, "/metrics")
    assert status == 200, f"`/metrics` returned status {status}"
    found = {}
    for family in text_string_to_metric_families(text):
        for sample in family.samples:
            key = (sample.name, tuple(sorted(sample.labels.items())))
            assert key not in found, f"the sample {key} occurs twice"
            found[key] = sample.value
    return found


def value(found, name, **labels):
    """Returns the value of a sample."""
    key = (name, tuple(sorted(labels.items())))
    assert key in found, f"the sample {key} is missing"
    return found[key]


def connect(broker):
    return socket.create_connection(("127.0.0.1", broker.port), timeout=ANSWER_SECONDS)


def connections(broker):
    return value(samples(broker), "kafka_server_socket_server_metrics_connection_count", listener="PLAINTEXT")
