"""The Helm chart: its rendered objects, and at night its pods under the control plane of Kubernetes."""

import os
import subprocess
import sys

from tests.harness.suite import Suite, selected
from tests.operations.kubernetes import records, rendering, scenarios
from tests.operations.kubernetes.control_plane import control_plane

# The end of the first process ends all others, and removes their mounts and addresses.
ISOLATED = ["unshare", "--net", "--pid", "--mount-proc", "--kill-child"]


def main():
    suite = Suite("kubernetes")
    areas = selected(suite, ["rendering"], long=scenarios.AREAS)
    clusters = [area for area in areas if area in scenarios.AREAS]
    if clusters and os.getpid() != 1:
        return run_isolated()
    suite.step(records.anomalies.__doc__, records.anomalies)
    if "rendering" in areas:
        rendering.run(suite)
    if clusters:
        with control_plane() as folder:
            for area in clusters:
                scenarios.run(suite, folder, area)
    return suite.end()


def run_isolated():
    if subprocess.run([*ISOLATED, "true"]).returncode != 0:
        print("The pods need namespaces, so run the suite as root. --only=rendering needs no privileges.")
        return 3
    return subprocess.run([*ISOLATED, sys.executable, "-m", __package__, *sys.argv[1:]]).returncode


sys.exit(main())
