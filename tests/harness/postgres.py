"""A PostgreSQL server with logical decoding, and Debezium's connectors for it."""

import contextlib
import fcntl
import os
import re
import shutil
import signal
import subprocess
import tarfile
import tempfile
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

from tests.harness.checks import wait_until

CACHE = Path(os.environ.get("YEOUL_CACHE", Path.home() / ".cache" / "yeoul"))
# The version of each of Debezium's connectors.
CONNECTORS = {"postgres": "3.7.1.Final", "jdbc": "3.3.1.Final"}
# Maven Central has Confluent's converters only in this distribution. It lacks the one for JSON Schema.
SERVER = "io.debezium:debezium-server-dist:3.6.0.Final:tar.gz"
# Its versions of this library do not fit the converter for Protobuf.
PROTOS = "com.google.api.grpc:proto-google-common-protos:2.9.0"
# Confluent's converters need an internal class that `kafka-clients` 4.4 has moved, so they get the distribution's jar too.
CONVERTER_JARS = {
    "confluent": r"(kafka-|common-).*-7\.0\.16\.jar|avro|commons-compress|guava-33|failureaccess|kotlin|okio-jvm|wire-|swagger-.*-1\.|"
    r"protobuf-java-(util-)?3|gson|kafka-clients",
    "apicurio": r"apicurio|avro|commons-compress|.*kiota|std-uri|vertx-|netty-.*-4\.1\.1\d\d|opentelemetry-(api|context|common)",
}
# Newer versions also need the parent POM of `SERVER`, which a mirror of Maven Central can lack.
COPY_GOAL = "org.apache.maven.plugins:maven-dependency-plugin:2.8:copy"
SECONDS_MAX = 300
# Logical decoding, and no flushes.
TEST_FLAGS = ("-F", "--wal_level=logical", "--max_replication_slots=30", "--max_wal_senders=30")


def download(artifact: str, folder: Path | str) -> None:
    """Copies an artifact of Maven into an existing folder."""
    subprocess.run(
        ["mvn", "-q", "-B", COPY_GOAL, f"-Dartifact={artifact}", f"-DoutputDirectory={folder}"],
        check=True,
        cwd=folder,
    )


def plugins(name: str = "postgres") -> Path:
    """The folder with a connector of Debezium. Maven downloads it once, also if two suites run side by side."""
    folder = CACHE / f"debezium-{name}-{CONNECTORS[name]}"
    with open(CACHE / "debezium.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not folder.exists():
            with tempfile.TemporaryDirectory(dir=CACHE) as work:
                download(f"io.debezium:debezium-connector-{name}:{CONNECTORS[name]}:tar.gz:plugin", work)
                shutil.unpack_archive(next(Path(work).glob("*.tar.gz")), f"{work}/plugins")
                Path(work, "plugins").rename(folder)
    return folder


def converters() -> Path:
    """The folder with the converters of Confluent and Apicurio. Maven downloads 800 MB once."""
    folder = CACHE / f"converters-{SERVER.split(':')[2]}"
    if not folder.exists():
        with tempfile.TemporaryDirectory(dir=CACHE) as work:
            download(SERVER, work)
            with tarfile.open(next(Path(work).glob("*.tar.gz"))) as archive:
                for member in filter(tarfile.TarInfo.isfile, archive):
                    name = Path(member.name).name
                    content = archive.extractfile(member).read()
                    users = [converter for converter, jars in CONVERTER_JARS.items() if re.match(jars, name)]
                    for converter in users:
                        plugin = Path(work, "plugins", converter)
                        plugin.mkdir(parents=True, exist_ok=True)
                        (plugin / name).write_bytes(content)
            download(PROTOS, f"{work}/plugins/confluent")
            Path(work, "plugins").rename(folder)
    return folder


@contextlib.contextmanager
def database(
    port: int, flags: Sequence[str] = TEST_FLAGS, wrapper: Sequence[str] = (), parent: Path | None = None
) -> Iterator[Callable[[str], str]]:
    """Runs a new server during the block. Provides a function that runs SQL and returns the output of psql.

    `wrapper` has words before the server's command line, and `parent` is the folder for its directory.
    PostgreSQL refuses to run as root, so root starts it as `nobody`.
    """
    debians_initdb = max(Path("/usr/lib/postgresql").glob("*/bin/initdb"), default=None)
    programs = (debians_initdb or Path(shutil.which("initdb"))).parent
    address = ["-h", "127.0.0.1", "-p", str(port)]
    user = "nobody" if os.getuid() == 0 else None

    with tempfile.TemporaryDirectory(prefix="yeoul-postgres-", dir=parent) as home:
        shutil.chown(home, user or os.getuid())
        options = {"user": user, "cwd": home, "stdout": subprocess.DEVNULL}
        subprocess.run(
            [programs / "initdb", "-N", "-A", "trust", "-U", "test", "-E", "UTF8", "--no-locale", home],
            check=True,
            **options,
        )
        command = [*wrapper, programs / "postgres", "-D", home, "-k", home, *flags, *address]

        def is_ready() -> bool:
            return subprocess.call([programs / "pg_isready", "-qUtest", "-dpostgres", *address]) == 0

        def run_sql(text: str) -> str:
            psql = [programs / "psql", "-XqAt", *address, "-c", text, "postgres", "test"]
            return subprocess.check_output(psql, text=True)

        with subprocess.Popen(command, **options) as server:
            try:
                wait_until(is_ready, SECONDS_MAX, "PostgreSQL starts", pause=0.2)
                yield run_sql
            finally:
                server.send_signal(signal.SIGQUIT)


def connector(port: int) -> dict[str, Any]:
    """The settings with which Debezium reads `database(port)`."""
    return {
        "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
        "plugin.name": "pgoutput",
        "database.port": port,
        "database.hostname": "127.0.0.1",
        "database.user": "test",
        "database.dbname": "postgres",
    }
