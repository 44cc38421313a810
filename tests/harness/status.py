"""Asks `yeoul status` about a cluster."""

import json
import subprocess

from tests.harness.broker import Broker
from tests.harness.checks import same, wait_until
from tests.harness.commands import yeoul

SECONDS_MAX = 60


def status(node: Broker, *flags: str) -> subprocess.CompletedProcess[str]:
    """Runs the command against a node, and accepts any exit code."""
    return yeoul("status", "--bootstrap-server", node.bootstrap, *flags, code=None)


def report_with(node: Broker, *kinds: str) -> dict:
    """Waits until the problems have exactly these kinds. Returns the report, and checks the exit code."""

    def kind_of(problem: dict) -> str:
        return problem["facts"].get("first", {}).get("fault", problem["facts"]["kind"])

    def ask() -> dict | None:
        done = status(node, "--output", "json")
        report = json.loads(done.stdout or "null")
        same(done.returncode, 0 if report and report["clientsWork"] else 1)
        return report if report and tuple(map(kind_of, report["problems"])) == kinds else None

    return wait_until(ask, SECONDS_MAX, f"the problems are {kinds}", 0.2)
