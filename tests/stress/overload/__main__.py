"""Sends records at full speed for a minute to brokers on a slow disk: Apache Kafka, then Yeoul, with the same disk.

librdkafka and the Java client use their default settings. Nothing may time out with Yeoul that does not with Apache Kafka. A third client
sends few records. Its waiting time shows what others notice of the load.

    tests/run alone overload 10ms    only one of the disks of slow_disk.py
    OVERLOAD_SECONDS              duration for each disk and broker (60)
"""

import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path

from confluent_kafka.admin import AdminClient, NewTopic

from tests.harness.broker import Broker, java, python
from tests.harness.checks import check
from tests.harness.slow_disk import PROFILES, slow_disk
from tests.harness.suite import Suite

SECONDS = int(os.environ.get("OVERLOAD_SECONDS", "60"))
PACED_RATE = 50
PARTITIONS = 16
# The clients give up after 5 minutes.
END_SECONDS_MAX = SECONDS + 400
TOPIC = "overload"


def clients(bootstrap):
    """The command lines by name."""
    words = [bootstrap, TOPIC, str(SECONDS)]
    confluent = python("tests.stress.overload.with_confluent", *words)
    return {
        "librdkafka": confluent,
        "Java": java([str(Path(__file__).with_name("FullSpeed.java")), *words], jvm=["-Xmx512M"]),
        f"{PACED_RATE} records/s": [*confluent, str(PACED_RATE)],
    }


def create_topic(bootstrap):
    admin = AdminClient({"bootstrap.servers": bootstrap})
    admin.create_topics([NewTopic(TOPIC, PARTITIONS, 1)])[TOPIC].result(60)


def load(kind, profile):
    """Runs all clients at once, and returns their results by name."""
    with slow_disk(profile) as disk, tempfile.TemporaryDirectory(dir=disk) as home:
        with Broker(home, kind, jvm=["-Xmx1G"]) as broker:
            create_topic(broker.bootstrap)
            running = {
                name: subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
                for name, command in clients(broker.bootstrap).items()
            }
            try:
                results = {
                    name: json.loads(process.communicate(timeout=END_SECONDS_MAX)[0])
                    for name, process in running.items()
                }
            finally:
                for process in running.values():
                    process.kill()
            check(broker.process.poll() is None, f"{kind} has ended: {broker.last_words()}")
            return results


def show(kind, profile, results):
    for name, result in results.items():
        speed = result["bytes"] / result["seconds"] / 1e6
        waits = ", ".join(f"{share} {result[share]:6,} ms" for share in ("p50", "p99", "max"))
        print(f"  {profile:5}  {kind:12}  {name:12}  {speed:5.1f} MB/s  {waits}  {result['errors'] or ''}", flush=True)


def compare(profile):
    """Fails if a client reports an error with Yeoul that it does not report with Apache Kafka."""
    found = {}
    for kind in ("apache-kafka", "yeoul"):
        found[kind] = load(kind, profile)
        show(kind, profile, found[kind])
    for name, result in found["yeoul"].items():
        new = {
            error: count
            for error, count in result["errors"].items()
            if error not in found["apache-kafka"][name]["errors"]
        }
        check(not new, f"{name}: {new}")
        check(result["bytes"] > 0, f"{name} got no answer")


def main():
    suite = Suite("overload")
    for profile in sys.argv[1:] or PROFILES:
        suite.step(f"nothing times out that does not time out with Apache Kafka: disk with {profile}", compare, profile)
    return suite.end()


if __name__ == "__main__":
    sys.exit(main())
