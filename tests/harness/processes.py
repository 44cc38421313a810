"""The state of a process that is no child of the test."""

from pathlib import Path


def has_ended(process_id: int | str) -> bool:
    """A zombie has ended, unless it still has other threads. Zombies stay if the first process of a container waits for none."""
    try:
        status = Path(f"/proc/{process_id}/status").read_text()
    except OSError:
        return True
    return "State:\tZ" in status and "Threads:\t1\n" in status
