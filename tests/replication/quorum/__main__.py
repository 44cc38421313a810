"""The metadata quorum of Yeoul works together with the controllers of Apache Kafka: as an observer, and as a voter."""

import sys
import tempfile

from tests.harness.kafka_tools import KafkaTools
from tests.harness.suite import Suite
from tests.replication.quorum.observer import Observer
from tests.replication.quorum.voters import Kills, Voters

CLUSTERS = {
    "observer": (Observer,),
    "static voters": (Voters, 0),
    "dynamic voters": (Voters, 1),
    "static kills": (Kills, 0),
    "dynamic kills": (Kills, 1),
}


def run(suite, name, cluster):
    """Runs the checks of a cluster until a check fails, because each check continues in the state of the previous check."""
    try:
        if not all(suite.step(f"{name}: {step.__doc__}", step) for step in cluster.steps()):
            for node in filter(lambda node: node.log.exists(), cluster.nodes):
                suite.last_words_of(node)
    finally:
        for node in cluster.nodes:
            node.kill()


def main():
    """Runs all clusters."""
    suite = Suite("quorum")
    with KafkaTools() as tools:
        for name, (kind, *arguments) in CLUSTERS.items():
            with tempfile.TemporaryDirectory(prefix="yeoul-quorum-") as home:
                run(suite, name, kind(home, tools, *arguments))
    return suite.end()


if __name__ == "__main__":
    sys.exit(main())
