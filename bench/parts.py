"""The command line of the benchmarks that have several parts."""

import os
import signal
import sys
from collections.abc import Callable, Iterable, Mapping, Sequence

Part = Callable[[], Iterable[bool]]


def by_name(*parts: Part) -> dict[str, Part]:
    return {part.__name__: part for part in parts}


def run_parts(
    usage: str | None,
    parts: Mapping[str, Part],
    columns: Sequence[str] = ("result",),
    needs_old_program: str | None = None,
    only_by_name: str | None = None,
) -> None:
    """Runs the parts that the arguments name, or all, and exits. A part prints rows of the table, and yields whether each reaches its target."""
    names = sys.argv[1:] or [name for name in parts if name != only_by_name]
    if set(names) - set(parts) or (needs_old_program in names and "OLD_YEOUL" not in os.environ):
        sys.exit(usage)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    print(f"| figure | {' | '.join(columns)} | target |\n{'|---' * (len(columns) + 2)}|")
    results = [is_reached for name in names for is_reached in parts[name]()]
    sys.exit(not all(results))
