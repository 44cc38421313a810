"""Share groups and streams groups with real clients. `--only=AREA,AREA` selects areas."""

import importlib
import sys
from pathlib import Path

TESTS = Path(__file__).resolve().parent.parent
sys.path[1:1] = [str(TESTS)]

from broker import Suite  # noqa: E402

# Each area is a module with a function `run(suite)`.
AREAS = """
streams_groups
converting
share_tools
dead_letters
share_faults
share_members
share_delivery
remedies
""".split()


def main(words):
    only = [area for word in words if word.startswith("--only=") for area in word.removeprefix("--only=").split(",")]
    unknown = set(only) - set(AREAS)
    if unknown:
        return f"no area {', '.join(sorted(unknown))}: there are {', '.join(AREAS)}"
    suite = Suite("groups")
    for area in only or AREAS:
        importlib.import_module(area).run(suite)
    return suite.end()


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
