"""Apache Kafka (node 1) and Yeoul (nodes 2 and 3) replicate each other's partitions."""

import re

from confluent_kafka import Producer

from tests.harness.clusters import BROKER, COMBINED, SECONDS_MAX
from tests.harness.dump_tool import Dumper
from tests.harness.kafka_tools import KafkaTools
from tests.harness.topics import Topic
from tests.replication.cluster.layouts import KAFKA, TESTED, Layout, runs_on

CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
REPLICAS = {"led-by-kafka": [1, 2, 3], "led-by-yeoul": [2, 1, 3]}
RECORDS = 50


def produce_with_all_codecs(cluster, label):
    """Writes the same values to both topics with idempotent producers, and returns the values."""
    values, errors = [], []
    for codec in CODECS:
        servers = ",".join(node.bootstrap for node in cluster.running_brokers())
        producer = Producer(
            {
                "bootstrap.servers": servers,
                "enable.idempotence": True,
                "compression.type": codec,
                "batch.num.messages": 20,
            }
        )
        for number in range(RECORDS):
            values.append(f"{label} {codec} {number} " * 5)
            for name in REPLICAS:
                producer.produce(
                    name,
                    values[-1],
                    partition=0,
                    headers={"codec": codec},
                    on_delivery=lambda error, _: errors.append(error),
                )
        assert producer.flush(SECONDS_MAX) == 0, f"the producer with {codec} has unsent records"
        assert not any(errors), f"the producer with {codec} failed: {set(errors)}"
    return values


def check_dumps(cluster):
    """Checks that kafka-dump-log accepts the logs of both topics, and prints the same batches and records for each replica."""

    def dump(node, name):
        text = dumper.dump(sorted((node.data / f"{name}-0").glob("*.log")), "--deep-iteration", "--print-data-log")
        return [
            re.sub(r"position: \d+", "", line) for line in text.splitlines() if line.startswith(("baseOffset", "|"))
        ]

    # The tests of admin.py can run without these topics.
    if not any((node.data / f"{name}-0").exists() for node in cluster.brokers for name in REPLICAS):
        return

    with KafkaTools() as tools:
        dumper = Dumper(tools)
        for name in REPLICAS:
            first, *others = [dump(node, name) for node in cluster.brokers]
            assert len(first) > RECORDS
            for other in others:
                assert other == first, f"kafka-dump-log prints different replicas of {name}"


KAFKA_CONTROLS = Layout(
    "mixed, Kafka controls", [COMBINED, BROKER, BROKER], kinds=[KAFKA, TESTED, TESTED], check_stopped=check_dumps
)
MIXED = [KAFKA_CONTROLS, KAFKA_CONTROLS.at_night("mixed, Yeoul controls", roles=[BROKER, BROKER, COMBINED])]


@runs_on(*MIXED)
def test_each_kind_leads_and_follows_with_all_codecs(cluster):
    """Each kind leads and follows with all codecs, and Apache Kafka takes over from a killed Yeoul leader."""
    by_kafka, by_yeoul = [Topic(cluster, name, replicas) for name, replicas in REPLICAS.items()]
    values = produce_with_all_codecs(cluster, "first")

    cluster[2].kill()
    by_yeoul.wait_for(leader=1)
    values += produce_with_all_codecs(cluster, "second")
    by_yeoul.check_values(values)

    by_yeoul.restore_preferred_leader()
    for topic in (by_kafka, by_yeoul):
        topic.write("last")
        topic.check_values([*values, "last"])
