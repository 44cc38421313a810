"""Java's consumer and librdkafka with `group.protocol=consumer` (KIP-848), in one group that converts and survives `kill -9`."""

import json
import subprocess
import tempfile
import threading
import urllib.request

from confluent_kafka import Consumer, Producer, TopicPartition

from tests.compatibility.clients.observer import Observer
from tests.compatibility.clients.proxy import Proxy
from tests.harness.broker import Broker, java, yeoul_binary
from tests.harness.checks import Failure, check, wait_until
from tests.harness.ports import reserve_port

GROUP, TOPIC, LATER_TOPIC, PARTITIONS = "converting", "orders", "orders-later", 6
SECONDS_MAX = 60
PROPERTIES = {"group.consumer.min.heartbeat.interval.ms": "300", "group.consumer.heartbeat.interval.ms": "300"}
RETRIES = {"log_level": 0, "reconnect.backoff.max.ms": 100, "retry.backoff.max.ms": 100}


class Librdkafka:
    """A member that reads in `poll`."""

    def __init__(self, broker, name, topic, settings):
        self.consumer = Consumer(
            {
                "bootstrap.servers": broker.bootstrap,
                "group.id": GROUP,
                "client.id": name,
                **RETRIES,
                "auto.offset.reset": "earliest",
                "fetch.wait.max.ms": 50,
                **settings,
            }
        )
        self.topic, self.values, self.losses = topic, [], []
        self.subscribe()

    def subscribe(self):
        self.consumer.subscribe([self.topic], on_lost=lambda _, partitions: self.losses.append(partitions))

    def poll(self):
        messages = self.consumer.consume(1_000, 0.01)
        self.values += [message.value().decode() for message in messages if not message.error()]
        # librdkafka does not repeat a failed OffsetFetch, and never reads that partition (its issue 5586).
        if any("Failed to fetch committed offsets" in message.error().str() for message in messages if message.error()):
            self.consumer.unsubscribe()
            self.subscribe()
        return {(partition.topic, partition.partition) for partition in self.consumer.assignment()}

    def close(self):
        self.consumer.close()


class Java:
    """Kafka's verifiable consumer."""

    def __init__(self, broker):
        command = java(
            [
                "org.apache.kafka.tools.VerifiableConsumer",
                "--bootstrap-server",
                broker.bootstrap,
                "--topic",
                TOPIC,
                "--verbose",
                "--group-id",
                GROUP,
                "--group-protocol",
                "consumer",
                "--reset-policy",
                "earliest",
            ],
            log_level="OFF",
        )
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
        self.values, self.partitions = [], set()
        self.reader = threading.Thread(target=self.read, daemon=True)
        self.reader.start()

    def read(self):
        for event in (json.loads(line) for line in self.process.stdout if line.startswith("{")):
            partitions = {(one["topic"], one["partition"]) for one in event.get("partitions", [])}
            if event["name"] == "record_data":
                self.values.append(event["value"])
            elif event["name"] == "partitions_assigned":
                self.partitions = self.partitions | partitions
            elif event["name"] == "partitions_revoked":
                self.partitions = self.partitions - partitions

    def poll(self):
        return self.partitions

    def close(self):
        self.process.terminate()
        self.process.wait(SECONDS_MAX)
        self.reader.join(SECONDS_MAX)


class Group:
    """Each step changes the members while a producer writes, and waits until they have even shares and all records."""

    def __init__(self, broker):
        self.broker = broker
        self.create_first_topic()
        self.producer = Producer({"bootstrap.servers": broker.bootstrap, "enable.idempotence": True, **RETRIES})
        self.members, self.former, self.sent = {}, [], 0

    def create_first_topic(self):
        Observer(self.broker.port).create(TOPIC, PARTITIONS, {})

    def steps(self):
        yield "a classic member reads", self.start_classic
        yield "librdkafka with a regular expression and Java convert the group", self.upgrade
        yield "a transaction commits offsets with a member epoch", self.commit_in_transaction
        yield "all members keep their partitions after kill -9", self.crash
        yield "the regular expression finds a new topic", self.create_topic
        yield "the group converts back when only the classic member stays", self.downgrade
        if self.broker.kind == "yeoul":
            yield "the tool, the log and a metric name the cause of the last rebalance", self.explain

    def settle(self, sizes):
        def has_shares():
            for partition in range(PARTITIONS):
                self.sent += 1
                self.producer.produce(TOPIC, str(self.sent), partition=partition)
            shares = [member.poll() for member in self.members.values()]
            return sorted(map(len, shares)) == sizes and len(set().union(*shares)) == sum(sizes) and shares

        def has_all():
            for member in self.members.values():
                member.poll()
            return len(set(self.values())) == self.sent

        shares = wait_until(has_shares, SECONDS_MAX, f"the members have {sizes} partitions")
        try:
            wait_until(has_all, SECONDS_MAX, "the members have read all records")
        except Failure as failure:
            missing = sorted(set(range(1, self.sent + 1)) - set(map(int, self.values())))
            raise Failure(
                f"{failure}; {len(missing)} are missing, first {missing[:20]}, and {self.producer.flush(0)} are unsent"
            ) from None
        return shares

    def values(self):
        return [value for member in (*self.members.values(), *self.former) for value in member.values]

    def expect_type(self, group_type):
        listed = Observer(self.broker.port).ask("ListGroups", 5, {"types_filter": [group_type]})["groups"]
        check([group["group_id"] for group in listed] == [GROUP], f"the {group_type} groups are {listed}")

    def start_classic(self):
        settings = {"partition.assignment.strategy": "cooperative-sticky", "heartbeat.interval.ms": 100}
        self.members["classic"] = Librdkafka(self.broker, "classic", TOPIC, settings)
        self.settle([6])

    def upgrade(self):
        self.members["java"] = Java(self.broker)
        self.members["regex"] = Librdkafka(self.broker, "regex", f"^{TOPIC}.*", {"group.protocol": "consumer"})
        self.settle([2, 2, 2])
        self.expect_type("consumer")

    def commit_in_transaction(self):
        consumer = self.members["regex"].consumer
        self.settle([2, 2, 2])
        position = consumer.position(consumer.assignment())[0]
        producer = Producer({"bootstrap.servers": self.broker.bootstrap, "transactional.id": GROUP, **RETRIES})
        producer.init_transactions(SECONDS_MAX)
        producer.begin_transaction()
        producer.send_offsets_to_transaction([position], consumer.consumer_group_metadata(), SECONDS_MAX)
        producer.commit_transaction(SECONDS_MAX)
        (committed,) = consumer.committed([TopicPartition(TOPIC, position.partition)], SECONDS_MAX)
        check(committed.offset == position.offset, f"the group has {committed} instead of {position}")

    def crash(self):
        before = self.settle([2, 2, 2])
        self.broker.kill()
        self.broker.restart()
        check(self.settle([2, 2, 2]) == before, "the assignment has changed")

    def create_topic(self):
        Observer(self.broker.port).create(LATER_TOPIC, 1, {})
        self.settle([2, 2, 3])

    def downgrade(self):
        for name, sizes in (("regex", [3, 3]), ("java", [6])):
            self.former.append(self.members.pop(name))
            self.former[-1].close()
            self.settle(sizes)
        self.expect_type("classic")
        losses = self.members["classic"].losses + self.former[0].losses
        check(not losses, f"the coordinator fenced members, which lost {losses}")
        return f"{self.sent:,} records, {len(self.values()) - self.sent} read twice"

    def explain(self):
        command = [
            yeoul_binary(),
            "consumer-groups",
            "--bootstrap-server",
            self.broker.bootstrap,
            "--describe",
            "--group",
            GROUP,
            "--state",
        ]
        done = subprocess.run(command, capture_output=True, text=True, timeout=SECONDS_MAX)
        cause = f"(client consumer-{GROUP}-1 at /127.0.0.1) left"
        check(
            "(member_left)" in done.stderr and cause in done.stderr and "rebalance" not in done.stdout,
            f"the tool printed {done}",
        )
        check(cause in self.broker.log.read_text(), f"the broker logged {self.broker.last_words()}")
        with urllib.request.urlopen(
            f"http://127.0.0.1:{self.broker.metrics_port}/metrics", timeout=SECONDS_MAX
        ) as response:
            lines = [
                line
                for line in response.read().decode().splitlines()
                if "member_left" in line and not line.endswith(" 0")
            ]
        wanted = [
            f'yeoul_group_rebalances_total{{protocol="{name}",cause="member_left"}} 1'
            for name in ("classic", "consumer")
        ]
        check(lines == wanted, f"the metrics are {lines}")

    def close(self):
        for member in self.members.values():
            member.close()


def observed_broker(home, kind):
    """Apache Kafka ignores the setting for metrics."""
    broker = Broker(home, kind, PROPERTIES)
    broker.metrics_port = reserve_port()
    broker.extra = {**broker.extra, "yeoul.http.listener": f"127.0.0.1:{broker.metrics_port}"}
    return broker


def join_over_a_slow_link(kind):
    """librdkafka uses the heartbeat interval as its request timeout, so the interval must exceed the round-trip time."""
    with (
        tempfile.TemporaryDirectory(prefix="yeoul-slow-link-") as home,
        Proxy() as proxy,
        Broker(
            home, kind, {"advertised.listeners": f"PLAINTEXT://{proxy.bootstrap}", "offsets.topic.num.partitions": "1"}
        ) as broker,
    ):
        proxy.broker_port = broker.port
        producer = Producer({"bootstrap.servers": proxy.bootstrap})
        producer.produce(TOPIC, b"first")
        check(producer.flush(SECONDS_MAX) == 0, "the broker has not created the topic")
        proxy.delay_seconds = 1.4
        member = Librdkafka(proxy, "distant", TOPIC, {"group.protocol": "consumer"})
        wait_until(member.poll, SECONDS_MAX, "the member has a partition")
        proxy.delay_seconds = 0
        member.close()


def run(suite, kind):
    """Runs the steps on a broker of their own, because they kill it."""
    with tempfile.TemporaryDirectory(prefix="yeoul-consumer-protocol-") as home, observed_broker(home, kind) as broker:
        group = Group(broker)
        if not all(suite.step(f"consumer protocol: {title}", action) for title, action in group.steps()):
            suite.last_words_of(broker)
        group.close()
    suite.nightly_step(
        "consumer protocol: librdkafka joins over a link with 1.4 s of delay", lambda: join_over_a_slow_link(kind)
    )
