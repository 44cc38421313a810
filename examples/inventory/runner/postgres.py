"""A private PostgreSQL server, with a random password."""

import os
import pwd
import secrets
import shutil
import signal
import stat
import tempfile
from pathlib import Path

from runner.install import CACHE
from runner.processes import free_port

SETTINGS = ["listen_addresses=127.0.0.1", "unix_socket_directories=", "dynamic_shared_memory_type=mmap", "jit=off"]


class Postgres:
    def __init__(self, supervisor, programs, cleanup):
        self.port, self.password = free_port(), secrets.token_hex(16)
        self.url = f"jdbc:postgresql://127.0.0.1:{self.port}/postgres?user=inventory&password={self.password}"
        home = Path(
            cleanup.enter_context(tempfile.TemporaryDirectory(prefix="yeoul-inventory-", dir=folder_for_home()))
        )
        (home / "password").write_text(self.password)
        options = {"cwd": home, **account_for(home)}
        if programs.is_relative_to(CACHE):
            programs, options["environment"] = unpacked(programs, home)
        supervisor.run(
            "initdb",
            [
                programs / "initdb",
                "-D",
                home / "data",
                "-U",
                "inventory",
                "--pwfile",
                home / "password",
                "--auth",
                "scram-sha-256",
                "--no-sync",
                "--no-locale",
                "-E",
                "UTF8",
            ],
            **options,
        )
        # After SIGQUIT, unlike SIGKILL, the server ends its children and frees its shared memory.
        self.process = supervisor.start(
            "PostgreSQL",
            [programs / "postgres", "-D", home / "data", "-p", self.port, *(f"--{setting}" for setting in SETTINGS)],
            stop_signal=signal.SIGQUIT,
            **options,
        )
        self.process.wait_for_output("ready to accept connections")

    def connect(self):
        import pg8000.native  # the run has just installed it

        return pg8000.native.Connection("inventory", "127.0.0.1", "postgres", self.port, self.password)


def account_for(home):
    """PostgreSQL refuses to run as root, so root runs it as `nobody`."""
    if os.geteuid() != 0:
        return {}
    nobody = pwd.getpwnam("nobody")
    for path in [home, *home.iterdir()]:
        os.chown(path, nobody.pw_uid, nobody.pw_gid)
    return {"user": nobody.pw_uid, "group": nobody.pw_gid, "extra_groups": []}


def folder_for_home():
    """`nobody` cannot enter a private TMPDIR of root."""
    usual = Path(tempfile.gettempdir()).resolve()
    is_open = all(folder.stat().st_mode & stat.S_IXOTH for folder in [usual, *usual.parents])
    return usual if is_open or os.geteuid() != 0 else "/tmp"


def unpacked(programs, home):
    """The programs and their environment. `nobody` gets a copy, because it cannot read root's cache."""
    root = programs.parents[4]
    if os.geteuid() == 0:
        shutil.copytree(root, home / "programs", symlinks=True)
        programs, root = home / "programs" / programs.relative_to(root), home / "programs"
        for path in [root, *root.rglob("*")]:
            os.lchown(path, home.stat().st_uid, -1)
    return programs, {"LD_LIBRARY_PATH": ":".join(str(folder) for folder in root.glob("**/lib/*-linux-gnu"))}
