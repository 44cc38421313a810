"""`yeoul plan` and the page Plan."""

import json
import re
import shlex
import threading
import time

import pytest
from confluent_kafka import Producer

from tests.harness.broker import REPOSITORY
from tests.harness.commands import yeoul
from tests.harness.console.members import commit
from tests.harness.console.web import SECONDS_MAX, Browser, console_broker
from tests.harness.security.acls import Client
from tests.operations.console.pages import page_with, set_topic

MIB = 1 << 20


def plan(*words, status=0):
    """Returns the standard output, or the standard error of a failure."""
    done = yeoul("plan", *words, code=status)
    assert not (status and done.stdout), f"{words} exited with {done.returncode}: {done.stdout} {done.stderr}"
    return done.stderr if status else done.stdout


def totals(*words):
    return [
        choice["total"] and round(choice["total"]) for choice in json.loads(plan(*words, "--output", "json"))["choices"]
    ]


@pytest.fixture(scope="module")
def broker():
    with console_broker() as broker:
        yield broker


def test_the_document_about_planning_has_the_real_output_of_yeoul_plan():
    command, shown = re.search(
        r"^\$ yeoul plan (.*?)\n(.*?)^…", (REPOSITORY / "docs/how-to/operate/planning.md").read_text(), re.M | re.S
    ).groups()
    output = plan(*command.split())

    assert output.startswith(shown), output


def test_yeoul_plan_prices_replaces_the_prices(tmp_path):
    file, words = tmp_path / "prices.tsv", ["--write", "10MiB/s", "--retention", "72h", "--prices"]
    file.write_text(
        re.sub(r"(?m)^network.between-zones.*\n", "", plan("--print-prices")).replace("hour\t75\t", "hour\t0\t")
    )
    assert totals(*words, file) == [None, None, None, 1047, None, None, 1447], plan(*words, file)

    output = plan(*words, file)
    assert "The lowest known total" in output
    assert "missing for us-east-1: network.between-zones" in output

    file.write_text(plan("--print-prices").replace("0.0816", "cheap"))
    assert "line 2: the price `cheap`" in plan(*words, file, status=1), "the error names the line"


@pytest.mark.parametrize(
    ("flag", "value"),
    [
        ("--read", "10"),
        ("--read", "-1M"),
        ("--retention", "0h"),
        ("--zones", 0),
        ("--outage", "0h"),
        ("--replicas", -1),
        ("--peak", "nan"),
        ("--local-retention", "8d"),
    ],
)
def test_yeoul_plan_rejects_nonsense(flag, value):
    assert flag in plan("--write", "1M", flag, value, status=2)


def test_yeoul_plan_names_the_regions_and_a_missing_flag():
    assert "ap-northeast-2" in plan("--write", "1M", "--region", "mars", status=2), "the error lists the regions"
    assert "--write" in plan(status=2), "the error names the missing flag"


def write_and_commit(broker, stop):
    """Writes 1 MiB/s, and commits for two groups."""
    producer, start, count = Producer({"bootstrap.servers": broker.bootstrap}), time.monotonic(), 0
    while not stop.wait(0.05):
        while count < (time.monotonic() - start) * 64:
            producer.produce("orders", bytes(MIB // 64), partition=0)
            count += 1
        producer.flush(SECONDS_MAX)
        for group in ("billing", "shipping"):
            commit(broker, group, {("orders", 0): count})


def test_yeoul_plan_measures_a_cluster(broker):
    words = ["--bootstrap-server", broker.bootstrap, "--sample-seconds"]
    assert "No producer wrote" in plan(*words, 1, status=1), "an idle cluster has no rate"

    with Client(broker.port) as client:
        client.create_topic("orders")
        set_topic(client, "orders", "retention.ms", "86400000")

    commit(broker, "abandoned", {("orders", 0): 0})
    stop = threading.Event()
    load = threading.Thread(target=write_and_commit, args=(broker, stop))
    load.start()

    try:
        page_with(Browser(broker), "/plan", "Use the current traffic")
        found = json.loads(plan(*words, 4, "--zones", 2, "--output", "json"))["workload"]
    finally:
        stop.set()
        load.join()

    write = found["writeMibPerSecond"]
    assert 0.5 < write < 2, found
    assert round(found["readMibPerSecond"] / write, 3) == 2
    assert [round(found["retentionHours"]), found["replicas"], found["zones"]] == [24, 1, 2], found
    print(f"{write:.2f} MiB/s")


def test_a_zone_of_witnesses_has_the_same_name_in_each_plan(broker):
    two_replicas = plan("--write", "10MiB/s", "--replicas", 2)
    assert "in 2 zones + witness" in two_replicas and "AWS in 3 zones" not in two_replicas, two_replicas
    assert "also prices 2 zones with a witness" in plan("--write", "10MiB/s", "--zones", 2)

    browser = Browser(broker)
    browser.submit(browser.get("/plan"), "Compare costs", replicas="2", zones="4").says("3 zones + witness")


def test_plan_draws_each_choice_and_agrees_with_yeoul_plan(broker):
    browser = Browser(broker)
    answer = browser.submit(browser.get("/plan"), "Compare costs", retention="72").says(
        "3 zones (tiered)", "2 zones + witness", "the older records have only one", "assumption"
    )
    browser.submit(answer, "Compare costs", write="100", read="200").says("A managed service is cheaper, by $2,539")
    command = shlex.split(answer.page.one("div", **{"class": "code"}).one("code").text)
    shown = [row[-1] for row in answer.page.one("table", id="choices").rows()]
    assert shown == [f"${total:,}" for total in totals(*command[2:])], shown
    assert len(answer.page.one("svg", role="img").all("polyline")) == 7, "each choice has a curve"

    daily = browser.submit(
        answer, "Compare costs", **{"events-per-day": "86400000", "event-size": "2048", "local-retention": "2"}
    )
    expected = totals(
        "--events-per-day", 86_400_000, "--event-size", "2KiB", "--retention", "72h", "--local-retention", "2h"
    )
    assert expected == totals("--write", "2000KiB/s", "--retention", "72h", "--local-retention", "2h"), expected
    assert [row[-1] for row in daily.page.one("table", id="choices").rows()] == [f"${total:,}" for total in expected], (
        daily.text
    )
    browser.submit(daily, "Compare costs", **{"event-size": "1024"}).says("a write rate of 1.0 MB/s")
    assert "events a day are" not in browser.submit(daily, "Compare costs", write="5").text

    seoul = browser.submit(answer, "Compare costs", region="ap-northeast-2").says("Amazon MSK Express has no total")
    assert len(seoul.page.one("svg", role="img").all("polyline")) == 6, "a choice without a total has no curve"

    browser.submit(answer, "Compare costs", replicas="1").says(
        "fewer than 3 replicas", "survives the loss of a zone: Amazon MSK Express"
    )
    wrong = browser.submit(answer, "Compare costs", 400, zones="0").says("from 1 to 6")
    assert wrong.page.one("input", name="zones")["aria-invalid"] == "true", "the field is marked"
