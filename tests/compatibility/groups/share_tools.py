"""Yeoul's share consumer on three brokers, while leaders and coordinators fail."""

import json
import signal
import subprocess
import tempfile
import threading

from tests.harness.broker import yeoul_binary
from tests.harness.checks import check
from tests.harness.clusters import Cluster
from tests.harness.suite import NIGHTLY

TOPIC, GROUP, PARTITIONS, ROUND = "jobs", "workers", 6, 60
SECONDS_MAX = 120
PROPERTIES = {"share.coordinator.state.topic.num.partitions": "3"}


def command(cluster, tool, *words):
    return [yeoul_binary(), tool, "--bootstrap-server", cluster.bootstrap, "--topic", TOPIC, *words]


class Worker:
    """A running verifiable-share-consumer, and the records that it has accepted."""

    def __init__(self, cluster, *words):
        words = ("--group-id", GROUP, "--offset-reset-strategy", "earliest", "--verbose", *words)
        self.process = subprocess.Popen(
            command(cluster, "verifiable-share-consumer", *words),
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            text=True,
        )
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
        check(self.process.wait(SECONDS_MAX) == 143, f"the consumer exited with {self.process.returncode}")
        self.thread.join()


def deliver_round(cluster, workers, number):
    """Writes records to all partitions, and waits until the group has received all records so far."""
    lines = "".join(f"{value}\n" for value in range(number * ROUND, (number + 1) * ROUND))
    producer = command(
        cluster, "console-producer", "--partitioner", "round-robin", "--message-send-max-retries", "1000"
    )
    done = subprocess.run(producer, input=lines, capture_output=True, text=True, timeout=SECONDS_MAX)
    check(done.returncode == 0, f"the producer exited with {done.returncode}: {done.stderr[-500:]}")
    cluster.until(
        lambda: len(set().union(*[worker.values for worker in workers])) == (number + 1) * ROUND,
        f"the group has received round {number}",
        SECONDS_MAX,
    )


def survives_failures(cluster, node_ids):
    cluster.create_topic(TOPIC, partitions=PARTITIONS)
    with tempfile.NamedTemporaryFile("w") as limited:
        print("share.acquire.mode=record_limit\nmax.poll.records=7\nfetch.max.wait.ms=100", file=limited, flush=True)
        workers = [Worker(cluster), Worker(cluster, "--acknowledgement-mode", "sync", "--command-config", limited.name)]
        try:
            deliver_round(cluster, workers, 0)
            for number, node_id in enumerate(node_ids, 1):
                cluster.start()
                cluster.until(lambda: is_replicated(cluster), "all replicas are in sync")
                cluster[node_id].kill()
                deliver_round(cluster, workers, number)
            for worker in workers:
                worker.stop()
        finally:
            for worker in workers:
                worker.process.kill()
    accepted = [record for worker in workers for record in worker.accepted]
    check(
        accepted and len(accepted) == len(set(accepted)),
        f"{len(accepted)} acknowledgements succeeded for {len(set(accepted))} records",
    )


def is_replicated(cluster):
    views = [node.partitions() for node in cluster.brokers]
    return all(view and all(len(partition.isr) == 3 for partition in view.values()) for view in views)


def run(suite):
    with tempfile.TemporaryDirectory(prefix="share-tools-") as home, Cluster(home, properties=PROPERTIES) as cluster:
        suite.step(
            "two share consumers receive every record and accept none twice, while brokers are killed",
            survives_failures,
            cluster,
            (1, 2, 3) if NIGHTLY else (1,),
        )
