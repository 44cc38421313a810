"""A temporary repository with the scripts and a tiny crate."""

import os
import shutil
import subprocess

import pytest

from tests.harness.broker import REPOSITORY

MANIFEST = (
    '[package]\nname = "yeoul-server"\nversion = "0.1.0"\nedition = "2024"\n[profile.checked]\ninherits = "dev"\n'
)


class Clone:
    def __init__(self, home):
        self.path = home / "clone"
        self.cache = home / "cache"
        shutil.copytree(REPOSITORY / "tests/runner", self.path / "tests/runner")
        for name in ("tests/__init__.py", "tests/nightly", "tests/seeds", ".gitignore"):
            shutil.copy(REPOSITORY / name, self.path / name)
        self.write("Cargo.toml", MANIFEST)
        self.write("src/lib.rs", "")
        self.run("cargo", "generate-lockfile", "--offline")
        self.run("git", "init")
        self.commit()

    def write(self, name, text):
        """The file gets an old time, as from an archive."""
        path = self.path / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        path.chmod(0o755 if text.startswith("#!") else 0o644)
        os.utime(path, (1, 1))

    def commit(self):
        self.run("git", "add", ".")
        self.run(
            "git",
            "-c",
            "user.name=Test",
            "-c",
            "user.email=test@example.com",
            "-c",
            "commit.gpgsign=false",
            "commit",
            "-m",
            "Change",
        )

    def run(self, *command, code=0, **variables):
        """Checks the exit code, and returns all output."""
        inherited = {name: value for name, value in os.environ.items() if name not in ("SEED", "MINUTES", "YEOUL")}
        done = subprocess.run(
            command,
            cwd=self.path,
            env={**inherited, "YEOUL_CACHE": str(self.cache), **variables},
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=900,
        )
        assert done.returncode == code, f"{command} exited with {done.returncode}: {done.stdout}"
        return done.stdout

    def rows(self, name):
        return [line.split("\t") for line in (self.path / name).read_text().splitlines()[1:]]


@pytest.fixture
def clone(tmp_path):
    return Clone(tmp_path)
