"""Group id collisions, the causes of lag and their remedies, with real clients. For Yeoul only. `--only=AREA,AREA` selects areas."""

import pkgutil
import sys
from pathlib import Path

from tests.harness.suite import run_areas

# An area is a file whose name starts with `check_`. The other files are the programs and fixtures of the areas.
AREAS = [
    module.name for module in pkgutil.iter_modules([str(Path(__file__).parent)]) if module.name.startswith("check_")
]

if __name__ == "__main__":
    sys.exit(run_areas(__package__, AREAS))
