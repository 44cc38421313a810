"""Invalid requests: the broker must respond as Apache Kafka does, or close the connection.

After each case the broker must accept a record on another connection, and its memory must not have grown noticeably.
An outcome is `closed`, `waits` (no response, and the connection stays open), `error N` (the error code of the partition in a
produce response), or `answered`.

The area `frames` also has the tests of connections.py and outputs.py.
"""

import gzip
import random
import socket
import struct
import tempfile
from contextlib import closing

import pytest

from tests.harness.batch import batch, produce_body, record, varint
from tests.harness.broker import Broker, ask, default_kind, frame, lists_a_broker, receive
from tests.harness.checks import wait_until
from tests.harness.clusters import error_of
from tests.harness.slow_disk import slow_disk
from tests.harness.small_machines import MEMORY_MB, Small
from tests.harness.wire import Connection
from tests.stress.hostile.connections import (
    TOPIC,
    announce_large_requests,
    assert_growth_is_small,
    create_topic,
    resident,
)
from tests.stress.hostile.small import assert_peak_fits

PRODUCE, FETCH, LIST_OFFSETS, METADATA, API_VERSIONS = 0, 1, 2, 3, 18
WAIT_SECONDS = 1.0
ANSWER_SECONDS = 20
MARKERS = 5_000
PROMISES = 200
PROMISED_BYTES = 90_000_000
BOMB_BYTES = 200_000_000
BATCHES = 300


def noise(count):
    """Returns random bytes, the same in each run."""
    return random.Random(3).randbytes(count)


def produce(data, acks=-1, records_length=None):
    """Returns a complete produce request."""
    return frame(PRODUCE, 7, produce_body(TOPIC, data, acks, records_length))


def flexible(api_key, version, body):
    """Returns a request with header version 2, without tagged fields in the header."""
    content = struct.pack(">hhih", api_key, version, 1, -1) + b"\0" + body
    return struct.pack(">i", len(content)) + content


def bomb():
    """Returns a batch with one record of zeros, compressed to about a thousandth of its size."""
    inner = record(bytes(BOMB_BYTES))
    return batch(gzip.compress(inner, 6), attributes=1)


GOOD = record(b"hello")
TWO = GOOD + record(b"hello", 1)

# Apache Kafka does not respond in these cases.
FLAWS_OF_KAFKA = ["records of negative length"]

# (title, bytes to send, what Apache Kafka does)
CASES = [
    ("half a frame", struct.pack(">i", 100) + b"half", "waits"),
    ("a frame of 2 GB", struct.pack(">i", 0x7FFFFFFF), "closed"),
    ("a frame of negative size", struct.pack(">i", -5), "closed"),
    ("an empty frame", struct.pack(">i", 0), "closed"),
    ("garbage", noise(65536), "closed"),
    ("random bytes in a frame", struct.pack(">i", 4096) + noise(4096), "closed"),
    ("text", b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n", "closed"),
    ("an unknown API key", frame(9999, 0, b""), "closed"),
    ("a negative API key", frame(-3, 0, b""), "closed"),
    ("a produce request of version 99", frame(PRODUCE, 99, b""), "closed"),
    ("a produce request of version 0", frame(PRODUCE, 0, b""), "closed"),
    ("an ApiVersions request of version 99", flexible(API_VERSIONS, 99, b""), "answered"),
    ("an empty body", frame(PRODUCE, 7, b""), "closed"),
    ("an array of two billion topics", frame(METADATA, 1, struct.pack(">i", 0x7FFFFFFF)), "closed"),
    ("an array of -5 topics", frame(LIST_OFFSETS, 1, struct.pack(">ii", -1, -5)), "closed"),
    ("a string longer than its frame", frame(METADATA, 1, struct.pack(">ih", 1, 30000) + b"short"), "closed"),
    ("a compact array of two billion topics", flexible(METADATA, 9, b"\xff\xff\xff\xff\x07"), "closed"),
    ("a varint without an end", flexible(METADATA, 9, b"\xff" * 20), "closed"),
    ("two billion tagged fields", flexible(METADATA, 9, b"\0\1\0\0" + b"\xff\xff\xff\xff\x07"), "closed"),
    ("records longer than their frame", produce(batch(GOOD), records_length=1_000_000_000), "closed"),
    ("records of negative length", produce(batch(GOOD), records_length=-7), "closed"),
    ("a valid batch", produce(batch(GOOD)), "error 0"),
    ("a wrong checksum", produce(batch(GOOD, crc_error=1)), "error 2"),
    ("a record count above the number of records", produce(batch(GOOD, count=5)), "error 87"),
    ("a record count below the number of records", produce(batch(TWO, count=1)), "error 87"),
    ("a last offset that differs from the record count", produce(batch(GOOD, count=1, last_delta=9)), "error 87"),
    ("a record count of two billion", produce(batch(GOOD, count=0x7FFFFFFF)), "error 87"),
    ("a negative record count", produce(batch(GOOD, count=-2, last_delta=0)), "error 87"),
    ("a record longer than its batch", produce(batch(record(b"hello", length_error=1000))), "error 87"),
    ("a key longer than its record", produce(batch(record(b"hello", key_length=500))), "error 87"),
    ("a record of two billion bytes", produce(batch(varint(0x7FFFFFFF) + GOOD)), "error 87"),
    ("a batch longer than the records", produce(batch(GOOD, length_error=50)), "error 87"),
    ("a batch shorter than its header", produce(batch(GOOD, length_error=-60)), "error 2"),
    ("half a batch", produce(batch(GOOD)[:30]), "error 87"),
    ("no batch", produce(b""), "error 87"),
    ("two batches for one partition", produce(batch(GOOD) + batch(GOOD)), "error 87"),
    ("a batch of magic 9", produce(batch(GOOD, magic=9)), "error 2"),
    ("a batch of magic 1", produce(batch(GOOD, magic=1)), "error 87"),
    ("an unknown compression codec", produce(batch(GOOD, attributes=7)), "error -1"),
    ("invalid gzip data", produce(batch(noise(500), attributes=1)), "error -1"),
    ("invalid snappy data", produce(batch(noise(500), attributes=2)), "error -1"),
    ("invalid lz4 data", produce(batch(noise(500), attributes=3)), "error -1"),
    ("invalid zstd data", produce(batch(noise(500), attributes=4)), "error -1"),
    ("a control batch from a client", produce(batch(GOOD, attributes=0x20)), "error 87"),
    (
        "an out-of-order sequence number",
        produce(batch(GOOD, producer=(77, 0, 50))),
        "error 6" if default_kind() == "yeoul" else "error 0",
    ),
    ("acks of 7", produce(batch(GOOD), acks=7), "error 21"),
]


def outcome(port, data):
    """Sends the data on a new connection, and returns the outcome."""
    with socket.create_connection(("127.0.0.1", port), timeout=ANSWER_SECONDS) as connection:
        try:
            connection.sendall(data)
            connection.settimeout(WAIT_SECONDS if incomplete(data) else ANSWER_SECONDS)
            (size,) = struct.unpack(">i", receive(connection, 4))
            return named(data, receive(connection, size))
        except TimeoutError:
            return "waits"
        except OSError:
            return "closed"


def incomplete(data):
    """Returns whether the frame announces more bytes than the data has. The broker then waits for the rest."""
    (size,) = struct.unpack_from(">i", data)
    return 0 < size <= 100_000_000 and len(data) < 4 + size


def named(data, answer):
    """Returns the outcome for a response."""
    (api_key,) = struct.unpack_from(">h", data, 4)
    if api_key != PRODUCE:
        return "answered"
    at = 4 + 4 + 2 + len(TOPIC) + 4 + 4
    return f"error {struct.unpack_from('>h', answer, at)[0]}"


def check_alive(broker):
    """Checks that the broker runs and accepts a record on another connection."""
    assert broker.process.poll() is None, f"the broker exited with {broker.process.poll()}"
    found = outcome(broker.port, produce(batch(GOOD)))
    assert found == "error 0", f"afterwards the outcome of a valid batch is `{found}`"


def assert_outcome(broker, data, expected):
    """Where Apache Kafka returns an error, the broker may also close the connection."""
    acceptable = {expected} if expected in ("error 0", "waits", "answered") else {expected, "closed"}
    before = resident(broker.pid())

    found = outcome(broker.port, data)

    print(f"the outcome is `{found}`")
    assert found in acceptable
    check_alive(broker)
    assert_growth_is_small(broker, before)


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    """A broker with the topic. After all tests, it must stop cleanly."""
    with Broker(tmp_path_factory.mktemp("frames")) as broker:
        create_topic(broker)
        wait_until(
            lambda: outcome(broker.port, produce(batch(GOOD))) == "error 0", ANSWER_SECONDS, "the topic has a leader"
        )
        yield broker
        broker.stop()


@pytest.fixture(scope="module")
def small():
    """A broker with the topic, on a machine with 256 MB of memory."""
    with tempfile.TemporaryDirectory(prefix="yeoul-hostile-") as home, Small(home) as broker:
        create_topic(broker)
        yield broker


@pytest.mark.parametrize(
    ("data", "expected"),
    [
        pytest.param(data, expected, id=title, marks=[pytest.mark.yeoul_only] if title in FLAWS_OF_KAFKA else [])
        for title, data, expected in CASES
    ],
)
def test_the_broker_responds_like_kafka_or_closes(broker, data, expected):
    assert_outcome(broker, data, expected)


def test_a_record_of_200_mb_compressed_to_200_kb(broker):
    assert_outcome(broker, produce(bomb()), "error 0")


def test_half_a_frame_does_not_block_other_clients(broker):
    """The broker serves other clients while a connection has sent half a frame."""
    with socket.create_connection(("127.0.0.1", broker.port)) as connection:
        connection.sendall(produce(batch(GOOD))[:40])
        assert lists_a_broker(broker.port), "the broker does not respond to another client"

        connection.sendall(produce(batch(GOOD))[40:])
        connection.settimeout(ANSWER_SECONDS)
        (size,) = struct.unpack(">i", receive(connection, 4))
        receive(connection, size)


def test_responses_keep_the_order_of_the_requests(broker):
    """Responses arrive in the order of their requests, also when the broker rejects one of them."""
    requests = [
        produce(batch(GOOD)),
        produce(batch(GOOD, crc_error=1)),
        frame(METADATA, 1, struct.pack(">i", 0)),
        produce(batch(GOOD)),
    ]
    numbered = [data[:8] + struct.pack(">i", number) + data[12:] for number, data in enumerate(requests)]

    with socket.create_connection(("127.0.0.1", broker.port), timeout=ANSWER_SECONDS) as connection:
        connection.sendall(b"".join(numbered))
        found = []
        for _ in requests:
            (size,) = struct.unpack(">i", receive(connection, 4))
            found.append(struct.unpack_from(">i", receive(connection, size))[0])

    assert found == [0, 1, 2, 3], f"the responses arrived in the order {found}"


def test_5000_transaction_markers_in_a_request(broker):
    """A request contains more markers than the broker keeps in flight."""
    marker = {"producer_id": 7, "topics": [{"name": TOPIC, "partition_indexes": [0] * MARKERS}]}
    with closing(Connection(broker.port)) as connection:
        [result] = connection.ask("WriteTxnMarkers", 1, {"markers": [marker]})["markers"]

    assert {partition["error_code"] for partition in result["topics"][0]["partitions"]} == {0}, (
        "the broker rejected a marker"
    )
    check_alive(broker)


@pytest.mark.yeoul_only
def test_200_connections_that_announce_90_mb_each(broker):
    """Many connections announce a large frame each and send little of it. The heap of Apache Kafka would be full."""
    before = resident(broker.pid())
    connections = []

    try:
        for _ in range(PROMISES):
            connection = socket.create_connection(("127.0.0.1", broker.port), timeout=ANSWER_SECONDS)
            connection.sendall(struct.pack(">i", PROMISED_BYTES) + struct.pack(">hhih", PRODUCE, 7, 1, -1))
            connections.append(connection)

        check_alive(broker)
        assert_growth_is_small(broker, before)
    finally:
        for connection in connections:
            connection.close()


@pytest.mark.yeoul_only
def test_the_log_names_a_client_with_a_too_old_version_and_the_remedy(tmp_path):
    """It has its own broker, because the other cases reach the rate limit of the log."""
    # A line break, a terminal's escape sequence, and almost the maximum length.
    client_id = b"meter\nforged\x1b[2J" + b"x" * 30_000
    content = struct.pack(">hhih", FETCH, 3, 1, len(client_id)) + client_id

    with Broker(tmp_path) as broker:
        assert outcome(broker.port, struct.pack(">i", len(content)) + content) == "closed"
        (line,) = wait_until(
            lambda: [line for line in broker.log.read_text().splitlines() if "forged" in line],
            30,
            "the log names the client",
        )

    assert "'meter" in line
    assert "kafka_version" in line
    assert line.isprintable()
    assert len(line) < 1_000


@pytest.mark.yeoul_only
def test_256_mb_write_and_read_records(small):
    """Writes and reads more data than the machine has memory."""
    records = produce(batch(record(bytes(900_000))))
    fetch = struct.pack(">iiiibi", -1, 0, 1, 1_000_000, 0, 1) + struct.pack(">h7sii", 7, TOPIC.encode(), 1, 0)

    for number in range(BATCHES):
        ask(small.port, records, ANSWER_SECONDS)
        ask(small.port, frame(FETCH, 4, fetch + struct.pack(">qi", number // 2, 1_000_000)), ANSWER_SECONDS)

    assert_peak_fits(small)


@pytest.mark.yeoul_only
def test_256_mb_4100_connections_that_announce_30_mb_each(small):
    announce_large_requests(small, 30_000_000)

    assert_peak_fits(small)


@pytest.mark.yeoul_only
def test_256_mb_12_regular_expressions_of_32_kb(small):
    """The parser would need 100 MB for each of these patterns."""
    connections = [Connection(small.port) for _ in range(12)]
    for connection in connections:
        connection.send("ListTransactions", 2, {"transactional_id_pattern": r"\w" * 16_000})
    for connection in connections:
        with closing(connection):
            connection.receive_frame()

    check_alive(small)
    assert_peak_fits(small)


@pytest.mark.nightly
@pytest.mark.yeoul_only
def test_256_mb_a_small_request_that_the_topic_stores_uncompressed():
    """Each batch has 1 KB, and needs 900 KB in the log. The broker decompresses faster than the disk writes."""
    partitions = 500
    configs = [{"name": "compression.type", "value": "uncompressed"}]
    new = {"name": TOPIC, "num_partitions": partitions, "replication_factor": 1, "configs": configs}
    records = batch(gzip.compress(record(bytes(900_000))), attributes=1)
    topic = {"name": TOPIC, "partition_data": [{"index": it, "records": records} for it in range(partitions)]}

    with slow_disk("100MB") as home, Small(home) as broker, closing(Connection(broker.port, seconds=120)) as connection:
        connection.send("CreateTopics", 7, {"topics": [new], "timeout_ms": 60_000})
        assert error_of(connection.receive()["topics"][0]) == "NONE"
        connection.send("Produce", 9, {"acks": -1, "timeout_ms": 120_000, "topic_data": [topic]})
        (answer,) = connection.receive()["responses"]

        assert {error_of(partition) for partition in answer["partition_responses"]} == {"NONE"}
        assert_peak_fits(broker)


@pytest.mark.nightly
@pytest.mark.yeoul_only
def test_256_mb_40_connections_that_send_wide_zstd_windows(small):
    """Each batch has 600 bytes, and fills a zstd window until it exceeds the limit of 16 MiB."""
    value_bytes = 1 << 29
    head = varint(2 * value_bytes) + bytes(3) + varint(-1) + varint(value_bytes)
    window_of_128_mib, run_of_128_kib = bytes.fromhex("28b52ffd0088"), bytes.fromhex("02001000")
    records = batch(
        window_of_128_mib + (len(head) << 3).to_bytes(3, "little") + head + run_of_128_kib * 130, attributes=4
    )
    topic = {"name": TOPIC, "partition_data": [{"index": 0, "records": records}] * 10}
    connections = [Connection(small.port, seconds=60) for _ in range(40)]
    for connection in connections:
        connection.send("Produce", 9, {"acks": -1, "timeout_ms": 60_000, "topic_data": [topic]})

    for connection in connections:
        with closing(connection):
            (answer,) = connection.receive()["responses"]
            assert [error_of(partition) for partition in answer["partition_responses"]] == ["MESSAGE_TOO_LARGE"] * 10

    assert_peak_fits(small)


@pytest.mark.nightly
@pytest.mark.yeoul_only
def test_256_mb_a_search_meets_a_batch_that_a_larger_broker_has_accepted(tmp_path):
    """The broker accepts a batch, and then has too little memory to decompress it."""
    with Small(tmp_path, 8192) as broker:
        create_topic(broker)
        ask(broker.port, produce(bomb()), 120)
        broker.stop()
        broker.memory_mb = MEMORY_MB
        broker.start()

        with closing(Connection(broker.port, seconds=60)) as connection:
            found = connection.ask(
                "ListOffsets", 7, {"replica_id": -1, "topics": [{"name": TOPIC, "partitions": [{"timestamp": 0}]}]}
            )

        assert_peak_fits(broker)
        assert error_of(found["topics"][0]["partitions"][0]) == "KAFKA_STORAGE_ERROR"

        wait_until(lambda: "1/8 of its memory" in broker.log.read_text(), 30, "the log names the cause")
        check_alive(broker)
