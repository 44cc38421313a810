"""Runs a command with a slow disk, and removes the disk afterwards. Needs root, FUSE and loop devices.

    python3 -m tests.harness.slow_disk 100MB bench/run produce     100 MB/s and 1 ms for each flush, as a small cloud disk
    python3 -m tests.harness.slow_disk 10ms bench/run produce      200 MB/s and 10 ms for each flush, as a hard disk
    python3 -m tests.harness.slow_disk 100MB                       prints the directory of the disk, and waits for Ctrl-C

The command finds the directory in BENCH_DIR and TMPDIR. The disk's content is in a file in the previous BENCH_DIR or TMPDIR. That disk must
be faster. SLOW_DISK_GB sets the size (20). Exit code 3: this machine cannot provide such a disk; the last line says why.

The disk is an ext4 file system on a loop device. The device's file is served over FUSE by this program, which delays its responses: one
write or flush after the other, and reads at once (except in the profile `reads`). This limits every write, whether direct, flushed, or written back by the kernel later.
The limits of cgroups (`blkio.throttle.write_iops_device`) are less exact: they let ten writes pass at once and then none for 100 ms.
But they cost no CPU time, so benchmarks that limit reads and operations use cgroups.py.
"""

import collections
import contextlib
import ctypes
import errno
import os
import select
import signal
import struct
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

# Written bytes per second, seconds for a flush, and read bytes per second (0: reads do not wait).
PROFILES = {"100MB": (100e6, 0.001, 0), "10ms": (200e6, 0.010, 0), "reads": (200e6, 0, 4e6)}
# Just above yeoul.replica.slow.ms. With a second, queued flushes can make the disk count as hanging.
DEGRADED_FLUSH_SECONDS = 0.6
NOT_POSSIBLE = 3
REQUEST_BYTES_MAX = 1 << 20
# The protocol of include/uapi/linux/fuse.h: operations, flags, and the sizes of the headers.
FORGET = 2
GETATTR = 3
OPEN = 14
READ = 15
WRITE = 16
RELEASE = 18
FSYNC = 20
FLUSH = 25
INIT = 26
INTERRUPT = 36
BATCH_FORGET = 42
FALLOCATE = 43
ASYNC_READ, BIG_WRITES, ASYNC_DIRECT_IO, MAX_PAGES = 1 << 0, 1 << 5, 1 << 15, 1 << 22
HEADER_BYTES, WRITE_HEADER_BYTES = 40, 40


class NotPossible(Exception):
    """This machine cannot provide a slow disk."""


class SlowFile:
    """Serves one file to the kernel. Each response to a write or flush waits until the disk would have finished it."""

    def __init__(self, device: int, file: int, speed: Sequence[float]) -> None:
        """`device` and `file` are file descriptors. `speed` is a value of `PROFILES`."""
        self.device, self.file = device, file
        self.bytes_per_second, self.flush_seconds, self.read_bytes_per_second = speed
        self.busy_until = 0.0
        self.delayed = collections.deque()  # (time, response)
        signal.signal(signal.SIGUSR1, self.become_fast)
        signal.signal(signal.SIGUSR2, self.degrade)

    def degrade(self, *_: object) -> None:
        self.flush_seconds = DEGRADED_FLUSH_SECONDS

    def become_fast(self, *_: object) -> None:
        """For the end: nobody needs the data that the kernel still has to write."""
        self.bytes_per_second = float("inf")
        self.flush_seconds = 0.0
        self.read_bytes_per_second = 0
        self.busy_until = 0.0

    def serve(self) -> None:
        """Answers requests until the file is unmounted."""
        buffer = memoryview(bytearray(REQUEST_BYTES_MAX + 4096))
        while True:
            self.send_due()
            pause = max(0, self.delayed[0][0] - time.monotonic()) if self.delayed else None
            if not select.select([self.device], [], [], pause)[0]:
                continue
            try:
                size = os.readv(self.device, [buffer])
            except OSError as error:
                if error.errno == errno.ENODEV:
                    return
                if error.errno not in (errno.ENOENT, errno.EINTR, errno.EAGAIN):
                    raise
            else:
                self.handle(buffer[:size])

    def send_due(self) -> None:
        while self.delayed and self.delayed[0][0] <= time.monotonic():
            self.send(self.delayed.popleft()[1])

    def send(self, response: list[bytes]) -> None:
        with contextlib.suppress(FileNotFoundError):  # the request was interrupted
            os.writev(self.device, response)

    def handle(self, request: memoryview) -> None:
        """Executes a request at once, and sends or queues its response."""
        _, operation, number = struct.unpack_from("=IIQ", request)
        if operation in (FORGET, BATCH_FORGET, INTERRUPT):
            return
        try:
            seconds, body = self.execute(operation, request[HEADER_BYTES:])
            code = 0
        except OSError as error:
            seconds, body, code = 0, b"", -error.errno
        response = [struct.pack("=IiQ", 16 + len(body), code, number), body]
        if seconds is None:
            self.send(response)
            return
        self.busy_until = max(self.busy_until, time.monotonic()) + seconds
        self.delayed.append((self.busy_until, response))

    def execute(self, operation: int, body: memoryview) -> tuple[float | None, bytes]:
        """Returns for how many seconds the disk is busy (None: it is not involved), and the body of the response."""
        if operation == WRITE:
            _, at, size = struct.unpack_from("=QQI", body)
            os.pwrite(self.file, body[WRITE_HEADER_BYTES : WRITE_HEADER_BYTES + size], at)
            return size / self.bytes_per_second, struct.pack("=II", size, 0)
        if operation == FSYNC:
            return self.flush_seconds, b""
        if operation == READ:
            _, at, size = struct.unpack_from("=QQI", body)
            seconds = size / self.read_bytes_per_second if self.read_bytes_per_second else None
            return seconds, os.pread(self.file, size, at)
        if operation == FALLOCATE:
            _, at, size, mode = struct.unpack_from("=QQQI", body)
            fallocate(self.file, mode, at, size)
            return None, b""
        return None, self.describe(operation, body)

    def describe(self, operation: int, body: memoryview) -> bytes:
        """The response to an operation that moves no data."""
        if operation == INIT:
            _, _, read_ahead = struct.unpack_from("=III", body)
            flags = ASYNC_READ | BIG_WRITES | ASYNC_DIRECT_IO | MAX_PAGES
            version = (7, 31)
            pages = REQUEST_BYTES_MAX // 4096
            return struct.pack("=IIIIHHIIHH28x", *version, read_ahead, flags, 64, 48, REQUEST_BYTES_MAX, 1, pages, 0)
        if operation == GETATTR:
            found = os.fstat(self.file)
            attributes = struct.pack(
                "=6Q10I", 1, found.st_size, found.st_blocks, 0, 0, 0, 0, 0, 0, found.st_mode, 1, 0, 0, 0, 4096, 0
            )
            return struct.pack("=QII", 3600, 0, 0) + attributes
        if operation == OPEN:
            return bytes(16)
        if operation in (RELEASE, FLUSH):
            return b""
        raise OSError(errno.ENOSYS, "not supported")


def fallocate(file: int, mode: int, at: int, size: int) -> None:
    """The system call. Python's own function has no `mode`, which is needed to punch holes."""
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.fallocate(file, mode, ctypes.c_long(at), ctypes.c_long(size)) != 0:
        raise OSError(ctypes.get_errno(), "fallocate")


def serve(image: str, served: str, *speed: str) -> None:
    """Mounts the slow file at `served`, and serves it until it is unmounted."""
    for stop in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(stop, signal.SIG_IGN)  # the disk must outlive the programs that use it
    device = os.open("/dev/fuse", os.O_RDWR)
    options = f"fd={device},rootmode=100600,user_id=0,group_id=0".encode()
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.mount(b"slow-disk", served.encode(), b"fuse", 0, options) != 0:
        raise OSError(ctypes.get_errno(), "mount")
    print("mounted", flush=True)
    SlowFile(device, os.open(image, os.O_RDWR), [float(word) for word in speed]).serve()


def run(*command: str) -> str:
    """Runs a program and returns its output. Raises `NotPossible` if it is missing or fails."""
    try:
        done = subprocess.run(command, capture_output=True, text=True)
    except FileNotFoundError as error:
        raise NotPossible(f"{command[0]} is missing") from error
    if done.returncode != 0:
        raise NotPossible(f"{' '.join(command)}: {done.stderr.strip()}")
    return done.stdout.strip()


@contextlib.contextmanager
def slow_disk(profile: str) -> Iterator[Path]:
    """Provides the directory of a slow disk for the duration of the block."""
    with served_disk(profile) as (directory, _):
        yield directory


@contextlib.contextmanager
def degraded(server: subprocess.Popen) -> Iterator[None]:
    """Each flush of a `served_disk` is very slow during the block. Afterwards, the disk has no delay."""
    server.send_signal(signal.SIGUSR2)
    try:
        yield
    finally:
        server.send_signal(signal.SIGUSR1)


@contextlib.contextmanager
def served_disk(profile: str) -> Iterator[tuple[Path, subprocess.Popen]]:
    """Provides the directory of a disk of `PROFILES`, and the process that serves it. Can raise `NotPossible`."""
    if os.geteuid() != 0:
        raise NotPossible("it needs root")
    with contextlib.ExitStack() as steps:
        beside = os.environ.get("BENCH_DIR") or os.environ.get("TMPDIR")
        home = Path(steps.enter_context(tempfile.TemporaryDirectory(prefix="slow-disk-", dir=beside)))
        image, served, mounted = home / "image", home / "served", home / "mounted"
        with image.open("wb") as file:
            file.truncate(int(float(os.environ.get("SLOW_DISK_GB", "20")) * 1e9) // 4096 * 4096)
        served.touch()
        mounted.mkdir()
        server = start_server(steps, image, served, PROFILES[profile])
        loop = run("losetup", "--find", "--show", "--direct-io=on", str(served))
        steps.callback(subprocess.run, ["losetup", "--detach", loop])
        run("mkfs.ext4", "-q", "-m", "0", "-E", "nodiscard,lazy_itable_init=1", loop)
        run("mount", "-o", "noinit_itable", loop, str(mounted))
        steps.callback(subprocess.run, ["umount", "--lazy", str(mounted)])
        steps.callback(server.send_signal, signal.SIGUSR1)
        (mounted / "lost+found").rmdir()  # Apache Kafka would treat it as a partition
        yield mounted, server


def start_server(steps: contextlib.ExitStack, image: Path, served: Path, speed: Sequence[float]) -> subprocess.Popen:
    """Starts the process that serves the file. It ends when no process uses the disk anymore."""
    command = [sys.executable, "-m", __spec__.name, "serve", str(image), str(served), *map(str, speed)]
    server = subprocess.Popen(
        command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    )
    if server.stdout.readline() != "mounted\n":
        raise NotPossible(f"FUSE: {server.stderr.read().strip().splitlines()[-1]}")
    steps.callback(subprocess.run, ["umount", "--lazy", str(served)])
    return server


def main(profile: str, *command: str) -> int | None:
    for stop in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(stop, lambda *_: sys.exit(1))
    try:
        with slow_disk(profile) as directory:
            if command:
                environment = {**os.environ, "BENCH_DIR": str(directory), "TMPDIR": str(directory)}
                return subprocess.run(command, env=environment).returncode
            print(directory, flush=True)
            signal.pause()
    except KeyboardInterrupt:
        return 1
    except NotPossible as reason:
        print(f"no slow disk on this machine: {reason}", file=sys.stderr)
        return NOT_POSSIBLE


if __name__ == "__main__":
    if sys.argv[1:2] == ["serve"]:
        serve(*sys.argv[2:])
    elif sys.argv[1:2] and sys.argv[1] in PROFILES:
        sys.exit(main(*sys.argv[1:]))
    else:
        sys.exit(__doc__)
