"""Runs Apache Kafka's command-line tools in one JVM, so that a suite does not start a JVM for each call."""

import atexit
import base64
import functools
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Self

from tests.harness.broker import TEST_JVM, java
from tests.harness.checks import check

ALONE_SECONDS_MAX = 90
# The tools that need a JVM of their own.
ALONE = {"VerifiableProducer", "VerifiableConsumer"}


class KafkaTools:
    """The JVM. It exits at the end of the `with` block."""

    def __init__(self, jvm: Sequence[str] = TEST_JVM) -> None:
        self.command = java([str(Path(__file__).with_name("Calls.java"))], jvm)
        # (tool, arguments) of each call.
        self.called = []
        self.start()

    def start(self) -> None:
        self.process = subprocess.Popen(self.command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def restart(self) -> None:
        """Ends the clients that tools have left open. Each of them would keep connecting to its stopped broker."""
        self.__exit__()
        self.start()

    def call(self, tool: str, words: Sequence[str], stdin: str) -> tuple[int, str, str]:
        """Runs a tool, named by its class. Returns its exit code, standard output and standard error."""
        self.called.append((tool, list(words)))
        texts = [tool, *words, stdin]
        self.process.stdin.write(" ".join(base64.b64encode(text.encode()).decode() for text in texts) + "\n")
        self.process.stdin.flush()
        answer = self.process.stdout.readline().rstrip("\n").split(" ")
        check(len(answer) == 3, f"Kafka's tools returned no result: {answer}")
        output, errors = (base64.b64decode(text).decode(errors="replace") for text in answer[1:])
        return int(answer[0]), output, errors

    def call_alone(self, tool: str, words: Sequence[str], stdin: str) -> tuple[int, str, str]:
        """Runs the tool in a separate JVM, because some tools print their last lines while the JVM exits."""
        self.called.append((tool, list(words)))
        command = java([tool, *words], log_level="ERROR")
        done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=ALONE_SECONDS_MAX)
        return done.returncode, done.stdout, done.stderr

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.process.kill()
        self.process.wait()


@functools.cache
def shared_tools() -> KafkaTools:
    """A JVM that starts with its first use and ends with this process. It runs one call at a time."""
    tools = KafkaTools()
    atexit.register(tools.__exit__)
    return tools


class Tools:
    """Runs a tool and returns its output as text."""

    def __init__(self, bootstrap: str, jvm: KafkaTools) -> None:
        self.bootstrap = bootstrap
        self.jvm = jvm

    def call(self, name: str, arguments: Sequence[str], stdin: str = "") -> tuple[int, str, str]:
        """Runs a tool and returns exit code, standard output and standard error."""
        call = self.jvm.call_alone if name in ALONE else self.jvm.call
        return call(f"org.apache.kafka.tools.{name}", ["--bootstrap-server", self.bootstrap, *arguments], stdin)

    def run(self, name: str, *arguments: str, stdin="") -> str:
        """The standard output of a tool that must succeed."""
        code, out, error = self.call(name, arguments, stdin)
        check(code == 0, f"{name} exited with {code}: {out[-300:]}{error[-600:]}")
        return out

    def refused(self, name: str, *arguments: str) -> str:
        """The error message of a tool that must fail."""
        code, out, _ = self.call(name, arguments)
        check(code == 1, f"{name} {arguments} exited with {code}: {out[-300:]}")
        return out
