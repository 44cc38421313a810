"""How a test names the clusters on which it runs. conftest.py starts and stops them."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

import pytest

from tests.harness.broker import default_kind
from tests.harness.clusters import BROKER, COMBINED, CONTROLLER, Cluster, Node
from tests.harness.layouts import parameter
from tests.harness.ports import reserve_port

KAFKA, YEOUL, TESTED = "apache-kafka", "yeoul", default_kind()
SEPARATE = [BROKER, BROKER, BROKER, CONTROLLER]
RACKS = {1: "east", 2: "east", 3: "west"}
PROPERTIES = {
    "broker.heartbeat.interval.ms": 500,
    "broker.session.timeout.ms": 6_000,
    "leader.imbalance.check.interval.seconds": 86_400,
}


def do_nothing(_):
    pass


@dataclass(frozen=True)
class Layout:
    """The nodes and the settings of a cluster."""

    name: str
    roles: Sequence[str]
    properties: dict = field(default_factory=dict)
    # A kind for all nodes, or one for each.
    kinds: str | Sequence[str] = TESTED
    configure: Callable[[Node], None] = do_nothing
    # Further checks after the last test.
    check_running: Callable[[Cluster], None] = do_nothing
    check_stopped: Callable[[Cluster], None] = do_nothing
    is_nightly: bool = False

    @property
    def area(self) -> str:
        """The word with which `--only` selects its tests: the part of `name` before a comma."""
        return self.name.partition(",")[0].replace(" ", "-")

    def cluster_in(self, home: Path) -> Cluster:
        """A new cluster that is down."""
        kinds = [self.kinds] * len(self.roles) if isinstance(self.kinds, str) else self.kinds
        cluster = Cluster(str(home), self.roles, kinds, PROPERTIES | self.properties)
        for node in cluster.brokers:
            node.extra["broker.rack"] = RACKS.get(node.id, "west")
        for node in cluster.nodes:
            self.configure(node)
        return cluster

    def at_night(self, name: str, **changes) -> "Layout":
        """A variant of this layout."""
        return replace(self, name=name, is_nightly=True, **changes)

    def with_kafka(self) -> list["Layout"]:
        """This layout, and at night two variants that also have nodes of Apache Kafka."""
        count = len(self.roles)
        return [
            self,
            self.at_night(f"{self.name}, Kafka first", kinds=[KAFKA, TESTED, TESTED, TESTED][:count]),
            self.at_night(f"{self.name}, Yeoul first", kinds=[TESTED, KAFKA, TESTED, KAFKA][:count]),
        ]


def runs_on(*layouts: Layout) -> pytest.MarkDecorator:
    """A marker that runs a test once for each layout, with the fixture `cluster`."""
    parameters = [parameter(it, pytest.mark.area(it.area), is_nightly=it.is_nightly) for it in layouts]
    return pytest.mark.parametrize("layout", parameters)


def add_directory_and_http(node: Node) -> None:
    """Adds a second log directory and an HTTP listener."""
    if BROKER in node.roles:
        node.extra["log.dirs"] = f"{node.data},{node.home / 'other'}"
    if node.kind == YEOUL:
        node.extra["yeoul.http.listener"] = f"{node.host}:{reserve_port()}"


# admin.py and envelopes.py share it.
ADMIN = Layout(
    "admin", [COMBINED, COMBINED, BROKER, CONTROLLER], {"queued.max.requests": 20}, configure=add_directory_and_http
)
