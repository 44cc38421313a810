"""A broker on a machine with little memory. It mounts a file over /proc/meminfo to simulate it, and therefore needs root."""

from pathlib import Path

from tests.harness.broker import Broker
from tests.harness.logs import spawn_logged

# The tests open many connections at once. A full accept queue would delay each further connection by a second.
BACKLOG = {"socket.listen.backlog.size": "4096"}

MEMORY_MB = 256


class Small(Broker):
    """A broker in its own mount namespace, so that no other process sees the file."""

    def __init__(
        self, home: Path | str, memory_mb: int = MEMORY_MB, properties: dict[str, object] | None = None
    ) -> None:
        super().__init__(home, properties={**BACKLOG, **(properties or {})})
        self.memory_mb = memory_mb
        # Variables of the broker, in the form NAME=VALUE.
        self.environment: list[str] = []

    def spawn(self) -> None:
        """Starts the broker behind the mount."""
        meminfo = self.home / "meminfo"
        meminfo.write_text(f"MemTotal: {self.memory_mb * 1024} kB\n")

        mount = ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /proc/meminfo && exec "$@"', meminfo]
        server = [*self.commands()[1], self.write_properties()]
        self.process = spawn_logged(["env", *self.environment, *mount, *server], self.log)
