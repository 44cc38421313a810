"""Follows docs/how-to/operate/migration.md under load, to Yeoul and back. Kafka's Java clients compare the state before and after each direction.

It needs NIGHTLY. Further variants have Apache Kafka 4.3.1, separate controllers, and a node of Apache Kafka that is killed.
"""

import contextlib
import re
import tempfile

from tests.harness.broker import TEST_JVM
from tests.harness.checks import check
from tests.harness.clusters import BROKER, COMBINED, CONTROLLER
from tests.replication.migration.hosts import Hosts
from tests.replication.migration.shop import Shop

PROPERTIES = {
    "offsets.topic.num.partitions": 3,
    "transaction.state.log.num.partitions": 3,
    "share.coordinator.state.topic.num.partitions": 3,
    "group.streams.initial.rebalance.delay.ms": 0,
    "log.cleaner.backoff.ms": 3000,
    "log.cleaner.dedupe.buffer.size": 2_000_000,
    # Idle nodes then need less CPU time.
    "metadata.max.idle.interval.ms": 0,
    "num.io.threads": 2,
    "num.network.threads": 1,
}
# The producers are fast while leaders change. At other times they are slow, which saves most of the CPU time.
BUSY_PAUSE_MS, QUIET_PAUSE_MS = 400, 10_000
# The first word of each name in an inventory.
KINDS = {
    "acl",
    "broker",
    "certificate",
    "cluster",
    "compacted",
    "credentials",
    "feature",
    "group",
    "offset",
    "producers",
    "quota",
    "record",
    "search",
    "setting",
    "share-offset",
    "token",
    "topic",
    "transaction",
}
RESUMED = {
    "commit of the fenced producer": "ProducerFencedException",
    "payments": ["committed after"] * 3 + ["committed before"] * 3,
    "offsets": ["committed"],
    "queue": ["job-2, delivery 2"],
    "deletion with password": "TopicAuthorizationException",
    "deletion with token": "TopicAuthorizationException",
    "deletion with wrong password": "SaslAuthenticationException",
}


class Move:
    def __init__(self, cluster, shop, kills_apache_kafka):
        self.cluster, self.shop, self.kills_apache_kafka = cluster, shop, kills_apache_kafka
        self.before = {}

    def steps(self):
        return [
            ("Apache Kafka serves producers and all kinds of groups", self.start_load),
            ("Apache Kafka stores state of every kind", self.fill, "kafka", "10.0.0.1"),
            ("the check finds no blocker", self.prepare),
            ("each node moves to Yeoul", self.move),
            ("nothing is missing on Yeoul", self.compare),
            ("transactions, queues and logins continue on Yeoul", self.resume, "kafka"),
            ("Yeoul stores state of every kind", self.fill, "yeoul", "10.0.0.2"),
            ("each node returns, the first after kill -9", self.move_back),
            ("nothing is missing on Apache Kafka", self.compare),
            ("transactions, queues and logins continue on Apache Kafka", self.resume, "yeoul"),
            ("no write has failed, and each group has read each record", self.shop.finish),
        ]

    def start_load(self):
        self.shop.write(QUIET_PAUSE_MS)
        self.shop.call("read")
        self.shop.wait_for(
            lambda records, _: [name for name in records if not records[name]], "each client has records"
        )

    def fill(self, name, address):
        for node in self.cluster.brokers:
            node.renew_certificate(name)
        self.shop.java.call(f"fill {name} {address}")
        self.before = self.inventory()
        missing = KINDS - {item.split()[0] for item in self.before}
        check(not missing, f"the inventory has no {missing}")
        return f"{len(self.before)} items"

    def inventory(self):
        certificates = {f"certificate {node.id}": node.certificate() for node in self.cluster.brokers}
        return self.shop.java.call("inventory") | certificates

    def prepare(self):
        for node in self.cluster.nodes:
            node.follow("Prepare")

    def move(self):
        nodes = self.cluster.in_order()
        for node in nodes:
            self.follow(node, "Move a node", crashes=self.kills_apache_kafka and node is nodes[1])
        self.check_programs("Yeoul")

    def move_back(self):
        for node in self.cluster.nodes:
            node.follow("Return to Apache Kafka")
        nodes = self.cluster.in_order()
        for node in nodes:
            self.follow(node, "Return a node", crashes=node is nodes[0])
        self.check_programs("Apache Kafka")

    def follow(self, node, heading, crashes):
        """All clients must continue while the node is down, and after it leads again."""
        first_process = node.process

        @contextlib.contextmanager
        def around(command):
            stops = command == "systemctl stop kafka"
            with self.busy() if stops or "leader-election" in command else contextlib.nullcontext():
                if stops and crashes:
                    node.kill()
                yield

        node.follow(heading, around)
        check(node.is_running() and node.process is not first_process, f"node {node.id} was not restarted")

    @contextlib.contextmanager
    def busy(self):
        self.shop.call(f"pace {BUSY_PAUSE_MS}")
        yield
        self.shop.advance()
        self.shop.call(f"pace {QUIET_PAUSE_MS}")

    def check_programs(self, program):
        output = self.cluster[1].follow(
            "Check the result" if self.cluster[1].roles == COMBINED else "Separate controllers"
        )
        for node in self.cluster.nodes:
            check(node.is_apache_kafka() == (program != "Yeoul"), f"node {node.id} runs {node.kind}")
            check(
                re.search(rf"^{node.id} .* {program} ", output, re.MULTILINE),
                f"the check does not show {program} for node {node.id}: {output}",
            )

    def compare(self):
        after = self.inventory()
        changed = sorted(name for name in self.before.keys() | after.keys() if self.before.get(name) != after.get(name))
        check(
            not changed,
            "".join(f"\n{name}\n  before: {self.before.get(name)}\n  after:  {after.get(name)}" for name in changed),
        )

    def resume(self, name):
        seen = self.shop.java.call(f"resume {name}")
        new_id = seen.pop("new producer id")
        old_ids = [
            int(re.match(r"\[(\d+)", text)[1]) for item, text in self.before.items() if item.startswith("transaction ")
        ]
        check(new_id > max(old_ids), f"a new producer got the id {new_id}, after the ids {old_ids}")
        check(seen == RESUMED, f"expected {RESUMED}, but the clients saw {seen}")


def follow_the_page(suite, title, release, roles, kills_apache_kafka=False):
    with tempfile.TemporaryDirectory(prefix="yeoul-migration-") as home:
        with Hosts(home, release, TEST_JVM, roles, PROPERTIES) as cluster, Shop(cluster, TEST_JVM) as shop:
            if not all(
                suite.step(f"{title}: {step}", *call) for step, *call in Move(cluster, shop, kills_apache_kafka).steps()
            ):
                cluster.report_failure()


def run(suite):
    if not suite.nightly("a secured cluster follows docs/how-to/operate/migration.md there and back"):
        return
    variants = [
        ("combined nodes", "apache-kafka", [COMBINED] * 3),
        ("from 4.3.1", "apache-kafka-4.3.1", [COMBINED] * 3, True),
        ("separate controllers", "apache-kafka", [BROKER] * 3 + [CONTROLLER] * 3),
    ]
    for title, *variant in variants:
        suite.step(title, follow_the_page, suite, title, *variant)
