"""Tests Kafka Connect, Kafka Streams and MirrorMaker 2 with the broker. Kafka Streams uses both of its protocols.

Each system runs as in production. The test kills it and the broker with `kill -9`, and no data may be missing afterwards.
`tests/run systems --only=streams,mirror` runs only these two. The systems in `LONG` run only by name or with NIGHTLY=1.
"""

import sys
import tempfile

from tests.compatibility.systems import connect, mirror, streams, streams_cluster
from tests.data.schemas.registries import add_registry
from tests.harness.broker import Broker
from tests.harness.suite import Suite, selected

SYSTEMS = {
    "standalone": connect.standalone,
    "distributed": connect.distributed,
    "streams": streams.streams,
    "mirror": mirror.mirror,
    "streams-cluster": streams_cluster.streams_cluster,
}
LONG = ("standalone", "mirror", "streams-cluster")


def main():
    suite = Suite("systems")
    names = selected(suite, [name for name in SYSTEMS if name not in LONG], LONG)
    with (
        tempfile.TemporaryDirectory(prefix="yeoul-systems-") as home,
        add_registry(Broker(home, properties=streams.BROKER_PROPERTIES)) as broker,
    ):
        for name in names:
            SYSTEMS[name](suite, home, broker)
        suite.last_words_of(broker)
    return suite.end()


if __name__ == "__main__":
    sys.exit(main())
