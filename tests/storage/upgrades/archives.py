"""Stores log directories in archives, with lists of their contents, and restores them.

An archive contains the log directory after a clean stop or after kill -9. In the second case, the journal contains the last round of
records, which no segment contains.
"""

import json
import tarfile
import tempfile
from pathlib import Path

from tests.harness.broker import Broker
from tests.harness.checks import wait_until
from tests.storage.upgrades.contents import COMPACTED, PROPERTIES, SECONDS_MAX, SPREAD, Contents

FOLDER = Path(__file__).resolve().parent / "stored"
VERSIONS = sorted(folder.name for folder in FOLDER.iterdir())
STATES = ["stopped", "killed"]


def store(version):
    """Writes one archive for each state, with the program that `YEOUL` names."""
    (FOLDER / version).mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="yeoul-upgrades-") as home, Broker(home, properties=PROPERTIES) as broker:
        contents = Contents(broker)
        contents.write()
        listed = contents.listed()
        broker.stop()
        broker.restart()
        segments = broker.data / f"{COMPACTED}-0"
        wait_until(
            lambda: len(list(segments.glob("*.log"))) == 2,
            SECONDS_MAX,
            f"{COMPACTED} is compacted up to its last segment",
        )
        broker.stop()
        pack(broker.data, version, "stopped", listed)
        broker.restart()
        contents = Contents(broker, listed["writer"])
        contents.write()
        listed = contents.listed()
        broker.kill()
        check_is_journaled(broker.data, contents.rounds - 1)
        pack(broker.data, version, "killed", listed)


def check_is_journaled(data, last_round):
    """Checks that only the journal contains the records of the last round."""
    text = f"{SPREAD}, round {last_round}, none".encode()
    assert text in (data / "yeoul.journal" / "ring").read_bytes(), "the journal does not contain the last records"
    segments = [path.name for path in data.glob(f"{SPREAD}-*/*.log") if text in path.read_bytes()]
    assert not segments, f"the broker has already written the last records to {segments}"


def pack(data, version, state, contents):
    """Packs a log directory without the names of users and the times of files."""

    def without_owner(entry):
        entry.uid = entry.gid = entry.mtime = 0
        entry.uname = entry.gname = ""
        return entry

    path = FOLDER / version / state
    with tarfile.open(f"{path}.tar.xz", "w:xz", preset=9) as archive:
        for name in sorted(entry.name for entry in data.iterdir() if entry.name != ".lock"):
            archive.add(data / name, name, filter=without_owner)
    sections = [
        f'"{title}": {{\n'
        + ",\n".join(f"  {json.dumps(name)}: {json.dumps(value)}" for name, value in section.items())
        + "\n}"
        for title, section in contents.items()
    ]
    Path(f"{path}.json").write_text("{" + ",\n".join(sections) + "}\n")


def unpack(version, state, data):
    """Restores a log directory, and returns the list of its contents."""
    with tarfile.open(FOLDER / version / f"{state}.tar.xz") as archive:
        archive.extractall(data, filter="data")
    return json.loads((FOLDER / version / f"{state}.json").read_text())
