"""Checks that the metadata log and its snapshots contain only records that the finalized metadata.version allows."""

import struct

from kafka.record import MemoryRecords

FEATURE_LEVEL, OLDEST_LEVEL = 12, 7
# The level of metadata.version that introduced a type of record in a version. Other types have only version 0, which each level allows.
SINCE = {
    "RegisterBroker": (0, {0: 1, 1: 7, 2: 8, 3: 17, 4: 30}),
    "Partition": (3, {0: 1, 1: 17, 2: 23}),
    "PartitionChange": (5, {0: 1, 1: 17, 2: 23}),
    "DelegationToken": (10, {0: 14}),
    "UserScramCredential": (11, {0: 11}),
    "BrokerRegistrationChange": (17, {0: 1, 1: 7, 2: 17, 3: 30}),
    "BeginTransaction": (23, {0: 13}),
    "RegisterController": (27, {0: 15}),
    "ClearElr": (28, {0: 23}),
    "UnregisterController": (29, {0: 33}),
}
TYPES = {number: (name, levels) for name, (number, levels) in SINCE.items()}


def values_in(paths):
    """The values of the metadata records in files. Their first bytes are the version of the frame, the type, and the version of the record."""
    return [
        record.value
        for path in paths
        for batch in MemoryRecords(path.read_bytes())
        if not batch.is_control_batch
        for record in batch
    ]


def level_in(value):
    """The level if a record sets metadata.version, or else None."""
    name = b"\x11metadata.version"
    return (
        struct.unpack_from(">h", value, 3 + len(name))[0]
        if value[1] == FEATURE_LEVEL and value[3:].startswith(name)
        else None
    )


def check_values(source, values):
    """The first level also applies to the records before it, which begin the cluster's first transaction."""
    level = next(filter(None, map(level_in, values)), None)
    for value in values if level else ():
        level = level_in(value) or level
        name, levels = TYPES.get(value[1], (f"type {value[1]}", {0: OLDEST_LEVEL}))
        assert levels.get(value[2], level + 1) <= level, (
            f"{source} contains {name} in version {value[2]}, which metadata.version {level} does not allow"
        )


def check_record_versions(node):
    """The log of the node must be complete."""
    directory = node.data / "__cluster_metadata-0"
    values = values_in(sorted(directory.glob("*.log")))
    assert any(map(level_in, values)), f"the metadata log of node {node.id} does not set metadata.version"
    check_values(f"the metadata log of node {node.id}", values)
    for snapshot in directory.glob("*.checkpoint"):
        check_values(f"the snapshot {snapshot.name} of node {node.id}", values_in([snapshot]))
