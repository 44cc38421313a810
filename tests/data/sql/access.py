"""Logins, permissions, and reads that break."""

import signal

from confluent_kafka import TopicPartition

from tests.data.sql.command import Running
from tests.data.sql.shell import SECONDS_MAX
from tests.harness.checks import check, same, wait_until
from tests.operations.security.guarded import Client, acl
from tests.operations.security.secured import PASSWORD, USER, jaas, trust_store

RECORDS = 400


def permissions(shell):
    """a user needs the permission to read only for the topics of the query"""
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
    same(
        shell.rows("select count(*) as flights from parts order by flights -- from flights", login, address=address),
        [{"flights": 2}],
    )
    shell.fails("from flights", login, address=address, says="Cannot read the topic `flights`")
    shell.fails("from clicks", login, address=address, says="you may not describe it")


def set_quota(shell, client_id, *change):
    done = shell.yeoul("configs", "--alter", "--entity-type=clients", f"--entity-name={client_id}", *change)
    check(done.returncode == 0, done.stderr)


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
    check(not output and b"Cannot read the topic" in messages and reason in messages, f"{output} {messages}")


def interrupted_read(shell):
    """Ctrl-C ends a read"""
    with slow_read(shell, "interrupted") as running:
        running.process.send_signal(signal.SIGINT)
        same(running.ends(130), (b"", b""))


def deleted_records(shell):
    """a query fails if the broker deletes unread records"""
    with slow_read(shell, "deleted") as running:
        (deleted,) = shell.admin.delete_records([TopicPartition("deleted", 0, RECORDS - 1)]).values()
        deleted.result(SECONDS_MAX)
        fails(running, b"during the read")
    same(shell.values("select _offset from deleted"), [[RECORDS - 1]])


def deleted_topic(shell):
    """a query fails if its topic is deleted, and does not create the topic again"""
    with slow_read(shell, "dropped", timeout_ms=3_000) as running:
        shell.admin.delete_topics(["dropped"])["dropped"].result(SECONDS_MAX)
        fails(running, b"")
    check("dropped" not in shell.admin.list_topics(timeout=SECONDS_MAX).topics, "the topic exists again")


def restarted_broker(shell):
    """a read continues after a restart of the broker, with each record once"""
    with slow_read(shell, "restarted") as running:
        shell.broker.kill()
        shell.broker.restart()
        set_quota(shell, "restarted", "--delete-config=consumer_byte_rate")
        same(running.ends(0)[0].split()[1], str(RECORDS).encode())


def dead_broker(shell):
    """a query fails if the broker dies"""
    with slow_read(shell, "lost", timeout_ms=2_000) as running:
        shell.broker.kill()
        fails(running, b"")


def encrypted(shell):
    """the command logs in with SCRAM over TLS"""
    shell.fill("secret", ['{"a": 1}'])
    login = shell.settings(
        {
            "security.protocol": "SASL_SSL",
            "sasl.mechanism": "SCRAM-SHA-512",
            **trust_store(shell.broker.authority.certificate),
            "sasl.jaas.config": jaas("SCRAM-SHA-512", username=USER, password=PASSWORD),
        }
    )
    same(shell.values("select a from secret", login, address=shell.broker.address["BOTH"]), [[1]])


CHECKS = [permissions, interrupted_read, deleted_records, deleted_topic, restarted_broker, dead_broker]
