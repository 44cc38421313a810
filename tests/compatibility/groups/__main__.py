"""Share groups and streams groups with real clients. `--only=AREA,AREA` selects areas."""

import sys

from tests.harness.suite import run_areas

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
    sys.exit(run_areas(__package__, AREAS))
