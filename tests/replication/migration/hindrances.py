"""`yeoul migrate check` names the hindrances of real clusters. Yeoul really fails with them, and starts after their remedies."""

import contextlib
import signal
import socket
import struct
import subprocess
import threading
import time
import zlib
from pathlib import Path

import pytest

from tests.harness.broker import START_SECONDS_MAX, Broker, java, yeoul_binary
from tests.harness.checks import wait_until
from tests.harness.clusters import BROKER, CONTROLLER, Cluster
from tests.harness.commands import yeoul
from tests.harness.logs import spawn_logged
from tests.harness.migration_verdicts import SECONDS_MAX, Verdict
from tests.harness.mounts import small_tmpfs
from tests.harness.ports import reserve_port

PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"
JAAS = "listener.name.login.plain.sasl.jaas.config"
KERBEROS = 'com.sun.security.auth.module.Krb5LoginModule required isInitiator=false useKeyTab=true storeKey=true principal="kafka/a@EXAMPLE.COM";'
# Each of these settings prevents the start of Yeoul.
REFUSED = {
    "authorizer.class.name": "Plugins$Authorizer",
    "create.topic.policy.class.name": "Plugins$Policy",
    "group.consumer.assignors": "Plugins$Assignor",
    "listener.name.login.plain.sasl.server.callback.handler.class": "Plugins$Handler",
    "listener.name.login.sasl.enabled.mechanisms": "PLAIN,GSSAPI",
    "remote.log.storage.system.enable": "true",
}
ACCEPTED = {
    "allow.everyone.if.no.acl.found": "true",
    "config.providers": "vault",
    "config.providers.vault.class": "Plugins$Provider",
    JAAS: f'{PLAIN} user_ann="static-secret";',
    "listener.name.login.gssapi.sasl.jaas.config": KERBEROS,
    "metric.reporters": "Plugins$Reporter",
    "num.io.threads": "2",
    "remote.log.metadata.manager.listener.name": "PLAINTEXT",
    "remote.log.storage.manager.class.name": "Plugins$Storage",
    "replica.selector.class": "Plugins$Selector",
    "rlmm.config.remote.log.metadata.topic.num.partitions": "1",
    "rlmm.config.remote.log.metadata.topic.min.isr": "1",
    "rlmm.config.remote.log.metadata.topic.replication.factor": "1",
    "sasl.enabled.mechanisms": "PLAIN",
    "sasl.kerberos.service.name": "kafka",
}


class PluginNode(Broker):
    """A node with a second listener, whose Apache Kafka has the classes of `Plugins.java`."""

    def __init__(self, home):
        super().__init__(home, "yeoul", dict(ACCEPTED))
        self.login_port = reserve_port()

    def properties(self):
        settings, login = super().properties(), f",LOGIN://127.0.0.1:{self.login_port}"
        more = {
            "listeners": login,
            "advertised.listeners": login,
            "listener.security.protocol.map": ",LOGIN:SASL_PLAINTEXT",
        }
        return {**settings, **{key: settings[key] + value for key, value in more.items()}}

    def commands(self):
        storage, server = super().commands()
        return storage, server if self.kind == "yeoul" else java([str(Path(__file__).parent / "Plugins.java")])

    def tool(self, command, *words, **options):
        return yeoul(command, "--bootstrap-server", self.bootstrap, *words, **options).stdout


def format_v1(value):
    """A segment with a message at offset 0, as Apache Kafka 0.10 wrote it."""
    message = struct.pack(">bbqii", 1, 0, int(time.time() * 1000), -1, len(value)) + value
    return struct.pack(">qiI", 0, len(message) + 4, zlib.crc32(message)) + message


def start_with_hindrances(node):
    """Yeoul prepares the directory, because Apache Kafka would need two more processes for it."""
    node.start()
    for topic in ("old", "large"):
        node.tool("topics", "--create", "--topic", topic, "--partitions", 1)
    node.tool("produce", "--topic", "large", stdin="x" * 200_000)
    node.stop()
    for index in (node.data / "old-0").glob("*index"):
        index.unlink()
    (node.data / "old-0" / f"{0:020}.log").write_bytes(format_v1(b"from 2016"))
    node.kind, node.extra = "apache-kafka", {**ACCEPTED, **REFUSED}
    node.start()
    node.tool("topics", "--create", "--topic", "tiered", "--partitions", 1, "--config", "remote.storage.enable=true")
    node.tool("configs", "--alter", "--topic", "large", "--add-config", "max.decompressed.message.bytes=1000000")
    node.tool("configs", "--alter", "--group", "app", "--add-config", "streams.num.warmup.replicas=3")
    node.tool("configs", "--alter", "--broker", 1, "--add-config", f'{JAAS}=[{PLAIN} user_bob="dynamic-secret";]')


def settled(bootstrap, *flags, blockers):
    """Waits for a report with this number of blockers, because brokers apply changes with a delay."""
    deadline = time.monotonic() + SECONDS_MAX / 2
    while len((verdict := Verdict(bootstrap, *flags)).findings("blocker")) != blockers and time.monotonic() < deadline:
        time.sleep(0.5)
    return verdict


def check_names_all_hindrances_at_once(node):
    verdict = settled(node.bootstrap, blockers=9)
    verdict.has_only(
        "blocker",
        r"Plugins\$Authorizer.*StandardAuthorizer",
        "create.topic.policy.class.name",
        r"Plugins\$Assignor",
        r"Plugins\$Handler",
        "GSSAPI",
        "remote.log.storage.system.enable",
        r"tiered storage.*\[topic tiered\]",
        r"max.decompressed.*\[topic large\]",
        f"dynamic value of `{JAAS}`",
    )
    verdict.has(
        "warning",
        r"Plugins\$Reporter",
        "replica.selector.class",
        "config.providers.vault.class",
        "fewer than 3 voters",
        "factor is 1",
    )
    verdict.has("note", r"format v0 or v1 \[old-0\]", "num.io.threads", r"warmup.replicas \[group app\]")
    assert verdict.programs == {1: "Apache Kafka"}
    assert "-secret" not in verdict.text

    text = yeoul("migrate", "check", "--bootstrap-server", node.bootstrap, code=1).stdout
    assert text.endswith("\nThe cluster cannot move to Yeoul yet: 9 blockers.\n")


def check_yeoul_refuses_each_file_with_the_same_reason(node):
    """The ports are in use, so an accepted file would fail with another error."""
    file = node.home / "single.properties"
    for key, value in {**REFUSED, "broker.rack": "${vault:RACK}"}.items():
        settings = {**{name: text for name, text in node.properties().items() if name not in REFUSED}, key: value}
        file.write_text("".join(f"{name}={text}\n" for name, text in settings.items()))
        (blocker,) = [
            line for line in Verdict(node.bootstrap, "--config", file).findings("blocker") if f"[{file}]" in line
        ]
        reason = blocker.removeprefix("Yeoul would not start: ").partition(f" [{file}]")[0]

        assert reason in yeoul("server", file, code=1).stderr


def check_yeoul_starts_after_the_remedies(node):
    Verdict(node.bootstrap).run_remedies(r"\[topic|dynamic value")
    node.kind, node.extra = "yeoul", dict(ACCEPTED)
    settled(node.bootstrap, "--config", node.write_properties(), blockers=0).has_only("blocker")
    node.kill()
    node.start()
    read = node.tool("consume", "--topic", "old", "--partition", 0, "--offset", "earliest", "--max-messages", 1)
    assert read == "from 2016\n"
    assert Verdict(node.bootstrap).has_only("blocker").programs == {1: "Yeoul"}


def check_own_topic_settings_block_the_way_back(node):
    flags = ("--to", "apache-kafka")
    node.tool("configs", "--alter", "--topic", "old", "--add-config", "yeoul.table.enable=true")
    node.tool("configs", "--alter", "--broker-defaults", "--add-config", "yeoul.slow.request.ms=5")
    verdict = settled(node.bootstrap, *flags, blockers=1).has_only("blocker", r"yeoul.table.enable.*\[topic old\]")
    verdict.run_remedies("")
    Verdict(node.bootstrap, *flags).has("warning", r"yeoul.slow.request.ms.*\[all nodes\]")
    settled(node.bootstrap, *flags, blockers=0).has_only("blocker").has("note", "Apache Kafka 4.4 or newer")


@pytest.fixture
def hindered_node(tmp_path):
    """Apache Kafka with plugins, Kerberos and tiered storage."""
    node = PluginNode(tmp_path)
    try:
        start_with_hindrances(node)
        yield node
    finally:
        node.kill()


@pytest.mark.nightly
def test_the_check_names_all_hindrances_and_its_remedies_let_yeoul_start(hindered_node):
    check_names_all_hindrances_at_once(hindered_node)
    check_yeoul_refuses_each_file_with_the_same_reason(hindered_node)
    check_yeoul_starts_after_the_remedies(hindered_node)
    check_own_topic_settings_block_the_way_back(hindered_node)


@pytest.mark.nightly
def test_a_stopped_node_blocks_the_move(tmp_path):
    with Cluster(tmp_path, kinds=["yeoul"] * 3) as cluster:
        cluster.create_topic("strict", partitions=1, configs={"min.insync.replicas": 3})
        victim = next(node for node in cluster.nodes if node is not cluster.active_controller())
        cluster.create_topic("single", [[victim.id]])
        bootstrap = cluster.active_controller().bootstrap
        settled(bootstrap, blockers=0).has_only("blocker").has_only(
            "warning", r"min.insync.*\[topic strict\]", r"is 1.*\[topic single\]"
        )

        victim.stop()
        settled(bootstrap, blockers=4).has_only(
            "blocker",
            rf"fenced \[node {victim.id}\]",
            rf"voter is down.*\[node {victim.id}\]",
            r"no leader \[single-0\]",
            r"under-replicated \[strict-0\]",
        )


@pytest.mark.parametrize(
    "response",
    [b"HTTP/1.1 400 Bad Request\r\n\r\n", b"\0\0\0\x0a\0\0\0\0\0\0\x7f\xff\xff\xff"],
    ids=["http", "huge-array"],
)
def test_a_server_with_another_protocol_gets_no_verdict(response):
    def answer():
        with contextlib.suppress(OSError):
            while True:
                with listener.accept()[0] as connection:
                    connection.recv(1000)
                    connection.sendall(response)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        server = threading.Thread(target=answer)
        server.start()
        try:
            done = yeoul("migrate", "check", "--bootstrap-server", f"127.0.0.1:{listener.getsockname()[1]}", code=1)
        finally:
            listener.shutdown(socket.SHUT_RDWR)
            server.join()

    assert not done.stdout
    assert done.stderr


def test_a_wrong_flag_and_a_stopped_broker_get_the_right_advice(tmp_path):
    node = Broker(tmp_path / "node")
    (tmp_path / "client.properties").write_text("security.protocol=PLAINTEXT\n")
    (tmp_path / "impatient.properties").write_text("default.api.timeout.ms=100\n")
    flags = ["--bootstrap-server", node.bootstrap, "--command-config", tmp_path / "impatient.properties"]

    done = yeoul("migrate", "check", *flags, "--config", tmp_path / "client.properties", code=2)
    assert "use --command-config" in done.stderr

    for command in (["check"], ["wait", "--timeout-seconds=0"]):
        done = yeoul("migrate", *command, *flags, code=1)
        assert "--bootstrap-server" in done.stderr
        assert "yeoul server" not in done.stderr

    with subprocess.Popen(
        [yeoul_binary(), "migrate", "wait", *flags], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    ) as waiting:
        try:
            assert waiting.stderr.readline().startswith("Waiting: cannot connect")

            node.start()
            assert waiting.wait(SECONDS_MAX) == 0, "the wait fails after the start of the only broker"
            report = yeoul("migrate", "check", *flags[:2]).stdout
            assert report.splitlines()[-1].startswith("All nodes run Yeoul.")

            node.process.send_signal(signal.SIGSTOP)
            done = yeoul("migrate", "wait", *flags[:2], "--timeout-seconds=1", code=1)
            assert "within 1000 ms" in done.stderr, "a frozen broker gets more time than the command"
        finally:
            waiting.kill()
            node.kill()


@pytest.mark.nightly
def test_the_check_reads_separate_controllers_and_free_disk_space(tmp_path):
    cluster = Cluster(tmp_path, [CONTROLLER, BROKER], ["apache-kafka-4.3.1"] * 2)
    cluster[1].extra = {"ssl.provider": "Vendor"}
    cluster[1].format_flags = cluster[2].format_flags = ["--release-version", "3.9"]

    with small_tmpfs(cluster[2].data, 256) as disk, cluster:
        Verdict(cluster.bootstrap).has_only("blocker", r"ssl.provider.*\[node 1\]")
        with open(disk.path / "filler", "wb") as filler:
            filler.write(bytes(240 << 20))
        verdict = Verdict(cluster.bootstrap, "--bootstrap-controller", f"127.0.0.1:{cluster[1].controller_port}")
        verdict.has_only("blocker", "ssl.provider", r"journal can need 34.0MiB.*of node 2\]")
        assert [node["release"] for node in verdict.report["nodes"]] == ["4.3", "4.3"], verdict.text


@pytest.mark.nightly
def test_apache_kafka_3_9_needs_an_upgrade(tmp_path):
    with Broker(tmp_path, "apache-kafka-3.9.1") as broker:
        Verdict(broker.bootstrap).has_only("blocker", "Apache Kafka 3.9.*upgrade all nodes")


@pytest.mark.nightly
def test_a_cluster_with_zookeeper_needs_a_migration(tmp_path):
    broker = Broker(tmp_path, "apache-kafka-3.9.1")
    port = broker.controller_port
    broker.properties = lambda: {
        "zookeeper.connect": f"127.0.0.1:{port}",
        "listeners": f"PLAINTEXT://{broker.bootstrap}",
        "log.dirs": broker.data,
    }
    program = [
        "-Dzookeeper.admin.enableServer=false",
        "org.apache.zookeeper.server.ZooKeeperServerMain",
        f"{tmp_path}/zookeeper.cfg",
    ]
    broker.write_properties()
    Path(program[-1]).write_text(f"dataDir={tmp_path}/zookeeper\nclientPortAddress=127.0.0.1\nclientPort={port}\n")
    server = spawn_logged(java(program, jars="kafka-3.9.1"), tmp_path / "zookeeper.log")
    try:
        broker.spawn()
        wait_until(broker.answers, START_SECONDS_MAX, "Apache Kafka starts with ZooKeeper")
        Verdict(broker.bootstrap).has_only("blocker", "uses ZooKeeper.*migrate the cluster to KRaft")
    finally:
        broker.kill()
        server.kill()
        server.wait()


@pytest.mark.nightly
def test_a_mixed_cluster_shows_its_programs_and_the_settings_that_apache_kafka_hides(tmp_path):
    with Cluster(tmp_path, [CONTROLLER, BROKER, BROKER], ["yeoul", "apache-kafka", "yeoul"]) as cluster:
        cluster.create_topic("table", partitions=2, configs={"yeoul.table.enable": "true", "min.insync.replicas": 1})

        verdict = settled(cluster.bootstrap, blockers=0).has_only("blocker").has_only("warning", "fewer than 3 voters")
        assert verdict.programs == {1: "Yeoul", 2: "Apache Kafka", 3: "Yeoul"}
        Verdict(cluster[2].bootstrap, "--to", "apache-kafka").has_only("blocker", "yeoul.table.enable")
