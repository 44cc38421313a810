"""Formats, exit codes, signals and the prompt. The checks use the topics of tables.py."""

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

from tests.data.sql.shell import DUCKDB, SECONDS_MAX
from tests.harness.broker import Runner
from tests.harness.checks import check, same, wait_until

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
        check(self.process.returncode == code, f"exit code {self.process.returncode} instead of {code}: {messages}")
        wait_until(lambda: not self.processes(), 10, "DuckDB ends with the command")
        same(list(self.shell.temporary.iterdir()), [])
        return output, messages


def formats(shell):
    """a result is a table, CSV, JSON or Parquet, whatever ~/.duckdbrc says"""
    (shell.home / ".duckdbrc").write_text(".mode html\n.timer on\n")
    query = "select 0; select _offset, nullif(_key, '') || ',' as key from parts; -- the end"
    rows = [{"_offset": 0, "key": "여울,"}, {"_offset": 1, "key": None}]
    same(shell.output("--output=csv", stdin=query.encode()).decode(), '_offset,key\n0,"여울,"\n1,\n')
    same([json.loads(line) for line in shell.output("--output=jsonl", query).splitlines()], rows)
    (shell.home / "result.parquet").write_bytes(shell.output("--output=parquet", query))
    same(shell.rows("from 'result.parquet'"), rows)
    table = shell.output("select range, repeat('x', 300) from range(100); describe parts").decode()
    check(
        table.count("x" * 300) == 100 and "│" in table and "\x1b" not in table,
        f"the table is shortened or has colors: {table}",
    )
    (shell.home / ".duckdbrc").unlink()


def errors(shell):
    """errors have a reason and an exit code, and no partial result"""
    shell.fails("select absent from parts", says='"absent" not found')
    shell.fails("select if(range < 300000, 1, error('late')) from range(300001)", "--output=csv", says="late")
    same(shell.values("-- a comment\nselect 1"), [[1]])
    shell.fails("insert into parts values (1)", says="yeoul produce")
    shell.fails(code=2, says="The query is empty")
    shell.fails("create table t (a int)", "--output=csv", code=2, says="last statement")
    shell.fails("from parts", PATH="/nowhere", says="curl https://install.duckdb.org | sh")
    shell.fails("from parts", TMPDIR="/nowhere", says="Set TMPDIR")
    same(shell.values("select 1", f"--duckdb={DUCKDB}", PATH="/nowhere"), [[1]])
    with open("/dev/full", "wb") as full, Running(shell, "from parts", stdout=full) as running:
        running.ends(1)
    with Running(shell, "from range(50000)", "--output=csv") as running:
        running.process.stdout.close()
        same(running.process.wait(SECONDS_MAX), 0)


def signals(shell):
    """Ctrl-C and SIGTERM end DuckDB too, and leave no file"""
    for send, number in [(os.killpg, signal.SIGINT), (os.kill, signal.SIGTERM)]:
        with Running(shell, ENDLESS) as running:
            running.wait_for_query()
            send(running.process.pid, number)
            same(running.ends(128 + number)[1], b"")


def leftovers(shell):
    """a query removes the files of a killed query, but not a user's folder with a similar name"""
    files = [shell.temporary / f"yeoul-sql-{end}" / "rows" for end in ("0123456789abcdef", "reports")]
    for file in files:
        file.parent.mkdir()
        file.touch()
    with Running(shell, "select 1") as running:
        same(running.process.wait(SECONDS_MAX), 0)
        same([file.exists() for file in files], [False, True])


def privacy(shell):
    """other users cannot read the records"""
    with Running(shell, ENDLESS, "--topic=flights", "--newest=1M") as running:
        running.wait_for_query()
        (directory,) = shell.temporary.iterdir()
        same((directory.stat().st_mode & 0o777, list(directory.iterdir())), (0o700, []))
        check(
            not any(b"carrier" in (process / "cmdline").read_bytes() for process in running.processes()),
            "a field is in an argument",
        )
        path, _ = max(running.files().items(), key=lambda entry: entry[1])
        check(b"carrier" in path.read_bytes(), "the file has the records")
        if os.geteuid() == 0:
            done = subprocess.run(["cat", path], user=65534, group=65534, capture_output=True, cwd="/")
            check(done.returncode != 0 and not done.stdout, "another user has read the file")
        running.process.terminate()
        running.ends(143)
    return None if os.geteuid() == 0 else "NOT TESTED with a second user, which needs root"


class Terminal:
    """The user's side of a pseudo-terminal."""

    def __init__(self):
        self.user, self.program = pty.openpty()
        fcntl.ioctl(self.program, termios.TIOCSWINSZ, struct.pack("4H", 50, 200, 0, 0))
        self.screen = b""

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


def prompt(shell):
    """the prompt has all topics, and Ctrl-C cancels only the query"""
    terminal = Terminal()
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
    terminal = Terminal()
    with Running(shell, "--topic=users", **terminal.streams()) as running:
        terminal.expect("Read 1 topic ")
        terminal.expect("memory.* D ")
        terminal.type("\x04")
        running.ends(0)


def progress(shell):
    """the progress line of a long read shows its size"""
    shell.fill("crawling", ["x" * 1_000] * 3_000, **{"batch.size": 10_000})
    quota = ["--alter", "--entity-type=clients", "--entity-name=crawler", "--add-config=consumer_byte_rate=50000"]
    same(shell.yeoul("configs", *quota).returncode, 0)
    terminal, settings = Terminal(), shell.settings({"client.id": "crawler", "max.partition.fetch.bytes": 50_000})
    with Running(shell, settings, "select count(*) from crawling", **terminal.streams()):
        terminal.expect(r"reading crawling, [1-9][\d.]*[KM]iB so far")


CHECKS = [formats, errors, signals, leftovers, privacy, prompt, progress]
