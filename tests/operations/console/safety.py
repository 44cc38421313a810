"""Other web sites and hostile names cannot use the console, and a read-only console changes nothing."""

import json
import re
import urllib.parse
from pathlib import Path

from kafka.record.default_records import DefaultRecordBatchBuilder

from tests.harness.checks import check
from tests.operations.console.members import commit, form_group
from tests.operations.console.pages import PAGES, page_with
from tests.operations.console.web import Browser, console_broker
from tests.operations.security.guarded import Client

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


def each_response_has_the_policy(broker):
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
        check(
            found == [POLICY, "nosniff", "same-origin", "no-cache" if path == "/icon.svg" else "no-store"],
            f"{path}: {found}",
        )


def a_foreign_host_name_sees_nothing(broker):
    for path in ["/", "/api/v1/overview", "/api/v1/openapi.json"]:
        answer = Browser(broker, {"Host": f"rebound.example:{broker.http_port}"}).get(path, 403)
        check(broker.bootstrap.encode() not in answer.body and b'name="token"' not in answer.body, answer.body)
        for host in ["localhost:8095", "[::1]:1", "localhost"]:
            Browser(broker, {"Host": host}).get(path)


def topics_of(browser):
    return {found["name"] for found in browser.api("/search?q=made")["topics"]["best"]}


def other_sites_change_nothing(broker):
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
    check(
        not preflight.headers["Access-Control-Allow-Origin"] and not topics_of(browser),
        "a foreign request had an effect",
    )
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
    check(topics_of(browser) == {"made-by-form", "made-by-script"}, "the console's own requests work")


def hostile_names_stay_text(broker):
    browser = Browser(broker)
    with Client(broker.port) as client:
        client.create_topic("orders")
    for group in GROUPS:
        commit(broker, group, {("orders", 0): 0})
    page_with(browser, "/search?q=new", "without members")
    answer = browser.get("/search?q=odd").says('odd"><script>alert(1)</script>', r"odd\u{202e}right\u{0}\n", "ggg…")
    check(
        not answer.page.one("body").all("script") and not re.search("[\u202e\x00]", answer.body.decode()),
        "a name became markup",
    )
    for group in GROUPS:
        (found, *_) = browser.api("/search?q=" + urllib.parse.quote(group[:100]))["groups"]["best"]
        check(
            found["name"] == group and urllib.parse.urljoin("http://a/", found["page"]) == "http://a" + found["page"],
            found["page"],
        )
        check(not browser.get(found["page"]).page.one("body").all("script"), "a name became markup")
        check(group in browser.api(found["page"]).values(), f"{found['page']} shows another group")
    browser.get("/search?q=" + urllib.parse.quote('"><script>')).says('1 result for “"><script>”')
    for path in ["/groups/%FF", "/groups/," + "0" * 64, "//evil.example", "/topics/../../etc/passwd"]:
        browser.get(path, 404)


def a_misplaced_dry_run_changes_nothing(broker):
    browser = Browser(broker)
    browser.api("/topics", "POST", {"name": "kept"}, 201)
    browser.api("/topics/kept/messages", "POST", {"value": "a"}, 201)
    browser.api("/topics/kept/delete-messages?dry_run=true", "POST", {"offsets": {"0": 1}}, 400)
    for query, body in [("?dry_run", None), ("?topic_id=", None), ("", {"dry_run": True})]:
        browser.api("/topics/kept" + query, "DELETE", body, 400)
    check(len(browser.api("/topics/kept/messages")["messages"]) == 1, "the message is gone")


def peak_mib(broker):
    return int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{broker.process.pid}/status").read_text())[1]) >> 10


def small_requests_need_little_memory(broker):
    browser, builder = Browser(broker), DefaultRecordBatchBuilder(2, 1, False, -1, -1, -1, 1 << 30)
    browser.api("/topics", "POST", {"name": "headers"}, 201)
    builder.append(0, None, None, b"v" * (2 << 20), [("", None)] * 600_000)
    with Client(broker.port) as client:
        data = [{"name": "headers", "partition_data": [{"index": 0, "records": bytes(builder.build())}]}]
        client.retry("Produce", 9, {"acks": -1, "timeout_ms": 30_000, "topic_data": data})
    Path(f"/proc/{broker.process.pid}/clear_refs").write_text("5")
    before = peak_mib(broker)
    check(
        browser.get("/api/v1/topics/headers/download?partition=0&offset=0").body == b"v" * (2 << 20),
        "the download differs",
    )
    check(peak_mib(broker) - before < 40, f"the download needed {peak_mib(broker) - before} MiB")
    (member,) = form_group(broker, "long", [("한" * 10_000, {"headers": [0]})])
    page_with(browser, "/groups/long", "한한한")
    (row,) = browser.api("/groups/long")["partitions"]
    check(
        len(json.dumps(row)) < 4000 and row["member_id"].endswith(member.id[-36:]),
        "each partition repeats the whole client id",
    )


def a_read_only_console_rejects_each_change():
    with console_broker({"yeoul.console.readonly": "true"}) as broker, Client(broker.port) as client:
        browser = Browser(broker)
        check(
            not browser.get("/").says("The broker is ready").page.all("form", method="post"),
            "the first page has a form",
        )
        client.create_topic("orders")
        commit(broker, "orders", {("orders", 0): 0})
        operations = browser.api("")["operations"]
        changes = [(method, path) for path, methods in operations.items() for method in methods if method != "GET"]
        check(("POST", "/api/v1/topics") in changes, changes)
        for method, path in changes:
            answer = browser.request(method, re.sub("{.*?}", "orders", path), "{}", JSON).expect(403)
            check("yeoul.console.readonly" in answer.json()["message"], answer.body)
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


def run(suite):
    with console_broker() as broker:
        suite.step("each response has the content security policy", each_response_has_the_policy, broker)
        suite.step("a foreign host name sees nothing, and a tunnel works", a_foreign_host_name_sees_nothing, broker)
        suite.step("forms and scripts of other sites change nothing", other_sites_change_nothing, broker)
        suite.step("each group id stays text, and has its own address", hostile_names_stay_text, broker)
        suite.step("a misplaced dry run changes nothing", a_misplaced_dry_run_changes_nothing, broker)
        suite.step("many headers and long client ids need little memory", small_requests_need_little_memory, broker)
    suite.step("a read-only console rejects each change", a_read_only_console_rejects_each_change)
