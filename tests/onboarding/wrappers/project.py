"""A copy of the wrappers and their examples, and the checks that each wrapper must pass."""

import contextlib
import os
import select
import shutil
import signal
import subprocess
import tempfile
from pathlib import Path

import pytest

from tests.harness.broker import REPOSITORY, START_SECONDS_MAX, STOP_SECONDS_MAX, TEST_JVM, yeoul_binary
from tests.harness.checks import Failure, wait_until
from tests.harness.documents import blocks
from tests.harness.processes import has_ended

PAGE = "docs/how-to/develop/testing.md"
# The broker suggests the correct name, so this text cannot come from a wrapper.
WRONG_SETTING = "num.partitons"
SUGGESTION = "num.partitions"


@contextlib.contextmanager
def new_project():
    with tempfile.TemporaryDirectory(prefix="yeoul-wrappers-") as folder:
        yield Project(Path(folder))


def commands_of(section):
    """The commands in a section of the page."""
    (commands,) = [block.commands for block in blocks(PAGE) if block.section == section]
    return commands


class Project:
    """Runs commands with `yeoul` on the PATH, and with a folder of their own for temporary files."""

    def __init__(self, folder):
        self.folder = folder
        self.temporary = folder / "tmp"
        self.temporary.mkdir()
        for name in ["examples", "packaging"]:
            shutil.copytree(
                REPOSITORY / name, folder / name, ignore=shutil.ignore_patterns("node_modules", "target", ".venv")
            )
        (folder / "bin").mkdir()
        (folder / "bin" / "yeoul").symlink_to(yeoul_binary())
        self.environment = {
            **os.environ,
            "YEOUL": "",
            "PATH": f"{folder}/bin:{os.environ['PATH']}",
            "TMPDIR": str(self.temporary),
            "JAVA_TOOL_OPTIONS": " ".join([*TEST_JVM, f"-Djava.io.tmpdir={self.temporary}"]),
        }

    def write(self, name, text):
        path = self.folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        return path

    def prints(self, commands, *texts, exit_code=0, seconds_max=900):
        """The commands must print all texts, and leave no file of a broker. Returns their output."""
        done = subprocess.run(
            ["bash", "-e", "-c", commands],
            cwd=self.folder,
            env=self.environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=seconds_max,
        )
        missing = [text for text in texts if text not in done.stdout]
        assert done.returncode == exit_code, (
            f"{commands}\nexited with {done.returncode}, and lacks {missing}:\n{done.stdout}"
        )
        assert not missing, f"{commands}\nexited with {done.returncode}, and lacks {missing}:\n{done.stdout}"

        wait_until(lambda: not self.leftovers(), STOP_SECONDS_MAX, "the broker removes its files")
        return done.stdout

    def leftovers(self):
        return list(self.temporary.glob("yeoul*"))

    def fails_at_once(self, commands, *texts):
        self.prints(commands, *texts, exit_code=1, seconds_max=30)  # half of the wrappers' own time limit

    def silent_program(self):
        """A program that logs a line, and never becomes ready."""
        path = self.write("silent", "#!/bin/sh\necho still loading >&2\nexec cat\n")
        path.chmod(0o755)
        return path


class EachWrapper:
    """Tests for a subclass in the file of each wrapper, which has the fixtures `project` and `holder`.

    The command `holder SETTING` starts a broker with SETTING=3, prints its pid, and stops it at the end of the input.
    """

    @pytest.mark.parametrize("kill", [os.kill, pytest.param(os.killpg, marks=pytest.mark.nightly)])
    def test_a_killed_test_leaves_no_process_and_no_file(self, project, holder, kill):
        before = set(project.temporary.iterdir())
        with subprocess.Popen(
            ["bash", "-c", f"exec {holder} num.partitions"],
            cwd=project.folder,
            env=project.environment,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            start_new_session=True,
        ) as test:
            try:
                assert select.select([test.stdout], [], [], START_SECONDS_MAX)[0], "the test printed nothing"
                broker = int(test.stdout.readline())
                assert project.leftovers(), "the running broker has no directory"
            finally:
                kill(test.pid, signal.SIGKILL)
        try:
            wait_until(lambda: has_ended(broker), STOP_SECONDS_MAX, "the broker ends with the test")
        except Failure:
            os.kill(broker, signal.SIGKILL)
            raise
        wait_until(lambda: set(project.temporary.iterdir()) == before, STOP_SECONDS_MAX, "no temporary file stays")

    def test_a_wrong_setting_fails_with_the_brokers_message(self, project, holder):
        project.fails_at_once(f"{holder} {WRONG_SETTING}", SUGGESTION)

    def test_a_missing_program_fails_with_the_remedy(self, project, holder):
        project.fails_at_once(f"YEOUL=/absent {holder} x", "/absent", "Set YEOUL")
