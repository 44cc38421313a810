"""The ceiling of a single thread or lock: the bytes of a load, divided by the time for which it ran or was held.

More cores cannot raise the rate beyond it. So a small machine shows the limit of a large one, but a ceiling is no measured rate.
"""

import contextlib
import re
from collections import Counter
from pathlib import Path

from tests.harness.broker import Broker
from tests.harness.console.web import Browser

# Locks with a higher ceiling are left out.
LOCK_MB_S_MAX = 100_000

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


def held_seconds_of(broker: Broker) -> dict[str, float]:
    """Returns the time of the busiest lock of each type of value. The broker needs a console and YEOUL_LOCK_TIMES."""
    metrics = Browser(broker).get("/metrics").body.decode()
    found = re.findall(r'^yeoul_lock_held_seconds\{type="(.*)"} (\S+)', metrics, re.MULTILINE)
    return {value_type: float(seconds) for value_type, seconds in found}


def lock_ceilings_mb_s(before: dict[str, float], after: dict[str, float], load_bytes: int) -> dict[str, float]:
    ceilings = {}
    for value_type, seconds in after.items():
        held_seconds = seconds - before.get(value_type, 0)
        if held_seconds > load_bytes / 1e6 / LOCK_MB_S_MAX:
            ceilings[f"lock of `{value_type}`"] = load_bytes / 1e6 / held_seconds
    return ceilings
