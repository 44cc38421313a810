"""The console decodes messages, and shows subjects, versions and their differences."""

import contextlib
import datetime
import decimal
import json
import socket
import struct
import subprocess
import uuid
from urllib.parse import quote

import pytest
from confluent_kafka import Producer

from tests.harness.broker import yeoul_binary
from tests.harness.checks import wait_until
from tests.harness.console.chromium import RUN_SECONDS_MAX, node
from tests.harness.console.web import Browser, add_console, basic, console_broker, wait_for_console
from tests.harness.registries import SECONDS_MAX, Registry, avro, framed, record, registry_broker
from tests.harness.security.acls import Client, acl, add_logins

pytestmark = pytest.mark.usefixtures("duckdb_in_path")

ORDER = record(
    "Order",
    number="long",
    city="string",
    total={"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2},
    paid={"type": "long", "logicalType": "timestamp-millis"},
)
NEW_ORDER = {
    **ORDER,
    "fields": [*ORDER["fields"], {"name": "points", "type": ["null", "long"], "default": None, "doc": "<b>"}],
}
ODD_SUBJECT = "shop/돈 <i>" + "x" * 300 + ".proto"
COUNT = 600


def order(number):
    return {
        "number": number,
        "city": "울산",
        "total": decimal.Decimal("12.50"),
        "paid": datetime.datetime(2026, 1, 2, tzinfo=datetime.UTC),
    }


def write(broker, topic, *messages):
    """Writes pairs of key and value, or triples with headers, to partition 0."""
    producer = Producer({"bootstrap.servers": broker.bootstrap})
    producer.list_topics(topic, SECONDS_MAX)
    for key, value, *headers in messages:
        producer.produce(topic, value, key, 0, headers=headers)
    assert producer.flush(SECONDS_MAX) == 0


def fill(broker):
    """Registers the ids 1 to 6, and writes their messages."""
    register = broker.registry.register
    ids = [
        register("orders-value", ORDER),
        register("orders-value", NEW_ORDER),
        register("orders-key", '"string"'),
    ]
    assert ids == [1, 2, 3]

    register(ODD_SUBJECT, 'syntax = "proto3"; message Money { int64 won = 1; }', "PROTOBUF")
    register(
        "mixed-value",
        'syntax = "proto3"; import "money.proto"; message Payment { Money sum = 1; }',
        "PROTOBUF",
        references=[{"name": "money.proto", "subject": ODD_SUBJECT, "version": 1}],
    )
    register("mixed-Note", {"type": "object", "properties": {"text": {"type": "string"}}}, "JSON")
    write(
        broker,
        "orders",
        *((avro(3, "string", f"c-{n}"), avro(1 + n % 2, [ORDER, NEW_ORDER][n % 2], order(n))) for n in range(COUNT)),
    )
    header = ("__value_schema_id", b"\1" + uuid.UUID(broker.registry.get("/schemas/ids/1")["guid"]).bytes)
    write(
        broker,
        "mixed",
        (struct.pack(">q", 1 << 24), framed(5, b"\0\x0a\x02\x08\x07")),
        (None, framed(5, b"\0\x0a\x7f\x08")),
        (None, framed(99, b"abcd")),
        (None, framed(6, b'{"text":"hi"}')),
        (None, avro(1, ORDER, order(7))[5:], header),
        (None, b"plain"),
    )


def messages(browser, topic, query=""):
    return browser.api(f"/topics/{topic}/messages?start=oldest&{query}")["messages"]


def stored(browser, topic, offset, part="value"):
    return browser.get(f"/topics/{topic}?partition=0&offset={offset}&raw={part}").body


def alice_sees_only_orders(broker):
    """Schema 1 belongs to `orders`, and schema 5 to `mixed`."""
    with Client(broker.login_port, "admin") as admin:
        admin.set_acls(acl("alice", "READ", "TOPIC", "orders"))
    write(broker, "orders", (None, avro(1, ORDER, order(1))), (None, framed(5, b"\0\x0a\x02\x08\x07")))
    assert "won" in messages(Browser(broker, basic("admin")), "orders")[-1]["value"]["text"], (
        "the administrator sees bytes"
    )

    alice = Browser(broker, basic("alice"))
    own, forged = (it["value"] for it in messages(alice, "orders"))
    assert "울산" in own["text"], (own, forged)
    assert "text" not in forged, (own, forged)
    assert "Describe" in forged["decoding_error"], (own, forged)
    assert {row["subject"].split("-")[0] for row in alice.api("/schemas")["subjects"]} == {"orders"}

    for path in ["mixed-value", "absent-value", "ids/5", "ids/05"]:
        alice.api(f"/schemas/{path}", status=403)


def restart(broker, url):
    broker.stop()
    broker.spawn("--schema-registry", url)
    wait_until(broker.answers, SECONDS_MAX, "the broker answers")
    wait_until(
        lambda: Browser(broker).request("GET", "/topics/orders?partition=0&offset=0&raw=value").status == 200,
        SECONDS_MAX,
        "the topic is readable",
    )


@pytest.fixture(scope="module")
def broker(duckdb_in_path):
    with registry_broker({"num.partitions": 3}, add_console) as broker:
        wait_for_console(broker)
        fill(broker)
        yield broker


def test_lists_decode_keys_and_values_and_downloads_keep_the_bytes(broker):
    browser = Browser(broker)
    found = messages(browser, "orders", "limit=500")
    decoded = [(it["key"]["text"], json.loads(it["value"]["text"])["number"]) for it in found]
    assert decoded == [(f"c-{n}", n) for n in range(500)]

    page = (
        browser.get("/topics/orders?follow=yes")
        .says('"total": 12.50', '"paid": "2026-01-02T00:00:00Z"', f"key c-{COUNT - 1}")
        .page
    )
    browser.get(page.one("a", href="/schemas/ids/2")["href"]).says("orders-value, version 2", '"points"')
    browser.get("/topics/orders/erase?partition=0&offset=5").says('"number": 5')
    assert browser.get("/topics/orders?partition=0&offset=0&raw=value").body == avro(1, ORDER, order(0))
    assert "base64" in messages(browser, "orders", "as=hex")[0]["value"], "hex is decoded"


def test_all_formats_are_decoded_also_beside_broken_values(broker):
    found = messages(browser := Browser(broker), "mixed")
    protobuf, broken, unknown, note, with_header, plain = (it["value"] for it in found)
    shown = [protobuf["text"], note["text"], json.loads(with_header["text"])["number"], plain["text"]]
    assert shown == ['{"sum":{"won":7}}', '{"text":"hi"}', 7, "plain"]
    assert "does not match schema 5" in broken["decoding_error"], found
    assert "schema 99 is unknown" in unknown["decoding_error"], found
    assert "schema_id" not in found[0]["key"], "a number counts as a schema id"

    browser.get(f"/schemas/ids/{with_header['schema_id']}").says("orders-value, version 1")


@pytest.mark.parametrize(
    ("query", "offset"), [("q=" + quote('"number":417,'), 417), *((f"key=c-{n}", n) for n in (1, 2, 3))]
)
def test_a_search_finds_decoded_text_and_keys(broker, query, offset):
    assert [it["offset"] for it in messages(Browser(broker), "orders", query)] == [offset]


def test_sql_has_the_types_of_the_schema(broker):
    result = Browser(broker).api(
        "/sql?q=" + quote("select sum(total), max(paid), max(points), min(_key), count(distinct number) from orders")
    )
    assert [column["type"] for column in result["columns"]] == [
        "DECIMAL(38,2)",
        "TIMESTAMP WITH TIME ZONE",
        "BIGINT",
        "VARCHAR",
        "BIGINT",
    ]
    assert result["rows"] == [["7500.00", "2026-01-02 00:00:00+00", None, "c-0", str(COUNT)]]

    Browser(broker).get("/sql?q=from+mixed").says("are not decoded", "6 rows")


def test_pages_show_subjects_versions_and_differences(broker):
    browser = Browser(broker)
    subjects = browser.get("/topics/orders/schemas").page.one("table").rows()
    assert subjects == [["orders-key", "Avro", "1", "3"], ["orders-value", "Avro", "2", "2"]]
    filtered = browser.submit(browser.get("/schemas"), "Filter subjects", q="note").page.one("table").rows()
    assert filtered == [["mixed-Note", "JSON Schema", "1", "6"]]

    latest = browser.get("/schemas/orders-value").says(
        "Avro, 2 versions, compatibility BACKWARD, topic orders", "Changes from version 1 to 2"
    )
    (added,) = latest.page.all("ins")
    assert '"points"' in added.text, latest.text
    assert "<b>" in added.text, latest.text
    assert not latest.page.all("del"), latest.text
    assert '"points"' in browser.submit(latest, "Show version", version=1, compare=2).page.one("del").text, (
        "the reverse removes nothing"
    )
    changes = [lines["change"] for lines in browser.api("/schemas/orders-value")["difference"]]
    assert changes == ["same", "added", "same"]

    browser.get(browser.get("/schemas/mixed-value").page.one("li").one("a")["href"]).says("message Money")
    broker.registry.ok("DELETE", "/subjects/orders-value/versions/1")
    Browser(broker, {"Accept-Language": "ko"}).get("/schemas/orders-value?version=1").says("버전 1 (삭제됨)")
    for path in ["absent", "orders-value?version=9", "orders-value?compare=0", "ids/99", "ids/..%2Fconfig"]:
        browser.get(f"/schemas/{path}", 404)


def test_a_form_shows_a_value_with_a_schema_as_json_and_an_edit_keeps_its_other_fields(broker):
    browser = Browser(broker)
    schema_id = broker.registry.register("corrected-value", NEW_ORDER)
    original = order(1) | {"points": 5}
    write(broker, "corrected", (b"a", avro(schema_id, NEW_ORDER, original)))

    form = browser.get("/topics/corrected/produce?partition=0&offset=0")
    text = form.page.one("textarea", name="value").text
    browser.submit(form, "Produce message")
    browser.submit(form, "Produce message", value=text.replace("울산", "부산"))

    assert [stored(browser, "corrected", offset) for offset in (1, 2)] == [
        avro(schema_id, NEW_ORDER, original | {"city": city}) for city in ("울산", "부산")
    ]


def test_a_correction_warns_if_its_json_would_change_the_type_of_another_field(broker):
    browser = Browser(broker)
    schema_id = broker.registry.register("united-value", record("United", note="string", n=["int", "long"]))
    write(broker, "united", (b"a", framed(schema_id, b"\2a\2\x0a")))

    form = browser.get("/topics/united/produce?partition=0&offset=0")
    warned = browser.submit(form, "Produce message", 409, value='{"note": "b", "n": 5}').says("did not edit")
    browser.submit(warned, "Produce anyway").says("offset 1")


def test_a_new_message_gets_the_topics_schema_and_one_without_it_gets_a_mark(broker):
    browser, register = Browser(broker), broker.registry.register
    item = record("Item", n="long")
    key_id, value_id = register("stock-key", '"string"'), register("stock-value", item)
    header = ("__value_schema_id", framed(value_id, b""))
    write(broker, "stock", (b"a", b'{"n":1}'), (None, avro(value_id, item, {"n": 2})[5:], header))
    browser.get("/topics/stock").says("key lacks the schema", "lacks the schema")
    browser.submit(browser.get("/topics/stock/produce"), "Produce message", key="b", value='{"n": 3}', partition=0)
    browser.submit(browser.get("/topics/stock/produce?partition=0&offset=1"), "Produce message", value='{"n": 4}')
    browser.api("/topics/stock/messages", "POST", {"copy_of": {"partition": 0, "offset": 0}}, 201)

    assert "does not fit" in str(browser.api("/topics/stock/messages", "POST", {"value": '{"n": "x"}'}, 400)), (
        "the error has no reason"
    )

    browser.api("/topics/stock/messages", "POST", {"value": {"base64": "eA=="}}, 400)
    browser.api("/topics/stock/messages", "POST", {"value": "x", "value_schema": "none", "partition": 0}, 201)
    assert stored(browser, "stock", 2, "key") == avro(key_id, "string", "b")
    assert [stored(browser, "stock", offset) for offset in range(2, 6)] == [
        *(avro(value_id, item, {"n": n}) for n in (3, 4, 1)),
        b"x",
    ]

    found = messages(browser, "stock")
    assert [it["offset"] for it in found if it["value"].get("lacks_schema")] == [0, 5]
    assert found[3]["headers"] == []

    done = subprocess.run(
        [
            yeoul_binary(),
            "consume",
            "stock",
            "--bootstrap-server",
            broker.bootstrap,
            "--partition=0",
            "--offset=0",
            "--max-messages=6",
            "--output=json",
        ],
        capture_output=True,
        text=True,
        timeout=SECONDS_MAX,
    )
    assert [it["offset"] for it in map(json.loads, done.stdout.splitlines()) if it.get("valueLacksSchema")] == [0, 5]
    assert "value at offset 0 of stock-0: it has no schema id" in done.stderr, done.stderr


def test_another_topics_schema_gets_a_mark_or_a_refusal_and_a_key_keeps_its_producers_version(broker):
    """Schema 1 belongs to `orders`."""
    browser, register = Browser(broker), broker.registry.register
    old, _, _ = (
        register("bins-key", record("Bin", n="int")),
        register("bins-key", record("Bin", n="long")),
        register("bins-value", '"long"'),
    )
    write(broker, "bins", (framed(old, b"\x02"), avro(1, ORDER, order(1))))

    assert messages(browser, "bins")[0]["value"]["lacks_schema"], "the value has no mark"
    assert "another topic" in str(
        browser.api("/topics/bins/messages", "POST", {"value": "{}", "value_schema": "1"}, 400)
    ), "the error has no reason"

    browser.api("/topics/bins/messages", "POST", {"key": '{"n": 1}', "partition": 0}, 201)
    assert stored(browser, "bins", 1, "key") == framed(old, b"\x02")


def test_a_schema_with_a_rule_for_writes_encodes_no_message(broker):
    rule = {"name": "adults", "kind": "CONDITION", "mode": "WRITE", "type": "CEL", "expr": "message.age >= 18"}
    broker.registry.register("people-value", record("Person", age="int"), ruleSet={"domainRules": [rule]})
    write(broker, "people", (b"a", None))

    assert "adults" in str(Browser(broker).api("/topics/people/messages", "POST", {"value": '{"age": 3}'}, 400))


def test_record_types_and_earlier_messages_also_name_the_schema(broker):
    browser, message = Browser(broker), {"value": '{"n": 1}', "partition": 0}
    deposit, withdrawal = (
        broker.registry.register(f"bank-{name}", record(name, n="long")) for name in ("Deposit", "Withdrawal")
    )
    for topic, value in [("bank", None), ("east.bank", framed(deposit, b"\x04")), ("elsewhere", framed(99, b"abcd"))]:
        write(broker, topic, (b"k", value))

    for topic, reason in [("bank", "several schemas"), ("elsewhere", "schema 99 is unknown")]:
        assert reason in str(browser.api(f"/topics/{topic}/messages", "POST", message, 400)), (
            f"the error lacks `{reason}`"
        )

    browser.api("/topics/bank/messages", "POST", {**message, "value_schema": str(withdrawal)}, 201)
    browser.api("/topics/east.bank/messages", "POST", message, 201)
    values = [stored(browser, topic, 1) for topic in ("bank", "east.bank")]
    assert values == [framed(withdrawal, b"\x02"), framed(deposit, b"\x02")]

    write(broker, "bank", (None, b"plain"))
    assert browser.api("/topics/bank/messages?partition=0&offset=2")["messages"][0]["value"].get("lacks_schema") is True

    write(broker, "elsewhere", (framed(98, b"abcd"), framed(99, b"abcd")))
    assert "schema 98 is unknown" in str(browser.api("/topics/elsewhere/messages", "POST", {"key": "k"}, 400)), (
        "the tombstone has another error"
    )


def test_the_default_protection_of_the_schemas_covers_their_topic_but_not_its_old_messages():
    with registry_broker(prepare=add_console) as broker:
        broker.registry.register("orders-value", ORDER)
        browser = Browser(broker)
        assert "protected from deletion" in str(browser.api("/topics/_schemas", "DELETE", status=400))
        assert "only compacted" in str(browser.api("/topics/_schemas/delete-messages", status=400))


def test_a_viewer_sees_only_the_schemas_of_permitted_topics():
    with registry_broker(prepare=lambda broker: add_console(add_logins(broker))) as broker:
        registry = Registry(broker.registry.url, "admin:admin-secret")
        registry.register("orders-value", ORDER)
        for number in range(3):
            registry.register(f"filler-{number}", record(f"Filler{number}"))
        registry.register(
            "mixed-value", 'syntax = "proto3"; message P { M sum = 1; } message M { int64 won = 1; }', "PROTOBUF"
        )
        alice_sees_only_orders(broker)


def test_a_viewer_sees_only_the_schemas_of_permitted_topics_in_another_registry(registry):
    with console_broker({"yeoul.console.registry.url": registry.url}, has_logins=True) as broker:
        alice_sees_only_orders(broker)


def test_it_explains_a_missing_and_an_unreachable_registry_and_the_flag_helps(registry):
    with console_broker() as broker, contextlib.closing(socket.socket()) as closed:
        browser = Browser(broker)
        write(broker, "orders", (None, avro(1, ORDER, order(1))))
        for path in ["/topics/orders", "/topics/orders?q=city", "/topics/orders?partition=0&offset=0"]:
            browser.get(path).says("schema 1 is unknown", "--schema-registry URL")
        browser.get("/schemas").says("yeoul.registry.listener")
        restart(broker, registry.url)
        browser.get("/topics/orders").says('"city": "울산"')
        closed.bind(("127.0.0.1", 0))
        restart(broker, f"http://user:hush@127.0.0.1:{closed.getsockname()[1]}")

        for path, status in [("/topics/orders", 200), ("/schemas", 503), ("/sql?q=from+orders", 503)]:
            assert b"hush" not in browser.get(path, status).says("is unavailable").body + broker.log.read_bytes(), (
                "the password appears"
            )

        write(broker, "notes", (None, b"plain"))
        for topic, status in [("notes", 201), ("orders", 503)]:
            browser.api(f"/topics/{topic}/messages", "POST", {"key": "k", "value": "{}"}, status)


@pytest.mark.nightly
def test_the_pages_are_accessible_and_fit_the_window(broker):
    paths = [
        "/schemas/orders-value?compare=1",
        "/schemas/mixed-value",
        f"/schemas/{quote(ODD_SUBJECT, safe='')}",
        "/schemas/ids/1",
        "/topics/mixed",
    ]
    done = subprocess.run(node("check.mjs", broker, *paths), capture_output=True, text=True, timeout=RUN_SECONDS_MAX)
    assert done.returncode == 0, done.stdout + done.stderr
