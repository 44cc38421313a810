"""Limits the memory and the disk of a command. Needs root, and systemd or cgroups of version 1.

Unlike the disks of slow_disk.py, these limits cost no CPU time, so they suit benchmarks of high rates. But they are less exact: the kernel
grants them in bursts, reads and writes each get the whole limit, and version 1 does not limit the kernel's later write-back.
"""

import contextlib
import os
import re
from collections.abc import Iterator, Mapping
from pathlib import Path


def memory_limit(limit_bytes: int) -> contextlib.AbstractContextManager[list[str | Path]]:
    """A `limited` block. The limit includes the command's page cache. The command gets no swap."""
    files = {"memory.limit_in_bytes": limit_bytes, "memory.swappiness": 0}
    return limited("memory", files, {"MemoryMax": limit_bytes, "MemorySwapMax": 0})


def disk_limit(
    device: Path, bytes_per_second: int, operations_per_second: int
) -> contextlib.AbstractContextManager[list[str | Path]]:
    """`device` is the folder of a block device in /sys. For a partition, the limits apply to its whole disk."""
    disk = device.resolve().parent if (device / "partition").exists() else device.resolve()
    number = (disk / "dev").read_text().strip()
    files, properties = {}, {}
    for direction in ("read", "write"):
        files[f"blkio.throttle.{direction}_bps_device"] = f"{number} {bytes_per_second}"
        files[f"blkio.throttle.{direction}_iops_device"] = f"{number} {operations_per_second}"
        properties[f"IO{direction.title()}BandwidthMax"] = f"/dev/{disk.name} {bytes_per_second}"
        properties[f"IO{direction.title()}IOPSMax"] = f"/dev/{disk.name} {operations_per_second}"
    return limited("blkio", files, properties)


@contextlib.contextmanager
def limited(
    controller: str, files: Mapping[str, object], properties: Mapping[str, object]
) -> Iterator[list[str | Path]]:
    """Provides the words that run a command in a new cgroup. The command must end within the block.
    Version 1 takes the content of the controller's `files`. Version 2 takes the `properties` of systemd, which owns the hierarchy."""
    version_1 = re.search(rf"^\d+:{controller}:/(.*)", Path("/proc/self/cgroup").read_text(), re.MULTILINE)
    if not version_1:
        yield [
            "systemd-run",
            "--quiet",
            "--scope",
            *(f"--property={name}={value}" for name, value in properties.items()),
        ]
        return
    group = Path("/sys/fs/cgroup", controller, version_1[1], f"yeoul-{os.getpid()}")
    group.mkdir()
    try:
        for name, value in files.items():
            (group / name).write_text(str(value))
        yield ["sh", "-c", 'echo $$ >"$0" && exec "$@"', group / "cgroup.procs"]
    finally:
        group.rmdir()
