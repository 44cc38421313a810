"""Runs the checks of a suite, and prints their results."""

import importlib
import os
import signal
import sys
import textwrap
import time
import traceback

from tests.harness.broker import default_kind
from tests.harness.checks import shortened

# NIGHTLY=1 adds the checks that take too long for every change. tests/nightly sets it.
NIGHTLY = os.environ.get("NIGHTLY") == "1"


class Suite:
    """Runs named checks, prints one line for each, and counts failures."""

    def __init__(self, name):
        self.name = name
        self.failed = []
        self.passed = 0
        self.postponed = 0
        # The time limit of tests/nightly sends SIGTERM. An exception lets the suite unmount and remove its directories.
        signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))

    def step(self, title, action, *arguments):
        """Runs one check and prints its result: the duration, or the error with its traceback."""
        begin = time.monotonic()
        try:
            said = action(*arguments)
        except Exception as error:  # a client may raise anything: each is a failed check
            self.failed.append(title)
            print(f"FAIL  {title}: {type(error).__name__}: {shortened(str(error))}\n{trace(error)}", end="", flush=True)
            return False
        self.passed += 1
        note = f" ({said})" if isinstance(said, str) else ""
        print(f"ok    {title}{note}  {time.monotonic() - begin:.1f} s", flush=True)
        return True

    def nightly(self, title):
        """Whether the long checks with this title run now. If not, the output says that they run at night."""
        if not NIGHTLY:
            self.postponed += 1
            print(f"night {title}", flush=True)
        return NIGHTLY

    def nightly_step(self, title, action, *arguments):
        """Like `step`, for a check that runs only at night."""
        return self.nightly(title) and self.step(title, action, *arguments)

    def last_words_of(self, broker):
        """Prints the last lines of the broker's log if a check failed, because the directory will be deleted."""
        if self.failed:
            print(f"-- last lines of the broker's log:\n{broker.last_words()}", flush=True)

    def end(self):
        """Prints a summary and returns the exit code."""
        verdict = "failed: " + ", ".join(self.failed) if self.failed else "none failed"
        later = f"; {self.postponed} left to the night (NIGHTLY=1)" if self.postponed else ""
        print(f"{self.name} against {default_kind()}: {self.passed} checks passed, {verdict}{later}", flush=True)
        if self.postponed and not self.passed and not self.failed:
            print("No check ran, because these checks are long. To run them, set NIGHTLY=1.", flush=True)
            return 2
        return 1 if self.failed else 0


def trace(error):
    """The indented calls that led to an error, after those of the error that caused it."""
    calls = textwrap.indent("".join(traceback.format_tb(error.__traceback__)), "    ")
    cause = error.__cause__ or (None if error.__suppress_context__ else error.__context__)
    return f"{trace(cause)}      after {shortened(repr(cause), 1_000)}:\n{calls}" if cause else calls


def selected(suite, areas, long=(), by_name=()):
    """The areas that `--only=AREA,AREA` names. Without that flag, `areas`, and at night also `long`. Exits if an area is unknown."""
    only = [
        area for word in sys.argv[1:] if word.startswith("--only=") for area in word.removeprefix("--only=").split(",")
    ]
    known = [*areas, *long, *by_name]
    if unknown := set(only) - set(known):
        sys.exit(f"no area {', '.join(sorted(unknown))}: there are {', '.join(known)}")
    return only or [*areas, *(area for area in long if suite.nightly(f"the area {area}"))]


def run_areas(package, areas, by_name=()):
    """Runs a suite whose areas are modules of its package with a function `run(suite)`. Returns the exit code."""
    suite = Suite(package.rpartition(".")[2])
    for area in selected(suite, areas, by_name=by_name):
        importlib.import_module(f"{package}.{area}").run(suite)
    return suite.end()
