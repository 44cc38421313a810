"""Measures the move of docs/how-to/operate/migration.md on a secured cluster of three nodes: python -m bench.migration [--gigabytes 10].

Prints the duration of each step, and the longest wait of each producer during it. A rolling restart of Apache Kafka is the reference.
A wait is the time from `send` to the acknowledgement, or the duration of a whole transaction. The clients have their default settings.
"""

import argparse
import contextlib
import os
import subprocess
import tempfile
import time
from collections import defaultdict

from bench.measure import JVM
from tests.harness.broker import TEST_JVM, yeoul_binary
from tests.harness.migration.hosts import Hosts, commands_of
from tests.harness.migration.shop import WRITERS, Shop

GOAL_MS = 1000
RECORD_BYTES = 10_000
STEPS = {"systemctl stop": "stop", "systemctl start": "start and catch up", "yeoul leader-election": "elect leaders"}


class Phase:
    """The steps of three nodes. Each step has its total duration and the longest wait of each producer."""

    def __init__(self, name, shop):
        self.name, self.shop, self.step = name, shop, "other commands"
        self.seconds, self.waits_ms = defaultdict(float), defaultdict(lambda: dict.fromkeys(WRITERS, 0))

    @contextlib.contextmanager
    def measure(self, command):
        """The producers complete their interrupted rounds before the next command, so that each wait belongs to its cause."""
        step = next((step for start, step in STEPS.items() if command.startswith(start)), None)
        self.step = step or ("start and catch up" if self.step == "start and catch up" else "other commands")
        begin = time.monotonic()
        yield
        self.seconds[self.step] += time.monotonic() - begin
        self.shop.advance()
        for name, millis in self.shop.longest_ms.items():
            self.waits_ms[self.step][name] = max(self.waits_ms[self.step][name], millis)
        self.shop.longest_ms = {}

    def rows(self):
        longest = {name: max(waits[name] for waits in self.waits_ms.values()) for name in WRITERS}
        steps = [
            (f"… {step}", self.seconds[step], waits) for step, waits in self.waits_ms.items() if len(self.waits_ms) > 1
        ]
        for title, seconds, waits in [(self.name, sum(self.seconds.values()), longest), *steps]:
            yield [
                title,
                f"{seconds:.1f}",
                *(f"**{waits[name]:,}**" if waits[name] > GOAL_MS else f"{waits[name]:,}" for name in WRITERS),
            ]


def fill(cluster, gigabytes):
    cluster.create_topic("history", partitions=12)
    flags = [
        "--bootstrap-server",
        cluster.bootstrap,
        "--command-config",
        cluster.admin_settings(),
        "--topic",
        "history",
        "--throughput",
        "-1",
    ]
    sizes = [
        "--num-records",
        str(int(gigabytes * 1e9 / RECORD_BYTES)),
        "--record-size",
        str(RECORD_BYTES),
        "--command-property",
        "batch.size=500000",
    ]
    subprocess.run([yeoul_binary(), "producer-perf-test", *flags, *sizes], check=True, stdout=subprocess.DEVNULL)
    os.sync()


def idle(phase, seconds):
    with phase.measure("sleep"):
        time.sleep(seconds)


def restart(phase, cluster):
    """The commands of the move, without the change of the unit."""
    for node in cluster.in_order():
        for command in commands_of("Move a node"):
            if command.startswith(("systemctl", "yeoul")):
                with phase.measure(command):
                    node.execute(command)


def follow(phase, cluster, heading):
    for node in cluster.in_order():
        node.follow(heading, phase.measure)


def measure(cluster, shop, options):
    for node in cluster.nodes:
        node.follow("Prepare")
    fill(cluster, options.gigabytes)
    shop.write(options.pause_ms)
    idle(Phase("warm-up", shop), options.idle_seconds)
    print(
        f"| step | duration, s | {' | '.join(f'{name}, ms' for name in WRITERS)} |\n|---|{'--:|' * (1 + len(WRITERS))}"
    )
    for name, action, *arguments in [
        ("Apache Kafka without a restart", idle, options.idle_seconds),
        *([] if options.no_reference else [("rolling restart of Apache Kafka", restart, cluster)]),
        ("move to Yeoul", follow, cluster, "Move a node"),
        ("Yeoul without a restart", idle, options.idle_seconds),
        ("return to Apache Kafka", follow, cluster, "Return a node"),
    ]:
        phase = Phase(name, shop)
        action(phase, *arguments)
        print("\n".join(f"| {' | '.join(row)} |" for row in phase.rows()), flush=True)
    print(f"\nNo write failed: {shop.finish()}. Each node stored {options.gigabytes:g} GB.")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "--gigabytes", type=float, default=0.1, help="the size of the records, of which each node stores a copy"
    )
    parser.add_argument("--pause-ms", type=int, default=50, help="the pause of each producer between two rounds")
    parser.add_argument(
        "--idle-seconds", type=float, default=15, help="the duration of the warm-up and of the rows without a restart"
    )
    parser.add_argument("--no-reference", action="store_true", help="omit the rolling restart of Apache Kafka")
    parser.add_argument(
        "--quick-jvm",
        action="store_true",
        help="run Apache Kafka without the optimizing compiler, which competes for few cores",
    )
    parser.add_argument(
        "--setting",
        action="append",
        default=[],
        metavar="KEY=VALUE",
        help="a further setting of all nodes; can be repeated",
    )
    options = parser.parse_args()
    jvm, settings = TEST_JVM if options.quick_jvm else JVM, dict(pair.split("=", 1) for pair in options.setting)
    with tempfile.TemporaryDirectory(prefix="yeoul-bench-", dir=os.environ.get("BENCH_DIR")) as home:
        with Hosts(home, "apache-kafka", jvm, properties=settings) as cluster, Shop(cluster, TEST_JVM) as shop:
            measure(cluster, shop, options)


if __name__ == "__main__":
    main()
