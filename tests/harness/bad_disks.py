"""Disks that hang, become slow or damage a file. Mounting them needs root."""

import contextlib
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

from tests.harness.broker import Broker
from tests.harness.clusters import Cluster, Node
from tests.harness.mounts import Mounted, make_ext4
from tests.harness.slow_disk import served_disk

DISK_MEGABYTES = 2048


def move_data(node: Node, parent: Path) -> None:
    """Moves the log directory of a stopped node into `parent`, which may be on another file system."""
    subprocess.run(["mv", node.data, parent], check=True)
    node.data = parent / node.data.name


@contextlib.contextmanager
def running_on(cluster: Cluster, disks: dict[Node, Path]) -> Iterator[None]:
    """Restarts the cluster with log directories on other disks, given as {node: path}. Stops it after the block, and moves them back."""
    cluster.stop()
    for node, path in disks.items():
        move_data(node, path)
    try:
        cluster.start().wait_until_in_sync()
        yield
        cluster.stop()
    finally:
        cluster.kill()
        for node in disks:
            move_data(node, node.home)


def own_disk(node: Node) -> Mounted:
    """Creates a file system for `home/disk`. It is mounted when the result is entered."""
    make_ext4(node.home / "image", DISK_MEGABYTES)
    return Mounted(node.home / "disk", "-o", "loop,noinit_itable", str(node.home / "image"))


@contextlib.contextmanager
def on_own_disks(cluster: Cluster) -> Iterator[None]:
    """Each node has a file system of its own during the block."""
    with (
        contextlib.ExitStack() as mounts,
        running_on(cluster, {node: mounts.enter_context(own_disk(node)).path for node in cluster.nodes}),
    ):
        yield


@contextlib.contextmanager
def frozen(node: Broker, folder: str = "disk") -> Iterator[None]:
    """No write of the node finishes during the block. The folder in its home must be a mount point, as in `on_own_disks`."""
    disk = node.home / folder
    if not disk.is_mount():
        raise ValueError(f"{disk} is no mount point, so fsfreeze would freeze the disk of this machine")
    try:
        subprocess.run(["fsfreeze", "--freeze", disk], check=True)
        yield
    finally:
        subprocess.run(["fsfreeze", "--unfreeze", disk], check=False)


@contextlib.contextmanager
def on_served_disk(node: Node) -> Iterator[subprocess.Popen]:
    """The node has a small cloud disk during the block. Provides the argument of `slow_disk.degraded`."""
    with served_disk("100MB") as (path, server), running_on(node.cluster, {node: path}):
        yield server


def evict_segments(data: Path) -> None:
    """Removes the flushed segments of a log directory from the page cache. Needs no root."""
    for path in data.glob("*/*.log"):
        with open(path, "rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def flip_middle_byte(path: Path) -> None:
    """Inverts one byte of a file. Also flushes the change, for readers that bypass the page cache."""
    with open(path, "r+b") as file:
        at = path.stat().st_size // 2
        (byte,) = os.pread(file.fileno(), 1, at)
        os.pwrite(file.fileno(), bytes([byte ^ 0xFF]), at)
        os.fsync(file)
