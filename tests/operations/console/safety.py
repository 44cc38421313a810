"""Other web sites and hostile names cannot use the console, and a read-only console changes nothing."""

import json
import re
import urllib.parse
from pathlib import Path

import pytest
from kafka.record.default_records import DefaultRecordBatchBuilder

from tests.harness.console.members import commit, form_group
from tests.harness.console.web import Browser, console_broker
from tests.harness.peak_memory import peak_mib
from tests.harness.security.acls import Client
from tests.operations.console.pages import PAGES, page_with

POLICY = (
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; form-action 'self'; base-uri 'none'; "
    "frame-ancestors 'none'"
)
GROUPS = [
    'odd"><script>alert(1)</script>',
    "odd/../a?b#c%2F",
    "odd\u202eright\x00\n",
    "odd 주문",
    "odd" + "g" * 30_000,
    ".",
    "..",
    "new",
]
JSON = {"Content-Type": "application/json"}


@pytest.fixture(scope="module")
def broker():
    with console_broker() as broker:
        yield broker


def test_each_response_has_the_content_security_policy(broker):
    browser = Browser(broker)
    for path in [
        *PAGES,
        "/users",
        "/users/new",
        "/acls",
        "/quotas",
        "/nothing",
        "/login",
        "/api/v1",
        "/api/v1/nothing",
        "/changes?as=csv",
        "/icon.svg",
    ]:
        headers = browser.request("GET", path).headers
        found = [
            headers[name]
            for name in ("Content-Security-Policy", "X-Content-Type-Options", "Referrer-Policy", "Cache-Control")
        ]
        assert found == [POLICY, "nosniff", "same-origin", "no-cache" if path == "/icon.svg" else "no-store"], (
            f"{path}: {found}"
        )


def test_a_foreign_host_name_sees_nothing_and_a_tunnel_works(broker):
    for path in ["/", "/api/v1/overview", "/api/v1/openapi.json"]:
        answer = Browser(broker, {"Host": f"rebound.example:{broker.http_port}"}).get(path, 403)
        assert broker.bootstrap.encode() not in answer.body
        assert b'name="token"' not in answer.body
        for host in ["localhost:8095", "[::1]:1", "localhost"]:
            Browser(broker, {"Host": host}).get(path)


def topics_of(browser):
    return {found["name"] for found in browser.api("/search?q=made")["topics"]["best"]}


def test_forms_and_scripts_of_other_sites_change_nothing(broker):
    browser = Browser(broker)
    token = browser.get("/topics/new").page.one("input", name="token")["value"]
    form, body = {"name": "made-by-form", "token": token}, json.dumps({"name": "made-by-script"})
    foreign = [
        {"Origin": "https://evil.example"},
        {"Origin": "null"},
        {"Origin": "http://127.0.0.1:1"},
        {"Sec-Fetch-Site": "same-site"},
    ]

    for headers in foreign:
        browser.post("/topics/new", form, headers).expect(403).says("another web site")
        browser.request("POST", "/api/v1/topics", body, {**JSON, **headers}).expect(403)

    for fields in [{"name": "made-by-form"}, {**form, "token": ""}, {**form, "token": token[:-1]}]:
        browser.post("/topics/new", fields).expect(403).says("The form has expired")
    for media_type in ["text/plain", "application/x-www-form-urlencoded", "text/plain; application/json"]:
        browser.request("POST", "/api/v1/topics", body, {"Content-Type": media_type}).expect(415)
    preflight = browser.request(
        "OPTIONS", "/api/v1/topics", headers={**foreign[0], "Access-Control-Request-Method": "POST"}
    )
    assert not preflight.headers["Access-Control-Allow-Origin"], "a foreign request had an effect"
    assert not topics_of(browser), "a foreign request had an effect"

    for target, status in [("image", 403), ("iframe", 403), ("empty", 403), ("document", 200)]:
        Browser(broker, {"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Dest": target}).get("/topics", status)
    proxy = {
        "Host": "localhost",
        "X-Forwarded-Host": "kafka.example",
        "Origin": "https://kafka.example",
        "Sec-Fetch-Site": "same-origin",
    }
    browser.post("/topics/new", form, proxy).expect(303)
    browser.request("POST", "/api/v1/topics", body, JSON).expect(201)
    assert topics_of(browser) == {"made-by-form", "made-by-script"}, "the console's own requests work"


def test_each_group_id_stays_text_and_has_its_own_address(broker):
    browser = Browser(broker)
    with Client(broker.port) as client:
        client.create_topic("orders")
    for group in GROUPS:
        commit(broker, group, {("orders", 0): 0})
    page_with(browser, "/search?q=new", "without members")
    answer = browser.get("/search?q=odd").says('odd"><script>alert(1)</script>', r"odd\u{202e}right\u{0}\n", "ggg…")
    assert not answer.page.one("body").all("script"), "a name became markup"
    assert not re.search("[\u202e\x00]", answer.body.decode()), "a name became markup"

    for group in GROUPS:
        (found, *_) = browser.api("/search?q=" + urllib.parse.quote(group[:100]))["groups"]["best"]
        assert found["name"] == group, found["page"]
        assert urllib.parse.urljoin("http://a/", found["page"]) == "http://a" + found["page"], found["page"]
        assert not browser.get(found["page"]).page.one("body").all("script"), "a name became markup"
        assert group in browser.api(found["page"]).values(), f"{found['page']} shows another group"

    browser.get("/search?q=" + urllib.parse.quote('"><script>')).says('1 result for “"><script>”')
    for path in ["/groups/%FF", "/groups/," + "0" * 64, "//evil.example", "/topics/../../etc/passwd"]:
        browser.get(path, 404)


def test_a_misplaced_dry_run_changes_nothing(broker):
    browser = Browser(broker)
    browser.api("/topics", "POST", {"name": "kept"}, 201)
    browser.api("/topics/kept/messages", "POST", {"value": "a"}, 201)
    browser.api("/topics/kept/delete-messages?dry_run=true", "POST", {"offsets": {"0": 1}}, 400)
    for query, body in [("?dry_run", None), ("?topic_id=", None), ("", {"dry_run": True})]:
        browser.api("/topics/kept" + query, "DELETE", body, 400)

    assert len(browser.api("/topics/kept/messages")["messages"]) == 1, "the message is gone"


def test_many_headers_and_long_client_ids_need_little_memory(broker):
    browser, builder = Browser(broker), DefaultRecordBatchBuilder(2, 1, False, -1, -1, -1, 1 << 30)
    browser.api("/topics", "POST", {"name": "headers"}, 201)
    builder.append(0, None, None, b"v" * (2 << 20), [("", None)] * 600_000)

    with Client(broker.port) as client:
        data = [{"name": "headers", "partition_data": [{"index": 0, "records": bytes(builder.build())}]}]
        client.retry("Produce", 9, {"acks": -1, "timeout_ms": 30_000, "topic_data": data})

    Path(f"/proc/{broker.process.pid}/clear_refs").write_text("5")
    before = peak_mib(broker)
    assert browser.get("/api/v1/topics/headers/download?partition=0&offset=0").body == b"v" * (2 << 20), (
        "the download differs"
    )
    assert peak_mib(broker) - before < 40, f"the download needed {peak_mib(broker) - before} MiB"

    (member,) = form_group(broker, "long", [("한" * 10_000, {"headers": [0]})])
    page_with(browser, "/groups/long", "한한한")
    (row,) = browser.api("/groups/long")["partitions"]
    assert len(json.dumps(row)) < 4000, "each partition repeats the whole client id"
    assert row["member_id"].endswith(member.id[-36:]), "each partition repeats the whole client id"


def test_a_read_only_console_rejects_each_change():
    with console_broker({"yeoul.console.readonly": "true"}) as broker, Client(broker.port) as client:
        browser = Browser(broker)
        assert not browser.get("/").says("The broker is ready").page.all("form", method="post"), (
            "the first page has a form"
        )

        client.create_topic("orders")
        commit(broker, "orders", {("orders", 0): 0})
        operations = browser.api("")["operations"]
        changes = [(method, path) for path, methods in operations.items() for method in methods if method != "GET"]
        assert ("POST", "/api/v1/topics") in changes, changes

        for method, path in changes:
            answer = browser.request(method, re.sub("{.*?}", "orders", path), "{}", JSON).expect(403)
            assert "yeoul.console.readonly" in answer.json()["message"], answer.body

        preferences = browser.get("/preferences")
        fields = {
            "name": "orders",
            "topic": "orders",
            "value": "a",
            "token": preferences.page.one("input", name="token")["value"],
        }

        for path in [
            "/first-message",
            "/topics/new",
            "/topics/orders/produce",
            "/topics/orders/delete",
            "/topics/orders/erase",
            "/groups/orders/reset",
            "/groups/orders/skip",
            "/groups/orders/reserve",
        ]:
            browser.post(path, fields).expect(403).says("yeoul.console.readonly=true")

        browser.submit(preferences, "Save preferences", theme="dark")
