"""Share groups and streams groups with real clients. `--only=AREA,AREA` selects areas."""

import sys
from pathlib import Path

TESTS = Path(__file__).resolve().parent.parent
sys.path[1:1] = [str(TESTS)]

from areas import run_areas  # noqa: E402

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

if __name__ == "__main__":
    sys.exit(run_areas("groups", AREAS, sys.argv[1:]))
