"""A topic's segments in the page cache."""

import contextlib
import ctypes
import mmap
import os

from bench import measure

LIBC = ctypes.CDLL(None, use_errno=True)


def segments(broker, topic):
    return [path for path in broker.data.glob(f"{topic}-*/*.log") if path.stat().st_size]


def cached_bytes(path):
    """Returns how much of a file is in the page cache. It touches no page."""
    # ctypes gives only the address of a writable mapping.
    with open(path, "rb") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_COPY) as mapping:
        address = ctypes.addressof(ctypes.c_char.from_buffer(mapping))
        pages = ctypes.create_string_buffer(len(mapping) // mmap.PAGESIZE + 1)
        if LIBC.mincore(ctypes.c_void_p(address), ctypes.c_size_t(len(mapping)), pages) != 0:
            raise OSError(ctypes.get_errno(), "mincore")
    return sum(page & 1 for page in pages.raw) * mmap.PAGESIZE


def evict(broker, topic):
    """Removes only this topic from the page cache."""
    for path in segments(broker, topic):
        with open(path, "rb") as file:
            os.fdatasync(file.fileno())  # The kernel keeps dirty pages.
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


@contextlib.contextmanager
def observed(name, broker, topic):
    """Provides two figures: the topic's cached size before the block, and afterwards the broker's reads from the disk during it."""
    figures = {f"{name}_cached_gb": sum(map(cached_bytes, segments(broker, topic))) / 1e9}
    before = measure.disk_read_bytes(broker.pid())
    yield figures
    figures[f"{name}_disk_gb"] = (measure.disk_read_bytes(broker.pid()) - before) / 1e9
