"""Clients that break the rules or take more than their share. `--only=AREA` selects a file."""

import resource
import sys
from pathlib import Path

TESTS = Path(__file__).resolve().parent.parent
sys.path[1:1] = [str(TESTS), str(TESTS / "security")]

from areas import run_areas  # noqa: E402
from broker import default_kind  # noqa: E402

# Apache Kafka does not promise these limits.
OF_YEOUL = ["holders", "texts", "shapes", "tenants"]

if __name__ == "__main__":
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    sys.exit(run_areas("hostile", ["frames", *(OF_YEOUL if default_kind() == "yeoul" else [])], sys.argv[1:]))
