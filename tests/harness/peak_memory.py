"""The memory of a broker, as Linux reports it."""

import re
from pathlib import Path

from tests.harness.broker import Broker


def peak_mib(broker: Broker) -> int:
    """The largest resident size since the start, or since the last reset by `/proc/PID/clear_refs`."""
    return int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{broker.process.pid}/status").read_text())[1]) >> 10
