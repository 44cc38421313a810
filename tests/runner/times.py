"""Measures where the CPU time of the checks goes. All times are seconds.

python3 -m tests.runner.times measure FILE STEP COMMAND ...    runs the command, and appends its times to the file
python3 -m tests.runner.times junit FILE XML                   appends the times of pytest's suites, and prints the failed ones
python3 -m tests.runner.times report FILE                      prints the file, and compares it with tests/times.tsv
"""

import resource
import signal
import subprocess
import sys
import time
from collections import defaultdict, namedtuple
from xml.etree import ElementTree

from tests.runner.tables import Table

# `cpu` includes the children of a command, unless they outlive their parent.
Times = namedtuple("Times", "step elapsed cpu")

RECORDED = Table("tests/times.tsv", Times)
GROWTH_MAX = 1.25
# Less growth than this is noise.
GROWTH_SECONDS_MIN = 5
# Their times depend on the crates that have changed.
BUILD_STEPS = {"tools", "compile", "clippy", "docs"}


def measure(file, step, *command):
    # These signals reach the whole process group, and the command needs time to clean up.
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: None)

    begin = time.monotonic()
    code = subprocess.call(command)
    elapsed = time.monotonic() - begin

    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    Table(file, Times).append(Times(step, round(elapsed), round(usage.ru_utime + usage.ru_stime)))
    return code


def junit(file, xml):
    tests_of = defaultdict(list)
    for test in ElementTree.parse(xml).iter("testcase"):
        # A module that cannot be imported has no class.
        module = test.get("classname") or test.get("name")
        _tests, _group, suite, *_ = module.split(".")
        tests_of[suite].append(test)

    for suite, tests in tests_of.items():
        elapsed = sum(float(test.get("time")) for test in tests)
        cpu = sum(float(note.get("value")) for test in tests for note in test.iterfind(".//property[@name='cpu']"))
        Table(file, Times).append(Times(suite, round(elapsed), round(cpu)))

        if any(result.tag in ("failure", "error") for test in tests for result in test):
            print(suite)


def grown(recorded, measured):
    """Yields (step, expected seconds) for each step whose share has grown by a quarter. Both arguments are {step: CPU seconds}.

    Shares, unlike seconds, are comparable between processors. A new step is expected to cost nothing.
    """
    common = (recorded.keys() & measured.keys()) - BUILD_STEPS
    slowdown = sum(measured[step] for step in common) / max(1, sum(recorded[step] for step in common))
    for step in sorted(measured.keys() - BUILD_STEPS):
        expected = recorded.get(step, 0) * slowdown
        if measured[step] >= max(expected * GROWTH_MAX, expected + GROWTH_SECONDS_MIN):
            yield step, round(expected)


def report(file):
    rows = sorted(Table(file, Times).rows(), key=lambda row: -int(row.cpu))
    total = Times("in all", "", sum(int(row.cpu) for row in rows))
    for step, *seconds in [Times._fields, *rows, total]:
        print(f"{step:<14}", *(f"{value:>7}" for value in seconds))
    measured = {row.step: int(row.cpu) for row in rows}
    for step, expected in grown({row.step: int(row.cpu) for row in RECORDED.rows()}, measured):
        print(
            f"{step} took {measured[step]} s of CPU, but its share in {RECORDED.path} is {expected} s. "
            "Save that time, here or in another suite. Then run: .ci/run --record"
        )


if __name__ == "__main__":
    sys.exit({"measure": measure, "junit": junit, "report": report}[sys.argv[1]](*sys.argv[2:]))
