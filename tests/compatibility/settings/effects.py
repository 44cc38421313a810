"""Changed settings take effect and survive a restart."""

import socket
import struct

import pytest
from confluent_kafka import KafkaError, KafkaException
from confluent_kafka.admin import ResourceType

from tests.compatibility.settings.cases import TOPICS, Case
from tests.harness.broker import default_kind, receive
from tests.harness.checks import wait_until

GET_TELEMETRY_SUBSCRIPTIONS = 71
UNSUPPORTED_VERSION = 35


def subscriptions_error(connection):
    """Returns the error code of GetTelemetrySubscriptions for a new client."""
    body = struct.pack(">hhihB", GET_TELEMETRY_SUBSCRIPTIONS, 0, 1, -1, 0) + bytes(16) + bytes(1)
    connection.sendall(struct.pack(">i", len(body)) + body)
    (size,) = struct.unpack(">i", receive(connection, 4))
    return struct.unpack_from(">h", receive(connection, size), 4 + 1 + 4)[0]


def break_off(broker):
    """Breaks a connection in the middle of a request. The broker logs this at level DEBUG."""
    with socket.create_connection(("127.0.0.1", broker.port), timeout=10) as connection:
        connection.sendall(b"\0\0")
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))


def test_alterconfigs_replaces_all_settings(settings):
    """AlterConfigs removes settings that the request does not contain, and rejects settings that cannot change dynamically."""
    settings.create("replaced", {"retention.ms": "5", "segment.ms": "6"})
    settings.set(ResourceType.TOPIC, "replaced", {"retention.ms": "7"})
    wait_until(
        lambda: settings.own("replaced") == {"retention.ms": "7"}, 20, "the topic no longer has the other setting"
    )

    with pytest.raises(KafkaException) as refused:
        settings.set(ResourceType.BROKER, "1", {"num.partitions": "5"})
    assert refused.value.args[0].code() == KafkaError.INVALID_REQUEST


def test_limits_of_the_message_size(settings):
    """`max.message.bytes` of a topic takes effect at once. Without it, `message.max.bytes` of the broker applies, then that of all
    brokers."""
    settings.create("sized")
    assert not isinstance(settings.send("sized", 5000), str), "the broker rejected a record"

    settings.set(ResourceType.TOPIC, "sized", {"max.message.bytes": "1000"})
    wait_until(lambda: settings.send("sized", 5000) == "MSG_SIZE_TOO_LARGE", 20, "the topic's limit applies")
    settings.set(ResourceType.TOPIC, "sized", {})
    wait_until(lambda: settings.send("sized", 5000) != "MSG_SIZE_TOO_LARGE", 20, "the topic's limit no longer applies")
    settings.all_brokers("--add-config message.max.bytes=1000")
    wait_until(lambda: settings.send("sized", 5000) == "MSG_SIZE_TOO_LARGE", 20, "the limit of all brokers applies")
    settings.set(ResourceType.BROKER, "1", {"message.max.bytes": "9000"})
    wait_until(
        lambda: settings.send("sized", 5000) != "MSG_SIZE_TOO_LARGE",
        20,
        "the broker's limit overrides that of all brokers",
    )
    settings.set(ResourceType.BROKER, "1", {})
    settings.all_brokers("--delete-config message.max.bytes")
    wait_until(lambda: settings.send("sized", 5000) != "MSG_SIZE_TOO_LARGE", 20, "no limit applies")


def test_message_timestamp_type(settings):
    """A change of `message.timestamp.type` takes effect at once."""
    settings.create("timed", {"message.timestamp.before.max.ms": str(2**63 - 1)})
    assert settings.send("timed", 10)[1] == 1_000_000, "the record does not have the producer's timestamp"

    settings.set(ResourceType.TOPIC, "timed", {"message.timestamp.type": "LogAppendTime"})
    wait_until(lambda: settings.send("timed", 10)[1] > 1_000_000, 20, "the record has the broker's timestamp")


def test_min_insync_replicas_above_the_number_of_replicas(settings):
    """With `min.insync.replicas` above the number of replicas, the broker accepts records when all replicas are in sync."""
    settings.create("insync")
    settings.set(ResourceType.TOPIC, "insync", {"min.insync.replicas": "2"})
    wait_until(lambda: settings.own("insync") == {"min.insync.replicas": "2"}, 20, "the topic has the setting")
    for acks in ("all", "1"):
        told = settings.send("insync", 10, acks=acks)
        assert not isinstance(told, str), f"the broker rejected a record with acks={acks}: {told}"


def test_client_telemetry_without_a_receiver(settings):
    """The broker does not advertise the telemetry APIs. Yeoul also refuses their requests."""
    with socket.create_connection(("127.0.0.1", settings.broker.port), timeout=10) as connection:
        error = subscriptions_error(connection)
    assert error == (UNSUPPORTED_VERSION if default_kind() == "yeoul" else 0), f"the response has error {error}"

    versions = settings.tools.call(
        "org.apache.kafka.tools.BrokerApiVersionsCommand", ["--bootstrap-server", settings.broker.bootstrap], ""
    )[1]
    for name in ("GetTelemetrySubscriptions(71)", "PushTelemetry(72)"):
        assert f"{name}: UNSUPPORTED" in versions, f"the broker advertises {name}"


def test_log_levels(settings):
    """A new log level takes effect at once."""

    def has_debug_line(position):
        return b"DEBUG" in settings.broker.log.read_bytes()[position:]

    for level, is_said in (("ERROR", False), ("DEBUG", True), ("ERROR", False)):
        settings.call(
            Case("", "configs", "--bootstrap-server {broker} --alter --broker-logger 1 --add-config root=" + level)
        )
        before = settings.broker.log.stat().st_size
        break_off(settings.broker)
        if is_said:
            wait_until(
                lambda before=before: has_debug_line(before) or break_off(settings.broker),
                20,
                "the log contains a DEBUG line",
            )
        else:
            assert not has_debug_line(before), f"the log contains a DEBUG line at level {level}"


def test_settings_after_kill_9(settings):
    """The settings are unchanged after `kill -9` and a restart."""
    settings.run_once(TOPICS)
    settings.create("restarted", {"min.insync.replicas": "2"})
    before = settings.own("changed")
    assert before == {"cleanup.policy": "compact,delete"}, f"before: {before}"

    settings.broker.kill()
    settings.broker.restart()
    assert settings.own("changed") == before, f"after: {settings.own('changed')}"
    assert settings.send("restarted", 10, acks="1") is not None, "the broker does not accept records"
