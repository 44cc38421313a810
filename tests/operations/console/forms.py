"""Each form that changes something does what it showed, once."""

import json
import re
import urllib.parse
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, dataclass, field

import pytest

from tests.harness.broker import REPOSITORY
from tests.harness.checks import wait_until
from tests.harness.console.chromium import address_of, chromium, perform
from tests.harness.console.members import commit
from tests.harness.console.web import SECONDS_MAX, Browser, console_broker

SOURCES = REPOSITORY / "crates/broker/console/src"
SETTINGS = {"allow.everyone.if.no.acl.found": "true", "num.partitions": 1}
RULE = "principal=User:shop&operation=READ&resource_type=TOPIC&name=unused"


@dataclass
class Case:
    """`source` declares the route, `result` is a text of the next page, and `edit` is a field above the preview."""

    source: str
    page: str
    button: str
    result: str
    typed: dict = field(default_factory=dict)
    edit: str | None = None


# Each case builds on the earlier ones. The group `readers` appears after the topic `walk` has its message.
TOPIC_CASES = [
    Case("first_run", "/", "Produce message", "hello"),
    Case("topics/create", "/topics/new", "Create topic", "Produce message", {"name": "walk"}),
    Case("topics/produce/mod", "/topics/walk/produce", "Produce message", "partition 0, offset 0", {"value": "once"}),
]
LATER_CASES = [
    Case(
        "groups/mod",
        "/groups/readers/skip?topic=walk&partition=0&offset=0",
        "Skip 1 message with a copy",
        "has skipped",
    ),
    Case(
        "groups/mod",
        "/groups/readers/reset?to=offset&offset=0",
        "Reset offsets and repeat 1 message",
        "You can start the consumers",
        edit="offset",
    ),
    Case("groups/mod", "/groups/readers/reserve?owner=mina&client-id=app", "Reserve group", "The group is reserved"),
    Case("groups/mod", "/groups/readers/delete", "Delete group and 1 offset", "The group was deleted"),
    Case("topics/erase", "/topics/greetings/erase?partition=0&offset=0", "Erase 1 message", "State:", {"reason": "7"}),
    Case(
        "topics/delete_messages",
        "/topics/walk/delete-messages?before=now",
        "Delete 1 message",
        "Leader",
        edit="partition",
    ),
    Case(
        "topics/grow",
        "/topics/walk/add-partitions?partitions=4&keys=move",
        "Add 3 partitions",
        "Leader",
        edit="partitions",
    ),
    Case(
        "topics/setting",
        "/topics/walk/settings/retention.ms?value=8&unit=hours",
        "Delete messages after 8 h",
        "28800000",
        edit="value",
    ),
    Case(
        "access/user_change",
        "/users/new",
        "Create user",
        "Delete user",
        {"name": "shop", "password": "a", "repeated": "a"},
    ),
    Case(
        "access/user_change",
        "/users/shop/password",
        "Change password",
        "was changed",
        {"password": "b", "repeated": "b"},
    ),
    Case("access/user_change", "/users/shop/delete", "Delete user", "no users yet"),
    Case("access/acl_change", f"/acls/new?{RULE}", "Create ACL", "Topic unused", edit="name"),
    Case("access/acl_change", f"/acls/delete?{RULE}", "Delete ACL", "Create ACL"),
    Case(
        "access/quota_change",
        "/quotas/change?user=shop&producer_byte_rate=5&preview=true",
        "Set quotas",
        "producer_byte_rate",
        edit="producer_byte_rate",
    ),
    Case("access/quota_change", "/quotas/delete?user=shop", "Delete quotas", "no quotas yet"),
    Case("topics/delete", "/topics/walk/delete", "Delete topic", "Create topic", {"name": "walk"}),
]


@pytest.fixture(scope="module")
def broker():
    with console_broker(SETTINGS, has_logins=True) as broker:
        yield broker


def values(browser, topic):
    return [it["value"] and it["value"].get("text") for it in browser.api(f"/topics/{topic}/messages")["messages"]]


def walk(broker, confirm):
    browser = Browser(broker).sign_in("admin")
    for case in TOPIC_CASES:
        confirm(case)
    assert [values(browser, "greetings"), values(browser, "walk")] == [["hello"], ["once"]]

    commit(broker, "readers", {("walk", 0): 0})
    wait_until(lambda: browser.request("GET", LATER_CASES[0].page).status == 200, SECONDS_MAX, "the group appears")
    for case in LATER_CASES:
        confirm(case)
    assert values(browser, "walk.skipped") == ["once"]


def test_each_route_that_changes_something_has_a_case():
    routes = Counter()
    for source in SOURCES.rglob("*.rs"):
        declarations = re.findall(r"routes\s*\.form\([^;]*;", source.read_text())
        routes[str(source.relative_to(SOURCES).with_suffix(""))] = sum(".access" not in it for it in declarations)

    assert Counter(case.source for case in TOPIC_CASES + LATER_CASES) == routes


def test_a_repeated_form_gets_its_first_result(broker):
    browser = Browser(broker).sign_in("admin")

    def confirm(case):
        page = browser.get(case.page)

        def send(_):
            return browser.submit(page, case.button, **case.typed).says(case.result).path

        with ThreadPoolExecutor(2) as threads:
            first, second = threads.map(send, range(2))
        assert first == second == send(2) != case.page
        if first.startswith("/results/"):
            stranger.get(first, 404)

    stranger = Browser(broker).sign_in("bob")
    walk(broker, confirm)


@pytest.mark.nightly
def test_each_form_survives_an_edit_a_second_click_and_a_reload_in_a_slow_browser():
    with console_broker(SETTINGS, has_logins=True) as broker, chromium(address_of(broker)) as process:
        perform(process, "signInSlowly")
        walk(broker, lambda case: perform(process, f"confirmTwice {urllib.parse.quote(json.dumps(asdict(case)))}"))


def test_an_error_keeps_the_input(broker):
    browser = Browser(broker).sign_in("admin")
    browser.api("/topics", "POST", {"name": "kept"}, 201)

    # The token of another session stands for one from before a restart.
    old_form = Browser(broker).sign_in("admin").get("/topics/kept/produce")
    expired = browser.submit(old_form, "Produce message", 403, value="typed").says("has expired")
    browser.submit(expired, "Send again").says("offset 0")
    assert values(browser, "kept") == ["typed"]

    password = browser.post("/users/new", {"name": "eve", "password": "hush"}).expect(403)
    assert b"hush" not in password.body

    preview = browser.get("/topics/kept/erase?partition=0&offset=0")
    failed = browser.submit(preview, "Erase 1 message", 400, reason="x" * 2000)
    assert failed.page.one("input", name="reason")["value"] == "x" * 2000
    browser.submit(failed, "Erase 1 message", reason="short").says("short")

    wrong = browser.get("/topics/kept/settings/retention.ms?value=soon&unit=minutes", 400)
    assert wrong.page.one("main").one("form").fields() == {"value": "soon", "unit": "minutes"}


def correction(browser, topic, query):
    links = browser.get(f"/topics/{topic}?{query}").page.all("a")
    return browser.get(next(link["href"] for link in links if link.text == "Correct value"))


def create_with_lookups(browser, topic):
    browser.api("/topics", "POST", {"name": topic}, 201)
    for setting, value in {"cleanup.policy": "compact", "yeoul.get.enable": "true"}.items():
        browser.api(f"/topics/{topic}/settings/{setting}", "PUT", {"value": value})


def test_a_typed_value_never_becomes_a_tombstone(broker):
    browser = Browser(broker).sign_in("admin")
    create_with_lookups(browser, "shelf")
    browser.api("/topics/shelf/messages", "POST", {"key": "a", "value": "1"}, 201)

    deleted = browser.submit(correction(browser, "shelf", "key=a"), "Produce message", tombstone="yes")
    browser.submit(deleted, "Produce message", key="b", value="2")
    form = correction(browser, "shelf", "key=a")
    browser.submit(form, "Produce message", 400, value="3", tombstone="yes").says("Clear either")
    browser.submit(form, "Produce message", value="3")

    assert values(browser, "shelf") == ["3", "2", None, "1"]


def test_a_corrected_number_keeps_its_size(broker):
    browser = Browser(broker).sign_in("admin")
    create_with_lookups(browser, "counts")
    browser.api("/topics/counts/messages", "POST", {"key": "a", "value": {"base64": "AAAAAAAAAAc="}}, 201)

    form = correction(browser, "counts", "key=a&as=number")
    assert form.page.one("textarea", name="value").text == "7"
    failed = browser.submit(form, "Produce message", 400, value="many").says("Enter an integer")
    browser.submit(browser.submit(failed, "Produce message", value="42"), "Produce message", value="-1")

    stored = [browser.get(f"/topics/counts?partition=0&offset={offset}&raw=value").body for offset in (1, 2)]
    assert stored == [(42).to_bytes(8), b"\xff" * 8]

    browser.submit(correction(browser, "counts", "key=a&as=number"), "Produce message", tombstone="yes")
    browser.submit(correction(browser, "counts", "key=a&as=number"), "Produce message", value="5")
    assert browser.get("/topics/counts?partition=0&offset=4&raw=value").body == (5).to_bytes(8)
