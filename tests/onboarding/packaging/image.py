"""Builds the image of the Dockerfile without a registry. It contains the tested program, on a base image with this machine's C library."""

import json
import os
import re
import shutil
import signal
import subprocess
from pathlib import Path

from tests.harness.broker import REPOSITORY, STOP_SECONDS_MAX, Runner, yeoul_binary
from tests.harness.checks import check

DOCKERFILE = REPOSITORY / "Dockerfile"
NONROOT = 65532


def run(*command, **how):
    """Runs a command, which must succeed, and returns its output."""
    words = [str(word) for word in command]
    done = subprocess.run(words, capture_output=True, text=True, timeout=300, **how)
    check(done.returncode == 0, f"{' '.join(words)} exited with {done.returncode}: {done.stdout[-1000:]}{done.stderr[-1000:]}")
    return done.stdout


def last_base():
    """Returns the base image of the Dockerfile's last stage."""
    return re.findall(r"^FROM (\S+)$", DOCKERFILE.read_text(), re.MULTILINE)[-1]


class Image:
    """The image, in its own directory."""

    def __init__(self, home):
        self.home = Path(home)
        self.buildah = ["buildah", "--storage-driver", "vfs", "--root", self.home / "images", "--runroot", self.home / "run"]

    def build(self):
        """Builds the image, and returns its configuration."""
        stage = self.home / "build"
        (stage / "image" / "data").mkdir(parents=True)
        run("install", "--strip", yeoul_binary(), stage / "image" / "yeoul")
        self.build_base(stage / "image" / "yeoul")
        replaced = [f"build={stage}", f"{last_base()}=container-image://localhost/base"]
        contexts = [word for context in replaced for word in ("--build-context", context)]
        run(*self.buildah, "build", "--isolation", "chroot", "--format", "docker", "--tag", "yeoul", *contexts, REPOSITORY)
        return json.loads(run(*self.buildah, "inspect", "--type", "image", "yeoul"))["Docker"]["config"]

    def build_base(self, program):
        """Builds a base image with the libraries of the program, and with the user that the last stage expects."""
        content = self.home / "base"
        for library in re.findall(r"(/\S+) \(0x", run("ldd", program)):
            place = content / library.lstrip("/")
            place.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(library, place)
        (content / "etc").mkdir()
        (content / "etc" / "passwd").write_text(f"nonroot:x:{NONROOT}:{NONROOT}::/:/sbin/nologin\n")
        (content / "etc" / "group").write_text(f"nonroot:x:{NONROOT}:\n")
        (content / "Dockerfile").write_text(f"FROM scratch\nCOPY . /\nUSER {NONROOT}\n")
        run(*self.buildah, "build", "--tag", "base", content)


class Container(Runner):
    """A container of the image that runs this command with these environment variables."""

    def __init__(self, image, words, variables):
        self.name = run(*image.buildah, "from", "yeoul").strip()
        self.enter = [str(word) for word in [*image.buildah, "run", "--isolation", "chroot", self.name, "--"]]
        self.log = open(image.home / "container.log", "w+")
        variables = [word for variable in variables for word in ("--env", variable)]
        self.process = subprocess.Popen([*self.enter[:-2], *variables, *self.enter[-2:], *words], stdin=subprocess.DEVNULL, stdout=self.log, stderr=self.log)

    def call(self, words):
        """Runs a command in the container, as `docker exec` does, and returns its output."""
        return run(*self.enter, *words)

    def stop(self):
        """Sends SIGTERM to the program itself, as `docker stop` does. Returns the exit code."""
        pid = self.process.pid
        while inner := children(pid):
            pid = inner[0]
        os.kill(pid, signal.SIGTERM)
        return self.process.wait(STOP_SECONDS_MAX)


def children(pid):
    """Returns the child processes of all threads of this process."""
    lists = Path(f"/proc/{pid}/task").glob("*/children")
    return [int(word) for path in lists for word in path.read_text().split()]
