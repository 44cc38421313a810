"""The workflows for GitHub."""

import subprocess

from tests.harness.broker import REPOSITORY


def test_actionlint_accepts_all_workflows():
    done = subprocess.run(
        ["actionlint", *REPOSITORY.glob(".github/workflows/*")], capture_output=True, text=True, timeout=120
    )
    assert done.returncode == 0, done.stdout + done.stderr
