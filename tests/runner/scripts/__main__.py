"""The scripts that run the checks, in small repositories of their own. `--only=AREA,AREA` selects areas."""

import sys

from tests.harness.suite import run_areas

if __name__ == "__main__":
    sys.exit(run_areas(__package__, ["builds", "searches", "nights", "gates", "programs", "resources", "workflows"]))
