"""`yeoul lag` as a command: its list, its errors, hostile names, permissions, and a coordinator that is away."""

import json
import re
import signal
import subprocess
import time
from contextlib import closing

import pytest

from tests.harness.broker import Broker, yeoul_binary
from tests.harness.checks import wait_until
from tests.harness.clusters import Cluster
from tests.harness.console.members import commit
from tests.harness.lag import SECONDS_MAX, lag
from tests.harness.schema import PRIVATE_KEYS_FROM
from tests.harness.security.acls import add_logins
from tests.harness.wire import Connection
from tests.operations.lag.applications import Case

HOSTILE = {"shell": "it's $(id)", "flag": "--all-groups", "terminal": "red\x1b[31m\n\x9b\u202e"}
LOGIN = """security.protocol=SASL_PLAINTEXT
sasl.mechanism=PLAIN
sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="alice" password="alice-secret";
"""


def groups(done):
    assert done.returncode == 0
    assert done.stderr == ""
    return json.loads(done.stdout)["groups"]


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    """The first test needs the broker without groups, so new tests go behind it."""
    with add_logins(Broker(tmp_path_factory.mktemp("single"))) as broker:
        yield broker


@pytest.fixture(scope="module")
def case(broker):
    with Case(broker, "unused") as case:
        yield case


@pytest.fixture(scope="module")
def topics(case):
    for topic in ("orders", "salaries"):
        case.create(1, topic)
        case.write(10, topic)


@pytest.fixture
def two_groups(broker, topics):
    """The group done has no lag, and invoices has a lag of 16."""
    commit(broker, "done", {("orders", 0): 10})
    commit(broker, "invoices", {("orders", 0): 4, ("salaries", 0): 0})


def test_an_empty_cluster_has_no_groups(broker):
    assert lag(broker.bootstrap).stdout.startswith("There are no groups"), "an empty cluster has groups"


@pytest.mark.usefixtures("two_groups")
def test_the_list_starts_with_the_worst_group_and_ends_with_the_next_command(broker, case):
    lines = lag(broker.bootstrap).stdout.splitlines()
    assert lines[0].split() == ["GROUP", "MEMBERS", "LAG", "LAG-TIME", "TREND", "CAUSE", "REMEDY"]
    assert re.fullmatch(r"invoices +0 +16 +5 min +\S+ +no members +start the application", lines[1]), lines
    assert case.run(lines[-1].split(": ")[1]).startswith("invoices has no running consumer\n"), lines

    with closing(Connection(broker.port)) as connection:
        keys = [api["api_key"] for api in connection.ask("ApiVersions", 0, {})["api_keys"]]
    assert max(keys) < PRIVATE_KEYS_FROM, "clients see a private request"


@pytest.mark.usefixtures("two_groups")
def test_an_unknown_group_fails_with_a_suggestion(broker):
    done = lag(broker.bootstrap, "invoice")
    assert done.returncode == 1
    assert done.stdout == ""
    assert done.stderr == "There is no group invoice. Did you mean invoices?\n"


@pytest.mark.usefixtures("two_groups")
@pytest.mark.parametrize("name", HOSTILE.values(), ids=HOSTILE)
def test_hostile_names_reach_neither_the_terminal_nor_the_shell(broker, case, name):
    commit(broker, name, {("orders", 0): 0})
    outputs = [lag(broker.bootstrap, *words).stdout for words in ([], [f"--group={name}"], ["--output", "json"])]
    assert all(output and output.replace("\n", "").isprintable() for output in outputs), outputs

    (report,) = groups(lag(broker.bootstrap, f"--group={name}", "--output", "json"))
    assert report["group"] == name

    case.follow(report, "delete")
    assert [group["group"] for group in groups(lag(broker.bootstrap, "--output", "json"))] == ["invoices", "done"]


@pytest.mark.usefixtures("two_groups")
def test_a_user_sees_only_the_groups_and_topics_that_the_acls_allow(broker, case):
    settings = broker.home / "my settings"
    settings.write_text(LOGIN)
    alice = [f"127.0.0.1:{broker.login_port}", "--command-config", str(settings), "--output", "json"]
    assert groups(lag(*alice)) == []

    denied, absent = (lag(*alice, group) for group in ("invoices", "absent"))
    assert denied.returncode == 1
    assert denied.stderr.replace("invoices", "absent") == absent.stderr

    case.yeoul("acls", "--add --allow-principal User:alice --operation Describe --group invoices --topic orders")
    (listed,) = wait_until(lambda: groups(lag(*alice)), SECONDS_MAX, "the ACLs apply")
    (report,) = groups(lag(*alice, "invoices"))
    assert listed["lag"] == 6
    assert "salaries" not in str(report)
    assert f"--command-config '{settings}'" in report["alternatives"][0][0]["command"], report


@pytest.mark.usefixtures("two_groups")
def test_watch_shows_a_new_commit_and_ends_with_ctrl_c(broker):
    flags = f"--bootstrap-server {broker.bootstrap} invoices --watch --interval 1 --output json"
    words = [yeoul_binary(), "lag", *flags.split()]

    with subprocess.Popen(words, stdout=subprocess.PIPE, text=True) as process:
        try:
            lags = (json.loads(line)["groups"][0]["lag"] for line in process.stdout)
            assert next(lags) == 16
            commit(broker, "invoices", {("orders", 0): 10})
            wait_until(lambda: next(lags) == 10, SECONDS_MAX, "the watch shows the commit")
        finally:
            process.send_signal(signal.SIGINT)

    assert process.returncode == 0


def test_without_a_coordinator_the_lag_is_unknown_and_the_command_fails(tmp_path):
    """The only replica of the offsets dies. The other brokers have never seen the group."""
    with Cluster(
        tmp_path, properties={"offsets.topic.num.partitions": 1, "offsets.topic.replication.factor": 1}
    ) as cluster:
        cluster.create_topic("orders")
        cluster[1].ask("FindCoordinator", 4, {"coordinator_keys": ["invoices"]})
        coordinator = cluster[cluster.partition("__consumer_offsets").leader]
        commit(coordinator, "invoices", {("orders", 0): 0})
        first, second = (node for node in cluster.running_brokers() if node is not coordinator)
        assert len(groups(lag(first.bootstrap, "--output", "json"))) == 1

        coordinator.kill()
        for node, words in [(second, []), (second, ["invoices"]), (first, [])]:
            done = lag(node.bootstrap, "--no-wait", *words)
            assert (done.returncode, done.stdout) == (1, ""), done
            assert "The lag is unknown" in done.stderr, done


@pytest.mark.nightly
def test_with_apache_kafka_the_command_says_that_it_needs_yeoul(tmp_path):
    with Broker(tmp_path, kind="apache-kafka") as broker:
        begin, done = time.monotonic(), lag(broker.bootstrap)
        assert done.returncode == 1, done
        assert "needs a Yeoul broker" in done.stderr
        assert time.monotonic() - begin < 5, done
        Case(broker, "unused").run(done.stderr.splitlines()[-1])
