"""Idempotent producers: their ids, epochs and sequences."""

from dataclasses import replace

from tests.compatibility.differential.cases.logs import produce, read
from tests.compatibility.differential.cases.produce import IDEMPOTENT
from tests.compatibility.differential.script import Ask, Batch, Case, Sum, Topic

OUT_OF_ORDER = 45


def init(**fields):
    """An InitProducerId request, by default without a transactional id."""
    return Ask(
        "InitProducerId",
        {"transactional_id": None, "transaction_timeout_ms": 60_000, **fields},
        save={"producer": "producer_id"} if not fields else {},
    )


def sent(epoch, sequence, *values, id="$producer"):
    """A batch of the producer."""
    return produce((0, Batch(*(values or ("a",)), producer=(id, epoch, sequence))))


def retried(request, error_code=OUT_OF_ORDER):
    """Repeats a batch behind a gap until it gets its final answer. The case "first attempts behind gaps" compares the first answer."""
    return replace(request, until={"responses.0.partition_responses.0.error_code": error_code})


def sequences(title, *batches):
    """Sends batches of a producer, and compares the responses and the log."""
    return Case("Produce", title, Topic(), IDEMPOTENT, *batches, read(), versions=range(7, 14, 3))


CASES = [
    Case("InitProducerId", "an id", init(), init()),
    Case("InitProducerId", "an empty transactional id", init(transactional_id="")),
    Case("InitProducerId", "an unknown id, to be renewed", init(producer_id=123_456, producer_epoch=3)),
    Case("InitProducerId", "its own id, to be renewed", init(), init(producer_id="$producer", producer_epoch=0)),
    Case("InitProducerId", "an id without an epoch", init(producer_id=5, producer_epoch=-1)),
    Case("InitProducerId", "an epoch without an id", init(producer_id=-1, producer_epoch=5)),
    Case(
        "InitProducerId",
        "invalid transaction timeouts",
        init(transaction_timeout_ms=0),
        init(transaction_timeout_ms=-1),
    ),
    sequences("sequences in order", sent(0, 0, "a", "b"), sent(0, 2), sent(0, 3)),
    sequences("the newest batch again", sent(0, 0, "a", "b"), sent(0, 2), sent(0, 2)),
    sequences("an older batch again", *(sent(0, at) for at in range(4)), sent(0, 1)),
    sequences(
        "a batch that is too old for the duplicate check", *(sent(0, at) for at in range(7)), sent(0, 0), sent(0, 1)
    ),
    Case(
        "Produce",
        "first attempts behind gaps",
        Topic(),
        IDEMPOTENT,
        sent(0, 5),
        replace(sent(0, 5), compared=False),
        sent(0, 7),
        versions=range(7, 8),
    ),
    sequences("a gap", sent(0, 0), retried(sent(0, 2))),
    sequences("a part of a batch again", sent(0, 0, "a", "b", "c"), sent(0, 1, "b", "c")),
    sequences("a batch again, but longer", sent(0, 0, "a", "b"), sent(0, 0, "a", "b", "c")),
    sequences("a first sequence that is not 0", retried(sent(0, 5), 0), sent(0, 6), retried(sent(0, 8))),
    Case(
        "Produce",
        "a gap behind a first batch that is too large",
        Topic(configs={"max.message.bytes": "200"}),
        IDEMPOTENT,
        sent(0, 0, "a" * 200),
        sent(0, 1),
        versions=range(7, 8),
    ),
    Case(
        "Produce",
        "a gap behind an invalid first batch",
        Topic(configs={"cleanup.policy": "compact"}),
        IDEMPOTENT,
        sent(0, 0),
        sent(0, 1),
        versions=range(7, 8),
    ),
    sequences("a new epoch", sent(0, 0), sent(1, 0), sent(1, 1)),
    sequences("a new epoch that does not begin at 0", sent(0, 0), retried(sent(1, 3))),
    sequences("an old epoch", sent(3, 0), sent(2, 0), sent(3, 1)),
    sequences("a negative epoch", sent(-1, 0)),
    sequences("a negative sequence", sent(0, -1)),
    sequences("a sequence below -1", sent(0, -2)),
    sequences("an epoch with a negative sequence below", sent(-2, -2)),
    sequences("an unknown id", sent(0, 0, id=987_654_321), sent(0, 1, id=987_654_321)),
    sequences("an id without epoch and sequence", sent(-1, -1)),
    sequences("sequences after the largest one", retried(sent(0, 2**31 - 1), 0), sent(0, 0), sent(0, 1)),
    sequences("a batch across the largest sequence", retried(sent(0, 2**31 - 2, "a", "b", "c"), 0), sent(0, 1)),
    sequences(
        "two producers",
        IDEMPOTENT,
        sent(0, 0),
        produce((0, Batch("b", producer=(Sum("$producer", -1), 0, 0)))),
        sent(0, 1),
    ),
]
