"""The registry in the broker: its listener, logins, the takeover of `_schemas`, changes to that topic, and clusters."""

import base64
import contextlib
import http.client
import itertools
import json
import socket
import ssl
import threading
import uuid
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.harness import batch
from tests.harness.broker import Broker, lists_a_broker
from tests.harness.checks import wait_until
from tests.harness.clusters import COMBINED, WITH_WITNESS, Cluster
from tests.harness.ports import reserve_server_port
from tests.harness.registries import SECONDS_MAX, Registry, add_registry, record
from tests.harness.security.acls import Client, acl, add_logins, expect
from tests.harness.security.certificates import Authority
from tests.harness.server_command import server

TOPIC, GROUP = "_schemas", "schema-registry"
NAMES = map("s{}".format, itertools.count())
MAX_TIMESTAMP = -3


def text(name):
    return json.dumps(record(name, id="int"), separators=(",", ":"))


def attempt(registry, name, subject=None):
    """The status and the response of a registration."""
    return registry.call("POST", f"/subjects/{subject or name}/versions", {"schema": text(name)})


def new_id(registry):
    name = next(NAMES)
    return registry.register(name, text(name))


def fails(result, code, words=""):
    assert result[1].get("error_code") == code, f"expected {code} with {words!r}: {result}"
    assert words in result[1]["message"], f"expected {code} with {words!r}: {result}"


def alter(admin, settings):
    """The value None deletes a setting."""
    configs = [
        {"name": name, "value": value, "config_operation": int(value is None)} for name, value in settings.items()
    ]
    return admin.ask(
        "IncrementalAlterConfigs", 1, {"resources": [{"resource_type": 2, "resource_name": TOPIC, "configs": configs}]}
    )


def write_as_other_registry(admin, name, number, acks=-1):
    key = {"keytype": "SCHEMA", "subject": name, "version": 1, "magic": 1}
    value = {"subject": name, "version": 1, "id": number, "schema": text(name), "deleted": False}
    records = batch.batch(batch.record(json.dumps(value).encode(), key=json.dumps(key).encode()))
    admin.retry(
        "Produce",
        7,
        {"acks": acks, "timeout_ms": 30_000, "topic_data": [{"name": TOPIC, "partition_data": [{"records": records}]}]},
    )


@contextlib.contextmanager
def other_registry(admin):
    """A member of the group in which Confluent's registry elects its writer."""
    with Client(admin.retry("FindCoordinator", 3, {"key": GROUP})["port"]) as coordinator:
        timeouts = {"session_timeout_ms": 120_000, "rebalance_timeout_ms": 120_000}
        joined = coordinator.retry(
            "JoinGroup", 3, {"group_id": GROUP, "protocol_type": "sr", "protocols": [{"name": "v0"}], **timeouts}
        )
        yield
        coordinator.succeed("LeaveGroup", 2, {"group_id": GROUP, "member_id": joined["member_id"]})


def it_takes_over(registry, admin):
    number, name = new_id(registry) + 100, next(NAMES)
    with other_registry(admin):
        write_as_other_registry(admin, name, number)
        assert registry.get(f"/schemas/ids/{number}")["schema"] == text(name)
        assert registry.register(name, text(name)) == number
        fails(attempt(registry, "refused"), 42205, GROUP)
    assert new_id(registry) == number + 1


def truncate(broker, admin):
    expect(alter(admin, {"cleanup.policy": "delete"}), "POLICY_VIOLATION")
    expect(alter(admin, {"cleanup.policy": "delete", "yeoul.deletion.protection": "false"}))
    fails(broker.registry.call("GET", "/subjects/missing/versions"), 50001, "cleanup.policy=compact")
    admin.succeed(
        "DeleteRecords", 2, {"topics": [{"name": TOPIC, "partitions": [{"offset": -1}]}], "timeout_ms": 30_000}
    )
    expect(alter(admin, {"cleanup.policy": "compact", "yeoul.deletion.protection": None}))


def only_programs_use_any_host(address, path):
    browser, foreign = {"User-Agent": "Mozilla/5.0"}, {"Host": "rebound.example"}
    for headers, status in (
        (browser, 200),
        (foreign, 200),
        (foreign | browser, 403),
        (foreign | {"Accept-Language": "ko"}, 403),
    ):
        with contextlib.closing(http.client.HTTPConnection(address, timeout=SECONDS_MAX)) as connection:
            connection.request("GET", path, headers=headers)
            assert (path, headers, connection.getresponse().status) == (path, headers, status)


@contextlib.contextmanager
def slow_requests(registry, login):
    """Requests without their bodies, until the registry refuses one."""
    head = (
        b"PUT /config HTTP/1.1\r\nContent-Length: 9\r\nExpect: 100-continue\r\nAuthorization: Basic %s\r\n\r\n"
        % base64.b64encode(login)
    )
    with contextlib.ExitStack() as connections:
        for _ in range(500):
            connection = connections.enter_context(
                socket.create_connection(("127.0.0.1", registry.url.rsplit(":", 1)[1]), SECONDS_MAX)
            )
            connection.sendall(head)
            if (status := connection.recv(100).split()[1]) != b"100":
                break
        assert status == b"429"

        yield


def cluster_of(home, roles):
    cluster = Cluster(home, roles, properties={"broker.session.timeout.ms": 3000, "broker.heartbeat.interval.ms": 500})
    for node in cluster.nodes:
        add_registry(node)
    return cluster


def it_takes_over_in(cluster, registry):
    with Client(cluster[cluster.partition(TOPIC).leader].port) as admin:
        it_takes_over(registry, admin)


def audited(node):
    lines = map(json.loads, node.extra["yeoul.audit.file"].read_text().split("\n")[:-1])
    return [
        f"{line['principal']} {line['change']['method']} {line['outcome']}"
        for line in lines
        if line["api"] == "CallRegistry"
    ]


def keep_registering(writer, reader, acknowledged, stop):
    while not stop.is_set():
        try:
            status, response = attempt(writer, name := next(NAMES))
            if status == 200:
                acknowledged.append((name, response["id"]))
                status, response = reader.call("GET", f"/subjects/{name}/versions/1")
            assert status == 200 or status >= 500, f"{name}: {response}"
        except OSError, http.client.HTTPException:
            stop.wait(0.05)


def id_learned_in_the_background(cluster):
    """Registers an id at the leader, and stops the leader. None if the stop came first: asking earlier would fetch the id."""
    cluster.start()
    for node in (cluster[2], cluster[3]):
        cluster.until(
            lambda node=node: node.registry.call("GET", "/subjects")[0] == 200, "the broker follows the topic"
        )
    number = new_id(cluster[2].registry)
    cluster[2].stop()
    return number if cluster[3].registry.call("GET", f"/schemas/ids/{number}")[0] == 200 else None


@pytest.fixture
def admin(broker):
    with Client(broker.port) as admin:
        yield admin


def test_the_greeting_names_the_default_port_and_a_taken_port_only_warns(tmp_path):
    port = reserve_server_port()
    words = [tmp_path / "log", "Stop with Ctrl-C", "--port", port, "--data", tmp_path / "default"]
    with server(*words) as said:
        # A broker of another suite can have the port.
        if "another program uses port 8081" not in said:
            assert "\nSchema registry: http://127.0.0.1:8081\n" in said, said
            assert Registry("http://localhost:8081").get("/subjects") == []

    with socket.create_server(("127.0.0.1", 0)) as taken:
        with server(*words, "--override", f"yeoul.registry.listener=127.0.0.1:{taken.getsockname()[1]}") as said:
            assert "Set yeoul.registry.listener" in said
            assert "Schema registry:" not in said
            assert lists_a_broker(port), said


@pytest.mark.parametrize(("anonymous", "status"), [("false", 401), ("true", 200)], ids=["login", "consent"])
def test_other_machines_need_a_login_or_the_operators_consent(tmp_path, anonymous, status):
    broker = add_registry(Broker(tmp_path / "open", "yeoul", {"yeoul.registry.anonymous.enable": anonymous}))
    broker.extra["yeoul.registry.listener"] = broker.extra["yeoul.registry.listener"].removeprefix("127.0.0.1")
    http_port = reserve_server_port()
    broker.extra["yeoul.http.listener"] = f":{http_port}"
    with broker:
        assert broker.registry.call("GET", "/subjects")[0] == status

        if status == 200:
            only_programs_use_any_host(broker.registry.url.removeprefix("http://"), "/schemas")
            only_programs_use_any_host(f"127.0.0.1:{http_port}", "/metrics")


def test_a_tenant_cannot_take_the_ids_the_group_or_the_connections(tmp_path):
    with add_logins(add_registry(Broker(tmp_path / "tenant", "yeoul", {}))) as broker, Client(broker.port) as admin:
        admin.set_acls(
            acl("alice", "CREATE", "TOPIC", "*"),
            acl("alice", "ALTER_CONFIGS", "TOPIC", "*"),
            acl("alice", "READ", "GROUP", "*"),
        )
        root = Registry(broker.registry.url, "admin:admin-secret")
        setting = {"name": "yeoul.registry.highest.id", "value": "2147483646"}

        with Client(broker.login_port, "alice") as alice:
            topic = {"name": TOPIC, "num_partitions": 1, "replication_factor": 1, "configs": [setting]}
            expect(
                alice.ask("CreateTopics", 7, {"topics": [topic], "timeout_ms": 30_000}), "TOPIC_AUTHORIZATION_FAILED"
            )
            assert new_id(root) == 1

            for api in ("AlterConfigs", "IncrementalAlterConfigs"):
                resource = {"resource_type": 2, "resource_name": TOPIC, "configs": [setting]}
                expect(alice.ask(api, 1, {"resources": [resource]}), "CLUSTER_AUTHORIZATION_FAILED")
            alice.retry("FindCoordinator", 3, {"key": GROUP})
            member = {
                "group_id": GROUP,
                "protocols": [{"name": "v0"}],
                "session_timeout_ms": 120_000,
                "rebalance_timeout_ms": 120_000,
            }
            expect(alice.ask("JoinGroup", 3, {**member, "protocol_type": "sr"}), "GROUP_AUTHORIZATION_FAILED")
            alice.retry("JoinGroup", 3, {**member, "protocol_type": "connect"})
            with slow_requests(root, b"alice:alice-secret"):
                assert new_id(root) == 2


def test_with_https_a_certificate_is_a_login(tmp_path):
    authority = Authority(tmp_path, "authority")
    settings = {
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,USERS:SSL,OPERATORS:PLAINTEXT",
        "super.users": "User:ANONYMOUS;User:CN=admin",
        "ssl.client.auth": "required",
        "ssl.keystore.type": "PEM",
        "ssl.truststore.type": "PEM",
        "ssl.keystore.location": authority.issue("node"),
        "ssl.truststore.location": authority.certificate,
        "yeoul.registry.ssl.enable": "true",
    }

    with add_logins(add_registry(Broker(tmp_path / "https", "yeoul", settings))) as broker:
        for user, status in (("admin", 200), ("ann", 403)):
            tls = ssl.create_default_context(cafile=authority.certificate)
            tls.load_cert_chain(authority.issue(user))
            assert attempt(Registry(broker.registry.url.replace("http", "https"), tls=tls), user)[0] == status


def test_every_broker_checks_logins_and_acls_and_audits_changes(tmp_path):
    cluster = cluster_of(tmp_path / "logins", [COMBINED] * 3)
    for node in cluster.nodes:
        add_logins(node).extra["yeoul.audit.file"] = tmp_path / f"audit-{node.id}"
    with cluster, Client(cluster[1].port) as admin:
        admin.set_acls(acl("alice", "WRITE", "TOPIC", "orders"))
        fails(Registry(cluster[1].registry.url, "alice:wrong").call("GET", "/subjects"), 401)
        for node in cluster.nodes:
            alice, bob, root = (
                Registry(node.registry.url, f"{user}:{user}-secret") for user in ("alice", "bob", "admin")
            )
            fails(node.registry.call("GET", "/subjects"), 401)
            number = alice.register("orders-value", text(next(NAMES)))
            assert [alice.get("/subjects"), bob.get("/subjects")] == [["orders-value"], []]
            denied = [
                bob.call("GET", f"/schemas/ids/{number}"),
                attempt(alice, "other"),
                alice.call("DELETE", "/subjects/orders-value"),
            ]
            assert [status for status, _ in denied] == [403] * 3
            root.ok("DELETE", "/subjects/orders-value")
            expected = [
                "User:alice POST succeeded",
                "User:alice POST denied",
                "User:alice DELETE denied",
                "User:admin DELETE succeeded",
            ]
            wait_until(
                lambda node=node, expected=expected: audited(node) == expected, SECONDS_MAX, f"the trail has {expected}"
            )
        it_takes_over_in(cluster, root)


@pytest.mark.nightly
def test_a_broker_without_known_voters_names_the_missing_setting(tmp_path):
    cluster = Cluster(tmp_path / "voters", ["controller", "broker"])
    controller, broker = cluster.nodes
    broker.extra = {
        "controller.quorum.voters": "",
        "controller.quorum.bootstrap.servers": f"{controller.host}:{controller.controller_port}",
    }
    add_registry(broker)

    with cluster:
        fails(broker.registry.call("GET", "/subjects"), 50001, "Set its controller.quorum.voters")
        broker.stop()
        del broker.extra["controller.quorum.voters"]
        cluster.start()
        assert broker.registry.get("/subjects") == []


@pytest.mark.nightly
def test_a_controller_without_a_majority_confirms_no_state(tmp_path):
    """It cannot tell paused voters from voters that have elected its successor."""
    with cluster_of(tmp_path / "lone", [COMBINED] * 3) as cluster:
        active = cluster.active_controller()
        assert active.registry.get("/subjects") == []

        others = [node for node in cluster.nodes if node is not active]
        for node in others:
            node.pause()
        answer = active.registry.call("GET", "/subjects")
        for node in others:
            node.resume()
        fails(answer, 50001)
        cluster.until(lambda: active.registry.call("GET", "/subjects") == (200, []), "the registry answers again")


@pytest.mark.nightly
def test_the_uncommitted_record_of_another_writer_keeps_its_id(tmp_path):
    with cluster_of(tmp_path / "fence", [COMBINED, "broker"]) as cluster, Client(cluster[1].port) as admin:
        cluster.create_topic(TOPIC, [[1, 2]], {"cleanup.policy": "compact"})
        assert new_id(cluster[1].registry) == 1

        cluster[2].pause()
        write_as_other_registry(admin, "foreign", 2, acks=1)
        number = cluster.until(lambda: attempt(cluster[1].registry, "own")[1].get("id"), "the follower leaves the ISR")
        assert number == 3


@pytest.mark.nightly
@pytest.mark.parametrize(("roles", "kills"), [([COMBINED] * 3, 5), (WITH_WITNESS, 3)], ids=["three brokers", "witness"])
def test_killed_leaders_lose_and_reuse_no_id(tmp_path, roles, kills):
    acknowledged, stop = [], threading.Event()
    with cluster_of(tmp_path, roles) as cluster, ThreadPoolExecutor(6) as pool:

        def progress():
            goal = len(acknowledged) + 20
            cluster.until(
                lambda: len(acknowledged) >= goal or any(writer.done() for writer in writers), "registrations succeed"
            )

        registries = [node.registry for node in cluster.brokers]
        writers = [
            pool.submit(keep_registering, *pair, acknowledged, stop) for pair in itertools.permutations(registries, 2)
        ]
        try:
            for _ in range(kills):
                progress()
                cluster[cluster.wait_until_in_sync()[TOPIC, 0].leader].kill()
                progress()
                cluster.start()
        finally:
            stop.set()
        for writer in writers:
            writer.result()
        assert len(cluster.wait_until_in_sync()[TOPIC, 0].replicas) == len(cluster.brokers)
        assert len({number for _, number in acknowledged}) == len(acknowledged)
        for registry, (name, number) in zip(itertools.cycle(registries), acknowledged, strict=False):
            assert registry.get(f"/schemas/ids/{number}")["schema"] == text(name)

    print(f"{len(acknowledged)} schemas")


@pytest.mark.nightly
def test_in_an_outage_a_known_id_is_readable_and_an_unknown_id_is_no_404(tmp_path):
    with cluster_of(tmp_path / "outage", ["controller", "broker", "broker"]) as cluster:
        cluster.create_topic(TOPIC, [[2]], {"cleanup.policy": "compact"})
        survivor = cluster[3].registry
        number = cluster.until(
            lambda: id_learned_in_the_background(cluster), "the other broker has learned an id without a request"
        )
        for _ in ("without a leader", "without a controller"):
            survivor.get(f"/schemas/ids/{number}")
            fails(survivor.call("GET", f"/schemas/ids/{number + 1}"), 50001, "yeoul status")
            cluster[1].kill()


# The remaining tests share a broker. The first two come first, because they need a registry without schemas.


def test_a_web_page_cannot_write_and_a_read_creates_no_topic(registry, admin):
    refusals = [
        ({"Origin": "https://evil.example"}, 403),
        ({"Origin": "null"}, 403),
        ({"Sec-Fetch-Site": "same-site"}, 403),
        ({"Host": "rebound.example"}, 403),
        ({"Content-Type": "text/plain"}, 415),
        ({"Accept": "text/html"}, 406),
    ]
    for headers, status in refusals:
        with contextlib.closing(
            http.client.HTTPConnection(registry.url.removeprefix("http://"), timeout=SECONDS_MAX)
        ) as connection:
            connection.request("PUT", "/config", '{"compatibility":"NONE"}', headers)
            assert (headers, connection.getresponse().status) == (headers, status)
    assert registry.get("/subjects") == []
    assert admin.succeed("Metadata", 12, {"topics": None})["topics"] == []


def test_concurrent_registrations_get_consecutive_ids(registry):
    with ThreadPoolExecutor(80) as pool:
        assert sorted(pool.map(lambda _: new_id(registry), range(80))) == list(range(1, 81))
        assert set(pool.map(lambda _: registry.register("same", text("same")), range(20))) == {81}
    assert registry.get("/subjects/same/versions") == [1]


def test_it_only_reads_while_another_registry_runs_and_then_takes_over(registry, admin):
    it_takes_over(registry, admin)


def test_a_truncated_deleted_or_wrong_topic_frees_no_id(broker):
    registry = broker.registry
    highest = new_id(registry)

    with Client(broker.port) as admin:
        truncate(broker, admin)
        assert registry.get("/subjects") == []

    broker.kill()
    broker.restart()
    assert registry.register("gone", text("gone")) == highest + 1

    for query in ("", "?permanent=true"):
        registry.ok("DELETE", f"/subjects/gone{query}")
    with Client(broker.port) as admin:
        expect(alter(admin, {"yeoul.registry.highest.id": str(highest)}), "INVALID_CONFIG")
        last = new_id(registry)
        assert last > highest + 1, f"the id {last} was in use"

        # The older API removes the settings that a request omits.
        only_policy = {
            "resource_type": 2,
            "resource_name": TOPIC,
            "configs": [{"name": "cleanup.policy", "value": "compact"}],
        }
        admin.succeed("AlterConfigs", 2, {"resources": [only_policy]})
        deletion = {"topics": [{"name": TOPIC}], "timeout_ms": 30_000}
        expect(admin.ask("DeleteTopics", 6, deletion), "POLICY_VIOLATION")
        expect(alter(admin, {"yeoul.deletion.protection": "false"}))
        admin.succeed("DeleteTopics", 6, deletion)
        assert registry.get("/subjects") == []

        topic = {
            "name": TOPIC,
            "num_partitions": 2,
            "replication_factor": 1,
            "configs": [{"name": "yeoul.registry.highest.id", "value": "1"}],
        }
        admin.succeed("CreateTopics", 7, {"topics": [topic], "timeout_ms": 30_000})
        fails(attempt(registry, "refused"), 50001, "2 partitions")
        expect(alter(admin, {"yeoul.deletion.protection": "false"}))
        admin.succeed("DeleteTopics", 6, deletion)
    broker.kill()
    broker.restart()
    assert new_id(registry) == last + 1


def test_an_erased_schema_is_gone_and_its_id_stays_used(broker):
    registry = broker.registry
    kept, erased = new_id(registry), registry.register("secret", text("secret"))
    registry.get(f"/schemas/ids/{erased}")
    # `yeoul erase` also names the key. That ends the leader epoch, and then brokers read the topic again anyway.
    with Client(broker.port) as admin:
        topic_id = admin.succeed("Metadata", 12, {"topics": [{"name": TOPIC}]})["topics"][0]["topic_id"]
        latest = {"replica_id": -1, "topics": [{"name": TOPIC, "partitions": [{"timestamp": MAX_TIMESTAMP}]}]}
        last = admin.succeed("ListOffsets", 7, latest)["topics"][0]["partitions"][0]
        entry = {name: last[name] for name in ("offset", "leader_epoch", "timestamp")}
        admin.succeed(
            "EraseRecords",
            0,
            {"erasure_id": str(uuid.uuid4()), "topic_id": topic_id, "topic_name": TOPIC, "entries": [entry]},
        )
    fails(registry.call("GET", f"/schemas/ids/{erased}"), 40403)
    registry.get(f"/schemas/ids/{kept}")

    assert new_id(registry) == erased + 1
