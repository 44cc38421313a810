"""Runs the same clients against Apache Kafka and Yeoul, and compares their errors."""

import contextlib
import json
import os
import subprocess
import tempfile
from pathlib import Path

import pytest
from confluent_kafka.admin import AdminClient, NewTopic

from tests.harness.broker import Broker, java, python
from tests.harness.logs import forget_ended, spawn_logged
from tests.harness.slow_disk import PROFILES, slow_disk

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


def load(kind, profile, log_folder):
    """Runs all clients at once, and returns their results by name."""
    with (
        slow_disk(profile) as disk,
        tempfile.TemporaryDirectory(dir=disk) as home,
        Broker(home, kind, jvm=["-Xmx1G"]) as broker,
        contextlib.ExitStack() as stack,
    ):
        create_topic(broker.bootstrap)

        running = {}
        for number, (name, command) in enumerate(clients(broker.bootstrap).items()):
            log = log_folder / f"{kind}-client-{number}.log"
            running[name] = stack.enter_context(spawn_logged(command, log, stdout=subprocess.PIPE, text=True))
            stack.callback(running[name].kill)
        results = {
            name: json.loads(process.communicate(timeout=END_SECONDS_MAX)[0]) for name, process in running.items()
        }

        assert broker.process.poll() is None, f"{kind} has ended: {broker.last_words()}"

    # The open log of the broker would keep the disk and its image alive.
    forget_ended()
    return results


def show(kind, profile, results):
    for name, result in results.items():
        speed = result["bytes"] / result["seconds"] / 1e6
        waits = ", ".join(f"{share} {result[share]:6,} ms" for share in ("p50", "p99", "max"))
        print(f"  {profile:5}  {kind:12}  {name:12}  {speed:5.1f} MB/s  {waits}  {result['errors'] or ''}", flush=True)


@pytest.mark.parametrize("profile", PROFILES)
def test_nothing_times_out_that_does_not_time_out_with_apache_kafka(tmp_path, profile):
    found = {}
    for kind in ("apache-kafka", "yeoul"):
        found[kind] = load(kind, profile, tmp_path)
        show(kind, profile, found[kind])

    for name, result in found["yeoul"].items():
        errors_with_kafka = found["apache-kafka"][name]["errors"]
        new = {error: count for error, count in result["errors"].items() if error not in errors_with_kafka}
        assert not new, f"{name}: {new}"
        assert result["bytes"] > 0, f"{name} got no answer"
