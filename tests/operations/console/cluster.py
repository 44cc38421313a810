"""The console in a cluster: changes through other brokers, brokers that do not answer, and the requests between brokers."""

import json
import re
import uuid
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.harness import schema
from tests.harness.batch import batch, record, uvarint
from tests.harness.clusters import BROKER, COMBINED, CONTROLLER, Cluster
from tests.harness.console.web import Browser, add_console, basic, wait_for_console
from tests.harness.security.acls import Client, acl, add_logins, errors_in, expect
from tests.harness.wire import Closed, read_answer, whole_request
from tests.operations.console.changes import TOPIC, alter, commit, expect_once, fetch_metadata_log, listed

DENIED, INVALID = 31, 42


def ask_as_node(connection, incarnation, api, fields, client_id="yeoul-node"):
    """Sends a request as broker 2, and returns its response."""
    sender = {"node_id": 2, "incarnation_id": str(uuid.UUID(bytes=incarnation))}
    connection.send(api, 0, {"sender": sender, **fields}, client_id=client_id)
    return connection.receive()


def of_viewer(user, api, version, fields):
    principal = b"\0\0\x05User" + uvarint(len(user) + 1) + user.encode() + b"\0\0"
    viewer = {"principal": principal, "address": bytes([10, 1, 2, 3])}
    return {"viewer": viewer, "request_data": whole_request(api, version, fields, 1)[4:]}


def incarnation_of_broker_2(cluster):
    records = fetch_metadata_log(cluster[1].controller_port)["records"]
    return re.findall(rb"\x01\0[\x02-\x04]\0\0\0\x02\0(.{16})", records, re.DOTALL)[-1]


def create_for_alice(cluster, topic):
    """Creates a topic on broker 3, and waits until both brokers know that alice may use it."""
    cluster.create_topic(topic, [[3]])
    with Client(cluster[2].login_port, "admin") as admin:
        admin.set_acls(acl("alice", "ALL", "TOPIC", topic))
    with Client(cluster[3].login_port, "alice") as alice:
        alice.retry("Metadata", 12, {"topics": [{"name": topic}]})


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """A controller and two brokers, with logins, consoles and audit trails."""
    properties = {"broker.heartbeat.interval.ms": 100, "broker.session.timeout.ms": 9_000}
    cluster = Cluster(tmp_path_factory.mktemp("cluster"), (CONTROLLER, BROKER, BROKER), ["yeoul"] * 3, properties)
    for node in cluster.nodes:
        add_console(add_logins(node, node.roles)).extra["yeoul.audit.file"] = node.home / "audit.log"

    with cluster:
        for node in cluster.brokers:
            wait_for_console(node)
        yield cluster


def test_a_controller_has_only_a_note(cluster):
    Browser(cluster[1]).get("/", 403).says("only a controller")
    Browser(cluster[1]).get("/metrics")


def test_each_broker_shows_all_changes_once(cluster):
    create_for_alice(cluster, "orders")

    with Client(cluster[2].login_port, "admin") as admin, Client(cluster[3].login_port, "alice") as alice:
        alter(admin, TOPIC, "orders", "retention.ms", "60000")
        alter(alice, TOPIC, "orders", "retention.ms", "-1")
        coordinator = cluster[admin.retry("FindCoordinator", 3, {"key": "billing"})["node_id"]]

    with Client(coordinator.login_port, "admin") as admin:
        admin.retry("OffsetCommit", 8, commit("billing", 7))
    for node in cluster.brokers:
        expect_once(node, type="setting_changed", to="60000", by="User:admin")
        expect_once(node, type="setting_changed", to="-1", by="User:alice")
        expect_once(node, type="offsets_reset", group="billing", by="User:admin")
        expect_once(node, type="broker_added", broker=3)


def test_only_a_broker_can_name_a_viewer(cluster):
    node, secret = cluster[3], incarnation_of_broker_2(cluster)
    deletion = of_viewer("admin", "DeleteTopics", 5, {"topic_names": ["orders"]})

    with Client(node.port) as super_user:
        keys = [api["api_key"] for api in super_user.ask("ApiVersions", 0, {})["api_keys"]]
        assert max(keys) < schema.PRIVATE_KEYS_FROM, "clients see a private request"
        for invalid in ({"request_data": deletion["request_data"][:-9]}, {"viewer": {"principal": b"\xff" * 9}}):
            assert ask_as_node(super_user, secret, "RunAsViewer", deletion | invalid)["error_code"] == INVALID

    for port, user, client_id in ((node.login_port, "admin", "yeoul-node"), (node.port, None, "other")):
        with Client(port, user) as client, pytest.raises(Closed):
            ask_as_node(client, secret, "ReadChanges", {}, client_id)


def test_each_request_between_nodes_needs_the_proof_of_its_sender(cluster):
    requests = [message for message in schema.messages("nodes").values() if message.kind == "request"]
    assert {message.fields[0].kind for message in requests} == {"NodeProof"}

    for api in (message.name.removesuffix("Request") for message in requests):
        port = cluster[1].controller_port if api in ("Ping", "ReadMetadataEnd") else cluster[3].port
        with Client(port) as super_user:
            assert ask_as_node(super_user, bytes(16), api, {})["error_code"] == DENIED, api


def test_a_remote_request_has_the_permissions_of_its_viewer(cluster):
    create_for_alice(cluster, "payments")
    node, secret, data = cluster[3], incarnation_of_broker_2(cluster), batch(record(b"remote"))
    produce = (
        "Produce",
        9,
        {"acks": -1, "timeout_ms": 30_000, "topic_data": [{"name": "payments", "partition_data": [{"records": data}]}]},
    )
    fetch = ("Fetch", 12, {"topics": [{"topic": "payments", "partitions": [{"partition_max_bytes": 1 << 20}]}]})

    def ask(user, api, version, fields):
        with Client(node.port) as broker:
            response = ask_as_node(broker, secret, "RunAsViewer", of_viewer(user, api, version, fields))
        assert response["error_code"] == 0
        return read_answer(api, version, 1, response["response_data"])

    for request in (produce, fetch):
        expect(ask("bob", *request), "TOPIC_AUTHORIZATION_FAILED")
    expect(ask("alice", *produce))
    expect(ask("bob", "DeleteTopics", 5, {"topic_names": ["payments"]}), "TOPIC_AUTHORIZATION_FAILED")
    # After a restart, the record is in a file.
    node.stop()
    cluster.start(3)
    response = cluster.until(
        lambda: (found := ask("alice", *fetch)) and not errors_in(found) and found, "the broker leads again"
    )
    assert response["responses"][0]["partitions"][0]["records"][16:] == data[16:], f"the response is {response}"

    entry = next(
        entry
        for entry in map(json.loads, (node.home / "audit.log").read_text().splitlines())
        if entry["api"] == "DeleteTopics"
    )
    found = (entry["principal"], entry["address"], entry["forwarded_by"]["principal"])
    assert found == ("User:bob", "10.1.2.3", "User:ANONYMOUS"), f"the audit trail has {entry}"

    # The console reaches the leader on another broker.
    alice = Browser(cluster[2], basic("alice"))
    alice.api("/topics/payments/messages", "POST", {"value": "through broker 2"}, 201)
    shown = json.dumps(alice.api("/topics/payments/messages"))
    assert '"remote"' in shown, f"the messages are {shown}"
    assert '"through broker 2"' in shown

    alice.api("/topics/payments", "DELETE")
    expect_once(cluster[3], type="topic_deleted", topic="payments", by="User:alice")
    expect_once(cluster[2], type="broker_restarted", broker=3)


def test_a_silent_broker_is_named(cluster):
    cluster.until(lambda: listed(cluster[2])["silent_brokers"] == [], "all brokers answer")

    cluster[3].pause()
    try:
        cluster.until(lambda: listed(cluster[2])["silent_brokers"] == [3], "the list names broker 3")
    finally:
        cluster[3].resume()

    cluster.until(lambda: listed(cluster[2])["silent_brokers"] == [], "all brokers answer again")


def test_a_new_leader_does_not_receive_a_message_again(tmp_path):
    cluster = Cluster(tmp_path, (COMBINED, BROKER, BROKER), ["yeoul"] * 3, {"broker.session.timeout.ms": 60_000})
    node, topics = add_console(cluster[1]), [{"topic": "once", "partitions": [0]}]

    def bytes_on_broker_2():
        (result,) = cluster[2].ask("DescribeLogDirs", 4, {"topics": topics})["results"]
        return sum(partition["partition_size"] for topic in result["topics"] for partition in topic["partitions"])

    with cluster, ThreadPoolExecutor() as pool:
        wait_for_console(node)
        cluster.create_topic("once", [[1, 2, 3]])
        cluster.reassign("once", {0: [2, 1, 3]})
        cluster.partition("once", leader=1, isr={1, 2, 3})
        cluster[3].pause()
        answer = pool.submit(
            Browser(node).request,
            "POST",
            "/api/v1/topics/once/messages",
            '{"value": "paid"}',
            {"Content-Type": "application/json"},
        )
        cluster.until(bytes_on_broker_2, "broker 2 has the message")
        node.ask("ElectLeaders", 2, {"topic_partitions": topics, "timeout_ms": 30_000})
        cluster[3].resume()
        assert "the topic can have it" in json.dumps(answer.result().json()), (
            f"the console answers {answer.result().json()}"
        )

        count = cluster.until(
            lambda: json.dumps(Browser(node).api("/topics/once/messages")).count('"paid"'), "the message is committed"
        )
        assert count == 1, f"the topic has the message {count} times"


@pytest.mark.nightly
def test_apache_kafka_receives_no_private_request(tmp_path):
    cluster = Cluster(tmp_path, ("broker,controller", BROKER), ("yeoul", "apache-kafka"))
    node = add_console(cluster[1])

    with cluster:
        wait_for_console(node)
        with Client(cluster[2].port) as admin:
            admin.create_topic("orders")
        before = cluster[2].log.read_text()

        for _ in range(20):
            Browser(node).get("/brokers")
            assert listed(node)["silent_brokers"] == [2], "the list does not name broker 2"

        expect_once(node, type="topic_created", topic="orders")
        assert cluster[2].log.read_text() == before, f"Apache Kafka logs {cluster[2].last_words()}"
