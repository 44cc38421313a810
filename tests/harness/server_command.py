"""Runs `yeoul server` with the words that a user types, instead of the properties of a `Broker`."""

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path

from tests.harness.broker import START_SECONDS_MAX, yeoul_binary
from tests.harness.checks import check, wait_until
from tests.harness.logs import spawn_logged


@contextlib.contextmanager
def server(log: Path, last_line: str, *words: object, **variables: str) -> Iterator[str]:
    """Runs `yeoul server`, and returns its output up to a text."""
    log.unlink(missing_ok=True)
    with spawn_logged([yeoul_binary(), "server", *map(str, words)], log, env=os.environ | variables) as process:
        try:
            wait_until(
                lambda: last_line in log.read_text() or process.poll() is not None,
                START_SECONDS_MAX,
                f"the broker prints {last_line!r}",
            )
            check(process.poll() is None, f"the broker exited: {log.read_text()}")
            yield log.read_text()
        finally:
            process.kill()
