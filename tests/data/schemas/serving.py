"""The registry in the broker: its listener, logins, the takeover of `_schemas`, changes to that topic, and clusters."""

import base64
import contextlib
import http.client
import itertools
import json
import socket
import ssl
import tempfile
import threading
import uuid
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.data.schemas.registries import SECONDS_MAX, Registry, add_registry, record, registry_broker
from tests.harness import batch
from tests.harness.broker import Broker, lists_a_broker
from tests.harness.checks import check, same, wait_until
from tests.harness.clusters import COMBINED, WITH_WITNESS, Cluster
from tests.harness.ports import reserve_server_port
from tests.operations.console.listener import server
from tests.operations.security.guarded import Client, acl, add_logins, expect
from tests.operations.security.secured import Authority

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
    check(
        result[1].get("error_code") == code and words in result[1]["message"],
        f"expected {code} with {words!r}: {result}",
    )


def alter(admin, settings):
    configs = [{"name": name, "value": value} for name, value in settings.items()]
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


def a_web_page_cannot_write(registry, admin):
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
            same((headers, connection.getresponse().status), (headers, status))
    same((registry.get("/subjects"), admin.succeed("Metadata", 12, {"topics": None})["topics"]), ([], []))


def concurrent_writes_get_consecutive_ids(registry, _):
    with ThreadPoolExecutor(80) as pool:
        same(sorted(pool.map(lambda _: new_id(registry), range(80))), list(range(1, 81)))
        same(set(pool.map(lambda _: registry.register("same", text("same")), range(20))), {81})
    same(registry.get("/subjects/same/versions"), [1])


def it_takes_over(registry, admin):
    number, name = new_id(registry) + 100, next(NAMES)
    with other_registry(admin):
        write_as_other_registry(admin, name, number)
        same(registry.get(f"/schemas/ids/{number}")["schema"], text(name))
        same(registry.register(name, text(name)), number)
        fails(attempt(registry, "refused"), 42205, GROUP)
    same(new_id(registry), number + 1)


def truncate(broker, admin):
    expect(alter(admin, {"cleanup.policy": "delete"}))
    fails(broker.registry.call("GET", "/subjects/missing/versions"), 50001, "cleanup.policy=compact")
    admin.succeed(
        "DeleteRecords", 2, {"topics": [{"name": TOPIC, "partitions": [{"offset": -1}]}], "timeout_ms": 30_000}
    )
    expect(alter(admin, {"cleanup.policy": "compact"}))


def lost_records_free_no_id(broker):
    registry = broker.registry
    highest = new_id(registry)
    with Client(broker.port) as admin:
        truncate(broker, admin)
        same(registry.get("/subjects"), [])
    broker.kill()
    broker.restart()
    same(registry.register("gone", text("gone")), highest + 1)
    for query in ("", "?permanent=true"):
        registry.ok("DELETE", f"/subjects/gone{query}")
    with Client(broker.port) as admin:
        expect(alter(admin, {"yeoul.registry.highest.id": str(highest)}), "INVALID_CONFIG")
        last = new_id(registry)
        check(last > highest + 1, f"the id {last} was in use")
        # The older API removes the settings that a request omits.
        only_policy = {
            "resource_type": 2,
            "resource_name": TOPIC,
            "configs": [{"name": "cleanup.policy", "value": "compact"}],
        }
        admin.succeed("AlterConfigs", 2, {"resources": [only_policy]})
        deletion = {"topics": [{"name": TOPIC}], "timeout_ms": 30_000}
        admin.succeed("DeleteTopics", 6, deletion)
        same(registry.get("/subjects"), [])
        topic = {
            "name": TOPIC,
            "num_partitions": 2,
            "replication_factor": 1,
            "configs": [{"name": "yeoul.registry.highest.id", "value": "1"}],
        }
        admin.succeed("CreateTopics", 7, {"topics": [topic], "timeout_ms": 30_000})
        fails(attempt(registry, "refused"), 50001, "2 partitions")
        admin.succeed("DeleteTopics", 6, deletion)
    broker.kill()
    broker.restart()
    same(new_id(registry), last + 1)


def a_taken_port_only_warns(home):
    port = reserve_server_port()
    words = [home / "log", "Stop with Ctrl-C", "--port", port, "--data", home / "default"]
    with server(*words) as said:
        # A broker of another suite can have the port.
        if "another program uses port 8081" not in said:
            check("\nSchema registry: http://127.0.0.1:8081\n" in said, said)
            same(Registry("http://localhost:8081").get("/subjects"), [])
    with socket.create_server(("127.0.0.1", 0)) as taken:
        with server(*words, "--override", f"yeoul.registry.listener=127.0.0.1:{taken.getsockname()[1]}") as said:
            check(
                "Set yeoul.registry.listener" in said and "Schema registry:" not in said and lists_a_broker(port), said
            )


def other_machines_need_a_login(home):
    for anonymous, status in (("false", 401), ("true", 200)):
        broker = add_registry(Broker(home / "open", "yeoul", {"yeoul.registry.anonymous.enable": anonymous}))
        broker.extra["yeoul.registry.listener"] = broker.extra["yeoul.registry.listener"].removeprefix("127.0.0.1")
        http_port = reserve_server_port()
        broker.extra["yeoul.http.listener"] = f":{http_port}"
        with broker:
            same(broker.registry.call("GET", "/subjects")[0], status)
            if status == 200:
                only_programs_use_any_host(broker.registry.url.removeprefix("http://"), "/schemas")
                only_programs_use_any_host(f"127.0.0.1:{http_port}", "/metrics")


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
            same((path, headers, connection.getresponse().status), (path, headers, status))


def a_tenant_blocks_nobody(home):
    with add_logins(add_registry(Broker(home / "tenant", "yeoul", {}))) as broker, Client(broker.port) as admin:
        admin.set_acls(
            acl("alice", "CREATE", "TOPIC", "*"),
            acl("alice", "ALTER_CONFIGS", "TOPIC", "*"),
            acl("alice", "READ", "GROUP", "*"),
        )
        root, setting = (
            Registry(broker.registry.url, "admin:admin-secret"),
            {"name": "yeoul.registry.highest.id", "value": "2147483646"},
        )
        with Client(broker.login_port, "alice") as alice:
            topic = {"name": TOPIC, "num_partitions": 1, "replication_factor": 1, "configs": [setting]}
            expect(
                alice.ask("CreateTopics", 7, {"topics": [topic], "timeout_ms": 30_000}), "TOPIC_AUTHORIZATION_FAILED"
            )
            same(new_id(root), 1)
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
                same(new_id(root), 2)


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
        same(status, b"429")
        yield


def an_erased_schema_is_gone(broker):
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
    same(new_id(registry), erased + 1)


def a_certificate_is_a_login(home):
    authority = Authority(home, "authority")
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
    with add_logins(add_registry(Broker(home / "https", "yeoul", settings))) as broker:
        for user, status in (("admin", 200), ("ann", 403)):
            tls = ssl.create_default_context(cafile=authority.certificate)
            tls.load_cert_chain(authority.issue(user))
            same(attempt(Registry(broker.registry.url.replace("http", "https"), tls=tls), user)[0], status)


def cluster_of(home, roles):
    cluster = Cluster(home, roles, properties={"broker.session.timeout.ms": 3000, "broker.heartbeat.interval.ms": 500})
    for node in cluster.nodes:
        add_registry(node)
    return cluster


def a_lone_controller_confirms_nothing(home):
    """It cannot tell paused voters from voters that have elected its successor."""
    with cluster_of(home / "lone", [COMBINED] * 3) as cluster:
        active = cluster.active_controller()
        same(active.registry.get("/subjects"), [])
        others = [node for node in cluster.nodes if node is not active]
        for node in others:
            node.pause()
        answer = active.registry.call("GET", "/subjects")
        for node in others:
            node.resume()
        fails(answer, 50001)
        cluster.until(lambda: active.registry.call("GET", "/subjects") == (200, []), "the registry answers again")


def every_broker_checks_and_audits(home):
    cluster = cluster_of(home / "logins", [COMBINED] * 3)
    for node in cluster.nodes:
        add_logins(node).extra["yeoul.audit.file"] = home / f"audit-{node.id}"
    with cluster, Client(cluster[1].port) as admin:
        admin.set_acls(acl("alice", "WRITE", "TOPIC", "orders"))
        fails(Registry(cluster[1].registry.url, "alice:wrong").call("GET", "/subjects"), 401)
        for node in cluster.nodes:
            alice, bob, root = (
                Registry(node.registry.url, f"{user}:{user}-secret") for user in ("alice", "bob", "admin")
            )
            fails(node.registry.call("GET", "/subjects"), 401)
            number = alice.register("orders-value", text(next(NAMES)))
            same([alice.get("/subjects"), bob.get("/subjects")], [["orders-value"], []])
            denied = [
                bob.call("GET", f"/schemas/ids/{number}"),
                attempt(alice, "other"),
                alice.call("DELETE", "/subjects/orders-value"),
            ]
            same([status for status, _ in denied], [403] * 3)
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
            check(status == 200 or status >= 500, f"{name}: {response}")
        except (OSError, http.client.HTTPException):
            stop.wait(0.05)


def killed_leaders_lose_no_id(home, roles, kills):
    acknowledged, stop = [], threading.Event()
    with cluster_of(home / f"kills-{kills}", roles) as cluster, ThreadPoolExecutor(6) as pool:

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
        same(len(cluster.wait_until_in_sync()[TOPIC, 0].replicas), len(cluster.brokers))
        same(len({number for _, number in acknowledged}), len(acknowledged))
        for registry, (name, number) in zip(itertools.cycle(registries), acknowledged, strict=False):
            same(registry.get(f"/schemas/ids/{number}")["schema"], text(name))
    return f"{len(acknowledged)} schemas"


def an_uncommitted_record_keeps_its_id(home):
    with cluster_of(home / "fence", [COMBINED, "broker"]) as cluster, Client(cluster[1].port) as admin:
        cluster.create_topic(TOPIC, [[1, 2]], {"cleanup.policy": "compact"})
        same(new_id(cluster[1].registry), 1)
        cluster[2].pause()
        write_as_other_registry(admin, "foreign", 2, acks=1)
        same(cluster.until(lambda: attempt(cluster[1].registry, "own")[1].get("id"), "the follower leaves the ISR"), 3)


def id_learned_in_the_background(cluster):
    """Registers an id at the leader, and stops the leader. None if the stop came first: asking earlier would fetch the id."""
    cluster.start()
    for node in (cluster[2], cluster[3]):
        cluster.until(lambda: node.registry.call("GET", "/subjects")[0] == 200, "the broker follows the topic")
    number = new_id(cluster[2].registry)
    cluster[2].stop()
    return number if cluster[3].registry.call("GET", f"/schemas/ids/{number}")[0] == 200 else None


def known_ids_outlast_an_outage(home):
    with cluster_of(home / "outage", ["controller", "broker", "broker"]) as cluster:
        cluster.create_topic(TOPIC, [[2]], {"cleanup.policy": "compact"})
        survivor = cluster[3].registry
        number = cluster.until(
            lambda: id_learned_in_the_background(cluster), "the other broker has learned an id without a request"
        )
        for _ in ("without a leader", "without a controller"):
            survivor.get(f"/schemas/ids/{number}")
            fails(survivor.call("GET", f"/schemas/ids/{number + 1}"), 50001, "yeoul status")
            cluster[1].kill()


def unknown_voters_name_their_setting(home):
    cluster = Cluster(home / "voters", ["controller", "broker"])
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
        same(broker.registry.get("/subjects"), [])


def run(suite):
    with registry_broker(suite) as broker, Client(broker.port) as admin:
        suite.step(
            "serving: a web page cannot write, and a read creates no topic",
            a_web_page_cannot_write,
            broker.registry,
            admin,
        )
        suite.step(
            "serving: concurrent registrations get consecutive ids",
            concurrent_writes_get_consecutive_ids,
            broker.registry,
            admin,
        )
        suite.step(
            "serving: it only reads while another registry runs, and then takes over",
            it_takes_over,
            broker.registry,
            admin,
        )
        suite.step("serving: a truncated, deleted or wrong topic frees no id", lost_records_free_no_id, broker)
        suite.step("serving: an erased schema is gone, and its id stays used", an_erased_schema_is_gone, broker)
    with tempfile.TemporaryDirectory(prefix="yeoul-schemas-") as name:
        home = Path(name)
        suite.step(
            "serving: the greeting names the default port, and a taken port only warns", a_taken_port_only_warns, home
        )
        suite.step("serving: other machines need a login, or the operator's consent", other_machines_need_a_login, home)
        suite.step("serving: a tenant cannot take the ids, the group or the connections", a_tenant_blocks_nobody, home)
        suite.step("serving: with HTTPS, a certificate is a login", a_certificate_is_a_login, home)
        suite.step(
            "serving: every broker checks logins and ACLs, and audits changes", every_broker_checks_and_audits, home
        )
        suite.nightly_step(
            "serving: a broker without known voters names the missing setting", unknown_voters_name_their_setting, home
        )
        suite.nightly_step(
            "serving: a controller without a majority confirms no state", a_lone_controller_confirms_nothing, home
        )
        suite.nightly_step(
            "serving: the uncommitted record of another writer keeps its id", an_uncommitted_record_keeps_its_id, home
        )
        suite.nightly_step(
            "serving: killed leaders lose and reuse no id", killed_leaders_lose_no_id, home, [COMBINED] * 3, 5
        )
        suite.nightly_step("serving: the same with a witness", killed_leaders_lose_no_id, home, WITH_WITNESS, 3)
        suite.nightly_step(
            "serving: in an outage, a known id is readable, and an unknown id is no 404",
            known_ids_outlast_an_outage,
            home,
        )
