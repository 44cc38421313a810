"""Runs the jobs of features.py at two sizes, and prints them by their gap to the peer."""

import math
import os
import statistics
from collections.abc import Iterator
from dataclasses import dataclass

from bench.bad_machines import SCALE, report
from bench.doors.features import FEATURES
from bench.doors.inputs import running
from bench.doors.sides import Job, Side
from bench.get import ROUNDS
from tests.harness.checks import Failure, check

SMALL_RECORDS = 1000
SIZES = sorted({SMALL_RECORDS, max(SMALL_RECORDS, int(500_000 * SCALE))})
RATIO_MAX = 2
# Nobody waits for such a job, however fast its peer is.
FLOOR_SECONDS = 0.1
# A side that has taken this long gets no further round, which bounds the survey's time.
SIDE_SECONDS = 1


@dataclass(frozen=True)
class Row:
    """`gap` is the time as a multiple of the peer's, which counts as at least `FLOOR_SECONDS / RATIO_MAX`."""

    figure: str
    result: str
    gap: float


def median_seconds(side: Side) -> float:
    times: list[float] = []
    while len(times) < ROUNDS and sum(times) < SIDE_SECONDS:
        times.append(side())
    return statistics.median(times)


def measure(job: Job) -> Iterator[Row]:
    """A refusal or a wrong result of Yeoul becomes a row, so that the other jobs still run."""
    peer = median_seconds(job.peer)
    for door, side in job.doors.items():
        figure = f"{job.name} · {door}"
        try:
            own = median_seconds(side)
        except (Failure, OSError) as failure:
            yield Row(figure, f"fails: {' '.join(str(failure).split())[:300]}", math.inf)
        else:
            result = f"{own:.3f} s, {own / peer:.1f}× the {peer:.3f} s of {job.peer_name}"
            yield Row(figure, result, own / max(peer, FLOOR_SECONDS / RATIO_MAX))


def survey() -> Iterator[bool]:
    features = {feature.__name__: feature for feature in FEATURES}
    names = os.environ.get("FEATURES", ",".join(features)).split(",")
    check(set(names) <= set(features), f"FEATURES can have: {', '.join(features)}")

    rows: list[Row] = []
    for size in SIZES:
        with running(size) as site:
            for name in names:
                for job in features[name](site):
                    rows += measure(job)

    for row in sorted(rows, key=lambda row: row.gap, reverse=True):
        yield report(row.figure, row.result, f"≤ {RATIO_MAX}× or {FLOOR_SECONDS} s", row.gap <= RATIO_MAX)
