"""Starts processes with a log, and remembers the logs, so that the report of a failed test can show their ends."""

import os
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, BinaryIO, NamedTuple

END_BYTES = 3_000


class Log(NamedTuple):
    """The output of a process. `file` stays readable after a test has deleted its folder."""

    file: BinaryIO
    process: subprocess.Popen


WATCHED: dict[Path, Log] = {}


def spawn_logged(command: Sequence[str | Path], log: Path, **options: Any) -> subprocess.Popen:
    """Starts a process that appends all its output to a file. `options` are those of `subprocess.Popen`."""
    with open(log, "ab") as file:
        streams = {"stdin": subprocess.DEVNULL, "stdout": file, "stderr": file}
        process = subprocess.Popen(command, **(streams | options))

    # A long search starts more processes than it could keep files open.
    for path, earlier in list(WATCHED.items()):
        if earlier.process.returncode is not None and not path.exists():
            WATCHED.pop(path, None)

    WATCHED[Path(log)] = Log(open(log, "rb", buffering=0), process)
    return process


def log_ends() -> Iterator[tuple[Path, str]]:
    """The last lines of each watched log."""
    for path, log in list(WATCHED.items()):
        size = os.fstat(log.file.fileno()).st_size
        log.file.seek(max(0, size - END_BYTES))
        yield path, log.file.read(END_BYTES).decode(errors="replace")


def forget_ended() -> None:
    """Keeps only the logs of the processes that still run."""
    for path, log in list(WATCHED.items()):
        if log.process.returncode is not None:
            WATCHED.pop(path, None)
