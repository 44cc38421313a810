"""Runs `yeoul views run`, and compares each view with its SELECT in `yeoul sql`.

with Views(cluster, "shop", {"sold": "select item, sum(units) as units from sales group by all"}) as views:
    produce(cluster, "sales", {"item": "pen", "units": 2})
    views.check()
    assert views.rows("sold") == [{"item": "pen", "units": "2"}]
"""

import contextlib
import json
import os
import signal
import subprocess
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Self

from confluent_kafka import Producer

from tests.harness.broker import Broker, yeoul_binary
from tests.harness.checks import Failure, check, same, shortened, wait_until
from tests.harness.clusters import SECONDS_MAX, Cluster
from tests.harness.commands import yeoul
from tests.harness.isolation import read_committed
from tests.harness.logs import spawn_logged
from tests.harness.sql_shell import DUCKDB

ENVIRONMENT = {**os.environ, "PATH": f"{DUCKDB.parent}{os.pathsep}{os.environ['PATH']}", "TZ": "UTC"}
PROGRESS_KEY = b"\x1fyeoul.view"
AS_OF_HEADER = "yeoul.view.as_of_ms"

# Each value is the text that DuckDB gives it, so that decimals and times stay exact.
Row = dict[str, str | None]


def produce(cluster: Cluster | Broker, topic: str, *values: object, **fields: Any) -> None:
    """Writes each value as JSON, and `None` as a tombstone. `fields` are `key`, `partition` and `timestamp`."""
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True, "log_level": 0})
    errors = []
    producer.list_topics(topic, SECONDS_MAX)
    for value in values:
        text = None if value is None else json.dumps(value)
        producer.produce(topic, text, on_delivery=lambda error, _: error and errors.append(error), **fields)
    same((producer.flush(SECONDS_MAX), errors), (0, []))


def query(cluster: Cluster | Broker, select: str, *flags: str | Path) -> list[Row]:
    """The sorted rows of a SELECT in `yeoul sql`."""
    as_text = f"select columns(*)::varchar from ({select})"
    words = ["sql", "--bootstrap-server", cluster.bootstrap, *flags, "--output=json", as_text]
    return sorted(json.loads(yeoul(*words, environment=ENVIRONMENT).stdout), key=repr)


def without_own_columns(row: Row) -> Row:
    return {name: it for name, it in row.items() if not name.startswith("_")}


def difference_of(view: str, found: list[Row], expected: list[Row]) -> str | None:
    lacking = [row for row in expected if row not in found]
    extra = [row for row in found if row not in expected]
    if lacking or extra or len(found) != len(expected):
        return shortened(f"{view} lacks {lacking}, and wrongly has {extra}", 4_000)
    return None


class Views:
    """The file `NAME.sql` with a view for each of `selects`, and its runner.

    As a context, it starts the runner, waits until the views are current, and kills the runner at the end.
    Two objects with the same name are two runners of one file. `flags` apply at the next start.
    """

    def __init__(self, cluster: Cluster | Broker, name: str, selects: Mapping[str, str], *flags: str | Path) -> None:
        self.cluster = cluster
        self.file = Path(cluster.home, f"{name}.sql")
        self.flags = list(flags)
        self.process = None
        self.write(selects)

    def write(self, selects: Mapping[str, str]) -> None:
        """Replaces the file. A runner reads it only at its start."""
        self.selects = dict(selects)
        self.file.write_text("".join(f"create materialized view {name} as {it};\n" for name, it in selects.items()))

    def command(self, action: str, *words: str | Path) -> list[str | Path]:
        """The arguments of `yeoul views ACTION` for this file."""
        return ["views", action, self.file, "--bootstrap-server", self.cluster.bootstrap, *words]

    def run(self, action: str, *words: str | Path, code: int | None = 0) -> subprocess.CompletedProcess[str]:
        """Runs `yeoul views ACTION FILE` to its end, and checks the exit code."""
        return yeoul(*self.command(action, *words), code=code, environment=ENVIRONMENT)

    def spawn(self) -> Self:
        """Starts the runner in its own process group, with a new log."""
        starts = len(list(self.file.parent.glob(f"{self.file.stem}.*.log")))
        self.log = self.file.with_suffix(f".{starts + 1}.log")
        command = [yeoul_binary(), *self.command("run", *self.flags)]
        self.process = spawn_logged(command, self.log, env=ENVIRONMENT, start_new_session=True)
        return self

    def start(self) -> Self:
        """Starts the runner, and waits until all views have caught up."""
        self.spawn().wait_for_message("current")
        return self

    def messages(self) -> str:
        """The output since the last start."""
        return self.log.read_text(errors="replace")

    def wait_for_message(self, words: str) -> None:
        """Waits until the runner has printed these words. Fails if it exits without them."""

        def has_printed() -> bool:
            code = self.process.poll()
            is_found = words in self.messages()
            check(is_found or code is None, f"the runner exited with {code}: {self.messages()}")
            return is_found

        wait_until(has_printed, SECONDS_MAX, f"the runner prints {words!r}")

    def stop(self) -> None:
        """Sends SIGTERM, and waits for a clean exit."""
        self.process.terminate()
        check(self.process.wait(SECONDS_MAX) == 0, f"the runner failed after SIGTERM: {self.messages()}")

    def kill(self) -> None:
        """Kills the runner and its DuckDB, if they run."""
        if self.process and self.process.poll() is None:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self.process.pid, signal.SIGKILL)
            self.process.wait()

    def rows(self, view: str, *flags: str | Path) -> list[Row]:
        """The sorted rows of a view, without the records' own columns. `flags` are those of `yeoul sql`."""
        return sorted(map(without_own_columns, query(self.cluster, f"from {view}", *flags)), key=repr)

    def difference(self, view: str, *flags: str | Path) -> str | None:
        """How a view differs from its SELECT now, or `None` if both have the same rows."""
        expected = query(self.cluster, self.selects[view], *flags)
        return difference_of(view, self.rows(view, *flags), expected)

    def differences(self) -> list[str]:
        """How the views differ from their SELECTs now. One command reads all of them."""
        selects = [*self.selects.values(), *(f"from {view}" for view in self.selects)]
        parts = [
            f"select {number} as part, to_json(it) as cells from (select columns(*)::varchar from ({select})) it"
            for number, select in enumerate(selects)
        ]
        results = [[] for _ in selects]
        for row in query(self.cluster, " union all ".join(parts)):
            results[int(row["part"])].append(without_own_columns(json.loads(row["cells"])))

        count = len(self.selects)
        return list(filter(None, map(difference_of, self.selects, results[count:], results[:count], strict=True)))

    def as_of_ms(self, view: str) -> int:
        """The time in the view's newest progress record, or 0 before its rows are complete."""
        headers = {}
        for message in read_committed(self.cluster.bootstrap, view):
            if message.key() == PROGRESS_KEY:
                headers = dict(message.headers())
        return int(headers.get(AS_OF_HEADER, 0))

    def wait_until_current(self, *views: str) -> None:
        """Waits until these views, by default all, claim to have each record that was acknowledged before this call."""
        now_ms = time.time() * 1000
        for view in views or self.selects:
            wait_until(lambda view=view: self.as_of_ms(view) > now_ms, SECONDS_MAX, f"{view} is current", pause=0.2)

    def check(self, *views: str, flags: tuple[str | Path, ...] = ()) -> None:
        """Waits until each of these views equals its SELECT, by default all of them. Nobody may write meanwhile."""
        for view in views or self.selects:
            try:
                wait_until(lambda view=view: not self.difference(view, *flags), SECONDS_MAX, "equal rows", pause=0.2)
            except Failure as failure:
                raise Failure(f"{failure}; {self.difference(view, *flags)}") from None

    def __enter__(self) -> Self:
        with contextlib.ExitStack() as on_failure:
            on_failure.push(self)
            self.start()
            on_failure.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()
