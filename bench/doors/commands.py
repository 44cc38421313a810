"""Starts a node, and measures commands."""

import contextlib
import os
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from bench.bad_machines import report
from bench.get import ROUNDS
from bench.put import new_folder
from tests.harness.broker import Broker
from tests.harness.checks import check, same
from tests.harness.sql_shell import DUCKDB, Shell

PARTITIONS = 4
# The peak memory of a direct child would include that of Python, which it inherits before its exec.
GNU_TIME = "/usr/bin/time"

Command = Sequence[str | Path]


@dataclass(frozen=True)
class Use:
    """What a command has needed. The memory is the peak of its largest process."""

    seconds: float
    cpu_seconds: float
    resident_mib: float
    output: bytes


def run(command: Command, environment: Mapping[str, str] = os.environ, stdin: Path = Path(os.devnull)) -> Use:
    """Runs a command, which must succeed."""
    with stdin.open("rb") as lines, tempfile.TemporaryFile() as output, tempfile.NamedTemporaryFile("r") as usage:
        measured = [GNU_TIME, "--format=%U %S %M", f"--output={usage.name}", *command]
        begin = time.monotonic()
        done = subprocess.run(measured, stdin=lines, stdout=output, stderr=subprocess.PIPE, env=environment)
        seconds = time.monotonic() - begin
        check(done.returncode == 0, f"{done.stderr.decode(errors='replace')} from {command}")

        user_seconds, system_seconds, resident_kib = map(float, usage.read().split())
        output.seek(0)
        return Use(seconds, user_seconds + system_seconds, resident_kib / 1024, output.read())


def compare(shell: Shell, own: Command, peer: Command, stdin: Path = Path(os.devnull)) -> tuple[Use, Use]:
    """The commands take turns, and must print the same. Returns the run of each with the median time."""
    pairs = [(run(own, shell.environment, stdin), run(peer, os.environ, stdin)) for _ in range(ROUNDS)]
    same(len({use.output for pair in pairs for use in pair}), 1)

    def median(uses: list[Use]) -> Use:
        seconds = statistics.median_low(use.seconds for use in uses)
        return next(use for use in uses if use.seconds == seconds)

    return median([use for use, _ in pairs]), median([use for _, use in pairs])


def report_ratio(figure: str, own: float, peer: float, unit: str, ratio_max: float) -> bool:
    ratio = own / peer
    result = f"{own:,.2f} {unit}, {ratio:.2f}× the {peer:,.2f} {unit}"
    return report(figure, result, f"≤ {ratio_max:.2g}×", ratio <= ratio_max)


@contextlib.contextmanager
def node(**properties: str) -> Iterator[Shell]:
    with new_folder() as home, Broker(home, properties=properties) as broker:
        yield Shell(broker)


def duckdb(statement: str) -> Command:
    return [DUCKDB, "-csv", "-c", statement]


def write_lines(path: Path, select: str) -> Path:
    """Writes the rows of a query without quotes, and with tabs between the columns."""
    run(duckdb(f"copy ({select}) to '{path}' (format csv, header false, delimiter '\t', quote '', escape '')"))
    return path
