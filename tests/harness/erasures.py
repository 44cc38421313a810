"""Runs `yeoul erase`, and searches all files of running brokers for a value, also inside compressed batches."""

import contextlib
import json
import os
import re
import struct
import subprocess
import tempfile
from collections.abc import Collection, Iterable, Iterator
from pathlib import Path
from typing import Any

from kafka import codec

from tests.harness.broker import Broker, yeoul_binary
from tests.harness.checks import check, same
from tests.harness.clusters import Cluster
from tests.harness.codec import Fields
from tests.harness.replica_logs import directory_of
from tests.harness.wire import Connection

SECONDS_MAX = 90
# In the order of their numbers in the attributes of a batch.
CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
HEADER_BYTES, MAGIC_AT = 61, 16
# The magic byte, the checksum, attributes with a codec, and the high byte of the last offset delta.
COMPRESSED_HEADER = re.compile(
    rb"\x02(?=....\x00([%s])\x00)" % re.escape(bytes(byte for byte in range(128) if 1 <= byte & 7 <= 4)), re.DOTALL
)


def compressed(name: str, data: bytes) -> bytes:
    """Compresses data with one of `CODECS`."""
    return data if name == "none" else getattr(codec, f"{name}_encode")(data)


def decompressed_batches(content: bytes) -> Iterator[bytes]:
    """Yields the records of each compressed batch at any position, so the format of the file does not matter.

    It misses a batch of more than 1 MB in the journal, which divides such a batch.
    """
    for match in COMPRESSED_HEADER.finditer(content, MAGIC_AT):
        start = match.start() - MAGIC_AT
        (length,) = struct.unpack_from(">I", content, start + 8)
        end = start + 12 + length
        if end > len(content):
            continue

        codec_name = CODECS[match[1][0] & 7]
        # Other bytes can resemble a header, and each codec has its own errors.
        with contextlib.suppress(Exception):
            yield getattr(codec, f"{codec_name}_decode")(content[start + HEADER_BYTES : end])


def contains(content: bytes, value: bytes) -> bool:
    """Whether the content of a file has the value, plain or in a compressed batch."""
    return value in content or any(value in records for records in decompressed_batches(content))


def files_below(folder: Path) -> set[Path]:
    return {Path(parent, name) for parent, _, names in os.walk(folder) for name in names}


def copies(value: bytes, *nodes: Broker) -> list[Path]:
    """The files with these bytes in the nodes' homes, which include their logs and audit trails. A renamed file restarts the search."""

    def of_node(node: Broker) -> list[Path]:
        while True:
            with contextlib.suppress(FileNotFoundError):
                paths = files_below(node.home)
                found = [path for path in paths if contains(path.read_bytes(), value)]
                if found or files_below(node.home) <= paths:
                    return found

    return sorted(path for node in nodes for path in of_node(node))


def ask(connection: Connection, api: str, **fields: Any) -> Fields:
    """Sends a request that only Yeoul knows, and returns its response."""
    connection.send(api, 0, fields, client_id="yeoul-report")
    return connection.receive()


def run_erase(broker: Broker | Cluster, *words: object) -> tuple[int, str, str]:
    """(exit code, output, errors) of the command."""
    command = [yeoul_binary(), "erase", "--bootstrap-server", broker.bootstrap, *map(str, words)]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=SECONDS_MAX)
    return done.returncode, done.stdout, done.stderr


def erase_json(broker: Broker | Cluster, *words: object) -> Any:
    """The output of the command, which must succeed."""
    code, output, errors = run_erase(broker, "--output", "json", *words)
    check(code == 0, f"erase {words} exited with {code}: {output}{errors}")
    return json.loads(output)


@contextlib.contextmanager
def offsets_file(offsets: Iterable[int]) -> Iterator[str]:
    """Provides the path of a file that selects offsets of partition 0, as `yeoul sql` writes it."""
    with tempfile.NamedTemporaryFile("w", suffix=".csv") as file:
        file.write("_partition,_offset\n" + "".join(f"0,{offset}\n" for offset in offsets))
        file.flush()
        yield file.name


def erase_offsets(broker: Broker | Cluster, topic: str, offsets: Collection[int], *flags: object) -> list[str]:
    """Erases records of partition 0. Returns the ids of the erasures."""
    with offsets_file(offsets) as path:
        erasures = erase_json(broker, "--topic", topic, "--offsets", path, "--execute", *flags)["erasures"]
    same(sum(erasure["records"] for erasure in erasures), len(offsets))
    return [erasure["id"] for erasure in erasures]


def receipt(broker: Broker | Cluster, erasure_id: str) -> dict[str, Any]:
    """The output of `--status`, or {} while the broker does not know the erasure. The exit code must match the state."""
    code, output, errors = run_erase(broker, f"--status={erasure_id}")
    found = json.loads(output or "{}")
    check((code == 0) == (found.get("state") == "complete"), f"--status exited with {code}: {output}{errors}")
    return found


def segment_files(node: Broker, topic: str) -> dict[str, tuple[int, int]]:
    """{name: (inode, bytes)} of the segments of partition 0. A rewritten segment has another inode."""
    return {
        path.name: (path.stat().st_ino, path.stat().st_size)
        for path in sorted(directory_of(node, topic, 0).glob("*.log"))
    }
