"""The throughput of a share group, with Kafka's `kafka-share-consumer-perf-test`. All runs use one JVM, so a warm-up also warms the client."""

import re
from datetime import datetime

from bench import measure
from bench.throughput import whole
from tests.harness.checks import check
from tests.harness.kafka_tools import KafkaTools

RECORDS, RECORD_BYTES = 1_000_000, 256
CLIENT_JVM = ["-Xmx1G", "-Xms1G", "-XX:+UseParallelGC"]
# Each run has a number of partitions and a number of consumers.
WARM_UP = [(8, 4), (1, 1)]
RUNS = [(1, 1), (1, 4), (8, 1), (8, 4)]
# A member receives its partitions in a later heartbeat. With the default interval, the first member could finish before the others start.
PROPERTIES = {
    "share.coordinator.state.topic.replication.factor": "1",
    "share.coordinator.state.topic.min.isr": "1",
    "group.share.min.heartbeat.interval.ms": "100",
    "group.share.heartbeat.interval.ms": "100",
    "group.share.assignment.interval.ms": "0",
}
# The end time and the number of records in a line of the tool.
LINE = re.compile(r", (\d{4}-[\d-]+ [\d:]+), [\d.]+, [\w.]+, [\w.]+, (\d+), \d+")


def run(make, scale):
    records, broker = whole(RECORDS * scale), make()
    broker.extra = {**broker.extra, **PROPERTIES}
    with broker, KafkaTools(CLIENT_JVM) as tools:

        def call(tool, arguments):
            code, out, error = tools.call(tool, ["--bootstrap-server", broker.bootstrap, *arguments.split()], "")
            check(code == 0, f"{tool} exited with {code}: {error[-500:]}")
            return out

        for partitions in sorted({partitions for partitions, _ in RUNS}):
            fill(call, partitions, records)
        for number, shape in enumerate(WARM_UP):
            consume(broker, call, f"warm-{number}", records, *shape)
        results = {
            shape: consume(broker, call, f"measured-{number}", records, *shape) for number, shape in enumerate(RUNS)
        }
        broker.stop()
    return {
        f"share_{partitions}_{consumers}_{key}": value
        for (partitions, consumers), result in results.items()
        for key, value in result.items()
    }


def fill(call, partitions, records):
    """Writes a tenth more than a run reads, so that no consumer waits at the end of a partition."""
    call("org.apache.kafka.tools.TopicCommand", f"--create --topic share-{partitions} --partitions {partitions}")
    call(
        "org.apache.kafka.tools.ProducerPerformance",
        f"--topic share-{partitions} --num-records {records + records // 10} --record-size {RECORD_BYTES} --throughput -1",
    )


def consume(broker, call, group, records, partitions, consumers):
    """Reads in a new group. The time starts at the first progress line, so it excludes the join."""
    call(
        "org.apache.kafka.tools.ConfigCommand", f"--alter --group {group} --add-config share.auto.offset.reset=earliest"
    )
    before = measure.broker_cpu_seconds(broker)
    out = call(
        "org.apache.kafka.tools.ShareConsumerPerformance",
        f"--topic share-{partitions} --group {group} --num-records {records} --threads {consumers} --timeout 600000 "
        "--show-detailed-stats --reporting-interval 10",
    )
    cpu_seconds = measure.broker_cpu_seconds(broker) - before
    lines = [(datetime.strptime(time, "%Y-%m-%d %H:%M:%S:%f"), int(count)) for time, count in LINE.findall(out)]
    check(len(lines) > 1 and lines[-1][1] >= records, f"the tool printed {out[-500:]}")
    (begin, early), (end, total) = lines[0], lines[-1]
    return {"per_s": (total - early) / (end - begin).total_seconds(), "cpu_us": cpu_seconds / total * 1e6}
