"""Yeoul's share consumer on three brokers, while leaders and coordinators fail."""

import json
import signal
import subprocess
import threading

import pytest

from tests.harness.broker import Runner, yeoul_binary
from tests.harness.clusters import Cluster
from tests.harness.commands import yeoul
from tests.harness.logs import spawn_logged
from tests.harness.scale import NIGHTLY

TOPIC, GROUP, PARTITIONS, ROUND = "jobs", "workers", 6, 60
SECONDS_MAX = 120
PROPERTIES = {"share.coordinator.state.topic.num.partitions": "3"}


def place_of(cluster):
    return ["--bootstrap-server", cluster.bootstrap, "--topic", TOPIC]


class Worker(Runner):
    """A running verifiable-share-consumer, and the records that it has accepted."""

    def __init__(self, cluster, name, *flags):
        flags = ("--group-id", GROUP, "--offset-reset-strategy", "earliest", "--verbose", *flags)
        command = [yeoul_binary(), "verifiable-share-consumer", *place_of(cluster), *flags]
        self.process = spawn_logged(command, cluster.home / f"{name}.log", stdout=subprocess.PIPE, text=True)
        self.values, self.accepted = set(), []
        self.thread = threading.Thread(target=self.read, daemon=True)
        self.thread.start()

    def read(self):
        for event in map(json.loads, self.process.stdout):
            if event["name"] == "record_data":
                self.values.add(int(event["value"]))
            elif event["name"] == "offsets_acknowledged" and event["success"]:
                self.accepted += [
                    (part["partition"], offset) for part in event["partitions"] for offset in part["offsets"]
                ]

    def stop(self):
        self.process.send_signal(signal.SIGTERM)
        assert self.process.wait(SECONDS_MAX) == 143, f"the consumer exited with {self.process.returncode}"
        self.thread.join()


def deliver_round(cluster, workers, number):
    """Writes records to all partitions, and waits until the group has received all records so far."""
    lines = "".join(f"{value}\n" for value in range(number * ROUND, (number + 1) * ROUND))
    flags = ["--partitioner", "round-robin", "--message-send-max-retries", "1000"]
    yeoul("console-producer", *place_of(cluster), *flags, stdin=lines, seconds=SECONDS_MAX)
    cluster.until(
        lambda: len(set().union(*[worker.values for worker in workers])) == (number + 1) * ROUND,
        f"the group has received round {number}",
        SECONDS_MAX,
    )


def is_replicated(cluster):
    views = [node.partitions() for node in cluster.brokers]
    return all(view and all(len(partition.isr) == 3 for partition in view.values()) for view in views)


@pytest.fixture
def cluster(tmp_path):
    with Cluster(tmp_path, properties=PROPERTIES) as cluster:
        cluster.create_topic(TOPIC, partitions=PARTITIONS)
        yield cluster


@pytest.fixture
def workers(cluster, tmp_path):
    limits = tmp_path / "limits.properties"
    limits.write_text("share.acquire.mode=record_limit\nmax.poll.records=7\nfetch.max.wait.ms=100\n")
    with (
        Worker(cluster, "usual") as usual,
        Worker(cluster, "limited", "--acknowledgement-mode", "sync", "--command-config", limits) as limited,
    ):
        yield usual, limited


def test_two_share_consumers_receive_every_record_and_accept_none_twice_while_brokers_are_killed(cluster, workers):
    deliver_round(cluster, workers, 0)

    for node_id in (1, 2, 3) if NIGHTLY else (1,):
        cluster.start()
        cluster.until(lambda: is_replicated(cluster), "all replicas are in sync")
        cluster[node_id].kill()
        deliver_round(cluster, workers, node_id)
    for worker in workers:
        worker.stop()

    accepted = [record for worker in workers for record in worker.accepted]
    assert accepted
    assert len(accepted) == len(set(accepted)), "a record was accepted twice"
