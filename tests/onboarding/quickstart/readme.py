"""The README's quickstart: start `yeoul server` without a file, create a topic, write lines, and read them with Yeoul's tools and kcat.

The test reads the address from the server's output, as a user does.
"""

import os
import re
import signal
import subprocess
from pathlib import Path

import pytest

from tests.harness.broker import START_SECONDS_MAX, STOP_SECONDS_MAX, lists_a_broker, yeoul_binary
from tests.harness.checks import wait_until
from tests.harness.logs import spawn_logged
from tests.onboarding.quickstart.first_minutes import yeoul

pytestmark = pytest.mark.yeoul_only

TOPIC = "quickstart"
LINES = ["first line", "second line", "여울"]
ADDRESS = re.compile(r"127\.0\.0\.1:(\d+)")


class Quickstart:
    """An empty home directory, and the server that runs in it."""

    def __init__(self, home):
        self.home = Path(home)
        self.environment = {**os.environ, "HOME": str(home), "XDG_DATA_HOME": str(self.home / "share"), "NO_COLOR": "1"}
        self.process = None
        self.address = None

    def said(self):
        """Returns the server's output."""
        return (self.home / "said").read_text(errors="replace")

    def start(self):
        (self.home / "said").unlink(missing_ok=True)
        self.process = spawn_logged([yeoul_binary(), "server"], self.home / "said", cwd=self.home, env=self.environment)
        wait_until(self.answers, START_SECONDS_MAX, "the server prints an address and responds there")
        self.address = f"127.0.0.1:{self.port()}"

    def port(self):
        """Returns the port of the first address in the output."""
        found = ADDRESS.search(self.said())
        return int(found.group(1)) if found else None

    def answers(self):
        assert self.process.poll() is None, f"the server exited with {self.process.poll()}: {self.said()[-500:]}"
        return self.port() and lists_a_broker(self.port())

    def stop(self, with_signal):
        self.process.send_signal(with_signal)
        code = self.process.wait(STOP_SECONDS_MAX)
        assert code == 0, f"the server exited with {code}: {self.said()[-500:]}"

    def yeoul(self, *arguments, stdin=""):
        """Runs one of Yeoul's tools, which must succeed, and returns its standard output."""
        command = [yeoul_binary(), *arguments, "--bootstrap-server", self.address]
        done = subprocess.run(
            command, input=stdin, capture_output=True, text=True, timeout=60, cwd=self.home, env=self.environment
        )
        assert done.returncode == 0, (
            f"{' '.join(arguments)} exited with {done.returncode}: {done.stdout[-300:]}{done.stderr[-500:]}"
        )
        return done.stdout

    def consume(self):
        came = self.yeoul("console-consumer", "--topic", TOPIC, "--from-beginning", "--max-messages", str(len(LINES)))
        assert came.splitlines() == LINES, f"`console-consumer` printed {came!r}"


@pytest.fixture
def server(tmp_path):
    """Starts `yeoul server` in an empty home directory."""
    server = Quickstart(tmp_path)
    try:
        server.start()
        yield server
    finally:
        if server.process:
            server.process.kill()
            server.process.wait()


def test_the_server_listens_on_loopback_addresses_only(server):
    """Checks that every listening socket is bound to a loopback address."""
    inodes = {os.readlink(entry) for entry in Path(f"/proc/{server.process.pid}/fd").iterdir() if entry.is_symlink()}
    for table, loopback in (("tcp", "0100007F"), ("tcp6", "0" * 24 + "01000000")):
        for line in Path(f"/proc/net/{table}").read_text().splitlines()[1:]:
            words = line.split()
            if words[3] == "0A" and f"socket:[{words[9]}]" in inodes:
                assert words[1].startswith(loopback), f"the server listens on {words[1]}"


def test_lines_are_written_read_and_kept_across_a_restart(server):
    # Create, list and describe a topic.
    said = server.yeoul("topics", "--create", "--topic", TOPIC, "--partitions", "1")
    assert said.strip().endswith(f"Created topic {TOPIC}."), f"`topics --create` printed {said!r}"
    assert TOPIC in server.yeoul("topics", "--list").split(), "`topics --list` does not list the topic"

    described = server.yeoul("topics", "--describe", "--topic", TOPIC)
    assert "PartitionCount: 1" in described, f"`topics --describe` printed {described!r}"

    server.yeoul("console-producer", "--topic", TOPIC, stdin="".join(line + "\n" for line in LINES))
    server.consume()

    # kcat reads the same lines.
    command = ["kcat", "-b", server.address, "-C", "-t", TOPIC, "-o", "beginning", "-e", "-q"]
    came = subprocess.run(command, capture_output=True, text=True, timeout=60)
    assert came.stdout.splitlines() == LINES, f"kcat printed {came.stdout!r} {came.stderr!r}"

    server.stop(signal.SIGTERM)
    server.start()
    server.consume()

    server.stop(signal.SIGINT)


def test_commands_without_an_address(server):
    """Without an address the commands use the default one, and `yeoul help` works."""
    assert server.address == "127.0.0.1:9092"

    done = yeoul("produce", "--topic", "short", input="one\n")
    assert done.returncode == 0, f"produce said {done.stderr}"

    done = yeoul("consume", "--topic", "short", "--from-beginning", "--max-messages", "1")
    assert done.stdout == "one\n", f"consume printed {done.stdout}{done.stderr}"
    assert "short" in yeoul("topics", "--list").stdout.split(), "the topic is not listed"
    assert yeoul("help", "topics").stdout == yeoul("topics", "--help").stdout, "help is not --help"
    assert "short" in yeoul("kafka-topics.sh", "--list").stdout.split(), "the name of Kafka's script is not a command"
