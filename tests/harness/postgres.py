"""A PostgreSQL server with logical decoding, and Debezium's connector for it."""

import contextlib
import os
import shutil
import signal
import subprocess
import tempfile
from pathlib import Path

from tests.harness.checks import wait_until

CACHE = Path(os.environ.get("YEOUL_CACHE", Path.home() / ".cache" / "yeoul"))
DEBEZIUM = "3.7.1.Final"
SECONDS_MAX = 300


def plugins():
    """The folder with Debezium's connector. Maven downloads it once."""
    folder = CACHE / f"debezium-{DEBEZIUM}"
    if not folder.exists():
        with tempfile.TemporaryDirectory(dir=CACHE) as work:
            subprocess.run(["mvn", "-q", "-B", "dependency:copy", f"-Dartifact=io.debezium:debezium-connector-postgres:{DEBEZIUM}:tar.gz:plugin",
                            f"-DoutputDirectory={work}"], check=True, cwd=work)
            shutil.unpack_archive(next(Path(work).glob("*.tar.gz")), f"{work}/plugins")
            Path(work, "plugins").rename(folder)
    return folder


@contextlib.contextmanager
def database(port):
    """Yields a function that runs SQL. PostgreSQL refuses to run as root."""
    programs = (max(Path("/usr/lib/postgresql").glob("*/bin/initdb"), default=None) or Path(shutil.which("initdb"))).parent
    address, user = ["-h", "127.0.0.1", "-p", str(port)], "nobody" if os.getuid() == 0 else None
    with tempfile.TemporaryDirectory(prefix="yeoul-postgres-") as home:
        shutil.chown(home, user or os.getuid())
        options = {"user": user, "cwd": home, "stdout": subprocess.DEVNULL}
        subprocess.run([programs / "initdb", "-N", "-A", "trust", "-U", "test", "-E", "UTF8", "--no-locale", home], check=True, **options)
        with subprocess.Popen([programs / "postgres", "-D", home, "-F", "-k", home, "-c", "wal_level=logical", *address], **options) as server:
            try:
                wait_until(lambda: subprocess.call([programs / "pg_isready", "-qUtest", "-dpostgres", *address]) == 0, SECONDS_MAX, "PostgreSQL starts", pause=0.2)
                yield lambda text: subprocess.check_output([programs / "psql", "-XqAt", *address, "-c", text, "postgres", "test"], text=True)
            finally:
                server.send_signal(signal.SIGQUIT)


def connector(port):
    """The settings with which Debezium reads `database(port)`."""
    return {"connector.class": "io.debezium.connector.postgresql.PostgresConnector", "plugin.name": "pgoutput", "database.port": port,
            "database.hostname": "127.0.0.1", "database.user": "test", "database.dbname": "postgres"}
