"""Calls Apache Kafka's tools for settings, features and the quorum, all in one JVM.

The suite then checks that changed settings take effect and survive a restart, and that a running Apache Kafka describes every setting
with the same fields.
"""

import re
import socket
import struct
import subprocess
import sys
import tempfile
import warnings
from pathlib import Path

from confluent_kafka import KafkaError, KafkaException, Producer
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic, ResourceType

from tests.compatibility.settings.cases import (
    BROKERS,
    CLASSES,
    CLIENT_METRICS,
    FEATURES,
    GROUPS,
    LOGGERS,
    QUORUM,
    TOPICS,
    Case,
)
from tests.harness import tools_page
from tests.harness.broker import Broker, default_kind, java, receive
from tests.harness.checks import check, wait_until
from tests.harness.kafka_tools import KafkaTools
from tests.harness.suite import Suite

# The test calls the deprecated `alter_configs` deliberately.
warnings.filterwarnings("ignore", message="alter_configs")
SECONDS_MAX = 60
GET_TELEMETRY_SUBSCRIPTIONS = 71
UNSUPPORTED_VERSION = 35
CHANGED = {
    "log.retention.ms": "700000000",
    "ssl.keystore.password": "secret",
    "my.own.plugin": "x",
    "message.max.bytes": "2000000",
}
DESCRIBED = "TOPIC:described,BROKER:1,BROKER:,GROUP:readers,CLIENT_METRICS:fast"
# Settings that only Yeoul has, and addresses and directories, differ by design.
OWN = re.compile(r"yeoul\.")
PLACES = re.compile(r"127\.0\.0\.1:\d+|/[^,;\t]*/data")


class Settings:
    """A broker, and the clients that change its settings."""

    def __init__(self, broker, tools):
        self.broker = broker
        self.tools = tools
        self.admin = AdminClient({"bootstrap.servers": broker.bootstrap, "log_level": 0})

    def call(self, case):
        """Calls a tool, and checks its output and exit code."""
        code, out, error = self.tools.call(CLASSES[case.tool], case.words(self.broker), "")
        lines = [*out.splitlines(), *error.splitlines()]
        check((code != 0) == case.fails, f"the tool exited with {code}: {out[-500:]}{error[-500:]}")
        for wanted in case.expected:
            check(any(re.fullmatch(wanted, line) for line in lines), f"no line matches {wanted!r}: {lines}")
        check(not case.absent or case.absent not in lines, f"the output still contains {case.absent}: {lines}")

    def create(self, topic, settings=None):
        """Creates a topic with one partition."""
        made = self.admin.create_topics([NewTopic(topic, 1, 1, config=settings or {})])
        made[topic].result(SECONDS_MAX)

    def set(self, kind, name, settings):
        """Replaces all settings of a resource with AlterConfigs."""
        resource = ConfigResource(kind, name, set_config=settings)
        self.admin.alter_configs([resource])[resource].result(SECONDS_MAX)

    def all_brokers(self, arguments):
        """Changes the default settings of all brokers with Kafka's tool. librdkafka does not support this."""
        self.call(Case("", "configs", "--bootstrap-server {broker} --alter --broker-defaults " + arguments))

    def send(self, topic, size, **settings):
        """Sends a record. Returns the name of the error, or the record's timestamp."""
        told = []
        producer = Producer(
            {
                "bootstrap.servers": self.broker.bootstrap,
                "message.timeout.ms": 10000,
                "retries": 0,
                "log_level": 0,
                "message.max.bytes": 10_000_000,
                "enable.metrics.push": False,
                **settings,
            }
        )
        producer.produce(
            topic, b"x" * size, timestamp=1_000_000, on_delivery=lambda error, message: told.append((error, message))
        )
        producer.flush(30)
        check(told, "the producer reported no result for the record")
        error, message = told[0]
        return error.name() if error else message.timestamp()

    def size_of_records(self):
        """`max.message.bytes` of a topic takes effect at once. Without it, `message.max.bytes` of the broker applies, then that of all
        brokers."""
        self.create("sized")
        check(not isinstance(self.send("sized", 5000), str), "the broker rejected a record")
        self.set(ResourceType.TOPIC, "sized", {"max.message.bytes": "1000"})
        wait_until(lambda: self.send("sized", 5000) == "MSG_SIZE_TOO_LARGE", 20, "the topic's limit applies")
        self.set(ResourceType.TOPIC, "sized", {})
        wait_until(lambda: self.send("sized", 5000) != "MSG_SIZE_TOO_LARGE", 20, "the topic's limit no longer applies")
        self.all_brokers("--add-config message.max.bytes=1000")
        wait_until(lambda: self.send("sized", 5000) == "MSG_SIZE_TOO_LARGE", 20, "the limit of all brokers applies")
        self.set(ResourceType.BROKER, "1", {"message.max.bytes": "9000"})
        wait_until(
            lambda: self.send("sized", 5000) != "MSG_SIZE_TOO_LARGE",
            20,
            "the broker's limit overrides that of all brokers",
        )
        self.set(ResourceType.BROKER, "1", {})
        self.all_brokers("--delete-config message.max.bytes")
        wait_until(lambda: self.send("sized", 5000) != "MSG_SIZE_TOO_LARGE", 20, "no limit applies")

    def timestamps(self):
        """A change of `message.timestamp.type` takes effect at once."""
        self.create("timed", {"message.timestamp.before.max.ms": str(2**63 - 1)})
        check(self.send("timed", 10)[1] == 1_000_000, "the record does not have the producer's timestamp")
        self.set(ResourceType.TOPIC, "timed", {"message.timestamp.type": "LogAppendTime"})
        wait_until(lambda: self.send("timed", 10)[1] > 1_000_000, 20, "the record has the broker's timestamp")

    def replicas_in_sync(self):
        """With `min.insync.replicas` above the number of replicas, the broker accepts records when all replicas are in sync."""
        self.create("insync")
        self.set(ResourceType.TOPIC, "insync", {"min.insync.replicas": "2"})
        wait_until(lambda: self.own("insync") == {"min.insync.replicas": "2"}, 20, "the topic has the setting")
        for acks in ("all", "1"):
            told = self.send("insync", 10, acks=acks)
            check(not isinstance(told, str), f"the broker rejected a record with acks={acks}: {told}")

    def older_api(self):
        """AlterConfigs removes settings that the request does not contain, and rejects settings that cannot change dynamically."""
        self.create("replaced", {"retention.ms": "5", "segment.ms": "6"})
        self.set(ResourceType.TOPIC, "replaced", {"retention.ms": "7"})
        wait_until(
            lambda: self.own("replaced") == {"retention.ms": "7"}, 20, "the topic no longer has the other setting"
        )
        try:
            self.set(ResourceType.BROKER, "1", {"num.partitions": "5"})
        except KafkaException as refused:
            check(refused.args[0].code() == KafkaError.INVALID_REQUEST, f"AlterConfigs returned {refused}")
        else:
            check(False, "AlterConfigs accepted a setting that cannot change dynamically")

    def own(self, topic):
        """Returns the settings that were set for the topic itself."""
        resource = ConfigResource(ResourceType.TOPIC, topic)
        entries = self.admin.describe_configs([resource])[resource].result(SECONDS_MAX)
        return {name: entry.value for name, entry in entries.items() if entry.source == 1}

    def metrics(self):
        """The broker does not advertise the telemetry APIs. Yeoul also refuses their requests."""
        with socket.create_connection(("127.0.0.1", self.broker.port), timeout=10) as connection:
            error = subscriptions_error(connection)
        check(error == (UNSUPPORTED_VERSION if default_kind() == "yeoul" else 0), f"the response has error {error}")
        versions = self.tools.call(
            "org.apache.kafka.tools.BrokerApiVersionsCommand", ["--bootstrap-server", self.broker.bootstrap], ""
        )[1]
        for name in ("GetTelemetrySubscriptions(71)", "PushTelemetry(72)"):
            check(f"{name}: UNSUPPORTED" in versions, f"the broker advertises {name}")

    def levels(self):
        """A new log level takes effect at once."""
        for level, is_said in (("ERROR", False), ("DEBUG", True), ("ERROR", False)):
            self.call(
                Case("", "configs", "--bootstrap-server {broker} --alter --broker-logger 1 --add-config root=" + level)
            )
            before = self.broker.log.stat().st_size
            self.break_off()
            said = lambda: b"DEBUG" in self.broker.log.read_bytes()[before:]  # noqa: E731 (called in this iteration only)
            if is_said:
                wait_until(lambda: said() or self.break_off(), 20, "the log contains a DEBUG line")
            else:
                check(not said(), f"the log contains a DEBUG line at level {level}")

    def break_off(self):
        """Breaks a connection in the middle of a request. The broker logs this at level DEBUG."""
        with socket.create_connection(("127.0.0.1", self.broker.port), timeout=10) as connection:
            connection.sendall(b"\0\0")
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))

    def restart(self):
        """The settings are unchanged after `kill -9` and a restart."""
        before = self.own("changed")
        check(before == {"cleanup.policy": "compact,delete"}, f"before: {before}")
        self.broker.kill()
        self.broker.restart()
        check(self.own("changed") == before, f"after: {self.own('changed')}")
        check(self.send("insync", 10, acks="1") is not None, "the broker does not accept records")


def subscriptions_error(connection):
    """Returns the error code of GetTelemetrySubscriptions for a new client."""
    body = struct.pack(">hhihB", GET_TELEMETRY_SUBSCRIPTIONS, 0, 1, -1, 0) + bytes(16) + bytes(1)
    connection.sendall(struct.pack(">i", len(body)) + body)
    (size,) = struct.unpack(">i", receive(connection, 4))
    return struct.unpack_from(">h", receive(connection, size), 4 + 1 + 4)[0]


def rows_of(brokers):
    """Returns for each broker its settings by (resource, name)."""
    rows = str(Path(__file__).parent / "Rows.java")
    command = java([rows, DESCRIBED, *(broker.bootstrap for broker in brokers)], log_level="ERROR")
    done = subprocess.run(command, capture_output=True, text=True, timeout=120)
    check(done.returncode == 0, f"Rows.java exited with {done.returncode}: {done.stderr[-500:]}")
    found = {broker.bootstrap: {} for broker in brokers}
    for line in done.stdout.splitlines():
        address, resource, name, *fields = line.split("\t")
        found[address][resource, name] = [PLACES.sub("PLACE", field) for field in fields]
    return [found[broker.bootstrap] for broker in brokers]


def compare(home, yeoul, tools):
    """Compares value, source, synonyms, type and flags of every setting with Apache Kafka."""
    with Broker(Path(home) / "reference", kind="apache-kafka", properties=CHANGED) as kafka:
        for broker in (yeoul, kafka):
            settings = Settings(broker, tools)
            settings.create("described", {"segment.ms": "12345", "cleanup.policy": "compact,delete"})
            settings.all_brokers("--add-config log.retention.ms=7,foo.bar=1")
            settings.set(ResourceType.BROKER, "1", {"log.retention.ms": "8", "log.cleaner.backoff.ms": "9"})
            for case in (GROUPS[0], CLIENT_METRICS[0]):
                settings.call(case)
        mine, reference = rows_of([yeoul, kafka])
        mine = {key: fields for key, fields in mine.items() if not OWN.match(key[1])}
        missing, more = sorted(reference.keys() - mine.keys()), sorted(mine.keys() - reference.keys())
        check(
            not missing and not more, f"settings missing in Yeoul: {missing}; settings unknown to Apache Kafka: {more}"
        )
        other = [(key, mine[key], fields) for key, fields in sorted(reference.items()) if mine[key] != fields]
        check(not other, f"{len(other)} settings differ: {other[:5]}")
        return f"{len(reference)} equal settings"


def main(words):
    suite = Suite("settings")
    with tempfile.TemporaryDirectory(prefix="settings-") as home, KafkaTools() as tools:
        with Broker(Path(home) / "broker") as broker:
            settings = Settings(broker, tools)
            for case in [*TOPICS, *BROKERS, *LOGGERS, *GROUPS, *CLIENT_METRICS, *FEATURES, *QUORUM]:
                suite.step(case.title, settings.call, case)
            suite.step("AlterConfigs replaces all settings", settings.older_api)
            suite.step("limits of the message size", settings.size_of_records)
            suite.step("message.timestamp.type", settings.timestamps)
            suite.step("min.insync.replicas above the number of replicas", settings.replicas_in_sync)
            suite.step("client telemetry without a receiver", settings.metrics)
            suite.step("log levels", settings.levels)
            suite.step("settings after kill -9", settings.restart)
            suite.last_words_of(broker)
        if default_kind() == "yeoul":
            with Broker(Path(home) / "described", properties=CHANGED) as broker:
                suite.step("every setting compared with Apache Kafka", compare, home, broker, tools)
                suite.last_words_of(broker)
            tools_page.finish(suite, "settings", tools.called, words)
    return suite.end()


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
