"""Apache Kafka's Java client."""

from pathlib import Path

from tests.compatibility.clients.lines import LineClient
from tests.harness.broker import KAFKA_VERSION, java

SOURCE = Path(__file__).resolve().parent / "Client.java"


class Client(LineClient):
    """Client.java."""

    name = "java"
    version = KAFKA_VERSION

    def command(self):
        return java([str(SOURCE), self.bootstrap], log_level="ERROR")
