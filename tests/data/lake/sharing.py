"""Several lake processes share the topics, and take over from each other."""

import json
import signal
import tempfile
import threading
import time
import urllib.error
from contextlib import ExitStack, contextmanager
from pathlib import Path

import requests

from tests.data.lake.erasure import DISABLE, NO_GRACE, Erasures, yeoul
from tests.data.lake.lakes import PATIENCE_SECONDS, Lake, create_topic, producer_for, send, summary
from tests.data.lake.logins import TABLES, SecuredLake
from tests.harness.broker import Broker
from tests.harness.checks import Failure, check, same, wait_until
from tests.harness.ports import reserve_port
from tests.operations.security.secured import PASSWORD, USER, SecuredBroker

OFTEN = ("--commit-interval-ms", "300")


class Sharing:
    """Two processes with the same location. Each topic has the numbers from 0 on."""

    def __init__(self, broker, stack, name, count):
        self.broker, self.stack, self.name, self.producer = broker, stack, name, producer_for(broker)
        self.topics, self.sent = [f"{name}-{number}" for number in range(count)], 0
        for topic in self.topics:
            create_topic(broker, topic, enable="false")
        self.send()

    def start(self, *flags, folder=""):
        location = str(self.broker.home.resolve() / (self.name + folder))
        return self.stack.enter_context(Lake(self.broker, "--topics", f"{self.name}-.*", *flags, location=location))

    def pair(self, *flags):
        lakes = self.start(*flags), self.start(*flags)
        self.wait_for_shares(*lakes)
        return lakes

    def peers_share(self, lake):
        """The topics that the last such line of the log gives to the only peer of this process."""
        lines = [
            line for line in lake.log.read_text().splitlines() if f'sharing the topics with ["{lake.url}"]' in line
        ]
        return [topic for topic in self.topics if lines and f'"{topic}"' in lines[-1]]

    def wait_for_shares(self, first, second):
        def are_even():
            shares = self.peers_share(first), self.peers_share(second)
            return len(shares[0]) == len(shares[1]) and sorted(shares[0] + shares[1]) == self.topics

        wait_until(are_even, PATIENCE_SECONDS, "each process has half of the topics")

    def send(self):
        for topic in self.topics:
            send(self.producer, topic, {"n": self.sent})
        self.sent += 1

    @contextmanager
    def traffic(self):
        def produce():
            while not done.wait(0.1):
                self.send()

        done, thread = threading.Event(), threading.Thread(target=produce)
        thread.start()
        try:
            yield
        finally:
            done.set()
            thread.join()

    def wait_for_growth(self, lake, topics=None):
        """Returns the seconds until each table has the next record. It reads the files, because a query causes commits."""

        def rows(topic):
            folder = Path(lake.location, "topics", topic, "metadata")
            if not (folder / "version-hint.text").exists():
                return 0
            metadata = json.loads((folder / f"v{(folder / 'version-hint.text').read_text()}.metadata.json").read_text())
            return int(summary(metadata)["total-records"]) if metadata.get("snapshots") else 0

        began, wanted = time.monotonic(), self.sent + 2
        wait_until(
            lambda: all(rows(topic) >= wanted for topic in topics or self.topics),
            PATIENCE_SECONDS,
            "the tables grow",
            pause=0.1,
        )
        return time.monotonic() - began

    def count(self, lake):
        self.send()
        same([table["name"] for table in lake.get("namespaces/topics/tables")["identifiers"]], self.topics)
        for topic in self.topics:
            same(summary(lake.complete(topic))["total-records"], str(self.sent))

    def verify(self, *lakes):
        for lake in lakes:
            self.count(lake)
            connection = lake.duckdb()
            for topic in self.topics:
                rows = connection.sql(f'select _offset, n from lake.topics."{topic}" order by all').fetchall()
                same(rows, [(number, number) for number in range(self.sent)])


@contextmanager
def sharing(broker, name, count=4):
    with ExitStack() as stack:
        yield Sharing(broker, stack, name, count)


def stopped(broker):
    with sharing(broker, "stopped", 2) as case:
        first, second = case.pair()
        case.count(first)
        case.count(second)
        for topic in case.topics:
            check(
                "yeoul.incomplete-reason" not in first.metadata(f"{topic}?commit=false")["properties"],
                first.last_words(),
            )
        first.stop()
        case.count(second)


def killed(broker, name="killed"):
    """Returns the seconds of a takeover with the default flags."""
    with sharing(broker, name) as case:
        first, second = case.pair()
        case.count(first)
        with case.traffic():
            first.kill()
            seconds = case.wait_for_growth(second, case.peers_share(second))
        case.verify(second)
        return round(seconds, 1)


def paused(broker):
    with sharing(broker, "paused") as case:
        first, second = case.pair(*OFTEN)
        with case.traffic():
            case.wait_for_growth(first)
            first.process.send_signal(signal.SIGSTOP)
            case.wait_for_growth(second)
            first.log.write_text("")
            first.process.send_signal(signal.SIGCONT)
            case.wait_for_shares(first, second)
            case.wait_for_growth(first)
        case.verify(first, second)
        broker.kill()
        broker.restart()
        case.verify(first, second)


def restarted(broker):
    with sharing(broker, "restarted", 1) as case:
        lake = case.start()
        case.verify(lake)
        lake.kill()
        lake = case.start()
        began = time.monotonic()
        lake.complete(case.topics[0])
        seconds = time.monotonic() - began
        check(seconds < 3, f"the new process waited {seconds:.1f} s")
        return f"{seconds:.2f} s"


def strangers(broker):
    def has_settled():
        conflicts = sum(lake.log.read_text().count("the same --group") for lake in lakes)
        return conflicts and time.monotonic() - first_seen.setdefault(conflicts, time.monotonic()) > 12

    first_seen = {}
    with sharing(broker, "strangers", 2) as case:
        lakes = case.start(*OFTEN), case.start(*OFTEN, "--group", "other"), case.start(*OFTEN, folder="-elsewhere")
        with case.traffic():
            wait_until(has_settled, PATIENCE_SECONDS, "one writer of each table stands by")
            for lake in lakes:
                case.wait_for_growth(lake)
        case.verify(*lakes)


def wrong_address(broker):
    with sharing(broker, "address", 2) as case:
        first, url = case.start(), f"http://127.0.0.1:{reserve_port()}"
        case.verify(first)
        second = case.start("--advertised-url", url)
        (topic,) = wait_until(lambda: case.peers_share(first), PATIENCE_SECONDS, "the second process has a topic")
        case.verify(second)
        wait_until(
            lambda: f"{url} does not answer" in first.last_words(), PATIENCE_SECONDS, "the lake warns without a query"
        )
        for lake, count in (first, 1), (second, 0):
            metrics = requests.get(f"{lake.url}/metrics", timeout=PATIENCE_SECONDS).text
            check(f"yeoul_lake_discovery_problems {count}" in metrics, metrics)
        properties = first.metadata(topic)["properties"]
        check(properties["yeoul.complete"] == "false" and url in properties["yeoul.incomplete-reason"], properties)
        second.url += f"/owner/1/commit/{topic}?"
        try:
            raise Failure(f"the owner accepted a wrong token: {second.get('')}")
        except urllib.error.HTTPError as error:
            same(error.code, 404)


def erasures(broker):
    with Lake(broker, *NO_GRACE) as first, Lake(broker, *NO_GRACE) as second:
        case = Erasures(broker, first)
        kept = {topic: case.fill(topic) for topic in ("t-a", "t-b", "t-deleted", "t-disabled")}
        case.admin(*DISABLE, "t-disabled")
        first.stop()
        second.stop()
        late = {path: path.read_bytes() for path in Path(first.location).glob("*/t-*/data/*.parquet")}
        ids = {"t-deleted": case.erase("t-deleted")}
        case.admin("topics", "--delete", "--topic", "t-deleted")
        first.start()
        second.start()
        for topic in kept:
            case.verify(topic, ids.get(topic) or case.erase(topic), kept[topic])
        # The store completes repeated requests after the receipts.
        late = {path: content for path, content in late.items() if not path.exists()}
        same({path.parts[-3] for path in late}, set(kept))
        for path, content in late.items():
            path.write_bytes(content)
        wait_until(
            lambda: not any(path.exists() for path in late), PATIENCE_SECONDS, "the owners delete the late files"
        )
        same({topic: case.rows(topic) for topic in kept}, kept)
        lag = yeoul("lag", "--bootstrap-server", broker.bootstrap)
        same([line.split()[1:] for line in lag.splitlines() if line.startswith("yeoul-lake-")], [["2", *"-----"]])
        status = yeoul("status", "--bootstrap-server", broker.bootstrap, codes=(0, 1))
        check("yeoul-lake-" not in status, status)


def secured(broker):
    create_topic(broker, "t-secured")
    with SecuredLake(broker) as first, SecuredLake(broker) as second:
        wait_until(lambda: first.last_words().count("sharing the topics") >= 2, PATIENCE_SECONDS, "the processes meet")
        for rows, lake in enumerate([first, second], 1):
            send(producer_for(broker), "t-secured", {"n": rows})
            metadata = lake.ask(f"{TABLES}/t-secured", (USER, PASSWORD)).json()["metadata"]
            same((metadata["properties"]["yeoul.complete"], summary(metadata)["total-records"]), ("true", str(rows)))
            same(lake.ask(f"{TABLES}/t-secured", None).status_code, 401)


def without_coordinator(broker):
    with sharing(broker, "alone", 1) as case:
        lake = case.start()
        case.verify(lake)
        wait_until(lambda: "cannot share topics" in lake.last_words(), PATIENCE_SECONDS, "the lake warns")


@contextmanager
def new_broker(*kind, **options):
    with tempfile.TemporaryDirectory(prefix="yeoul-lake-") as home, Broker(home, *kind, **options) as broker:
        yield broker


def run_at_night(suite):
    with new_broker() as broker:
        suite.step("the tables of a killed process grow again without a query", lambda: f"after {killed(broker)} s")
        suite.step("a paused process loses its tables, returns, and doubles no row", paused, broker)
        suite.step("a single process does not wait for its killed predecessor", restarted, broker)
        suite.step("writers of two groups double no row, and another location gets all rows", strangers, broker)
        suite.step("a table is incomplete if its owner is unreachable", wrong_address, broker)
    with new_broker("yeoul") as broker:
        suite.step("two processes erase rows, also of deleted and disabled topics", erasures, broker)
    with tempfile.TemporaryDirectory(prefix="yeoul-lake-") as home, SecuredBroker(home) as broker:
        suite.step("with TLS and logins, each catalog has the newest rows", secured, broker)
    with new_broker(properties={"offsets.topic.replication.factor": "3"}) as broker:
        suite.step("a lake works without a coordinator, and warns", without_coordinator, broker)
