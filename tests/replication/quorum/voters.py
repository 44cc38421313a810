"""Yeoul and Apache Kafka vote in one quorum. A step chooses the next leader by leaving the other running voter with an older log."""

import os
import random
import re
import signal
import time

import pytest

from tests.harness.broker import CLUSTER_ID
from tests.harness.ports import reserve_ports
from tests.replication.quorum.nodes import Kafka, Yeoul, check_logs, check_metadata, run_tool, until

# A leader holds a fetch for 500 ms.
FETCH_ANSWERED_MS = 800


class Voters:
    """Three voters: from `controller.quorum.voters` with `kraft.version` 0, or from `--initial-controllers`."""

    def __init__(self, home, kinds, kraft_version):
        self.names, self.paused = [], None
        ports = dict(enumerate(reserve_ports(3), 1))
        voters = [f"{node_id}@127.0.0.1:{port}" for node_id, port in ports.items()]
        properties = {"controller.quorum.voters": ",".join(voters)}
        if kraft_version:
            properties = {"controller.quorum.bootstrap.servers": ",".join(voter[2:] for voter in voters)}
        self.nodes = [kind(home, node_id, ports[node_id], properties) for node_id, kind in enumerate(kinds, 1)]
        for node in self.nodes if kraft_version else []:
            node.format_flags = ["--initial-controllers", ",".join(f"{voter}:{voter[0] * 21}A" for voter in voters)]
        self.kafka, self.yeouls = self.nodes[0], [node for node in self.nodes if isinstance(node, Yeoul)]

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for node in self.nodes:
            node.kill()

    def leader(self, candidates=None):
        """Waits until a running candidate leads."""
        running = [node for node in candidates or self.nodes if node.process and node is not self.paused]
        return until(
            lambda: next(filter(lambda node: node.described(), running), None), f"a leader in {[n.id for n in running]}"
        )

    def yeoul_roles(self):
        """The Yeoul node that leads, and the other Yeoul node."""
        leader = self.leader(self.yeouls)
        return leader, next(node for node in self.yeouls if node is not leader)

    def change(self, count=3):
        """Makes acknowledged changes."""
        for _ in range(count):
            self.names.append(f"name-{len(self.names)}")
            until(lambda: self.leader().change(self.names[-1]), "the leader acknowledges a change")

    def settle(self):
        """Starts all nodes, makes changes, and compares the metadata."""
        for node in self.nodes:
            if not node.process:
                node.start()
        self.change()
        for kafka in set(self.nodes) - set(self.yeouls):
            for yeoul in self.yeouls:
                check_metadata(yeoul, kafka, self.names, lambda: self.leader().change(self.names[-1]))

    def pause(self, node):
        """Freezes a process. This is faster than a restart of a JVM."""
        node.process.send_signal(signal.SIGSTOP)
        self.paused = node

    def resume(self):
        """Lets the frozen process continue."""
        self.paused.process.send_signal(signal.SIGCONT)
        self.paused = None

    def describe(self, tools, leader):
        """Checks the output of kafka-metadata-quorum. A Yeoul node names the leader, because the controllers are not registered."""
        words = ["--bootstrap-controller", f"127.0.0.1:{self.yeouls[0].controller_port}", "describe"]
        status, replication = (
            run_tool(tools, "MetadataQuorumCommand", [*words, flag]) for flag in ("--status", "--replication")
        )
        endpoints = [f"CONTROLLER://127.0.0.1:{node.controller_port}" for node in self.nodes]
        assert all(re.search(part, status) for part in [CLUSTER_ID, rf"LeaderId:\s+{leader.id}\n", *endpoints]), status
        roles = {int(row[0]): row[-1] for row in map(str.split, replication.splitlines()[1:]) if int(row[2]) > 0}
        assert roles == {node.id: "Leader" if node is leader else "Follower" for node in self.nodes}, replication


def yeoul_leads(quorum, tools):
    """Yeoul starts the cluster, Apache Kafka fetches its snapshot, and kafka-metadata-quorum describes the quorum."""
    for node in quorum.yeouls:
        node.start("--allow-missing-voters")
    quorum.kafka.format()
    quorum.change()
    quorum.settle()
    quorum.settle()
    assert min(quorum.kafka.batches()) > 0, "Apache Kafka fetched the whole log"
    quorum.describe(tools, quorum.leader(quorum.yeouls))


def kafka_leads(quorum, tools):
    """Yeoul commits with Apache Kafka and resigns, Apache Kafka leads, and kafka-metadata-quorum describes the quorum."""
    leader, follower = quorum.yeoul_roles()
    follower.stop()
    quorum.change()
    leader.stop()
    follower.start()
    quorum.leader([quorum.kafka])
    quorum.settle()
    quorum.describe(tools, quorum.kafka)


def kafka_truncates(quorum):
    """Apache Kafka removes its uncommitted records when Yeoul leads."""
    for node in quorum.yeouls:
        node.kill()
    last = max(quorum.kafka.batches())
    until(lambda: max(quorum.kafka.batches()) > last, "Apache Kafka appends a record while it is idle")
    quorum.pause(quorum.kafka)
    _, uncommitted = max(quorum.kafka.batches().items())
    for node in quorum.yeouls:
        node.start()
    quorum.change()
    quorum.resume()
    until(lambda: uncommitted not in quorum.kafka.batches().values(), "Apache Kafka truncates its log")
    quorum.settle()


def yeoul_truncates(quorum):
    """Yeoul removes its uncommitted records when Apache Kafka leads."""
    leader, follower = quorum.yeoul_roles()
    follower.kill()
    quorum.change()
    quorum.pause(quorum.kafka)
    until(
        lambda: (
            time.time() * 1000 - leader.described()["current_voters"][0]["last_fetch_timestamp"] > FETCH_ANSWERED_MS
        ),
        "the last fetch of Apache Kafka is answered",
    )
    assert leader.command("submit uncommitted") == "", "the leader rejected the change"
    leader.stop()
    quorum.resume()
    follower.start()
    quorum.leader([quorum.kafka])
    quorum.settle()
    assert "uncommitted" not in leader.command("image"), "the uncommitted change was applied"
    assert "truncated uncommitted records" in leader.log.read_text(), "Yeoul did not truncate its log"


def kafka_votes(quorum):
    """Apache Kafka resigns, and later elects Yeoul with its vote."""
    quorum.kafka.stop()
    quorum.change()
    leader, follower = quorum.yeoul_roles()
    follower.kill()
    leader.kill()
    quorum.kafka.start()
    leader.start()
    quorum.leader([leader])
    quorum.settle()


def raise_kraft_version(quorum):
    """Apache Kafka reports its versions, and Yeoul raises kraft.version."""
    until(lambda: quorum.leader(quorum.yeouls).command("upgrade") == "", "the leader knows all voters")
    quorum.settle()
    features = quorum.kafka.ask("ApiVersions", 4, {"client_software_name": "test", "client_software_version": "1"})
    levels = {feature["name"]: feature["max_version_level"] for feature in features["finalized_features"]}
    assert levels.get("kraft.version") == 1
    for node in quorum.yeouls:
        assert node.status().kraft_version == 1


def compare_logs(quorum):
    """The logs are equal."""
    quorum.settle()
    committed = min(max(node.snapshots()) for node in quorum.nodes)
    for node in quorum.yeouls:
        node.stop()
    print(check_logs(quorum.nodes, committed))


@pytest.fixture(params=[0, 1], ids=["static", "dynamic"])
def kraft_version(request):
    return request.param


def test_yeoul_and_apache_kafka_lead_truncate_and_vote_in_turn(tmp_path, tools, kraft_version):
    with Voters(tmp_path, (Kafka, Yeoul, Yeoul), kraft_version) as quorum:
        yeoul_leads(quorum, tools)
        kafka_leads(quorum, tools)
        kafka_truncates(quorum)
        yeoul_truncates(quorum)
        kafka_votes(quorum)
        if kraft_version == 0:
            raise_kraft_version(quorum)
        compare_logs(quorum)


def test_no_acknowledged_change_is_lost_when_nodes_stop_or_die(tmp_path, kraft_version):
    with Voters(tmp_path, (Kafka, Kafka, Yeoul), kraft_version) as quorum:
        # Apache Kafka starts the cluster, and Yeoul joins it.
        for node in quorum.nodes[:2]:
            node.start()
        quorum.change()
        quorum.settle()

        dice, leaders = random.Random(os.environ.get("SEED", "0")), []
        for _ in range(int(os.environ.get("ROUNDS", "40"))):
            victim = dice.choice([quorum.leader()] * 3 + quorum.nodes)
            dice.choice([victim.kill, victim.stop])()
            quorum.change(10)
            leaders.append(quorum.leader().id)
            quorum.settle()
        print(f"leaders {leaders}")

        compare_logs(quorum)
