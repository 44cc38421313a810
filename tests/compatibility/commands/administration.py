"""The compared calls of administration tools, in the format of `cases.py`."""

import pytest

from tests.compatibility.commands.cases import Case, each
from tests.compatibility.commands.storage import STORAGE


def configs(title, arguments, **more):
    return Case(f"configs: {title}", "configs", "--bootstrap-server {broker} " + arguments, **more)


def metrics(title, arguments, **more):
    return Case(f"client-metrics: {title}", "client-metrics", "--bootstrap-server {broker} " + arguments, **more)


def features(title, arguments, **more):
    return Case(f"features: {title}", "features", "--bootstrap-server {broker} " + arguments, **more)


def quorum(title, arguments, **more):
    return Case(f"metadata-quorum: {title}", "metadata-quorum", "--bootstrap-server {broker} " + arguments, **more)


def cluster(title, arguments, **more):
    return Case(f"cluster: {title}", "cluster", arguments, **more)


def log_dirs(title, arguments, **more):
    return Case(f"log-dirs: {title}", "log-dirs", "--bootstrap-server {broker} " + arguments, **more)


SETTINGS = [
    Case(
        "configs: create a topic",
        "topics",
        "--bootstrap-server {broker} --create --topic set-{me} --partitions 2 --config retention.ms=9000",
    ),
    configs("describe a topic", "--describe --topic set-{me}"),
    configs("describe a topic with other flags", "--describe --entity-type topics --entity-name set-{me}"),
    configs(
        "set two settings of a topic",
        "--alter --topic set-{me} --add-config retention.ms=1000,cleanup.policy=[compact,delete]",
    ),
    configs("both settings are set", "--describe --topic set-{me}"),
    configs(
        "set one and delete one",
        "--alter --topic set-{me} --add-config segment.ms=7000 --delete-config retention.ms,nope",
    ),
    configs("one is set and one is deleted", "--describe --topic set-{me}"),
    configs("set settings from a file", "--alter --topic set-{me} --add-config-file {home}/topic.properties"),
    configs("the settings from the file are set", "--describe --topic set-{me}"),
    configs("an invalid setting", "--alter --topic set-{me} --add-config nope=1", says=True),
    configs("an invalid value", "--alter --topic set-{me} --add-config retention.ms=", says=True),
    configs(
        "set and delete the same setting",
        "--alter --topic set-{me} --add-config retention.ms=1 --delete-config retention.ms",
        says=True,
    ),
    configs("alter an unknown topic", "--alter --topic nope-{me} --add-config retention.ms=1", says=True),
    configs("describe an unknown topic", "--describe --topic nope"),
    configs("an argument without =", "--alter --topic t --add-config a", says=True),
    configs("nothing to alter", "--alter --topic t", says=True),
    configs("two actions", "--describe --alter --topic t", says=True),
    configs("a flag of the other action", "--describe --topic t --add-config a=b", says=True),
    configs("no resource", "--describe", says=True),
    configs("an unknown entity type", "--describe --entity-type nope", says=True),
    configs("an entity type twice", "--describe --entity-type topics --topic t", says=True),
    configs("two entity types", "--describe --topic t --broker 1", says=True),
    configs("two ways to name an entity", "--alter --topic t --entity-name t --add-config a=b", says=True),
    configs("no entity name", "--alter --entity-type groups --add-config a=b", says=True),
    configs("no entity name for a type with defaults", "--alter --entity-type brokers --add-config a=b", says=True),
    configs("defaults of a type without defaults", "--describe --entity-type topics --entity-default", says=True),
    configs("settings and a file", "--alter --topic t --add-config a=b --add-config-file f", says=True),
    Case("configs: no broker address", "configs", "--describe --topic t", says=True),
    configs("a broker that is not a number", "--describe --broker x", says=True),
    configs("an unknown broker", "--describe --broker 7"),
    configs("set a setting of a broker", "--alter --broker 1 --add-config log.cleaner.backoff.ms=123"),
    configs("set a setting of all brokers", "--alter --broker-defaults --add-config log.cleaner.backoff.ms=124"),
    configs("describe all brokers", "--describe --entity-type brokers"),
    configs("describe the defaults of brokers", "--describe --entity-type brokers --entity-default"),
    configs("delete a setting of a broker", "--alter --broker 1 --delete-config log.cleaner.backoff.ms"),
    configs("a setting that cannot change at runtime", "--alter --broker 1 --add-config log.dirs=/x", says=True),
    configs("a group", "--alter --group g-{me} --add-config consumer.session.timeout.ms=50000"),
    configs("describe a group", "--describe --group g-{me}"),
    configs("describe all settings of a group", "--describe --group g-{me} --all"),
    configs("an unknown group", "--describe --group nope"),
    configs(
        "subscribe to client metrics", "--alter --client-metrics m-{me} --add-config metrics=[a,b],interval.ms=1000"
    ),
    configs("describe a subscription", "--describe --client-metrics m-{me}"),
    configs("describe unknown subscriptions", "--describe --client-metrics nope"),
    configs("loggers without a broker", "--describe --entity-type broker-loggers", says=True),
    configs("loggers", "--describe --broker-logger 1"),
    configs("set levels", "--alter --broker-logger 1 --add-config server=DEBUG,storage=WARN"),
    configs("the levels are set", "--describe --broker-logger 1"),
    configs("an invalid level", "--alter --broker-logger 1 --add-config server=NOPE", says=True),
    configs("an invalid logger", "--alter --broker-logger 1 --add-config nope=INFO,server=INFO", says=True),
    configs("reset levels", "--alter --broker-logger 1 --delete-config server,storage"),
    configs("the levels are reset", "--describe --broker-logger 1"),
    configs("loggers of an unknown broker", "--describe --broker-logger 7"),
    configs("set a quota", "--alter --user u-{me} --add-config producer_byte_rate=1000"),
    configs("set a credential", "--alter --user u-{me} --add-config SCRAM-SHA-256=[password=secret]"),
    configs("the quota and the credential are set", "--describe --user u-{me}"),
    configs(
        "change defaults of a type without defaults",
        "--alter --entity-type topics --entity-default --add-config a=b",
        says=True,
    ),
]

NODES = [
    Case("broker-api-versions", "broker-api-versions", "--bootstrap-server {broker}"),
    Case("broker-api-versions: nowhere", "broker-api-versions", ""),
    cluster("the cluster id", "cluster-id --bootstrap-server {broker}"),
    cluster("the cluster id from a controller", "cluster-id --bootstrap-controller {controller}"),
    cluster("the endpoints", "list-endpoints --bootstrap-server {broker} --include-fenced-brokers"),
    cluster("the endpoints of controllers", "list-endpoints --bootstrap-controller {controller}"),
    cluster(
        "fenced controllers", "list-endpoints --bootstrap-controller {controller} --include-fenced-brokers", says=True
    ),
    features("describe", "describe"),
    Case("features: describe with a controller", "features", "--bootstrap-controller {controller} describe"),
    features("upgrade to the current levels", "upgrade --feature transaction.version=2 --feature group.version=1"),
    features("upgrade by name", "upgrade --metadata 3.9"),
    features("upgrade to a release, dry run", "upgrade --release-version 4.4 --dry-run"),
    features("upgrade to an unsupported level", "upgrade --feature transaction.version=9", says=True),
    features("upgrade an unknown feature", "upgrade --feature nope=3", says=True),
    features("raise nothing", "upgrade", says=True),
    features("upgrade to a level that is not a number", "upgrade --feature transaction.version=x", says=True),
    features("a feature and a release", "upgrade --feature transaction.version=2 --release-version 4.0", says=True),
    features("disable a feature, dry run", "disable --feature group.version --dry-run"),
    features("disable without a feature", "disable", says=True),
    features("the levels of the newest release", "version-mapping"),
    features("the levels of a release", "version-mapping --release-version 3.9"),
    features(
        "dependencies of levels",
        "feature-dependencies --feature transaction.version=2 --feature eligible.leader.replicas.version=1",
    ),
    features("dependencies of unknown levels", "feature-dependencies --feature nope=1", says=True),
    quorum("status", "describe --status"),
    quorum("replication", "describe --replication"),
    quorum("replication, human-readable", "describe --replication --human-readable"),
    Case(
        "metadata-quorum: status from a controller",
        "metadata-quorum",
        "--bootstrap-controller {controller} describe --status",
    ),
    quorum("neither", "describe", says=True),
    quorum("status and replication", "describe --status --replication", says=True),
    quorum("status, human-readable", "describe --status --human-readable", says=True),
    quorum(
        "remove a controller, dry run",
        "remove-controller --controller-id 3 --controller-directory-id AAAAAAAAAAAAAAAAAAAAAQ --dry-run",
    ),
    quorum(
        "remove a controller of a static quorum",
        "remove-controller --controller-id 3 --controller-directory-id AAAAAAAAAAAAAAAAAAAAAQ",
        says=True,
    ),
    quorum("remove a negative controller id", "remove-controller -i -3 -d AAAAAAAAAAAAAAAAAAAAAQ", says=True),
    quorum("remove an invalid directory id", "remove-controller -i 3 -d nope"),
    quorum("add nobody", "add-controller", says=True),
    quorum(
        "add a controller with missing settings", "--command-config {home}/nope.properties add-controller", says=True
    ),
    quorum(
        "add a controller that is not formatted",
        "--command-config {home}/{me}/unformatted.properties add-controller",
        says=True,
    ),
    quorum("add a controller, dry run", "--command-config {home}/{me}/voter.properties add-controller --dry-run"),
    quorum("add a controller to a static quorum", "--command-config {home}/{me}/voter.properties add-controller"),
    cluster("unregister an unknown broker", "unregister --bootstrap-server {broker} --id 7"),
    cluster("unregister an unknown controller", "unregister-controller --bootstrap-server {broker} --id 7"),
    quorum(
        "remove and unregister a controller, dry run",
        "remove-controller -i 3 -d AAAAAAAAAAAAAAAAAAAAAQ --unregister --dry-run",
    ),
    log_dirs("describe", "--describe"),
    log_dirs("describe a topic", "--describe --topic-list set-kafka,nope --broker-list 1"),
    log_dirs("an unknown broker", "--describe --broker-list 1,7", says=True),
    log_dirs("no action", "", says=True),
    Case("storage: the levels of a release", "storage", "version-mapping -r 3.9"),
    Case("storage: the levels of the newest release", "storage", "version-mapping"),
    Case(
        "storage: dependencies of levels",
        "storage",
        "feature-dependencies -f transaction.version=2 -f eligible.leader.replicas.version=1",
    ),
    Case("storage: dependencies of an unknown level", "storage", "feature-dependencies -f nope=2", says=True),
]

METRICS = [
    metrics("set three settings", "--alter --name sent-{me} --metrics org.apache --interval 30000 --match client_id=x"),
    metrics("describe a subscription", "--describe --name sent-{me}"),
    metrics("reset the interval", "--alter --name sent-{me} --interval="),
    metrics("the interval is the default", "--describe --name sent-{me}"),
    metrics("no metrics and all clients", "--alter --name sent-{me} --metrics= --match= --interval 100"),
    metrics("all three settings are shown", "--describe --name sent-{me}"),
    metrics("list", "--list", shuffled=True),
    metrics("describe all", "--describe", shuffled=True),
    metrics("delete", "--delete --name sent-{me}"),
    metrics("the subscription does not exist", "--describe --name sent-{me}"),
    metrics("delete an unknown subscription", "--delete --name sent-{me}"),
    metrics("an interval that is not a number", "--alter --name m --interval x", says=True),
    metrics("an interval that the broker rejects", "--alter --name m --interval 1"),
    metrics("no name", "--alter --interval 1", says=True),
    metrics("delete without a name", "--delete", says=True),
    metrics("no action", "", says=True),
    metrics("two actions", "--list --describe", says=True),
    Case("client-metrics: no broker address", "client-metrics", "--list", says=True),
]


def election(title, arguments, **more):
    return Case(f"leader-election: {title}", "leader-election", "--bootstrap-server {broker} " + arguments, **more)


ELECTIONS = [
    election("of one partition", "--election-type preferred --topic set-kafka --partition 0"),
    election("of one partition, unclean", "--election-type UNCLEAN --topic set-kafka --partition 1"),
    election("of an unknown topic", "--election-type preferred --topic nope --partition 0", says=True),
    election("of all partitions", "--election-type preferred --all-topic-partitions"),
    election(
        "of the partitions in a file", "--election-type preferred --path-to-json-file {home}/elections.json", says=True
    ),
    election("without a type", "--all-topic-partitions", says=True),
    election("of nothing", "--election-type preferred", says=True),
    election("of a topic without a partition", "--election-type preferred --topic t", says=True),
    election("of one and all partitions", "--election-type preferred --all-topic-partitions --topic t", says=True),
    election("of an unknown type", "--election-type nope --all-topic-partitions"),
    Case(
        "leader-election: no broker address",
        "leader-election",
        "--election-type preferred --all-topic-partitions",
        says=True,
    ),
]


@pytest.fixture(scope="module")
def configured(commands):
    """Creates the topics and the files that the cases name."""
    commands.run_once(SETTINGS[:1])
    (commands.home / "elections.json").write_text(
        '{"partitions": [{"topic": "set-kafka", "partition": 1}, {"topic": "nope", "partition": 0}]}'
    )
    (commands.home / "topic.properties").write_text("retention.bytes=5000\ncleanup.policy=compact,delete\n")


@each(SETTINGS)
def test_settings(commands, configured, case):
    commands.compare(case, among=SETTINGS)


@each(METRICS)
def test_client_metrics(commands, case):
    commands.compare(case, among=METRICS)


@each(ELECTIONS)
def test_elections(commands, configured, case):
    commands.compare(case)


@each(NODES)
def test_nodes(commands, configured, case):
    # `add-controller` reads a formatted directory.
    commands.run_once(STORAGE)

    commands.compare(case)
