"""Logins, permissions, and reads that break."""

import signal

import pytest
from confluent_kafka import TopicPartition

from tests.data.sql.command import Running
from tests.harness.checks import wait_until
from tests.harness.security.acls import Client, acl
from tests.harness.security.listeners import PASSWORD, USER, SecuredBroker
from tests.harness.security.settings import jaas, trust_store
from tests.harness.sql_shell import SECONDS_MAX, Shell

RECORDS = 400


def set_quota(shell, client_id, *change):
    done = shell.yeoul("configs", "--alter", "--entity-type=clients", f"--entity-name={client_id}", *change)
    assert done.returncode == 0, done.stderr


def slow_read(shell, topic, timeout_ms=60_000):
    """Starts a query that a quota keeps reading for minutes. Returns when it has received records."""
    shell.fill(topic, ["x" * 5_000] * RECORDS, **{"batch.num.messages": 1})
    # With a shared client id, the debt of an earlier read could delay the first records beyond the timeout.
    set_quota(shell, topic, "--add-config=consumer_byte_rate=10000")
    settings = shell.settings(
        {"client.id": topic, "max.partition.fetch.bytes": 1, "default.api.timeout.ms": timeout_ms}
    )
    running = Running(shell, f"select count(*) from {topic}", "--output=csv", settings)
    wait_until(lambda: any(running.files().values()), SECONDS_MAX, "the command receives records")
    return running


def fails(running, reason):
    output, messages = running.ends(1)
    assert not output, f"{output} {messages}"
    assert b"Cannot read the topic" in messages, f"{output} {messages}"
    assert reason in messages, f"{output} {messages}"


@pytest.fixture
def secured_shell(kind, tmp_path):
    with SecuredBroker(tmp_path, kind) as broker:
        yield Shell(broker)


@pytest.mark.usefixtures("parts", "flights", "awkward_names")
def test_a_user_needs_the_permission_to_read_only_for_the_topics_of_the_query(shell, kind):
    login = shell.settings(
        {
            "security.protocol": "SASL_PLAINTEXT",
            "sasl.mechanism": "PLAIN",
            "sasl.jaas.config": jaas("PLAIN", username="alice", password="alice-secret"),
        }
    )
    address = f"127.0.0.1:{shell.broker.login_port}"
    with Client(shell.broker.port) as client:
        client.set_acls(acl("alice", "READ", "TOPIC", "parts"), acl("alice", "DESCRIBE", "TOPIC", "flights"))

    query = "select count(*) as flights from history.parts order by flights -- from flights"
    assert shell.rows(query, login, address=address) == [{"flights": 2}]
    if kind == "yeoul":
        assert shell.values("select count(*) from parts", login, address=address) == [[2]]
    else:
        shell.fails("from parts", login, address=address, says="whether it is compacted")

    shell.fails("from flights", login, address=address, says="Cannot read the topic `flights`")
    shell.fails("from users", login, address=address, says="you may not describe it")


def test_ctrl_c_ends_a_read(shell):
    with slow_read(shell, "interrupted") as running:
        running.process.send_signal(signal.SIGINT)
        assert running.ends(130) == (b"", b"")


def test_a_query_fails_if_the_broker_deletes_unread_records(shell):
    with slow_read(shell, "deleted") as running:
        (deleted,) = shell.admin.delete_records([TopicPartition("deleted", 0, RECORDS - 1)]).values()
        deleted.result(SECONDS_MAX)
        fails(running, b"during the read")
    assert shell.values("select _offset from deleted") == [[RECORDS - 1]]


def test_a_query_fails_if_its_topic_is_deleted_and_does_not_create_the_topic_again(shell):
    with slow_read(shell, "dropped", timeout_ms=3_000) as running:
        shell.admin.delete_topics(["dropped"])["dropped"].result(SECONDS_MAX)
        fails(running, b"")
    assert "dropped" not in shell.admin.list_topics(timeout=SECONDS_MAX).topics, "the topic exists again"


def test_a_read_continues_after_a_restart_of_the_broker_with_each_record_once(shell, mortal_broker):
    with slow_read(shell, "restarted") as running:
        mortal_broker.kill()
        mortal_broker.restart()
        set_quota(shell, "restarted", "--delete-config=consumer_byte_rate")

        assert running.ends(0)[0].split()[1] == str(RECORDS).encode()


def test_a_query_fails_if_the_broker_dies(shell, mortal_broker):
    with slow_read(shell, "lost", timeout_ms=2_000) as running:
        mortal_broker.kill()
        fails(running, b"")


@pytest.mark.nightly
def test_the_command_logs_in_with_scram_over_tls(secured_shell):
    shell = secured_shell
    shell.fill("secret", ['{"a": 1}'])

    login = shell.settings(
        {
            "security.protocol": "SASL_SSL",
            "sasl.mechanism": "SCRAM-SHA-512",
            **trust_store(shell.broker.authority.certificate),
            "sasl.jaas.config": jaas("SCRAM-SHA-512", username=USER, password=PASSWORD),
        }
    )
    assert shell.values("select a from secret", login, address=shell.broker.address["BOTH"]) == [[1]]
