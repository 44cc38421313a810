"""Decides whether the working tree can be released. docs/internals/releasing.md has the rules.

  tests/nightly gate                builds the programs once, and runs each part that has not passed with them
  tests/nightly gate sql lake       runs these parts again, and no others
  LANES=2 tests/nightly gate        two fixed lists at a time, instead of four

Exit code 1: a failure blocks the release. 2: the gate could not start. 3: nothing has failed, but a part has no result.
"""

import functools
import hashlib
import os
import re
import shutil
import signal
import subprocess
import sys
import threading
import time
from collections import namedtuple
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.runner import seeds
from tests.runner.build_folder import CACHE, CI_FOLDER, working_tree
from tests.runner.seeds import NONE, Refusal
from tests.runner.tables import Table
from tests.runner.times import Times

# `inputs` is a hash of the programs and the files that the part has tested. A maintainer writes the `cause` of a failure.
Run = namedtuple("Run", "date part commit inputs seconds cpu result cause")
Row = namedtuple("Row", "part result commit seconds cpu")

RUNS = Table("tests/gate.tsv", Run)
UNSTEADY = Path("tests/unsteady.md")
FOLDER = CACHE / "gate"
# The passes after which a failure counts as not reproducible.
REPETITIONS = 3

# These parts of tests/nightly compile programs of their own.
COMPILING = {"readme", "release", "pip-install", "docker-build", "macos", "aarch64", "portable"}
# One round of these searches only repeats fixed lists: `first-clusters`, and `flights`, `compaction` and `systems`.
REPEATING = {"simulated-clusters", "kills"}
OUTSIDE = COMPILING | REPEATING
# Their time is simulated, so they can take the CPU time that the others leave.
RUST_PARTS = {
    "first-clusters",
    "states",
    "journal",
    "simulations",
    "replicas",
    "controller",
    "consumer-groups",
    "share-groups",
    "share-delivery",
    "streams-groups",
    "transactions",
    "kraft",
    "voters",
}
# It compares two brokers at full speed, so it needs the whole machine.
ALONE = {"overload"}
# They keep a cluster under load, so they share one lane.
UNDER_LOAD = {
    "faults",
    "moves",
    "transaction-faults",
    "mixed-faults",
    "witness-faults",
    "soak",
    "soak-brokers",
    "soak-witness",
}
# A search that is not listed runs one round, or until each kind of fault has occurred.
MINUTES = {"decoders": 2, "requests": 2, "soak": 5, "soak-brokers": 15, "soak-witness": 15}
# With these variables, a part would test something else, or hide a failure.
IGNORED_VARIABLES = [
    "BROKER",
    "CARGO_INCREMENTAL",
    "CLIENT_SETTINGS",
    "KRAFT_SEED",
    "LANES",
    "OLD_YEOUL",
    "PORTABLE",
    "REPLAYS",
    "ROUNDS",
    "SOAK_RATE",
    "UNSTEADY",
    *seeds.VARIABLES,
]
# The suites of the parts that do not have their suite's name.
SUITES = {
    **dict.fromkeys(["frames", "tenants", "shapes"], ["hostile"]),
    **dict.fromkeys(
        ["chain", "leader-changes", "moves", "transaction-faults", "mixed-faults", "witness-faults"], ["faults"]
    ),
    **dict.fromkeys(["soak-brokers", "soak-witness"], ["soak"]),
    **dict.fromkeys([*RUST_PARTS, "decoders"], []),
    "rolling": ["faults", "upgrades"],
    "packaging": ["packaging", "examples"],
    "kafka-commands": ["commands"],
    "requests": ["differential"],
    "crashes": ["crash"],
}

PAGES = re.compile(r"docs/.*|(?!tests/\w+/\w+/).*\.md")
RUST_INPUTS = re.compile(r"(crates|fuzz|schemas)/.*|Cargo\.\w+|tests/(nightly|run|runner/cargo-test)")
# All end-to-end parts share these files. They see the Rust sources only through the programs.
SHARED_INPUTS = re.compile(
    r"(examples|packaging|schemas|tests/apache-kafka)/.*|crates/.*/(examples|fixtures)/.*|Dockerfile.*|"
    r"pyproject\.toml|tests/(nightly|run|requirements\.txt)"
)


def suites_of(part):
    return SUITES.get(part, [part])


def input_files(part, files):
    """The names of the files that can change the result of a part. `files` is {name: File}."""
    names = {name for name in files if not PAGES.fullmatch(name)}
    if not suites_of(part):
        return set(filter(RUST_INPUTS.fullmatch, names))

    own = re.compile(rf"tests/(conftest|\w+/({'|'.join(suites_of(part))})/.*)\.py")
    modules = set()
    found = set(filter(own.fullmatch, names))
    while found:
        modules |= found
        found = set().union(*(imported_files(files[name].content) for name in found)) & (names - modules)

    # A module can read or run each file in its folder, such as a Java program.
    folders = tuple({f"{Path(name).parent}/" for name in modules} - {"tests/", "tests/runner/"})
    data = {name for name in names if name.startswith(folders) and not name.endswith(".py")}
    return modules | data | set(filter(SHARED_INPUTS.fullmatch, names))


@functools.cache
def imported_files(source):
    """The files that Python code may import or run, given as bytes. Not all of them exist."""
    text = source.decode()
    modules = set(re.findall(r"\btests(?:\.\w+)+", text))
    for package, members in re.findall(r"from (tests[\w.]*) import (\([^)]*\)|.*)", text):
        modules |= {f"{package}.{member}" for member in re.findall(r"\w+", members)}
    return {module.replace(".", "/") + ending for module in modules for ending in (".py", "/__init__.py")}


def inputs_of(part, files, programs):
    """A short hash of all that a part tests. `programs` is the hash of the optimized programs."""
    digest = hashlib.sha256(programs if suites_of(part) else b"")
    for name in sorted(input_files(part, files)):
        digest.update(name.encode() + hashlib.sha256(files[name].content).digest())
    return digest.hexdigest()[:12]


def result_of(runs, inputs, unsteady):
    """What the runs of a part, oldest first, prove for these inputs. `unsteady` is the text of tests/unsteady.md."""
    if not runs:
        return "never ran"

    # A later pass alone explains no failure, also with other inputs.
    for index, run in enumerate(runs):
        if run.result != "failed":
            continue
        passes = sum(later.result == "passed" for later in runs[index:])
        if passes == 0:
            return "failed"
        is_listed = any(f"gate {run.part}`" in line and run.commit in line for line in unsteady.splitlines())
        is_unsteady = is_listed and passes >= REPETITIONS
        if run.cause == NONE and not is_unsteady:
            return "unexplained"

    current = [run.result for run in runs if run.inputs == inputs]
    return current[-1] if current else "outdated"


def nightly(*words):
    return subprocess.run(["tests/nightly", *words], stdout=subprocess.PIPE, text=True).stdout


def build(*command):
    if subprocess.run(command, cwd=CI_FOLDER.source, env=CI_FOLDER.environment()).returncode != 0:
        raise Refusal(f"no part has run, because `{' '.join(map(str, command))}` failed")


def optimized_programs():
    """Puts both programs into the gate's folder, where no other build replaces them. Returns the path of `yeoul`."""
    shutil.rmtree(FOLDER / "archive", ignore_errors=True)
    build("packaging/archive", "", FOLDER / "archive")

    (archive,) = (FOLDER / "archive").glob("*.tar.gz")
    build("tar", "--extract", "--strip-components=1", "--file", archive, "--directory", FOLDER / "programs")
    return FOLDER / "programs/yeoul"


class Gate:
    """The parts of one working tree, which CI's folder has."""

    def __init__(self, parts, files, commit, program):
        programs = hashlib.sha256(program.read_bytes() + program.with_name("yeoul-lake").read_bytes()).digest()
        self.inputs = {part: inputs_of(part, files, programs) for part in parts}
        self.commit = commit
        self.program = program
        self.interrupted = threading.Event()

    def row(self, part):
        runs = runs_of(part)
        result = result_of(runs, self.inputs[part], UNSTEADY.read_text())
        if not runs:
            return Row(part, result, "-", "-", "-")
        last = ([run for run in runs if run.inputs == self.inputs[part]] or runs)[-1]
        return Row(part, result, last.commit, last.seconds, last.cpu)

    def run_all(self, parts, lanes):
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            signal.signal(number, lambda *_: self.interrupted.set())

        # The longest parts are first, so that no lane is idle at the end.
        shared = sorted(set(parts) - ALONE, key=expected_seconds, reverse=True)
        cores = len(os.sched_getaffinity(0))
        with ThreadPoolExecutor(lanes) as lists, ThreadPoolExecutor(1) as under_load, ThreadPoolExecutor(cores) as rust:
            pools = dict.fromkeys(UNDER_LOAD, under_load) | dict.fromkeys(RUST_PARTS, rust)
            started = [pools.get(part, lists).submit(self.run, part) for part in shared]
        for one in started:
            one.result()

        for part in ALONE.intersection(parts):
            self.run(part)

    def run(self, part):
        if self.interrupted.is_set():
            return
        date = seeds.now()
        log = FOLDER / "logs" / f"{part}-{date}.log"
        times = Table(log.with_suffix(".tsv"), Times)
        print(f"=== {part} writes to {log}")

        command = ["nice", "-n", "10" if part in RUST_PARTS else "0"]
        command += [
            sys.executable,
            "-m",
            "tests.runner.times",
            "measure",
            times.path,
            part,
            "tests/nightly",
            "limited",
            part,
        ]
        # The seed never changes, so a part repeats its failure. 400 simulated clusters reach each operation and each fault.
        variables = {"YEOUL": str(self.program), "SEED": "1", "CLUSTERS": "400", "MINUTES": str(MINUTES.get(part, 0))}
        with log.open("w") as output:
            child = subprocess.Popen(
                command,
                cwd=CI_FOLDER.source,
                env=CI_FOLDER.environment() | variables,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=subprocess.STDOUT,
                process_group=0,
            )

        while child.poll() is None:
            if self.interrupted.wait(0.2):
                os.killpg(child.pid, signal.SIGTERM)
                child.wait()
                return

        result = {0: "passed", 3: "not run"}.get(child.returncode, "failed")
        measured = times.rows()[-1]
        RUNS.append(Run(date, part, self.commit, self.inputs[part], measured.elapsed, measured.cpu, result, NONE))
        print(f"=== {part}: {result}, {measured.elapsed} s")


def runs_of(part):
    return sorted((run for run in RUNS.rows() if run.part == part), key=lambda run: run.date)


def expected_seconds(part):
    """The duration of the last pass in the gate, or else at night."""
    passes = [run.seconds for run in runs_of(part) if run.result == "passed"]
    at_night = re.findall(rf"\t{part}\t.*\t(\d+)\tpassed", Path("tests/nightly.tsv").read_text())
    return int((passes or at_night or [0])[-1])


def evidence():
    """The rows for the long runs: those that the gate omits, and each one that has failed."""
    for line in nightly("results").splitlines():
        _, part, commit, _, _, seconds, result = line.split("\t")
        if part in OUTSIDE or result == "failed":
            yield Row(f"nightly {part}", result, commit, seconds, "-")
    for failed in seeds.unexplained(seeds.FAILED_SEEDS.rows()):
        yield Row(f"seed {failed.seed}", "unexplained", failed.commit, "-", "-")


def report(gate):
    """Prints the table and the verdict, and returns the exit code."""
    own = [gate.row(part) for part in gate.inputs]
    rows = [*own, *evidence()]
    print()
    for row in [map(str.upper, Row._fields), *rows]:
        print("{:<27} {:<12} {:<15} {:>7} {:>7}".format(*row))

    passed = sum(row.result == "passed" for row in own)
    print(f"\n{passed} of {len(own)} parts have passed. Commit {RUNS.path}. The logs are in {FOLDER / 'logs'}.")
    if blocking := [row.part for row in rows if row.result in ("failed", "unexplained")]:
        print(
            f"These failures block the release: {', '.join(blocking)}. See: docs/internals/releasing.md#after-a-failure"
        )
        return 1
    if passed < len(own):
        print("The other parts have no result for this tree. To run them: tests/nightly gate")
        return 3
    print(f"{gate.commit} has passed the gate.")
    return 0


def main(named):
    parts = [part for part in nightly("list").split() if part not in OUTSIDE]
    if unknown := set(named) - set(parts):
        raise Refusal(f"it has no part {', '.join(sorted(unknown))}: there are {' '.join(parts)}")
    lanes = os.environ.get("LANES", "4")
    if not re.fullmatch(r"[1-9]\d*", lanes):
        raise Refusal(f"LANES must be a whole number from 1 on, not '{lanes}'")

    for name in IGNORED_VARIABLES:
        os.environ.pop(name, None)
    os.environ |= {"COMPILED": "1", "CI": "true", "YEOUL_CACHE": str(CACHE)}
    for folder in ("logs", "programs"):
        (FOLDER / folder).mkdir(parents=True, exist_ok=True)

    commit = nightly("commit").strip()
    files = working_tree()
    with CI_FOLDER.holding(files):
        print(
            "=== building the optimized programs and the tests. Without earlier builds, this takes up to an hour on 2 cores"
        )
        gate = Gate(parts, files, commit, optimized_programs())
        due = named or [part for part in parts if gate.row(part).result != "passed"]
        build("tests/run", "alone", "compile")
        build("tests/run", "alone", "install", *sorted({suite for part in due for suite in suites_of(part)}))
        if "rolling" in due:
            build(
                CACHE / "venv/bin/python",
                "-c",
                "from tests.replication.faults.rolling import OLD_COMMITS, old_program; [*map(old_program, OLD_COMMITS)]",
            )

        print(f"=== {len(due)} of {len(parts)} parts run now. After Ctrl-C, `tests/nightly gate` resumes")
        begin = time.monotonic()
        gate.run_all(due, int(lanes))
        print(f"=== {(time.monotonic() - begin) / 60:.0f} minutes after the builds")
    return report(gate)


if __name__ == "__main__":
    sys.stdout.reconfigure(line_buffering=True)
    if {"-h", "--help"} & set(sys.argv):
        print(__doc__, end="")
        sys.exit(0)
    try:
        sys.exit(main(sys.argv[1:]))
    except Refusal as refusal:
        print(f"tests/nightly gate: {refusal}.", file=sys.stderr)
        sys.exit(2)
    except KeyboardInterrupt:
        sys.exit(130)
