"""The brokers 1 and 2, and the witness 3. docs/internals/decisions/witness.md has the rules."""

import base64
import contextlib
import re
import shutil

from confluent_kafka import ShareConsumer

from tests.compatibility.clients import with_confluent, with_franz, with_java
from tests.compatibility.groups.share_delivery import GROUP_RESOURCE
from tests.harness.bad_disks import running_on
from tests.harness.broker import CLUSTER_ID
from tests.harness.checks import check, same
from tests.harness.clusters import BROKER, COMBINED, CONTROLLER, SECONDS_MAX, WITNESS, Node, error_of
from tests.harness.kafka_tools import KafkaTools
from tests.harness.mounts import small_tmpfs
from tests.harness.replica_logs import directory_of
from tests.replication.cluster import topics
from tests.replication.cluster.admin import run_tool
from tests.replication.cluster.damage import SMALL_SEGMENTS, VALUES, damage, scrub
from tests.replication.cluster.failover import Member
from tests.replication.cluster.topics import EARLIEST, LATEST, NO_LEADER, PREFERRED, expect, retried
from tests.replication.cluster.transactions import RawProducer, check_committed, write
from tests.replication.cluster.voters import (
    controller_address,
    directory_id,
    expect_exit,
    producing,
    wait_for_line,
    yeoul,
)

PROPERTIES = {
    "yeoul.journal.bytes.max": 4 << 20,
    "group.share.min.heartbeat.interval.ms": 200,
    "group.share.heartbeat.interval.ms": 200,
    "group.share.assignment.interval.ms": 0,
    "group.share.min.record.lock.duration.ms": 2_000,
    "group.share.record.lock.duration.ms": 2_000,
    **{
        f"{name}.num.partitions": 2
        for name in ("offsets.topic", "transaction.state.log", "share.coordinator.state.topic")
    },
}
TOO_FEW = {"NOT_ENOUGH_REPLICAS", "NOT_ENOUGH_REPLICAS_AFTER_APPEND"}
LARGE = "x" * 500_000
PRODUCER_ID = 1_000_000


class Topic(topics.Topic):
    """Its writes repeat like those of an idempotent producer, because a witness on a busy machine can join late."""

    def __init__(self, cluster, name, replicas=(1, 2), configs=None):
        super().__init__(cluster, name, list(replicas), configs)
        self.written = []

    def send(self, node, value):
        return self.produce(node, value, producer=(PRODUCER_ID, 0, len(self.written)))

    def offer(self, value):
        return self.at_leader(lambda node: self.send(node, value))

    def write(self, *values):
        for value in values:
            expect(retried(self.cluster, lambda value=value: self.offer(value), TOO_FEW))
            self.written.append(value)

    def fill(self):
        """Writes large records until one fails or the leader changes, and returns the error."""
        while (error := error_of(self.send(self.cluster[self.replicas[0]], LARGE))) == "NONE":
            self.written.append(LARGE)
            check(len(self.written) < 40, "the disk does not become full")
        return error


def stored_logs(node):
    """The folders of partitions, also those that await their deletion."""
    return {path.name for path in node.data.glob("*-[0-9]*") if path.is_dir()} - {"__cluster_metadata-0"}


def recover(cluster):
    cluster.start().wait_until_in_sync()
    cluster.until(lambda: not stored_logs(cluster.witness), "the witness frees its disk")


def during_absence(cluster, name):
    """Returns a topic with the values a to e. Broker 2 is down, and lacks d and e. The witness lacks a and b."""
    topic = Topic(cluster, name)
    topic.write(*"abc")
    cluster[2].kill()
    topic.write(*"de")
    check(f"{name}-0" in stored_logs(cluster.witness), "the witness has no log")
    return topic


@contextlib.contextmanager
def share_consumer(topic):
    configs = [{"name": "share.auto.offset.reset", "config_operation": 0, "value": "earliest"}]
    resource = {"resource_type": GROUP_RESOURCE, "resource_name": topic.name, "configs": configs}
    expect(topic.leader().ask("IncrementalAlterConfigs", 1, {"resources": [resource]})["responses"][0])
    settings = {
        "bootstrap.servers": topic.cluster.bootstrap,
        "group.id": topic.name,
        "log_level": 0,
        "reconnect.backoff.max.ms": 200,
    }
    with ShareConsumer(settings) as consumer:
        consumer.subscribe([topic.name])
        yield consumer


def deliver(queue, consumer, value):
    """Writes a record, and waits until the share coordinator has stored its acknowledgement."""
    received, fields = set(), {"groups": [{"group_id": queue.name, "topics": None}]}

    def is_accepted():
        received.update(message.value() for message in consumer.poll(0.1))
        groups = [
            node.ask("DescribeShareGroupOffsets", 1, fields)["groups"][0] for node in queue.cluster.running_brokers()
        ]
        return value.encode() in received and any(
            topic["partitions"][0]["lag"] == 0 for group in groups for topic in group["topics"]
        )

    queue.write(value)
    queue.cluster.until(is_accepted, f"the share group accepts {value}")


def each_node_fails(cluster):
    """writes, commits, transactions and a share group continue after kill -9 of each node"""
    plain, atomic, queue = Topic(cluster, "plain"), Topic(cluster, "atomic", [2, 1]), Topic(cluster, "queue")
    member, producer = Member(plain), RawProducer(atomic)
    with producing(plain), share_consumer(queue) as consumer:
        deliver(queue, consumer, "first")
        member.commit(0)
        for node in cluster.nodes:
            expect(producer.produce(f"before {node.id}"))
            node.kill()
            deliver(queue, consumer, f"without {node.id}")
            member.check_state(node.id - 1)
            member.commit(node.id)
            expect(producer.produce(f"without {node.id}", 1))
            producer.end(committed=True)
            check_committed(
                atomic, *(f"{time} {number}" for number in range(1, node.id + 1) for time in ("before", "without"))
            )
            recover(cluster)


def lost_disk(cluster):
    """no record is lost if one broker loses its disk while the other is away"""
    topic = during_absence(cluster, "lost")
    cluster[1].kill()
    cluster[1].replace_disk()
    cluster.start(2)
    topic.check_values("abcde")
    topic.write("f")
    cluster.wait_for_metadata(
        lambda partitions: all(found.leader == 2 for found in partitions.values()), "broker 2 leads all partitions"
    )
    cluster[1].spawn("--replace")
    topic.restore_preferred_leader()
    topic.check_values("abcdef")


def damaged_broker(cluster):
    """a broker repairs a new record from the witness, and an old one from the other broker"""
    topic = Topic(cluster, "damaged", configs=SMALL_SEGMENTS)
    topic.write(*VALUES[:10])
    cluster[2].kill()
    topic.write(*VALUES[10:])
    cluster[1].stop()
    for offset in (1, 15):
        damage(cluster[1], topic, offset)
    cluster.start(1)
    topic.wait_for(leader=1)
    expect_exit(scrub(topic), 1, "Broker 2 may have the last copy")
    cluster.start()
    cluster.until(lambda: scrub(topic)[0] == 0, "the replica is whole")
    expect_exit(scrub(topic, "--status"), 0, "This omits the witness")
    topic.check_values(VALUES)


def lost_history(cluster):
    """a broker without the history waits for the other broker, and no election shows the witness as the leader"""
    topic = during_absence(cluster, "history")
    cluster[1].kill()
    expect_exit(yeoul("storage", "recover", "-c", cluster[2].write_properties()), 0, "")
    shutil.rmtree(directory_of(cluster[2], topic.name, 0))
    cluster.start(2)
    wait_for_line(cluster[2], "start the other broker")
    expect(topic.elect(PREFERRED), "PREFERRED_LEADER_NOT_AVAILABLE")
    topic.wait_for(leader=NO_LEADER, isr=set())
    check_hidden(topic)
    check_copy_on_second_broker(topic)


def new_disk(cluster):
    """a broker with a new disk joins only when the other broker runs"""
    topic = during_absence(cluster, "new")
    cluster[1].kill()
    cluster[2].replace_disk()
    expect_exit(yeoul("server", cluster[2].write_properties(), "--replace"), 1, "cannot replace node 2")
    cluster.start(1)
    cluster[2].spawn("--replace")
    check_copy_on_second_broker(topic)


def lost_topic_id(cluster):
    """an empty log of the witness does not stay as a stray if a power failure takes its topic id"""
    path = cluster.witness.data / f"{Topic(cluster, 'empty').name}-0" / "partition.metadata"
    cluster[2].kill()
    wait_for_line(cluster[1], "partition=empty-0 isr=[1, 3]")
    cluster.witness.stop()
    path.unlink()
    cluster.start(3)
    recover(cluster)


def fenced_brokers(cluster):
    """a broker lists itself while both are fenced, so that librdkafka keeps an address"""
    cluster[2].stop()
    epoch = int(re.findall(r"registered broker=1 epoch=(\d+)", cluster[1].log.read_text())[-1])
    # This forged heartbeat fences the broker until its own next heartbeat.
    heartbeat = {
        "broker_id": 1,
        "broker_epoch": epoch,
        "offline_log_dirs": [base64.urlsafe_b64decode(directory_id(cluster[1]) + "==").hex()],
    }

    def while_fenced():
        cluster.active_controller().ask("BrokerHeartbeat", 1, heartbeat, CONTROLLER)
        answers = (cluster[1].ask("Metadata", 12, {"topics": []}) for _ in range(10))
        return next((answer for answer in answers if answer["controller_id"] == -1), None)

    same([row["node_id"] for row in cluster.until(while_fenced, "broker 1 is fenced")["brokers"]], [1])


def check_copy_on_second_broker(topic):
    recover(topic.cluster)
    topic.cluster[1].stop()
    topic.check_values(topic.written)


def deleted_records(cluster):
    """DeleteRecords does not wait for an idle witness, and deleted records do not return through a restarted witness"""
    # The first batch of the witness has the offset 3, and the log of broker 2 ends at 4.
    starts = {Topic(cluster, f"deleted-before-{start}"): start for start in (2, 3, 4, 5, 6)}
    for topic in starts:
        topic.write(*"abcd")
        same(expect(topic.delete_records(1))["low_watermark"], 1)
    cluster[2].kill()
    for topic, start in starts.items():
        topic.write(*"ef")
        same(expect(topic.delete_records(start))["low_watermark"], start)
    cluster.kill()
    cluster.start(2, 3)
    for topic, start in starts.items():
        same(topic.offset(EARLIEST), start)
        topic.write("g")
        topic.check_values(topic.written[start:], start)


def retry_of_history(cluster):
    """a broker that returns through a restarted witness recognizes the retries of deleted batches that the witness never had"""
    topic = during_absence(cluster, "retried")
    expect(topic.delete_records(5))
    topic.written.clear()
    cluster.kill()
    cluster.start(2, 3)
    topic.write(*"abcdef")
    topic.check_values("f", 5)


def check_hidden(topic):
    """No node names the witness to a client, and the witness rejects the requests for records."""
    witness, brokers = topic.cluster.witness, topic.cluster.running_brokers()
    topic.cluster.until(
        lambda: witness.partitions(topic.name) == brokers[0].partitions(topic.name), "the witness has the metadata"
    )
    for node in (*brokers, witness):
        same(
            {row["broker_id"] for row in node.ask("DescribeCluster", 2, {"include_fenced_brokers": True})["brokers"]},
            {1, 2},
        )
        metadata = node.ask("Metadata", 12, {"topics": None})
        named = {
            metadata["controller_id"],
            *node.broker_ids(),
            node.ask("FindCoordinator", 3, {"key": "any"})["node_id"],
        }
        for row in (row for described in metadata["topics"] for row in described["partitions"]):
            same(sorted(row["replica_nodes"]), [1, 2])
            named |= {row["leader_id"], *row["isr_nodes"], *row["offline_replicas"]}
        check(witness.id not in named, f"node {node.id} names the witness: {metadata}")
    expect(topic.produce(witness, "rejected", acks=1), "NOT_LEADER_OR_FOLLOWER")
    expect(topic.fetch(witness, 3), "NOT_LEADER_OR_FOLLOWER")
    fields = {"replica_id": -1, "topics": [{"name": topic.name, "partitions": [{"timestamp": LATEST}]}]}
    expect(witness.ask("ListOffsets", 7, fields)["topics"][0]["partitions"][0], "NOT_LEADER_OR_FOLLOWER")


def hidden_witness(cluster):
    """the witness serves no client, takes no replica, wins no preferred election, and frees its disk"""
    topic = Topic(cluster, "hidden")
    topic.write(*"abc")
    check_hidden(topic)
    same(cluster.reassign(topic.name, {0: [3, 1]}), {0: "INVALID_REPLICA_ASSIGNMENT"})
    three = {"name": "three", "num_partitions": 1, "replication_factor": 3}
    expect(cluster[1].ask("CreateTopics", 7, {"topics": [three]})["topics"][0], "INVALID_REPLICATION_FACTOR")
    cluster[1].stop()
    topic.write("d")
    expect(topic.elect(PREFERRED), "PREFERRED_LEADER_NOT_AVAILABLE")
    topic.wait_for(leader=2, isr={2})
    check_hidden(topic)
    topic.restore_preferred_leader()
    recover(cluster)


@contextlib.contextmanager
def on_small_disk(node):
    with small_tmpfs(node.home / "disk", 16) as disk, running_on(node.cluster, {node: disk.path}):
        yield disk


def fill_witness(cluster, name):
    """Returns a topic whose last large record has failed."""
    topic = during_absence(cluster, name)
    error = topic.fill()
    check(error in TOO_FEW, f"the write failed with {error}")
    expect(retried(cluster, lambda: topic.offer(LARGE), {"NOT_ENOUGH_REPLICAS_AFTER_APPEND"}), "NOT_ENOUGH_REPLICAS")
    wait_for_line(cluster.witness, "Start the absent broker")
    return topic


def full_witness(cluster):
    """a full witness causes NOT_ENOUGH_REPLICAS, keeps its vote and its records, and recovers when the broker returns"""
    with on_small_disk(cluster.witness):
        topic = fill_witness(cluster, "full")
        Topic(cluster, "voted", [1]).delete()
        recover(cluster)
        topic.write(LARGE)
        topic.check_values(topic.written)
        topic = fill_witness(cluster, "full-again")
        cluster.kill()
        cluster.start(2, 3)
        topic.check_values(topic.written)
        recover(cluster)
        topic.write("last")
        topic.check_values(topic.written)


def full_broker(cluster):
    """a broker with a full disk leaves the ISR as leader and as follower, and the witness takes its place"""
    with on_small_disk(cluster[2]) as disk:
        led, followed = Topic(cluster, "led", [2, 1]), Topic(cluster, "followed")
        for topic in (led, followed):
            topic.write("a")
        disk.fill()
        led.fill()
        led.wait_for(leader=1)
        for topic in (led, followed):
            topic.write(LARGE)
            topic.wait_for(isr={1})
            topic.check_values(topic.written)
        (disk.path / "filler").unlink()
        recover(cluster)


def check_rejected(node, roles, reason):
    original, node.roles = node.roles, roles
    node.format()
    node.spawn()
    try:
        code = node.process.wait(SECONDS_MAX)
    finally:
        node.kill()
        node.roles = original
    check(
        code != 0 and reason in node.log.read_text(),
        f"node {node.id} exited with {code}, but without {reason!r}: {node.last_words()}",
    )


def wrong_roles(cluster):
    """a broker cannot start as a witness, nor the witness as a broker"""
    topic = during_absence(cluster, "roles")
    check_rejected(cluster[2], WITNESS, "has the partitions of a broker")
    cluster[3].kill()
    check_rejected(cluster[3], COMBINED, "belongs to a witness")
    recover(cluster)
    cluster[3].stop()
    check_rejected(cluster[3], COMBINED, "Node 3 is the witness of this cluster")
    check_copy_on_second_broker(topic)


def second_witness(cluster):
    """a second witness exits with the reason"""
    node = Node(cluster, 4, WITNESS, "yeoul")
    node.extra = {
        "controller.quorum.voters": "",
        "controller.quorum.bootstrap.servers": ",".join(map(controller_address, cluster.nodes)),
    }
    node.format_flags = ["--no-initial-controllers"]
    check_rejected(node, WITNESS, "Node 3 is already the witness")


def apache_kafka_node(cluster):
    """an Apache Kafka broker cannot join, and the controller logs the reason"""
    node = Node(cluster, 5, BROKER, "apache-kafka")
    node.extra = {"initial.broker.registration.timeout.ms": 20_000}
    check_rejected(node, BROKER, "register")
    check(
        any("Apache Kafka does not support" in other.log.read_text() for other in cluster.nodes),
        "no controller logs the reason",
    )
    same(cluster[1].broker_ids(), {1, 2})


def kafka_tools(cluster):
    """Apache Kafka's tools see two brokers, also while the witness stores records"""
    target = f"--bootstrap-server {cluster[1].bootstrap}"
    with KafkaTools() as tools:
        run_tool(tools, "TopicCommand", f"{target} --create --topic default", "Created topic")
        cluster.partition("default")
        run_tool(
            tools, "TopicCommand", f"{target} --describe --topic default", r"Replicas: [12],[12]\s+Isr: [12],[12]\s"
        )
        run_tool(
            tools,
            "LogDirsCommand",
            f"{target} --describe --topic-list default",
            r'(?s)\A(?!.*"broker":3)(.*default-0){2}',
        )
        run_tool(tools, "FeatureCommand", f"{target} describe", "metadata.version")
        during_absence(cluster, "tools")
        run_tool(tools, "ClusterTool", f"list-endpoints {target} --include-fenced-brokers", r"\AID.*\n([12] .*\n){2}\Z")
        run_tool(
            tools, "TopicCommand", f"{target} --describe --topic tools", r"Leader: 1\s+Replicas: 1,2\s+Isr: 1\s+Elr: \s"
        )
        run_tool(tools, "GetOffsetShell", f"{target} --topic tools", "tools:0:5")


def clients(cluster):
    """Java, librdkafka and franz-go see two brokers, and their transactions and groups continue after kill -9 of each"""
    with (
        with_java.Client(cluster.bootstrap, CLUSTER_ID) as java,
        with_franz.Client(cluster.bootstrap, CLUSTER_ID) as franz,
    ):
        for client in (java, with_confluent.Client(cluster.bootstrap, CLUSTER_ID), franz):
            same(client.describe_cluster()[1], {node.id: node.bootstrap for node in cluster.brokers})
            continue_through_kills(client, Topic(cluster, client.name))


def continue_through_kills(client, topic):
    with contextlib.closing(client.transactional(topic.name)) as producer:
        for node in topic.cluster.brokers:
            values = [f"before {node.id}", f"without {node.id}"]
            write(producer, values[0], topic)
            node.kill()
            producer.send(topic.name, 0, values[1])
            producer.commit()
            same([read.record.value.decode() for read in client.group_read(topic.name, topic.name, 2)], values)
            recover(topic.cluster)


SCENARIOS = [each_node_fails, hidden_witness, deleted_records, lost_disk]
DISK_SCENARIOS = [full_broker, damaged_broker, lost_history, new_disk, lost_topic_id, retry_of_history, full_witness]
SETUP_SCENARIOS = [fenced_brokers, wrong_roles, second_witness, apache_kafka_node, kafka_tools, clients]
