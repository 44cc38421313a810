"""The workflows for GitHub."""

import subprocess

from tests.harness.broker import REPOSITORY
from tests.harness.checks import check


def are_valid():
    done = subprocess.run(
        ["actionlint", *REPOSITORY.glob(".github/workflows/*")], capture_output=True, text=True, timeout=120
    )
    check(done.returncode == 0, done.stdout + done.stderr)


def run(suite):
    suite.step("actionlint accepts all workflows", are_valid)
