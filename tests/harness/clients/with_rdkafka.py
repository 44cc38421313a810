"""rdkafka, Rust, based on librdkafka."""

import shutil
import subprocess
import tomllib
from pathlib import Path

from tests.harness.clients.builds import HOME, built
from tests.harness.clients.lines import LineClient

FOLDER = Path(__file__).resolve().parent / "rdkafka"
TARGET = HOME / "rdkafka"


class Client(LineClient):
    """The program in rdkafka/, compiled into the cache. The first build of librdkafka takes a minute."""

    name = "rdkafka"

    def __init__(self, bootstrap: str, cluster_id: str) -> None:
        packages = {
            one["name"]: one["version"] for one in tomllib.loads((FOLDER / "Cargo.lock").read_text())["package"]
        }
        self.version = f"{packages['rdkafka']}, librdkafka {packages['rdkafka-sys'].split('+')[1]}"
        super().__init__(bootstrap, cluster_id)

    def command(self) -> list[str | Path]:
        return [built(self.name, [*FOLDER.glob("Cargo.*"), *FOLDER.glob("src/**/*.rs")], self.build), self.bootstrap]

    def build(self, path: Path) -> None:
        subprocess.run(
            ["cargo", "build", "--quiet", "--locked", "--target-dir", TARGET], cwd=FOLDER, check=True, timeout=1200
        )
        shutil.copy(TARGET / "debug" / "yeoul-tests-rdkafka", path)
