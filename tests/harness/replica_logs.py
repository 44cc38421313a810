"""Reads the logs of stopped brokers, and compares the replicas of each partition."""

import struct
from collections import namedtuple
from pathlib import Path

from kafka.record import MemoryRecords

from tests.harness.checks import check

Record = namedtuple("Record", "offset key value")


def batches_in(directory):
    """The batches in the segments of a partition by base offset."""
    found = {}
    for segment in sorted(directory.glob("*.log")):
        content, at = segment.read_bytes(), 0
        while at + 12 <= len(content):
            offset, length = struct.unpack_from(">qi", content, at)
            found[offset] = content[at : at + 12 + length]
            at += 12 + length
    return found


def records_in(data):
    """The records in a sequence of batches."""
    return [Record(record.offset, record.key, record.value) for batch in MemoryRecords(data) for record in batch]


def offset_after(data):
    """The offset that follows a sequence of batches, even if compaction has removed its last records."""
    return max(batch.next_offset for batch in MemoryRecords(data))


def directory_of(node, topic, index):
    """The directory of a replica, in any log directory of the node."""
    (directory,) = [
        path
        for parent in str(node.properties()["log.dirs"]).split(",")
        if (path := Path(parent, f"{topic}-{index}")).exists()
    ]
    return directory


def log_start_offset(node, topic, index):
    """The checkpoint omits a partition that starts with its first segment."""
    checkpoint = directory_of(node, topic, index).parent / "log-start-offset-checkpoint"
    rows = [line.split() for line in checkpoint.read_text().splitlines()] if checkpoint.exists() else []
    first_segment = min(int(path.stem) for path in directory_of(node, topic, index).glob("*.log"))
    return max([first_segment, *(int(row[2]) for row in rows if row[:2] == [topic, str(index)])])


def check_equal_logs(cluster, partitions):
    """Checks that all replicas have the same bytes from their log start offsets. The cleaner must not have changed these partitions."""
    count = 0
    for (topic, index), partition in partitions.items():
        logs = {}
        for node in (cluster[node_id] for node_id in partition.replicas):
            start = log_start_offset(node, topic, index)
            logs[node.id] = {
                offset: batch
                for offset, batch in batches_in(directory_of(node, topic, index)).items()
                if offset >= start
            }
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
