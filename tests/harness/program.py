"""Starts, stops and kills long-running programs from Kafka's jars, and stores their output."""

import signal
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Self

from tests.harness.broker import java
from tests.harness.checks import check
from tests.harness.logs import spawn_logged

STOP_SECONDS_MAX = 60
# A JVM exits with 143 after SIGTERM, unless the program handles the signal.
CLEAN_ENDS = (0, 128 + signal.SIGTERM)


def write_properties(path: Path | str, properties: dict[str, Any]) -> str:
    """Writes a Java properties file, and returns its path."""
    Path(path).write_text("".join(f"{key}={value}\n" for key, value in properties.items()))
    return str(path)


class Program:
    """A Java class with its arguments, and the set of jars that contains it. The process is killed at the end of the `with` block."""

    def __init__(self, home: Path | str, name: str, arguments: Sequence[str | Path], jars: str = "connect") -> None:
        self.name, self.arguments, self.jars = name, arguments, jars
        self.log = Path(home) / f"{name}.log"
        self.process = None

    def start(self) -> Self:
        """Starts the program without waiting for it."""
        self.process = spawn_logged(java(self.arguments, jars=self.jars), self.log)
        return self

    def check_running(self) -> bool:
        """Fails with the last lines of output if the program has exited."""
        code = self.process.poll()
        check(code is None, f"{self.name} exited with {code}: {self.last_words()}")
        return True

    def stop(self) -> None:
        """Sends SIGTERM, and checks the exit code."""
        self.check_running()
        self.process.terminate()
        code = self.process.wait(STOP_SECONDS_MAX)
        check(code in CLEAN_ENDS, f"{self.name} exited with {code} after SIGTERM: {self.last_words()}")

    def kill(self) -> None:
        """Kills the process if it runs."""
        if self.process:
            self.process.kill()
            self.process.wait()

    def last_words(self) -> str:
        """Returns the end of the output."""
        return self.log.read_text(errors="replace")[-2000:]

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(self, *_: object) -> None:
        self.kill()
