"""An application moves from Apache Kafka 3.9 with ZooKeeper to Yeoul and back, with the commands of the guide to MirrorMaker 2."""

import contextlib
import itertools
import json
import os
import random
import re
import shlex
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient, NewTopic

from tests.harness.broker import REPOSITORY, START_SECONDS_MAX, Broker, yeoul_binary
from tests.harness.checks import wait_until
from tests.harness.commands import yeoul
from tests.harness.documents import blocks
from tests.harness.isolation import read_committed
from tests.harness.program import Program
from tests.harness.registries import add_registry
from tests.harness.security.acls import AUTHORIZER
from tests.replication.migration.mixing import KAFKA_3_9
from tests.replication.migration.zookeeper_clusters import ZooKeeper

pytestmark = [pytest.mark.nightly, pytest.mark.yeoul_only]

GUIDE = "docs/how-to/operate/migration.md"
SECONDS_MAX = 300
DAY_MS = 86_400_000
PARTITIONS = 3
# The guide asks for the same retention on both clusters.
PROPERTIES = {
    "log.retention.ms": -1,
    "log.retention.check.interval.ms": 1_000,
    "min.insync.replicas": 1,
    "transaction.state.log.num.partitions": 1,
    **AUTHORIZER,
}
KRAFT_SETTINGS = ["process.roles", "node.id", "controller.quorum.voters", "controller.listener.names"]
TOPICS = [
    NewTopic("orders", PARTITIONS, 1),
    NewTopic("audit", 1, 1, config={"message.timestamp.type": "LogAppendTime", "message.format.version": "3.0"}),
    NewTopic("stock", 1, 1, config={"cleanup.policy": "compact", "max.message.bytes": "4000000"}),
    NewTopic("refunds", 1, 1, config={"message.downconversion.enable": "false"}),
    NewTopic("_schemas", 1, 1, config={"cleanup.policy": "compact"}),
]
# MirrorMaker itself would copy none of these unchanged.
ACLS = [
    "--allow-principal User:shop --producer --topic orders --transactional-id shop",
    "--allow-principal 'User:CN=billing, O=a shop' --operation All --topic orders --group billing",
    "--deny-principal User:* --deny-host 10.0.0.1 --operation DescribeConfigs --topic a --resource-pattern-type prefixed",
    "--allow-principal User:shop --operation IdempotentWrite --cluster",
]
SCHEMA_ID = 41


def schema(name):
    return json.dumps({"type": "record", "name": name, "fields": []}, separators=(",", ":"))


class Guide:
    """Runs the blocks of the guide in a folder, from the cluster `source` to the cluster `target`."""

    def __init__(self, home, source, target):
        self.home, self.source, self.target = home, source, target
        home.mkdir()
        (home / "examples").symlink_to(REPOSITORY / "examples")
        self.environment = os.environ | {
            "SOURCE": source.bootstrap,
            "TARGET": target.bootstrap,
            "PATH": f"{Path(yeoul_binary()).parent}:{Path(sys.executable).parent}:{os.environ['PATH']}",
        }

    def block(self, words):
        (block,) = [block for block in blocks(GUIDE) if words in block.commands]
        return block

    def shell(self, commands):
        return subprocess.run(
            ["bash", "-e", "-o", "pipefail", "-c", commands],
            cwd=self.home,
            env=self.environment,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=SECONDS_MAX,
        )

    def run(self, words):
        """Runs the block that contains these words."""
        done = self.shell(self.block(words).commands)
        assert done.returncode == 0, f"{done.args[-1]}printed:\n{done.stdout}"
        return done.stdout

    def mirror_maker(self):
        self.run("cat > mirror.properties")
        _, properties = shlex.split(self.block("connect-mirror-maker.sh").commands)
        return Program(self.home, "mirror", ["org.apache.kafka.connect.mirror.MirrorMaker", self.home / properties])

    def check(self):
        return self.shell(self.block("mirrored.py").commands)

    def expect_problems(self, *problems):
        done = self.check()
        assert done.returncode == 1, done.stdout
        assert all(problem in done.stdout for problem in problems), done.stdout

    def wait_until_caught_up(self, maker):
        """Runs the remedies that the check prints for `reports`. MirrorMaker must translate the offsets of `billing`."""

        def has_caught_up():
            maker.check_running()
            done = self.check()
            print(done.stdout)
            for remedy in re.findall(r"^  (yeoul groups reset-offsets reports .*)", done.stdout, re.MULTILINE):
                yeoul(*shlex.split(remedy)[1:])
            return done.returncode == 0

        wait_until(has_caught_up, SECONDS_MAX, "the mirror catches up", pause=2)


class Shop:
    """A producer that aborts each third transaction, the group `billing` that follows it, and the group `reports` that stays behind."""

    def __init__(self):
        self.numbers = itertools.count()
        self.committed, self.billed, self.reported = [], [], []

    def producer(self, broker):
        producer = Producer({"bootstrap.servers": broker.bootstrap, "transactional.id": "shop"})
        producer.init_transactions(SECONDS_MAX)
        return producer

    def begin(self, producer, outcome):
        """Writes a record to each partition in a new transaction, and returns the values."""
        producer.begin_transaction()
        values = [f"{outcome} {next(self.numbers)}".encode() for _ in range(PARTITIONS)]
        for partition, value in enumerate(values):
            producer.produce("orders", value, f"key {partition}", partition, headers={"outcome": outcome})
        assert producer.flush(SECONDS_MAX) == 0
        return values

    def produce(self, broker, stopped):
        producer = self.producer(broker)
        while not stopped.wait(0.1):
            for _ in range(2):
                values = self.begin(producer, "committed")
                producer.commit_transaction(SECONDS_MAX)
                self.committed += values
            self.begin(producer, "aborted")
            producer.abort_transaction(SECONDS_MAX)

    def consume(self, broker, group, values, is_done):
        """Only a new shop starts at the earliest offset. Later, a group without an offset skips records."""
        settings = {
            "bootstrap.servers": broker.bootstrap,
            "group.id": group,
            "enable.auto.commit": False,
            "auto.offset.reset": "latest" if values else "earliest",
        }
        with contextlib.closing(Consumer(settings)) as consumer:
            consumer.subscribe(["orders"])
            while not is_done():
                message = consumer.poll(0.1)
                if message:
                    assert not message.error(), message.error()
                    values.append(message.value())
                    consumer.commit(message, asynchronous=False)

    def report(self, broker, is_done):
        deadline = time.monotonic() + SECONDS_MAX
        self.consume(broker, "reports", self.reported, lambda: is_done() or time.monotonic() > deadline)
        assert is_done(), f"reports lacks {set(self.committed) - set(self.reported)}"

    def has_reported_each_partition(self):
        return len({int(value.split()[1]) % PARTITIONS for value in self.reported}) == PARTITIONS

    def wait_for_orders(self):
        count = len(self.committed) + 30
        wait_until(lambda: len(self.billed) >= count, SECONDS_MAX, "billing reads further orders")

    @contextlib.contextmanager
    def running(self, broker):
        """At the end, the producer stops first, and the consumer reads the rest."""
        producer_stopped, consumer_stopped = threading.Event(), threading.Event()
        with ThreadPoolExecutor() as threads:
            consuming = threads.submit(self.consume, broker, "billing", self.billed, consumer_stopped.is_set)
            producing = threads.submit(self.produce, broker, producer_stopped)
            try:
                self.wait_for_orders()
                yield
                self.wait_for_orders()
                producer_stopped.set()
                producing.result()
                wait_until(lambda: set(self.billed) >= set(self.committed), SECONDS_MAX, "billing reads all orders")
            finally:
                producer_stopped.set()
                consumer_stopped.set()
                producing.result()
                consuming.result()


@contextlib.contextmanager
def kafka_with_zookeeper(home):
    home.mkdir()
    broker = Broker(home, KAFKA_3_9, PROPERTIES)
    with ZooKeeper(home) as zookeeper:
        properties = {key: value for key, value in broker.properties().items() if key not in KRAFT_SETTINGS}
        broker.properties = lambda: (
            properties
            | {
                "zookeeper.connect": zookeeper.address,
                "zookeeper.connection.timeout.ms": START_SECONDS_MAX * 1_000,
                "zookeeper.session.timeout.ms": 60_000,
                "listeners": f"PLAINTEXT://{broker.bootstrap}",
                "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
            }
        )
        try:
            broker.spawn()
            wait_until(broker.answers, START_SECONDS_MAX, "Apache Kafka starts with ZooKeeper")
            yield broker
        finally:
            broker.kill()


def fill(broker):
    """Creates the topics and the ACLs, and writes the records that MirrorMaker's defaults would reject or change."""
    admin = AdminClient({"bootstrap.servers": broker.bootstrap})
    for created in admin.create_topics(TOPICS).values():
        created.result(SECONDS_MAX)
    for acl in ACLS:
        yeoul("acls", "--bootstrap-server", broker.bootstrap, "--add", *shlex.split(acl))

    now_ms = int(time.time() * 1_000)
    version = {"subject": "orders-value", "version": 1}
    producer = Producer({"bootstrap.servers": broker.bootstrap, "message.max.bytes": 4_000_000, "max.in.flight": 1})
    producer.produce("audit", "opened")
    producer.produce("stock", "old", "pen", timestamp=now_ms - 30 * DAY_MS)
    producer.produce("stock", "early", "pad", timestamp=now_ms + DAY_MS)
    producer.produce("stock", random.randbytes(3_000_000), "large")
    producer.produce("stock", None, "ink")
    producer.produce(
        "_schemas",
        json.dumps(version | {"id": SCHEMA_ID, "schema": schema("Order"), "deleted": False}),
        json.dumps({"keytype": "SCHEMA", **version, "magic": 1}),
    )
    assert producer.flush(SECONDS_MAX) == 0
    assert len(contents(broker, "stock")) == 4

    yeoul("topics", "alter", "stock", "--config", "message.timestamp.before.max.ms=60000", *server(broker))


def server(broker):
    return ["--bootstrap-server", broker.bootstrap]


def contents(broker, topic, isolation="read_committed"):
    """The records of a topic, in the order of each partition. A repeated record counts once."""
    partitions = PARTITIONS if topic == "orders" else 1
    messages = read_committed(broker.bootstrap, topic, partitions, {"isolation.level": isolation})
    records = [(it.partition(), it.timestamp()[1], it.key(), it.value(), str(it.headers())) for it in messages]
    return sorted(dict.fromkeys(records), key=lambda record: record[0])


def topics_of(broker):
    topics = AdminClient({"bootstrap.servers": broker.bootstrap}).list_topics(timeout=SECONDS_MAX).topics
    return {name for name in topics if not name.startswith("__")}


def wait_for_first_copies(maker, target):
    def has_orders():
        return maker.check_running() and "orders" in topics_of(target) and contents(target, "orders")

    wait_until(has_orders, SECONDS_MAX, "the target has the first orders", pause=1)


def switch(guide, maker, shop):
    """Follows the guide after the applications have stopped, and compares all records."""
    guide.wait_until_caught_up(maker)
    maker.stop()
    printed = guide.run("mirrored.py")
    guide.run("topics alter audit")

    for topic in TOPICS:
        copy = contents(guide.target, topic.topic, "read_uncommitted")
        assert copy == contents(guide.source, topic.topic), f"the copy of {topic.topic} has other records"
    assert {value for _, _, _, value, _ in contents(guide.target, "orders")} == set(shop.committed)
    assert contents(guide.source, "orders", "read_uncommitted") != contents(guide.source, "orders")
    return printed


def test_an_application_moves_from_zookeeper_and_back_without_a_missing_or_aborted_record(tmp_path):
    shop = Shop()
    with (
        kafka_with_zookeeper(tmp_path / "kafka") as old,
        add_registry(Broker(tmp_path / "yeoul", "yeoul", PROPERTIES)) as new,
    ):
        fill(old)
        forth = Guide(tmp_path / "forth", old, new)
        forth.run("--entity-default")
        forth.run("acls.sh")
        assert "IDEMPOTENT_WRITE" in yeoul("acls", "--list", *server(new)).stdout
        forth.expect_problems("The topic orders has 3 partitions on the source, and 0 on the target")

        with contextlib.ExitStack() as stack:
            with shop.running(old):
                shop.report(old, shop.has_reported_each_partition)
                yeoul("groups", "reset-offsets", "reports", "--topic=refunds", "--to-latest", "--execute", *server(old))
                maker = stack.enter_context(forth.mirror_maker())
                wait_for_first_copies(maker, new)
                new.kill()
                new.restart()
                forth.expect_problems("The group billing has members", "A producer still writes to orders-0")
            printed = switch(forth, maker, shop)
        forth.block("mirrored.py").check_output(printed)

        # A forgotten producer writes to the old cluster.
        producer = shop.producer(old)
        shop.begin(producer, "forgotten")
        forth.expect_problems("A transaction is open in orders-0")
        producer.commit_transaction(SECONDS_MAX)
        forth.expect_problems("MirrorMaker has not copied all records of orders-0")

        assert "LogAppendTime" in yeoul("configs", "audit", *server(new)).stdout
        assert new.registry.get(f"/schemas/ids/{SCHEMA_ID}")["schema"] == schema("Order")
        assert new.registry.register("refunds-value", schema("Refund")) > SCHEMA_ID

        back = Guide(tmp_path / "back", new, old)
        with contextlib.ExitStack() as stack:
            with shop.running(new):
                back.run("topics delete")
                yeoul("topics", "delete", "_schemas", "--execute", *server(old))
                wait_until(lambda: not topics_of(old), SECONDS_MAX, "the old cluster is empty", pause=1)
                maker = stack.enter_context(back.mirror_maker())
                wait_for_first_copies(maker, old)
            switch(back, maker, shop)

        with shop.running(old):
            pass
        shop.report(old, lambda: set(shop.reported) >= set(shop.committed))

    assert sorted(shop.billed) == sorted(shop.committed)
    assert set(shop.reported) == set(shop.committed)
    print(f"{len(shop.committed):,} orders. reports has repeated {len(shop.reported) - len(shop.committed)}")
