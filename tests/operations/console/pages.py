"""The general pages: first run, overview, brokers, changes, search, preferences, and the description of the API."""

import csv
import io
import os
import re
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.harness.batch import batch, record
from tests.harness.broker import yeoul_binary
from tests.harness.checks import check, wait_until
from tests.harness.clusters import BROKER, CONTROLLER, Cluster
from tests.operations.console.members import commit
from tests.operations.console.web import SECONDS_MAX, Browser, add_console, console_broker, wait_for_console
from tests.operations.security.guarded import Client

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


def first_run(broker):
    browser = Browser(broker)
    welcome = browser.get("/").says(
        "The broker is ready", f"connect to {broker.bootstrap}", f'"bootstrap.servers": "{broker.bootstrap}"'
    )
    check("127.0.0.1:9092" not in welcome.text, "a program has the default address")
    browser.submit(welcome, "Produce message", 400, topic="no good").says(
        "was not created", "Produce your first message"
    )
    browser.submit(welcome, "Produce message", value="안녕 <b>").says("greetings", "안녕 <b>")
    overview = browser.get("/").says("No problems", "Connect a program", "Topic greetings created")
    check(b"No active controller" not in overview.body, "the markup of a healthy broker has a false alarm")
    check(overview.page.one("table", id="topics").rows()[0][:2] == ["greetings", "1"], overview.text)


def copied_programs_work():
    with console_broker() as broker:
        blocks = Browser(broker).get("/connect").page.all("details")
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
            check(lines == ["hello\n"] * 2, f"{consumer} printed {lines}")


def problems_lead_to_their_pages(broker):
    browser = Browser(broker)
    now_ms = browser.api("/overview")["sampled_ms"]
    with Client(broker.port) as client:
        client.create_topic("orders")
        set_topic(client, "orders", "retention.ms", "86400000")
        produce(client, "orders", 10, now_ms - 20 * 3_600_000)
        commit(broker, "order-mails", {("orders", 0): 2})
        behind = page_with(browser, "/", "order-mails will lose unread messages in 3 h").says(
            "It is 20 h", "deletes messages after 1 day"
        )
        check(behind.page.one("table", id="behind").one("tbody").text.startswith("order-mails 20 h"), behind.text)
        client.succeed(
            "DeleteRecords",
            2,
            {"topics": [{"name": "orders", "partitions": [{"partition_index": 0, "offset": 7}]}], "timeout_ms": 30_000},
        )
    page = page_with(browser, "/", "order-mails lost 5 unread messages").says("raise the retention").page
    check(page.one("h1").text == "1 critical problem" and "Groups 1 critical" in page.one("nav").text, page.text)
    (problem,) = browser.api("/problems")["problems"]
    check(
        problem["page"] == page.one(id="problems").one("a")["href"] == "/groups/order-mails"
        and problem["facts"]["messages"] == 5,
        problem,
    )


def a_broker_and_its_disk(broker):
    browser = Browser(broker)
    page = browser.get("/brokers").says("1 broker, running", "each message has one copy").page
    check(page.one("table", id="brokers").rows()[0][:2] == [f"1 {broker.bootstrap}", "running"], page.text)
    (disk,) = page.one("table", id="disk-table").rows()
    check(disk[0] == f"1 {broker.data}" and disk[3:] == ["unknown", "unknown"], disk)
    view = browser.api("/brokers")
    check(
        view["controllers"] == [{"id": 1, "is_leader": True, "is_up_to_date": True}]
        and view["brokers"][0]["disks"][0]["free_bytes"] > 0,
        view,
    )


def changes_are_filtered_and_downloaded(broker):
    browser, change = Browser(broker), "retention.ms of topic orders changed from the default to 1 day"
    page = page_with(browser, "/changes", change)
    check(
        [row[1:] for row in browser.submit(page, "Filter changes", q="RETENTION").page.one("table").rows()]
        == [[change, "–"]],
        "the filter",
    )
    browser.submit(page, "Filter changes", q="nothing").says("No change contains “nothing”")
    rows = list(csv.DictReader(io.StringIO(browser.get("/changes?q=retention&as=csv").body.decode())))
    check([(row["change"], row["topic"]) for row in rows] == [(change, "orders")], rows)
    everything, second = browser.api("/changes"), browser.api("/changes?from=2&limit=1")
    check(
        second["changes"] == everything["changes"][1:2] and second["paging"]["total"] == len(everything["changes"]),
        second,
    )


def search_finds_each_kind(broker):
    browser = Browser(broker)
    found = browser.get("/search?q=ORDER").page.one("main")
    check(
        [link["href"] for link in found.all("a")] == ["/topics/orders", "/groups/order-mails"]
        and found.one("mark").text == "order",
        found.text,
    )
    browser.get(f"/search?q={broker.port}").says(f"Broker 1 {broker.bootstrap}")
    for path in ("/search?q=cleanup.policy", "/topics/orders/settings/cleanup.policy"):
        described = browser.get(path).page.one("main")
        check("`" not in described.text and "compact" in [code.text for code in described.all("code")], described.text)
    browser.get("/search?q=ordres").says("0 results")
    check(
        browser.api("/search?q=retention.ms")["settings"]["best"][0]["name"] == "retention.ms",
        "the exact name is first",
    )


def preferences_apply_to_each_page(broker):
    browser = Browser(broker, {"Accept-Language": "de, ko-KR;q=0.8, en;q=0.5"})
    browser.cookies["offset"] = "540"
    for path in PAGES:
        page = browser.get(path).page
        check(
            page.one("html")["lang"] == "ko" and HANGUL.search(page.one("h1").text) and "시간대 UTC+9" in page.text,
            f"{path}: {page.text}",
        )
    time = browser.get("/changes").page.one("table").one("time")
    check(
        int(time.text[-5:-3]) == (int(time["datetime"][11:13]) + 9) % 24,
        f"{time.text} is not {time['datetime']} in Seoul",
    )
    browser.submit(browser.get("/preferences"), "환경 설정 저장", language="en", theme="dark", zone="utc")
    page = browser.get("/").page
    check(
        (page.one("html")["lang"], page.one("html")["data-theme"], page.one("footer").all("p")[1].text)
        == ("en", "dark", "Times in UTC"),
        page.text,
    )


def errors_have_the_form_of_their_request(broker):
    browser = Browser(broker)
    browser.get("/nothing", 404).says("There is no page at this address")
    check(browser.api("/nothing", status=404)["error"] == "NOT_FOUND", "the name of the error")
    check("invalid digit" in browser.api("/changes?from=x", status=400)["message"], "the reason")
    check(browser.request("DELETE", "/api/v1/brokers").expect(405).headers["Allow"] == "GET", "the permitted methods")
    check(browser.request("HEAD", "/brokers/").expect(200).body == b"", "HEAD has no body")


def colors_change_no_value(broker):
    browser, value = Browser(broker), r'{"a":12345678901234567890.10,"a":"</span><script>&lt;\"\uc6b8","b":null}'
    browser.api("/topics", "POST", {"name": "colors", "partitions": 1}, 201)
    browser.api("/topics/colors/messages", "POST", {"value": value}, 201)
    for query in ("?q=10,%22a", ""):
        table = browser.get("/topics/colors" + query).page.one("table")
        line = table.one("summary")
        check(line.text == value == table.one("pre").text.replace(" ", "") and not table.all("script"), table.text)
        check([mark.text for mark in line.all("mark")] == (['10,"a'] if query else []), "the match has no mark")
    classes = [span["class"] for span in line.all("span")]
    check(classes == ["json-key", "json-number", "json-key", "json-string", "json-key", "json-word"], classes)


def throttles_are_behind_a_link(broker):
    browser, name = Browser(broker), "follower.replication.throttled.replicas"
    with Client(broker.port) as client:
        client.create_topic("moving")
        set_topic(client, "moving", name, "*")
    changes = page_with(browser, "/changes", "Show 1 change of a replication throttle")
    check(name not in changes.text + page_with(browser, "/", "Topic moving created").text, "a list shows the throttle")
    browser.get(changes.page.one(id="period").one("a")["href"]).says(name)
    check(name.encode() in browser.get("/changes?as=csv").body, "the download lacks the throttle")


def the_description_lists_working_operations(broker):
    browser = Browser(broker)
    paths, index = browser.api("/openapi.json")["paths"], browser.api("")["operations"]
    check(
        {path: set(methods) for path, methods in paths.items()}
        == {path: {m.lower() for m in methods} for path, methods in index.items()},
        index,
    )
    needs_nothing = [
        path
        for path, methods in paths.items()
        if "get" in methods and not any(p["required"] for p in methods["get"]["parameters"])
    ]
    check("/api/v1/overview" in needs_nothing, needs_nothing)
    for path in needs_nothing:
        browser.get(path).json()


def assets_are_cached_by_their_revision(broker):
    browser = Browser(broker)
    head = browser.get("/").page.one("head")
    for url in [link["href"] for link in head.all("link")] + [head.one("script")["src"]]:
        asset = browser.get(url)
        check(
            "immutable" in asset.headers["Cache-Control"]
            and browser.get(url + "0").headers["Cache-Control"] == "no-cache",
            url,
        )
        browser.request("GET", url, headers={"If-None-Match": asset.headers["ETag"]}).expect(304)


def a_cluster_names_missing_brokers():
    with tempfile.TemporaryDirectory(prefix="yeoul-console-") as home:
        cluster = Cluster(home, kinds=["yeoul"] * 3)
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
            rows = browser.get("/brokers").says("3 brokers, 2 running").page.one("table", id="brokers").rows()
            check(rows[lost.id - 1][1:4] == ["down", "unknown", "unknown"], rows)
        finally:
            cluster.kill()


def failures_that_the_metadata_hides():
    with tempfile.TemporaryDirectory(prefix="yeoul-console-") as home:
        cluster = Cluster(home, [CONTROLLER, BROKER, BROKER], ["yeoul"] * 3, {"broker.session.timeout.ms": 600_000})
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
            check(browser.api("/brokers")["silent_brokers"][0]["broker"] == 3, "the API names the broker")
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


def starting_page(node):
    try:
        return Browser(node).get("/", 503).text
    except ConnectionRefusedError:
        return ""


def run(suite):
    with console_broker() as broker:
        suite.step("a new user produces the first message from the first page", first_run, broker)
        suite.step("the overview states a problem, and links to its page", problems_lead_to_their_pages, broker)
        suite.step("Brokers shows the broker and its disk, and says what is unknown", a_broker_and_its_disk, broker)
        suite.step("Changes can be filtered, paged and downloaded", changes_are_filtered_and_downloaded, broker)
        suite.step("the search finds topics, groups, brokers and settings", search_finds_each_kind, broker)
        suite.step("language, colours and time zone apply to each page", preferences_apply_to_each_page, broker)
        suite.step("an error is a page or JSON, with its status", errors_have_the_form_of_their_request, broker)
        suite.step("OpenAPI describes the operations that exist", the_description_lists_working_operations, broker)
        suite.step("browsers cache the assets until they change", assets_are_cached_by_their_revision, broker)
        suite.step("colors change no character of JSON, and a value cannot add markup", colors_change_no_value, broker)
        suite.step("the throttles of a rebalance do not fill the lists of changes", throttles_are_behind_a_link, broker)
    suite.step("the commands and the Python programs of the first page work", copied_programs_work)
    suite.step("a cluster shows its start, its controllers and a broker that is down", a_cluster_names_missing_brokers)
    suite.nightly_step("the overview names a silent broker and a missing controller", failures_that_the_metadata_hides)
