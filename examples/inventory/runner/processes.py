"""Starts, kills and measures programs. None of them outlives the run."""

import contextlib
import ctypes
import json
import os
import random
import select
import signal
import socket
import subprocess
import sys
import threading
import time
import urllib.request
from collections import Counter, defaultdict
from pathlib import Path

# A wait fails after this many seconds without progress.
PATIENCE = 300
PR_SET_PDEATHSIG, PR_SET_CHILD_SUBREAPER = 1, 36
LIBC = ctypes.CDLL(None)
WITHOUT_PROXY = urllib.request.build_opener(urllib.request.ProxyHandler({}))
BEGIN = time.monotonic()
# Each port is offered once, because its program may not listen yet.
UNTRIED_PORTS = iter(random.sample(range(10000, 15000, 2), 1000))


class Failure(Exception):
    """Ends the run with a message."""


def say(message):
    with contextlib.suppress(OSError):  # a closed terminal must not prevent the cleanup
        print(f"[{time.monotonic() - BEGIN:4.0f} s] {message}", file=sys.stderr, flush=True)


def free_port():
    """A free port whose successor is also free, below the range of outgoing connections."""
    for port in UNTRIED_PORTS:
        with socket.socket() as first, socket.socket() as second, contextlib.suppress(OSError):
            first.bind(("127.0.0.1", port))
            second.bind(("127.0.0.1", port + 1))
            return port
    raise Failure("found no free port on 127.0.0.1")


def listens(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


class Process:
    """A program and its children, in a process group. `owners` names the architectures that need it."""

    def __init__(
        self, supervisor, title, command, owners=(), ends=False, stop_signal=signal.SIGKILL, environment=None, **options
    ):
        self.supervisor, self.title, self.command = supervisor, title, [str(word) for word in command]
        self.owners, self.ends, self.stop_signal = set(owners), ends, stop_signal
        self.log = supervisor.folder / f"{len(supervisor.processes)}.log"
        self.options = {
            "stdin": subprocess.DEVNULL,
            "env": {**supervisor.environment, **(environment or {})},
            **options,
        }
        self.child = None
        supervisor.processes.append(self)
        self.start()

    def start(self):
        with open(self.log, "ab") as log:
            self.child = subprocess.Popen(
                self.command,
                **{"stdout": log, "stderr": log, **self.options},
                start_new_session=True,
                preexec_fn=lambda: LIBC.prctl(PR_SET_PDEATHSIG, int(self.stop_signal)),
            )

    def stop(self):
        if not self.child:
            return
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.child.pid, self.stop_signal)
        self.child.wait()
        with contextlib.suppress(ChildProcessError):
            while True:
                os.waitpid(-self.child.pid, 0)
        self.child = None

    def crash(self):
        """kill -9, and a new start."""
        self.stop()
        self.start()

    def finish(self):
        """Waits for a successful end, and returns the output."""
        while self.child.poll() is None:
            self.supervisor.check()
            time.sleep(0.005)
        if self.child.returncode:
            raise self.failure()
        self.stop()
        return self.output()

    def write(self, data):
        try:
            self.child.stdin.write(data)
            self.child.stdin.flush()
        except BrokenPipeError:
            raise self.failure() from None

    def ask(self, question):
        """Sends a line of JSON, and returns the line that answers it."""
        self.write(json.dumps(question).encode() + b"\n")
        if not select.select([self.child.stdout], [], [], PATIENCE)[0]:
            raise Failure(f"{self.title} did not answer within {PATIENCE} s")
        if not (line := self.child.stdout.readline()):
            raise self.failure()
        return json.loads(line)

    def output(self):
        return self.log.read_text(errors="replace")

    def wait_for_output(self, text):
        self.wait_until(lambda: text in self.output())

    def wait_until(self, ready):
        deadline = time.monotonic() + PATIENCE
        while not ready():
            if self.child.poll() is not None:
                raise self.failure()
            if time.monotonic() > deadline:
                raise Failure(f"{self.title} was not ready within {PATIENCE} s:\n{self.last_lines()}")
            time.sleep(0.02)

    def last_lines(self):
        return "\n".join(
            [f"  | {line[:400]}" for line in self.output().splitlines() if not line.startswith("\tat ")][-25:]
        )

    def failure(self):
        return Failure(f"{self.title} ended with exit code {self.child.wait()}:\n{self.last_lines()}")


class Supervisor:
    """Owns all processes. Their temporary files and logs are in `folder`."""

    def __init__(self, folder):
        self.folder, self.processes, self.peak_bytes = folder, [], Counter()
        self.environment = {**os.environ, "TMPDIR": str(folder), "PYTHONDONTWRITEBYTECODE": "1"}
        LIBC.prctl(PR_SET_CHILD_SUBREAPER, 1)  # so that `stop` can wait for grandchildren
        threading.Thread(target=self.record_peaks, daemon=True).start()
        self.ignored_exits = []
        sys.unraisablehook = self.note_ignored

    def note_ignored(self, ignored):
        """Python ignores the exit of a signal handler that runs during a fork or in a destructor."""
        if isinstance(ignored.exc_value, SystemExit):
            self.ignored_exits.append(ignored.exc_value.code)
        else:
            sys.__unraisablehook__(ignored)

    def start(self, title, command, **options):
        return Process(self, title, command, **options)

    def run(self, title, command, **options):
        return self.start(title, command, ends=True, **options).finish()

    def check(self):
        """Fails if a server has ended. Exits if Python has ignored a signal's exit."""
        if self.ignored_exits:
            sys.exit(self.ignored_exits.pop())
        for process in self.processes:
            if process.child and not process.ends and process.child.poll() is not None:
                raise process.failure()

    def stop_all(self):
        for process in reversed(self.processes):
            process.stop()

    def programs(self, owner):
        return {process.title for process in self.processes if owner in process.owners}

    def memory_bytes(self):
        """The memory of each owner's processes now."""
        children, found = children_by_parent(), Counter()
        for process in list(self.processes):
            if (child := process.child) and process.owners:
                found.update(dict.fromkeys(process.owners, tree_bytes(child.pid, children)))
        return found

    def record_peaks(self):
        while True:
            self.peak_bytes |= self.memory_bytes()
            time.sleep(1)


def children_by_parent():
    children = defaultdict(list)
    for pid in filter(str.isdigit, os.listdir("/proc")):
        with contextlib.suppress(OSError, IndexError):
            children[int(Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()[1])].append(int(pid))
    return children


def tree_bytes(pid, children):
    """The proportional set size, which counts the shared pages of PostgreSQL's processes once."""
    own = 0
    with contextlib.suppress(OSError, IndexError):
        own = 1024 * int(Path(f"/proc/{pid}/smaps_rollup").read_text().split("\nPss:")[1].split()[0])
    return own + sum(tree_bytes(child, children) for child in children[pid])
