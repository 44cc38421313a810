"""Other Kafka brokers beside Yeoul. Each line of the environment variable PEERS is `NAME=COMMAND`.

A shell runs the command with the variables PORT, DATA and PROPERTIES: the port for clients on 127.0.0.1, an empty directory,
and a file with Kafka's settings for both. The command's own process must be the broker, because the benchmarks measure and kill it.
"""

import os
import struct
import sys
from typing import Any

from tests.harness.broker import Broker, ask, frame
from tests.harness.checks import check
from tests.harness.logs import spawn_logged


def commands_in(text: str) -> dict[str, str]:
    """Returns the command of each peer, by the title of its column."""
    commands: dict[str, str] = {}
    for line in filter(str.strip, text.splitlines()):
        name, _, command = (part.strip() for part in line.partition("="))
        if not name or not command or "," in name or name in commands:
            sys.exit(f"Each line of PEERS must be NAME=COMMAND, with a name of its own that has no comma: {line}")
        commands[name] = command
    return commands


COMMANDS = commands_in(os.environ.get("PEERS", ""))


class Peer(Broker):
    """A single node. Its `kind` is its name in PEERS."""

    process: Any

    def format(self) -> None:
        """The command prepares its directory itself."""

    def spawn(self, *_: str) -> None:
        variables = {"PORT": str(self.port), "DATA": str(self.data), "PROPERTIES": self.write_properties()}
        command = ["sh", "-c", f"exec {COMMANDS[self.kind]}"]
        self.process = spawn_logged(command, self.log, env=os.environ | variables)

    def answers(self) -> bool:
        """Asks with version 4 of Metadata, because some brokers serve no older one."""
        check(self.process.poll() is None, f"{self.kind} has exited: {self.last_words()}")
        try:
            _throttle_ms, broker_count = struct.unpack_from(">ii", ask(self.port, frame(3, 4, bytes(5))))
        except OSError, struct.error:
            return False
        return bool(broker_count)

    def check_clean_exit(self) -> None:
        """Brokers differ in their exit codes after a signal."""
        self.ended("SIGTERM")
