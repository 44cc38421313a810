"""A fixed folder for the sources and their build, so that a new clone compiles only the crates whose contents differ.

    python3 -m tests.runner.build_folder NAME COMMAND ...    runs the command in a copy of the working tree

Cargo compares the times of files, not their contents. docs/internals/decisions/libraries.md#the-checks-share-one-build lists how an old build could pass, and what prevents it.
"""

import contextlib
import fcntl
import io
import os
import re
import shutil
import signal
import subprocess
import sys
import tarfile
import time
from collections import namedtuple
from pathlib import Path

CACHE = Path(
    os.environ.get("YEOUL_CACHE") or Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "yeoul")
).absolute()
BUILD_SCRIPT = re.compile(r"(^|/)build(\.rs$|/)")

File = namedtuple("File", "content is_executable")


def git(*words):
    """The output of a command in the current directory, as bytes."""
    return subprocess.run(["git", *words], check=True, stdout=subprocess.PIPE).stdout


def read(path):
    return File(path.read_bytes(), bool(path.stat().st_mode & 0o100))


def working_tree():
    """{path: File} of all files that Git does not ignore, and a file `.git` that lets a copy read the history."""
    names = git("ls-files", "-z", "--cached", "--others", "--exclude-standard").decode().split("\0")
    files = {name: read(Path(name)) for name in names if os.path.isfile(name)}
    files[".git"] = File(b"gitdir: " + git("rev-parse", "--absolute-git-dir"), False)
    return files


def committed_tree(commit):
    """{path: File} of a commit."""
    with tarfile.open(fileobj=io.BytesIO(git("archive", commit))) as archive:
        return {
            entry.name: File(archive.extractfile(entry).read(), bool(entry.mode & 0o100))
            for entry in archive
            if entry.isfile()
        }


class BuildFolder:
    """`source` has the files, and `target` has Cargo's output. No other sources may be built into `target`."""

    def __init__(self, name):
        self.path = CACHE / name
        self.source = self.path / "source"
        self.target = self.path / "target"

    @contextlib.contextmanager
    def holding(self, files):
        """Locks the folder, and makes `source` equal to these files. Yields the locked file."""
        self.source.mkdir(parents=True, exist_ok=True)
        with open(self.path / "lock", "w") as lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                print(
                    f"Another run uses {self.path}. This run waits for its end. To see its processes: fuser -v {lock.name}",
                    file=sys.stderr,
                    flush=True,
                )
                fcntl.flock(lock, fcntl.LOCK_EX)
            self.update(files)
            yield lock

    def environment(self):
        return {**os.environ, "CARGO_TARGET_DIR": str(self.target)}

    def update(self, files):
        self.remove_other_files(self.source, files)
        missing = [name for name in files if not (self.source / name).exists()]
        self.remove_unproven_output(missing)
        for name in missing:
            path = self.source / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(files[name].content)
            path.chmod(0o755 if files[name].is_executable else 0o644)

    def remove_other_files(self, folder, files):
        """Keeps only the files that are equal to one of `files`, so that these keep their times."""
        for path in list(folder.iterdir()):
            wanted = files.get(str(path.relative_to(self.source)))
            if path.is_symlink():
                path.unlink()
            elif path.is_dir():
                self.remove_other_files(path, files)
                if not any(path.iterdir()):
                    path.rmdir()
            elif not wanted or read(path) != wanted:
                path.unlink()

    def remove_unproven_output(self, changed):
        """Removes what Cargo would keep although the sources may no longer produce it."""
        # After the clock was set back, a changed file would look older than its build.
        if any(path.lstat().st_mtime > time.time() for path in self.target.glob("**/build/*/*/fingerprint/*")):
            shutil.rmtree(self.target)
        if any(BUILD_SCRIPT.search(name) for name in changed):
            for script_run in list(self.target.glob("**/build/yeoul*/*/run")):
                shutil.rmtree(script_run.parent)
        # Cargo links the programs that still exist again, from their files in `build`.
        for program in [*self.target.glob("checked/*"), *self.target.glob("checked/examples/*")]:
            if program.is_file() and os.access(program, os.X_OK):
                program.unlink()


# `.ci/run` leaves the profile `checked` here. The gate and the search for seeds reuse that build.
CI_FOLDER = BuildFolder("ci")


def main(name, *command):
    folder = BuildFolder(name)
    with folder.holding(working_tree()) as lock:
        # The command replaces this process and inherits the lock, so no signal unlocks the folder while the command runs.
        os.set_inheritable(lock.fileno(), True)
        for ignored_by_python in (signal.SIGPIPE, signal.SIGXFSZ):
            signal.signal(ignored_by_python, signal.SIG_DFL)
        os.chdir(folder.source)
        os.execvpe(command[0], command, folder.environment())


if __name__ == "__main__":
    try:
        main(*sys.argv[1:])
    except KeyboardInterrupt:
        sys.exit(130)
