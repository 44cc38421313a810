"""The console and `yeoul status` while nodes are dead or silent. Each test follows the printed advice."""

import shlex
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.harness.batch import batch, record
from tests.harness.checks import wait_until
from tests.harness.clusters import BROKER, COMBINED, CONTROLLER, Cluster, Node
from tests.harness.commands import yeoul
from tests.harness.console.web import SECONDS_MAX, Browser, add_console, console_broker, wait_for_console
from tests.harness.security.acls import Client, acl, errors_in
from tests.harness.status import report_with, status

ALL = [[1, 2, 3], [2, 3, 1], [3, 1, 2]]


def writes(node, topic="orders"):
    """Whether a node acknowledges a message for partition 0 with acks=all."""
    data = [{"name": topic, "partition_data": [{"index": 0, "records": batch(record(b"paid"))}]}]
    response = node.probe("Produce", 9, {"acks": -1, "timeout_ms": 500, "topic_data": data})
    return bool(response) and not errors_in(response)


def metric(node, name):
    lines = Browser(node).get("/metrics").body.decode().splitlines()
    return float(next(line for line in lines if line.startswith(name)).split()[-1])


def with_consoles(home, roles, **properties):
    cluster = Cluster(home, roles, ["yeoul"] * len(roles), properties)
    for node in cluster.nodes:
        add_console(node)
    return cluster


def test_yeoul_status_shows_only_what_the_caller_may_describe(tmp_path):
    with console_broker(has_logins=True) as broker, Client(broker.login_port, "admin") as admin:
        admin.create_topic("orders")
        admin.create_topic("secret")
        admin.set_acls(acl("alice", "DESCRIBE", "TOPIC", "orders"))

        with open(f"{tmp_path}/alice.properties", "w") as file:
            file.write(
                "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config=org.apache.kafka.common.security.plain."
                'PlainLoginModule required username="alice" password="alice-secret";\n'
            )

        done = yeoul("status", "--bootstrap-server", f"127.0.0.1:{broker.login_port}", "--command-config", file.name)
        assert "in sync: 1 of 1" in done.stdout
        assert "Without the permission" in done.stdout

        report = report_with(broker)
        assert report["partitions"] == 2
        assert report["canStopNode"] is True
        assert report["nodes"][0]["address"] == broker.bootstrap


def resume(cluster):
    for node in cluster.nodes:
        node.resume()


@pytest.mark.nightly
@pytest.mark.parametrize(
    ("fail", "recover"), [(Node.kill, Cluster.start), (Node.pause, resume)], ids=["killed", "paused"]
)
def test_two_failed_nodes_are_one_critical_problem(tmp_path, fail, recover):
    with with_consoles(tmp_path, (COMBINED,) * 3) as cluster:
        survivor, *others = cluster.nodes
        wait_for_console(survivor)
        cluster.create_topic("orders", ALL, {"min.insync.replicas": 2})
        wait_until(lambda: writes(survivor), SECONDS_MAX, "the cluster accepts a message")
        for node in others:
            fail(node)
        report = report_with(survivor, "no_controller")
        (problem,) = report["problems"]
        assert not report["clientsWork"], report
        assert not writes(survivor), report
        assert "Start the nodes 2, 3" in problem["steps"][0]["text"]

        browser = Browser(survivor)
        page = wait_until(
            lambda: problem["title"] in (page := browser.get("/")).text and page,
            SECONDS_MAX,
            "the console has the problem",
            0.2,
        )
        page.says("1 critical problem", *problem["evidence"][:1])
        assert "consumers work" not in page.text
        assert page.page.one("table", id="topics").rows()[0][1] == "unknown"
        assert status(survivor, "--wait", "--timeout-seconds", "2").returncode == 1

        with ThreadPoolExecutor() as pool:
            waiting = pool.submit(status, survivor, "--wait")
            recover(cluster)
            assert "You can stop a node" in waiting.result().stderr, waiting.result()
            assert "in sync: 3 of 3" in waiting.result().stdout

        cluster.kill()
        done = status(survivor)
        assert "No broker answers" in done.stderr
        assert done.returncode == 1


@pytest.mark.nightly
def test_clients_work_without_controllers(tmp_path):
    # With an explicit session, the last broker does not count as isolated before the report.
    with with_consoles(tmp_path, (BROKER,) * 2 + (CONTROLLER,) * 3, **{"broker.session.timeout.ms": 9_000}) as cluster:
        cluster.create_topic("orders", [[1, 2]])
        cluster[5].kill()
        report_with(cluster[1], "controller_down")
        cluster[4].pause()
        report = report_with(cluster[1], "no_controller")
        assert report["clientsWork"], report
        assert writes(cluster[1]), report
        assert "Start the nodes 4, 5" in report["problems"][0]["steps"][0]["text"]

        cluster[2].kill()
        assert not report_with(cluster[1], "no_controller")["clientsWork"], "clients work without broker 2"
        assert not writes(cluster[1]), "clients work without broker 2"
        cluster[4].resume()


@pytest.mark.nightly
def test_a_lost_partition_returns_empty(tmp_path):
    with with_consoles(tmp_path, (COMBINED, BROKER)) as cluster:
        cluster.create_topic("orders", [[2]])
        cluster[2].stop()
        cluster[2].replace_disk()
        problem = report_with(cluster[1], "no_leader", "broker_down")["problems"][0]
        assert "--replace --accept-data-loss" in problem["steps"][-1]["text"]

        cluster[2].spawn("--replace", "--accept-data-loss")
        command = report_with(cluster[1], "partitions_lost")["problems"][0]["steps"][-1]["command"]
        assert metric(cluster[1], "yeoul_lost_partitions") == 1

        yeoul(*shlex.split(command)[1:])
        wait_until(lambda: writes(cluster[2]), SECONDS_MAX, "the partition accepts a message")
        report_with(cluster[1], "single_copy")


@pytest.mark.nightly
def test_truncated_messages_can_be_read(tmp_path):
    with with_consoles(tmp_path, (BROKER, BROKER, CONTROLLER)) as cluster:
        cluster.create_topic("orders", [[1, 2]], {"min.insync.replicas": 1})
        cluster[2].stop()
        wait_until(lambda: writes(cluster[1]), SECONDS_MAX, "the partition accepts a message")
        cluster[1].stop()
        cluster.start(2)
        election = "--election-type unclean --all-topic-partitions".split()
        yeoul("leader-election", "--bootstrap-server", cluster[2].bootstrap, *election)
        cluster.start(1)
        path = report_with(cluster[2], "saved_records", "single_copy")["problems"][0]["facts"]["first"]["path"]
        (file,) = Path(path).glob("*.saved")

        assert "paid" in yeoul("dump-log", "--print-data-log", "--files", file).stdout, "the copy lacks the message"
        assert metric(cluster[1], "yeoul_saved_truncations") == 1


@pytest.mark.nightly
def test_single_copies_end_with_the_printed_commands(tmp_path):
    cluster = with_consoles(tmp_path, (COMBINED,) * 3, **{"min.insync.replicas": 1})
    first = cluster[1]
    controller = f"CONTROLLER://{first.host}:{first.controller_port}"
    first.extra |= {
        "listeners": f"PLAINTEXT://0.0.0.0:{first.port},{controller}",
        "advertised.listeners": f"PLAINTEXT://{first.bootstrap}",
    }

    with cluster:
        cluster.create_topic("orders", [[1]])
        cluster.create_topic("loose", ALL, {"min.insync.replicas": 1})
        assert status(first, "--wait").returncode == 0

        for step in report_with(first, "single_copy")["problems"][0]["steps"]:
            words = shlex.split(step["command"])[1:]
            state = ["--state-dir", tmp_path] if words[0] == "rebalance" else []
            yeoul(*words, *state)

        backup, listener = report_with(first)["advice"]
        assert "no backup" in backup, "wrong advice"
        assert "inter.broker.listener.name" in listener, "wrong advice"
        assert report_with(cluster[2])["advice"] == [backup], "wrong advice"


@pytest.mark.nightly
def test_apache_kafka_gets_other_commands_and_can_be_awaited(tmp_path):
    with Cluster(tmp_path, (COMBINED,), ["apache-kafka"]) as cluster:
        done = status(cluster[1])
        assert done.returncode == 1, done
        assert "they are Apache Kafka" in done.stderr
        assert [yeoul(*shlex.split(line)[1:], code=None).returncode for line in done.stderr.splitlines()[-2:]] == [0, 0]

        done = status(cluster[1], "--wait")
        assert done.returncode == 0, done
        assert "You can stop a node" in done.stdout


@pytest.mark.nightly
def test_a_failed_change_names_the_old_passwords(tmp_path):
    with with_consoles(tmp_path, (CONTROLLER, BROKER)) as cluster:
        wait_for_console(cluster[2])
        browser = Browser(cluster[2])
        browser.api("/users", "POST", {"name": "shop", "password": "old"}, 201)
        cluster[1].kill()
        error = browser.api("/users/shop/password", "PUT", {"password": "new"}, 503)
        assert "The old password can still work with SCRAM-SHA-256, SCRAM-SHA-512" in error["message"], error
        cluster.start(1)
