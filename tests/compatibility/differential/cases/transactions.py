"""Transactions: the coordinator's APIs, the verification of partitions, markers, and `read_committed`."""

from dataclasses import replace

from tests.compatibility.differential.cases.coordinators import find
from tests.compatibility.differential.cases.logs import fetch, list_offsets, produce, wanted
from tests.compatibility.differential.cases.members import offsets, stable
from tests.compatibility.differential.cases.producers import retried
from tests.compatibility.differential.script import ONCE, Answer, Ask, Batch, Case, Sum, Topic, on_topic
from tests.harness.batch import TRANSACTIONAL

# The old timestamps of the records would otherwise start a segment at each marker.
TOPIC = Topic(partitions=2, configs={"segment.ms": str(2**62)})
OWNER = {"transactional_id": "x@", "producer_id": "$producer", "producer_epoch": 0}
# Version 11 introduces TRANSACTION_ABORTABLE. From version 12 on, the leader adds the partition.
PRODUCE_VERSIONS = range(10, 99)


def init(**fields):
    return Ask(
        "InitProducerId",
        {"transactional_id": "x@", "transaction_timeout_ms": 600_000, **fields},
        save={} if fields else {"producer": "producer_id"},
    )


def add(*partitions, topic="t@", verify_only=False, version=None, **other):
    """An AddPartitionsToTxn request, in the forms of clients and of brokers."""
    fields = {**OWNER, **other, "topics": [{"name": topic, "partitions": list(partitions)}]}
    of_clients = {f"v3_and_below_{name}": value for name, value in fields.items()}
    return Ask(
        "AddPartitionsToTxn", {**of_clients, "transactions": [{**fields, "verify_only": verify_only}]}, version=version
    )


def batch(sequence=0, epoch=0, producer="$producer"):
    return Batch("a", attributes=TRANSACTIONAL, producer=(producer, epoch, sequence))


def write(*fields, transactional_id="x@", **named):
    return produce((0, batch(*fields, **named)), transactional_id=transactional_id)


def end(committed, version=None, **other):
    return Ask("EndTxn", {**OWNER, **other, "committed": committed}, version=version)


def describe(*ids, until=None):
    return Ask("DescribeTransactions", {"transactional_ids": list(ids or ["x@"])}, until=until)


def ended(committed, **more):
    """Ends the transaction, and waits for its markers."""
    state = "CompleteCommit" if committed else "CompleteAbort"
    return end(committed, **more), describe(until={"transaction_states.0.transaction_state": state})


def marker(*partitions, topic="t@", **other):
    fields = {
        "producer_id": "$producer",
        "producer_epoch": 0,
        "transaction_result": False,
        "coordinator_epoch": 0,
        **other,
    }
    return Ask(
        "WriteTxnMarkers",
        {"markers": [{**fields, "topics": [{"name": topic, "partition_indexes": list(partitions or [0])}]}]},
    )


def add_group(**other):
    return Ask("AddOffsetsToTxn", {**OWNER, "group_id": "g@", **other})


def commit(partition=0, topic="t@", metadata="", **other):
    partitions = [{"partition_index": partition, "committed_offset": 5, "committed_metadata": metadata}]
    return Ask(
        "TxnOffsetCommit", {**OWNER, "group_id": "g@", "topics": [on_topic(topic, partitions=partitions)], **other}
    )


def listed(**filters):
    return Ask("ListTransactions", {"producer_id_filters": ["$producer"], **filters})


def committed(offset=0, **more):
    return fetch(wanted(offset=offset), isolation_level=1, **more)


def wrong_owners(request):
    """A request with an unknown id, an empty id, another producer, and another epoch."""
    return [
        request(transactional_id="unknown"),
        request(transactional_id=""),
        request(producer_id=Sum("$producer", 1)),
        request(producer_epoch=7),
    ]


def case(apis, title, *steps, versions=None):
    """A case with a topic and an initialized producer."""
    return Case(apis, title, TOPIC, init(), *steps, versions=versions)


PLAIN = produce((0, Batch("plain")))
STABLE_OFFSETS = offsets(0, require_stable=True)
ENDS = [list_offsets((0, timestamp), isolation=isolation) for timestamp in (-1, 0) for isolation in (0, 1)]
# The session parks a partition after 16 responses without a change.
IDLE_FETCHES = 20

CASES = [
    Case("FindCoordinator", "a transactional id", find("x", kind=1), find("", kind=1), versions=range(1, 99)),
    Case(
        "InitProducerId",
        "a transactional id",
        init(),
        init(),
        describe(),
        init(producer_id="$producer", producer_epoch=0),
    ),
    Case(
        "InitProducerId",
        "timeouts of a transactional id",
        *(init(transaction_timeout_ms=ms) for ms in (-1, 0, 900_000, 900_001)),
    ),
    case("AddPartitionsToTxn", "partitions", add(0), add(0, 1), add(1, 1), describe()),
    case("AddPartitionsToTxn", "unknown partitions", add(0, 2), add(-1), add(0, topic="nobody"), describe()),
    case("AddPartitionsToTxn", "wrong producers", *wrong_owners(lambda **other: add(0, **other))),
    case(
        "AddPartitionsToTxn",
        "a verification",
        add(0, verify_only=True),
        add(0),
        add(0, 1, verify_only=True),
        versions=range(4, 99),
    ),
    case("AddOffsetsToTxn", "a group", *wrong_owners(add_group), add_group(), add_group(group_id=""), describe()),
    case(
        "EndTxn",
        "a commit",
        write(),
        *wrong_owners(lambda **other: end(True, **other)),
        *ended(True),
        end(True),
        end(False),
        committed(),
    ),
    case("EndTxn", "an abort", write(), *ended(False), end(False), end(True), committed()),
    case("EndTxn", "no transaction", end(True), end(False)),
    case(
        "Produce",
        "a transaction",
        add(0, version=3),
        write(),
        write(),
        write(1),
        retried(write(5)),
        *ended(True),
        write(2),
        committed(),
        versions=PRODUCE_VERSIONS,
    ),
    case("Produce", "a partition that the producer has not added", write(), describe(), versions=PRODUCE_VERSIONS),
    case(
        "Produce",
        "a batch after the end of its transaction",
        add(0, version=3),
        write(),
        *ended(True, version=4),
        write(1),
        committed(),
        versions=PRODUCE_VERSIONS,
    ),
    case(
        "Produce",
        "wrong transactional producers",
        write(transactional_id="unknown"),
        write(transactional_id=""),
        write(epoch=7),
        write(producer=Sum("$producer", 1)),
        versions=PRODUCE_VERSIONS,
    ),
    case(
        "Produce",
        "a transaction that does not begin at sequence 0",
        add(0, version=3),
        *[replace(write(3), compared=False)] * 2,
        write(3),
        versions=PRODUCE_VERSIONS,
    ),
    case(
        "Produce",
        "a batch behind a failed verification",
        write(),
        add(0, version=3),
        write(1),
        write(),
        versions=PRODUCE_VERSIONS,
    ),
    case(
        "Produce",
        "two transactional producers",
        produce((0, batch()), (1, batch(epoch=1)), transactional_id="x@"),
        versions=ONCE,
    ),
    case(
        "Produce",
        "a transaction beside other batches",
        produce((0, batch()), (1, Batch("b")), (2, batch()), transactional_id="x@"),
        produce((0, Batch("c", producer=("$producer", 0, 1)))),
        describe(),
        versions=ONCE,
    ),
    case(
        "Produce",
        "batches that wait behind a verification",
        *(replace(step, later=True) for step in (write(), PLAIN, write(1))),
        *[Answer("a")] * 3,
        versions=ONCE,
    ),
    case("WriteTxnMarkers", "an abort", write(), marker(), marker(0, 1), committed()),
    case(
        "WriteTxnMarkers",
        "epochs",
        write(),
        marker(transaction_version=2),
        marker(producer_epoch=1, coordinator_epoch=5, transaction_version=2),
        marker(coordinator_epoch=5),
        marker(producer_epoch=1),
        committed(),
    ),
    case(
        "WriteTxnMarkers",
        "unknown partitions",
        marker(0, 2, -1),
        marker(topic="nobody"),
        marker(9, topic="__consumer_offsets"),
        Ask("WriteTxnMarkers", {"markers": []}),
    ),
    case("WriteTxnMarkers", "no producer", marker(producer_id=-1), marker(producer_epoch=-1), committed()),
    case(
        "WriteTxnMarkers",
        "pending offsets",
        commit(),
        marker(topic="__consumer_offsets", transaction_result=True),
        STABLE_OFFSETS,
    ),
    case(
        "TxnOffsetCommit",
        "a commit",
        add_group(),
        commit(),
        offsets(0),
        STABLE_OFFSETS,
        *ended(True),
        STABLE_OFFSETS,
        commit(),
    ),
    case("TxnOffsetCommit", "an abort", add_group(), commit(), *ended(False), STABLE_OFFSETS),
    case("TxnOffsetCommit", "a group that the producer has not added", *wrong_owners(commit), commit(), describe()),
    case(
        "TxnOffsetCommit",
        "invalid partitions",
        add_group(),
        commit(),
        commit(2),
        commit(topic="nobody"),
        commit(metadata="x" * 4097),
        commit(group_id=""),
    ),
    case(
        "TxnOffsetCommit",
        "members",
        add_group(),
        commit(generation_id_or_member_epoch=1),
        *stable(),
        commit(),
        *(
            commit(member_id=member, generation_id_or_member_epoch=generation)
            for member in ("$member", "nobody")
            for generation in ("$generation", 9)
        ),
        versions=range(3, 99),
    ),
    case("DescribeTransactions", "known and unknown ids", write(), describe("x@", "unknown", "")),
    case(
        "ListTransactions",
        "filters",
        listed(),
        write(),
        listed(state_filters=["Ongoing", "Nonsense"]),
        listed(state_filters=["Empty"]),
        listed(duration_filter=10**9),
        listed(transactional_id_pattern="x.*"),
        listed(transactional_id_pattern="("),
    ),
    case("ListOffsets", "an open transaction", write(), PLAIN, *ENDS, *ended(False), *ENDS, versions=ONCE),
    case(
        "Fetch",
        "aborted and open transactions",
        PLAIN,
        write(),
        committed(),
        *ended(False),
        write(epoch=1),
        *ended(True, producer_epoch=1),
        write(epoch=2),
        PLAIN,
        *map(committed, range(8)),
        versions=range(4, 99, 7),
    ),
    case(
        "Fetch",
        "a marker ends the wait",
        write(),
        replace(committed(wait_ms=600_000), on="b", later=True),
        *ended(False),
        Answer("b"),
        versions=ONCE,
    ),
    case(
        "Fetch",
        "a marker ends the wait of an idle session",
        committed(session=(0, 0), save={"session": "session_id"}),
        *(fetch(session=("$session", epoch), isolation_level=1) for epoch in range(1, IDLE_FETCHES)),
        replace(fetch(session=("$session", IDLE_FETCHES), isolation_level=1, wait_ms=600_000), on="b", later=True),
        write(),
        *ended(True),
        Answer("b"),
        versions=ONCE,
    ),
    case(
        "DeleteRecords",
        "a part of an open transaction",
        write(),
        write(1),
        Ask(
            "DeleteRecords",
            {"topics": [on_topic("t@", partitions=[{"partition_index": 0, "offset": 1}])], "timeout_ms": 10_000},
        ),
        committed(1),
        ENDS[1],
        *ended(False),
        committed(1),
        versions=ONCE,
    ),
]
