"""Builds the Dockerfiles with buildah, but without a container registry. So each base image has a substitute.

At night, that is a real Debian, in which the Dockerfile installs its packages. Otherwise it has some programs of this machine.
"""

import json
import os
import re
import shutil
import subprocess
import sys
import sysconfig
from pathlib import Path
from typing import NamedTuple

from tests.harness.broker import REPOSITORY, yeoul_binary
from tests.harness.checks import check
from tests.harness.suite import NIGHTLY

DOCKERFILE = (REPOSITORY / "Dockerfile").read_text()
SHELL_PROGRAMS = ["bash", "chmod", "grep", "hostname", "install", "ln", "sed", "sh", "sleep", "timeout"]


def run(*command, **how):
    """Runs a command, which must succeed, and returns its output."""
    words = [str(word) for word in command]
    done = subprocess.run(words, capture_output=True, text=True, timeout=900, **how)
    check(done.returncode == 0, f"{' '.join(words)} exited with {done.returncode}: {done.stdout[-1000:]}{done.stderr[-1000:]}")
    return done.stdout


class Image(NamedTuple):
    """The final file system of an image, and its configuration in Docker's format."""

    root: Path
    config: dict


class Builder:
    """Builds images of the tested programs in a directory."""

    def __init__(self, home):
        self.home, self.programs = home, home / "programs"
        self.buildah = ["buildah", "--storage-driver", "vfs", "--root", home / "images", "--runroot", home / "run"]

    def full(self):
        run("install", "-D", "--strip", "-t", self.programs, yeoul_binary(), Path(yeoul_binary()).with_name("yeoul-lake"))
        duckdb = self.duckdb()
        if NIGHTLY:
            base = {"debian:bookworm-slim": self.base(debian())}
        else:
            base = {"system": self.base(self.excerpt("shell", SHELL_PROGRAMS, duckdb))}
        return self.build("Dockerfile", {**base, "duckdb": self.home / "duckdb"})

    def minimal(self):
        """Needs the programs of `full`."""
        bases = {"debian:bookworm-slim": self.excerpt("shell", SHELL_PROGRAMS), "gcr.io/distroless/cc-debian12": self.excerpt("libraries", [])}
        return self.build("Dockerfile.minimal", {name: self.base(root) for name, root in bases.items()})

    def build(self, file, contexts):
        flags = [f"--build-context={name}={source}" for name, source in {**contexts, "programs": self.programs}.items()]
        tag = file.lower()
        # With the whole repository, buildah would copy it.
        shutil.copytree(REPOSITORY / "packaging" / "image", self.home / tag / "packaging" / "image")
        run(*self.buildah, "build", "--isolation", "chroot", "--format", "docker", "--tag", tag, "--file", REPOSITORY / file, *flags, self.home / tag)
        root = run(*self.buildah, "mount", run(*self.buildah, "from", tag).strip()).strip()
        return Image(Path(root), json.loads(run(*self.buildah, "inspect", "--type", "image", tag))["Docker"]["config"])

    def base(self, root):
        """Turns a directory into an image, and returns its name for a build context."""
        container = run(*self.buildah, "from", "scratch").strip()
        run("cp", "-a", f"{root}/.", run(*self.buildah, "mount", container).strip())
        run(*self.buildah, "commit", "--rm", container, root.name)
        return f"container-image://localhost/{root.name}"

    def duckdb(self):
        """Fills the stage `duckdb`, and returns the program."""
        packages, flags = self.home / "duckdb" / "packages", re.search(r"RUN pip (.*)", DOCKERFILE)[1]
        check(flags.split()[-1] in (REPOSITORY / "tests" / "requirements.txt").read_text().split(), "the image has an untested DuckDB")
        if NIGHTLY:
            run(sys.executable, "-m", "pip", *flags.replace("/packages", str(packages)).split())
        else:
            shutil.copytree(Path(sysconfig.get_path("platlib")) / "duckdb_cli", packages / "duckdb_cli")
        return packages / "duckdb_cli" / "duckdb"

    def excerpt(self, name, names, *others):
        """Returns a root directory with the named programs of this machine, and the libraries for them, for Yeoul and for `others`."""
        root, programs = self.home / name, [shutil.which(program, path=os.defpath) for program in names]
        for folder in ("usr/bin", "usr/sbin", "etc", "tmp"):
            (root / folder).mkdir(parents=True)
        (root / "tmp").chmod(0o1777)
        (root / "bin").symlink_to("usr/bin")
        for file in {*programs, *re.findall(r"(/\S+) \(0x", run("ldd", *programs, *others, *self.programs.iterdir()))}:
            (root / file[1:]).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(file, root / file[1:])
        return root


def debian():
    """Returns the root directory of a Debian with only apt and the essential packages."""
    root = Path(os.environ["YEOUL_CACHE"]) / "debian-bookworm"
    if not root.exists():
        unfinished = root.with_suffix(f".{os.getpid()}")
        run("unshare", "--mount", "mmdebstrap", "--variant=apt", "--dpkgopt=path-exclude=/usr/share/doc/*", "bookworm", unfinished)
        unfinished.rename(root)
    return root
