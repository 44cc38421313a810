"""Several lake processes that share the topics of one location."""

import json
import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from tests.harness.broker import Broker
from tests.harness.checks import same, wait_until
from tests.harness.lakes import PATIENCE_SECONDS, Lake, create_topic, producer_for, send, summary


class Sharing:
    """Two processes with the same location. Each topic has the numbers from 0 on."""

    def __init__(self, broker: Broker, stack: ExitStack, name: str, count: int) -> None:
        self.broker, self.stack, self.name, self.producer = broker, stack, name, producer_for(broker)
        self.topics, self.sent = [f"{name}-{number}" for number in range(count)], 0
        for topic in self.topics:
            create_topic(broker, topic, enable="false")
        self.send()

    def start(self, *flags: str | Path, folder: str = "") -> Lake:
        """Starts one more process. With `folder`, it has another location."""
        location = str(self.broker.home.resolve() / (self.name + folder))
        return self.stack.enter_context(Lake(self.broker, "--topics", f"{self.name}-.*", *flags, location=location))

    def pair(self, *flags: str) -> tuple[Lake, Lake]:
        """Starts two processes, and waits until each has half of the topics."""
        lakes = self.start(*flags), self.start(*flags)
        self.wait_for_shares(*lakes)
        return lakes

    def peers_share(self, lake: Lake) -> list[str]:
        """The topics that the last such line of the log gives to the only peer of this process."""
        lines = [
            line for line in lake.log.read_text().splitlines() if f'sharing the topics with ["{lake.url}"]' in line
        ]
        return [topic for topic in self.topics if lines and f'"{topic}"' in lines[-1]]

    def wait_for_shares(self, first: Lake, second: Lake) -> None:
        def are_even():
            shares = self.peers_share(first), self.peers_share(second)
            return len(shares[0]) == len(shares[1]) and sorted(shares[0] + shares[1]) == self.topics

        wait_until(are_even, PATIENCE_SECONDS, "each process has half of the topics")

    def send(self) -> None:
        """Sends the next number to each topic."""
        for topic in self.topics:
            send(self.producer, topic, {"n": self.sent})
        self.sent += 1

    @contextmanager
    def traffic(self) -> Iterator[None]:
        """Sends numbers during the block."""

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

    def wait_for_growth(self, lake: Lake, topics: list[str] | None = None) -> float:
        """Returns the seconds until each table has the next record. It reads the files, because a query causes commits."""

        def rows(topic: str) -> int:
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

    def count(self, lake: Lake) -> None:
        """Sends a number. The catalog must then have each table, with the right number of rows."""
        self.send()
        same([table["name"] for table in lake.get("namespaces/topics/tables")["identifiers"]], self.topics)
        for topic in self.topics:
            same(summary(lake.complete(topic))["total-records"], str(self.sent))

    def verify(self, *lakes: Lake) -> None:
        """Sends a number. DuckDB must then read each number once through each catalog."""
        for lake in lakes:
            self.count(lake)
            connection = lake.duckdb()
            for topic in self.topics:
                rows = connection.sql(f'select _offset, n from lake.topics."{topic}" order by all').fetchall()
                same(rows, [(number, number) for number in range(self.sent)])


@contextmanager
def sharing(broker: Broker, name: str, count: int = 4) -> Iterator[Sharing]:
    """Creates `count` topics. The processes that the block starts end with it."""
    with ExitStack() as stack:
        yield Sharing(broker, stack, name, count)


def killed(broker: Broker, name: str = "killed") -> float:
    """Returns the seconds of a takeover with the default flags."""
    with sharing(broker, name) as case:
        first, second = case.pair()
        case.count(first)
        with case.traffic():
            first.kill()
            seconds = case.wait_for_growth(second, case.peers_share(second))
        case.verify(second)
        return round(seconds, 1)


@contextmanager
def new_broker(*kind: str, **options: Any) -> Iterator[Broker]:
    """A running broker in a temporary directory."""
    with tempfile.TemporaryDirectory(prefix="yeoul-lake-") as home, Broker(home, *kind, **options) as broker:
        yield broker
