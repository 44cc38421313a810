"""The console and its JSON API, on real brokers. `--only=AREA,AREA` selects areas."""

import importlib
import sys
from pathlib import Path

TESTS = Path(__file__).resolve().parent.parent
sys.path[1:1] = [str(TESTS), str(TESTS / "security")]

from broker import Suite  # noqa: E402

# Each area is a module with a function `run(suite)`.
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


def main(words):
    only = [area for word in words if word.startswith("--only=") for area in word.removeprefix("--only=").split(",")]
    unknown = set(only) - {*AREAS, *BY_NAME}
    if unknown:
        return f"no area {', '.join(sorted(unknown))}: there are {', '.join(AREAS)}"
    suite = Suite("console")
    for area in only or AREAS:
        importlib.import_module(area).run(suite)
    return suite.end()


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
