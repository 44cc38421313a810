"""Small file systems that a test can fill or make fail. Mounting them needs root."""

import fcntl
import os
import struct
import subprocess
from pathlib import Path
from typing import Self

from tests.harness.broker import default_kind
from tests.harness.checks import check

SHUTDOWN_IOCTL = 0x8004587D  # of the file system: everything fails from then on
AFTER_FLUSH, WITHOUT_FLUSH = 0, 2  # its arguments


class Mounted:
    """Mounts a file system on a directory for the duration of the block."""

    def __init__(self, path: Path | str, *arguments: str) -> None:
        self.path = Path(path)
        self.path.mkdir(parents=True, exist_ok=True)
        self.arguments = arguments

    def __enter__(self) -> Self:
        mount(*self.arguments, str(self.path))
        found = self.path / "lost+found"
        if found.is_dir():
            # Apache Kafka would treat it as a partition.
            found.rmdir()
        return self

    def __exit__(self, *_: object) -> None:
        subprocess.run(["umount", "-l", str(self.path)], check=False)

    def fail(self) -> None:
        """Makes every read and write fail, and discards data that was not flushed. Apache Kafka acknowledges such data, so with it
        everything is flushed first."""
        how = WITHOUT_FLUSH if default_kind() == "yeoul" else AFTER_FLUSH
        directory = os.open(self.path, os.O_RDONLY)
        try:
            fcntl.ioctl(directory, SHUTDOWN_IOCTL, struct.pack("I", how))
        finally:
            os.close(directory)

    def fill(self) -> None:
        """Fills the disk with the file `filler`."""
        with open(self.path / "filler", "wb", buffering=0) as filler:
            try:
                while True:
                    filler.write(bytes(65536))
            except OSError:
                pass


def mount(*arguments: str) -> None:
    """Runs mount, which must succeed. Otherwise the suite would test nothing."""
    done = subprocess.run(["mount", *arguments], capture_output=True, text=True)
    check(done.returncode == 0, f"mount {' '.join(arguments)}: {done.stderr.strip()}; this suite has to run as root")


def small_tmpfs(path: Path | str, megabytes: int) -> Mounted:
    """A small file system in memory."""
    return Mounted(path, "-t", "tmpfs", "-o", f"size={megabytes}m", "tmpfs")


def make_ext4(image: Path, megabytes: int) -> None:
    """Creates a file that contains an empty file system."""
    image.parent.mkdir(parents=True, exist_ok=True)
    with open(image, "wb") as file:
        file.truncate(megabytes << 20)
    subprocess.run(["mkfs.ext4", "-q", "-F", str(image)], check=True)


def small_ext4(path: Path | str, image: Path) -> Mounted:
    """A disk that a test can make fail."""
    make_ext4(image, 96)
    return Mounted(path, "-o", "loop", str(image))


def small_btrfs(path: Path | str, image: Path) -> Mounted:
    """A disk that copies on write."""
    with open(image, "wb") as file:
        file.truncate(256 << 20)
    subprocess.run(["mkfs.btrfs", "-q", str(image)], check=True, capture_output=True)
    return Mounted(path, "-o", "loop", str(image))


def repaired_ext4(path: Path | str, image: Path) -> Mounted:
    """A working disk with the content of a failed one."""
    return Mounted(path, "-o", "loop", str(copy_of_failed(image)))


def copy_of_failed(image: Path) -> Path:
    """Copies the image of a failed file system, which the mount namespace of another suite can keep alive.

    A second mount of the same image would return that file system. The kernel also still writes its old blocks to the image."""
    copy = image.with_suffix(".repaired")
    subprocess.run(["cp", "--sparse=always", image, copy], check=True)
    return copy
