"""Measures where the CPU time of the checks goes.

    python3 -m tests.runner.times measure FILE STEP COMMAND ...    runs the command, and appends its times to the file
    python3 -m tests.runner.times report FILE                      prints the file, and compares it with tests/times.tsv

All times are seconds. `cpu` is the kernel's exact count for the command and its children. Its split comes from samples, so `other` has
the programs that end within a moment, beside compilers, test programs and further clients.
"""

import contextlib
import os
import resource
import signal
import subprocess
import sys
import time
from collections import Counter, namedtuple

from tests.runner.tables import Table

Times = namedtuple("Times", "step elapsed cpu yeoul jvm python other")
Process = namedtuple("Process", "parent name cpu_seconds")

RECORDED = Table("tests/times.tsv", Times)
SAMPLE_SECONDS = 1
GROWTH_MAX = 1.25
# Less growth than this is noise.
GROWTH_SECONDS_MIN = 5
# Their times depend on the crates that have changed.
BUILD_STEPS = {"tools", "compile", "clippy", "docs"}


def processes(ignored=()):
    """{process id: Process}, from the fields of proc_pid_stat(5)."""
    found = {}
    for pid in filter(str.isdigit, os.listdir("/proc")):
        if int(pid) in ignored:
            continue
        with contextlib.suppress(OSError), open(f"/proc/{pid}/stat", errors="replace") as stat:
            name, _, rest = stat.read().partition("(")[2].rpartition(")")
            fields = rest.split()
            found[int(pid)] = Process(
                int(fields[1]), name, (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")
            )
    return found


def descendants(parent, everyone):
    for pid, process in everyone.items():
        if process.parent == parent:
            yield pid, process
            yield from descendants(pid, everyone)


def column_of(name):
    if name in ("yeoul", "yeoul-lake"):
        return "yeoul"
    if name == "java":
        return "jvm"
    return "python" if name.startswith("python") else "other"


def measure(file, step, *command):
    # These signals reach the whole process group, and the command needs time to clean up.
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: None)
    begin = time.monotonic()
    earlier = processes()
    child = subprocess.Popen(command)
    last_samples = {}
    while child.poll() is None:
        last_samples.update(descendants(os.getpid(), processes(ignored=earlier)))
        with contextlib.suppress(subprocess.TimeoutExpired):
            child.wait(SAMPLE_SECONDS)
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    columns = Counter()
    for process in last_samples.values():
        columns[column_of(process.name)] += process.cpu_seconds
    # The kernel omits a process that outlives its parent.
    cpu = max(usage.ru_utime + usage.ru_stime, columns.total())
    split = [columns[name] for name in ("yeoul", "jvm", "python")]
    Table(file, Times).append(Times(step, *map(round, [time.monotonic() - begin, cpu, *split, cpu - sum(split)])))
    return child.returncode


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
    total = Times("in all", "", *(sum(int(getattr(row, column)) for row in rows) for column in Times._fields[2:]))
    for step, *seconds in [Times._fields, *rows, total]:
        print(f"{step:<14}", *(f"{value:>7}" for value in seconds))
    measured = {row.step: int(row.cpu) for row in rows}
    for step, expected in grown({row.step: int(row.cpu) for row in RECORDED.rows()}, measured):
        print(
            f"{step} took {measured[step]} s of CPU, but its share in {RECORDED.path} is {expected} s. "
            "Save that time, here or in another suite. Then run: .ci/run --record"
        )


if __name__ == "__main__":
    sys.exit({"measure": measure, "report": report}[sys.argv[1]](*sys.argv[2:]))
