"""Transactions of Kafka's Java client beside a read_committed consumer, on one broker or on three."""

import subprocess
from pathlib import Path

from bench import measure
from tests.harness.broker import java
from tests.harness.checks import check
from tests.harness.clusters import COMBINED

TOPIC, PARTITIONS, PRODUCERS = "transactions", 12, 50
CLIENT_JVM = ["-Xmx1G", "-Xms1G", "-XX:+UseParallelGC"]
# Each phase has a number of producers, a duration in seconds, and the mode of the consumer.
WARM_UP = [(PRODUCERS, 24, "follow"), (PRODUCERS, 2, "rewind"), (1, 4, "follow")]
PHASES = {"1": (1, 6, "follow"), "50": (PRODUCERS, 8, "follow"), "rewind": (PRODUCERS, 4, "rewind")}


def run(nodes, make, scale):
    with make([COMBINED] * nodes) as cluster:
        cluster.create_topic(TOPIC, partitions=PARTITIONS)
        words = [Path(__file__).with_name("Transactions.java"), cluster.bootstrap, TOPIC, PARTITIONS, PRODUCERS]
        command = java(list(map(str, words)), CLIENT_JVM, log_level="OFF")
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as client:
            for phase in WARM_UP:
                run_phase(client, scale, *phase)
            results = {name: measure_phase(cluster, client, scale, phase) for name, phase in PHASES.items()}
    return {
        f"transactions{nodes}_{name}_{key}": value for name, result in results.items() for key, value in result.items()
    }


def run_phase(client, scale, producers, seconds, mode):
    """Returns the committed transactions, the consumed records and the duration."""
    print(producers, int(seconds * scale * 1000), mode, file=client.stdin, flush=True)
    counts = client.stdout.readline().split()
    check(counts, "the Java client failed")
    return *map(int, counts), seconds * scale


def measure_phase(cluster, client, scale, phase):
    def cpu_seconds():
        return {"cpu_us": measure.broker_cpu_seconds(cluster), "client_cpu_us": measure.process_cpu_seconds(client.pid)}

    before = cpu_seconds()
    transactions, records, seconds = run_phase(client, scale, *phase)
    costs = {key: (after - before[key]) / max(1, transactions) * 1e6 for key, after in cpu_seconds().items()}
    return {"per_s": transactions / seconds, "read_per_s": records / seconds, **costs}
