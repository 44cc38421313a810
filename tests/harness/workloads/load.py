"""The load of the writers. A record's number determines its topic and partition, and its value contains the writer and the number.

For each acknowledged record a writer prints TOPIC PARTITION OFFSET NUMBER. For each record, and before it commits, a consumer prints
TOPIC PARTITION OFFSET WRITER NUMBER. It also prints `assigned` after each rebalance, and `error TEXT` for each error that it survives.

Further arguments of the form KEY=VALUE change the settings of a client.
"""

import signal
import sys
import time
from collections.abc import Iterable, Iterator

KEPT, SHORT = "soak-kept", "soak-short"
TOPICS = (KEPT, SHORT)
PARTITIONS = 3
GROUP = "soak"
ASSIGNED, ERROR = "assigned", "error"
BYTES = [10, 300, 900, 40, 1_500, 100, 5_000]
DELIVERY_MS_MAX = 300_000


def place_of(number: int) -> tuple[str, int]:
    """Returns (topic, partition) for a record."""
    at = number % (len(TOPICS) * PARTITIONS)
    return TOPICS[at // PARTITIONS], at % PARTITIONS


def value_of(writer: str, number: int) -> bytes:
    return f"{writer} {number} ".encode() + b"%07d" % number * (BYTES[number % len(BYTES)] // 7)


def name_of(value: bytes) -> tuple[str, int]:
    """Returns (writer, number) from a record's value."""
    writer, number, _ = value.split(b" ", 2)
    return writer.decode(), int(number)


def settings_in(words: Iterable[str]) -> dict[str, int | str]:
    """Returns the settings from arguments of the form KEY=VALUE."""
    return {key: int(value) if value.isdigit() else value for key, value in (word.split("=", 1) for word in words)}


class UntilTerminated:
    """Iterates until SIGTERM."""

    def __init__(self) -> None:
        self.running = True
        signal.signal(signal.SIGTERM, self.stop)

    def stop(self, *_: object) -> None:
        self.running = False

    def __iter__(self) -> Iterator[None]:
        while self.running:
            yield


class Pace:
    """Limits the rate of records per second, independent of the time that each record takes."""

    def __init__(self, rate: float) -> None:
        self.rate, self.begin, self.number = rate, time.monotonic(), 0

    def due(self) -> range:
        """Returns the numbers of the records that are due."""
        first, self.number = self.number, int((time.monotonic() - self.begin) * self.rate)
        return range(first, self.number)


def say(*words: object) -> None:
    """Prints a line with one write, so that the lines of two threads do not mix."""
    sys.stdout.write(" ".join(map(str, words)) + "\n")
