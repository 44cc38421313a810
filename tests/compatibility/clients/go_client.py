"""Clients in Go. The programs in go/ are compiled into the cache."""

import re
import subprocess
from pathlib import Path

from tests.compatibility.clients.builds import built
from tests.compatibility.clients.lines import LineClient

FOLDER = Path(__file__).resolve().parent / "go"


class GoClient(LineClient):
    """A subclass sets the name of its program and the tested module."""

    def __init__(self, bootstrap, cluster_id, security=None):
        self.version = re.search(rf"{re.escape(self.module)} v(\S+)", (FOLDER / "go.mod").read_text())[1]
        super().__init__(bootstrap, cluster_id, security)

    def command(self):
        return [built(self.program, [*FOLDER.glob("go.*"), *FOLDER.rglob("*.go")], self.build), self.bootstrap]

    def build(self, path):
        subprocess.run(["go", "build", "-o", path, f"./{self.program}"], cwd=FOLDER, check=True, timeout=600)
