"""The console and `yeoul status` while nodes are dead or silent. Each check follows the printed advice."""

import json
import shlex
import subprocess
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.harness.batch import batch, record
from tests.harness.broker import yeoul_binary
from tests.harness.checks import check, same, wait_until
from tests.harness.clusters import BROKER, COMBINED, CONTROLLER, Cluster, Node
from tests.operations.console.web import SECONDS_MAX, Browser, add_console, console_broker, wait_for_console
from tests.operations.security.guarded import Client, acl, errors_in

ALL = [[1, 2, 3], [2, 3, 1], [3, 1, 2]]


def yeoul(*words):
    return subprocess.run([yeoul_binary(), *words], capture_output=True, text=True, timeout=2 * SECONDS_MAX)


def status(node, *flags):
    return yeoul("status", "--bootstrap-server", node.bootstrap, *flags)


def report_with(node, *kinds):
    """Waits until the problems have exactly these kinds. Returns the report, and checks the exit code."""

    def ask():
        done = status(node, "--output", "json")
        report = json.loads(done.stdout or "null")
        same(done.returncode, 0 if report and report["clientsWork"] else 1)
        return (
            report
            and [
                problem["facts"].get("first", {}).get("fault", problem["facts"]["kind"])
                for problem in report["problems"]
            ]
            == list(kinds)
            and report
        )

    return wait_until(ask, SECONDS_MAX, f"the problems are {kinds}", 0.2)


def writes(node, topic="orders"):
    """Whether a node acknowledges a message for partition 0 with acks=all."""
    data = [{"name": topic, "partition_data": [{"index": 0, "records": batch(record(b"paid"))}]}]
    response = node.probe("Produce", 9, {"acks": -1, "timeout_ms": 500, "topic_data": data})
    return bool(response) and not errors_in(response)


def metric(node, name):
    return float(
        next(
            line for line in Browser(node).get("/metrics").body.decode().splitlines() if line.startswith(name)
        ).split()[-1]
    )


def with_consoles(home, roles, **properties):
    cluster = Cluster(home, roles, ["yeoul"] * len(roles), properties)
    for node in cluster.nodes:
        add_console(node)
    return cluster


def the_report_has_only_what_the_caller_may_describe(home):
    with console_broker(has_logins=True) as broker, Client(broker.login_port, "admin") as admin:
        admin.create_topic("orders")
        admin.create_topic("secret")
        admin.set_acls(acl("alice", "DESCRIBE", "TOPIC", "orders"))
        with open(f"{home}/alice.properties", "w") as file:
            file.write(
                "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config=org.apache.kafka.common.security.plain."
                'PlainLoginModule required username="alice" password="alice-secret";\n'
            )
        done = yeoul("status", "--bootstrap-server", f"127.0.0.1:{broker.login_port}", "--command-config", file.name)
        check(
            done.returncode == 0 and "in sync: 1 of 1" in done.stdout and "Without the permission" in done.stdout, done
        )
        report = report_with(broker)
        same((report["partitions"], report["canStopNode"], report["nodes"][0]["address"]), (2, True, broker.bootstrap))


def two_of_three_nodes_fail(home, fail, recover):
    with with_consoles(home, (COMBINED,) * 3) as cluster:
        survivor, *others = cluster.nodes
        wait_for_console(survivor)
        cluster.create_topic("orders", ALL, {"min.insync.replicas": 2})
        wait_until(lambda: writes(survivor), SECONDS_MAX, "the cluster accepts a message")
        for node in others:
            fail(node)
        report = report_with(survivor, "no_controller")
        (problem,) = report["problems"]
        check(
            not report["clientsWork"]
            and not writes(survivor)
            and "Start the nodes 2, 3" in problem["steps"][0]["text"],
            report,
        )
        browser = Browser(survivor)
        page = wait_until(
            lambda: problem["title"] in (page := browser.get("/")).text and page,
            SECONDS_MAX,
            "the console has the problem",
            0.2,
        )
        page.says("1 critical problem", *problem["evidence"][:1])
        check(
            "consumers work" not in page.text and page.page.one("table", id="topics").rows()[0][1] == "unknown",
            page.text,
        )
        same(status(survivor, "--wait", "--timeout-seconds", "2").returncode, 1)
        with ThreadPoolExecutor() as pool:
            waiting = pool.submit(status, survivor, "--wait")
            recover(cluster)
            check(
                "You can stop a node" in waiting.result().stderr and "in sync: 3 of 3" in waiting.result().stdout,
                waiting.result(),
            )
        cluster.kill()
        check("No broker answers" in (done := status(survivor)).stderr and done.returncode == 1, done)


def clients_work_without_controllers(home):
    # With an explicit session, the last broker does not count as isolated before the report.
    with with_consoles(home, (BROKER,) * 2 + (CONTROLLER,) * 3, **{"broker.session.timeout.ms": 9_000}) as cluster:
        cluster.create_topic("orders", [[1, 2]])
        cluster[5].kill()
        report_with(cluster[1], "controller_down")
        cluster[4].pause()
        report = report_with(cluster[1], "no_controller")
        check(
            report["clientsWork"]
            and writes(cluster[1])
            and "Start the nodes 4, 5" in report["problems"][0]["steps"][0]["text"],
            report,
        )
        cluster[2].kill()
        check(
            not report_with(cluster[1], "no_controller")["clientsWork"] and not writes(cluster[1]),
            "clients work without broker 2",
        )
        cluster[4].resume()


def a_lost_partition_returns_empty(home):
    with with_consoles(home, (COMBINED, BROKER)) as cluster:
        cluster.create_topic("orders", [[2]])
        cluster[2].stop()
        cluster[2].replace_disk()
        check(
            "--replace --accept-data-loss"
            in report_with(cluster[1], "no_leader", "broker_down")["problems"][0]["steps"][-1]["text"],
            "no advice",
        )
        cluster[2].spawn("--replace", "--accept-data-loss")
        command = report_with(cluster[1], "partitions_lost")["problems"][0]["steps"][-1]["command"]
        same(metric(cluster[1], "yeoul_lost_partitions"), 1)
        same(yeoul(*shlex.split(command)[1:]).returncode, 0)
        wait_until(lambda: writes(cluster[2]), SECONDS_MAX, "the partition accepts a message")
        report_with(cluster[1], "single_copy")


def truncated_messages_can_be_read(home):
    with with_consoles(home, (BROKER, BROKER, CONTROLLER)) as cluster:
        cluster.create_topic("orders", [[1, 2]], {"min.insync.replicas": 1})
        cluster[2].stop()
        wait_until(lambda: writes(cluster[1]), SECONDS_MAX, "the partition accepts a message")
        cluster[1].stop()
        cluster.start(2)
        same(
            yeoul(
                "leader-election",
                "--bootstrap-server",
                cluster[2].bootstrap,
                "--election-type",
                "unclean",
                "--all-topic-partitions",
            ).returncode,
            0,
        )
        cluster.start(1)
        path = report_with(cluster[2], "saved_records", "single_copy")["problems"][0]["facts"]["first"]["path"]
        (file,) = Path(path).glob("*.saved")
        check("paid" in yeoul("dump-log", "--print-data-log", "--files", file).stdout, "the copy lacks the message")
        same(metric(cluster[1], "yeoul_saved_truncations"), 1)


def single_copies_end_with_the_printed_commands(home):
    cluster = with_consoles(home, (COMBINED,) * 3, **{"min.insync.replicas": 1})
    first = cluster[1]
    controller = f"CONTROLLER://{first.host}:{first.controller_port}"
    first.extra |= {
        "listeners": f"PLAINTEXT://0.0.0.0:{first.port},{controller}",
        "advertised.listeners": f"PLAINTEXT://{first.bootstrap}",
    }
    with cluster:
        cluster.create_topic("orders", [[1]])
        cluster.create_topic("loose", ALL, {"min.insync.replicas": 1})
        same(status(first, "--wait").returncode, 0)
        for step in report_with(first, "single_copy")["problems"][0]["steps"]:
            words = shlex.split(step["command"])[1:]
            check((done := yeoul(*words, *["--state-dir", home] * (words[0] == "rebalance"))).returncode == 0, done)
        backup, listener = report_with(first)["advice"]
        check(
            "no backup" in backup
            and "inter.broker.listener.name" in listener
            and report_with(cluster[2])["advice"] == [backup],
            "wrong advice",
        )


def apache_kafka_gets_other_commands_and_can_be_awaited(home):
    with Cluster(home, (COMBINED,), ["apache-kafka"]) as cluster:
        done = status(cluster[1])
        check(done.returncode == 1 and "they are Apache Kafka" in done.stderr, done)
        same([yeoul(*shlex.split(line)[1:]).returncode for line in done.stderr.splitlines()[-2:]], [0, 0])
        check((done := status(cluster[1], "--wait")).returncode == 0 and "You can stop a node" in done.stdout, done)


def a_failed_change_names_the_old_passwords(home):
    with with_consoles(home, (CONTROLLER, BROKER)) as cluster:
        wait_for_console(cluster[2])
        browser = Browser(cluster[2])
        browser.api("/users", "POST", {"name": "shop", "password": "old"}, 201)
        cluster[1].kill()
        error = browser.api("/users/shop/password", "PUT", {"password": "new"}, 503)
        check("The old password can still work with SCRAM-SHA-256, SCRAM-SHA-512" in error["message"], error)
        cluster.start(1)


def run(suite):
    def resume(cluster):
        for node in cluster.nodes:
            node.resume()

    with tempfile.TemporaryDirectory(prefix="yeoul-console-outages-") as home:
        suite.step(
            "yeoul status shows only what the caller may describe",
            the_report_has_only_what_the_caller_may_describe,
            home,
        )
        suite.nightly_step(
            "two killed nodes are one critical problem",
            two_of_three_nodes_fail,
            f"{home}/killed",
            Node.kill,
            Cluster.start,
        )
        suite.nightly_step(
            "two paused nodes are one critical problem", two_of_three_nodes_fail, f"{home}/paused", Node.pause, resume
        )
        for step in (
            clients_work_without_controllers,
            a_lost_partition_returns_empty,
            truncated_messages_can_be_read,
            a_failed_change_names_the_old_passwords,
            single_copies_end_with_the_printed_commands,
            apache_kafka_gets_other_commands_and_can_be_awaited,
        ):
            suite.nightly_step(step.__name__.replace("_", " "), step, f"{home}/{step.__name__}")
