"""What the user has typed survives an error, and a read-only console asks for nothing."""

from tests.harness.checks import wait_until
from tests.harness.console.members import commit
from tests.harness.console.web import SECONDS_MAX, Browser, console_broker, wait_for_console
from tests.harness.security.acls import Client

TEXT = "첫 줄\n<b>second</b>"


def typed(answer):
    return {area["name"]: "".join(area.children).removeprefix("\n") for area in answer.page.all("textarea")}


def test_a_form_keeps_its_text_across_a_restart_a_new_login_and_the_deletion_of_its_topic():
    with console_broker({"num.partitions": 1}, has_logins=True) as broker:
        browser = Browser(broker).sign_in("admin")
        browser.api("/topics", "POST", {"name": "kept"}, 201)
        form = browser.get("/topics/kept/produce")
        broker.kill()
        wait_for_console(broker.start())

        ended = browser.submit(form, "Produce message", 403, key="k", value=TEXT).says("Your session has ended")
        assert typed(ended) == {"key": "k", "value": TEXT}
        expired = browser.sign_in("admin").submit(ended, "Send again", 403).says("has expired")
        assert typed(expired) == typed(ended)
        done = browser.submit(expired, "Send again").says("offset 0")
        assert browser.api("/topics/kept/messages")["messages"][0]["value"]["text"] == TEXT

        browser.api("/topics/kept", "DELETE")
        gone = browser.submit(done, "Produce message", 404, value="again").says("There is no topic named")
        assert typed(gone) == {"key": "k", "value": "again"}

        users = browser.get("/users/new")
        assert b"hush" not in Browser(broker).submit(users, "Create user", name="eve", password="hush").body


def test_plan_reads_commas_and_explains_another_text_in_the_language_of_the_page():
    with console_broker() as broker:
        Browser(broker).get("/plan?events-per-day=1,000,000&retention=1,440").says("1,000,000 events", "1440h")

        wrong = Browser(broker, {"Accept-Language": "ko"}).get("/plan?write=1,5&zones=2", 400).says("숫자를 입력하세요")
        assert wrong.page.one("input", name="write", **{"aria-invalid": "true"})["value"] == "1,5"
        assert wrong.page.one("input", name="zones")["value"] == "2"


def test_no_page_of_a_read_only_console_has_a_form_that_changes_something():
    with console_broker({"yeoul.console.readonly": "true"}) as broker, Client(broker.port) as client:
        browser = Browser(broker)
        client.create_topic("orders")
        commit(broker, "readers", {("orders", 0): 0})
        wait_until(lambda: browser.request("GET", "/groups/readers").status == 200, SECONDS_MAX, "the group appears")

        of_topic = ["produce", "delete", "add-partitions?partitions=4&keys=move", "delete-messages?before=now"]
        paths = [
            *(f"/topics/orders/{page}" for page in [*of_topic, "settings/retention.ms?value=8&unit=hours"]),
            *(f"/groups/readers/{page}" for page in ("reset?to=newest", "delete", "reserve?owner=mina&client-id=app")),
            *("/", "/topics/new", "/users/new", "/quotas/change?user=shop&producer_byte_rate=5&preview=true"),
        ]
        for path in paths:
            page = browser.request("GET", path)
            assert page.status in (200, 403), path
            assert not page.page.one("main").all("form", method="post"), path
        browser.get("/topics/orders?q=x").says("Read-only console", "No message of orders")
