"""Clusters that move between Apache Kafka and Yeoul. `--only=AREA,AREA` selects areas."""

import sys
from pathlib import Path

TESTS = Path(__file__).resolve().parent.parent
sys.path[1:1] = [str(TESTS), str(TESTS / "cluster"), str(TESTS / "clients"), str(TESTS / "security")]

from areas import run_areas  # noqa: E402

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
# These run only if `--only` names them.
BY_NAME = []

if __name__ == "__main__":
    sys.exit(run_areas("migration", AREAS, sys.argv[1:], BY_NAME))
