"""rdkafka, Rust, based on librdkafka."""

import shutil
import subprocess
import tomllib
from pathlib import Path

from tests.compatibility.clients.builds import HOME, built
from tests.compatibility.clients.lines import LineClient

FOLDER = Path(__file__).resolve().parent / "rdkafka"
TARGET = HOME / "rdkafka"


class Client(LineClient):
    """The program in rdkafka/, compiled into the cache. The first build of librdkafka takes a minute."""

    name = "rdkafka"

    def __init__(self, bootstrap, cluster_id):
        packages = {
            one["name"]: one["version"] for one in tomllib.loads((FOLDER / "Cargo.lock").read_text())["package"]
        }
        self.version = f"{packages['rdkafka']}, librdkafka {packages['rdkafka-sys'].split('+')[1]}"
        super().__init__(bootstrap, cluster_id)

    def command(self):
        return [built(self.name, [*FOLDER.glob("Cargo.*"), *FOLDER.glob("src/**/*.rs")], self.build), self.bootstrap]

    def build(self, path):
        subprocess.run(
            ["cargo", "build", "--quiet", "--locked", "--target-dir", TARGET], cwd=FOLDER, check=True, timeout=1200
        )
        shutil.copy(TARGET / "debug" / "yeoul-tests-rdkafka", path)
