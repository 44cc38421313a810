"""A cluster with a store for its tier and its backup."""

import contextlib
import json
import subprocess
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Self

from confluent_kafka import Producer

from tests.harness.broker import yeoul_binary
from tests.harness.checks import check
from tests.harness.clusters import COMBINED, SECONDS_MAX, Cluster
from tests.harness.console.web import Browser, add_console
from tests.harness.erasures import files_below
from tests.harness.object_stores import Link, Server

PROPERTIES = {
    "broker.heartbeat.interval.ms": 500,
    "broker.session.timeout.ms": 6_000,
    "leader.imbalance.check.interval.seconds": 86_400,
    "log.retention.ms": -1,
    "yeoul.journal.bytes.max": 16 << 20,
    "auto.create.topics.enable": "false",
    "group.share.assignment.interval.ms": 0,
    **{
        f"{name}.num.partitions": 1
        for name in ("offsets.topic", "transaction.state.log", "share.coordinator.state.topic")
    },
}
SHORT_INTERVALS = {
    "remote.log.manager.task.interval.ms": 200,
    "remote.log.manager.task.retry.backoff.max.ms": 1_000,
    "log.initial.task.delay.ms": 0,
    "log.retention.check.interval.ms": 200,
    "log.segment.delete.delay.ms": 0,
    "log.cleaner.backoff.ms": 200,
    "yeoul.tier.backup.interval.ms": 1_000,
    "yeoul.tier.heartbeat.interval.ms": 400,
}


class Directory(contextlib.nullcontext):
    """A store in the folder `path`, with the interface of the servers in `object_stores`."""

    def __init__(self, home: Path | str, bucket: str) -> None:
        super().__init__(self)
        self.path = Path(home, bucket)
        self.path.mkdir(parents=True)
        self.url = f"file://{self.path}"

    def keys(self) -> list[str]:
        return [str(path.relative_to(self.path)) for path in files_below(self.path)]

    def read(self, key: str) -> bytes:
        """The content of an object, which is empty if the object is missing."""
        with contextlib.suppress(FileNotFoundError):
            return (self.path / key).read_bytes()
        return b""


class TieredCluster(Cluster):
    """Each node has a console. If the store is a server, each node reaches it through its own `link`."""

    def __init__(
        self,
        home: Path | str,
        roles: Sequence[str],
        store: Directory | Server,
        properties: dict[str, Any] = SHORT_INTERVALS,
    ) -> None:
        super().__init__(
            home,
            roles,
            properties={
                **PROPERTIES,
                "remote.log.storage.system.enable": "true",
                "rsm.config.url": store.url,
                **properties,
            },
        )
        self.store = store
        self.links: list[Link] = []
        for node in map(add_console, self.nodes):
            if not isinstance(store, Directory):
                node.link = Link(store)
                self.links.append(node.link)
                node.extra |= {f"rsm.config.{key}": value for key, value in store.options(node.link.address).items()}

    def close(self) -> None:
        """Kills all nodes, and closes their links."""
        self.kill()
        for link in self.links:
            link.close()

    def __exit__(self, *failure: Any) -> None:
        super().__exit__(*failure)
        self.close()

    def restart(self) -> None:
        """Kills and starts all nodes, which empties their caches."""
        self.kill()
        self.start().wait_until_in_sync()

    def is_barred(self) -> bool:
        """Whether the cluster must claim its store before it may change it."""
        return json.loads(self.yeoul("storage", "claim", "--output", "json").stdout)["wasBarred"]

    def lift_bar(self) -> Self:
        """Waits until the cluster is barred from its store, and then claims the store."""
        self.wait_until_in_sync()
        self.until(self.is_barred, "the cluster is barred")
        self.yeoul("storage", "claim", "--execute")
        return self

    def metrics(self, name: str) -> list[float]:
        """The values of a metric on the running brokers that have it."""
        lines = [
            line for node in self.running_brokers() for line in Browser(node).get("/metrics").body.decode().splitlines()
        ]
        return [float(line.split()[-1]) for line in lines if line.startswith(name)]

    def wait_for_point(self) -> None:
        """Waits for a round that begins after this call. The restore point of an idle cluster stays the same from then on."""
        begin = time.monotonic()

        def is_younger() -> bool:
            waited = time.monotonic() - begin
            return any(age < waited for age in self.metrics("yeoul_backup_point_age_seconds"))

        self.until(is_younger, "a new round for a restore point succeeds")

    def lose_all_disks(self) -> None:
        """Kills all nodes, and starts an empty cluster with the same id, addresses and settings."""
        self.kill()
        for node in self.nodes:
            node.replace_disk()
        self.start()

    def yeoul(self, *words: object, code: int = 0, **options: Any) -> subprocess.CompletedProcess[str]:
        """Runs a command on this cluster, checks its exit code, and returns the finished process."""
        command = [yeoul_binary(), *map(str, words), "--bootstrap-server", self.bootstrap]
        done = subprocess.run(
            command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=SECONDS_MAX, **options
        )
        check(done.returncode == code, f"{words} exited with {done.returncode}: {done.stdout}{done.stderr}")
        return done

    def producer(self, **settings: Any) -> Producer:
        """An idempotent producer that reconnects quickly."""
        return Producer(
            {
                "bootstrap.servers": self.bootstrap,
                "enable.idempotence": True,
                "log_level": 0,
                "reconnect.backoff.max.ms": 200,
                **settings,
            }
        )

    def transactional_producer(self, name: str) -> Producer:
        """A producer with this transactional id, which is ready to begin a transaction."""
        producer = self.producer(**{"transactional.id": name})
        producer.init_transactions(SECONDS_MAX)
        return producer


def single_node(cluster: Cluster, name: str, properties: dict[str, Any] | None = None) -> TieredCluster:
    """Another cluster with its own store, in a folder of the first one. It has not started yet."""
    home = Path(cluster.home, name)
    return TieredCluster(home, [COMBINED], Directory(home, "store"), SHORT_INTERVALS | (properties or {}))
