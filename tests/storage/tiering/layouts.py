"""The clusters of the tests."""

import contextlib
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from tests.harness.clusters import BROKER, COMBINED, CONTROLLER, WITH_WITNESS
from tests.harness.object_stores import SeaweedFs
from tests.harness.tier.clusters import SHORT_INTERVALS, Directory, TieredCluster

SINGLE, THREE = [COMBINED], [COMBINED] * 3
# These have a separate controller.
ONE_BROKER = [BROKER, CONTROLLER]
TWO_BROKERS = [BROKER, BROKER, CONTROLLER]
THREE_BROKERS = [BROKER, BROKER, BROKER, CONTROLLER]

AUTHORIZER = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
}


class Layout(NamedTuple):
    """The roles of a cluster's nodes, the class of its store, and the settings of its nodes."""

    name: str
    roles: Sequence[str]
    store: Callable[..., Any] = Directory
    properties: dict[str, Any] = SHORT_INTERVALS

    @contextlib.contextmanager
    def create(self, home):
        with (
            self.store(home / "store", "tier") as store,
            contextlib.closing(TieredCluster(str(home), self.roles, store, self.properties)) as cluster,
        ):
            yield cluster


# Each of these has tests in two files.
TOTAL_LOSS = Layout("total loss", THREE, properties=SHORT_INTERVALS | AUTHORIZER)
S3_CLUSTER = Layout("S3 cluster", THREE, SeaweedFs, SHORT_INTERVALS | AUTHORIZER)
FURTHER_CLIENTS = Layout("further clients", SINGLE)
WITNESSED = Layout("witness", WITH_WITNESS)
