"""Lists and searches of messages: both directions, downloads, escapes, traffic, and a broker that is down."""

import urllib.parse

import pytest

from tests.harness.clusters import BROKER, COMBINED
from tests.harness.console.web import Browser, console_broker, wait_for_console
from tests.operations.console.outages import metric, with_consoles
from tests.operations.console.topics import SETTINGS, Topics, link

START_MS = 1_700_000_000_000
COUNT = 260
LARGE = "x" * 700_000


@pytest.fixture(scope="module")
def topics():
    """The topic `orders` has the even numbers in partition 0, and the odd numbers in partition 1."""
    with console_broker(SETTINGS) as broker:
        topics = Topics(broker, Browser(broker))
        topics.create("orders", 2, retention_ms=-1)
        for index in (0, 1):
            records = [(START_MS + 1000 * n, b"k", b"order %d." % n) for n in range(index, COUNT, 2)]
            topics.append("orders", records, [index])
        yield topics


def numbers(answer):
    return [int(row[4].split(".")[0].removeprefix("order ")) for row in answer.page.one("table").rows()]


def links(answer):
    return {found.text for found in answer.page.all("a")}


def downloaded(browser, answer, text="Download as JSON"):
    return [message["value"]["text"] for message in browser.get(link(answer, text)).json()["messages"]]


def test_the_way_back_shows_the_previous_page(topics):
    browser = topics.browser
    first = browser.get("/topics/orders")
    back = browser.get(link(browser.get(link(first, "Older messages")), "Newer messages"))

    assert numbers(back) == numbers(first) == list(range(COUNT - 1, COUNT - 51, -1))
    assert "Newer messages" not in links(first) | links(back)


@pytest.mark.parametrize("start", ["start=offset&offset=30", "time=2023-11-14T22:14:20Z"])
def test_the_messages_before_an_offset_or_a_time_have_a_link(topics, start):
    browser = topics.browser
    page = browser.get(f"/topics/orders?{start}")
    older = browser.get(link(page, "Older messages"))
    oldest = browser.get(link(older, "Older messages"))

    assert numbers(oldest) + numbers(older) + numbers(page) == list(range(110))
    assert "Older messages" not in links(oldest)
    assert numbers(browser.get(link(older, "Newer messages"))) == numbers(page)

    search = browser.get(f"/topics/orders?{start}&q=0.")
    assert numbers(browser.get(link(search, "Search older messages"))) == [50, 40, 30, 20, 10, 0]


def test_a_download_has_the_messages_of_its_page_with_whole_values_or_fails(topics):
    browser = topics.browser
    topics.create("busy", retention_ms=-1)
    topics.append("busy", [(1000, None, b"small"), (2000, None, LARGE.encode())])
    page = browser.get("/topics/busy")
    topics.append("busy", [(3000, None, b"later")] * 60)
    assert downloaded(browser, page) == [LARGE, "small"]

    browser.api("/topics/busy/delete-messages", "POST", {"offsets": {"0": 1}})
    browser.get(link(page, "Download as JSON"), 404).says("Nothing was downloaded.", "no message at offset 0")


def test_a_search_downloads_its_page_or_all_matches(topics):
    browser = topics.browser
    second = browser.get(link(browser.get("/topics/orders?q=1"), "Search older messages"))
    matches = [f"order {n}." for n in reversed(range(COUNT)) if "1" in str(n)]

    assert downloaded(browser, second) == matches[50:100]
    assert downloaded(browser, second, "Download all matches") == matches


def test_a_search_finds_and_shows_escaped_text(topics):
    topics.create("cities")
    topics.produce("cities", [{"value": rf'{{"city":"{city}"}}'} for city in (r"\uC6B8\uC0B0", r"\uc6b8\uc0b0")])

    page = topics.browser.get("/topics/cities?" + urllib.parse.urlencode({"q": "울산"}))

    assert [line.text for line in page.page.one("table").all("summary")] == ['{"city":"울산"}'] * 2
    assert page.page.one("mark").text == "울산"
    assert r"\uC6B8" in downloaded(topics.browser, page)[1]


def test_only_the_reads_of_clients_are_consumed_traffic(topics):
    name = 'kafka_server_brokertopicmetrics_bytesout_total{topic="quiet"}'
    topics.create("quiet")
    topics.produce("quiet", [{"value": "needle"}])

    topics.browser.get("/topics/quiet?q=needle").says("1 found")
    assert metric(topics.broker, name) == 0
    topics.consume("quiet")
    assert metric(topics.broker, name) > 0


def test_a_search_names_a_broker_that_is_down_and_its_download_of_all_matches_fails(tmp_path):
    with with_consoles(tmp_path, (COMBINED, BROKER)) as cluster:
        wait_for_console(cluster[1])
        browser = Browser(cluster[1])
        cluster.create_topic("spread", [[1], [2]])
        for index in (0, 1):
            browser.api("/topics/spread/messages", "POST", {"value": f"on {index}", "partition": index}, 201)
        browser.get("/topics/spread?q=on+1").says("1 found")
        assert metric(cluster[2], 'kafka_server_brokertopicmetrics_bytesout_total{topic="spread"}') == 0

        cluster[2].stop()
        cluster.partition("spread", 1, leader=-1)
        missing = "These partitions have no leader: 1."
        assert "No message of" not in browser.get("/topics/spread?q=on+1").says("Messages are missing", missing).text
        assert downloaded(browser, browser.get("/topics/spread?q=on")) == ["on 0"]
        browser.get("/topics/spread?q=on&download=all", 503).says("Nothing was downloaded.", missing)
