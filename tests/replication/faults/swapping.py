"""Faults in a cluster of Yeoul and two releases of Apache Kafka, whose nodes also change their kind. All kinds of groups and transactions run."""

import time
from collections import Counter

import pytest
from confluent_kafka import Producer

from tests.harness.clusters import COMBINED, SECONDS_MAX, Cluster
from tests.harness.commands import yeoul
from tests.harness.dead_letters import configure_group
from tests.harness.faults import nemesis, transactional
from tests.harness.faults.history import duplicates
from tests.harness.faults.workload import Workload
from tests.harness.kafka_tools import KafkaTools
from tests.harness.migration import applications
from tests.harness.replica_dumps import check_equal_dumps, verify_replicas
from tests.harness.replica_logs import check_equal_logs
from tests.harness.share_worker import GROUP, TOPIC, Worker
from tests.harness.workloads.load import PARTITIONS
from tests.replication.faults import kafka_bugs
from tests.replication.faults.early_coordinators import VERBOSE_JVM, Restarts, has_lost_its_group
from tests.replication.faults.injection import INCOMPLETE, SECONDS, SEED, under_load
from tests.replication.faults.kafka_bugs import KINDS

# A starting JVM takes the processors from the other nodes, so the sessions are longer than in the other parts.
PROPERTIES = (
    transactional.PROPERTIES
    | applications.PROPERTIES
    | {
        "broker.session.timeout.ms": 6_000,
        "replica.lag.time.max.ms": 6_000,
        "leader.imbalance.check.interval.seconds": 10,
        "group.consumer.session.timeout.ms": 45_000,
        "group.share.session.timeout.ms": 45_000,
        "group.share.record.lock.duration.ms": 15_000,
        "group.share.delivery.count.limit": 10,
    }
)
# With several batches in flight, Apache Kafka can answer OUT_OF_ORDER_SEQUENCE_NUMBER after a change of the leader. librdkafka then raises
# its epoch and repeats batches that are already in the log (librdkafka#4953).
WRITER = ["max.in.flight=1", "topic.metadata.refresh.interval.ms=1000"]
SETTINGS = nemesis.SETTINGS | {("write", "confluent"): WRITER, ("read", "java"): ["group.protocol=consumer"]}
# Between two faults. It keeps the average load low, because each start of a JVM is expensive.
REST_SECONDS = (5, 30)
JOB_SECONDS = 0.5


def cluster_in(home):
    cluster = Cluster(home, [COMBINED] * len(KINDS), KINDS, PROPERTIES, VERBOSE_JVM)
    for node in cluster.nodes:
        node.format_flags = ["--release-version", "4.3"]
    return cluster


class Idempotent(Workload):
    """A classic group of librdkafka and a consumer group of Java read the records of two idempotent producers."""

    writers, records_per_second, topic_configs = ["confluent", "java"], 6, [{}, {"segment.ms": 60_000}]

    def __init__(self, cluster):
        super().__init__(cluster, [("confluent", "classic"), ("java", "consumer")], SETTINGS)
        self.restarts = Restarts(cluster)

    def follow(self):
        for consumer in [it for it in self.consumers if has_lost_its_group(it.process, it.complaints)]:
            self.restart(consumer)
        super().follow()

    def restart(self, consumer):
        self.restarts.explain(consumer.name)
        group = self.consumers.pop(consumer)
        for words in consumer.new_lines():
            self.add_consumer_line(group, consumer.name, words)
        self.consumers[self.spawn(consumer.client, f"{consumer.name}-again", "read", f"group.id={group}")] = group

    def check_history(self, expected=()):
        """Only Java has several batches in flight, so only its retries can be older than the last batch."""
        summary = super().check_history([*expected, "duplicate"])
        found = kafka_bugs.unexplained_duplicates(kafka_bugs.logs_of(self.cluster), self.history, "producer-java")
        assert not found, f"{len(found)} × duplicate: {found[:3]}"
        return f"{summary}, {len(duplicates(self.history))} written again because Apache Kafka rejected a retry"


class Transactional(transactional.TransactionalWorkload):
    topics, topic_configs = ("ledger", "ledger-segments"), Idempotent.topic_configs
    names, pause_ms = {"java": ["java-1"], "confluent": ["confluent-1"]}, 400

    def excused_errors(self):
        return Counter(UNKNOWN=kafka_bugs.failed_commits(kafka_bugs.logs_of(self.cluster), self.names["confluent"]))


class Shared:
    """Java's share consumer accepts each record. Records are produced only while the test calls `follow`."""

    def __init__(self, cluster):
        self.cluster, self.acknowledged, self.errors, self.due = cluster, set(), [], 0
        self.producer = self.worker = None
        self.restarts = Restarts(cluster)

    def start(self):
        configure_group(self.cluster[1], GROUP, {"share.auto.offset.reset": "earliest"})
        self.cluster.create_topic(TOPIC, partitions=PARTITIONS)
        # After a restart, Apache Kafka recognizes only the retry of the last batch.
        self.producer = Producer(
            {
                "bootstrap.servers": self.cluster.bootstrap,
                "enable.idempotence": True,
                "max.in.flight": 1,
                "socket.timeout.ms": 3_000,
                "log_level": 0,
            }
        )
        self.worker = Worker(self.cluster)

    def note(self, error, message):
        self.errors.append(error) if error else self.acknowledged.add((message.partition(), message.offset()))

    def follow(self):
        if time.monotonic() > self.due:
            self.due = time.monotonic() + JOB_SECONDS
            for index in range(PARTITIONS):
                self.producer.produce(TOPIC, "ACCEPT", partition=index, on_delivery=self.note)
        self.producer.poll(0)
        self.keep_worker_running()
        self.check_history()

    def keep_worker_running(self):
        if has_lost_its_group(self.worker.process, self.worker.log):
            self.restarts.explain("the share consumer")
            self.worker.start()
        assert self.worker.process.poll() is None, f"the share consumer has exited; see {self.worker.log.name}"

    def finish(self):
        assert self.producer.flush(SECONDS_MAX) == 0, "the producer of the share group has unsent records"
        self.cluster.until(lambda: self.acknowledged <= self.worker.delivered, "the share group receives each record")

    def check_history(self):
        assert not self.errors, f"the producer of the share group failed: {self.errors[:3]}"
        repeated = self.worker.repeated if self.worker else []
        assert not repeated, f"delivered after their confirmed acknowledgement: {repeated[:10]}"
        return f"{len(self.acknowledged):,} records shared"

    def kill(self):
        if self.worker:
            self.worker.__exit__()


class MixedWorkload:
    """Several workloads on the same cluster, with the methods of `Workload`."""

    def __init__(self, cluster):
        self.cluster, self.parts, self.shared = cluster, [Idempotent(cluster), Transactional(cluster)], Shared(cluster)
        self.streams = None

    def start(self):
        for part in [*self.parts, self.shared]:
            part.start()
        self.streams = applications.StreamsGroup(self.cluster, "streams")

    def follow(self):
        for part in [*self.parts, self.shared]:
            part.follow()

    def wait_for_writes(self):
        self.shared.follow()
        for part in self.parts:
            part.wait_for_writes()

    def wait_for_all_clients(self):
        for part in self.parts:
            part.wait_for_all_clients()

    def finish(self):
        outcomes = [part.finish() for part in [*self.parts, self.shared]]
        self.shared.kill()
        return ", ".join(filter(None, outcomes))

    def compare_replicas(self):
        verify_replicas(self.cluster)
        partitions = self.cluster.wait_until_in_sync()
        self.cluster.stop()
        self.parts[0].add_records_on_disk(partitions)
        with KafkaTools() as tools:
            return f"{check_equal_logs(self.cluster, partitions)}; {check_equal_dumps(tools, self.cluster, partitions)}"

    def check_history(self, expected=()):
        return "; ".join([*(part.check_history(expected) for part in self.parts), self.shared.check_history()])

    def kill(self):
        for part in [*self.parts, self.shared]:
            part.kill()


class SwappingNemesis(nemesis.Nemesis):
    """Each fault starts in a cluster with nodes of Yeoul and of Apache Kafka."""

    FAULTS_BETWEEN_CHECKS = 10

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.count = 0

    def faults(self):
        return [
            self.kill_node,
            self.kill_controller,
            self.kill_in_succession,
            self.kill_all,
            self.pause_node,
            self.stop_and_swap,
            self.kill_and_swap,
        ]

    def inject(self, fault):
        super().inject(fault)
        self.workload.streams.step()
        end = time.monotonic() + self.dice.uniform(*REST_SECONDS)
        self.cluster.until(lambda: self.workload.follow() or time.monotonic() > end, "the rest ends")
        self.count += 1
        if self.count % self.FAULTS_BETWEEN_CHECKS == 0:
            print(f"      {self.count} faults: {self.workload.check_history(INCOMPLETE)}", flush=True)

    def kill_controller(self, *nodes):
        active = self.cluster.active_controller()
        self.kill_node(active, *(node for node in nodes if node is not active))

    def stop_and_swap(self, victim, *others):
        victim.stop()
        self.swap(victim, others)

    def kill_and_swap(self, victim, *others):
        self.kill_node(victim, *others)
        if victim.kind == "yeoul":
            yeoul("storage", "recover", "--log-dir", victim.data)
        self.swap(victim, others)

    def swap(self, victim, others):
        """If the victim is the only node of its program, another node takes over that program afterwards."""
        victim.kind = self.other_program(victim)
        if len({node.is_apache_kafka() for node in self.cluster.nodes}) == 1:
            self.recover()
            self.cluster.replace(others[0].id, self.other_program(others[0]))
        print(f"      kinds: {[node.kind for node in self.cluster.nodes]}", flush=True)

    def other_program(self, node):
        return "yeoul" if node.is_apache_kafka() else self.dice.choice(KINDS[1:])


@pytest.mark.on_request
@pytest.mark.area("mixed")
def test_a_mixed_cluster_recovers_from_each_fault(tmp_path):
    workload = MixedWorkload(cluster_in(tmp_path))
    print(f"SEED={SEED}")

    with under_load(workload):
        print(SwappingNemesis(workload, None, None, SEED).run(SECONDS))
