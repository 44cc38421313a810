"""The audit trail: an entry for each kind of change, denials, secrets, forwarded requests, rotation and broken connections."""

import base64
import contextlib
import json
import re
import socket
import struct
import time
import urllib.request
import uuid
from datetime import datetime

import pytest

from tests.harness.broker import REPOSITORY, Broker
from tests.harness.checks import wait_until
from tests.harness.clusters import BROKER, CONTROLLER, Cluster
from tests.harness.ports import reserve_port
from tests.harness.security.acls import ALL_ACLS, SECONDS_MAX, Client, acl, add_logins
from tests.harness.wire import whole_request

pytestmark = pytest.mark.yeoul_only

SECRET = "do-not-log-this"
TOPIC, NODE, LOGGER = 2, 4, 8
WAIT = {"timeout_ms": 30_000}
DIRECTORY = uuid.UUID(int=7)


class Trail:
    """The audit file of a node."""

    def __init__(self, node):
        node.home.mkdir(parents=True, exist_ok=True)
        self.path, self.position = node.home / "audit.jsonl", 0
        node.extra["yeoul.audit.file"] = self.path

    def take(self, count=1):
        """Waits for the next lines. Lines arrive in order, so an unexpected line makes the next check fail."""

        def new_lines():
            lines = self.path.read_text().split("\n")[self.position : -1] if self.path.exists() else []
            return len(lines) >= count and lines[:count]

        lines = wait_until(new_lines, 20, f"{count} more lines in {self.path}")
        self.position += count
        return [json.loads(line) for line in lines]

    def expect(self, resource, change, outcome="succeeded", **fields):
        [entry] = self.take()
        expected = {"resource": resource, "change": change, "outcome": outcome, **fields}
        assert {key: entry.get(key) for key in expected} == expected, f"expected {expected}, found {entry}"
        page = (REPOSITORY / "docs/how-to/secure/limits.md").read_text()
        undocumented = [
            word for word in (*entry, *resource, *change, resource["type"], change["action"]) if f"`{word}`" not in page
        ]
        assert not undocumented, f"docs/how-to/secure/limits.md lacks {undocumented}"
        return entry


def named(kind, name):
    return {"type": kind, "name": name}


def partition(index=0, topic="orders"):
    return {"type": "partition", "topic": topic, "partition": index}


def new_topic(name, **fields):
    return {"topics": [{"name": name, "num_partitions": 1, "replication_factor": 1, **fields}], **WAIT}


def creation(partitions=1, settings=()):
    return {"action": "create_topic", "partitions": partitions, "replication_factor": 1, "settings": list(settings)}


def setting(name, value, operation="set", **previous):
    return {"name": name, "operation": operation, "value": value, **previous}


def alter(kind, name, *configs):
    return {"resources": [{"resource_type": kind, "resource_name": name, "configs": list(configs)}]}


@contextlib.contextmanager
def audited_broker(home):
    """A running broker with the attribute `trail`."""
    broker = add_logins(Broker(home, properties={"delegation.token.secret.key": SECRET}))
    broker.extra["yeoul.http.listener"] = f"127.0.0.1:{reserve_port()}"
    broker.trail = Trail(broker)
    with broker:
        yield broker


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    """Each test takes all lines that it causes."""
    with audited_broker(tmp_path_factory.mktemp("audit")) as broker:
        yield broker


@pytest.fixture
def trail(broker):
    """After each test, the trail must contain no secret."""
    yield broker.trail
    assert SECRET not in broker.trail.path.read_text(), "the trail contains a secret"


@pytest.fixture
def admin(broker):
    with Client(broker.login_port, "admin", "127.0.0.9") as admin:
        yield admin


@pytest.fixture(scope="module")
def orders(broker):
    """Creates the topic `orders`."""
    with Client(broker.port) as admin:
        configs = [{"name": "retention.ms", "value": "1000"}]
        admin.succeed("CreateTopics", 7, new_topic("orders", num_partitions=4, configs=configs))
        admin.retry("Metadata", 12, {"topics": [{"name": "orders"}], "allow_auto_topic_creation": False})
    broker.trail.expect(named("topic", "orders"), creation(4, [setting("retention.ms", "1000")]))


def test_the_trail_has_topics_and_records(trail, admin):
    admin.succeed("CreateTopics", 7, {**new_topic("validated"), "validate_only": True})
    admin.succeed(
        "CreateTopics", 7, new_topic("invoices", num_partitions=-1, configs=[{"name": "retention.ms", "value": "1000"}])
    )
    entry = trail.expect(
        named("topic", "invoices"),
        creation(3, [setting("retention.ms", "1000")]),
        node=1,
        principal="User:admin",
        address="127.0.0.9",
        client_id="differential",
        api="CreateTopics",
        forwarded_by=None,
        error=None,
    )
    assert abs(datetime.fromisoformat(entry["time"]).timestamp() - time.time()) < SECONDS_MAX, (
        f"the time is {entry['time']}"
    )

    admin.ask("CreateTopics", 2, new_topic("invoices"))
    trail.expect(named("topic", "invoices"), creation(), "failed", error="TOPIC_ALREADY_EXISTS")

    admin.succeed("CreatePartitions", 3, {"topics": [{"name": "invoices", "count": 4, "assignments": None}], **WAIT})
    trail.expect(named("topic", "invoices"), {"action": "add_partitions", "total": 4})

    admin.ask(
        "DeleteRecords",
        2,
        {"topics": [{"name": "invoices", "partitions": [{"offset": 0}, {"partition_index": 1, "offset": 9}]}], **WAIT},
    )
    trail.expect(partition(0, "invoices"), {"action": "delete_records", "before_offset": 0})
    trail.expect(
        partition(1, "invoices"),
        {"action": "delete_records", "before_offset": 9},
        "failed",
        error="OFFSET_OUT_OF_RANGE",
    )

    automatic = {"topics": [{"name": "automatic"}], "allow_auto_topic_creation": True}
    [topic] = admin.retry("Metadata", 12, automatic)["topics"]
    trail.expect(named("topic", "automatic"), creation(3), api="Metadata", principal="User:admin")

    admin.succeed("DeleteTopics", 6, {"topics": [{"name": None, "topic_id": topic["topic_id"]}], **WAIT})
    trail.expect(named("topic", "automatic"), {"action": "delete_topic"})


@pytest.mark.usefixtures("orders")
def test_the_trail_has_settings_without_secrets(trail, admin):
    admin.succeed(
        "IncrementalAlterConfigs",
        1,
        alter(TOPIC, "orders", {"name": "retention.ms", "config_operation": 1, "value": None}),
    )
    trail.expect(
        named("topic", "orders"),
        {"action": "alter_settings", "settings": [setting("retention.ms", None, "delete", previous="1000")]},
    )

    admin.succeed("AlterConfigs", 2, alter(TOPIC, "orders", {"name": "cleanup.policy", "value": "delete"}))
    trail.expect(
        named("topic", "orders"), {"action": "replace_settings", "settings": [setting("cleanup.policy", "delete")]}
    )

    admin.succeed("IncrementalAlterConfigs", 1, alter(LOGGER, "1", {"name": "server", "value": "INFO"}))
    trail.expect(named("broker_logger", "1"), {"action": "alter_settings", "settings": [setting("server", "INFO")]})

    keys = [
        "listener.name.users.ssl.key.password",
        "listener.name.users.plain.sasl.jaas.config",
        "delegation.token.secret.key",
        "pasword",
    ]
    admin.ask("IncrementalAlterConfigs", 1, alter(NODE, "1", *[{"name": key, "value": SECRET} for key in keys]))
    trail.expect(
        named("broker", "1"),
        {"action": "alter_settings", "settings": [setting(key, "[hidden]") for key in keys]},
        "failed",
    )


def test_the_trail_has_acls_credentials_tokens_and_quotas(trail, admin):
    resource = {
        "type": "acl",
        "resource_type": "TOPIC",
        "name": "orders",
        "pattern_type": "LITERAL",
        "principal": "User:bob",
        "host": "*",
        "operation": "READ",
        "permission": "ALLOW",
    }
    admin.succeed("CreateAcls", 3, {"creations": [acl("bob", "READ", "TOPIC", "orders")]})
    trail.expect(resource, {"action": "create_acl"})

    admin.succeed("DeleteAcls", 3, {"filters": [ALL_ACLS]})
    trail.expect(resource, {"action": "delete_acl"})

    credential = {
        "name": "carol",
        "mechanism": 2,
        "iterations": 4096,
        "salt": SECRET.encode(),
        "salted_password": SECRET.encode(),
    }
    admin.succeed("AlterUserScramCredentials", 0, {"upsertions": [credential]})
    trail.expect(named("user", "carol"), {"action": "set_credential", "mechanism": "SCRAM-SHA-512", "iterations": 4096})

    admin.succeed("AlterUserScramCredentials", 0, {"deletions": [{"name": "carol", "mechanism": 2}]})
    trail.expect(named("user", "carol"), {"action": "delete_credential", "mechanism": "SCRAM-SHA-512"})

    token = admin.succeed("CreateDelegationToken", 2, {"max_lifetime_ms": -1})
    resource = named("delegation_token", token["token_id"])
    trail.expect(resource, {"action": "create_token", "owner": "User:admin", "renewers": [], "lifetime_max_ms": -1})

    admin.succeed("RenewDelegationToken", 2, {"hmac": token["hmac"], "renew_period_ms": 60_000})
    trail.expect(resource, {"action": "renew_token", "period_ms": 60_000})

    admin.succeed("ExpireDelegationToken", 2, {"hmac": token["hmac"], "expiry_time_period_ms": -1})
    trail.expect(resource, {"action": "expire_token", "period_ms": -1})

    entity = [{"entity_type": "user", "entity_name": "carol"}, {"entity_type": "client-id", "entity_name": None}]
    ops = [{"key": "producer_byte_rate", "value": 1024.0}, {"key": "consumer_byte_rate", "remove": True}]
    admin.succeed("AlterClientQuotas", 1, {"entries": [{"entity": entity, "ops": ops}]})
    trail.expect(
        {"type": "quota_entity", "entity": {"user": "carol", "client-id": None}},
        {"action": "alter_quotas", "quotas": {"producer_byte_rate": 1024, "consumer_byte_rate": None}},
    )
    assert base64.b64encode(token["hmac"]).decode() not in trail.path.read_text(), "the trail contains a secret"


@pytest.mark.usefixtures("orders")
def test_the_trail_has_offsets_also_of_share_groups_but_no_commits_of_members(trail, admin):
    admin.retry("FindCoordinator", 3, {"key": "billing"})
    assert trail.take()[0]["resource"] == named("topic", "__consumer_offsets"), "the internal topic is not recorded"

    admin.retry("OffsetFetch", 7, {"group_id": "billing", "topics": None})
    commit = {"group_id": "billing", "topics": [{"name": "orders", "partitions": [{"committed_offset": 5}]}]}
    admin.ask("OffsetCommit", 8, {**commit, "generation_id_or_member_epoch": 1, "member_id": "member"})
    admin.succeed("OffsetCommit", 8, commit)
    offset = {"type": "offset", "group": "billing", "topic": "orders", "partition": 0}
    trail.expect(offset, {"action": "set_offset", "offset": 5})

    admin.succeed("OffsetDelete", 0, commit)
    trail.expect(offset, {"action": "delete_offset"})

    admin.ask("DeleteGroups", 2, {"groups_names": ["nobody"]})
    trail.expect(named("group", "nobody"), {"action": "delete_group"}, "failed", error="GROUP_ID_NOT_FOUND")

    # `billing` is a classic group, so the requests for share groups fail without creating the topic of their coordinators.
    request = {"group_id": "billing", "topics": [{"topic_name": "orders", "partitions": [{"start_offset": 5}]}]}
    admin.ask("AlterShareGroupOffsets", 0, request)
    trail.expect(offset, {"action": "set_offset", "offset": 5}, "failed", error="GROUP_ID_NOT_FOUND")

    admin.ask("DeleteShareGroupOffsets", 0, request)
    trail.expect({**offset, "partition": -1}, {"action": "delete_offset"}, "failed", error="GROUP_ID_NOT_FOUND")


@pytest.mark.usefixtures("orders")
def test_the_trail_has_replicas_features_and_nodes(broker, trail, admin):
    targets = [{"partition_index": 0, "replicas": [1]}, {"partition_index": 1, "replicas": None}]
    admin.ask("AlterPartitionReassignments", 0, {"topics": [{"name": "orders", "partitions": targets}], **WAIT})
    trail.expect(partition(), {"action": "reassign", "replicas": [1]})
    trail.expect(partition(1), {"action": "cancel_reassignment"}, "failed", error="NO_REASSIGNMENT_IN_PROGRESS")

    admin.succeed(
        "AlterReplicaLogDirs",
        2,
        {"dirs": [{"path": str(broker.data), "topics": [{"name": "orders", "partitions": [0]}]}]},
    )
    trail.expect(partition(), {"action": "move_replica", "log_dir": str(broker.data)})

    admin.ask(
        "ElectLeaders", 2, {"election_type": 1, "topic_partitions": [{"topic": "orders", "partitions": [0, 9]}], **WAIT}
    )
    trail.expect(partition(9), {"action": "elect_leader", "unclean": True}, "failed")

    admin.succeed(
        "UpdateFeatures",
        2,
        {"feature_updates": [{"feature": "transaction.version", "max_version_level": 1, "upgrade_type": 2}]},
    )
    trail.expect(named("feature", "transaction.version"), {"action": "set_feature", "level": 1})

    directory_id = base64.urlsafe_b64encode(DIRECTORY.bytes).decode().rstrip("=")
    for api, action in (("AddRaftVoter", "add_voter"), ("RemoveRaftVoter", "remove_voter")):
        admin.ask(api, 0, {"cluster_id": None, "voter_id": 7, "voter_directory_id": str(DIRECTORY)})
        trail.expect(named("controller", "7"), {"action": action, "directory_id": directory_id}, "failed")
    for kind in ("broker", "controller"):
        admin.ask(f"Unregister{kind.title()}", 0, {f"{kind}_id": 7})
        trail.expect(named(kind, "7"), {"action": "unregister"}, "failed")


@pytest.mark.usefixtures("orders")
def test_the_trail_has_denied_attempts(broker, trail):
    with Client(broker.login_port, "alice") as alice:
        alice.ask("DeleteTopics", 5, {"topic_names": ["orders"], **WAIT})
        trail.expect(
            named("topic", "orders"),
            {"action": "delete_topic"},
            "denied",
            principal="User:alice",
            error="TOPIC_AUTHORIZATION_FAILED",
        )

        alice.ask("ElectLeaders", 2, {"topic_partitions": None, **WAIT})
        trail.expect(
            {"type": "cluster"},
            {"action": "elect_leader", "unclean": False},
            "denied",
            error="CLUSTER_AUTHORIZATION_FAILED",
        )
        alice.ask("DeleteGroups", 2, {"groups_names": [f"{number}{'x' * 5_000}" for number in range(500)]})

    *denied, gap = trail.take(101)
    assert all(len(entry["resource"]["name"]) < 1_100 for entry in denied), "the trail has a whole long name"
    assert gap.get("lost_requests") == 1, f"the last line is {gap}"

    login = {"Authorization": "Basic " + base64.b64encode(b"admin:admin-secret").decode()}
    request = urllib.request.Request(f"http://{broker.extra['yeoul.http.listener']}/metrics", headers=login)
    metrics = urllib.request.urlopen(request).read().decode()
    assert re.search(r"^yeoul_audit_lost_requests_total 1$", metrics, re.MULTILINE), (
        "the metrics do not report the loss"
    )


def test_flood_of_denials_hides_no_change(tmp_path):
    """The denied request is larger than the queue, and the trail needs a while for its partitions."""
    partitions = [{"partition_index": index, "committed_metadata": "x" * 4_000} for index in range(5_000)]
    flood = {"group_id": "flood", "topics": [{"name": "x" * 30_000, "partitions": partitions}]}

    with audited_broker(tmp_path) as broker, Client(broker.login_port, "admin") as admin:
        admin.succeed("CreateAcls", 3, {"creations": [acl("alice", "CREATE", "TOPIC", "covert")]})

        with Client(broker.login_port, "alice") as alice:
            alice.send("OffsetCommit", 8, flood)
            alice.send("CreateTopics", 7, new_topic("covert"))
            alice.receive_frame()
            alice.receive_frame()

        # The ACL, 100 denials, the gap for the other denials, and the topic.
        resources = [line.get("resource") for line in broker.trail.take(103)]
        assert named("topic", "covert") in resources, "the trail lacks the topic"


def test_rotation_and_shutdown_lose_no_line(tmp_path):
    with audited_broker(tmp_path) as broker, Client(broker.login_port, "admin") as admin:
        trail = broker.trail
        admin.succeed("CreateTopics", 7, new_topic("first"))
        trail.expect(named("topic", "first"), creation())

        rotated = trail.path.rename(trail.path.with_suffix(".1"))
        trail.position, size = 0, rotated.stat().st_size
        admin.succeed("CreateTopics", 7, new_topic("last"))
        broker.stop()

    trail.expect(named("topic", "last"), creation())
    assert rotated.stat().st_size == size, "the old file grew"
    assert trail.path.stat().st_mode & 0o007 == 0, "others can read the new file"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """A controller and a broker, each with the attribute `trail`."""
    cluster = Cluster(tmp_path_factory.mktemp("audit-cluster"), (CONTROLLER, BROKER))
    for node in cluster.nodes:
        node.trail = Trail(add_logins(node, node.roles))
    with cluster:
        yield cluster


def test_forwarded_change_is_on_both_nodes(cluster):
    with Client(cluster.brokers[0].login_port, "admin", "127.0.0.9") as admin:
        admin.succeed("CreateTopics", 7, new_topic("forwarded"))
    forwarders = ({"principal": "User:ANONYMOUS", "address": "127.0.0.1"}, None)

    for node, forwarder in zip(cluster.nodes, forwarders, strict=True):
        node.trail.expect(
            named("topic", "forwarded"),
            creation(),
            node=node.id,
            principal="User:admin",
            address="127.0.0.9",
            forwarded_by=forwarder,
        )


def test_broken_connection_hides_no_change(cluster):
    """The broker notices the reset while the request waits for the controller."""
    controller, broker = cluster.nodes
    with Client(broker.login_port, "admin") as admin:
        admin.succeed("CreateTopics", 7, new_topic("doomed"))
    for node in cluster.nodes:
        node.trail.expect(named("topic", "doomed"), creation())
    deletion = whole_request("DeleteTopics", 5, {"topic_names": ["doomed"], **WAIT}, 2)

    controller.pause()
    try:
        with Client(broker.login_port, "admin") as admin:
            admin.send_bytes(whole_request("ApiVersions", 0, {}, 1) + deletion)
            admin.receive_frame()
            admin.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))

        broker.trail.expect(
            named("topic", "doomed"), {"action": "delete_topic"}, "unknown", principal="User:admin", error=None
        )
    finally:
        controller.resume()
