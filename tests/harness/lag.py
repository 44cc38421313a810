"""Runs `yeoul lag`, and the commands that it advises."""

import subprocess

from tests.harness.broker import yeoul_binary
from tests.harness.commands import yeoul

SECONDS_MAX = 90


def shell(line: str) -> subprocess.CompletedProcess[str]:
    """Runs a line as a user who has pasted it."""
    return subprocess.run(
        ["bash", "-c", f'yeoul() {{ "$0" "$@"; }}; {line}', yeoul_binary()],
        capture_output=True,
        text=True,
        timeout=SECONDS_MAX,
    )


def lag(bootstrap: str, *words: str) -> subprocess.CompletedProcess[str]:
    """Runs `yeoul lag`, and accepts any exit code."""
    return yeoul("lag", "--bootstrap-server", bootstrap, *words, code=None, seconds=SECONDS_MAX)
