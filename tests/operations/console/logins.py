"""Sessions, HTTP Basic, the limit for wrong passwords, and the permissions of the general pages."""

import hashlib
import urllib.parse
from concurrent.futures import ThreadPoolExecutor

from tests.harness.checks import check, wait_until
from tests.operations.console.members import commit
from tests.operations.console.pages import PAGES, page_with, produce
from tests.operations.console.web import SECONDS_MAX, Browser, basic, console_broker
from tests.operations.security.guarded import Client, acl

SETTINGS = {
    "listener.name.users.sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256",
    "listener.name.users.scram-sha-256.sasl.jaas.config": "org.apache.kafka.common.security.scram.ScramLoginModule required;",
}
VIEWS = ["/overview", "/problems", "/brokers", "/changes", "/search?q=or"]


def nothing_shows_without_a_login(broker):
    browser = Browser(broker)
    for path in [*PAGES, "/topics", "/topics/orders", "/nothing"]:
        check(browser.request("GET", path).expect(303).headers["Location"].startswith("/login"), path)
    for path in ["", *VIEWS, "/nothing"]:
        check(
            browser.request("GET", "/api/v1" + path).expect(401).headers["WWW-Authenticate"].startswith("Basic"), path
        )
    browser.post("/topics/new", {"name": "orders", "token": ""}).expect(303)
    Browser(broker, basic("admin", "wrong")).api("/brokers", status=401)
    check(
        Browser(broker, basic("admin")).api("/search?q=orders")["topics"]["total"] == 0,
        "a form without a login created a topic",
    )


def a_session_lasts_until_its_logout(broker):
    browser = Browser(broker, {"Host": "localhost", "X-Forwarded-Host": "kafka.example"})
    form = browser.get("/search?q=a%26b")
    browser.submit(form, "Sign in", 401, name="admin", password="wrong").says("Wrong name or password")
    page = browser.submit(form, "Sign in", name="admin", password="admin-secret").says("for “a&b”")
    check("Signed in as admin" in page.page.text and browser.api("/brokers"), page.page.text)
    thief = Browser(broker)
    thief.cookies = dict(browser.cookies)
    other_token = Browser(broker).sign_in("bob").get("/").page.one("input", name="token")["value"]
    browser.post("/logout", {"token": other_token}).expect(403)
    browser.submit(page, "Sign out").says("Sign in")
    check(not browser.cookies, browser.cookies)
    thief.api("/brokers", status=401)


def a_login_is_safe_from_other_sites(broker):
    login = {"name": "admin", "password": "admin-secret"}
    Browser(broker).post("/login", login, {"Origin": "https://evil.example"}).expect(403)
    for target in ["//evil.example", "/\\evil.example", "https://evil.example", "/\t/evil.example"]:
        answer = Browser(broker).post("/login", {**login, "next": target}, {"X-Forwarded-Proto": "https"}).expect(303)
        check(answer.headers["Location"] == "/", f"{target} leads to {answer.headers['Location']}")
    check(answer.headers["Set-Cookie"].endswith("; HttpOnly; SameSite=Lax; Secure"), answer.headers["Set-Cookie"])
    Browser(broker).post("/login", {**login, "password": "a" * 70_000}).expect(413)


def set_password(client, user, password):
    salted = hashlib.pbkdf2_hmac("sha256", password.encode(), b"salt", 4096)
    credential = {"name": user, "mechanism": 1, "iterations": 4096, "salt": b"salt", "salted_password": salted}
    client.succeed("AlterUserScramCredentials", 0, {"upsertions": [credential]})


def a_new_password_ends_the_session(broker):
    with Client(broker.port) as client:
        set_password(client, "mina", "첫: secret")
        browser, script = Browser(broker).sign_in("mina", "첫: secret"), Browser(broker, basic("mina", "첫: secret"))
        script.api("/brokers")
        set_password(client, "mina", "second")
    wait_until(lambda: browser.request("GET", "/").status == 303, SECONDS_MAX, "the session has ended")
    script.api("/brokers", status=401)


def wrong_passwords_block_only_their_address(broker):
    def guess(password, address="127.0.0.2"):
        return Browser(broker, basic("bob", password), address).request("GET", "/api/v1").status

    with ThreadPoolExecutor(2) as pool:
        check(list(pool.map(guess, "0123456789")) == [401] * 10, "the first ten guesses are checked")
    # On a slow machine, the limit can forget a guess meanwhile.
    wait_until(lambda: guess("again") == 429, SECONDS_MAX, "the guesses are rejected")
    check(guess("bob-secret", "127.0.0.3") == 200, "the user can sign in from another address")


def hidden_resources_appear_nowhere(broker):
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
        check(
            "hidden-" not in body
            and str(broker.data) not in body
            and urllib.parse.quote(str(broker.data), "") not in body,
            f"{path}: {body}",
        )
    overview = alice.api("/overview")
    counts, totals = overview["counts"], overview["totals"]
    check(
        [
            counts["topics"],
            counts["groups"],
            counts["critical_problems"],
            totals["health"]["partitions"],
            totals["connections"],
        ]
        == [1, 1, 0, 1, None],
        overview,
    )
    alice.get("/brokers").says(
        "--command-config client.properties --add --allow-principal User:alice --operation Describe --cluster"
    )
    Browser(broker).sign_in("bob").get("/").says("There is no topic that you may describe")


def run(suite):
    with console_broker(SETTINGS, has_logins=True) as broker:
        suite.step("without a login, the console shows and changes nothing", nothing_shows_without_a_login, broker)
        suite.step(
            "a login returns to the requested page, and a logout ends the session",
            a_session_lasts_until_its_logout,
            broker,
        )
        suite.step(
            "other sites can neither start a login nor receive its redirect", a_login_is_safe_from_other_sites, broker
        )
        suite.step("a new password ends sessions and scripts", a_new_password_ends_the_session, broker)
        suite.step(
            "ten wrong passwords block their address, but not the user",
            wrong_passwords_block_only_their_address,
            broker,
        )
        suite.step("topics and groups without Describe appear nowhere", hidden_resources_appear_nowhere, broker)
