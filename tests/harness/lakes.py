"""Starts `yeoul lake`, and connects engines to its catalog."""

import importlib.util
import json
import os
import subprocess
import urllib.error
import urllib.request
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any

import duckdb
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic
from duckdb import DuckDBPyConnection

from tests.harness.broker import Broker, Runner, default_kind, yeoul_binary
from tests.harness.checks import check, wait_until
from tests.harness.commands import yeoul
from tests.harness.logs import spawn_logged
from tests.harness.ports import reserve_port

if TYPE_CHECKING:
    from pyiceberg.table import Table

PATIENCE_SECONDS = 120


class Lake(Runner):
    """A lake process. Its tables are in `home/lake` unless a location is given."""

    def __init__(
        self,
        broker: Broker,
        *flags: str | Path,
        location: str | None = None,
        environment: Mapping[str, str] | None = None,
        bootstrap: str | None = None,
        port: int | None = None,
        bind: str = "127.0.0.1",
        scheme: str = "http",
    ) -> None:
        self.location = location or str(broker.home.resolve() / "lake")
        port = port or reserve_port()
        self.url, self.log = f"{scheme}://127.0.0.1:{port}", broker.home / "lake.log"
        self.command = [
            yeoul_binary(),
            "lake",
            "--bootstrap-server",
            bootstrap or broker.bootstrap,
            "--location",
            self.location,
            "--listen",
            f"{bind}:{port}",
            *flags,
        ]
        if default_kind() != "yeoul" and "--topics" not in flags:
            self.command += ["--topics", "(?:t-|flights).*"]
        self.environment = {**os.environ, **(environment or {})}
        self.start()

    def start(self) -> None:
        """Starts the process, and waits until its catalog responds."""
        self.process = spawn_logged(self.command, self.log, env=self.environment)
        wait_until(self.answers, PATIENCE_SECONDS, "the catalog responds")

    def answers(self) -> object:
        """A true value if the catalog responds. Fails if the process has ended."""
        check(self.process.poll() is None, f"the lake exited: {self.last_words()}")
        try:
            return self.get("config")
        except OSError:
            return None

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def stop(self) -> None:
        """Sends SIGTERM, and waits for a clean exit."""
        self.process.terminate()
        check(self.process.wait(PATIENCE_SECONDS) == 0, f"the lake failed after SIGTERM: {self.last_words()}")

    def last_words(self) -> str:
        """The end of the log, which all lakes of one broker share."""
        return self.log.read_text(errors="replace")[-3000:]

    def get(self, path: str, **options: Any) -> Any:
        """The JSON of a path of the catalog. `options` are those of `urllib.request.Request`."""
        request = urllib.request.Request(f"{self.url}/v1/{path}", **options)
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(
            request, timeout=PATIENCE_SECONDS
        ) as response:
            return json.load(response)

    def metadata(self, table: str) -> dict[str, Any]:
        """Loads a table, which makes the lake commit. Of an incomplete table, it returns the last commit."""
        try:
            return self.get(f"namespaces/topics/tables/{table}")["metadata"]
        except urllib.error.HTTPError as error:
            if error.code == 503:
                with suppress(urllib.error.HTTPError):
                    return self.get(f"namespaces/snapshots/tables/{table}")["metadata"]
            raise

    def refusal(self, table: str) -> str | None:
        """The message with which the catalog refuses an incomplete table, or `None` if it serves the table."""
        try:
            self.get(f"namespaces/topics/tables/{table}")
        except urllib.error.HTTPError as error:
            check(error.code == 503, f"the catalog answers {error.code}")
            return json.load(error)["error"]["message"]
        return None

    def accept(self, topic: str, *flags: str) -> str:
        """Runs `yeoul lake accept`, and returns its output."""
        return yeoul("lake", "accept", topic, "--location", self.location, *flags, environment=self.environment).stdout

    def accept_recreation(self, topic: str, *flags: str) -> None:
        """Waits until a table has paused for a new topic with its name, and lets it continue."""
        wait_until(lambda: "created again" in (self.refusal(topic) or ""), PATIENCE_SECONDS, f"{topic} pauses")
        self.accept(topic, "--execute", *flags)

    def accept_lost_rows(self, topic: str) -> None:
        """Waits until the catalog refuses a table for the rows of lost records, and accepts them."""
        wait_until(lambda: "has lost" in (self.refusal(topic) or ""), PATIENCE_SECONDS, f"{topic} has lost rows")
        self.accept(topic, "--execute")

    def complete(self, table: str) -> dict[str, Any]:
        """Waits until the catalog calls the table complete and no column widens, and returns its metadata."""

        def loaded():
            metadata = self.metadata(table)
            return (
                metadata["properties"]["yeoul.complete"] == "true"
                and "yeoul.widening" not in metadata["properties"]
                and metadata
            )

        return wait_until(loaded, PATIENCE_SECONDS, f"{table} is complete", pause=0.1)

    @property
    def attach(self) -> str:
        """The statement that gives DuckDB the catalog as `lake`."""
        return f"attach 'yeoul' as lake (type iceberg, endpoint '{self.url}', authorization_type 'none')"

    def duckdb(self) -> DuckDBPyConnection:
        """A DuckDB connection with the catalog as `lake`."""
        return duckdb_with_iceberg().execute(self.attach)

    def pyiceberg(self, table: str, namespace: str = "topics", **properties: Any) -> "Table":
        """Loads a table with PyIceberg. `properties` are those of its catalog."""
        from pyiceberg.catalog.rest import RestCatalog

        return RestCatalog("lake", uri=self.url, **properties).load_table((namespace, table))


def duckdb_with_iceberg() -> DuckDBPyConnection:
    """Loads the extensions from their Python packages, because the tests have no access to DuckDB's repository."""
    connection = duckdb.connect(config={"autoinstall_known_extensions": False, "threads": 1})
    for name in ("httpfs", "avro", "iceberg"):
        connection.execute(load_extension(name))
    return connection


def load_extension(name: str) -> str:
    """The statement that loads an extension of DuckDB from its Python package."""
    (package,) = importlib.util.find_spec(f"duckdb_extension_{name}").submodule_search_locations
    return f"load '{next(Path(package).rglob('*.duckdb_extension'))}'"


def create_topic(broker: Broker, name: str, partitions: int = 1, **settings: str) -> None:
    """Creates a topic with a table. Apache Kafka has no such settings, so there the lake selects topics by name."""
    settings = {f"yeoul.table.{key.replace('_', '.')}": value for key, value in {"enable": "true", **settings}.items()}
    admin = AdminClient({"bootstrap.servers": broker.bootstrap, "log_level": 0})
    admin.create_topics([NewTopic(name, partitions, 1, config=settings if broker.kind == "yeoul" else {})])[
        name
    ].result(30)


def declare(broker: Broker, lake: Lake, topic: str, columns: str) -> dict[str, str]:
    """Changes `yeoul.table.columns`, and returns the table's properties when the lake has applied it."""
    change = (
        ["--add-config", f"yeoul.table.columns=[{columns}]"] if columns else ["--delete-config", "yeoul.table.columns"]
    )
    subprocess.run(
        [yeoul_binary(), "configs", "--bootstrap-server", broker.bootstrap, "--alter", "--topic", topic, *change],
        check=True,
        capture_output=True,
    )
    # A listing makes the lake read the settings at once.
    wait_until(
        lambda: (
            lake.get("namespaces/topics/tables")
            and lake.metadata(topic)["properties"].get("yeoul.declarations", "") == columns
        ),
        PATIENCE_SECONDS,
        "the table has the declarations",
    )
    return lake.complete(topic)["properties"]


def producer_for(broker: Broker, **settings: Any) -> Producer:
    """An idempotent producer that reconnects soon after a restart of the broker."""
    return Producer(
        {
            "bootstrap.servers": broker.bootstrap,
            "enable.idempotence": True,
            "linger.ms": 5,
            "log_level": 0,
            "reconnect.backoff.max.ms": 200,
            "queue.buffering.max.messages": 1_000_000,
            **settings,
        }
    )


def send(producer: Producer, topic: str, *values: dict[str, Any] | str | bytes | None, **fields: Any) -> None:
    """Returns when the broker has acknowledged the values. A dictionary is sent as JSON."""
    errors = []
    for value in values:
        producer.produce(
            topic,
            json.dumps(value) if isinstance(value, dict) else value,
            on_delivery=lambda error, _: errors.append(error),
            **fields,
        )
    check(producer.flush(PATIENCE_SECONDS) == 0 and not any(errors), f"records were not acknowledged: {errors[:3]}")


def summary(metadata: dict[str, Any]) -> dict[str, str]:
    """The summary of the current snapshot."""
    return metadata["snapshots"][-1]["summary"]
