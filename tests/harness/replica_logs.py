"""Reads the logs of stopped brokers, and compares the replicas of each partition."""

import struct
from collections import namedtuple
from pathlib import Path

from kafka.record import MemoryRecords

from tests.harness.broker import Broker
from tests.harness.checks import check
from tests.harness.clusters import Cluster, Partitions

Record = namedtuple("Record", "offset key value")


def batches_in(directory: Path) -> dict[int, bytes]:
    """The batches in the segments of a partition by base offset."""
    found = {}
    for segment in sorted(directory.glob("*.log")):
        content = segment.read_bytes()
        at = 0
        while at + 12 <= len(content):
            offset, length = struct.unpack_from(">qi", content, at)
            found[offset] = content[at : at + 12 + length]
            at += 12 + length
    return found


def records_in(data: bytes) -> list[Record]:
    """The records in a sequence of batches."""
    return [Record(record.offset, record.key, record.value) for batch in MemoryRecords(data) for record in batch]


def offset_after(data: bytes) -> int:
    """The offset that follows a sequence of batches, even if compaction has removed its last records."""
    return max(batch.next_offset for batch in MemoryRecords(data))


def directory_of(node: Broker, topic: str, index: int) -> Path:
    """The directory of a replica, in any log directory of the node."""
    parents = str(node.properties()["log.dirs"]).split(",")
    candidates = [Path(parent, f"{topic}-{index}") for parent in parents]
    (directory,) = [path for path in candidates if path.exists()]
    return directory


def log_start_offset(node: Broker, topic: str, index: int) -> int:
    """The first offset of a replica, from its files. The checkpoint omits a log that starts with its first segment."""
    checkpoint = directory_of(node, topic, index).parent / "log-start-offset-checkpoint"
    rows = [line.split() for line in checkpoint.read_text().splitlines()] if checkpoint.exists() else []
    first_segment = min(int(path.stem) for path in directory_of(node, topic, index).glob("*.log"))
    return max([first_segment, *(int(row[2]) for row in rows if row[:2] == [topic, str(index)])])


def check_equal_logs(cluster: Cluster, partitions: Partitions) -> str:
    """Checks that all replicas have the same bytes from their log start offsets. The cleaner must not have changed these partitions."""
    count = 0
    for (topic, index), partition in partitions.items():
        logs = {}
        for node in (cluster[node_id] for node_id in partition.replicas):
            start = log_start_offset(node, topic, index)
            batches = batches_in(directory_of(node, topic, index))
            logs[node.id] = {offset: batch for offset, batch in batches.items() if offset >= start}

        expected = logs[partition.leader]
        for node_id, log in logs.items():
            different = sorted(
                offset for offset in log.keys() | expected.keys() if log.get(offset) != expected.get(offset)
            )
            check(
                not different,
                f"{topic}-{index}: nodes {partition.leader} and {node_id} differ at the offsets {different[:10]}",
            )
        count += len(expected)
    return f"{count:,} batches in {len(partitions)} partitions"
