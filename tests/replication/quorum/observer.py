"""Yeoul follows Apache Kafka as an observer, as a broker does."""

from tests.harness.broker import lists_a_broker
from tests.harness.checks import check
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

    def steps(self):
        """The checks, in order."""
        return [self.snapshot, self.follow, self.restart, self.new_epoch, self.logs]

    def change(self):
        """Changes topics, users, quotas and ACLs."""
        self.names.append(f"name-{len(self.names)}")
        for tool, words in CHANGES:
            words = ["--bootstrap-server", f"127.0.0.1:{self.port}", *words.format(name=self.names[-1]).split()]
            # The tool fails until the broker knows the topic from the previous command.
            until(
                lambda: self.tools.call(f"org.apache.kafka.tools.{tool}", words, "")[0] == 0, f"{tool} {words} succeeds"
            )

    def start_kafka(self):
        """Starts Apache Kafka, and waits for its broker."""
        self.kafka.start()
        until(lambda: self.kafka.described() and lists_a_broker(self.port), "Apache Kafka starts")

    def snapshot(self):
        """a new observer fetches a snapshot of Apache Kafka"""
        self.start_kafka()
        self.change()
        self.yeoul.start()
        check_metadata(self.yeoul, self.kafka, self.names)
        offset, path = min(self.yeoul.snapshots().items())
        check(offset > 0 and path.read_bytes() == self.kafka.snapshots()[offset].read_bytes(), f"{path} is no copy")

    def follow(self):
        """the observer follows changes, and Apache Kafka lists it"""
        for _ in range(100):
            self.change()
            check_metadata(self.yeoul, self.kafka, self.names)
        observers = [replica["replica_id"] for replica in self.kafka.described()["observers"]]
        check(observers == [self.yeoul.id], f"the observers are {observers}")

    def restart(self):
        """the observer continues after kill -9"""
        self.yeoul.kill()
        self.change()
        self.yeoul.start()
        check_metadata(self.yeoul, self.kafka, self.names)

    def new_epoch(self):
        """the observer continues after a restart of Apache Kafka"""
        self.kafka.stop()
        self.start_kafka()
        self.change()
        check_metadata(self.yeoul, self.kafka, self.names)

    def logs(self):
        """the logs are equal"""
        committed = self.yeoul.status().high_watermark
        self.yeoul.stop()
        return check_logs(self.nodes, committed)
