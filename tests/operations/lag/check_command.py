"""`yeoul lag` as a command: its list, its errors, hostile names, permissions, and a coordinator that is away."""

import json
import re
import signal
import subprocess
import tempfile
import time
from contextlib import closing
from pathlib import Path

from tests.harness.broker import Broker, yeoul_binary
from tests.harness.checks import check, same, wait_until
from tests.harness.clusters import Cluster
from tests.harness.wire import Connection
from tests.operations.console.members import commit
from tests.operations.lag.applications import SECONDS_MAX, Case, lag
from tests.operations.security.guarded import add_logins

REPORT = 29096
HOSTILE = ["it's $(id)", "--all-groups", "red\x1b[31m\n\x9b\u202e"]
LOGIN = """security.protocol=SASL_PLAINTEXT
sasl.mechanism=PLAIN
sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="alice" password="alice-secret";
"""


def groups(done):
    same((done.returncode, done.stderr), (0, ""))
    return json.loads(done.stdout)["groups"]


def listing(broker, case):
    check(lag(broker.bootstrap).stdout.startswith("There are no groups"), "an empty cluster has groups")
    for topic in ("orders", "salaries"):
        case.create(1, topic)
        case.write(10, topic)
    commit(broker, "done", {("orders", 0): 10})
    commit(broker, "invoices", {("orders", 0): 4, ("salaries", 0): 0})
    lines = lag(broker.bootstrap).stdout.splitlines()
    same(lines[0].split(), ["GROUP", "MEMBERS", "LAG", "LAG-TIME", "TREND", "CAUSE", "REMEDY"])
    check(re.fullmatch(r"invoices +0 +16 +5 min +\S+ +no members +start the application", lines[1]), lines)
    check(case.run(lines[-1].split(": ")[1]).startswith("invoices has no running consumer\n"), lines)
    with closing(Connection(broker.port)) as connection:
        check(
            REPORT not in [api["api_key"] for api in connection.ask("ApiVersions", 0, {})["api_keys"]],
            "clients see the private request",
        )


def unknown_group(broker):
    done = lag(broker.bootstrap, "invoice")
    same((done.returncode, done.stdout, done.stderr), (1, "", "There is no group invoice. Did you mean invoices?\n"))


def hostile_names(broker, case):
    for name in HOSTILE:
        commit(broker, name, {("orders", 0): 0})
        outputs = [lag(broker.bootstrap, *words).stdout for words in ([], [f"--group={name}"], ["--output", "json"])]
        check(all(output and output.replace("\n", "").isprintable() for output in outputs), outputs)
        (report,) = groups(lag(broker.bootstrap, f"--group={name}", "--output", "json"))
        same(report["group"], name)
        case.follow(report, "--delete")
    same([group["group"] for group in groups(lag(broker.bootstrap, "--output", "json"))], ["invoices", "done"])


def permissions(broker, case):
    settings = broker.home / "my settings"
    settings.write_text(LOGIN)
    alice = [f"127.0.0.1:{broker.login_port}", "--command-config", str(settings), "--output", "json"]
    same(groups(lag(*alice)), [])
    denied, absent = (lag(*alice, group) for group in ("invoices", "absent"))
    same((denied.returncode, denied.stderr.replace("invoices", "absent")), (1, absent.stderr))
    case.yeoul("acls", "--add --allow-principal User:alice --operation Describe --group invoices --topic orders")
    (listed,), (report,) = (
        wait_until(lambda: groups(lag(*alice)), SECONDS_MAX, "the ACLs apply"),
        groups(lag(*alice, "invoices")),
    )
    same((listed["lag"], "salaries" in str(report)), (6, False))
    check(f"--command-config '{settings}'" in report["alternatives"][0][0]["command"], report)


def watching(broker):
    words = [
        yeoul_binary(),
        "lag",
        "--bootstrap-server",
        broker.bootstrap,
        "invoices",
        "--watch",
        "--interval",
        "1",
        "--output",
        "json",
    ]
    with subprocess.Popen(words, stdout=subprocess.PIPE, text=True) as process:
        try:
            lags = (json.loads(line)["groups"][0]["lag"] for line in process.stdout)
            same(next(lags), 16)
            commit(broker, "invoices", {("orders", 0): 10})
            wait_until(lambda: next(lags) == 10, SECONDS_MAX, "the watch shows the commit")
        finally:
            process.send_signal(signal.SIGINT)
    same(process.returncode, 0)


def dead_coordinator(home):
    """The only replica of the offsets dies. The other brokers have never seen the group."""
    with Cluster(
        home, properties={"offsets.topic.num.partitions": 1, "offsets.topic.replication.factor": 1}
    ) as cluster:
        cluster.create_topic("orders")
        cluster[1].ask("FindCoordinator", 4, {"coordinator_keys": ["invoices"]})
        coordinator = cluster[cluster.partition("__consumer_offsets").leader]
        commit(coordinator, "invoices", {("orders", 0): 0})
        first, second = (node for node in cluster.running_brokers() if node is not coordinator)
        same(len(groups(lag(first.bootstrap, "--output", "json"))), 1)
        coordinator.kill()
        for node, words in [(second, []), (second, ["invoices"]), (first, [])]:
            done = lag(node.bootstrap, "--no-wait", *words)
            check((done.returncode, done.stdout) == (1, "") and "The lag is unknown" in done.stderr, done)


def apache_kafka(home):
    with Broker(home, kind="apache-kafka") as broker:
        begin, done = time.monotonic(), lag(broker.bootstrap)
        check(done.returncode == 1 and "needs a Yeoul broker" in done.stderr and time.monotonic() - begin < 5, done)
        Case(broker, "unused").run(done.stderr.splitlines()[-1])


def run(suite):
    with tempfile.TemporaryDirectory(prefix="yeoul-lag-") as home:
        home = Path(home)
        with add_logins(Broker(home / "single")) as broker, Case(broker, "unused") as case:
            suite.step(
                "lag: the list starts with the worst group, and ends with the next command", listing, broker, case
            )
            suite.step("lag: an unknown group fails with a suggestion", unknown_group, broker)
            suite.step("lag: hostile names reach neither the terminal nor the shell", hostile_names, broker, case)
            suite.step("lag: a user sees only the groups and topics that the ACLs allow", permissions, broker, case)
            suite.step("lag: --watch shows a new commit, and ends with Ctrl-C", watching, broker)
        suite.step(
            "lag: without a coordinator, the lag is unknown, and the command fails", dead_coordinator, home / "cluster"
        )
        suite.nightly_step("lag: with Apache Kafka, the command says that it needs Yeoul", apache_kafka, home / "kafka")
