"""Yeoul uses the metadata of Apache Kafka, keeps what it does not support, and Apache Kafka continues with it.

Both run in turns on one directory, with the same ports. A snapshot follows every change, so that each broker starts from the other's.
"""

import re

import pytest

from tests.harness.broker import START_SECONDS_MAX, Broker
from tests.harness.commands import yeoul
from tests.harness.dump_tool import check_names

STATIC, STANDALONE, INITIAL = "controller.quorum.voters", "--standalone", "--initial-controllers"
UNSTABLE = (".lock", ".kafka_cleanshutdown")
VOTER_DIRECTORY = "-JjQLvIdSdW0OwoPYKBFzA"
AUTHORIZER = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
}
# Ranges of addresses in ACLs are new in 4.4.
HOSTS = {"4.3": "10.0.0.1", "4.4": "10.0.0.0/8"}
# The tools that change the metadata, and those that list it.
CHANGES = [
    ("TopicCommand", "--create --topic orders --partitions 2 --config retention.ms=900000"),
    ("ConfigCommand", "--alter --entity-type users --entity-name ann --add-config SCRAM-SHA-256=[password=secret]"),
    ("ConfigCommand", "--alter --entity-type users --entity-name ann --add-config producer_byte_rate=1000000"),
    ("ConfigCommand", "--alter --entity-type groups --entity-name g --add-config consumer.session.timeout.ms=50000"),
    ("AclCommand", "--add --allow-principal User:ann --allow-host {host} --operation read --topic orders"),
    ("ClientMetricsCommand", "--alter --name all --metrics org.apache --interval 60000"),
]
LISTS = [
    ("ConfigCommand", "--describe --entity-type users"),
    ("FeatureCommand", "describe"),
    ("ConfigCommand", "--describe --entity-type groups --entity-name g"),
    ("ClientMetricsCommand", "--describe"),
    ("AclCommand", "--list"),
    ("TopicCommand", "--describe"),
]
# Yeoul does not support the first lists yet.
SERVED = LISTS[2:]


class Node(Broker):
    """A directory with the metadata of a release. `voters` is the way in which the node knows that it is the only controller."""

    def __init__(self, home, release, voters):
        super().__init__(home, "apache-kafka", {"metadata.log.max.record.bytes.between.snapshots": "1"})
        self.release, self.voters = release, voters
        self.format_flags = ["--release-version", release]
        if voters == STANDALONE:
            self.format_flags += [STANDALONE]
        if voters == INITIAL:
            self.format_flags += [INITIAL, f"1@127.0.0.1:{self.controller_port}:{VOTER_DIRECTORY}"]

    def properties(self):
        """Both brokers need an authorizer for the requests about ACLs."""
        properties = super().properties() | AUTHORIZER
        if self.voters != STATIC:
            del properties[STATIC]
            properties["controller.quorum.bootstrap.servers"] = f"127.0.0.1:{self.controller_port}"
        return properties

    def start_as(self, kind):
        """Starts one of the brokers."""
        self.kind = kind
        self.start()


def tool(tools, node, name, words):
    """The output of a tool, which must succeed. Features are listed without their epoch, which increases with each change."""
    code, out, error = tools.call(
        f"org.apache.kafka.tools.{name}", ["--bootstrap-server", node.bootstrap, *words.split()], ""
    )
    assert code == 0, f"{name} {words} exited with {code}: {out}{error}"
    return re.sub(r"Epoch: \d+", "", out)


def listed(tools, node, lists=tuple(LISTS)):
    """What the tools list."""
    return {f"{name} {words}": tool(tools, node, name, words) for name, words in lists}


@pytest.fixture
def node(tmp_path, release, voters):
    node = Node(tmp_path, release, voters)
    yield node
    node.kill()


@pytest.mark.parametrize(
    ("release", "voters", "upgrade"),
    [
        pytest.param("4.4", STATIC, True, id="4.4, static voters"),
        pytest.param("4.3", STATIC, False, id="4.3, static voters", marks=pytest.mark.nightly),
        pytest.param("4.4", STANDALONE, True, id="4.4, standalone", marks=pytest.mark.nightly),
        pytest.param("4.4", INITIAL, True, id="4.4, initial controllers", marks=pytest.mark.nightly),
    ],
)
def test_both_brokers_take_turns_on_the_metadata(tools, node, upgrade):
    """Yeoul must serve the metadata that Apache Kafka wrote. Apache Kafka must find all of it again, and Yeoul's changes."""
    node.start_as("apache-kafka")
    for name, words in CHANGES:
        tool(tools, node, name, words.format(host=HOSTS[node.release]))
    written = listed(tools, node)
    node.stop()

    node.start_as("yeoul")
    served = listed(tools, node, SERVED)
    assert served == {title: written[title] for title in served}, f"Yeoul lists {served}, Apache Kafka listed {written}"
    tool(tools, node, "TopicCommand", "--create --topic payments")
    if upgrade:
        tool(tools, node, "FeatureCommand", "upgrade --release-version 4.4")
    node.stop()

    node.start_as("apache-kafka")
    tool(tools, node, "TopicCommand", "--delete --topic payments")
    found = listed(tools, node)
    # This feature level says that the voters are in the log. The upgrade moves them there.
    expected = {
        title: re.sub(r"(kraft.version .*VersionLevel:) 0", r"\1 1", out) if upgrade else out
        for title, out in written.items()
    }
    assert found == expected, f"Apache Kafka lists {found}, expected {expected}"
    node.stop()


def test_yeoul_does_not_start_with_the_metadata_of_a_newer_release(tmp_path):
    """Its records can contain unknown fields. Apache Kafka can still use the directory."""
    node = Node(tmp_path, "4.4", STATIC)
    node.extra["unstable.feature.versions.enable"] = "true"
    node.format_flags = ["--feature", "metadata.version=34"]
    node.format()
    node.kind = "yeoul"
    node.extra.clear()
    before = contents(node.data)

    done = yeoul("server", node.write_properties(), code=1, seconds=START_SECONDS_MAX)

    assert "metadata.version has level 34" in done.stdout + done.stderr, f"it printed {done.stdout}{done.stderr}"
    after = contents(node.data)
    assert before == {path: after.get(path) for path in before}, f"it changed some of {before.keys()}"
    check_names(node.data)


def contents(folder):
    """The bytes of each file, except those that a clean start and stop can change."""
    kept = (path for path in folder.rglob("*") if path.is_file() and path.name not in UNSTABLE)
    return {path.relative_to(folder): path.read_bytes() for path in kept}
