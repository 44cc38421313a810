"""Starts `yeoul demo`, and reads its topics and the state of its groups."""

import json
import re
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from confluent_kafka import Consumer, Message, TopicPartition

from tests.harness.broker import STOP_SECONDS_MAX, yeoul_binary
from tests.harness.checks import check, same, wait_until
from tests.harness.console.web import SECONDS_MAX, Browser
from tests.harness.ports import reserve_server_port

# The kinds of each group's forecast, diagnosis and problem.
SITUATIONS = {
    "warehouse": ("keeps_up", None, None),
    "fraud-check": ("loses_messages", "too_slow", "loses_messages"),
    "invoices": ("loses_messages", "stuck_partition", "loses_messages"),
    "shipping": ("keeps_up", None, "shared_group"),
}


class Demo:
    """A demo that has printed its greeting. It finds no other program, unless `path` says where."""

    def __init__(self, process: subprocess.Popen, port: int) -> None:
        self.process, self.port, self.bootstrap, self.greeting = process, port, f"127.0.0.1:{port}", ""
        while "Ctrl-C" not in self.greeting:
            line = process.stdout.readline()
            check(line, f"the demo ended after: {self.greeting}")
            self.greeting += line
        self.ready = time.monotonic()
        self.http_port = int(re.search(r"Console: http://127\.0\.0\.1:(\d+)", self.greeting)[1])
        self.directory = Path(re.search("This deletes (.*)", self.greeting)[1])

    def situation(self, group: str) -> tuple[str | None, ...]:
        """The kinds of the group's forecast, diagnosis and problem in the console."""
        answer = Browser(self).request("GET", f"/api/v1/groups/{group}")
        details = json.loads(answer.body) if answer.status == 200 else {}
        return tuple((details.get(part) or {}).get("kind") for part in ("forecast", "diagnosis", "problem"))

    def wait_for_situations(self) -> None:
        """Waits until the console has recognized each group of `SITUATIONS`."""
        for group, expected in SITUATIONS.items():
            wait_until(
                lambda group=group: self.situation(group) == SITUATIONS[group],
                SECONDS_MAX,
                f"{group} is {expected}",
                0.5,
            )

    def ends_cleanly(self) -> None:
        """Waits for the process, which must succeed and delete its directory."""
        same((self.process.wait(STOP_SECONDS_MAX), self.directory.exists()), (0, False))


def start_demo(home: Path | str, port: int, path: str = "", stderr: int | None = None) -> subprocess.Popen:
    """Starts a demo with its directory in `home`, and does not wait for it. `path` is its `PATH`."""
    return subprocess.Popen(
        [yeoul_binary(), "demo", "--port", str(port)],
        # Under `nohup`, the demo would keep ignoring SIGHUP.
        preexec_fn=lambda: signal.signal(signal.SIGHUP, signal.SIG_DFL),
        env={"TMPDIR": str(home), "PATH": path},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=stderr,
        text=True,
    )


@contextmanager
def running_demo(home: Path | str, path: str = "") -> Iterator[Demo]:
    """A demo on a free port, which gets SIGTERM after the block."""
    port = reserve_server_port()
    with start_demo(home, port, path) as process:
        try:
            yield Demo(process, port)
        finally:
            process.terminate()


def first_record(bootstrap: str, topic: str) -> Message | None:
    """The record at offset 0 of partition 0, or None if it does not arrive in time."""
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
