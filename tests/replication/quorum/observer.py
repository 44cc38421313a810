"""Yeoul follows Apache Kafka as an observer, as a broker does."""

import pytest

from tests.harness.broker import lists_a_broker
from tests.harness.ports import reserve_ports
from tests.replication.quorum.nodes import Kafka, Yeoul, check_logs, check_metadata, until

CHANGES = [
    ("TopicCommand", "--create --topic {name} --partitions 2 --config retention.ms=900000"),
    ("TopicCommand", "--alter --topic {name} --partitions 3"),
    ("TopicCommand", "--create --topic deleted-{name}"),
    ("TopicCommand", "--delete --topic deleted-{name}"),
    ("ConfigCommand", "--alter --entity-type users --entity-name {name} --add-config SCRAM-SHA-256=[password=secret]"),
    ("ConfigCommand", "--alter --entity-type users --entity-name {name} --add-config producer_byte_rate=1000000"),
    ("AclCommand", "--add --allow-principal User:{name} --operation read --topic {name}"),
]


class Observer:
    """A combined node of Apache Kafka, and an observer that knows only its address."""

    def __init__(self, home, tools):
        self.tools, self.names = tools, []
        self.port, port = reserve_ports(2)
        quorum = {"controller.quorum.bootstrap.servers": f"127.0.0.1:{port}"}
        self.kafka = Kafka(
            home,
            1,
            port,
            quorum
            | {
                "process.roles": "broker,controller",
                "listeners": f"PLAINTEXT://127.0.0.1:{self.port},CONTROLLER://127.0.0.1:{port}",
                "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
                "super.users": "User:ANONYMOUS",
            },
        )
        self.kafka.format_flags = ["--standalone"]
        self.yeoul = Yeoul(
            home, 2, None, quorum | {"process.roles": "broker", "listeners": "PLAINTEXT://127.0.0.1:9092"}
        )
        self.nodes = [self.kafka, self.yeoul]

    def change(self):
        """Changes topics, users, quotas and ACLs."""
        self.names.append(f"name-{len(self.names)}")
        for tool, words in CHANGES:
            words = ["--bootstrap-server", f"127.0.0.1:{self.port}", *words.format(name=self.names[-1]).split()]
            # The tool fails until the broker knows the topic from the previous command.
            until(
                lambda tool=tool, words=words: self.tools.call(f"org.apache.kafka.tools.{tool}", words, "")[0] == 0,
                f"{tool} {words} succeeds",
            )

    def start_kafka(self):
        """Starts Apache Kafka, and waits for its broker."""
        self.kafka.start()
        until(lambda: self.kafka.described() and lists_a_broker(self.port), "Apache Kafka starts")


@pytest.fixture
def quorum(tmp_path, tools):
    """Both nodes are down."""
    quorum = Observer(tmp_path, tools)
    yield quorum
    for node in quorum.nodes:
        node.kill()


def test_an_observer_follows_apache_kafka_through_restarts(quorum):
    # A new observer fetches a snapshot of Apache Kafka.
    quorum.start_kafka()
    quorum.change()
    quorum.yeoul.start()
    check_metadata(quorum.yeoul, quorum.kafka, quorum.names)
    offset, path = min(quorum.yeoul.snapshots().items())
    assert offset > 0
    assert path.read_bytes() == quorum.kafka.snapshots()[offset].read_bytes(), f"{path} is no copy"

    # The observer follows changes, and Apache Kafka lists it.
    for _ in range(100):
        quorum.change()
        check_metadata(quorum.yeoul, quorum.kafka, quorum.names)
    observers = [replica["replica_id"] for replica in quorum.kafka.described()["observers"]]
    assert observers == [quorum.yeoul.id], f"the observers are {observers}"

    # The observer continues after kill -9.
    quorum.yeoul.kill()
    quorum.change()
    quorum.yeoul.start()
    check_metadata(quorum.yeoul, quorum.kafka, quorum.names)

    # The observer continues after a restart of Apache Kafka.
    quorum.kafka.stop()
    quorum.start_kafka()
    quorum.change()
    check_metadata(quorum.yeoul, quorum.kafka, quorum.names)

    # The logs are equal.
    committed = quorum.yeoul.status().high_watermark
    quorum.yeoul.stop()
    print(check_logs(quorum.nodes, committed))
