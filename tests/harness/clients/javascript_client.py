"""Clients in JavaScript. The programs in javascript/ run from the cache, with their packages."""

import json
import shutil
import subprocess
from pathlib import Path
from typing import Any

from tests.harness.clients.lines import LineClient
from tests.runner.build_folder import CACHE

FOLDER = Path(__file__).resolve().parent / "javascript"
HOME = CACHE / "clients" / "javascript"


def install(folder: Path = FOLDER, home: Path = HOME) -> None:
    """Copies the programs, and runs npm install if the list of packages has changed."""
    home.mkdir(parents=True, exist_ok=True)
    installed, lock = home / "node_modules" / ".yeoul-lock.json", folder / "package-lock.json"
    for source in folder.iterdir():
        shutil.copy(source, home)
    if not installed.exists() or installed.read_bytes() != lock.read_bytes():
        subprocess.run(["npm", "ci", "--silent", "--no-audit", "--no-fund"], cwd=home, check=True, timeout=600)
        shutil.copy(lock, installed)


class JavaScriptClient(LineClient):
    """A subclass sets the name of its program and the tested package."""

    def __init__(self, bootstrap: str, cluster_id: str, security: dict[str, Any] | None = None) -> None:
        self.version = json.loads((FOLDER / "package.json").read_text())["dependencies"][self.package]
        super().__init__(bootstrap, cluster_id, security)

    def command(self) -> list[str | Path]:
        install()
        return ["node", HOME / self.program, self.bootstrap]
