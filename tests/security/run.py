"""TLS, logins, permissions, quotas and the audit trail. `--only=AREA,AREA` selects areas."""

import importlib
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from broker import Suite  # noqa: E402

# Each area is a module with a function `run(suite)`.
AREAS = """
permissions
quotas
tokens
audit
logins
tls
tools
reported
other_clients
secured_cluster
""".split()


def main(words):
    only = [area for word in words if word.startswith("--only=") for area in word.removeprefix("--only=").split(",")]
    unknown = set(only) - set(AREAS)
    if unknown:
        return f"no area {', '.join(sorted(unknown))}: there are {', '.join(AREAS)}"
    suite = Suite("security")
    for area in only or AREAS:
        importlib.import_module(area).run(suite)
    return suite.end()


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
