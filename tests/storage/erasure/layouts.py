"""The clusters of the tests."""

import contextlib
from collections.abc import Callable, Sequence
from typing import NamedTuple

from tests.harness.clusters import BROKER, COMBINED, CONTROLLER, Cluster, Node

SINGLE, SEPARATE = [COMBINED], [BROKER, BROKER, BROKER, CONTROLLER]
PROPERTIES = {
    "broker.heartbeat.interval.ms": 500,
    "broker.session.timeout.ms": 6_000,
    "leader.imbalance.check.interval.seconds": 86_400,
    "log.retention.ms": -1,
    "log.cleaner.backoff.ms": 200,
    "yeoul.journal.bytes.max": 16 << 20,
    # An erasure must not depend on the usual removal of deleted files.
    "log.segment.delete.delay.ms": 3_600_000,
    "group.share.assignment.interval.ms": 0,
    "group.share.min.record.lock.duration.ms": 2_000,
    "group.share.record.lock.duration.ms": 2_000,
    **{
        f"{name}.num.partitions": 1
        for name in ("offsets.topic", "transaction.state.log", "share.coordinator.state.topic")
    },
}


class Layout(NamedTuple):
    """The roles of a cluster's nodes, and a function that changes each node before its first start."""

    name: str
    roles: Sequence[str]
    configure: Callable[[Node], None] = lambda node: None

    @contextlib.contextmanager
    def create(self, home):
        cluster = Cluster(str(home), self.roles, properties=PROPERTIES)
        for node in cluster.nodes:
            self.configure(node)
        try:
            yield cluster
        finally:
            cluster.kill()
