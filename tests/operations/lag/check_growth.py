"""`topics --alter --keep-key-order`, and the same change in the console."""

import json
import shlex
import subprocess
import zlib
from collections import defaultdict

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic

from tests.harness.broker import java, yeoul_binary
from tests.harness.checks import wait_until
from tests.harness.clusters import BROKER, CONTROLLER, Cluster
from tests.harness.console.web import Browser, console_broker

SECONDS_MAX = 40
KEYS = [f"key-{number}" for number in range(24)]
PROPERTIES = {
    "group.consumer.heartbeat.interval.ms": 200,
    "group.consumer.min.heartbeat.interval.ms": 200,
    "group.consumer.assignment.interval.ms": 0,
    "offsets.topic.num.partitions": 1,
    "transaction.state.log.num.partitions": 1,
}
CLASSIC = {"heartbeat.interval.ms": 200}
PROTOCOLS = {
    "eager": CLASSIC,
    "cooperative": CLASSIC | {"partition.assignment.strategy": "cooperative-sticky"},
    "kip848": {"group.protocol": "consumer"},
}


class Topic:
    """A topic with two partitions. The value of a record counts the records of its key."""

    def __init__(self, broker, name, replicas=1, **config):
        self.name, self.bootstrap, self.rounds = name, broker.bootstrap, 0
        self.settings = {"bootstrap.servers": broker.bootstrap, "log_level": 0, "reconnect.backoff.max.ms": 200}
        self.admin, self.producer = AdminClient(self.settings), Producer(self.settings)
        self.admin.create_topics([NewTopic(name, 2, replicas, config=config)])[name].result(SECONDS_MAX)

    def produce(self, count, rounds=2):
        """Writes each key as a producer does that knows `count` partitions."""
        wait_until(
            lambda: len(self.producer.list_topics(self.name, 5).topics[self.name].partitions) >= count,
            SECONDS_MAX,
            "the partitions exist",
        )
        errors = []
        for number in range(self.rounds, self.rounds + rounds):
            for key in KEYS:
                self.producer.produce(
                    self.name,
                    str(number),
                    key,
                    zlib.crc32(key.encode()) % count,
                    on_delivery=lambda error, _: errors.append(error),
                )
        self.rounds += rounds
        assert self.producer.flush(SECONDS_MAX) == 0
        assert not any(errors), f"producing failed: {set(errors)}"

    def alter(self, flags, code=0, program="yeoul"):
        command = [
            program,
            *(["topics"] if program == "yeoul" else []),
            "--bootstrap-server",
            self.bootstrap,
            "--alter",
            "--topic",
            self.name,
        ]
        done = subprocess.run(
            [*command, *flags.split()], executable=yeoul_binary(), capture_output=True, text=True, timeout=SECONDS_MAX
        )
        assert done.returncode == code, f"{flags} exited with {done.returncode}: {done.stdout}{done.stderr}"
        return done

    def grow(self, count, delay="0"):
        return self.alter(f"--partitions {count} --keep-key-order --key-order-delay {delay}")

    def ends(self):
        (future,) = self.admin.describe_configs([ConfigResource("topic", self.name)]).values()
        return set(filter(None, (future.result(SECONDS_MAX)["yeoul.growth.ends"].value or "").split(",")))

    def await_ends(self, count):
        wait_until(
            lambda: len({end.rpartition(":")[0] for end in self.ends()}) == count,
            SECONDS_MAX,
            f"{self.name} has {count} ends",
        )

    def count(self):
        return len(self.admin.list_topics(self.name, 5).topics[self.name].partitions)


class Group:
    """Two members. They do not read the first two partitions while the group is stuck."""

    def __init__(self, topic, name, settings, is_stuck=True, pattern=None):
        self.topic, self.name, self.is_stuck, self.records = topic, name, is_stuck, defaultdict(list)
        defaults = {
            "group.id": name,
            "auto.offset.reset": "earliest",
            "auto.commit.interval.ms": 100,
            "fetch.wait.max.ms": 50,
            "topic.metadata.refresh.interval.ms": 200,
        }
        self.members = [Consumer(topic.settings | defaults | settings) for _ in range(2)]
        self.is_incremental = settings.keys() & {"group.protocol", "partition.assignment.strategy"}
        for member in self.members:
            member.subscribe([pattern or topic.name], on_assign=self.assign)

    def assign(self, member, partitions):
        (member.incremental_assign if self.is_incremental else member.assign)(partitions)
        # librdkafka remembers a pause from an earlier assignment.
        member.resume([partition for partition in partitions if not self.is_stuck])
        member.pause([partition for partition in partitions if self.is_stuck and partition.partition < 2])

    def resume(self):
        self.is_stuck = False
        for member in self.members:
            member.resume(member.assignment())

    def poll(self):
        for message in (
            message for member in self.members for message in member.consume(500, 0.005) if not message.error()
        ):
            self.records[message.key().decode()].append(int(message.value()))

    def has_all(self):
        return all(len(set(self.records[key])) == self.topic.rounds for key in KEYS)

    def close(self):
        for member in self.members:
            member.close()


def poll_until(groups, condition, sentence, seconds=SECONDS_MAX):
    wait_until(lambda: ([group.poll() for group in groups], all(map(condition, groups)))[1], seconds, sentence, pause=0)


def check_order(name, records, rounds):
    """A rebalance can repeat records, so only the first delivery counts."""
    first_deliveries = {key: list(dict.fromkeys(records[key])) for key in KEYS}
    assert first_deliveries == {key: list(range(rounds)) for key in KEYS}, f"the order of group {name}"


def drain(groups):
    for group in groups:
        group.resume()
    poll_until(groups, Group.has_all, "all records arrive")
    for group in groups:
        check_order(group.name, group.records, group.topic.rounds)
        group.close()


def is_withheld(nodes, group, count):
    lines = (line for node in nodes for line in node.log.read_text().splitlines())
    return any(
        "withholds partitions" in line and group.name in line and f"partitions={count}" in line for line in lines
    )


@pytest.fixture(scope="module")
def broker():
    with console_broker(PROPERTIES) as broker:
        yield broker


@pytest.fixture(scope="module")
def compacted(broker):
    return Topic(broker, "compacted", **{"cleanup.policy": "compact"})


@pytest.fixture(scope="module")
def source(broker):
    """A topic that looks as if the Streams application totals reads it."""
    source = Topic(broker, "source")
    Topic(broker, "totals-store-changelog")
    application = Consumer(source.settings | {"group.id": "totals"})
    application.commit(offsets=[TopicPartition(source.name, 0, 0)], asynchronous=False)
    application.close()
    return source


def lagging_groups_keep_the_order(broker, nodes, fail, replicas=1):
    topic = Topic(broker, "orders", replicas)
    topic.produce(2)
    groups = [Group(topic, f"lagging-{name}", settings) for name, settings in PROTOCOLS.items()]
    groups += [Group(topic, f"pattern-{name}", PROTOCOLS[name], pattern="^ord.*") for name in ("eager", "kip848")]
    # A growth during a cooperative revocation makes librdkafka ignore later rebalances: see docs/how-to/develop/clients.md.
    poll_until(
        groups,
        lambda group: all(len(member.assignment()) == 1 for member in group.members),
        "each member has one partition",
    )
    assert topic.grow(4, "1s").stderr == ""
    topic.produce(2)
    topic.produce(4)
    topic.await_ends(2)
    topic.grow(8)
    topic.produce(8)
    poll_until(groups, lambda group: is_withheld(nodes, group, 6), "the coordinator withholds six partitions")
    fail()
    groups.append(Group(topic, "created-later", CLASSIC))
    poll_until(
        groups, lambda group: is_withheld(nodes, group, 6), "the coordinator withholds six partitions of the new group"
    )
    assert [group.records for group in groups if group.records] == []
    drain(groups)


@pytest.mark.parametrize(
    ("settings", "seconds"),
    [
        pytest.param({}, SECONDS_MAX, id="with-commits"),
        pytest.param({"enable.auto.commit": False}, 120, id="without-commits", marks=pytest.mark.nightly),
    ],
)
def test_a_group_that_starts_at_the_end_loses_nothing(broker, settings, seconds):
    topic = Topic(broker, f"latest-{len(settings)}")
    topic.produce(2)
    topic.grow(4)
    group = Group(topic, topic.name, CLASSIC | settings | {"auto.offset.reset": "latest"}, is_stuck=False)
    poll_until([group], lambda group: is_withheld([broker], group, 2), "the coordinator withholds the new partitions")
    topic.produce(4, rounds=1)
    moved = [key for key in KEYS if zlib.crc32(key.encode()) % 4 >= 2]

    def has_moved_keys(group):
        # librdkafka commits a partition only after it has read a record there.
        for partition in (0, 1):
            topic.producer.produce(topic.name, "0", "other", partition)
        return all(group.records[key] == [2] for key in moved)

    poll_until([group], has_moved_keys, "the records of the withheld partitions arrive", seconds)
    group.close()


def test_an_end_follows_the_last_committed_record(broker):
    topic = Topic(broker, "payments")
    producer = Producer(topic.settings | {"transactional.id": topic.name})
    producer.init_transactions(SECONDS_MAX)

    for partitions, end in [
        ([0, 0], producer.commit_transaction),
        ([0] * 9 + [1], producer.abort_transaction),
        ([1], None),
    ]:
        producer.begin_transaction()
        for partition in partitions:
            producer.produce(topic.name, "x", partition=partition, timestamp=4_000)
        assert producer.flush(SECONDS_MAX) == 0
        if end:
            end(SECONDS_MAX)

    topic.grow(4)
    topic.await_ends(1)
    assert topic.ends() == {"2:0:2"}
    assert "still in progress" in topic.alter("--partitions 8", 1).stderr, (
        "a further growth does not wait for the open transaction"
    )

    producer.commit_transaction(SECONDS_MAX)
    next(iter(topic.admin.delete_records([TopicPartition(topic.name, 0, 2)]).values())).result(SECONDS_MAX)
    wait_until(
        lambda: topic.ends() == {"2:0:2", "2:0:0", "2:1:3"},
        SECONDS_MAX,
        "the open transaction counts, and deleted records do not",
    )


def test_the_command_refuses_what_breaks_the_order_and_warns_without_the_flag(broker, compacted, source):
    plain = Topic(broker, "plain")

    for topic, count, words in [
        (plain, 5, "multiple of 2"),
        (compacted, 4, "compacted topic"),
        (source, 4, "application totals reads"),
    ]:
        assert words in topic.alter(f"--partitions {count} --keep-key-order", 1).stderr, (
            f"the error does not say: {words}"
        )
        assert topic.count() == 2
        assert topic.ends() == set()

    done = plain.alter("--partitions 3")
    assert done.stdout == "", f"{done}"
    assert "keys move" in done.stderr

    done = plain.alter("--partitions 4", program="kafka-topics.sh")
    assert done.stdout == ""
    assert done.stderr == ""

    done = plain.alter("--partitions 8 --keep-key-order --output json")
    assert json.loads(done.stdout) == [{"topic": "plain", "oldPartitions": 4, "partitions": 8, "delayMs": 660_000}]


@pytest.mark.usefixtures("compacted", "source")
def test_the_console_adds_partitions_with_the_same_rules(broker):
    browser, topic = Browser(broker), Topic(broker, "web.clicks")
    path = f"/topics/{topic.name}/add-partitions"
    browser.get(f"/topics/{topic.name}/partitions").page.one("a", href=path)
    browser.request("GET", f"{path}?partitions=5&keys=keep").expect(400).says("multiple of 2")
    browser.get(f"{path}?partitions=5&keys=move").says("Keys move to other partitions")
    browser.submit(browser.submit(browser.get(path), "Preview").says("after 11 min"), "Add 2 partitions")
    assert topic.count() == 4

    browser.api(path, "POST", {"partitions": 8, "keep_key_order": True}, 409)
    body = {"partitions": 4, "keep_key_order": True, "delay_ms": 0, "dry_run": True}
    browser.api("/topics/compacted/add-partitions", "POST", body, 409)
    wait_until(lambda: "totals" in json.dumps(browser.api("/groups")), SECONDS_MAX, "the sample has the application")
    assert "Kafka Streams" in json.dumps(browser.api("/topics/source/add-partitions", "POST", body, 409)), (
        "the error has another reason"
    )

    other = Topic(broker, "web.views")
    command = shlex.split(browser.api(f"/topics/{other.name}/add-partitions", "POST", body)["command"])
    subprocess.run(command, executable=yeoul_binary(), capture_output=True, check=True, timeout=SECONDS_MAX)
    other.await_ends(2)


def test_lagging_groups_keep_the_order_through_two_growths_and_a_crash(broker):
    def crash():
        broker.kill()
        broker.start()

    lagging_groups_keep_the_order(broker, [broker], crash)


@pytest.mark.nightly
@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_java_keeps_the_order(broker, protocol):
    topic = Topic(broker, f"java-{protocol}")
    topic.produce(2, rounds=200)
    topic.grow(4)
    topic.produce(4)
    flags = (
        f"--bootstrap-server {broker.bootstrap} --topic {topic.name} --group {topic.name} --from-beginning --formatter-property print.key=true "
        f"--max-messages {topic.rounds * len(KEYS)} --command-property group.protocol={protocol}"
    )
    command = java(["org.apache.kafka.tools.consumer.ConsoleConsumer", *flags.split()])
    records = defaultdict(list)

    for line in subprocess.run(
        command, capture_output=True, text=True, check=True, timeout=3 * SECONDS_MAX
    ).stdout.splitlines():
        key, _, value = line.partition("\t")
        records[key].append(int(value) if key in KEYS else value)

    check_order(topic.name, records, topic.rounds)


@pytest.mark.nightly
def test_groups_keep_the_order_when_their_coordinator_in_a_cluster_fails(tmp_path):
    properties = PROPERTIES | {"offsets.topic.replication.factor": 3}
    with Cluster(tmp_path, (CONTROLLER, BROKER, BROKER, BROKER), properties=properties) as cluster:

        def kill_coordinator():
            cluster[cluster.partition("__consumer_offsets").leader].kill()

        lagging_groups_keep_the_order(cluster, cluster.brokers, kill_coordinator, replicas=3)
