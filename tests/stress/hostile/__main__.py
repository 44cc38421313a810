"""Clients that break the rules or take more than their share. `--only=AREA` selects a file."""

import resource
import sys

from tests.harness.broker import default_kind
from tests.harness.suite import run_areas

# Apache Kafka does not promise these limits.
OF_YEOUL = ["holders", "texts", "shapes", "tenants"]

if __name__ == "__main__":
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    sys.exit(run_areas(__package__, ["frames", *(OF_YEOUL if default_kind() == "yeoul" else [])]))
