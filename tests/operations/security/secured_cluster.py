"""Three nodes with TLS, SASL and the authorizer, under load. NIGHTLY repeats this with a node of Apache Kafka."""

import json
import shutil
import signal
import ssl
import subprocess
import tempfile
from pathlib import Path

from tests.harness.broker import Runner, default_kind, yeoul_binary
from tests.harness.checks import check
from tests.harness.clusters import BROKER, COMBINED, CONTROLLER, Cluster, Node, error_of
from tests.operations.security.secured import (
    PASSWORD,
    SECONDS_MAX,
    SESSION_MS,
    USER,
    Authority,
    jaas,
    key_store,
    of_listener,
    trust_store,
    write_settings,
    yeoul,
)

NODE_PASSWORD = "between nodes"
PLAIN = jaas("PLAIN", username="node", password=NODE_PASSWORD, user_node=NODE_PASSWORD)
CONTROLLER_LOGIN = "listener.name.controller.plain.sasl.jaas.config"
# Each listener requires a client certificate, so that a renewal fails if outgoing connections keep the old certificate.
SETTINGS = {
    "inter.broker.listener.name": "BROKER",
    "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-512",
    "sasl.mechanism.inter.broker.protocol": "SCRAM-SHA-512",
    "sasl.mechanism.controller.protocol": "PLAIN",
    "connections.max.reauth.ms": SESSION_MS,
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:node;User:CN=node",
    **of_listener(
        "BROKER",
        {
            "ssl.client.auth": "required",
            "plain.sasl.jaas.config": PLAIN,
            "scram-sha-512.sasl.jaas.config": jaas("SCRAM-SHA-512", username="node", password=NODE_PASSWORD),
        },
    ),
    **of_listener(
        "CONTROLLER",
        {"ssl.client.auth": "required", "sasl.enabled.mechanisms": "PLAIN", "plain.sasl.jaas.config": PLAIN},
    ),
}


class SecuredNode(Node):
    """A node with its own copies of the stores. The requests of the test log in as a node."""

    def stores(self):
        return {**key_store(self.home / "node.pem"), **trust_store(self.home / "trusted.pem")}

    def properties(self):
        usual = super().properties()
        protocols = f"BROKER:SASL_SSL,CONTROLLER:{self.cluster.controller_protocol}"
        return {
            **usual,
            "listeners": usual["listeners"].replace("PLAINTEXT", "BROKER"),
            "listener.security.protocol.map": protocols,
            **self.stores(),
        }

    def connect(self, role=BROKER, seconds=SECONDS_MAX):
        connection = super().connect(role, seconds)
        context = ssl.create_default_context(cafile=self.cluster.trusted)
        context.load_cert_chain(self.cluster.identity)
        connection.socket = context.wrap_socket(connection.socket, server_hostname=self.host)
        if role == BROKER or self.cluster.controller_protocol == "SASL_SSL":
            connection.ask("SaslHandshake", 1, {"mechanism": "PLAIN"})
            connection.ask("SaslAuthenticate", 1, {"auth_bytes": f"\0node\0{NODE_PASSWORD}".encode()})
        return connection

    def reload(self):
        """Sets the stores of both listeners to their current paths, which makes the node read the files again."""
        settings = {**of_listener("BROKER", self.stores()), **of_listener("CONTROLLER", self.stores())}
        configs = [{"name": key, "value": str(value)} for key, value in settings.items() if key.endswith("location")]
        resource = {"resource_type": 4, "resource_name": str(self.id), "configs": configs}
        (result,) = self.ask("IncrementalAlterConfigs", 1, {"resources": [resource]})["responses"]
        check(
            result["error_code"] == 0, f"node {self.id} did not reload: {error_of(result)}: {result['error_message']}"
        )


class SecuredCluster(Cluster):
    node_class = SecuredNode

    def __init__(self, home, controller_protocol, roles=(COMBINED,) * 3, kinds=None):
        super().__init__(home, roles, kinds, SETTINGS)
        self.controller_protocol = controller_protocol
        self.authority = Authority(home, "old")
        # The stores of the test and of the tools.
        self.trusted, self.identity = (
            shutil.copy(self.authority.certificate, f"{home}/trusted.pem"),
            self.authority.issue("node"),
        )
        users = {"node": NODE_PASSWORD, USER: PASSWORD}
        for node in self.nodes:
            node.home.mkdir()
            node.format_flags = [
                *node.format_flags,
                *(f'--add-scram=SCRAM-SHA-512=[name={name},password="{word}"]' for name, word in users.items()),
            ]
        self.distribute({"node.pem": self.identity, "trusted.pem": self.trusted})

    def distribute(self, files):
        for node in self.nodes:
            for name, source in files.items():
                shutil.copy(source, node.home / "next").replace(node.home / name)
            if node.process:
                node.reload()

    def flags(self, user=USER, password=PASSWORD):
        """The connection flags of a tool."""
        settings = {
            "security.protocol": "SASL_SSL",
            **key_store(self.identity),
            **trust_store(self.trusted),
            "sasl.mechanism": "SCRAM-SHA-512",
            "sasl.jaas.config": jaas("SCRAM-SHA-512", username=user, password=password),
            "retries": 1000,
        }
        return [
            "--bootstrap-server",
            self.bootstrap,
            "--command-config",
            write_settings(f"{self.home}/{user}.properties", settings),
        ]

    def tool(self, line, *login):
        command, *words = line.split()
        done = yeoul(command, *self.flags(*login), *words)
        check(done.returncode == 0, f"{line}: {done.stdout}{done.stderr}")
        return done.stdout

    def restart_in_turn(self):
        for node in self.nodes:
            node.stop()
            self.start(node.id)
            self.wait_until_in_sync()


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
        with open(self.path, "w") as output, open(self.path.with_suffix(".log"), "w") as log:
            self.process = subprocess.Popen(command, stdout=output, stderr=log)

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
        check(not self.events("producer_send_error"), f"writes failed: {self.events('producer_send_error')[:3]}")
        written = sorted(event["value"] for event in self.events("producer_send_success"))
        read = self.cluster.tool(
            f"consume --topic {self.topic} --group readers --from-beginning --max-messages {len(written)}"
        )
        check(sorted(read.split()) == written, f"{len(written)} records were written, but the consumer read others")
        return f"{len(written)} records"


def permit(cluster):
    cluster.create_topic("orders", partitions=6)
    denied = yeoul("topics", *cluster.flags(), "--create", "--topic", "other")
    check(denied.returncode == 1 and "uthoriz" in denied.stdout + denied.stderr, f"{denied.stdout}{denied.stderr}")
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


def sessions(cluster, load):
    """The controller fences a broker when its connection for heartbeats closes, and that would change the leader epochs."""
    before = cluster.wait_until_in_sync()
    load.advance(2 * SESSION_MS * 200 // 1000)
    check(cluster.wait_until_in_sync() == before, "leaders changed")


def renew(cluster, load, authority):
    """A restarted node trusts only the new authority. It needs new connections in both directions, from nodes that did not restart."""
    cluster.distribute({"node.pem": cluster.identity})
    for node in cluster.nodes:
        cluster.until(lambda: issuer_of(node) == authority.name, f"node {node.id} presents its new certificate")
    load.advance()
    node = cluster.brokers[-1]
    node.stop()
    shutil.copy(authority.certificate, node.home / "trusted.pem")
    cluster.start(node.id)
    cluster.wait_until_in_sync()
    cluster.create_topic(
        "renewed", assignment=[[node.id, *(other.id for other in cluster.brokers if other is not node)]]
    )
    done = yeoul("produce", *cluster.flags("node", NODE_PASSWORD), "--topic", "renewed", stdin="a\n")
    check(done.returncode == 0, f"the followers do not fetch with their new certificates: {done.stderr}")


def issuer_of(node):
    with node.connect().socket as connection:
        return connection.getpeercert()["issuer"][0][0][1]


def transactions(cluster):
    """Verification and markers travel between brokers."""
    cluster.tool(
        "producer-perf-test --topic orders --num-records 300 --record-size 10000 --throughput -1 --transactional-id a"
    )
    cluster.until(lambda: "CompleteCommit" in cluster.tool("transactions list"), "the markers are written")


def under_load(suite, title, cluster):
    # The producer reads its stores only once, so it starts with both authorities and with a certificate of the new one.
    new = Authority(cluster.home, "new")
    Path(cluster.trusted).write_text(cluster.authority.certificate.read_text() + new.certificate.read_text())
    cluster.distribute({"trusted.pem": cluster.trusted})
    cluster.identity = new.issue("node")
    with cluster:
        if not suite.step(f"{title}: a user needs ACLs", permit, cluster):
            return print(cluster.last_words())
        with Load(cluster, "orders") as load:
            steps = [
                ("sessions between nodes expire without a new leader", sessions, cluster, load),
                ("the nodes restart in turn", cluster.restart_in_turn),
                ("renewed certificates reach listeners and outgoing connections", renew, cluster, load, new),
                ("no write has failed", load.finish),
                ("a transaction commits", transactions, cluster),
            ]
            if not all(suite.step(f"{title}: {step}", *call) for step, *call in steps):
                cluster.report_failure()


def rejected_node(home):
    """The broker has a wrong password, and joins when the controller accepts it."""
    cluster = SecuredCluster(home, "SASL_SSL", [CONTROLLER, BROKER], ["yeoul"] * 2)
    controller, broker = cluster.nodes
    broker.extra = {CONTROLLER_LOGIN: jaas("PLAIN", username="second", password="another secret")}
    try:
        cluster.start(controller.id)
        broker.format()
        broker.spawn()
        cluster.until(lambda: "waiting for a majority" in broker.log.read_text(), "the broker has retried for a second")
        warnings = [line for line in broker.log.read_text().splitlines() if "WARN" in line and "login" in line]
        check(
            len(warnings) == 1 and CONTROLLER_LOGIN in warnings[0] and "another secret" not in broker.log.read_text(),
            broker.last_words(),
        )
        controller.stop()
        controller.extra = {
            CONTROLLER_LOGIN: PLAIN.replace(";", ' user_second="another secret";'),
            "super.users": "User:node;User:second",
        }
        cluster.start(controller.id)
    finally:
        cluster.kill()


def run(suite):
    clusters = [("SASL_SSL", [default_kind()] * 3)]
    if suite.nightly("clusters whose controllers use SSL, and secured clusters with a node of Apache Kafka"):
        clusters += [
            ("SSL", [default_kind()] * 3),
            *((protocol, ["apache-kafka", "yeoul", "yeoul"]) for protocol in ("SSL", "SASL_SSL")),
        ]
    for protocol, kinds in clusters:
        with tempfile.TemporaryDirectory(prefix="yeoul-security-") as home:
            title = f"cluster of {' and '.join(sorted(set(kinds)))}, controllers with {protocol}"
            suite.step(title, under_load, suite, title, SecuredCluster(home, protocol, kinds=kinds))
    with tempfile.TemporaryDirectory(prefix="yeoul-security-") as home:
        suite.step("a node with a wrong password warns once, and keeps trying", rejected_node, home)
