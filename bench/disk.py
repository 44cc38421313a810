"""The disk under a directory: its name, speed and free space, and the bytes written to it."""

import concurrent.futures
import mmap
import os
import shutil
import sys
import time
from dataclasses import dataclass
from pathlib import Path

SECTOR_BYTES = 512
SMALL_BYTES = 4096
LARGE_BYTES = 1 << 20
WRITERS = 5
# The size of a file is set ahead in steps, so that a flush rarely has to write a new size.
AHEAD_BYTES = 16 << 20


@dataclass(frozen=True)
class Disk:
    """A block device and its file system. `counters` is the device's folder in /sys."""

    name: str
    file_system: str
    counters: Path

    def written_bytes(self):
        """Returns the number of bytes written to the device since the start of the machine."""
        return int((self.counters / "stat").read_text().split()[6]) * SECTOR_BYTES


def mount_of(directory):
    """Returns device number, file system and source of the mount that contains the directory."""
    directory, found = Path(directory).resolve(), {}
    for line in Path("/proc/self/mountinfo").read_text().splitlines():
        mount, _, origin = line.partition(" - ")
        number, _, point = mount.split(" ")[2:5]
        found[Path(point.replace("\\040", " "))] = (number, *origin.split(" ")[:2])
    return next(found[folder] for folder in (directory, *directory.parents) if folder in found)


def disk_of(directory):
    """Returns the disk of a directory. Exits if the file system is not on a block device."""
    number, file_system, source = mount_of(directory)
    if number.startswith("0:") and source.startswith("/dev/"):  # btrfs has device numbers of its own
        device = os.stat(source).st_rdev
        number = f"{os.major(device)}:{os.minor(device)}"
    counters = Path("/sys/dev/block") / number
    if not counters.exists():
        sys.exit(f"{directory} is on {file_system}, which is not on a disk. Set BENCH_DIR to a directory on a disk.")
    return Disk(f"/dev/{counters.resolve().name}", file_system, counters)


def require_space(directory, gigabytes, row):
    """Exits if the disk has less free space than the row needs."""
    free = shutil.disk_usage(directory).free / 1e9
    if free < gigabytes:
        sys.exit(
            f"`{row}` needs {gigabytes:.0f} GB, but {directory} has only {free:.0f} GB free. "
            "Set BENCH_DIR to another disk, or SCALE to less than 1."
        )


def speed(directory, seconds):
    """Measures both kinds of durable writes, for this number of seconds each."""
    return {"small_writes_s": small_writes_s(directory, seconds), "flushed_mb_s": flushed_mb_s(directory, seconds)}


def small_writes_s(directory, seconds):
    """Returns how many synchronous direct writes of 4 KiB one writer completes per second, in an existing file."""
    path, blocks = Path(directory) / "small", 64
    path.write_bytes(bytes(SMALL_BYTES * blocks))
    os.sync()
    block, count = mmap.mmap(-1, SMALL_BYTES), 0
    descriptor = os.open(path, os.O_WRONLY | os.O_DIRECT | os.O_DSYNC)
    begin = time.monotonic()
    while time.monotonic() < begin + seconds:
        os.pwrite(descriptor, block, count % blocks * SMALL_BYTES)
        count += 1
    elapsed = time.monotonic() - begin
    os.close(descriptor)
    path.unlink()
    return count / elapsed


def flushed_mb_s(directory, seconds):
    """Returns the rate of five writers together. Each writes 1 MiB to its own new file, flushes the file, and repeats this."""
    paths = [Path(directory) / f"large-{writer}" for writer in range(WRITERS)]
    os.sync()
    begin = time.monotonic()
    with concurrent.futures.ThreadPoolExecutor(WRITERS) as pool:
        written = sum(pool.map(lambda path: write_and_flush(path, begin + seconds), paths))
    elapsed = time.monotonic() - begin
    for path in paths:
        path.unlink()
    return written / 1e6 / elapsed


def write_and_flush(path, deadline):
    """Writes blocks to a new file until the deadline, with a flush after each. Returns the number of bytes. Python's lock is free while
    the system writes, so the interpreter does not limit the rate."""
    block, end = os.urandom(LARGE_BYTES), 0
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL)
    while time.monotonic() < deadline:
        if end % AHEAD_BYTES == 0:
            os.posix_fallocate(descriptor, end, AHEAD_BYTES)
        os.pwrite(descriptor, block, end)
        os.fdatasync(descriptor)
        end += LARGE_BYTES
    os.close(descriptor)
    return end
