"""Yeoul and Apache Kafka vote in one quorum. A check chooses the next leader by leaving the other running voter with an older log."""

import os
import random
import re
import signal
import time

from tests.harness.broker import CLUSTER_ID
from tests.harness.checks import check
from tests.harness.ports import reserve_ports
from tests.replication.quorum.nodes import Kafka, Yeoul, check_logs, check_metadata, run_tool, until

# A leader holds a fetch for 500 ms.
FETCH_ANSWERED_MS = 800


class Voters:
    """Three voters: from `controller.quorum.voters` with `kraft.version` 0, or from `--initial-controllers`."""

    KINDS = (Kafka, Yeoul, Yeoul)

    def __init__(self, home, tools, kraft_version):
        self.tools, self.kraft_version, self.names, self.paused = tools, kraft_version, [], None
        ports = dict(enumerate(reserve_ports(3), 1))
        voters = [f"{node_id}@127.0.0.1:{port}" for node_id, port in ports.items()]
        properties = {"controller.quorum.voters": ",".join(voters)}
        if kraft_version:
            properties = {"controller.quorum.bootstrap.servers": ",".join(voter[2:] for voter in voters)}
        self.nodes = [kind(home, node_id, ports[node_id], properties) for node_id, kind in enumerate(self.KINDS, 1)]
        for node in self.nodes if kraft_version else []:
            node.format_flags = ["--initial-controllers", ",".join(f"{voter}:{voter[0] * 21}A" for voter in voters)]
        self.kafka, self.yeouls = self.nodes[0], [node for node in self.nodes if isinstance(node, Yeoul)]

    def steps(self):
        """The checks, in order."""
        upgrade = [] if self.kraft_version else [self.upgrade]
        return [
            self.yeoul_leads,
            self.kafka_leads,
            self.kafka_truncates,
            self.yeoul_truncates,
            self.kafka_votes,
            *upgrade,
            self.logs,
        ]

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

    def describe(self, leader):
        """Checks the output of kafka-metadata-quorum. A Yeoul node names the leader, because the controllers are not registered."""
        words = ["--bootstrap-controller", f"127.0.0.1:{self.yeouls[0].controller_port}", "describe"]
        status, replication = (
            run_tool(self.tools, "MetadataQuorumCommand", [*words, flag]) for flag in ("--status", "--replication")
        )
        endpoints = [f"CONTROLLER://127.0.0.1:{node.controller_port}" for node in self.nodes]
        check(all(re.search(part, status) for part in [CLUSTER_ID, rf"LeaderId:\s+{leader.id}\n", *endpoints]), status)
        roles = {int(row[0]): row[-1] for row in map(str.split, replication.splitlines()[1:]) if int(row[2]) > 0}
        check(roles == {node.id: "Leader" if node is leader else "Follower" for node in self.nodes}, replication)

    def yeoul_leads(self):
        """Yeoul starts the cluster, Apache Kafka fetches its snapshot, and kafka-metadata-quorum describes the quorum"""
        for node in self.yeouls:
            node.start("--allow-missing-voters")
        self.kafka.format()
        self.change()
        self.settle()
        self.settle()
        check(min(self.kafka.batches()) > 0, "Apache Kafka fetched the whole log")
        self.describe(self.leader(self.yeouls))

    def kafka_leads(self):
        """Yeoul commits with Apache Kafka and resigns, Apache Kafka leads, and kafka-metadata-quorum describes the quorum"""
        leader, follower = self.yeoul_roles()
        follower.stop()
        self.change()
        leader.stop()
        follower.start()
        self.leader([self.kafka])
        self.settle()
        self.describe(self.kafka)

    def kafka_truncates(self):
        """Apache Kafka removes its uncommitted records when Yeoul leads"""
        for node in self.yeouls:
            node.kill()
        last = max(self.kafka.batches())
        until(lambda: max(self.kafka.batches()) > last, "Apache Kafka appends a record while it is idle")
        self.pause(self.kafka)
        _, uncommitted = max(self.kafka.batches().items())
        for node in self.yeouls:
            node.start()
        self.change()
        self.resume()
        until(lambda: uncommitted not in self.kafka.batches().values(), "Apache Kafka truncates its log")
        self.settle()

    def yeoul_truncates(self):
        """Yeoul removes its uncommitted records when Apache Kafka leads"""
        leader, follower = self.yeoul_roles()
        follower.kill()
        self.change()
        self.pause(self.kafka)
        until(
            lambda: (
                time.time() * 1000 - leader.described()["current_voters"][0]["last_fetch_timestamp"] > FETCH_ANSWERED_MS
            ),
            "the last fetch of Apache Kafka is answered",
        )
        check(leader.command("submit uncommitted") == "", "the leader rejected the change")
        leader.stop()
        self.resume()
        follower.start()
        self.leader([self.kafka])
        self.settle()
        check("uncommitted" not in leader.command("image"), "the uncommitted change was applied")
        check("truncated uncommitted records" in leader.log.read_text(), "Yeoul did not truncate its log")

    def kafka_votes(self):
        """Apache Kafka resigns, and later elects Yeoul with its vote"""
        self.kafka.stop()
        self.change()
        leader, follower = self.yeoul_roles()
        follower.kill()
        leader.kill()
        self.kafka.start()
        leader.start()
        self.leader([leader])
        self.settle()

    def upgrade(self):
        """Apache Kafka reports its versions, and Yeoul raises kraft.version"""
        until(lambda: self.leader(self.yeouls).command("upgrade") == "", "the leader knows all voters")
        self.settle()
        features = self.kafka.ask("ApiVersions", 4, {"client_software_name": "test", "client_software_version": "1"})
        levels = {feature["name"]: feature["max_version_level"] for feature in features["finalized_features"]}
        check(
            levels.get("kraft.version") == 1 and all(node.status().kraft_version == 1 for node in self.yeouls),
            str(levels),
        )

    def logs(self):
        """the logs are equal"""
        self.settle()
        committed = min(max(node.snapshots()) for node in self.nodes)
        for node in self.yeouls:
            node.stop()
        return check_logs(self.nodes, committed)


class Kills(Voters):
    """Two nodes of Apache Kafka and one of Yeoul, with random failures."""

    KINDS = (Kafka, Kafka, Yeoul)

    def steps(self):
        """The checks, in order."""
        return [self.kafka_starts, self.failures, self.logs]

    def kafka_starts(self):
        """Apache Kafka starts the cluster, and Yeoul joins it"""
        for node in self.nodes[:2]:
            node.start()
        self.change()
        self.settle()

    def failures(self):
        """no acknowledged change is lost when nodes stop or die"""
        dice, leaders = random.Random(os.environ.get("SEED", "0")), []
        for _ in range(int(os.environ.get("ROUNDS", "40"))):
            victim = dice.choice([self.leader()] * 3 + self.nodes)
            dice.choice([victim.kill, victim.stop])()
            self.change(10)
            leaders.append(self.leader().id)
            self.settle()
        return f"leaders {leaders}"
