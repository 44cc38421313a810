"""TLS, logins, permissions, quotas and the audit trail. `--only=AREA,AREA` selects areas."""

import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from areas import run_areas  # noqa: E402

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
    sys.exit(run_areas("security", AREAS, sys.argv[1:]))
