"""`yeoul demo` keeps its promises: the shop, four groups as the console sees them, early charts, and nothing left behind."""

import json
import os
import re
import signal
import subprocess
import tempfile
import time
from contextlib import closing, contextmanager
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

from tests.harness.broker import STOP_SECONDS_MAX, yeoul_binary
from tests.harness.checks import Failure, check, same, wait_until
from tests.harness.ports import reserve_server_port
from tests.operations.console.web import SECONDS_MAX, Browser
from tests.operations.lag.applications import lag, shell

TOPICS = {"orders": "customer", "payments": "customer", "stock": "sku"}
STOCK_VALUE = "/topics/stock/value?key=sku-101"
CHART_SECONDS_MAX = 30
# The kinds of each group's forecast, diagnosis and problem.
SITUATIONS = {
    "warehouse": ("keeps_up", None, None),
    "fraud-check": ("loses_messages", "too_slow", "loses_messages"),
    "invoices": ("loses_messages", "stuck_partition", "loses_messages"),
    "shipping": ("keeps_up", None, "shared_group"),
}


class Demo:
    """A demo that has printed its greeting. It finds no other program, unless `path` says where."""

    def __init__(self, process, port):
        self.process, self.port, self.bootstrap, self.greeting = process, port, f"127.0.0.1:{port}", ""
        while "Ctrl-C" not in self.greeting:
            line = process.stdout.readline()
            check(line, f"the demo ended after: {self.greeting}")
            self.greeting += line
        self.ready = time.monotonic()
        self.http_port = int(re.search(r"Console: http://127\.0\.0\.1:(\d+)", self.greeting)[1])
        self.directory = Path(re.search("This deletes (.*)", self.greeting)[1])

    def situation(self, group):
        answer = Browser(self).request("GET", f"/api/v1/groups/{group}")
        details = json.loads(answer.body) if answer.status == 200 else {}
        return tuple((details.get(part) or {}).get("kind") for part in ("forecast", "diagnosis", "problem"))

    def wait_for_situations(self):
        for group, expected in SITUATIONS.items():
            wait_until(lambda: self.situation(group) == expected, SECONDS_MAX, f"{group} is {expected}", 0.5)

    def ends_cleanly(self):
        same((self.process.wait(STOP_SECONDS_MAX), self.directory.exists()), (0, False))


def start_demo(home, port, path="", stderr=None):
    return subprocess.Popen(
        [yeoul_binary(), "demo", "--port", str(port)],
        env={"TMPDIR": str(home), "PATH": path},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=stderr,
        text=True,
    )


@contextmanager
def running_demo(home, path=""):
    port = reserve_server_port()
    with start_demo(home, port, path) as process:
        try:
            yield Demo(process, port)
        finally:
            process.terminate()


def first_record(bootstrap, topic):
    with closing(
        Consumer(
            {
                "bootstrap.servers": bootstrap,
                "group.id": "reader",
                "enable.auto.commit": False,
                "queued.min.messages": 1,
            }
        )
    ) as consumer:
        consumer.assign([TopicPartition(topic, 0, 0)])
        return consumer.poll(SECONDS_MAX)


def current_stock(demo):
    first = Browser(demo).api(STOCK_VALUE)
    same(json.loads(first["value"]["text"])["product"], "green tea")
    check(
        time.time() - first["timestamp_ms"] / 1000 < 120, f"the value is from the end of the earlier records: {first}"
    )
    demo.first_stock_offset = first["offset"]


def changed_stock(demo):
    wait_until(
        lambda: Browser(demo).api(STOCK_VALUE)["offset"] > demo.first_stock_offset,
        SECONDS_MAX,
        "a sale changes the stock",
        0.2,
    )


def earlier_records(demo):
    for topic, key in TOPICS.items():
        record = first_record(demo.bootstrap, topic)
        same(json.loads(record.value())[key], record.key().decode())
        age = time.time() - record.timestamp()[1] / 1000
        check(3590 < age < 3720, f"the first record of {topic} is {age} s old")
    product = first_record(demo.bootstrap, "products")
    same(product.value()[:5], b"\0\0\0\0\1")
    decoded = shell(
        f"yeoul consume products --bootstrap-server {demo.bootstrap} --partition 0 --offset 0 --max-messages 1"
    )
    same(json.loads(decoded.stdout)["sku"], product.key().decode())


def commands(demo):
    lines = demo.greeting.split("terminal:\n")[1].split("\n\n")[0].splitlines()
    same(len(lines), 4)
    for line in lines:
        done = subprocess.run(line, shell=True, capture_output=True, text=True, timeout=SECONDS_MAX)
        has_answer = '"in_stock":' in done.stdout if " get " in line else len(done.stdout.splitlines()) > 3
        check(done.returncode == 0 and has_answer, f"{line}: {done.stdout}{done.stderr}")


def taken_port(demo, home):
    before = set(home.iterdir())
    done = subprocess.run(
        [yeoul_binary(), "demo", "--port", str(demo.port)],
        env={"TMPDIR": str(home)},
        capture_output=True,
        text=True,
        timeout=SECONDS_MAX,
    )
    check(
        done.returncode == 1 and f"port {demo.port} is in use by Yeoul's process {demo.process.pid}" in done.stderr,
        done.stderr,
    )
    same(set(home.iterdir()), before)


def growth(demo):
    """The demo's controller has no valid address, but the broker must still release the new partition."""
    flags = f"--bootstrap-server {demo.bootstrap} --topic payments"
    same(shell(f"yeoul topics {flags} --alter --partitions 12 --keep-key-order --key-order-delay 0s").returncode, 0)
    wait_until(
        lambda: "TOPIC_CONFIG:yeoul.growth.ends" in shell(f"yeoul configs {flags} --describe --all").stdout,
        SECONDS_MAX,
        "the ends are stored",
        0.2,
    )


def vandalism(demo):
    producer = Producer({"bootstrap.servers": demo.bootstrap})
    producer.produce("stock", b"\xff{", b"\xff", partition=0)
    same(producer.flush(SECONDS_MAX), 0)
    admin, deleted = AdminClient({"bootstrap.servers": demo.bootstrap}), time.time()
    for deletion in admin.delete_topics(["orders", "stock"]).values():
        deletion.result(SECONDS_MAX)

    def is_read_again():
        partitions = Browser(demo).api("/groups/shipping")["partitions"]
        return len(partitions) == 3 and all(0 < (row["committed_offset"] or 0) < 1000 for row in partitions)

    wait_until(is_read_again, SECONDS_MAX, "shipping reads the new topic", 0.5)
    check(first_record(demo.bootstrap, "orders").timestamp()[1] / 1000 > deleted - 10, "the topic has only new orders")
    wait_until(
        lambda: Browser(demo).request("GET", f"/api/v1{STOCK_VALUE}").status == 200,
        SECONDS_MAX,
        "the new topic stock has lookups",
        0.2,
    )


def other_demos(first, home):
    with running_demo(home) as killed:
        killed.process.kill()
    wait_until(lambda: not killed.directory.exists(), 60, "the directory of a killed demo is gone")
    with running_demo(home) as second:
        same(set(home.iterdir()), {first.directory, second.directory})
        commands(second)
        growth(second)
        vandalism(second)
        second.process.stdout.close()
        second.ends_cleanly()


def charts(demo):
    def has_charts():
        return len(Browser(demo).get("/").page.one("dl", id="figures").all("polyline")) == 2

    wait_until(has_charts, demo.ready + CHART_SECONDS_MAX - time.monotonic(), "the overview has two charts", 0.5)
    points = Browser(demo).api("/overview")["produced_history"]
    check(
        points[0]["at_ms"] / 1000 > time.time() - (time.monotonic() - demo.ready) - 1,
        f"no point is older than the demo: {points}",
    )
    check(
        all(0 < point["value"] < 20_000 for point in points), f"the earlier records are no peak in the chart: {points}"
    )


def groups(demo):
    demo.wait_for_situations()
    browser = Browser(demo)
    browser.get("/").says(
        "invoices is stuck at offset", "fraud-check is too slow", "shipping and newsletter each get a part"
    )
    heights = [
        float(point.split(",")[1]) for point in browser.get("/groups/invoices").page.one("polyline")["points"].split()
    ]
    check(min(heights) < 20, f"a lag of minutes fills its chart: {heights}")


def cure(demo):
    def report():
        return json.loads(lag(demo.bootstrap, "invoices", "--output", "json").stdout)["groups"][0]

    (skip,) = [step["command"] for step in report()["steps"] if "--skip" in (step["command"] or "")]
    same(shell(f"{skip} --execute").returncode, 0)
    try:
        wait_until(lambda: report()["headline"] == "invoices keeps up", SECONDS_MAX, "invoices catches up", 0.5)
    except Failure as failure:
        raise Failure(f"{failure}. The last report: {report()}") from None


def hangup(demo, home):
    demo.process.send_signal(signal.SIGHUP)
    demo.ends_cleanly()
    same(list(home.iterdir()), [])


def early_stop(home):
    port = reserve_server_port()
    with start_demo(home, port, stderr=subprocess.PIPE) as process:
        try:
            wait_until(lambda: list(home.glob("*/stock-0")), SECONDS_MAX, "the shop has created its topics", 0.01)
            check(first_record(f"127.0.0.1:{port}", "orders"), "the shop writes its earlier orders")
        finally:
            process.terminate()
        same((process.communicate(timeout=STOP_SECONDS_MAX)[1], process.returncode), ("", 0))
    same(list(home.iterdir()), [])


def run(suite):
    with tempfile.TemporaryDirectory(prefix="yeoul-console-") as home, running_demo(home, os.environ["PATH"]) as demo:
        home = Path(home)
        suite.step("demo: the first lookup in stock has the current value", current_stock, demo)
        suite.step("demo: each topic has an hour of keyed JSON at once", earlier_records, demo)
        suite.step("demo: the printed commands work", commands, demo)
        suite.step("demo: a taken port gives a clear error", taken_port, demo, home)
        suite.step("demo: the overview has charts of the measured traffic within 30 seconds", charts, demo)
        suite.step(
            "demo: kill -9 leaves no directory; a second demo survives a deleted topic, and ends with its pipe",
            other_demos,
            demo,
            home,
        )
        suite.step("demo: the console recognizes the four groups", groups, demo)
        suite.step("demo: lookups follow the sales", changed_stock, demo)
        suite.step("demo: the advice cures the stuck group", cure, demo)
        suite.step("demo: SIGHUP leaves nothing behind", hangup, demo, home)
        suite.step("demo: SIGTERM during the start prints no warning", early_stop, home)
