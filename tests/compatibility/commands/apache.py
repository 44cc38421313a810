"""Compares the tools on Apache Kafka instead of Yeoul: quotas, SCRAM credentials, and changes of the voters."""

import json
import subprocess

import pytest

from tests.compatibility.commands.cases import DIRECTORY, Case, each
from tests.compatibility.commands.tools import Commands
from tests.harness.broker import CLUSTER_ID, Broker, yeoul_binary
from tests.harness.checks import wait_until
from tests.harness.ports import reserve_port

pytestmark = pytest.mark.nightly

PASSWORD = "a=b,c"
# An argument for formatting cannot contain a comma.
FIRST_PASSWORD = "a=b"


SECONDS_MAX = 60


class Formatted(Broker):
    """An Apache Kafka node that was formatted by Yeoul's tool."""

    def properties(self):
        properties = super().properties()
        del properties["controller.quorum.voters"]
        return properties

    def format(self):
        words = ["-t", CLUSTER_ID, "-c", self.write_properties(), *self.format_words()]
        done = subprocess.run(
            [yeoul_binary(), "storage", "format", *words], capture_output=True, text=True, timeout=SECONDS_MAX
        )
        assert done.returncode == 0, f"format exited with {done.returncode}: {done.stdout}{done.stderr}"


class ApacheKafka(Formatted):
    """A combined node with voters in the log, and an additional listener for SCRAM.

    Yeoul's tool formatted it with the voters and a first user.
    """

    def __init__(self, home):
        super().__init__(home, "apache-kafka")
        self.scram_port = reserve_port()

    def properties(self):
        properties = super().properties()
        login = "org.apache.kafka.common.security.scram.ScramLoginModule required;"
        scram = f"SCRAM://127.0.0.1:{self.scram_port}"
        return {
            **properties,
            "controller.quorum.bootstrap.servers": f"127.0.0.1:{self.controller_port}",
            "listeners": f"{properties['listeners']},{scram}",
            "advertised.listeners": f"{properties['advertised.listeners']},{scram}",
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SCRAM:SASL_PLAINTEXT",
            "sasl.enabled.mechanisms": "SCRAM-SHA-256,SCRAM-SHA-512",
            "listener.name.scram.scram-sha-256.sasl.jaas.config": login,
            "listener.name.scram.scram-sha-512.sasl.jaas.config": login,
        }

    def format_words(self):
        """The arguments for formatting with this node as the only voter, and a user."""
        return [
            "--initial-controllers",
            f"1@127.0.0.1:{self.controller_port}:{DIRECTORY}",
            "--add-scram",
            f"SCRAM-SHA-512=[name=first,iterations=8192,password={FIRST_PASSWORD}]",
        ]


class Observer(Formatted):
    """A second node, which is not a voter until a test adds it."""

    def __init__(self, home, first):
        super().__init__(home, "apache-kafka")
        self.first = first

    def properties(self):
        return {
            **super().properties(),
            "node.id": "2",
            "controller.quorum.bootstrap.servers": f"127.0.0.1:{self.first.controller_port}",
        }

    def format_words(self):
        """The voters are in the log of the first node."""
        return ["--no-initial-controllers"]


def configs(title, arguments, **more):
    return Case(f"configs: {title}", "configs", "--bootstrap-server {broker} " + arguments, **more)


QUOTAS = [
    configs("quotas without entities", "--describe --entity-type users"),
    configs("quotas of a user", "--alter --user u-{me} --add-config producer_byte_rate=1000,request_percentage=0.0001"),
    configs("quotas of a user are shown", "--describe --user u-{me}"),
    configs(
        "three changes at once",
        "--alter --user u-{me} --add-config consumer_byte_rate=12345678,controller_mutation_rate=2.5 "
        "--delete-config request_percentage",
    ),
    configs("the three changes are shown", "--describe --user u-{me}"),
    configs("quotas of a user's client", "--alter --user u-{me} --client c --add-config producer_byte_rate=1"),
    configs(
        "quotas of a user's other clients", "--alter --user u-{me} --client-defaults --add-config producer_byte_rate=2"
    ),
    configs("quotas of other users' client", "--alter --user-defaults --client c --add-config producer_byte_rate=3"),
    configs(
        "quotas of all users' clients",
        "--alter --user-defaults --client-defaults --add-config request_percentage=12345678901",
    ),
    configs(
        "quotas of users, with long flags",
        "--alter --entity-type users --entity-default --add-config request_percentage=200",
    ),
    configs(
        "quotas of clients, with long flags",
        "--alter --entity-type clients --entity-default --add-config controller_mutation_rate=10",
    ),
    configs(
        "quotas of a user's client, with long flags",
        "--alter --entity-type users --entity-default --entity-type clients "
        "--entity-name d --add-config request_percentage=NaN",
    ),
    configs("quotas of an address", "--alter --ip 127.0.0.1 --add-config connection_creation_rate=10"),
    configs("quotas of all addresses", "--alter --ip-defaults --add-config connection_creation_rate=20"),
    *[
        configs(f"all quotas of {which}", f"--describe {words}")
        for which, words in (
            ("users", "--entity-type users"),
            ("clients", "--entity-type clients"),
            ("addresses", "--entity-type ips"),
            ("users' clients", "--entity-type users --entity-type clients"),
            ("the defaults of users", "--user-defaults"),
            ("the defaults of users' clients", "--user-defaults --client-defaults"),
            ("an address", "--ip 127.0.0.1"),
            ("one client of any user", "--entity-type clients --entity-name c --entity-type users"),
        )
    ],
    configs("an unknown quota", "--alter --user u-{me} --delete-config request_percentage", says=True),
    configs("a quota that is not a number", "--alter --user u-{me} --add-config producer_byte_rate=x", says=True),
    configs("an invalid quota", "--alter --user u-{me} --add-config producer_byte_rate=-1", says=True),
    configs("an unknown quota of a user", "--alter --user u-{me} --add-config nope=1,b=2", says=True),
    configs("an unknown quota of a client", "--alter --client c --delete-config aa,SCRAM-SHA-256,zz", says=True),
    configs(
        "an unknown quota of an address",
        "--alter --ip ::1 --add-config a=1,b=2,connection_creation_rate=1 --delete-config c",
        says=True,
    ),
    configs("an invalid address", "--describe --ip nowhere.invalid", says=True),
    configs("more names than types", "--describe --entity-type users --entity-name a --entity-default", says=True),
    configs(
        "more names than types, changed",
        "--alter --entity-type users --entity-name a --entity-name b --add-config a=b",
        says=True,
    ),
    configs("a name and a default", "--describe --ip 127.0.0.1 --ip-defaults", says=True),
    configs("an address and a user", "--describe --ip 127.0.0.1 --user u", says=True),
    Case(
        "configs: quotas from a controller",
        "configs",
        "--bootstrap-controller {controller} --describe --entity-type users",
        says=True,
    ),
]

CREDENTIALS = [
    configs(
        "a credential", f"--alter --user s-{{me}} --add-config SCRAM-SHA-256=[iterations=8192,password={PASSWORD}]"
    ),
    configs("another credential", f"--alter --user s-{{me}} --add-config SCRAM-SHA-512=[password={PASSWORD}]"),
    configs("credentials of a user", "--describe --user s-{me}"),
    configs("credentials and quotas of all users", "--describe --entity-type users"),
    configs("credentials of an unknown user", "--describe --user nobody"),
    configs(
        "two credentials at once",
        "--alter --user s-{me} --add-config SCRAM-SHA-256=[password=a],SCRAM-SHA-512=[password=b]",
        says=True,
    ),
    configs("an unknown credential", "--alter --user nobody --delete-config SCRAM-SHA-256", says=True),
    configs(
        "a credential with an empty password", "--alter --user s-{me} --add-config SCRAM-SHA-256=[password=]", says=True
    ),
    configs("an invalid credential", "--alter --user s-{me} --add-config SCRAM-SHA-256=secret", says=True),
    configs(
        "too few iterations", "--alter --user s-{me} --add-config SCRAM-SHA-256=[iterations=12,password=a]", says=True
    ),
    configs(
        "too many iterations",
        "--alter --user s-{me} --add-config SCRAM-SHA-256=[iterations=99999,password=a]",
        says=True,
    ),
    configs(
        "iterations that are not a number",
        "--alter --user s-{me} --add-config SCRAM-SHA-256=[iterations=,password=a]",
        says=True,
    ),
    configs("a credential of all users", "--alter --user-defaults --add-config SCRAM-SHA-256=[password=a]", says=True),
    configs(
        "a credential and a quota",
        "--alter --user s-{me} --add-config SCRAM-SHA-256=[password=a],producer_byte_rate=1",
        says=True,
    ),
]

REMOVED = [
    configs("remove a credential", "--alter --user s-{me} --delete-config SCRAM-SHA-256"),
    configs("the other credential remains", "--describe --user s-{me}"),
]


def quorum(title, arguments, **more):
    return Case(
        f"metadata-quorum: {title}", "metadata-quorum", "--bootstrap-controller {controller} " + arguments, **more
    )


ADD = "--command-config {home}/observer/server.properties add-controller"
VOTERS = [
    quorum("two nodes, of which one is a voter", "describe --status"),
    quorum("add a controller on Apache Kafka, dry run", f"{ADD} --dry-run"),
    quorum("remove an unknown controller", f"remove-controller -i 3 -d {DIRECTORY}", says=True),
    Case("cluster: unregister an unknown broker", "cluster", "unregister --bootstrap-controller {controller} --id 7"),
]


def answer(commands, me, tool, arguments):
    """Exit code and standard output of one of the tools."""
    return dict(commands.answers(Case("", tool, arguments), [me]))[me][:2]


def nodes(commands):
    """The nodes that replicate the metadata log."""
    words = [
        "--bootstrap-controller",
        f"127.0.0.1:{commands.broker.controller_port}",
        "describe",
        "--replication",
        "--output",
        "json",
    ]
    done = subprocess.run(
        commands.yeoul("metadata-quorum", *words), capture_output=True, text=True, timeout=SECONDS_MAX
    )
    return json.loads(done.stdout) if done.returncode == 0 else []


def comes_in(commands, user, mechanism, password):
    """Logs in to Apache Kafka with its own client."""
    settings = commands.home / "scram.properties"
    login = f'org.apache.kafka.common.security.scram.ScramLoginModule required username="{user}" password="{password}";'
    settings.write_text(f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism={mechanism}\nsasl.jaas.config={login}\n")
    words = [
        "--bootstrap-server",
        f"127.0.0.1:{commands.broker.scram_port}",
        "--command-config",
        str(settings),
        "--list",
    ]
    code, _, error = commands.kafka.call("topics", words, "")
    assert code == 0, f"the login failed: {error[:500]}"


@pytest.fixture(scope="module")
def commands(home, kafka):
    with ApacheKafka(home / "apache") as broker:
        yield Commands(broker, home, kafka)


@pytest.fixture(scope="module")
def observer(commands):
    with Observer(commands.home / "observer", commands.broker):
        wait_until(lambda: len(nodes(commands)) == 2, SECONDS_MAX, "the second node replicates the metadata log")
        yield


def test_a_user_from_formatting_can_log_in(commands):
    comes_in(commands, "first", "SCRAM-SHA-512", FIRST_PASSWORD)


@each(QUOTAS)
def test_quotas(commands, case):
    commands.compare(case, among=QUOTAS)


@each(CREDENTIALS)
def test_credentials(commands, case):
    commands.compare(case, among=CREDENTIALS)


@pytest.mark.parametrize("mechanism", ["SCRAM-SHA-256", "SCRAM-SHA-512"])
def test_a_user_whose_credential_was_set_with_yeouls_tool_can_log_in(commands, mechanism):
    commands.run_once(CREDENTIALS)

    comes_in(commands, "s-yeoul", mechanism, PASSWORD)


@each(REMOVED)
def test_removed_credentials(commands, case):
    commands.compare(case, among=[*CREDENTIALS, *REMOVED])


@each(VOTERS)
def test_voters(commands, observer, case):
    commands.compare(case)


def test_metadata_quorum_add_and_remove_a_controller_with_each_tool(commands, observer):
    """Adds the second node to the voters and removes it again, with each tool. Both tools must show it."""
    directory = next(node["directoryId"] for node in nodes(commands) if node["nodeId"] == 2)
    remove = f"remove-controller --controller-id 2 --controller-directory-id {directory}"
    told = {}
    for me in ("kafka", "yeoul"):
        told[me] = []
        for words, status in ((ADD, {"Leader", "Follower"}), (remove, {"Leader", "Observer"})):
            told[me].append(answer(commands, me, "metadata-quorum", "--bootstrap-controller {controller} " + words))
            wait_until(
                lambda status=status: {node["status"] for node in nodes(commands)} == status,
                SECONDS_MAX,
                f"the nodes are {status}",
            )
    assert told["kafka"] == told["yeoul"], f"they printed {told}"
    assert all(code == 0 for code, _ in told["kafka"]), f"they printed {told}"


def test_cluster_unregister_a_broker_with_each_tool(commands, observer):
    """It leaves the cluster without brokers, so it comes last."""
    told = {}
    for me, broker in (("kafka", 2), ("yeoul", 1)):
        code, out = answer(commands, me, "cluster", f"unregister --bootstrap-controller {{controller}} --id {broker}")
        told[me] = code, out.replace(str(broker), "N")
    assert told["kafka"] == told["yeoul"] == (0, "Broker N is no longer registered.\n"), f"they printed {told}"
