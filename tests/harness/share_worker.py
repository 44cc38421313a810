"""Java's share consumer as a process. The value of each record tells it how to acknowledge the record."""

import subprocess
import threading
from pathlib import Path

from tests.harness.broker import Runner, java
from tests.harness.clusters import Cluster
from tests.harness.logs import spawn_logged

GROUP, TOPIC = "workers", "jobs"


class Worker(Runner):
    """The consumer, with the (partition, offset) pairs of its output."""

    def __init__(self, cluster: Cluster) -> None:
        self.delivered, self.finished, self.repeated = set(), set(), []
        self.command = java([str(Path(__file__).with_name("ShareWorker.java")), cluster.bootstrap, GROUP, TOPIC])
        self.log = Path(cluster.home, "worker.log")
        self.start()

    def start(self) -> None:
        """Starts the process with an empty log."""
        self.log.write_bytes(b"")
        self.process = spawn_logged(self.command, self.log, stdout=subprocess.PIPE, text=True)
        threading.Thread(target=self.follow, daemon=True).start()

    def follow(self) -> None:
        """Notes each line of the output, until the process ends."""
        for event, *place in map(str.split, self.process.stdout):
            if event in ("delivered", "finished"):
                place = tuple(map(int, place))
                if event == "delivered" and place in self.finished:
                    self.repeated.append(place)
                getattr(self, event).add(place)
