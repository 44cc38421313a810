"""Sessions, HTTP Basic, the limit for wrong passwords, and the permissions of the general pages."""

import urllib.parse
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.harness.checks import wait_until
from tests.harness.console.logins import SETTINGS, set_password
from tests.harness.console.members import commit
from tests.harness.console.web import SECONDS_MAX, Browser, basic, console_broker
from tests.harness.security.acls import Client, acl
from tests.operations.console.pages import PAGES, page_with, produce

VIEWS = ["/overview", "/problems", "/brokers", "/changes", "/search?q=or"]


@pytest.fixture(scope="module")
def broker():
    with console_broker(SETTINGS, has_logins=True) as broker:
        yield broker


def test_without_a_login_the_console_shows_and_changes_nothing(broker):
    browser = Browser(broker)
    for path in [*PAGES, "/topics", "/topics/orders", "/nothing"]:
        assert browser.request("GET", path).expect(303).headers["Location"].startswith("/login"), path

    for path in ["", *VIEWS, "/nothing"]:
        assert browser.request("GET", "/api/v1" + path).expect(401).headers["WWW-Authenticate"].startswith("Basic"), (
            path
        )

    browser.post("/topics/new", {"name": "unwanted", "token": ""}).expect(303)
    Browser(broker, basic("admin", "wrong")).api("/brokers", status=401)

    assert Browser(broker, basic("admin")).api("/search?q=unwanted")["topics"]["total"] == 0, (
        "a form without a login created a topic"
    )


def test_a_login_returns_to_the_requested_page_and_a_logout_ends_the_session(broker):
    browser = Browser(broker, {"Host": "localhost", "X-Forwarded-Host": "kafka.example"})
    form = browser.get("/search?q=a%26b")
    browser.submit(form, "Sign in", 401, name="admin", password="wrong").says("Wrong name or password")
    page = browser.submit(form, "Sign in", name="admin", password="admin-secret").says("for “a&b”")
    assert "Signed in as admin" in page.page.text
    assert browser.api("/brokers"), page.page.text

    thief = Browser(broker)
    thief.cookies = dict(browser.cookies)
    other_token = Browser(broker).sign_in("bob").get("/").page.one("input", name="token")["value"]
    browser.post("/logout", {"token": other_token}).expect(403)
    browser.submit(page, "Sign out").says("Sign in")
    assert not browser.cookies, browser.cookies
    thief.api("/brokers", status=401)


def test_other_sites_can_neither_start_a_login_nor_receive_its_redirect(broker):
    login = {"name": "admin", "password": "admin-secret"}
    Browser(broker).post("/login", login, {"Origin": "https://evil.example"}).expect(403)

    for target in ["//evil.example", "/\\evil.example", "https://evil.example", "/\t/evil.example"]:
        answer = Browser(broker).post("/login", {**login, "next": target}, {"X-Forwarded-Proto": "https"}).expect(303)
        assert answer.headers["Location"] == "/", f"{target} leads to {answer.headers['Location']}"

    assert answer.headers["Set-Cookie"].endswith("; HttpOnly; SameSite=Lax; Secure"), answer.headers["Set-Cookie"]
    Browser(broker).post("/login", {**login, "password": "a" * 70_000}).expect(413)


def test_a_new_password_ends_sessions_and_scripts(broker):
    with Client(broker.port) as client:
        set_password(client, "mina", "첫: secret")
        browser, script = Browser(broker).sign_in("mina", "첫: secret"), Browser(broker, basic("mina", "첫: secret"))
        script.api("/brokers")
        set_password(client, "mina", "second")

    wait_until(lambda: browser.request("GET", "/").status == 303, SECONDS_MAX, "the session has ended")
    script.api("/brokers", status=401)


def test_ten_wrong_passwords_block_their_address_but_not_the_user(broker):
    def guess(password, address="127.0.0.2"):
        return Browser(broker, basic("bob", password), address).request("GET", "/api/v1").status

    with ThreadPoolExecutor(2) as pool:
        assert list(pool.map(guess, "0123456789")) == [401] * 10, "the first ten guesses are checked"
    # On a slow machine, the limit can forget a guess meanwhile.
    wait_until(lambda: guess("again") == 429, SECONDS_MAX, "the guesses are rejected")

    assert guess("bob-secret", "127.0.0.3") == 200, "the user can sign in from another address"


def test_topics_and_groups_without_describe_appear_nowhere(broker):
    admin, alice = Browser(broker).sign_in("admin"), Browser(broker).sign_in("alice")
    with Client(broker.port) as client:
        for topic in ["orders", "hidden-orders"]:
            client.create_topic(topic)
            produce(client, topic, 5, admin.api("/overview")["sampled_ms"])
        client.succeed(
            "DeleteRecords",
            2,
            {
                "topics": [{"name": "hidden-orders", "partitions": [{"partition_index": 0, "offset": 3}]}],
                "timeout_ms": 30_000,
            },
        )
        commit(broker, "order-mails", {("orders", 0): 5, ("hidden-orders", 0): 0})
        commit(broker, "hidden-report", {("orders", 0): 0, ("hidden-orders", 0): 0})
        client.set_acls(acl("alice", "DESCRIBE", "TOPIC", "orders"), acl("alice", "DESCRIBE", "GROUP", "order-mails"))

    page_with(admin, "/", "2 critical problems").says("hidden-orders", "hidden-report", str(broker.data))
    for path in PAGES + ["/api/v1" + view for view in VIEWS] + ["/changes?as=csv"]:
        body = alice.get(path).body.decode()
        assert "hidden-" not in body, f"{path}: {body}"
        assert str(broker.data) not in body, f"{path}: {body}"
        assert urllib.parse.quote(str(broker.data), "") not in body, f"{path}: {body}"

    overview = alice.api("/overview")
    counts, totals = overview["counts"], overview["totals"]
    assert counts["topics"] == 1
    assert counts["groups"] == 1
    assert counts["critical_problems"] == 0
    assert totals["health"]["partitions"] == 1
    assert totals["connections"] is None

    alice.get("/brokers").says(
        "--command-config client.properties --add --allow-principal User:alice --operation Describe --cluster"
    )
    Browser(broker).sign_in("bob").get("/").says("There is no topic that you may describe")
