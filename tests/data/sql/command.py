"""Formats, exit codes, signals and the prompt."""

import contextlib
import fcntl
import json
import os
import pty
import re
import select
import shutil
import signal
import struct
import subprocess
import termios
from pathlib import Path

import pytest

from tests.harness.broker import Runner
from tests.harness.checks import wait_until
from tests.harness.sql_shell import DUCKDB, SECONDS_MAX
from tests.harness.workbooks import cells

# It creates the file `running`, and then does not end.
ENDLESS = "copy (select 1) to 'running'; select count(*) from range(1_000_000_000_000_000);"


class Running(Runner):
    """`yeoul sql` in the background."""

    def __init__(self, shell, *words, **streams):
        self.shell = shell
        (shell.home / "running").unlink(missing_ok=True)
        self.process = shell.start(*words, **streams)

    def __exit__(self, *_):
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()
        for directory in self.shell.temporary.iterdir():
            shutil.rmtree(directory)

    def wait_for_query(self):
        wait_until((self.shell.home / "running").exists, SECONDS_MAX, "DuckDB runs the query")

    def files(self):
        """Returns the size of each open temporary file. The command also opens their directory, before it has looked up any offset."""
        found = {}
        for link in Path(f"/proc/{self.process.pid}/fd").iterdir():
            with contextlib.suppress(FileNotFoundError):
                if os.readlink(link).startswith(str(self.shell.temporary)) and link.is_file():
                    found[link] = link.stat().st_size
        return found

    def processes(self):
        """Returns the living processes of the command."""
        found = []
        for path in Path("/proc").glob("[0-9]*/stat"):
            with contextlib.suppress(OSError):
                state, _, group = path.read_text().rpartition(")")[2].split()[:3]
                if int(group) == self.process.pid and state != "Z":
                    found.append(path.parent)
        return found

    def cpu_ticks(self):
        """Returns the user time of all processes."""
        return sum(int((process / "stat").read_text().rpartition(")")[2].split()[11]) for process in self.processes())

    def ends(self, code):
        """Checks the exit code, and that no process and no file remains. Returns the output and the messages."""
        output, messages = self.process.communicate(timeout=SECONDS_MAX)
        assert self.process.returncode == code, f"exit code {self.process.returncode} instead of {code}: {messages}"
        wait_until(lambda: not self.processes(), 10, "DuckDB ends with the command")
        assert list(self.shell.temporary.iterdir()) == []
        return output, messages


class Terminal:
    """The user's side of a pseudo-terminal."""

    def __init__(self):
        self.user, self.program = pty.openpty()
        fcntl.ioctl(self.program, termios.TIOCSWINSZ, struct.pack("4H", 50, 200, 0, 0))
        self.screen = b""

    def close(self):
        os.close(self.user)
        os.close(self.program)

    def streams(self):
        """Returns the arguments of Popen that make this the controlling terminal."""
        return {
            **dict.fromkeys(["stdin", "stdout", "stderr"], self.program),
            "preexec_fn": lambda: fcntl.ioctl(0, termios.TIOCSCTTY, 0),
        }

    def type(self, text):
        os.write(self.user, text.encode())

    def expect(self, pattern):
        """Waits for text, and consumes the screen up to its end."""

        def appears():
            while select.select([self.user], [], [], 0)[0]:
                new = os.read(self.user, 1 << 16)
                if b"\x1b[c" in new:  # DuckDB asks for the terminal's colors and attributes
                    self.type("\x1b[?1;2c")
                self.screen += new
            return re.search(pattern.encode(), self.screen)

        try:
            found = wait_until(appears, 30, pattern)
        except Exception as error:
            raise AssertionError(f"{error}; the screen has {self.screen[-2000:]}") from None
        self.screen = self.screen[found.end() :]


@pytest.fixture
def new_terminal():
    """A function that opens a terminal until the end of the test."""
    with contextlib.ExitStack() as stack:
        yield lambda: stack.enter_context(contextlib.closing(Terminal()))


@pytest.mark.usefixtures("parts")
def test_a_result_is_a_table_csv_json_or_parquet_whatever_duckdbrc_says(request, shell):
    request.addfinalizer((shell.home / ".duckdbrc").unlink)
    (shell.home / ".duckdbrc").write_text(".mode html\n.timer on\n")

    query = "select 0; select _offset, nullif(_key, '') || ',' as key from parts; -- the end"
    rows = [{"_offset": 0, "key": "여울,"}, {"_offset": 1, "key": None}]
    assert shell.output("--output=csv", stdin=query.encode()).decode() == '_offset,key\n0,"여울,"\n1,\n'
    assert [json.loads(line) for line in shell.output("--output=jsonl", query).splitlines()] == rows

    (shell.home / "result.parquet").write_bytes(shell.output("--output=parquet", query))
    assert shell.rows("from 'result.parquet'") == rows

    table = shell.output("select range, repeat('x', 300) from range(100); describe parts").decode()
    assert table.count("x" * 300) == 100, f"the table is shortened or has colors: {table}"
    assert "│" in table, f"the table is shortened or has colors: {table}"
    assert "\x1b" not in table, f"the table is shortened or has colors: {table}"


def test_a_workbook_has_text_as_text(shell):
    query = "select '여울' as \"=이름\", '007' b, '=1+1' c, -1.5 d, 9007199254740993 e, null f, 7 g"
    found = cells(shell.output("--output=xlsx", query))

    assert found["A1"] == "=이름"
    assert [found.get(f"{column}2") for column in "ABCDEFG"] == [
        "여울",
        "007",
        "=1+1",
        -1.5,
        "9007199254740993",
        None,
        7,
    ]
    assert cells(shell.output("--output=xlsx", "from (values (null), ('')) t(a) union all select 'x'"))["A4"] == "x"
    assert cells(shell.output("--output=xlsx", "select 1 as a where false")) == {"A1": "a"}
    shell.fails("select repeat('x', 32768)", "--output=xlsx", says="32,767 characters")


@pytest.mark.usefixtures("parts")
def test_errors_have_a_reason_and_an_exit_code_and_no_partial_result(shell):
    shell.fails("select absent from parts", says='"absent" not found')
    shell.fails("select if(range < 300000, 1, error('late')) from range(300001)", "--output=csv", says="late")

    assert shell.values("-- a comment\nselect 1") == [[1]]

    shell.fails("insert into parts values (1)", says="yeoul produce")
    shell.fails(code=2, says="The query is empty")
    shell.fails("create table t (a int)", "--output=csv", code=2, says="last statement")
    shell.fails("from parts", PATH="/nowhere", says="curl https://install.duckdb.org | sh")
    shell.fails("from parts", TMPDIR="/nowhere", says="Set TMPDIR")
    assert shell.values("select 1", f"--duckdb={DUCKDB}", PATH="/nowhere") == [[1]]

    with open("/dev/full", "wb") as full, Running(shell, "from parts", stdout=full) as running:
        running.ends(1)
    with Running(shell, "from range(50000)", "--output=csv") as running:
        running.process.stdout.close()
        assert running.process.wait(SECONDS_MAX) == 0


@pytest.mark.parametrize(
    ("send", "number"), [(os.killpg, signal.SIGINT), (os.kill, signal.SIGTERM)], ids=["ctrl-c", "sigterm"]
)
def test_ctrl_c_and_sigterm_end_duckdb_too_and_leave_no_file(shell, send, number):
    with Running(shell, ENDLESS) as running:
        running.wait_for_query()
        send(running.process.pid, number)

        assert running.ends(128 + number)[1] == b""


def test_a_query_removes_the_files_of_a_killed_query_but_not_a_users_folder_with_a_similar_name(shell):
    files = [shell.temporary / f"yeoul-sql-{end}" / "rows" for end in ("0123456789abcdef", "reports")]
    for file in files:
        file.parent.mkdir()
        file.touch()

    with Running(shell, "select 1") as running:
        assert running.process.wait(SECONDS_MAX) == 0
        assert [file.exists() for file in files] == [False, True]


@pytest.mark.usefixtures("flights")
def test_other_users_cannot_read_the_records(shell):
    with Running(shell, ENDLESS, "--topic=flights", "--newest=1M") as running:
        running.wait_for_query()

        (directory,) = shell.temporary.iterdir()
        assert directory.stat().st_mode & 0o777 == 0o700
        assert list(directory.iterdir()) == []
        assert not any(b"carrier" in (process / "cmdline").read_bytes() for process in running.processes()), (
            "a field is in an argument"
        )

        path, _ = max(running.files().items(), key=lambda entry: entry[1])
        assert b"carrier" in path.read_bytes(), "the file has the records"

        if os.geteuid() == 0:
            done = subprocess.run(["cat", path], user=65534, group=65534, capture_output=True, cwd="/")
            assert done.returncode != 0, "another user has read the file"
            assert not done.stdout, "another user has read the file"
        running.process.terminate()
        running.ends(143)

    if os.geteuid() != 0:
        pytest.skip("needs root, because a second user tries to read the file")


@pytest.mark.usefixtures("flights", "parts", "awkward_names")
def test_the_prompt_has_all_topics_and_ctrl_c_cancels_only_the_query(shell, new_terminal):
    terminal = new_terminal()
    with Running(shell, "--newest=1M", **terminal.streams()) as running:
        terminal.expect("Topic `users` has no table")
        terminal.expect("`flights`: the table has only the newest")
        terminal.expect("memory.* D ")
        terminal.type(f"{ENDLESS}\r")
        terminal.expect("000_000.*\n")
        running.wait_for_query()
        before = running.cpu_ticks()
        wait_until(lambda: running.cpu_ticks() > before + 10, SECONDS_MAX, "DuckDB runs the second statement")
        terminal.type("\x03")
        terminal.expect("memory.* D ")
        terminal.type('select upper(name) from "shop.new-orders";\r')
        terminal.expect("SHOP.NEW-ORDERS")
        terminal.expect("memory.* D ")
        running.process.terminate()
        running.ends(143)
    terminal = new_terminal()
    with Running(shell, "--topic=users", **terminal.streams()) as running:
        terminal.expect("Read 1 topic ")
        terminal.expect("memory.* D ")
        terminal.type("\x04")
        running.ends(0)


def test_in_the_prompt_a_subquery_of_current_values_takes_no_offset_of_the_outer_table(shell, new_terminal):
    shell.fill("shelf", [{"key": "pen", "value": units} for units in "543"], configs={"cleanup.policy": "compact"})

    terminal = new_terminal()
    with Running(shell, "--topic=shelf,history.shelf", **terminal.streams()) as running:
        terminal.expect("memory.* D ")
        terminal.type('select count(*) from "history.shelf" where _offset in (select _offset from shelf);\r')
        terminal.expect("(Binder|Conversion) Error")
        terminal.expect("memory.* D ")
        terminal.type("\x04")
        running.process.wait(SECONDS_MAX)


def test_the_progress_line_of_a_long_read_shows_its_size(shell, new_terminal):
    shell.fill("crawling", ["x" * 1_000] * 3_000, **{"batch.size": 10_000})

    quota = ["--alter", "--entity-type=clients", "--entity-name=crawler", "--add-config=consumer_byte_rate=50000"]
    assert shell.yeoul("configs", *quota).returncode == 0

    terminal, settings = new_terminal(), shell.settings({"client.id": "crawler", "max.partition.fetch.bytes": 50_000})
    with Running(shell, settings, "select count(*) from crawling", **terminal.streams()):
        terminal.expect(r"reading crawling, [1-9][\d.]*[KM]iB so far")
