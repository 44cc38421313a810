"""Starts a broker in its own directory: Yeoul or Apache Kafka, with the same properties.

Every suite starts its brokers here. `BROKER=apache-kafka` runs a suite against Apache Kafka, which must pass the same checks.
A kind such as `apache-kafka-4.3.1` runs another release. The `kind` of a broker may change between a stop and a start.
`YEOUL` is the path of the binary (default: the build of the profile `checked` in Cargo's target directory).
"""

import contextlib
import functools
import hashlib
import os
import re
import signal
import socket
import struct
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Self

from tests.harness.checks import Failure, check, wait_until
from tests.harness.logs import spawn_logged
from tests.harness.ports import reserve_ports

REPOSITORY = Path(__file__).resolve().parents[2]
APACHE_KAFKA = REPOSITORY / "tests" / "apache-kafka"
KAFKA_VERSION = re.search("<kafka>(.*)</kafka>", (APACHE_KAFKA / "pom.xml").read_text())[1]
CLUSTER_ID = "WW91bC10ZXN0LWNsdXN0ZQ"
START_SECONDS_MAX = 180
STOP_SECONDS_MAX = 30
TEST_JVM = ["-Xmx512M", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xshare:auto"]


def yeoul_binary() -> str:
    """The path of the tested program."""
    return os.path.abspath(os.environ.get("YEOUL", checked_folder() / "yeoul"))


def checked_folder() -> Path:
    """The folder of Cargo's profile `checked`, which is optimized and keeps the assertions."""
    return Path(os.environ.get("CARGO_TARGET_DIR", REPOSITORY / "target")) / "checked"


@functools.cache
def built_example(name: str) -> Path:
    """The path of an example program of a crate. With `--workspace`, it shares the compiled crates with the other tests."""
    if not os.environ.get("COMPILED"):
        subprocess.run(
            ["cargo", "build", "--quiet", "--locked", "--profile", "checked", "--workspace", "--example", name],
            cwd=REPOSITORY,
            check=True,
        )
    return checked_folder() / "examples" / name


@functools.cache
def jar_folder(jars: str) -> str:
    """The folder with a set of jars of tests/apache-kafka/fetch, which downloads them once."""
    return subprocess.run([APACHE_KAFKA / "fetch", jars], check=True, capture_output=True, text=True).stdout.strip()


@functools.cache
def compiled(source: str | Path, libs: str) -> Path:
    """The folder with the compiled classes of a Java file. Each version of the file is compiled once."""
    digest = hashlib.sha256(Path(source).read_bytes() + libs.encode()).hexdigest()[:16]
    folder = Path(libs).parent / "compiled" / f"{Path(source).stem}-{digest}"
    if not folder.exists():
        folder.parent.mkdir(exist_ok=True)
        with tempfile.TemporaryDirectory(dir=folder.parent) as work:
            subprocess.run(["javac", "-nowarn", "-cp", f"{libs}/*", "-d", f"{work}/classes", source], check=True)
            with contextlib.suppress(OSError):  # another suite was faster
                os.rename(f"{work}/classes", folder)
    return folder


def java(
    arguments: Sequence[str], jvm: Sequence[str] = TEST_JVM, log_level: str = "WARN", jars: str = "kafka"
) -> list[str]:
    """The command line for a class of Apache Kafka's jars, or for a `.java` file. `jars` is a set of tests/apache-kafka/fetch."""
    libs = jar_folder(jars)
    classpath = f"{libs}/*"
    program, *arguments = arguments
    if program.endswith(".java"):
        classpath += f":{compiled(program, libs)}"
        program = Path(program).stem

    log4j = [f"-Dlog4j2.configurationFile=file:{APACHE_KAFKA}/log4j2.properties", f"-Dyeoul.log={log_level}"]
    classes = Path(libs).parent / "classes.jsa"
    archive = [f"-XX:SharedArchiveFile={classes}", "-Xlog:cds=off", "-Xlog:cds+dynamic=off"] if classes.exists() else []
    return ["java", *jvm, *archive, *log4j, "-cp", classpath, program, *arguments]


def python(module: str, *arguments: str) -> list[str]:
    """The command line for a module of the tests. Like every suite, it must start in the repository's root."""
    return [sys.executable, "-m", module, *arguments]


def default_kind() -> str:
    """Which broker the suites run against."""
    return os.environ.get("BROKER", "yeoul")


class Broker:
    """One combined node (broker and controller). The log directory is `home/data`, its output `home/broker.log`.

    As a context it starts, and is killed at the end. `properties` become `extra`, which overrides the defaults at each
    start. `process` is None while the broker is down.
    """

    def __init__(
        self,
        home: Path | str,
        kind: str | None = None,
        properties: dict[str, Any] | None = None,
        jvm: Sequence[str] = TEST_JVM,
    ) -> None:
        self.kind = kind or default_kind()
        self.home = Path(home)
        self.data = self.home / "data"
        self.log = self.home / "broker.log"
        self.port, self.controller_port = reserve_ports(2)
        self.bootstrap = f"127.0.0.1:{self.port}"
        self.extra = properties or {}
        self.jvm = jvm
        # More words for `storage format`.
        self.format_flags = []
        self.process = None

    def is_apache_kafka(self) -> bool:
        """Whether the kind is any release of Apache Kafka."""
        return self.kind.startswith("apache-kafka")

    def properties(self) -> dict[str, Any]:
        """The settings, which are the same for Yeoul and for Apache Kafka."""
        return {
            "process.roles": "broker,controller",
            "node.id": "1",
            "controller.quorum.voters": f"1@127.0.0.1:{self.controller_port}",
            "listeners": f"PLAINTEXT://127.0.0.1:{self.port},CONTROLLER://127.0.0.1:{self.controller_port}",
            "advertised.listeners": f"PLAINTEXT://127.0.0.1:{self.port}",
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
            "controller.listener.names": "CONTROLLER",
            "inter.broker.listener.name": "PLAINTEXT",
            "log.dirs": str(self.data),
            "num.partitions": "3",
            "default.replication.factor": "1",
            "offsets.topic.replication.factor": "1",
            "offsets.topic.num.partitions": "5",
            "transaction.state.log.replication.factor": "1",
            "transaction.state.log.min.isr": "1",
            "share.coordinator.state.topic.replication.factor": "1",
            "share.coordinator.state.topic.min.isr": "1",
            "share.coordinator.state.topic.num.partitions": "5",
            "group.initial.rebalance.delay.ms": "0",
            **self.extra,
        }

    def write_properties(self) -> str:
        """Writes `home/server.properties`, and returns its path."""
        self.data.mkdir(parents=True, exist_ok=True)
        path = self.home / "server.properties"
        properties = self.properties()
        if self.kind == "yeoul":
            # Brokers that run at the same time would compete for the default port.
            properties.setdefault("yeoul.http.listener", "")
        path.write_text("".join(f"{key}={value}\n" for key, value in properties.items()))
        return str(path)

    def commands(self) -> tuple[list[str], list[str]]:
        """The command lines for formatting and starting, without the properties file."""
        if self.is_apache_kafka():
            jars = self.kind.removeprefix("apache-")
            return java(["kafka.tools.StorageTool"], jars=jars), java(["kafka.Kafka"], self.jvm, jars=jars)
        return [yeoul_binary(), "storage"], [yeoul_binary(), "server"]

    def format(self) -> None:
        """Formats the directory if necessary."""
        path = self.write_properties()
        if (self.data / "meta.properties").exists():
            return
        done = subprocess.run(
            [*self.commands()[0], "format", "-t", CLUSTER_ID, "-c", path, *self.format_flags],
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=START_SECONDS_MAX,
        )
        check(done.returncode == 0, f"format exited with {done.returncode}: {done.stdout}{done.stderr}")

    def spawn(self, *flags: str) -> None:
        """Starts the process without waiting for it."""
        path = self.write_properties()
        self.process = spawn_logged([*self.commands()[1], path, *flags], self.log)

    def start(self) -> Self:
        """Formats the directory if necessary, starts the broker, and waits until it responds to clients."""
        self.format()
        self.spawn()
        wait_until(self.answers, START_SECONDS_MAX, f"{self.kind} responds on {self.bootstrap}; see {self.log}")
        return self

    def answers(self) -> bool:
        """Whether the metadata of the broker contains the broker itself. Fails if the process has ended."""
        code = self.process.poll()
        check(code is None, f"{self.kind} exited with {code}: {self.last_words()}")
        return lists_a_broker(self.port)

    def last_words(self) -> str:
        """The last lines of the log."""
        return self.log.read_text(errors="replace")[-2000:]

    def pid(self) -> int:
        """The process id."""
        return self.process.pid

    def stop(self) -> None:
        """Sends SIGTERM, and waits for a clean exit."""
        self.process.send_signal(signal.SIGTERM)
        self.check_clean_exit()

    def check_clean_exit(self) -> None:
        """Waits for the process after SIGTERM. The exit code must be 0, or 143 from a JVM."""
        code = self.ended("SIGTERM")
        clean = (0, 143, -signal.SIGTERM) if self.is_apache_kafka() else (0,)
        check(code in clean, f"{self.kind} exited with {code} after SIGTERM: {self.last_words()}")

    def ended(self, cause: str) -> int:
        """Waits for the process and returns its exit code. If it keeps running, kills it and fails, naming `cause`."""
        try:
            code = self.process.wait(STOP_SECONDS_MAX)
        except subprocess.TimeoutExpired:
            self.kill()
            raise Failure(f"{self.kind} still ran {STOP_SECONDS_MAX} s after {cause}") from None
        self.process = None
        return code

    def kill(self) -> None:
        """Kills the process with -9 if it is still running."""
        if self.process:
            self.process.kill()
            self.process.wait()
            self.process = None

    def restart(self) -> Self:
        """Starts a broker that was stopped or killed, on the same directory."""
        return self.start()

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(self, *_: object) -> None:
        self.kill()


class TwoDirectories(Broker):
    """A broker with the log directories `home/data` and `home/other`. It keeps records with any timestamp."""

    def properties(self) -> dict[str, Any]:
        """The second log directory."""
        return {"log.retention.ms": "-1", **super().properties(), "log.dirs": f"{self.data},{self.home / 'other'}"}

    def format(self) -> None:
        """Both log directories."""
        path = self.write_properties()
        (self.home / "other").mkdir(exist_ok=True)
        done = subprocess.run(
            [*self.commands()[0], "format", "-t", CLUSTER_ID, "-c", path, "--ignore-formatted"],
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=START_SECONDS_MAX,
        )
        check(done.returncode == 0, f"format exited with {done.returncode}: {done.stdout}{done.stderr}")


def frame(api_key: int, version: int, body: bytes, correlation: int = 1) -> bytes:
    """Encodes a request with header version 1 and a null client id."""
    content = struct.pack(">hhih", api_key, version, correlation, -1) + body
    return struct.pack(">i", len(content)) + content


def receive(connection: socket.socket, count: int) -> bytes:
    """Reads exactly count bytes, or raises an OSError."""
    data = b""
    while len(data) < count:
        part = connection.recv(count - len(data))
        if not part:
            raise ConnectionResetError("closed")
        data += part
    return data


def ask(port: int, request: bytes, seconds: float = 5) -> bytes:
    """Sends one request on a new connection. Returns the body of the response, without size and correlation id."""
    with socket.create_connection(("127.0.0.1", port), timeout=seconds) as connection:
        connection.sendall(request)
        (size,) = struct.unpack(">i", receive(connection, 4))
        return receive(connection, size)[4:]


def lists_a_broker(port: int, count: int = 1) -> bool:
    """Whether Metadata v1 (without topics) lists at least this number of brokers."""
    try:
        body = ask(port, frame(3, 1, struct.pack(">i", 0)))
    except OSError, struct.error:
        return False
    return struct.unpack_from(">i", body)[0] >= count


class Runner:
    """A context that ends its `process` with the block."""

    process: subprocess.Popen

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        if self.process.poll() is None:
            self.process.kill()
            self.process.wait()
