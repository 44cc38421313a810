"""Clusters that move between Apache Kafka and Yeoul. `--only=AREA,AREA` selects areas."""

import sys

from tests.harness.suite import run_areas

AREAS = """
hindrances
unchanged_files
guest_brokers
mixed_quorums
new_machines
upgraded_clusters
zookeeper_clusters
procedure
""".split()

if __name__ == "__main__":
    sys.exit(run_areas(__package__, AREAS))
