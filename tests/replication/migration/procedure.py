"""Follows docs/how-to/operate/migration.md under load, to Yeoul and back. Kafka's Java clients compare the state before and after each direction.

It runs at night. Further variants have Apache Kafka 4.3.1, separate controllers, and a node of Apache Kafka that is killed.
"""

import contextlib
import re

import pytest

from tests.harness.broker import TEST_JVM
from tests.harness.clusters import BROKER, COMBINED, CONTROLLER
from tests.harness.migration.hosts import Hosts
from tests.harness.migration.shop import Shop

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
    """The steps of the page, and the inventory of the cluster before the current direction."""

    def __init__(self, cluster, shop, kills_apache_kafka):
        self.cluster, self.shop, self.kills_apache_kafka = cluster, shop, kills_apache_kafka
        self.before = {}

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
        assert not missing, f"the inventory has no {missing}"
        print(f"{len(self.before)} items")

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
        assert node.is_running()
        assert node.process is not first_process, f"node {node.id} was not restarted"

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
            assert node.is_apache_kafka() == (program != "Yeoul"), f"node {node.id} runs {node.kind}"
            assert re.search(rf"^{node.id} .* {program} ", output, re.MULTILINE), (
                f"the check does not show {program} for node {node.id}: {output}"
            )

    def compare(self):
        after = self.inventory()
        changed = sorted(name for name in self.before.keys() | after.keys() if self.before.get(name) != after.get(name))
        assert not changed, "".join(
            f"\n{name}\n  before: {self.before.get(name)}\n  after:  {after.get(name)}" for name in changed
        )

    def resume(self, name):
        seen = self.shop.java.call(f"resume {name}")
        new_id = seen.pop("new producer id")
        old_ids = [
            int(re.match(r"\[(\d+)", text)[1]) for item, text in self.before.items() if item.startswith("transaction ")
        ]
        assert new_id > max(old_ids), f"a new producer got the id {new_id}, after the ids {old_ids}"
        assert seen == RESUMED, f"expected {RESUMED}, but the clients saw {seen}"


@pytest.mark.nightly
@pytest.mark.parametrize(
    ("release", "roles", "kills_apache_kafka"),
    [
        pytest.param("apache-kafka", [COMBINED] * 3, False, id="combined-nodes"),
        pytest.param("apache-kafka-4.3.1", [COMBINED] * 3, True, id="from-4.3.1"),
        pytest.param("apache-kafka", [BROKER] * 3 + [CONTROLLER] * 3, False, id="separate-controllers"),
    ],
)
def test_a_secured_cluster_follows_the_page_there_and_back(tmp_path, release, roles, kills_apache_kafka):
    with Hosts(tmp_path, release, TEST_JVM, roles, PROPERTIES) as cluster, Shop(cluster, TEST_JVM) as shop:
        move = Move(cluster, shop, kills_apache_kafka)

        # Apache Kafka serves producers and all kinds of groups, and stores state of every kind.
        move.start_load()
        move.fill("kafka", "10.0.0.1")

        # The check finds no blocker, and each node moves to Yeoul.
        move.prepare()
        move.move()

        # Nothing is missing on Yeoul. Transactions, queues and logins continue there.
        move.compare()
        move.resume("kafka")

        # Yeoul stores state of every kind. Each node returns, the first after kill -9.
        move.fill("yeoul", "10.0.0.2")
        move.move_back()

        # Nothing is missing on Apache Kafka. Transactions, queues and logins continue there.
        move.compare()
        move.resume("yeoul")

        # No write has failed, and each group has read each record.
        print(shop.finish())
