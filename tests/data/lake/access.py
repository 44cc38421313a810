"""The lake as a principal: TLS, logins, and the permissions that docs/how-to/analyze/lake-operations.md names."""

import pytest

from tests.harness.broker import Broker
from tests.harness.checks import wait_until
from tests.harness.commands import yeoul
from tests.harness.lake_erasures import NO_GRACE, erase, wait_for_table
from tests.harness.lakes import PATIENCE_SECONDS, Lake, create_topic, producer_for, send, summary
from tests.harness.security.acls import Client, acl, add_logins
from tests.harness.security.listeners import PASSWORD, USER, SecuredBroker
from tests.harness.security.settings import jaas, trust_store, write_settings


def lake_with(broker, address, settings):
    return Lake(
        broker,
        *NO_GRACE,
        "--command-config",
        write_settings(broker.home / "client.properties", settings),
        bootstrap=address,
    )


def erasure_needs_alter(broker, lake):
    erasure = erase(broker, "t-allowed", "--partition", "0", "--offset", "0")
    wait_until(
        lambda: lake.get("namespaces/topics/tables") and "permission Alter" in lake.last_words(),
        PATIENCE_SECONDS,
        "the lake warns",
    )
    wait_until(
        lambda: summary(lake.complete("t-allowed"))["total-records"] == "0", PATIENCE_SECONDS, "the row vanishes"
    )
    lake.stop()
    with Client(broker.port) as client:
        client.set_acls(
            *(acl("alice", operation, "TOPIC", "t-allowed") for operation in ("READ", "DESCRIBE_CONFIGS", "ALTER"))
        )
    lake.start()
    wait_for_table(broker, lake, erasure)
    wait_until(
        lambda: "cannot see the lag" in lake.last_words(),
        PATIENCE_SECONDS,
        "the lake misses the permission for its group",
    )


def offsets_of_lake(broker):
    """The description of the lake's group, which may not exist yet."""
    done = yeoul(
        "consumer-groups", "--bootstrap-server", broker.bootstrap, "--describe", "--group", "yeoul-lake", code=None
    )
    assert done.returncode in (0, 1), done.stderr
    return done.stdout


@pytest.fixture
def secured_broker(tmp_path):
    with SecuredBroker(tmp_path) as broker:
        yield broker


@pytest.fixture
def guarded_broker(tmp_path):
    with add_logins(Broker(tmp_path)) as broker:
        yield broker


def test_the_lake_logs_in_with_scram_over_tls_and_again_when_its_session_expires(secured_broker):
    broker = secured_broker
    create_topic(broker, "t-secret")
    producer = producer_for(broker)
    settings = {
        "security.protocol": "SASL_SSL",
        "sasl.mechanism": "SCRAM-SHA-512",
        **trust_store(broker.authority.certificate),
        "sasl.jaas.config": jaas("SCRAM-SHA-512", username=USER, password=PASSWORD),
    }

    with lake_with(broker, broker.address["EXPIRING"], settings) as lake:
        send(producer, "t-secret", {"n": 1})
        lake.complete("t-secret")

        # The lake reports its offsets after 5 s, so several sessions have expired by then.
        wait_until(
            lambda: "t-secret" in offsets_of_lake(broker),
            PATIENCE_SECONDS,
            "the lake reports its offsets",
            pause=1,
        )
        send(producer, "t-secret", {"n": 2})
        assert summary(lake.complete("t-secret"))["total-records"] == "2"
        assert "WARN" not in lake.last_words()
        assert PASSWORD not in lake.last_words()


def test_the_lake_needs_the_documented_permissions_and_a_table_names_a_missing_permission(guarded_broker):
    broker = guarded_broker
    for topic in ("t-allowed", "t-denied"):
        create_topic(broker, topic)
        send(producer_for(broker), topic, {"n": 1})
    with Client(broker.port) as client:
        client.set_acls(
            acl("alice", "READ", "TOPIC", "t-allowed"),
            acl("alice", "READ", "GROUP", "yeoul-lake"),
            *(acl("alice", "DESCRIBE_CONFIGS", "TOPIC", topic) for topic in ("t-allowed", "t-denied")),
            acl("alice", "DESCRIBE", "TOPIC", "t-denied"),
        )
    settings = {
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "PLAIN",
        "sasl.jaas.config": jaas("PLAIN", username="alice", password="alice-secret"),
    }
    with lake_with(broker, f"127.0.0.1:{broker.login_port}", settings) as lake:
        assert summary(lake.complete("t-allowed"))["total-records"] == "1"

        denied = lake.metadata("t-denied")
        assert not denied.get("snapshots"), denied["properties"]
        assert "uthoriz" in denied["properties"]["yeoul.incomplete-reason"], denied["properties"]

        if broker.kind == "yeoul":
            erasure_needs_alter(broker, lake)
