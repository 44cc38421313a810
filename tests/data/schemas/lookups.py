"""Lookups over HTTP: statuses, logins on a kept connection, and the kept decoders."""

import contextlib
import http.client
import json
import subprocess
from unittest.mock import patch
from urllib.parse import quote

import pytest

from tests.data.schemas.console import write
from tests.harness.broker import yeoul_binary
from tests.harness.checks import wait_until
from tests.harness.commands import yeoul
from tests.harness.console.logins import SETTINGS, set_password
from tests.harness.console.web import Answer, Browser, add_console, basic, wait_for_console
from tests.harness.ports import reserve_port
from tests.harness.registries import SECONDS_MAX, Registry, avro, framed, record, registry_broker
from tests.harness.security.acls import Client, acl, add_logins

ITEM = record("Item", id="long")
# The schema of each format, and `{"id": 7}` in that format.
FORMATS = {
    "AVRO": (ITEM, b"\x0e"),
    "PROTOBUF": ('syntax = "proto3"; message Item { int32 id = 1; }', b"\0\x08\x07"),
    "JSON": ({"type": "object"}, b'{"id": 7}'),
}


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


def spellings(broker, topic, kind):
    """Three messages with `{"id": 7}` as key and value: in an envelope, with the id in headers, and with a prefix."""
    schema, payload = FORMATS[kind]
    prefix, _ = (framed(register(broker, f"{topic}-{part}", schema, kind), b"") for part in ("key", "value"))
    envelope = json.dumps({"schema": None, "payload": {"id": 7}})
    in_headers = (payload, payload, ("__key_schema_id", prefix), ("__value_schema_id", prefix))
    return [(envelope, envelope), in_headers, (prefix + payload,) * 2]


@pytest.fixture(scope="module")
def shared_broker():
    """It has the topics `stock` and `items`."""
    with registry_broker(SETTINGS, lambda broker: add_console(add_logins(broker))) as broker:
        wait_for_console(broker)

        create(broker, "stock")
        write(broker, "stock", ("pen", "11"))
        secret = record("Secret", salary="long")
        write(broker, "stock", ("forged", avro(register(broker, "staff-value", secret), secret, {"salary": 7})))

        create(broker, "items")
        write(broker, "items", *spellings(broker, "items", "AVRO"))
        yield broker


@pytest.fixture
def broker(shared_broker):
    if not shared_broker.process:
        wait_for_console(shared_broker.start())
    return shared_broker


@pytest.fixture
def stopped_broker(shared_broker):
    """The test may change its settings and start it. Afterwards, it is stopped and has the old settings."""
    if shared_broker.process:
        shared_broker.stop()

    with patch.dict(shared_broker.extra):
        yield shared_broker

    if shared_broker.process:
        shared_broker.stop()


def test_each_outcome_has_its_status_and_a_value_is_never_truncated(broker):
    create(broker, "plain")
    write(broker, "plain", ("pen", "11", ("by", "mina")), (b"\xff", b"\xfe"), ("울" * 1365, "x" * 900_000))
    write(broker, "plain", ("ink", "1"), ("ink", None))
    write(broker, "events", ("pen", "1"))

    browser = Browser(broker, basic("admin"))
    absent = {"found": False, "pending": False, "conflicts": []}
    assert look_up(broker, "plain", "key=pen&wait_ms=5000") == {
        **absent,
        "found": True,
        **browser.api("/topics/plain/messages?key=pen")["messages"][0],
    }
    assert [look_up(broker, "plain", f"key={key}") for key in ("ink", "cap")] == [absent] * 2
    assert look_up(broker, "plain", "key_hex=fF")["value"]["base64"] == "/g=="
    assert len(look_up(broker, "plain", "key=" + quote("울" * 1365))["value"]["text"]) == 900_000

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
        look_up(broker, "plain", query, 400)
    look_up(broker, "plian", "key=pen", 404)
    look_up(broker, "plian", "key=pen", 403, "bob")
    assert "yeoul.get.enable" in look_up(broker, "events", "key=pen", 409)["message"], "the error names no setting"

    described = browser.api("/openapi.json")["paths"]["/api/v1/topics/{name}/value"]["get"]
    assert {it["name"] for it in described["parameters"]} == {"name", "key", "key_hex", "wait_ms", "at", "stale"}
    assert set(described["responses"]) == {"200", "400", "401", "403", "404", "409", "410", "429", "503", "default"}


def test_a_kept_connection_loses_a_revoked_permission_or_password_at_once(broker):
    mina = basic("mina")
    may_read = acl("mina", "READ", "TOPIC", "stock")

    with Client(broker.port) as admin, connect(broker) as connection:
        set_password(admin, "mina", "mina-secret")
        admin.set_acls(may_read)
        assert status_on(connection, mina) == 200

        kept = connection.sock
        statuses = [status_on(connection, it) for it in ({}, basic("mina", "wrong"), mina, basic("bob"), mina)]
        assert statuses == [401, 401, 200, 403, 200]

        admin.set_acls(acl("mina", "DESCRIBE", "TOPIC", "stock"))
        assert status_on(connection, mina) == 403

        set_password(admin, "mina", "second")
        admin.set_acls(may_read)
        assert [status_on(connection, it) for it in (mina, basic("mina", "second"))] == [401, 200]
        assert connection.sock is kept, "the connection has changed"


def test_a_hundred_connections_stay_open(broker):
    with contextlib.ExitStack() as stack:
        connections = [stack.enter_context(connect(broker)) for _ in range(100)]
        assert {status_on(it, basic("admin")) for it in connections * 2} == {200}


@pytest.mark.parametrize("kind", FORMATS)
def test_all_formats_work_as_keys_and_values_also_with_the_id_in_a_header(broker, kind):
    create(broker, kind)

    for offset, message in enumerate(spellings(broker, kind, kind)):
        write(broker, kind, message)
        found = look_up(broker, kind, "key=" + quote('{"id":7}'))
        assert found["offset"] == offset
        assert json.loads(found["key"]["text"]) == {"id": 7}
        assert json.loads(found["value"]["text"]) == {"id": 7}


def test_a_kept_decoder_tells_two_schemas_with_one_id_apart(broker):
    """Imported contexts can use the same id."""
    registry = Registry(broker.registry.url, "admin:admin-secret")
    for name in ("left", "right"):
        create(broker, name)
        subject = f":.{name}:{name}-value"
        registry.ok("PUT", f"/mode/{subject}", {"mode": "IMPORT"})
        assert registry.register(subject, record("Item", **{name: "long"}), id=50, version=1) == 50
        write(broker, name, ("pen", framed(50, b"\x0e")))
    children = set()
    for name in ("left", "right") * 3:
        assert json.loads(look_up(broker, name, "key=pen")["value"]["text"]) == {name: 7}
        children.add(subprocess.check_output(["pgrep", "--newest", "--parent", str(broker.pid())]))

    assert len(children) <= 2, f"the decoders are not kept: {children}"


def test_a_kept_decoder_shows_a_schema_only_while_the_viewer_may_describe_it(broker):
    def value(user):
        return look_up(broker, "stock", "key=forged", user=user)["value"]

    readers = [acl(user, "READ", "TOPIC", "stock") for user in ("alice", "bob")]
    with Client(broker.port) as admin:
        admin.set_acls(*readers, acl("alice", "DESCRIBE", "TOPIC", "staff"))
        assert [value(user).get("text") for user in ("alice", "bob")] == ['{"salary":7}', None]

        admin.set_acls(*readers)

    assert "Describe" in value("alice").get("decoding_error", ""), value("alice")


def test_a_broker_without_an_http_listener_decodes_keys(stopped_broker):
    broker = stopped_broker
    del broker.extra["yeoul.http.listener"]
    broker.start()

    done = yeoul("get", "items", '{"id":7}', "--bootstrap-server", broker.bootstrap, "--output", "json")
    assert json.loads(done.stdout)["offset"] == 2


def test_an_unreachable_registry_gives_503(stopped_broker):
    broker = stopped_broker
    broker.extra["yeoul.console.registry.url"] = f"http://127.0.0.1:{reserve_port()}"
    broker.start()
    with connect(broker) as connection:
        wait_until(lambda: status_on(connection, basic("admin")) == 200, SECONDS_MAX, "a plain value needs no registry")

    for topic, key in [("stock", "forged"), ("items", quote('{"id":7}'))]:
        reason = look_up(broker, topic, f"key={key}", 503)["message"]
        assert "is unavailable" in reason, reason

    command = [yeoul_binary(), "status", "--bootstrap-server", broker.bootstrap]
    wait_until(
        lambda: b"cannot update the index" in subprocess.run(command, capture_output=True, timeout=SECONDS_MAX).stdout,
        SECONDS_MAX,
        "yeoul status reports the stuck index",
    )
