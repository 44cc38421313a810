"""A new user's terminal: a home without data, the program on the PATH, and a copy of what the documents refer to."""

import os
import re
import shutil
import signal
import subprocess
import tempfile
from contextlib import contextmanager
from pathlib import Path

from tests.harness.broker import REPOSITORY, TEST_JVM, yeoul_binary
from tests.harness.checks import shortened
from tests.harness.ports import reserve_local_cluster_port, reserve_port
from tests.onboarding.examples.replacements import REPLACEMENTS
from tests.runner.build_folder import CACHE

SECONDS_MAX = 120
PRINTED_MAX = 2000
# Variables with a literal value stay set for the next commands.
EXPORT = re.compile(r"^export (\w+)=([\w.:,]+)$", re.MULTILINE)
# Where package managers keep their settings and what they downloaded.
KEPT_IN_HOME = [".cache", ".config/go", ".config/pip", ".m2", ".npm", ".npmrc"]


class Terminal:
    """Runs the commands of documents. Servers go on in the background from one call to the next."""

    def __init__(self, home):
        self.home = Path(home)
        self.folder = self.home / "yeoul"
        port = reserve_local_cluster_port()
        self.values = {
            "home": self.home,
            "port": port,
            "controller_port": port + 1,
            "http_port": reserve_port(),
            "lake_port": reserve_port(),
            "second_port": port + 2,
            "registry_port": reserve_port(),
            "brokers": ",".join(f"127.0.0.1:{port + offset}" for offset in (0, 2, 4)),
            "venv": CACHE / "venv",
        }
        self.link_package_managers()
        shutil.copytree(
            REPOSITORY / "examples",
            self.folder / "examples",
            ignore=shutil.ignore_patterns("node_modules", "target", ".venv"),
        )
        properties = (Path(__file__).parent / "server.properties").read_text()
        self.write([("server.properties", self.replaced(properties))])
        programs = self.home / "bin"
        programs.mkdir()
        (programs / "yeoul").symlink_to(Path(yeoul_binary()).resolve())
        (programs / "duckdb").symlink_to(self.values["venv"] / "bin" / "duckdb")
        self.environment = {
            **os.environ,
            "HOME": str(home),
            "XDG_DATA_HOME": "",
            "LC_ALL": "C.UTF-8",
            "JAVA_TOOL_OPTIONS": " ".join(TEST_JVM),
            "YEOUL_CONFIG_DIR": str(self.home / "config"),
            # Go compiles a package again if its path is another one.
            "GOPATH": os.environ.get("GOPATH", str(Path.home() / "go")),
            "BOOTSTRAP_SERVERS": f"127.0.0.1:{port}",
            "PATH": f"{programs}:{Path(__file__).parent / 'bin'}:{os.environ['PATH']}",
        }

    def link_package_managers(self):
        """So that nothing is downloaded twice."""
        for name in KEPT_IN_HOME:
            real, link = Path.home() / name, self.home / name
            if real.exists():
                link.parent.mkdir(parents=True, exist_ok=True)
                link.symlink_to(real)

    def write(self, files):
        """Writes (name, content) where the commands run."""
        for name, content in files:
            (self.folder / name).write_text(content)

    def replaced(self, commands):
        """The commands as they run here."""
        for pattern, replacement, _ in REPLACEMENTS:
            commands = pattern.sub(replacement.format(**self.values), commands)
        return commands

    def run(self, commands):
        """Runs commands, and returns their output with the usual port and home. Fails if one of them fails, or takes too long."""
        text = self.replaced(commands)
        self.environment.update(EXPORT.findall(text))
        process = subprocess.Popen(
            ["bash", "-e", "-o", "pipefail", "-c", text],
            cwd=self.folder,
            env=self.environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            errors="replace",
            start_new_session=True,
        )
        try:
            printed, _ = process.communicate(timeout=SECONDS_MAX)
        except subprocess.TimeoutExpired:
            os.killpg(process.pid, signal.SIGKILL)
            printed = f"{process.communicate()[0]}\nit did not end within {SECONDS_MAX} s"
        assert process.returncode == 0, (
            f"exit code {process.returncode}\n{indented(text)}\nprinted\n{indented(shortened(printed, PRINTED_MAX))}"
        )
        return re.sub(rf":{self.values['port']}\b", ":9092", printed).replace(str(self.home), "/home/you")

    def stop_servers(self):
        """Presses Ctrl-C in the other terminals. All files stay."""
        for program in ["views", "lake", "broker"]:
            subprocess.run(["stop_broker"], env={**self.environment, "PROGRAM": program})

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.stop_servers()


def indented(text):
    """Each line moved to the right."""
    return "\n".join(f"    {line}" for line in text.strip().splitlines())


@contextmanager
def new_terminal():
    """A terminal in a home of its own."""
    with tempfile.TemporaryDirectory(prefix="yeoul-examples-") as home, Terminal(home) as terminal:
        yield terminal
