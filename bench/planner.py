"""Compares `yeoul plan` with the brokers' CPU time and written bytes at a steady rate, and exits with 1 if they differ by more than 30 %.

    YEOUL=target/release/yeoul python3 -m bench.planner

One producer writes records of 1 KiB to 12 partitions, and two groups read them. PLANNER names another program for the plan.
"""

import json
import os
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

from bench import measure
from tests.harness.broker import yeoul_binary
from tests.harness.clusters import COMBINED, Cluster

WARM_UP_SECONDS, SECONDS, PARTITIONS = 8, 20, 12
# The Java client's defaults, and a producer that waits until its batches are full.
BATCHES = {"small": ["batch.size=16384", "linger.ms=5"], "large": ["batch.size=1000000", "linger.ms=1000"]}
# Nodes with a replica each, MiB/s, and batches.
LOADS = [
    (1, 1, "small"),
    (1, 10, "small"),
    (1, 30, "small"),
    (3, 1, "small"),
    (3, 10, "small"),
    (1, 30, "large"),
    (3, 30, "large"),
]


def use(cluster):
    """Returns the time, and the CPU seconds and the written MiB of all nodes."""
    counters = (Path(f"/proc/{node.pid()}/io").read_text() for node in cluster.nodes)
    written = (text.split("\nwrite_bytes:")[1].split()[0] for text in counters)
    return time.monotonic(), measure.broker_cpu_seconds(cluster), sum(map(int, written)) / 2**20


def compare(nodes, rate, batches):
    """Returns the workload that the planner finds, and the measured and the planned figure for the cores and for the disks."""
    with (
        tempfile.TemporaryDirectory(prefix="yeoul-bench-") as home,
        Cluster(Path(home), (COMBINED,) * nodes) as cluster,
        ExitStack() as clients,
    ):
        cluster.create_topic("load", partitions=PARTITIONS, replicas=nodes)
        server = f"--bootstrap-server={cluster.bootstrap}"
        producer = [
            "producer-perf-test",
            "--record-size=1024",
            f"--throughput={rate * 1024}",
            "--command-property",
            *BATCHES[batches],
        ]
        for words in (producer, ["consumer-perf-test", "--group=a"], ["consumer-perf-test", "--group=b"]):
            client = subprocess.Popen(
                [yeoul_binary(), *words, server, "--topic=load", "--num-records=1000000000"], stdout=subprocess.DEVNULL
            )
            clients.enter_context(client)
            clients.callback(client.kill)
        time.sleep(WARM_UP_SECONDS)
        flags = [
            server,
            f"--sample-seconds={SECONDS}",
            "--peak=1",
            "--output=json",
            *["--small-batches"] * (batches == "small"),
        ]
        before = use(cluster)
        command = [os.environ.get("PLANNER", yeoul_binary()), "plan", *flags]
        plan = json.loads(subprocess.check_output(command, stderr=subprocess.DEVNULL))
        seconds, cpu, written = (now - earlier for now, earlier in zip(use(cluster), before, strict=True))
    return plan["workload"], [
        (cpu / seconds, plan["demand"]["cpus"]),
        (written / seconds, plan["demand"]["diskWritesMibPerSecond"]),
    ]


def main():
    print(
        "| nodes | batches | write, MiB/s | read | cores | plan | difference | disks, MiB/s | plan | difference |\n|--:|---|"
        + "--:|" * 8
    )
    worst = 0
    for nodes, rate, batches in LOADS:
        found, pairs = compare(nodes, rate, batches)
        cells = (f"{real:.3g} | {planned:.3g} | {(planned / real - 1) * 100:+.0f} % |" for real, planned in pairs)
        print(
            f"| {nodes} | {batches} | {found['writeMibPerSecond']:.1f} | {found['readMibPerSecond']:.1f} |",
            *cells,
            flush=True,
        )
        worst = max(worst, *(abs(planned / real - 1) for real, planned in pairs))
    return worst > 0.3


if __name__ == "__main__":
    sys.exit(main())
