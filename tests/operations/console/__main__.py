"""The console and its JSON API, on real brokers. `--only=AREA,AREA` selects areas."""

import os
import sys
from pathlib import Path

# The brokers find DuckDB among the programs of the Python packages.
os.environ["PATH"] += f":{Path(sys.executable).parent}"

from tests.harness.suite import run_areas

AREAS = """
pages
safety
logins
access
groups
group_kinds
listener
changes
cluster
outages
witness
topics
erasures
queries
planning
demo
figures
dashboards
browsers
""".split()
# These run only if `--only` names them.
BY_NAME = ["screenshots"]

if __name__ == "__main__":
    sys.exit(run_areas(__package__, AREAS, BY_NAME))
