"""The clients of a cluster that moves: a JVM (Shop.java) and a process with librdkafka (shop_librdkafka.py).

| command | effect |
|---|---|
| `write`, `read` | starts the idempotent and transactional producers, or the groups |
| `status` | returns the running clients, their numbers of records, their errors, and each producer's longest wait since the last call |
| `pace MILLIS` | sets the pause between two rounds of each producer |
| `drain` | ends the producers after their last record |
| `fill NAME ADDRESS` | Java only: creates state of every kind, and leaves three transactions open |
| `inventory` | Java only: describes the state of the cluster |
| `resume NAME` | Java only: ends the open transactions, uses the other state of NAME, and returns the observations |
"""

import json
import select
import subprocess
import time
from collections.abc import Callable, Collection, Sequence
from pathlib import Path
from typing import Any, Self

from tests.harness.broker import Runner, java, python
from tests.harness.checks import check
from tests.harness.logs import spawn_logged
from tests.harness.migration.hosts import Hosts
from tests.harness.security.listeners import PASSWORD, USER

SECONDS_MAX = 240
WRITERS = [f"{client}-{kind}" for client in ("java", "librdkafka") for kind in ("idempotent", "transactional")]


class Program(Runner):
    """A process that answers each command with a line of JSON. Its log is `home/NAME.log`."""

    def __init__(self, home: Path | str, name: str, command: Sequence[str], cwd: Path | str | None = None) -> None:
        self.name, self.log = name, Path(home) / f"{name}.log"
        self.process = spawn_logged(
            command, self.log, cwd=cwd, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )

    def call(self, command: str) -> Any:
        """The result of a command, which must succeed."""
        print(command, file=self.process.stdin, flush=True)
        line = select.select([self.process.stdout], [], [], SECONDS_MAX)[0] and self.process.stdout.readline()
        answer = json.loads(line) if line else {"failure": "no answer"}
        check("result" in answer, f"{self.name}: {command}: {answer.get('failure')}\n{self.log.read_text()[-3000:]}")
        return answer["result"]


class Shop:
    """Both processes. They end with the `with` block."""

    def __init__(self, cluster: Hosts, jvm: Sequence[str]) -> None:
        self.cluster, identity = cluster, str(cluster.identity)
        settings = {
            "bootstrap.servers": cluster.bootstrap,
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": str(cluster.trusted),
            "ssl.certificate.location": identity,
            "ssl.key.location": identity,
            "sasl.mechanism": "SCRAM-SHA-512",
            "sasl.username": USER,
            "sasl.password": PASSWORD,
        }
        self.java = Program(
            cluster.home,
            "java",
            java([str(Path(__file__).with_name("Shop.java")), cluster.admin_settings()], jvm),
            cwd=cluster.home,
        )
        self.librdkafka = Program(
            cluster.home, "librdkafka", python("tests.harness.migration.shop_librdkafka", json.dumps(settings))
        )
        # The longest wait of each producer. The caller clears it.
        self.longest_ms = {}

    def write(self, pause_ms: int) -> None:
        """Grants the permissions, and starts the producers."""
        self.cluster.administer(
            f"acls --add --allow-principal User:{USER} --operation All --resource-pattern-type prefixed "
            "--topic shop. --group shop. --transactional-id shop."
        )
        self.call(f"pace {pause_ms}")
        self.call("write")

    def call(self, command: str) -> list:
        """The results of a command in both processes."""
        return [program.call(command) for program in (self.java, self.librdkafka)]

    def status(self) -> tuple[dict[str, int], set[str]]:
        """Returns the number of records of each client, and the running clients. Fails if an error has reached an application."""
        self.cluster.running_brokers()
        records, running = {}, set()
        for status in self.call("status"):
            check(not status["errors"], f"errors reached the applications: {status['errors'][:5]}")
            records |= status["records"]
            running.update(status["running"])
            self.longest_ms |= {
                name: max(millis, self.longest_ms.get(name, 0)) for name, millis in status["longest_ms"].items()
            }
        return records, running

    def wait_for(self, lagging: Callable[[dict[str, int], set[str]], Collection[str]], sentence: str) -> dict[str, int]:
        """Waits until lagging(records, running) returns no clients."""
        deadline = time.monotonic() + SECONDS_MAX
        while True:
            records, running = self.status()
            if not (names := lagging(records, running)):
                return records
            check(
                time.monotonic() < deadline,
                f"timed out, expected: {sentence}. {names} lag, and the clients have these records: {records}",
            )
            time.sleep(0.2)

    def advance(self) -> None:
        """Waits until each producer has completed two rounds, and each consumer has read further records."""
        before, _ = self.status()
        self.wait_for(
            lambda records, _: [name for name in records if records[name] < before[name] + 6], "all clients continue"
        )

    def finish(self) -> str:
        """Ends the producers, and waits until each group has read exactly their records."""
        self.call("drain")
        records = self.wait_for(lambda _, running: running.intersection(WRITERS), "the producers end")
        total = sum(records[name] for name in WRITERS)
        self.wait_for(
            lambda records, _: [name for name in records if name not in WRITERS and records[name] != total],
            f"each group reads {total} records",
        )
        return f"{total} records"

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: Any) -> None:
        self.java.__exit__()
        self.librdkafka.__exit__()
