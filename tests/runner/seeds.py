"""Searches for seeds with which the simulated cluster fails. See docs/internals/simulation.md.

  tests/seeds search --minutes 10     new seeds of the last commit, on all cores, at low priority
  tests/seeds status                  the searched ranges, and the failed seeds without an explanation
  tests/seeds replay 100042           the log of a failed seed, at the commit at which it failed
  tests/seeds explain 100042 CAUSE    replays the failure, and records its cause

Exit code 1: a seed has failed, or a failure has no explanation. 2: the command could not run. 3: no seed has run.
"""

import argparse
import fcntl
import json
import math
import os
import re
import shutil
import signal
import subprocess
import sys
import time
from collections import namedtuple
from concurrent.futures import FIRST_COMPLETED, ThreadPoolExecutor, wait

from tests.runner.build_folder import CI_FOLDER, BuildFolder, committed_tree
from tests.runner.tables import Table

Range = namedtuple("Range", "date commit variables first last seconds failures")
# A second row for the same run adds its cause, so that the file only grows and Git can merge it.
FailedSeed = namedtuple("FailedSeed", "date commit variables seed symptom cause")

RANGES = Table("tests/seeds.tsv", Range)
FAILED_SEEDS = Table("tests/failed-seeds.tsv", FailedSeed)
NONE = "-"
# CI and `tests/nightly first-clusters` use lower seeds.
FIRST_SEED = 100_000
RANGE_SEEDS_MAX = 1_000
FAILURES_MAX = 20
PROGRESS_SECONDS = 30
# The simulation ends a busy loop itself. This limit ends a deadlock, and allows for a busy machine.
SEED_SECONDS_MAX = 3_600
PROGRAMS_MAX = 10
# Each of these variables changes the run of a seed.
VARIABLES = (
    "BACKUP",
    "ERASURES",
    "EXPIRY",
    "KEY_SCHEMAS",
    "LOOKUPS",
    "METADATA_DAMAGE",
    "PINGS",
    "SECTORS",
    "TIERING",
    "WITNESS",
)
FOLDER = BuildFolder("seeds")
# Older commits lack the profile `checked`.
PROFILE = ["inherits='dev'", "opt-level=1"]


class Refusal(Exception):
    """The command cannot run."""


class Simulator(namedtuple("Simulator", "commit variables")):
    """The simulation of a commit. `variables` has the names of the set `VARIABLES` with commas between them, or is `NONE`."""

    @property
    def program(self):
        return FOLDER.path / "programs" / self.commit

    def build(self):
        if not self.program.exists():
            # An older commit would replace the build that the next `.ci/run` needs.
            folder = CI_FOLDER if resolve(self.commit) == resolve("HEAD") else FOLDER
            print(
                f"Building the simulation of {self.commit} in {folder.path}. The first build takes several minutes.",
                file=sys.stderr,
            )
            with folder.holding(committed_tree(resolve(self.commit))):
                self.keep(compile_simulation(folder))
        os.utime(self.program)

    def keep(self, built):
        self.program.parent.mkdir(parents=True, exist_ok=True)
        for old in sorted(self.program.parent.iterdir(), key=os.path.getmtime)[:-PROGRAMS_MAX]:
            old.unlink()
        os.rename(shutil.copy(built, FOLDER.path / self.commit), self.program)

    def run(self, seed, log_level):
        """Returns the output and the symptom. Each seed has its own process, so a crash ends no other seed."""
        environment = {name: value for name, value in os.environ.items() if name not in VARIABLES}
        environment |= {name: "1" for name in VARIABLES if name in self.variables.split(",")}
        environment |= {"SEED": str(seed), "RUST_LOG": log_level}
        command = [self.program, "--exact", "cluster::tests::one_cluster", "--nocapture"]
        try:
            # In the same process group, Ctrl-C would look like a failure.
            done = subprocess.run(
                command,
                env=environment,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                process_group=0,
                timeout=SEED_SECONDS_MAX,
            )
        except subprocess.TimeoutExpired as late:
            return (late.stdout or b"").decode(errors="replace"), f"no result after {SEED_SECONDS_MAX} s"
        output = done.stdout.decode(errors="replace")
        return output, symptom_of(done.returncode, output)

    def symptom(self, seed):
        """How the seed fails, or None if it passes."""
        return self.run(seed, "off")[1]


def compile_simulation(folder):
    """Returns the path of the test program."""
    settings = [f"--config=profile.checked.{setting}" for setting in PROFILE]
    command = ["cargo", "build", *settings, "--profile=checked", "--locked", "--workspace", "--test=simulation"]
    done = subprocess.run(
        [*command, "--message-format=json-render-diagnostics"],
        cwd=folder.source,
        # With this variable, Cargo builds nothing incrementally. Without it, the build would differ from CI's.
        env=folder.environment() | {"CI": "true"},
        stdout=subprocess.PIPE,
    )
    if done.returncode != 0:
        raise Refusal("the simulation does not compile. Commit a correction, or choose another commit with --commit")
    return next(
        message["executable"] for message in map(json.loads, done.stdout.splitlines()) if message.get("executable")
    )


def symptom_of(exit_code, output):
    """A pass needs the summary of the run, because a test program also exits with 0 if it finds no test."""
    if exit_code == 0 and "Run {" in output:
        return None
    message = re.search(r"panicked at .*\n(.+)|(a simulation spins.*)", output)
    return (message[1] or message[2])[:200] if message else f"exit code {exit_code} without a result"


def resolve(revision):
    done = subprocess.run(
        ["git", "rev-parse", "--quiet", "--verify", f"{revision}^{{commit}}"], capture_output=True, text=True
    )
    if done.returncode != 0:
        raise Refusal(f"this repository has no commit {revision}. If it is a shallow clone, run: git fetch --unshallow")
    return done.stdout[:8]


def simulator_at(revision):
    return Simulator(resolve(revision), ",".join(name for name in VARIABLES if name in os.environ) or NONE)


def first_new_seed(seed, ranges):
    for first, last in sorted((int(one.first), int(one.last)) for one in ranges):
        if first <= seed <= last:
            seed = last + 1
    return seed


def unexplained(rows):
    """The first row of each failed run that no row explains."""
    runs = {}
    for row in rows:
        runs.setdefault((row.commit, row.variables, row.seed), []).append(row)
    return [same_run[0] for same_run in runs.values() if all(row.cause == NONE for row in same_run)]


def now():
    return time.strftime("%FT%TZ", time.gmtime())


class Search:
    """Runs consecutive seeds. It finishes each seed that it starts, so a recorded range has no gap."""

    def __init__(self, simulator, first, minutes):
        self.simulator = simulator
        self.first = first
        self.started = 0
        self.failures = 0
        self.begin = time.monotonic()
        self.deadline = self.begin + minutes * 60
        self.next_progress = self.begin + PROGRESS_SECONDS

    def stop(self, *_):
        self.deadline = 0

    def continues(self, count):
        return self.started < count and self.failures < FAILURES_MAX and time.monotonic() < self.deadline

    def run(self, count):
        while self.continues(count):
            first = self.first + self.started
            earlier_failures = self.failures
            begin = time.monotonic()
            self.run_range(min(count, self.started + RANGE_SEEDS_MAX))
            last = self.first + self.started - 1
            if first <= last:
                RANGES.append(
                    Range(
                        now(),
                        *self.simulator,
                        first,
                        last,
                        round(time.monotonic() - begin),
                        self.failures - earlier_failures,
                    )
                )

    def run_range(self, count):
        cores = len(os.sched_getaffinity(0))
        running = {}
        with ThreadPoolExecutor(cores) as pool:
            while running or self.continues(count):
                while len(running) < cores and self.continues(count):
                    seed = self.first + self.started
                    running[pool.submit(self.simulator.symptom, seed)] = seed
                    self.started += 1
                for ended in wait(running, return_when=FIRST_COMPLETED).done:
                    self.note(running.pop(ended), ended.result())

    def note(self, seed, symptom):
        if symptom:
            self.failures += 1
            FAILED_SEEDS.append(FailedSeed(now(), *self.simulator, seed, symptom, NONE))
            print(
                f"Seed {seed} fails: {symptom}\n  To see its log: tests/seeds replay {seed} --commit {self.simulator.commit}"
            )
        if time.monotonic() >= self.next_progress:
            self.next_progress = time.monotonic() + PROGRESS_SECONDS
            print(self.progress())

    def progress(self):
        seconds = time.monotonic() - self.begin
        return f"{self.started} seeds in {seconds:.0f} s, {self.started / seconds:.2f} a second, {self.failures} failed"


def search(arguments):
    simulator = simulator_at(arguments.commit or "HEAD")
    try:
        fcntl.flock(os.open(__file__, os.O_RDONLY), fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        print("Another search runs in this clone, and already uses all cores.", file=sys.stderr)
        return 3
    os.nice(19)
    simulator.build()
    if arguments.first is None:
        first = first_new_seed(FIRST_SEED, RANGES.rows())
    else:
        first = first_new_seed(
            arguments.first, [one for one in RANGES.rows() if (one.commit, one.variables) == simulator]
        )
    seeds = Search(simulator, first, arguments.minutes)
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, seeds.stop)
    print(
        f"Searching from seed {first} at commit {simulator.commit}, without uncommitted changes. Ctrl-C ends and records the search."
    )
    seeds.run(arguments.count)
    print(f"{seeds.progress()}. Commit {RANGES.path} and {FAILED_SEEDS.path}.")
    if seeds.failures:
        return 1
    return 0 if seeds.started else 3


def status(_):
    ranges = RANGES.rows()
    for one in ranges[-10:]:
        variables = "" if one.variables == NONE else f" with {one.variables}"
        print(f"{one.date}  {one.commit}  seeds {one.first} to {one.last}{variables}: {one.failures} failed")
    failures = unexplained(FAILED_SEEDS.rows())
    for failed in failures:
        print(f"Unexplained: {failed.symptom}\n  tests/seeds replay {failed.seed} --commit {failed.commit}")
    count = sum(int(one.last) - int(one.first) + 1 for one in ranges)
    print(f"{count} seeds have run. Failed seeds without an explanation: {len(failures)}.")
    if failures:
        return 1
    return 0 if count else 3


def recorded_failure(arguments):
    """The last failure of the seed, preferably one without an explanation. None if it has not failed at the chosen commit."""
    rows = [row for row in FAILED_SEEDS.rows() if int(row.seed) == arguments.seed]
    if arguments.commit:
        rows = [row for row in rows if row.commit == arguments.commit] or [
            row for row in rows if row.commit == resolve(arguments.commit)
        ]
    return (unexplained(rows) or rows)[-1] if rows else None


def replay(arguments):
    failed = recorded_failure(arguments)
    simulator = Simulator(failed.commit, failed.variables) if failed else simulator_at(arguments.commit or "HEAD")
    simulator.build()
    print(f"Seed {arguments.seed} at commit {simulator.commit}, variables: {simulator.variables}", file=sys.stderr)
    log, symptom = simulator.run(arguments.seed, os.environ.get("RUST_LOG", "debug"))
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)  # `head` ends the output quietly
    print(log)
    print(f"Seed {arguments.seed} fails: {symptom}" if symptom else f"Seed {arguments.seed} passes.", file=sys.stderr)
    return 1 if symptom else 0


def repeat(failed):
    """Returns the symptom of a replay."""
    simulator = Simulator(failed.commit, failed.variables)
    simulator.build()
    symptom = simulator.symptom(failed.seed)
    if not symptom:
        raise Refusal(
            f"seed {failed.seed} now passes at {failed.commit}, so something outside the seed changed its run"
        )
    return symptom


def explain(arguments):
    failed = recorded_failure(arguments)
    if not failed:
        raise Refusal(
            f"{FAILED_SEEDS.path} has no such failure of seed {arguments.seed}. To list the failures: tests/seeds status"
        )
    if arguments.cause.strip() in ("", NONE):
        raise Refusal("the cause is empty. Say why the seed fails, and name the fix or the known issue")
    try:
        symptom = repeat(failed)
    except Refusal as refusal:
        if not arguments.unrepeatable:
            raise Refusal(f"{refusal}. If you know why, record that cause with --unrepeatable") from None
        symptom = "the replay does not repeat the failure"
    FAILED_SEEDS.append(failed._replace(date=now(), symptom=symptom, cause=arguments.cause))
    print(f"Seed {failed.seed} at {failed.commit}: {symptom}\nIts cause is recorded. Commit {FAILED_SEEDS.path}.")
    return 0


def whole_number(text):
    if not 0 <= int(text) < 1 << 63:
        raise ValueError
    return int(text)


def parse_arguments():
    parser = argparse.ArgumentParser(
        "tests/seeds", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    subparsers = parser.add_subparsers(required=True)
    commands = {command: subparsers.add_parser(command.__name__) for command in (search, status, replay, explain)}
    for command, subparser in commands.items():
        subparser.set_defaults(command=command)
    commands[search].add_argument(
        "--minutes", type=float, default=math.inf, help="the time after the build (default: until Ctrl-C)"
    )
    commands[search].add_argument("--count", type=whole_number, default=math.inf, help="the number of seeds")
    commands[search].add_argument(
        "--first",
        type=whole_number,
        help="the first seed, unless it has run at this commit (default: the first that has never run)",
    )
    commands[search].add_argument("--commit", help="default: HEAD")
    for command in (replay, explain):
        commands[command].add_argument("seed", type=whole_number)
        commands[command].add_argument("--commit", help="default: the commit at which the seed failed")
    commands[explain].add_argument("cause", help="why the seed fails, with the fix or the known issue")
    commands[explain].add_argument(
        "--unrepeatable",
        action="store_true",
        help="the cause says why no replay fails: a killed process, a lost commit",
    )
    return parser.parse_args()


def main():
    sys.stdout.reconfigure(line_buffering=True)
    arguments = parse_arguments()
    try:
        return arguments.command(arguments)
    except Refusal as refusal:
        print(f"tests/seeds: {refusal}.", file=sys.stderr)
        return 2
    except KeyboardInterrupt:
        return 130


if __name__ == "__main__":
    sys.exit(main())
