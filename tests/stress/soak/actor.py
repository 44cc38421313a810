"""Runs a writer or a consumer of load.py as a process."""

import signal
import subprocess
from pathlib import Path

from tests.harness.broker import java, python
from tests.harness.checks import check

END_SECONDS_MAX = 300
CLIENTS = {
    "confluent": python("tests.stress.soak.with_confluent"),
    "kafka-python": python("tests.stress.soak.with_kafka_python"),
    "java": None,  # the command needs Kafka's jars, which may not exist yet
}


class Actor:
    """A client process. The test reads its output continuously. `command` replaces the client's program."""

    def __init__(self, home, client, name, words, command=None):
        self.client, self.name = client, name
        self.out, self.complaints = Path(home) / f"{name}.lines", Path(home) / f"{name}.log"
        self.rest = ""
        command = command or CLIENTS[client] or java([str(Path(__file__).with_name("Load.java"))])
        with self.out.open("wb") as out, self.complaints.open("wb") as complaints:
            self.process = subprocess.Popen([*command, *words], stdin=subprocess.DEVNULL, stdout=out, stderr=complaints)
        self.lines = self.out.open()

    def new_lines(self):
        """Returns the complete lines since the last call, split into words."""
        *lines, self.rest = (self.rest + self.lines.read()).split("\n")
        return [line.split(" ") for line in lines]

    def check_running(self):
        check(self.process.poll() is None, f"{self.name} exited with {self.process.returncode}: {self.last_words()}")

    def last_words(self):
        return self.complaints.read_text(errors="replace")[-1_500:]

    def kill(self):
        self.process.kill()
        self.process.wait()

    def end(self):
        """Sends SIGTERM, and checks the exit code."""
        self.process.send_signal(signal.SIGTERM)
        code = self.process.wait(END_SECONDS_MAX)
        check(code == 0, f"{self.name} exited with {code}: {self.last_words()}")
