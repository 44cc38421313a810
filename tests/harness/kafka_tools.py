"""Runs Apache Kafka's command-line tools in one JVM, so that a suite does not start a JVM for each call."""

import atexit
import base64
import functools
import subprocess
from pathlib import Path

from tests.harness.broker import TEST_JVM, java
from tests.harness.checks import check

ALONE_SECONDS_MAX = 90


class KafkaTools:
    """The JVM. It exits at the end of the `with` block."""

    def __init__(self, jvm=TEST_JVM):
        self.command = java([str(Path(__file__).with_name("Calls.java"))], jvm)
        # (tool, arguments) of each call.
        self.called = []
        self.start()

    def start(self):
        self.process = subprocess.Popen(self.command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def restart(self):
        """Ends the clients that tools have left open. Each of them would keep connecting to its stopped broker."""
        self.__exit__()
        self.start()

    def call(self, tool, words, stdin):
        """Runs a tool, named by its class. Returns its exit code, standard output and standard error."""
        self.called.append((tool, list(words)))
        texts = [tool, *words, stdin]
        self.process.stdin.write(" ".join(base64.b64encode(text.encode()).decode() for text in texts) + "\n")
        self.process.stdin.flush()
        answer = self.process.stdout.readline().rstrip("\n").split(" ")
        check(len(answer) == 3, f"Kafka's tools returned no result: {answer}")
        return int(answer[0]), *(base64.b64decode(text).decode(errors="replace") for text in answer[1:])

    def call_alone(self, tool, words, stdin):
        """Runs the tool in a separate JVM, because some tools print their last lines while the JVM exits."""
        self.called.append((tool, list(words)))
        command = java([tool, *words], log_level="ERROR")
        done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=ALONE_SECONDS_MAX)
        return done.returncode, done.stdout, done.stderr

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()


@functools.cache
def shared_tools():
    """A JVM that starts with its first use and ends with the suite. It runs one call at a time."""
    tools = KafkaTools()
    atexit.register(tools.__exit__)
    return tools
