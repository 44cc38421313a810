"""Finds anomalies in a history of producers and consumers. The functions are pure.

The anomalies are those of Jepsen's Kafka workload (https://jepsen.io/analyses/redpanda-21.10.1). A history is a list of events, in which
the events of each consumer are in order. A value is a pair of a producer and a number, which increases in the order of the sends.
Records without an acknowledgement may or may not be in the log. In a transaction, only the commit acknowledges a record.
"""

import math
from bisect import bisect_right
from collections import defaultdict, namedtuple
from collections.abc import Iterable, Iterator, Sequence
from graphlib import CycleError, TopologicalSorter
from itertools import pairwise
from typing import Any

# A broker acknowledged a record.
Sent = namedtuple("Sent", "partition offset value")
# A producer reported success without an offset. librdkafka does so for a batch that timed out, if the broker acknowledges the next batch.
Confirmed = namedtuple("Confirmed", "partition value")
# A consumer received a record.
Polled = namedtuple("Polled", "group consumer partition offset value time", defaults=[math.inf])
# A consumer received a new assignment, so it continues at the committed offsets of its group.
Assigned = namedtuple("Assigned", "group consumer")
# A transaction wrote and read values. At `commit_time`, the application was about to request the commit.
Transaction = namedtuple("Transaction", "outcome writes reads commit_time")
# ABORTED: the application never requested the commit. UNKNOWN: its request failed, which allows both outcomes.
COMMITTED, ABORTED, UNKNOWN = "committed", "aborted", "unknown"
# A coordinator or a replica had an open transaction long after its timeout.
Hanging = namedtuple("Hanging", "description")
Event = Sent | Confirmed | Polled | Assigned | Transaction | Hanging


def events(history: Sequence[Event], *kinds: type) -> list:
    """The events of these kinds, in their order."""
    return [event for event in history if isinstance(event, kinds)]


def grouped(pairs: Iterable[tuple]) -> defaultdict[Any, set]:
    """The set of values for each key."""
    found = defaultdict(set)
    for key, value in pairs:
        found[key].add(value)
    return found


def inconsistent_offsets(history: Sequence[Event]) -> list[tuple]:
    """Clients saw different values at one offset."""
    values = grouped(((event.partition, event.offset), event.value) for event in events(history, Sent, Polled))
    return [(position, sorted(found)) for position, found in values.items() if len(found) > 1]


def duplicates(history: Sequence[Event]) -> list[tuple]:
    """Clients saw one value at different offsets."""
    positions = grouped((event.value, (event.partition, event.offset)) for event in events(history, Sent, Polled))
    return [(value, sorted(found)) for value, found in positions.items() if len(found) > 1]


def missed_records(history: Sequence[Event]) -> Iterator[tuple[str | None, Event, bool]]:
    """Yields (group, event, is_passed) for each known record that a group did not receive.

    A record is known if a broker acknowledged it or another group received it. `is_passed`: the group has reached the offset of the record.
    """
    polls = events(history, Polled)
    known = {event.value: event for event in [*events(history, Confirmed), *polls, *events(history, Sent)]}
    received = grouped((poll.group, poll.value) for poll in polls)
    reached = {
        key: max(offsets)
        for key, offsets in grouped(((poll.group, poll.partition), poll.offset) for poll in polls).items()
    }
    for group in sorted({event.group for event in events(history, Polled, Assigned)}) or [None]:
        for value in sorted(known.keys() - received[group]):
            event = known[value]
            yield (
                group,
                event,
                not isinstance(event, Confirmed) and event.offset <= reached.get((group, event.partition), -1),
            )


def lost_writes(history: Sequence[Event]) -> list[tuple]:
    """A group passed the offset of a known record without receiving the record."""
    return [(group, event) for group, event, is_passed in missed_records(history) if is_passed]


def unseen_records(history: Sequence[Event]) -> list[tuple]:
    """A group did not receive a known record, whose offset is unknown or after the last offset that the group reached."""
    return [(group, event) for group, event, is_passed in missed_records(history) if not is_passed]


def successive_polls(history: Sequence[Event]) -> Iterator[tuple[Polled, Polled]]:
    """Yields the pairs of records that a consumer received in succession from a partition, within one assignment."""
    latest = defaultdict(dict)
    for event in events(history, Polled, Assigned):
        polls = latest[event.consumer]
        if isinstance(event, Assigned):
            polls.clear()
            continue
        if event.partition in polls:
            yield polls[event.partition], event
        polls[event.partition] = event


def poll_skips(history: Sequence[Event]) -> list[tuple[Polled, Polled]]:
    """A consumer skipped an offset that has a record. Offsets without records, such as transaction markers, do not count."""
    known = grouped((event.partition, event.offset) for event in events(history, Sent, Polled))
    offsets = {partition: sorted(found) for partition, found in known.items()}

    def rank(poll: Polled) -> int:
        return bisect_right(offsets[poll.partition], poll.offset)

    return [(earlier, later) for earlier, later in successive_polls(history) if rank(later) > rank(earlier) + 1]


def non_monotonic_polls(history: Sequence[Event]) -> list[tuple[Polled, Polled]]:
    """A consumer received the same or a lower offset again."""
    return [(earlier, later) for earlier, later in successive_polls(history) if later.offset <= earlier.offset]


def non_monotonic_sends(history: Sequence[Event]) -> list[tuple[Sent, Sent]]:
    """A later record of a producer has the same or a lower offset."""
    sends = grouped(((event.value[0], event.partition), event) for event in events(history, Sent))
    pairs = (pair for found in sends.values() for pair in pairwise(sorted(found, key=lambda event: event.value)))
    return [(earlier, later) for earlier, later in pairs if later.offset <= earlier.offset]


def polls_with_writers(history: Sequence[Event]) -> list[tuple[Polled, Transaction]]:
    """The pairs of a received record and the transaction that wrote it."""
    writers = {value: transaction for transaction in events(history, Transaction) for value in transaction.writes}
    return [(poll, writers[poll.value]) for poll in events(history, Polled) if poll.value in writers]


def aborted_reads(history: Sequence[Event]) -> list[Polled]:
    """A consumer received a record of an aborted transaction (G1a)."""
    return [poll for poll, writer in polls_with_writers(history) if writer.outcome == ABORTED]


def reads_before_commit(history: Sequence[Event]) -> list[Polled]:
    """A consumer received a record before its producer requested the commit."""
    return [
        poll
        for poll, writer in polls_with_writers(history)
        if writer.outcome != ABORTED and poll.time < writer.commit_time
    ]


def torn_transactions(history: Sequence[Event]) -> list[tuple]:
    """Consumers received only a part of a transaction."""
    received = {poll.value for poll in events(history, Polled)}
    return [
        found.writes
        for found in events(history, Transaction)
        if 0 < len(received.intersection(found.writes)) < len(found.writes)
    ]


def write_cycles(history: Sequence[Event]) -> list[list]:
    """Transactions precede each other in a cycle (G1c). A transaction precedes its readers and the next transaction of its producer.

    Offsets do not order the transactions of different producers. Kafka interleaves their records, so it allows cycles of writes alone (G0).
    The first value of a transaction identifies it.
    """
    transactions = {found.writes[0]: found for found in events(history, Transaction) if found.writes}
    writers = {value: name for name, found in transactions.items() for value in found.writes}
    order = TopologicalSorter(
        {name: {writers[value] for value in found.reads if value in writers} for name, found in transactions.items()}
    )
    for earlier, later in pairwise(sorted(transactions)):
        if earlier[0] == later[0]:
            order.add(later, earlier)
    try:
        order.prepare()
    except CycleError as error:
        return [error.args[1]]
    return []


CHECKS = {
    "lost write": lost_writes,
    "inconsistent offset": inconsistent_offsets,
    "duplicate": duplicates,
    "poll skip": poll_skips,
    "non-monotonic poll": non_monotonic_polls,
    "non-monotonic send": non_monotonic_sends,
    "unseen record": unseen_records,
    "aborted read": aborted_reads,
    "read before commit": reads_before_commit,
    "torn transaction": torn_transactions,
    "write cycle": write_cycles,
    "hanging transaction": lambda history: events(history, Hanging),
}


def anomalies(history: Sequence[Event]) -> dict[str, list]:
    """The evidence for each anomaly of a history, by name. A correct history has none."""
    return {name: evidence for name, find in CHECKS.items() if (evidence := find(history))}
