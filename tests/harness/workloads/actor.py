"""Runs a writer or a consumer of load.py as a process."""

import signal
from collections.abc import Sequence
from pathlib import Path

from tests.harness.broker import java, python
from tests.harness.checks import check
from tests.harness.logs import spawn_logged

END_SECONDS_MAX = 300
CLIENTS = {
    "confluent": python("tests.harness.workloads.with_confluent"),
    "kafka-python": python("tests.harness.workloads.with_kafka_python"),
    "java": None,  # the command needs Kafka's jars, which may not exist yet
}


class Actor:
    """A client process. The test reads its output continuously. `command` replaces the client's program."""

    def __init__(
        self, home: Path | str, client: str, name: str, words: Sequence[str], command: Sequence[str] | None = None
    ) -> None:
        self.client, self.name = client, name
        self.out, self.complaints = Path(home) / f"{name}.lines", Path(home) / f"{name}.log"
        self.rest = ""
        command = command or CLIENTS[client] or java([str(Path(__file__).with_name("Load.java"))])
        self.complaints.write_bytes(b"")
        with self.out.open("wb") as out:
            self.process = spawn_logged([*command, *words], self.complaints, stdout=out)
        self.lines = self.out.open()

    def new_lines(self) -> list[list[str]]:
        """Returns the complete lines since the last call, split into words."""
        *lines, self.rest = (self.rest + self.lines.read()).split("\n")
        return [line.split(" ") for line in lines]

    def check_running(self) -> None:
        check(self.process.poll() is None, f"{self.name} exited with {self.process.returncode}: {self.last_words()}")

    def last_words(self) -> str:
        """The end of the client's standard error."""
        return self.complaints.read_text(errors="replace")[-1_500:]

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def end(self) -> None:
        """Sends SIGTERM, and checks the exit code."""
        self.process.send_signal(signal.SIGTERM)
        code = self.process.wait(END_SECONDS_MAX)
        check(code == 0, f"{self.name} exited with {code}: {self.last_words()}")
