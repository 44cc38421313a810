"""A node refuses to start rather than ignore a protection. The crate `config` tests the rules for single settings."""

import os
import ssl
import urllib.request

import pytest

from tests.harness.broker import CLUSTER_ID, Broker
from tests.harness.checks import wait_until
from tests.harness.clusters import BROKER, COMBINED, Cluster
from tests.harness.commands import yeoul
from tests.harness.migration_verdicts import Verdict
from tests.harness.ports import reserve_port, reserve_ports
from tests.harness.security.acls import AUTHORIZER, JAAS, SECONDS_MAX, Client, acl
from tests.harness.security.certificates import Authority
from tests.harness.security.settings import key_store, of_listener, trust_store, write_settings

pytestmark = pytest.mark.yeoul_only

HAS_ACLS = "the cluster has ACLs, but this node has no authorizer"


def files_of(node):
    return {path: path.read_bytes() for path in node.data.rglob("*") if path.is_file()}


def refusal(node, *flags, **variables):
    """The error of a start that changes no file."""
    path, before = node.write_properties(), files_of(node)
    done = yeoul("server", path, *flags, code=1, environment=os.environ | variables, seconds=SECONDS_MAX)
    assert files_of(node) == before, "the refused start has changed the log directory"
    return done.stdout + done.stderr


def add_acl(node):
    with Client(node.port) as admin:
        admin.set_acls(acl("alice", "READ", "TOPIC", "pay"))


def with_tls(home, protocol):
    """A broker with the second listener OUT, and the authority of its certificate."""
    authority, broker = Authority(home, "authority"), Broker(home / "node", "yeoul")
    listeners = f"PLAINTEXT://{broker.bootstrap},CONTROLLER://127.0.0.1:{broker.controller_port}"
    broker.extra = {
        "listeners": f"{listeners},OUT://127.0.0.1:{reserve_port()}",
        "listener.security.protocol.map": f"PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,OUT:{protocol}",
        "sasl.enabled.mechanisms": "PLAIN",
        **of_listener("OUT", {"plain.sasl.jaas.config": JAAS}),
        **key_store(authority.issue("node")),
    }
    return broker, authority


@pytest.mark.parametrize("snapshot_bytes", [1, 20_000_000], ids=["snapshot", "log"])
def test_stored_acls_need_an_authorizer_or_an_explicit_empty_one(tmp_path, snapshot_bytes):
    snapshots = {"metadata.log.max.record.bytes.between.snapshots": snapshot_bytes}
    with Broker(tmp_path, "yeoul", AUTHORIZER | snapshots) as broker:
        add_acl(broker)
        broker.extra = {}
        Verdict(broker.bootstrap, "--config", broker.write_properties()).has_only("blocker", HAS_ACLS)
        broker.stop()
        assert HAS_ACLS in refusal(broker)

        broker.extra = {"authorizer.class.name": ""}
        broker.start()
        broker.extra = {}
        Verdict(broker.bootstrap, "--config", broker.write_properties()).has_only("blocker", HAS_ACLS)


def test_a_node_without_an_authorizer_neither_stays_in_a_cluster_with_acls_nor_joins_it(tmp_path):
    cluster = Cluster(tmp_path, [COMBINED, BROKER], ["yeoul"] * 2)
    cluster[1].extra = dict(AUTHORIZER)
    with cluster:
        add_acl(cluster[1])
        assert cluster[2].ended("the first ACL") == 1
        assert HAS_ACLS in cluster[2].last_words()

        new = cluster.add(BROKER)
        new.format()
        new.spawn()
        assert new.ended("its start") == 1
        assert HAS_ACLS in new.last_words()
        assert "serving clients" not in new.log.read_text()


def test_a_variable_with_a_protection_is_never_ignored(tmp_path):
    broker = Broker(tmp_path, "yeoul", {"log.retention.hours": 24})
    assert "would ignore KAFKA_LOG_RETENTION_MS" in refusal(broker, KAFKA_LOG_RETENTION_MS="-1")
    assert "would ignore KAFKA_SSL_CLIENT_AUTH" in refusal(broker, KAFKA_SSL_CLIENT_AUTH="required")
    assert "`log.retention.ms`" in refusal(broker, "--environment", KAFKA_RETENTION_MS="-1", CLUSTER_ID=CLUSTER_ID)

    harmless = {"KAFKA_LOG_RETENTION_HOURS": "24", "KAFKA_SASL_JAAS_CONFIG": "a", "KAFKA_SSL_TRUSTSTORE_LOCATION": "b"}
    harmless["KAFKA_TOPIC_RETENTION_MS"] = "5"
    assert "would ignore" not in refusal(broker, **harmless), "only the missing format may prevent this start"


def test_no_command_formats_the_default_directory(tmp_path):
    settings = Broker(tmp_path, "yeoul").properties()
    del settings["log.dirs"]
    # If the check fails, this unusable directory still prevents the format.
    path = write_settings(tmp_path / "server.properties", settings | {"metadata.log.dir": os.devnull})
    environment = os.environ | {"CLUSTER_ID": CLUSTER_ID}
    for words in (["storage", "format", "-t", CLUSTER_ID, "-c", path], ["server", path, "--environment"]):
        assert "`log.dirs` is not set" in yeoul(*words, code=1, environment=environment).stderr


def test_a_listener_does_not_start_without_its_dynamic_trust_store(tmp_path):
    broker, authority = with_tls(tmp_path, "SSL")
    trusted = tmp_path / "trusted.pem"
    trusted.write_bytes(authority.certificate.read_bytes())
    alter = ["configs", "--bootstrap-server", broker.bootstrap, "--alter", "--broker", 1, "--add-config"]
    required = "listener.name.out.ssl.client.auth=required"
    store = ",".join(f"{key}={value}" for key, value in of_listener("OUT", trust_store(trusted)).items())

    with broker:
        assert "no trust store" in yeoul(*alter, required, code=1).stderr
        yeoul(*alter, f"{required},{store}")
        broker.stop()

    trusted.unlink()
    assert f"cannot read the file {trusted}" in yeoul("server", broker.write_properties(), code=1).stderr


def test_a_remote_console_and_registry_of_sasl_ssl_use_https(tmp_path):
    broker, authority = with_tls(tmp_path, "SASL_SSL")
    console, registry = reserve_ports(2)
    broker.extra |= {"yeoul.http.listener": f":{console}", "yeoul.registry.listener": f":{registry}"}
    tls = ssl.create_default_context(cafile=authority.certificate)

    with broker:
        wait_until(lambda: f"https://127.0.0.1:{registry}" in broker.log.read_text(), SECONDS_MAX, "it uses HTTPS")
        assert urllib.request.urlopen(f"https://127.0.0.1:{console}/health/live", context=tls).status == 200


def test_a_node_that_formats_itself_makes_the_checks_of_a_replacement(tmp_path):
    settings = {"controller.quorum.fetch.timeout.ms": 1000, "default.replication.factor": 1}
    with Cluster(tmp_path, [COMBINED, BROKER], ["yeoul"] * 2, settings) as cluster:
        node = cluster[2]
        yeoul(
            "topics", "--bootstrap-server", node.bootstrap, "--create", "--topic", "single", "--replica-assignment", 2
        )
        node.stop()
        node.replace_disk()

        node.wrapper = ["env", f"CLUSTER_ID={CLUSTER_ID}"]
        node.spawn("--environment")
        assert node.ended("its start") == 1
        assert "only the lost disks have all records of some partitions: single-0" in node.last_words()
        assert not list(node.data.glob("*meta*"))

        new = cluster.add(BROKER)
        new.wrapper = node.wrapper
        new.spawn("--environment")
        node.spawn("--environment", "--accept-data-loss")
        cluster.until(lambda: node.answers() and new.answers(), "both nodes have joined")
