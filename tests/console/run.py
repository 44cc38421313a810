"""The console and its JSON API, on real brokers. `--only=AREA,AREA` selects areas."""

import sys
from pathlib import Path

TESTS = Path(__file__).resolve().parent.parent
sys.path[1:1] = [str(TESTS), str(TESTS / "security")]

from areas import run_areas  # noqa: E402

AREAS = """
pages
safety
logins
groups
group_kinds
listener
changes
cluster
topics
figures
dashboards
browsers
""".split()
# These run only if `--only` names them.
BY_NAME = ["screenshots"]

if __name__ == "__main__":
    sys.exit(run_areas("console", AREAS, sys.argv[1:], BY_NAME))
