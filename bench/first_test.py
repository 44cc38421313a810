"""A test with a new broker, one record and a consumer group, beside Spring's embedded Kafka. Also many brokers at once.

All clients have their default timing. The times of Java exclude the start of the JVM, and no Spring context starts.
The embedded broker has one partition for offsets and no delay of the first rebalance, which both favor it.

The targets: 0.3 s for a test in Python, a tenth of the embedded broker's time for a JVM's first test, and 1 s and 150 MB for 20 brokers.
"""

import argparse
import contextlib
import os
import re
import statistics
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from confluent_kafka import Consumer, Producer

from tests.harness.broker import REPOSITORY, jar_folder, yeoul_binary
from tests.harness.checks import check, same

sys.path.insert(0, str(REPOSITORY / "packaging" / "python"))
from yeoul import Broker

SOURCES = [
    REPOSITORY / "bench" / "FirstTest.java",
    REPOSITORY / "packaging/java/src/main/java/io/yeoul/YeoulBroker.java",
]


def python_test():
    """The seconds until the broker is ready, the record arrives, and all has stopped."""
    begin = time.monotonic()
    with Broker() as broker:
        ready = time.monotonic()
        servers = {"bootstrap.servers": broker.address}
        producer = Producer(servers)
        producer.produce("orders", b"tea")
        same(producer.flush(30), 0)
        del producer
        with Consumer({**servers, "group.id": "shop", "auto.offset.reset": "earliest"}) as consumer:
            consumer.subscribe(["orders"])
            same(consumer.poll(30).value(), b"tea")
            received = time.monotonic()
    return ready - begin, received - begin, time.monotonic() - begin


def java_tests(work, jars, kind):
    """The same times, for the first and the second test of a new JVM."""
    command = ["java", f"-Djava.io.tmpdir={work}", "-cp", f"{work}:{jars}", "FirstTest", kind]
    done = subprocess.run(command, capture_output=True, text=True, timeout=300)
    check(done.returncode == 0, done.stdout + done.stderr)
    return [[float(word) for word in line.split()] for line in re.findall(r"^seconds (.*)", done.stdout, re.MULTILINE)]


def many_brokers(count):
    """The seconds until all brokers are ready, and their memory in MB. PSS counts shared pages once."""
    with contextlib.ExitStack() as running, ThreadPoolExecutor(count) as pool:
        begin = time.monotonic()
        starts = [pool.submit(Broker) for _ in range(count)]
        brokers = [running.enter_context(start.result()) for start in starts]
        seconds = time.monotonic() - begin
        summaries = [Path(f"/proc/{broker.pid}/smaps_rollup").read_text() for broker in brokers]
        kibibytes = [int(re.search(r"Pss: +(\d+)", summary)[1]) for summary in summaries]
        return seconds, sum(kibibytes) * 1024 / 1e6


def print_row(title, rounds):
    cells = [
        f"{statistics.median(values):.2f} ({min(values):.2f}–{max(values):.2f})" for values in zip(*rounds, strict=True)
    ]
    print(f"| {title} | {' | '.join(cells)} |", flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--brokers", type=int, default=20)
    flags = parser.parse_args()
    os.environ["YEOUL"] = yeoul_binary()
    jars = f"{jar_folder('embedded')}/*"
    print(
        "Medians, and the range.\n\n| seconds until | the broker is ready | the record arrives | all has stopped |\n|---|--:|--:|--:|"
    )
    print_row("Yeoul, Python", [python_test() for _ in range(4 * flags.rounds)])
    with tempfile.TemporaryDirectory() as work:
        subprocess.run(["javac", "-proc:none", "-cp", jars, "-d", work, *SOURCES], check=True)
        for kind, title in [("yeoul", "Yeoul, Java"), ("embedded", "Spring's embedded Kafka")]:
            first, second = zip(*(java_tests(work, jars, kind) for _ in range(flags.rounds)), strict=True)
            print_row(f"{title}, first test", first)
            print_row(f"{title}, second test", second)
    print("\n| | seconds until all are ready | MB together |\n|---|--:|--:|")
    print_row(f"{flags.brokers} brokers at once", [many_brokers(flags.brokers) for _ in range(flags.rounds)])


if __name__ == "__main__":
    main()
