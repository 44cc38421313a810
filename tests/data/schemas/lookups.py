"""Lookups over HTTP: statuses, logins on a kept connection, and the kept decoders."""

import contextlib
import http.client
import json
import subprocess
from urllib.parse import quote

from tests.data.schemas.console import write
from tests.data.schemas.registries import SECONDS_MAX, Registry, avro, framed, record, registry_broker
from tests.harness.broker import yeoul_binary
from tests.harness.checks import check, same, wait_until
from tests.harness.ports import reserve_port
from tests.operations.console.logins import SETTINGS, set_password
from tests.operations.console.web import Answer, Browser, add_console, basic, wait_for_console
from tests.operations.security.guarded import Client, acl, add_logins

ITEM = record("Item", id="long")


def create(broker, topic):
    configs = [{"name": "cleanup.policy", "value": "compact"}, {"name": "yeoul.get.enable", "value": "true"}]
    with Client(broker.port) as admin:
        admin.succeed(
            "CreateTopics",
            7,
            {
                "topics": [{"name": topic, "num_partitions": 1, "replication_factor": 1, "configs": configs}],
                "timeout_ms": 30_000,
            },
        )


def register(broker, *arguments):
    return Registry(broker.registry.url, "admin:admin-secret").register(*arguments)


def look_up(broker, topic, query, status=200, user="admin"):
    return Browser(broker, basic(user)).api(f"/topics/{topic}/value?{query}", status=status)


def connect(broker):
    return contextlib.closing(http.client.HTTPConnection("127.0.0.1", broker.http_port, timeout=SECONDS_MAX))


def status_on(connection, headers):
    connection.request("GET", "/api/v1/topics/stock/value?key=pen", headers=headers)
    return Answer("", connection.getresponse()).status


def statuses(broker):
    create(broker, "stock")
    write(
        broker,
        "stock",
        ("pen", "11", ("by", "mina")),
        (b"\xff", b"\xfe"),
        ("울" * 1365, "x" * 900_000),
        ("ink", "1"),
        ("ink", None),
    )
    write(broker, "events", ("pen", "1"))
    browser = Browser(broker, basic("admin"))
    absent = {"found": False, "pending": False, "conflicts": []}
    same(
        look_up(broker, "stock", "key=pen&wait_ms=5000"),
        {**absent, "found": True, **browser.api("/topics/stock/messages?key=pen")["messages"][0]},
    )
    same([look_up(broker, "stock", f"key={key}") for key in ("ink", "cap")], [absent] * 2)
    same(look_up(broker, "stock", "key_hex=fF")["value"]["base64"], "/g==")
    same(len(look_up(broker, "stock", "key=" + quote("울" * 1365))["value"]["text"]), 900_000)
    for query in [
        "",
        "key=",
        "key=a&key=b",
        "key=AT&T",
        "key=a&key_hex=61",
        "key=%FF",
        "key_hex=6",
        "key=a&wait_ms=-1",
        "key=a&wait_ms=5001",
        "key=" + "x" * 4097,
    ]:
        look_up(broker, "stock", query, 400)
    look_up(broker, "stok", "key=pen", 404)
    look_up(broker, "stok", "key=pen", 403, "bob")
    check("yeoul.get.enable" in look_up(broker, "events", "key=pen", 409)["message"], "the error names no setting")
    described = browser.api("/openapi.json")["paths"]["/api/v1/topics/{name}/value"]["get"]
    same({it["name"] for it in described["parameters"]}, {"name", "key", "key_hex", "wait_ms"})
    same(set(described["responses"]), {"200", "400", "401", "403", "404", "409", "503", "default"})


def logins(broker):
    mina = basic("mina")
    may_read = acl("mina", "READ", "TOPIC", "stock")
    with Client(broker.port) as admin, connect(broker) as connection:
        set_password(admin, "mina", "mina-secret")
        admin.set_acls(may_read)
        same(status_on(connection, mina), 200)
        kept = connection.sock
        same(
            [status_on(connection, it) for it in ({}, basic("mina", "wrong"), mina, basic("bob"), mina)],
            [401, 401, 200, 403, 200],
        )
        admin.set_acls(acl("mina", "DESCRIBE", "TOPIC", "stock"))
        same(status_on(connection, mina), 403)
        set_password(admin, "mina", "second")
        admin.set_acls(may_read)
        same([status_on(connection, it) for it in (mina, basic("mina", "second"))], [401, 200])
        check(connection.sock is kept, "the connection has changed")


def many_connections(broker):
    with contextlib.ExitStack() as stack:
        connections = [stack.enter_context(connect(broker)) for _ in range(100)]
        same({status_on(it, basic("admin")) for it in connections * 2}, {200})


def formats(broker):
    kinds = {
        "AVRO": (ITEM, b"\x0e"),
        "PROTOBUF": ('syntax = "proto3"; message Item { int32 id = 1; }', b"\0\x08\x07"),
        "JSON": ({"type": "object"}, b'{"id": 7}'),
    }
    for kind, (schema, payload) in kinds.items():
        create(broker, kind)
        prefix, _ = (framed(register(broker, f"{kind}-{part}", schema, kind), b"") for part in ("key", "value"))
        envelope = json.dumps({"schema": None, "payload": {"id": 7}})
        in_headers = (payload, payload, ("__key_schema_id", prefix), ("__value_schema_id", prefix))
        for offset, message in enumerate([(envelope, envelope), in_headers, (prefix + payload,) * 2]):
            write(broker, kind, message)
            found = look_up(broker, kind, "key=" + quote('{"id":7}'))
            same(
                [found["offset"], *(json.loads(found[part]["text"]) for part in ("key", "value"))],
                [offset, {"id": 7}, {"id": 7}],
            )


def contexts(broker):
    """Imported contexts can use the same id."""
    registry = Registry(broker.registry.url, "admin:admin-secret")
    for name in ("left", "right"):
        create(broker, name)
        subject = f":.{name}:{name}-value"
        registry.ok("PUT", f"/mode/{subject}", {"mode": "IMPORT"})
        same(registry.register(subject, record("Item", **{name: "long"}), id=50, version=1), 50)
        write(broker, name, ("pen", framed(50, b"\x0e")))
    children = set()
    for name in ("left", "right") * 3:
        same(json.loads(look_up(broker, name, "key=pen")["value"]["text"]), {name: 7})
        children.add(subprocess.check_output(["pgrep", "--newest", "--parent", str(broker.pid())]))
    check(len(children) <= 2, f"the decoders are not kept: {children}")


def foreign_schemas(broker):
    def value(user):
        return look_up(broker, "stock", "key=forged", user=user)["value"]

    secret = record("Secret", salary="long")
    write(broker, "stock", ("forged", avro(register(broker, "staff-value", secret), secret, {"salary": 7})))
    readers = [acl(user, "READ", "TOPIC", "stock") for user in ("alice", "bob")]
    with Client(broker.port) as admin:
        admin.set_acls(*readers, acl("alice", "DESCRIBE", "TOPIC", "staff"))
        same([value(user).get("text") for user in ("alice", "bob")], ['{"salary":7}', None])
        admin.set_acls(*readers)
    check("Describe" in value("alice").get("decoding_error", ""), value("alice"))


def without_listener(broker):
    broker.stop()
    listener = broker.extra.pop("yeoul.http.listener")
    broker.start()
    broker.extra["yeoul.http.listener"] = listener
    command = [yeoul_binary(), "get", "AVRO", '{"id":7}', "--bootstrap-server", broker.bootstrap, "--output", "json"]
    same(json.loads(subprocess.check_output(command, timeout=SECONDS_MAX))["offset"], 2)


def unreachable_registry(broker):
    broker.stop()
    broker.extra["yeoul.console.registry.url"] = f"http://127.0.0.1:{reserve_port()}"
    broker.start()
    with connect(broker) as connection:
        wait_until(lambda: status_on(connection, basic("admin")) == 200, SECONDS_MAX, "a plain value needs no registry")
    for topic, key in [("stock", "forged"), ("AVRO", quote('{"id":7}'))]:
        reason = look_up(broker, topic, f"key={key}", 503)["message"]
        check("is unavailable" in reason, reason)
    command = [yeoul_binary(), "status", "--bootstrap-server", broker.bootstrap]
    wait_until(
        lambda: b"cannot update the index" in subprocess.run(command, capture_output=True, timeout=SECONDS_MAX).stdout,
        SECONDS_MAX,
        "yeoul status reports the stuck index",
    )


def run(suite):
    with registry_broker(suite, SETTINGS, lambda broker: add_console(add_logins(broker))) as broker:
        wait_for_console(broker)
        suite.step("lookups: each outcome has its status, and a value is never truncated", statuses, broker)
        suite.step("lookups: a kept connection loses a revoked permission or password at once", logins, broker)
        suite.step("lookups: a hundred connections stay open", many_connections, broker)
        suite.step("lookups: all formats work as keys and values, also with the id in a header", formats, broker)
        suite.step("lookups: a kept decoder tells two schemas with one id apart", contexts, broker)
        suite.step(
            "lookups: a kept decoder shows a schema only while the viewer may describe it", foreign_schemas, broker
        )
        suite.step("lookups: a broker without an HTTP listener decodes keys", without_listener, broker)
        suite.step("lookups: an unreachable registry gives 503", unreachable_registry, broker)
