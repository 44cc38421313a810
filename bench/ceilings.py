"""The ceiling of a single thread: the bytes of a load, divided by the time for which the thread ran.

More cores cannot raise the rate beyond it. So a small machine shows the limit of a large one, but a ceiling is no measured rate.
"""

import contextlib
from collections import Counter
from pathlib import Path

# The name and the busy nanoseconds of each thread, by its id.
Threads = dict[str, tuple[str, int]]


def threads_of(pid: int) -> Threads:
    threads = {}
    for task in Path(f"/proc/{pid}/task").iterdir():
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # The thread has ended.
            threads[task.name] = (task / "comm").read_text().strip(), int((task / "schedstat").read_text().split()[0])
    return threads


def ceilings_mb_s(before: Threads, after: Threads, load_bytes: int) -> dict[str, float]:
    """Returns the ceiling of each thread that worked during the load, and whose name no other thread has."""
    counts = Counter(name for name, _ in (before | after).values())
    ceilings = {}
    for thread in sorted(before.keys() & after.keys()):
        name, busy_ns = after[thread][0], after[thread][1] - before[thread][1]
        if counts[name] == 1 and busy_ns > 0:
            ceilings[name] = load_bytes / 1e6 / (busy_ns / 1e9)
    return ceilings
