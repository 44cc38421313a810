"""Writes topics, and runs `yeoul sql` on them."""

import json
import os
import subprocess
import sys
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

from tests.harness.broker import Broker, yeoul_binary
from tests.harness.checks import check, same, wait_until

SECONDS_MAX = 120
# The directory of the Python packages' programs contains `duckdb`, as a script that starts the real program.
PACKAGES = Path(sys.executable).parent
DUCKDB = next(PACKAGES.parent.glob("lib/*/site-packages/duckdb_cli/duckdb"))


class Shell:
    """A user of one broker. `temporary` is the TMPDIR of the commands."""

    def __init__(self, broker: Broker) -> None:
        self.broker, self.home = broker, broker.home
        self.temporary = self.home / "temporary"
        self.temporary.mkdir(exist_ok=True)
        self.environment = {
            **os.environ,
            "PATH": str(DUCKDB.parent),
            "TMPDIR": str(self.temporary),
            "HOME": str(self.home),
            # DuckDB alone would shorten its tables, and print its errors as JSON.
            "AI_AGENT": "1",
        }
        self.admin = AdminClient({"bootstrap.servers": broker.bootstrap, "log_level": 0})

    def producer(self, **settings: Any) -> Producer:
        return Producer({"bootstrap.servers": self.broker.bootstrap, "enable.idempotence": True, **settings})

    def create(self, topic: str, partitions: int = 1, **configs: Any) -> None:
        """Creates a topic, and waits for its leaders."""
        self.admin.create_topics([NewTopic(topic, partitions, 1, config={"retention.ms": "-1", **configs})])[
            topic
        ].result(SECONDS_MAX)
        wait_until(
            lambda: self.yeoul("get-offsets", "--topic", topic).stdout.count(b"\n") == partitions,
            SECONDS_MAX,
            "leaders",
        )

    def fill(
        self,
        topic: str,
        records: Iterable[Any],
        partitions: int = 1,
        configs: Mapping[str, Any] | None = None,
        **settings: Any,
    ) -> None:
        """Creates a topic with these records. A record is a value, or a dictionary with the arguments of `produce`."""
        self.create(topic, partitions, **(configs or {}))
        producer = self.producer(**{"queue.buffering.max.messages": 0, "queue.buffering.max.kbytes": 2**21, **settings})
        errors = []
        producer.list_topics(topic, SECONDS_MAX)
        for record in records:
            arguments = record if isinstance(record, dict) else {"value": record}
            producer.produce(topic, on_delivery=lambda error, _: error and errors.append(error), **arguments)
        same((producer.flush(SECONDS_MAX), errors), (0, []))

    def settings(self, settings: Mapping[str, object]) -> str:
        """Returns the flag for these client settings."""
        path = self.home / "client.properties"
        path.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
        return f"--command-config={path}"

    def command(self, name: str, *words: str | Path, address: str | None = None) -> list[str | Path]:
        """The command line of `yeoul NAME`, for the broker or for another address."""
        return [yeoul_binary(), name, "--bootstrap-server", address or self.broker.bootstrap, *words]

    def yeoul(
        self, name: str, *words: str | Path, stdin: bytes = b"", address: str | None = None, **variables: str
    ) -> subprocess.CompletedProcess[bytes]:
        """Runs a command until it ends."""
        command, environment = self.command(name, *words, address=address), {**self.environment, **variables}
        return subprocess.run(
            command, input=stdin, capture_output=True, timeout=SECONDS_MAX, env=environment, cwd=self.home
        )

    def start(self, *words: str, **streams: Any) -> subprocess.Popen:
        """Starts `yeoul sql` in its own session, with DuckDB from the script in PACKAGES."""
        streams = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE, **streams}
        environment = {**self.environment, "PATH": str(PACKAGES), "TERM": "xterm"}
        return subprocess.Popen(
            self.command("sql", *words), env=environment, cwd=self.home, start_new_session=True, **streams
        )

    def output(self, *words: str, notice: str | None = None, **options: Any) -> bytes:
        """Returns the output of `yeoul sql`. It must succeed, and print this notice or none."""
        done = self.yeoul("sql", *words, **options)
        messages = done.stderr.decode()
        check(done.returncode == 0, f"exit code {done.returncode}: {messages}")
        check(notice in messages if notice else not messages, f"expected the notice {notice!r}, found {messages!r}")
        return done.stdout

    def rows(self, *words: str, **options: Any) -> list[dict[str, Any]]:
        """Returns the result of a query as dictionaries."""
        return json.loads(self.output("--output=json", *words, **options))

    def values(self, *words: str, **options: Any) -> list[list[Any]]:
        """Returns the result of a query as lists."""
        return [list(row.values()) for row in self.rows(*words, **options)]

    def types(self, topic: str) -> dict[str, str]:
        """Returns the type of each column."""
        return {row["column_name"]: row["column_type"] for row in self.rows(f"describe {topic}")}

    def fails(self, *words: str, code: int = 1, says: str, **options: Any) -> None:
        """Checks that `yeoul sql` fails with this message, and without output."""
        done = self.yeoul("sql", *words, **options)
        check(
            (done.returncode, done.stdout) == (code, b"") and says in done.stderr.decode(),
            f"expected {code} and {says!r}: {done}",
        )
