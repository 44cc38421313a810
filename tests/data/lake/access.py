"""The lake as a principal: TLS, logins, and the permissions that docs/how-to/analyze/lake.md names."""

import tempfile

from tests.data.lake.erasure import NO_GRACE, erase, wait_for_table, yeoul
from tests.data.lake.lakes import PATIENCE_SECONDS, Lake, create_topic, producer_for, send, summary
from tests.harness.broker import Broker
from tests.harness.checks import check, same, wait_until
from tests.operations.security.guarded import Client, acl, add_logins
from tests.operations.security.secured import PASSWORD, USER, SecuredBroker, jaas, trust_store, write_settings


def lake_with(broker, address, settings):
    return Lake(
        broker,
        *NO_GRACE,
        "--command-config",
        write_settings(broker.home / "client.properties", settings),
        bootstrap=address,
    )


def sessions_expire(broker):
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
        offsets = ("consumer-groups", "--bootstrap-server", broker.bootstrap, "--describe", "--group", "yeoul-lake")
        # The lake reports its offsets after 5 s, so several sessions have expired by then.
        wait_until(
            lambda: "t-secret" in yeoul(*offsets, codes=(0, 1)),
            PATIENCE_SECONDS,
            "the lake reports its offsets",
            pause=1,
        )
        send(producer, "t-secret", {"n": 2})
        same(summary(lake.complete("t-secret"))["total-records"], "2")
        check("WARN" not in lake.last_words() and PASSWORD not in lake.last_words(), lake.last_words())


def permissions(broker):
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
        same(summary(lake.complete("t-allowed"))["total-records"], "1")
        denied = lake.metadata("t-denied")
        check(
            not denied.get("snapshots") and "uthoriz" in denied["properties"]["yeoul.incomplete-reason"],
            denied["properties"],
        )
        if broker.kind == "yeoul":
            erasure_needs_alter(broker, lake)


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


def run(suite):
    with tempfile.TemporaryDirectory(prefix="yeoul-lake-") as home, SecuredBroker(home) as broker:
        suite.step("the lake logs in with SCRAM over TLS, and again when its session expires", sessions_expire, broker)
    with tempfile.TemporaryDirectory(prefix="yeoul-lake-") as home, add_logins(Broker(home)) as broker:
        suite.step(
            "the lake needs the documented permissions, and a table names a missing permission", permissions, broker
        )
