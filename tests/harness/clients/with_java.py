"""Apache Kafka's Java client."""

from pathlib import Path

from tests.harness.broker import KAFKA_VERSION, java
from tests.harness.clients.lines import LineClient

SOURCE = Path(__file__).resolve().parent / "Client.java"


class Client(LineClient):
    """Client.java."""

    name = "java"
    version = KAFKA_VERSION

    def command(self) -> list[str | Path]:
        return java([str(SOURCE), self.bootstrap], log_level="ERROR")
