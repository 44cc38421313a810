"""Three nodes with TLS, SASL and the authorizer, under load. NIGHTLY repeats this with a node of Apache Kafka."""

import json
import shutil
import signal
from pathlib import Path

import pytest

from tests.harness.broker import Runner, default_kind, yeoul_binary
from tests.harness.clusters import BROKER, CONTROLLER
from tests.harness.commands import yeoul
from tests.harness.logs import spawn_logged
from tests.harness.security.acls import SECONDS_MAX
from tests.harness.security.certificates import Authority
from tests.harness.security.clusters import NODE_PASSWORD, PLAIN, SecuredCluster
from tests.harness.security.listeners import SESSION_MS, USER
from tests.harness.security.settings import jaas

CONTROLLER_LOGIN = "listener.name.controller.plain.sasl.jaas.config"
UNIFORM, MIXED = [default_kind()] * 3, ["apache-kafka", "yeoul", "yeoul"]


class Load(Runner):
    """Writes numbered records with acks=all."""

    def __init__(self, cluster, topic):
        self.cluster, self.topic, self.path = cluster, topic, Path(cluster.home) / f"{topic}.lines"
        command = [
            yeoul_binary(),
            "verifiable-producer",
            *cluster.flags(),
            "--topic",
            topic,
            "--throughput",
            "200",
            "--repeating-keys",
            "20",
        ]
        with open(self.path, "w") as output:
            self.process = spawn_logged(command, self.path.with_suffix(".log"), stdout=output)

    def events(self, name):
        return [event for event in map(json.loads, self.path.read_text().split("\n")[:-1]) if event["name"] == name]

    def advance(self, count=40):
        goal = len(self.events("producer_send_success")) + count
        self.cluster.until(
            lambda: len(self.events("producer_send_success")) >= goal or self.events("producer_send_error"),
            "more records",
        )

    def finish(self):
        """Checks that no write failed, and that the topic has each acknowledged record once."""
        self.advance()
        self.process.send_signal(signal.SIGTERM)
        self.process.wait(SECONDS_MAX)
        assert not self.events("producer_send_error"), f"writes failed: {self.events('producer_send_error')[:3]}"
        written = sorted(event["value"] for event in self.events("producer_send_success"))
        read = self.cluster.tool(
            f"consume --topic {self.topic} --group readers --from-beginning --max-messages {len(written)}"
        )
        assert sorted(read.split()) == written, f"{len(written)} records were written, but the consumer read others"
        print(f"{len(written)} records")


def a_user_needs_acls(cluster):
    cluster.create_topic("orders", partitions=6)
    denied = yeoul("topics", *cluster.flags(), "--create", "--topic", "other", code=None)
    assert denied.returncode == 1, f"{denied.stdout}{denied.stderr}"
    assert "uthoriz" in denied.stdout + denied.stderr, f"{denied.stdout}{denied.stderr}"

    cluster.tool(
        f"acls --add --allow-principal User:{USER} --operation All --topic orders --group readers --transactional-id *",
        "node",
        NODE_PASSWORD,
    )
    acls = {
        "resource_type_filter": 1,
        "pattern_type_filter": 1,
        "operation": 1,
        "permission_type": 1,
        "resource_name_filter": None,
        "principal_filter": None,
        "host_filter": None,
    }
    cluster.until(
        lambda: all(len(node.ask("DescribeAcls", 2, acls)["resources"]) == 3 for node in cluster.brokers),
        "each broker has the ACLs",
    )


def sessions_between_nodes_expire_without_a_new_leader(cluster, load):
    """The controller fences a broker when its connection for heartbeats closes, and that would change the leader epochs."""
    before = cluster.wait_until_in_sync()
    load.advance(2 * SESSION_MS * 200 // 1000)
    assert cluster.wait_until_in_sync() == before, "leaders changed"


def renewed_certificates_reach_listeners_and_outgoing_connections(cluster, load, authority):
    """A restarted node trusts only the new authority. It needs new connections in both directions, from nodes that did not restart."""
    cluster.distribute({"node.pem": cluster.identity})
    for node in cluster.nodes:
        cluster.until(
            lambda node=node: issuer_of(node) == authority.name, f"node {node.id} presents its new certificate"
        )

    load.advance()
    node = cluster.brokers[-1]
    node.stop()
    shutil.copy(authority.certificate, node.home / "trusted.pem")
    cluster.start(node.id)
    cluster.wait_until_in_sync()
    cluster.create_topic(
        "renewed", assignment=[[node.id, *(other.id for other in cluster.brokers if other is not node)]]
    )
    done = yeoul("produce", *cluster.flags("node", NODE_PASSWORD), "--topic", "renewed", stdin="a\n", code=None)

    assert done.returncode == 0, f"the followers do not fetch with their new certificates: {done.stderr}"


def issuer_of(node):
    with node.connect().socket as connection:
        return connection.getpeercert()["issuer"][0][0][1]


def a_transaction_commits(cluster):
    """Verification and markers travel between brokers."""
    cluster.tool(
        "producer-perf-test --topic orders --num-records 300 --record-size 10000 --throughput -1 --transactional-id a"
    )
    cluster.until(lambda: "CompleteCommit" in cluster.tool("transactions list"), "the markers are written")


@pytest.mark.parametrize(
    ("controller_protocol", "kinds"),
    [
        pytest.param("SASL_SSL", UNIFORM, id="controllers with SASL_SSL"),
        pytest.param("SSL", UNIFORM, id="controllers with SSL", marks=pytest.mark.nightly),
        pytest.param("SSL", MIXED, id="mixed, controllers with SSL", marks=pytest.mark.nightly),
        pytest.param("SASL_SSL", MIXED, id="mixed, controllers with SASL_SSL", marks=pytest.mark.nightly),
    ],
)
def test_no_write_fails_while_sessions_expire_nodes_restart_and_certificates_change(
    tmp_path, controller_protocol, kinds
):
    cluster = SecuredCluster(tmp_path, controller_protocol, kinds=kinds)
    # The producer reads its stores only once, so it starts with both authorities and with a certificate of the new one.
    new = Authority(cluster.home, "new")
    Path(cluster.trusted).write_text(cluster.authority.certificate.read_text() + new.certificate.read_text())
    cluster.distribute({"trusted.pem": cluster.trusted})
    cluster.identity = new.issue("node")

    with cluster:
        a_user_needs_acls(cluster)

        with Load(cluster, "orders") as load:
            sessions_between_nodes_expire_without_a_new_leader(cluster, load)
            cluster.restart_in_turn()
            renewed_certificates_reach_listeners_and_outgoing_connections(cluster, load, new)
            load.finish()

        a_transaction_commits(cluster)


def test_a_node_with_a_wrong_password_warns_once_and_keeps_trying(tmp_path):
    """The broker has a wrong password, and joins when the controller accepts it."""
    cluster = SecuredCluster(tmp_path, "SASL_SSL", [CONTROLLER, BROKER], ["yeoul"] * 2)
    controller, broker = cluster.nodes
    broker.extra = {CONTROLLER_LOGIN: jaas("PLAIN", username="second", password="another secret")}

    try:
        cluster.start(controller.id)
        broker.format()
        broker.spawn()
        cluster.until(lambda: "waiting for a majority" in broker.log.read_text(), "the broker has retried for a second")
        warnings = [line for line in broker.log.read_text().splitlines() if "WARN" in line and "login" in line]
        assert len(warnings) == 1
        assert CONTROLLER_LOGIN in warnings[0]
        assert "another secret" not in broker.log.read_text()

        controller.stop()
        controller.extra = {
            CONTROLLER_LOGIN: PLAIN.replace(";", ' user_second="another secret";'),
            "super.users": "User:node;User:second",
        }
        cluster.start(controller.id)
    finally:
        cluster.kill()
