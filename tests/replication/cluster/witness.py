"""The brokers 1 and 2, and the witness 3. docs/internals/decisions/replication.md#the-witness has the rules."""

import base64
import contextlib
import re
import shutil

from confluent_kafka import ShareConsumer

from tests.harness import topics
from tests.harness.bad_disks import running_on
from tests.harness.broker import CLUSTER_ID
from tests.harness.clients import with_confluent, with_franz, with_java
from tests.harness.clusters import BROKER, COMBINED, CONTROLLER, SECONDS_MAX, WITH_WITNESS, WITNESS, Node, error_of
from tests.harness.coordinators import Member
from tests.harness.kafka_tools import KafkaTools
from tests.harness.mounts import small_tmpfs
from tests.harness.replica_logs import directory_of
from tests.harness.share_sessions import GROUP_RESOURCE
from tests.harness.topics import EARLIEST, LATEST, NO_LEADER, PREFERRED, TOO_FEW, expect, retried
from tests.harness.transactions import RawProducer, check_committed
from tests.harness.voters import controller_address, directory_id, expect_exit, producing, wait_for_line, yeoul
from tests.harness.witnesses import recover, stored_logs
from tests.replication.cluster.admin import run_tool
from tests.replication.cluster.damage import SMALL_SEGMENTS, VALUES, damage, scrub
from tests.replication.cluster.layouts import YEOUL, Layout, runs_on
from tests.replication.cluster.transactions import write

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
LARGE = "x" * 500_000
PRODUCER_ID = 1_000_000

FAILURES = Layout("witness", WITH_WITNESS, PROPERTIES, YEOUL)
DISKS = FAILURES.at_night("witness, disks")
SETUPS = FAILURES.at_night("witness, setups")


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
            assert len(self.written) < 40, "the disk does not become full"
        return error


def during_absence(cluster, name):
    """Returns a topic with the values a to e. Broker 2 is down, and lacks d and e. The witness lacks a and b."""
    topic = Topic(cluster, name)
    topic.write(*"abc")
    cluster[2].kill()
    topic.write(*"de")
    assert f"{name}-0" in stored_logs(cluster.witness), "the witness has no log"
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


def check_copy_on_second_broker(topic):
    recover(topic.cluster)
    topic.cluster[1].stop()
    topic.check_values(topic.written)


def check_hidden(topic):
    """No node names the witness to a client, and the witness rejects the requests for records."""
    witness, brokers = topic.cluster.witness, topic.cluster.running_brokers()
    topic.cluster.until(
        lambda: witness.partitions(topic.name) == brokers[0].partitions(topic.name), "the witness has the metadata"
    )
    for node in (*brokers, witness):
        registered = node.ask("DescribeCluster", 2, {"include_fenced_brokers": True})["brokers"]
        assert {row["broker_id"] for row in registered} == {1, 2}
        metadata = node.ask("Metadata", 12, {"topics": None})
        named = {
            metadata["controller_id"],
            *node.broker_ids(),
            node.ask("FindCoordinator", 3, {"key": "any"})["node_id"],
        }
        for row in (row for described in metadata["topics"] for row in described["partitions"]):
            assert sorted(row["replica_nodes"]) == [1, 2]
            named |= {row["leader_id"], *row["isr_nodes"], *row["offline_replicas"]}
        assert witness.id not in named, f"node {node.id} names the witness: {metadata}"
    expect(topic.produce(witness, "rejected", acks=1), "NOT_LEADER_OR_FOLLOWER")
    expect(topic.fetch(witness, 3), "NOT_LEADER_OR_FOLLOWER")
    fields = {"replica_id": -1, "topics": [{"name": topic.name, "partitions": [{"timestamp": LATEST}]}]}
    expect(witness.ask("ListOffsets", 7, fields)["topics"][0]["partitions"][0], "NOT_LEADER_OR_FOLLOWER")


@contextlib.contextmanager
def on_small_disk(node):
    with small_tmpfs(node.home / "disk", 16) as disk, running_on(node.cluster, {node: disk.path}):
        yield disk


def fill_witness(cluster, name):
    """Returns a topic whose last large record has failed."""
    topic = during_absence(cluster, name)
    error = topic.fill()
    assert error in TOO_FEW, f"the write failed with {error}"
    expect(retried(cluster, lambda: topic.offer(LARGE), {"NOT_ENOUGH_REPLICAS_AFTER_APPEND"}), "NOT_ENOUGH_REPLICAS")
    wait_for_line(cluster.witness, "Start the absent broker")
    return topic


def check_rejected(node, roles, reason):
    original, node.roles = node.roles, roles
    node.format()
    node.spawn()
    try:
        code = node.process.wait(SECONDS_MAX)
    finally:
        node.kill()
        node.roles = original
    assert code != 0
    assert reason in node.log.read_text(), f"node {node.id} exited with {code}, but without {reason!r}"


def continue_through_kills(client, topic):
    with contextlib.closing(client.transactional(topic.name)) as producer:
        for node in topic.cluster.brokers:
            values = [f"before {node.id}", f"without {node.id}"]
            write(producer, values[0], topic)
            node.kill()
            producer.send(topic.name, 0, values[1])
            producer.commit()
            assert [read.record.value.decode() for read in client.group_read(topic.name, topic.name, 2)] == values
            recover(topic.cluster)


@runs_on(FAILURES)
def test_writes_commits_transactions_and_a_share_group_continue_after_kill_9_of_each_node(cluster):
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


@runs_on(FAILURES)
def test_the_witness_serves_no_client_takes_no_replica_wins_no_preferred_election_and_frees_its_disk(cluster):
    topic = Topic(cluster, "hidden")
    topic.write(*"abc")
    check_hidden(topic)
    assert cluster.reassign(topic.name, {0: [3, 1]}) == {0: "INVALID_REPLICA_ASSIGNMENT"}

    three = {"name": "three", "num_partitions": 1, "replication_factor": 3}
    expect(cluster[1].ask("CreateTopics", 7, {"topics": [three]})["topics"][0], "INVALID_REPLICATION_FACTOR")

    cluster[1].stop()
    topic.write("d")
    expect(topic.elect(PREFERRED), "PREFERRED_LEADER_NOT_AVAILABLE")
    topic.wait_for(leader=2, isr={2})
    check_hidden(topic)

    topic.restore_preferred_leader()
    recover(cluster)


@runs_on(FAILURES)
def test_deleted_records_do_not_return_through_a_restarted_witness(cluster):
    """DeleteRecords does not wait for an idle witness, and deleted records do not return through a restarted witness."""
    # The first batch of the witness has the offset 3, and the log of broker 2 ends at 4.
    starts = {Topic(cluster, f"deleted-before-{start}"): start for start in (2, 3, 4, 5, 6)}

    for topic in starts:
        topic.write(*"abcd")
        assert expect(topic.delete_records(1))["low_watermark"] == 1

    cluster[2].kill()
    for topic, start in starts.items():
        topic.write(*"ef")
        assert expect(topic.delete_records(start))["low_watermark"] == start

    cluster.kill()
    cluster.start(2, 3)

    for topic, start in starts.items():
        assert topic.offset(EARLIEST) == start
        topic.write("g")
        topic.check_values(topic.written[start:], start)


@runs_on(FAILURES)
def test_no_record_is_lost_if_one_broker_loses_its_disk_while_the_other_is_away(cluster):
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


@runs_on(DISKS)
def test_a_broker_with_a_full_disk_leaves_the_isr_and_the_witness_takes_its_place(cluster):
    """A broker with a full disk leaves the ISR as leader and as follower, and the witness takes its place."""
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


@runs_on(DISKS)
def test_a_broker_repairs_a_new_record_from_the_witness_and_an_old_one_from_the_other_broker(cluster):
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


@runs_on(DISKS)
def test_a_broker_without_the_history_waits_for_the_other_broker(cluster):
    """A broker without the history waits for the other broker, and no election shows the witness as the leader."""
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


@runs_on(DISKS)
def test_a_broker_with_a_new_disk_joins_only_when_the_other_broker_runs(cluster):
    topic = during_absence(cluster, "new")

    cluster[1].kill()
    cluster[2].replace_disk()
    expect_exit(yeoul("server", cluster[2].write_properties(), "--replace"), 1, "cannot replace node 2")

    cluster.start(1)
    cluster[2].spawn("--replace")
    check_copy_on_second_broker(topic)


@runs_on(DISKS)
def test_an_empty_log_of_the_witness_does_not_stay_as_a_stray_if_a_power_failure_takes_its_topic_id(cluster):
    path = cluster.witness.data / f"{Topic(cluster, 'empty').name}-0" / "partition.metadata"

    cluster[2].kill()
    wait_for_line(cluster[1], "partition=empty-0 isr=[1, 3]")

    cluster.witness.stop()
    path.unlink()
    cluster.start(3)
    recover(cluster)


@runs_on(DISKS)
def test_a_broker_that_returns_through_the_witness_recognizes_the_retries_of_deleted_batches(cluster):
    """A broker that returns through a restarted witness recognizes the retries of deleted batches that the witness never had."""
    topic = during_absence(cluster, "retried")
    expect(topic.delete_records(5))
    topic.written.clear()

    cluster.kill()
    cluster.start(2, 3)
    topic.write(*"abcdef")
    topic.check_values("f", 5)


@runs_on(DISKS)
def test_a_full_witness_keeps_its_vote_and_its_records_and_recovers_when_the_broker_returns(cluster):
    """A full witness causes NOT_ENOUGH_REPLICAS, keeps its vote and its records, and recovers when the broker returns."""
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


@runs_on(SETUPS)
def test_a_broker_lists_itself_while_both_are_fenced_so_that_librdkafka_keeps_an_address(cluster):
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

    assert [row["node_id"] for row in cluster.until(while_fenced, "broker 1 is fenced")["brokers"]] == [1]


@runs_on(SETUPS)
def test_a_broker_cannot_start_as_a_witness_nor_the_witness_as_a_broker(cluster):
    topic = during_absence(cluster, "roles")
    check_rejected(cluster[2], WITNESS, "has the partitions of a broker")

    cluster[3].kill()
    check_rejected(cluster[3], COMBINED, "belongs to a witness")

    recover(cluster)
    cluster[3].stop()
    check_rejected(cluster[3], COMBINED, "Node 3 is the witness of this cluster")
    check_copy_on_second_broker(topic)


@runs_on(SETUPS)
def test_a_second_witness_of_a_static_quorum_exits_with_the_reason(cluster):
    node = Node(cluster, 4, WITNESS, "yeoul")
    node.extra = {
        "controller.quorum.voters": "",
        "controller.quorum.bootstrap.servers": ",".join(map(controller_address, cluster.nodes)),
    }
    node.format_flags = ["--no-initial-controllers"]
    check_rejected(node, WITNESS, "quorum dynamic first")


@runs_on(SETUPS)
def test_an_apache_kafka_broker_cannot_join_and_the_controller_logs_the_reason(cluster):
    node = Node(cluster, 5, BROKER, "apache-kafka")
    node.extra = {"initial.broker.registration.timeout.ms": 20_000}
    check_rejected(node, BROKER, "register")
    logs = [other.log.read_text() for other in cluster.nodes]
    assert any("Apache Kafka does not support" in log for log in logs), "no controller logs the reason"
    assert cluster[1].broker_ids() == {1, 2}


@runs_on(SETUPS)
def test_apache_kafkas_tools_see_two_brokers_also_while_the_witness_stores_records(cluster):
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


@runs_on(SETUPS)
def test_the_transactions_and_groups_of_three_clients_continue_after_kill_9_of_each_broker(cluster):
    """Java, librdkafka and franz-go see two brokers, and their transactions and groups continue after kill -9 of each."""
    with (
        with_java.Client(cluster.bootstrap, CLUSTER_ID) as java,
        with_franz.Client(cluster.bootstrap, CLUSTER_ID) as franz,
    ):
        for client in (java, with_confluent.Client(cluster.bootstrap, CLUSTER_ID), franz):
            assert client.describe_cluster()[1] == {node.id: node.bootstrap for node in cluster.brokers}
            continue_through_kills(client, Topic(cluster, client.name))
