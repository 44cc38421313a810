"""The general pages: first run, overview, brokers, changes, search, preferences, and the description of the API."""

import csv
import io
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.harness.batch import batch, record
from tests.harness.broker import yeoul_binary
from tests.harness.checks import wait_until
from tests.harness.clusters import BROKER, CONTROLLER, Cluster
from tests.harness.console.members import commit
from tests.harness.console.web import SECONDS_MAX, Browser, add_console, console_broker, wait_for_console
from tests.harness.security.acls import Client
from tests.harness.workbooks import cells

PAGES = [
    "/",
    "/brokers",
    "/changes",
    "/erasures",
    "/problems",
    "/search?q=or",
    "/preferences",
    "/connect",
    "/schemas",
    "/sql",
    "/plan",
]
HANGUL = re.compile("[가-힣]")


def produce(client, topic, count, at_ms):
    records = b"".join(record(b"value", index) for index in range(count))
    partition = {"index": 0, "records": batch(records, count, times=(at_ms, at_ms))}
    client.retry(
        "Produce", 9, {"acks": -1, "timeout_ms": 30_000, "topic_data": [{"name": topic, "partition_data": [partition]}]}
    )


def set_topic(client, topic, name, value):
    resource = {
        "resource_type": 2,
        "resource_name": topic,
        "configs": [{"name": name, "config_operation": 0, "value": value}],
    }
    client.succeed("IncrementalAlterConfigs", 1, {"resources": [resource]})


def page_with(browser, path, text):
    """Waits until a page shows a text, because a sample can be older than a request of a Kafka client."""
    return wait_until(
        lambda: text in (answer := browser.get(path)).text and answer, SECONDS_MAX, f"{path} shows {text}", 0.1
    )


def starting_page(node):
    try:
        return Browser(node).get("/", 503).text
    except ConnectionRefusedError:
        return ""


@pytest.fixture(scope="module")
def broker():
    """A broker whose group order-mails has not read 8 old messages of orders."""
    with console_broker({"yeoul.retention.arrival.enable": "false"}) as broker:
        now_ms = Browser(broker).api("/overview")["sampled_ms"]
        with Client(broker.port) as client:
            client.create_topic("orders")
            set_topic(client, "orders", "retention.ms", "86400000")
            produce(client, "orders", 10, now_ms - 20 * 3_600_000)
        commit(broker, "order-mails", {("orders", 0): 2})
        page_with(Browser(broker), "/groups", "order-mails")
        yield broker


@pytest.fixture
def empty_broker():
    with console_broker() as broker:
        yield broker


def test_a_new_user_produces_the_first_message_from_the_first_page(empty_broker):
    browser = Browser(empty_broker)
    welcome = browser.get("/").says(
        "The broker is ready",
        f"connect to {empty_broker.bootstrap}",
        f'"bootstrap.servers": "{empty_broker.bootstrap}"',
    )
    assert "127.0.0.1:9092" not in welcome.text, "a program has the default address"

    browser.submit(welcome, "Produce message", 400, topic="no good").says(
        "was not created", "Produce your first message"
    )
    browser.submit(welcome, "Produce message", value="안녕 <b>").says("greetings", "안녕 <b>")
    overview = browser.get("/").says("No problems", "Connect a program", "Topic greetings created")
    assert b"No active controller" not in overview.body, "the markup of a healthy broker has a false alarm"
    assert overview.page.one("table", id="topics").rows()[0][:2] == ["greetings", "1"], overview.text


def test_the_commands_and_the_python_programs_of_the_first_page_work(empty_broker):
    blocks = Browser(empty_broker).get("/connect").page.all("details")
    shell, python = ([code.characters() for code in block.all("code")] for block in blocks[:2])
    environment = {**os.environ, "PATH": f"{Path(yeoul_binary()).parent}:{os.environ['PATH']}"}
    for producer in (["sh", "-c", shell[0]], [sys.executable, "-c", python[1]]):
        subprocess.run(producer, env=environment, check=True, stderr=subprocess.DEVNULL, timeout=SECONDS_MAX)

    for consumer in (["sh", "-c", "exec " + shell[1]], [sys.executable, "-u", "-c", python[2]]):
        with subprocess.Popen(
            ["timeout", str(SECONDS_MAX), *consumer],
            env=environment,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            text=True,
        ) as process:
            lines = [process.stdout.readline(), process.stdout.readline()]
            process.terminate()
        assert lines == ["hello\n"] * 2, f"{consumer} printed {lines}"


def test_the_overview_states_a_problem_and_links_to_its_page(broker):
    browser = Browser(broker)
    behind = page_with(browser, "/", "order-mails will lose unread messages in 3 h")
    behind.says("It is 20 h", "deletes messages after 1 day")
    assert behind.page.one("table", id="behind").one("tbody").text.startswith("order-mails 20 h"), behind.text

    with Client(broker.port) as client:
        client.succeed(
            "DeleteRecords",
            2,
            {"topics": [{"name": "orders", "partitions": [{"partition_index": 0, "offset": 7}]}], "timeout_ms": 30_000},
        )

    page = page_with(browser, "/", "order-mails lost 5 unread messages").says("raise the retention").page
    assert page.one("h1").text == "1 critical problem"
    assert "Groups 1 critical" in page.one("nav").text

    (problem,) = browser.api("/problems")["problems"]
    assert problem["page"] == page.one(id="problems").one("a")["href"] == "/groups/order-mails", problem
    assert problem["facts"]["messages"] == 5


def test_brokers_shows_the_broker_and_its_disk_and_says_what_is_unknown(broker):
    browser = Browser(broker)
    page = browser.get("/brokers").says("1 broker, running", "each message has one copy").page
    assert page.one("table", id="brokers").rows()[0][:2] == [f"1 {broker.bootstrap}", "running"], page.text

    (disk,) = page.one("table", id="disk-table").rows()
    assert disk[0] == f"1 {broker.data}", disk
    assert disk[3:] == ["unknown", "unknown"]

    view = browser.api("/brokers")
    assert view["controllers"] == [{"id": 1, "is_leader": True, "is_up_to_date": True}]
    assert view["brokers"][0]["disks"][0]["free_bytes"] > 0, view


def test_changes_can_be_filtered_paged_and_downloaded(broker):
    browser, change = Browser(broker), "retention.ms of topic orders changed from the default to 1 day"
    page = page_with(browser, "/changes", change)
    filtered = browser.submit(page, "Filter changes", q="RETENTION").page.one("table").rows()
    assert [row[1:] for row in filtered] == [[change, "–"]]

    browser.submit(page, "Filter changes", q="nothing").says("No change contains “nothing”")
    rows = list(csv.DictReader(io.StringIO(browser.get("/changes?q=retention&as=csv").body.decode("utf-8-sig"))))
    assert [(row["change"], row["topic"]) for row in rows] == [(change, "orders")], rows
    assert cells(browser.get("/changes?q=retention&as=xlsx").body)["B2"] == change

    everything, second = browser.api("/changes"), browser.api("/changes?from=2&limit=1")
    assert second["changes"] == everything["changes"][1:2], second
    assert second["paging"]["total"] == len(everything["changes"])


def test_the_search_finds_topics_groups_brokers_and_settings(broker):
    browser = Browser(broker)
    found = browser.get("/search?q=ORDER").page.one("main")
    assert [link["href"] for link in found.all("a")] == ["/topics/orders", "/groups/order-mails"]
    assert found.one("mark").text == "order"

    browser.get(f"/search?q={broker.port}").says(f"Broker 1 {broker.bootstrap}")
    for path in ("/search?q=cleanup.policy", "/topics/orders/settings/cleanup.policy"):
        described = browser.get(path).page.one("main")
        assert "`" not in described.text
        assert "compact" in [code.text for code in described.all("code")], described.text

    browser.get("/search?q=ordres").says("0 results")
    assert browser.api("/search?q=retention.ms")["settings"]["best"][0]["name"] == "retention.ms", (
        "the exact name is first"
    )


def test_language_colours_and_time_zone_apply_to_each_page(broker):
    browser = Browser(broker, {"Accept-Language": "de, ko-KR;q=0.8, en;q=0.5"})
    browser.cookies["offset"] = "540"

    for path in PAGES:
        page = browser.get(path).page
        assert page.one("html")["lang"] == "ko", f"{path}: {page.text}"
        assert HANGUL.search(page.one("h1").text), f"{path}: {page.text}"
        assert "시간대 UTC+9" in page.text, f"{path}: {page.text}"

    time = browser.get("/changes").page.one("table").one("time")
    assert int(time.text[-5:-3]) == (int(time["datetime"][11:13]) + 9) % 24, (
        f"{time.text} is not {time['datetime']} in Seoul"
    )

    browser.submit(browser.get("/preferences"), "환경 설정 저장", language="en", theme="dark", zone="utc")
    page = browser.get("/").page
    assert page.one("html")["lang"] == "en"
    assert page.one("html")["data-theme"] == "dark"
    assert page.one("footer").all("p")[1].text == "Times in UTC"


def test_an_error_is_a_page_or_json_with_its_status(broker):
    browser = Browser(broker)
    browser.get("/nothing", 404).says("There is no page at this address")

    assert browser.api("/nothing", status=404)["error"] == "NOT_FOUND", "the name of the error"
    assert "invalid digit" in browser.api("/changes?from=x", status=400)["message"], "the reason"
    assert browser.request("DELETE", "/api/v1/brokers").expect(405).headers["Allow"] == "GET", "the permitted methods"
    assert browser.request("HEAD", "/brokers/").expect(200).body == b"", "HEAD has no body"


def test_colors_change_no_character_of_json_and_a_value_cannot_add_markup(broker):
    browser, value = Browser(broker), r'{"a":12345678901234567890.10,"a":"</span><script>&lt;\"\u0007","b":null}'
    browser.api("/topics", "POST", {"name": "colors", "partitions": 1}, 201)
    browser.api("/topics/colors/messages", "POST", {"value": value}, 201)

    for query in ("?q=10,%22a", ""):
        table = browser.get("/topics/colors" + query).page.one("table")
        line = table.one("summary")
        assert line.text == value == table.one("pre").text.replace(" ", ""), table.text
        assert not table.all("script"), table.text
        assert [mark.text for mark in line.all("mark")] == (['10,"a'] if query else []), "the match has no mark"

    classes = [span["class"] for span in line.all("span")]
    assert classes == ["json-key", "json-number", "json-key", "json-string", "json-key", "json-word"], classes


def test_the_throttles_of_a_rebalance_do_not_fill_the_lists_of_changes(broker):
    browser, name = Browser(broker), "follower.replication.throttled.replicas"
    with Client(broker.port) as client:
        client.create_topic("moving")
        set_topic(client, "moving", name, "*")

    changes = page_with(browser, "/changes", "Show 1 change of a replication throttle")
    assert name not in changes.text + page_with(browser, "/", "Topic moving created").text, "a list shows the throttle"

    browser.get(changes.page.one(id="period").one("a")["href"]).says(name)
    assert name.encode() in browser.get("/changes?as=csv").body, "the download lacks the throttle"


def test_openapi_describes_the_operations_that_exist(broker):
    browser = Browser(broker)
    paths, index = browser.api("/openapi.json")["paths"], browser.api("")["operations"]
    described = {path: set(methods) for path, methods in paths.items()}
    assert described == {path: {method.lower() for method in methods} for path, methods in index.items()}

    needs_nothing = [
        path
        for path, methods in paths.items()
        if "get" in methods and not any(p["required"] for p in methods["get"]["parameters"])
    ]
    assert "/api/v1/overview" in needs_nothing, needs_nothing
    for path in needs_nothing:
        browser.get(path).json()


def test_browsers_cache_the_assets_until_they_change(broker):
    browser = Browser(broker)
    head = browser.get("/").page.one("head")

    for url in [link["href"] for link in head.all("link")] + [head.one("script")["src"]]:
        asset = browser.get(url)
        assert "immutable" in asset.headers["Cache-Control"], url
        assert browser.get(url + "0").headers["Cache-Control"] == "no-cache", url
        browser.request("GET", url, headers={"If-None-Match": asset.headers["ETag"]}).expect(304)


def test_a_cluster_shows_its_start_its_controllers_and_a_broker_that_is_down(tmp_path):
    cluster = Cluster(tmp_path, kinds=["yeoul"] * 3)
    first, *others = map(add_console, cluster.nodes)
    first.format()
    first.spawn()

    try:
        wait_until(
            lambda: "This page updates itself" in starting_page(first),
            SECONDS_MAX,
            "the page says that the broker starts",
        )
        cluster.start()
        cluster.create_topic("orders", [[1, 2, 3], [2, 3, 1], [3, 1, 2]])
        leader = cluster.active_controller()
        browser, lost = Browser(leader), next(node for node in others if node is not leader)
        wait_for_console(leader)
        page_with(browser, "/brokers", "3 of 3 controllers are up to date").says("3 brokers, all running")
        lost.kill()
        page_with(browser, "/", f"Broker {lost.id} is down").says(
            "1 warning", "2 of 3 replicas in sync", "Producers and consumers work", f"Start broker {lost.id}"
        )
        page_with(browser, "/", "Available partitions All 3 of 3 partitions with a missing replica")
        browser.get("/topics/orders/partitions").says("3 of 3 partitions with a missing replica")
        rows = browser.get("/brokers").says("3 brokers, 2 running").page.one("table", id="brokers").rows()
        assert rows[lost.id - 1][1:4] == ["down", "unknown", "unknown"], rows
    finally:
        cluster.kill()


@pytest.mark.nightly
def test_the_overview_names_a_silent_broker_and_a_missing_controller(tmp_path):
    cluster = Cluster(tmp_path, [CONTROLLER, BROKER, BROKER], ["yeoul"] * 3, {"broker.session.timeout.ms": 600_000})
    controller, broker, other = map(add_console, cluster.nodes)

    with cluster:
        cluster.create_topic("orders", [[2], [3], [3]])
        Browser(controller).get("/", 403).says("only a controller")
        browser = Browser(broker)
        page_with(browser, "/", "One lost disk can lose messages").says("1 warning")
        other.pause()
        page_with(browser, "/", "Broker 3 does not answer. Figures of 2 partitions").says(
            "1 critical problem", "Broker 3 accepts no connection"
        )
        assert browser.api("/brokers")["silent_brokers"][0]["broker"] == 3, "the API names the broker"

        other.resume()
        page_with(browser, "/", "One lost disk can lose messages").says("1 warning")
        controller.kill()
        page_with(browser, "/", "No active controller answers").says(
            "1 critical problem", "Running producers and consumers work"
        )
        # No controller can fence this broker, as when two of three combined nodes die.
        other.kill()
        page_with(browser, "/", "Broker 3 does not answer").says(
            "No active controller answers, and 2 partitions do not work"
        )
