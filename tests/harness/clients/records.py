"""The records that all clients send and read, and the partitions that their members share."""

from dataclasses import dataclass
from typing import Literal

PARTITIONS = 3


@dataclass(frozen=True)
class Record:
    """A record to send. `timestamp` is in milliseconds; with None the client sets it."""

    partition: int
    timestamp: int | None
    key: bytes | None
    value: bytes | None
    headers: tuple = ()


@dataclass(frozen=True)
class Read:
    """A record that was read."""

    offset: int
    record: Record


def settled(shares: list[set[int]]) -> list[set[int]] | None:
    """The members' partitions once each member has some and no partition has two members; None before."""
    complete = all(shares) and sum(len(share) for share in shares) == PARTITIONS
    return shares if complete else None


def has_all(share: set[int]) -> set[int] | Literal[False]:
    """Whether a member has all partitions."""
    return len(share) == PARTITIONS and share
