"""`yeoul plan` and the page Plan."""

import json
import re
import shlex
import subprocess
import threading
import time

from confluent_kafka import Producer

from tests.harness.broker import REPOSITORY, yeoul_binary
from tests.harness.checks import check
from tests.operations.console.members import commit
from tests.operations.console.pages import page_with, set_topic
from tests.operations.console.web import SECONDS_MAX, Browser, console_broker
from tests.operations.security.guarded import Client

MIB = 1 << 20


def plan(*words, status=0):
    """Returns the standard output, or the standard error of a failure."""
    done = subprocess.run(
        [yeoul_binary(), "plan", *map(str, words)], capture_output=True, text=True, timeout=SECONDS_MAX
    )
    check(
        done.returncode == status and not (status and done.stdout),
        f"{words} exited with {done.returncode}: {done.stdout} {done.stderr}",
    )
    return done.stderr if status else done.stdout


def totals(*words):
    return [
        choice["total"] and round(choice["total"]) for choice in json.loads(plan(*words, "--output", "json"))["choices"]
    ]


def the_document_has_real_output():
    command, shown = re.search(
        r"^\$ yeoul plan (.*?)\n(.*?)^…", (REPOSITORY / "docs/how-to/operate/planning.md").read_text(), re.M | re.S
    ).groups()
    output = plan(*command.split())
    check(output.startswith(shown), output)


def own_prices_replace_the_built_in_prices(home):
    file, words = home / "prices.tsv", ["--write", "10MiB/s", "--retention", "72h", "--prices"]
    file.write_text(
        re.sub(r"(?m)^network.between-zones.*\n", "", plan("--print-prices")).replace("hour\t75\t", "hour\t0\t")
    )
    check(totals(*words, file) == [None, None, 1047, None, None, 1447], plan(*words, file))
    output = plan(*words, file)
    check("The lowest known total" in output and "missing for us-east-1: network.between-zones" in output, output)
    file.write_text(plan("--print-prices").replace("0.0816", "cheap"))
    check("line 2: the price `cheap`" in plan(*words, file, status=1), "the error names the line")


def nonsense_names_its_flag():
    for flag, value in [
        ("--read", "10"),
        ("--read", "-1M"),
        ("--retention", "0h"),
        ("--zones", 0),
        ("--replicas", -1),
        ("--peak", "nan"),
        ("--local-retention", "8d"),
    ]:
        check(flag in plan("--write", "1M", flag, value, status=2), f"{flag} {value}")
    check("ap-northeast-2" in plan("--write", "1M", "--region", "mars", status=2), "the error lists the regions")
    check("--write" in plan(status=2), "the error names the missing flag")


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


def a_cluster_is_measured(broker):
    words = ["--bootstrap-server", broker.bootstrap, "--sample-seconds"]
    check("No producer wrote" in plan(*words, 1, status=1), "an idle cluster has no rate")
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
    check(0.5 < write < 2 and round(found["readMibPerSecond"] / write, 3) == 2, found)
    check([round(found["retentionHours"]), found["replicas"], found["zones"]] == [24, 1, 2], found)
    return f"{write:.2f} MiB/s"


def the_page_agrees_with_its_command(broker):
    browser = Browser(broker)
    answer = browser.submit(browser.get("/plan"), "Compare costs", retention="72").says(
        "3 zones (tiered)", "assumption"
    )
    browser.submit(answer, "Compare costs", write="100", read="200").says("A managed service is cheaper, by $2,539")
    command = shlex.split(answer.page.one("div", **{"class": "code"}).one("code").text)
    shown = [row[-1] for row in answer.page.one("table", id="choices").rows()]
    check(shown == [f"${total:,}" for total in totals(*command[2:])], shown)
    check(len(answer.page.one("svg", role="img").all("polyline")) == 6, "each choice has a curve")
    daily = browser.submit(
        answer, "Compare costs", **{"events-per-day": "86400000", "event-size": "2048", "local-retention": "2"}
    )
    expected = totals(
        "--events-per-day", 86_400_000, "--event-size", "2KiB", "--retention", "72h", "--local-retention", "2h"
    )
    check(expected == totals("--write", "2000KiB/s", "--retention", "72h", "--local-retention", "2h"), expected)
    check(
        [row[-1] for row in daily.page.one("table", id="choices").rows()] == [f"${total:,}" for total in expected],
        daily.text,
    )
    seoul = browser.submit(answer, "Compare costs", region="ap-northeast-2").says("Amazon MSK Express has no total")
    check(len(seoul.page.one("svg", role="img").all("polyline")) == 5, "a choice without a total has no curve")
    browser.submit(answer, "Compare costs", replicas="1").says(
        "fewer than 3 replicas", "survives the loss of a zone: Amazon MSK Express"
    )
    wrong = browser.submit(answer, "Compare costs", 400, zones="0").says("from 1 to 6")
    check(wrong.page.one("input", name="zones")["aria-invalid"] == "true", "the field is marked")


def run(suite):
    suite.step("docs/how-to/operate/planning.md has the real output of `yeoul plan`", the_document_has_real_output)
    suite.step("`yeoul plan` rejects nonsense", nonsense_names_its_flag)
    with console_broker() as broker:
        suite.step("`yeoul plan --prices` replaces the prices", own_prices_replace_the_built_in_prices, broker.home)
        suite.step("`yeoul plan` measures a cluster", a_cluster_is_measured, broker)
        suite.step("Plan draws each choice, and agrees with `yeoul plan`", the_page_agrees_with_its_command, broker)
