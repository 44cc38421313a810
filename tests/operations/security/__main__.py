"""TLS, logins, permissions, quotas and the audit trail. `--only=AREA,AREA` selects areas."""

import sys

from tests.harness.suite import run_areas

AREAS = """
permissions
quotas
tokens
audit
exposure
logins
tls
tools
reported
other_clients
secured_cluster
""".split()

if __name__ == "__main__":
    sys.exit(run_areas(__package__, AREAS))
