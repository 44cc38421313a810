"""Invalid requests: the broker must respond as Apache Kafka does, or close the connection.

After each case the broker must accept a record on another connection, and its memory must not have grown noticeably.
An outcome is `closed`, `waits` (no response, and the connection stays open), `error N` (the error code of the partition in a
produce response), or `answered`.
"""

import gzip
import os
import random
import socket
import struct
import tempfile
from contextlib import closing
from pathlib import Path

from tests.harness.batch import batch, produce_body, record, varint
from tests.harness.broker import Broker, ask, default_kind, frame, lists_a_broker, receive
from tests.harness.checks import check, same, wait_until
from tests.harness.clusters import error_of
from tests.harness.wire import Connection
from tests.stress.hostile.connections import (
    Bounded,
    Crowded,
    OfAddresses,
    deaf,
    for_brokers,
    half_open,
    new_topic,
    of_addresses,
    of_requests,
    unfinished,
)
from tests.stress.hostile.outputs import CASES as OUTPUTS
from tests.stress.hostile.small import MEMORY_MB, Small, load, within

TOPIC = "hostile"
PRODUCE, FETCH, LIST_OFFSETS, METADATA, API_VERSIONS, CREATE_TOPICS, JOIN_GROUP = 0, 1, 2, 3, 18, 19, 11
WAIT_SECONDS = 1.0
ANSWER_SECONDS = 20
GROWTH_BYTES_MAX = 200_000_000
MARKERS = 5_000
PROMISES = 200
PROMISED_BYTES = 90_000_000
BOMB_BYTES = 200_000_000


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

# Apache Kafka fails these cases: it does not respond, or its heap is full.
FLAWS_OF_KAFKA = [
    "records of negative length",
    "200 connections that announce 90 MB each",
    "4100 connections that announce 50 MB each",
    "50 connections that read no responses",
]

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


def resident(pid):
    """Returns the resident memory of the process in bytes."""
    return int(Path(f"/proc/{pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE")


def check_alive(broker):
    """Checks that the broker runs and accepts a record on another connection."""
    check(broker.process.poll() is None, f"the broker exited with {broker.process.poll()}")
    found = outcome(broker.port, produce(batch(GOOD)))
    check(found == "error 0", f"afterwards the outcome of a valid batch is `{found}`")


def run_case(broker, data, expected):
    """Checks the outcome. Where Apache Kafka returns an error, the broker may also close the connection."""
    before = resident(broker.pid())
    found = outcome(broker.port, data)
    acceptable = {expected} if expected in ("error 0", "waits", "answered") else {expected, "closed"}
    check(found in acceptable, f"the outcome is `{found}`, expected: `{expected}`")
    check_alive(broker)
    grown = resident(broker.pid()) - before
    check(grown < GROWTH_BYTES_MAX, f"the broker's memory grew by {grown / 1e6:.0f} MB")
    return found


def promises(broker):
    """Many connections announce a large frame each and send little of it."""
    before = resident(broker.pid())
    connections = []
    try:
        for _ in range(PROMISES):
            connection = socket.create_connection(("127.0.0.1", broker.port), timeout=ANSWER_SECONDS)
            connection.sendall(struct.pack(">i", PROMISED_BYTES) + struct.pack(">hhih", PRODUCE, 7, 1, -1))
            connections.append(connection)
        check_alive(broker)
        grown = resident(broker.pid()) - before
        check(grown < GROWTH_BYTES_MAX, f"the broker's memory grew by {grown / 1e6:.0f} MB")
        return f"{grown / 1e6:.0f} MB more"
    finally:
        for connection in connections:
            connection.close()


def slow_neighbour(broker):
    """The broker serves other clients while a connection has sent half a frame."""
    with socket.create_connection(("127.0.0.1", broker.port)) as connection:
        connection.sendall(produce(batch(GOOD))[:40])
        check(lists_a_broker(broker.port), "the broker does not respond to another client")
        connection.sendall(produce(batch(GOOD))[40:])
        connection.settimeout(ANSWER_SECONDS)
        (size,) = struct.unpack(">i", receive(connection, 4))
        receive(connection, size)


def pipelined(broker):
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
    check(found == [0, 1, 2, 3], f"the responses arrived in the order {found}")


def many_markers(broker):
    """A request contains more markers than the broker keeps in flight."""
    marker = {"producer_id": 7, "topics": [{"name": TOPIC, "partition_indexes": [0] * MARKERS}]}
    with closing(Connection(broker.port)) as connection:
        [result] = connection.ask("WriteTxnMarkers", 1, {"markers": [marker]})["markers"]
    check(
        {partition["error_code"] for partition in result["topics"][0]["partitions"]} == {0},
        "the broker rejected a marker",
    )
    check_alive(broker)


def long_patterns(broker):
    """The parser would need 100 MB for each of these patterns."""
    connections = [Connection(broker.port) for _ in range(12)]
    for connection in connections:
        connection.send("ListTransactions", 2, {"transactional_id_pattern": r"\w" * 16_000})
    for connection in connections:
        with closing(connection):
            connection.receive_frame()
    check_alive(broker)


def wide_windows(broker):
    """Each batch has 600 bytes, and fills a zstd window until it exceeds the limit of 16 MiB."""
    value_bytes = 1 << 29
    head = varint(2 * value_bytes) + bytes(3) + varint(-1) + varint(value_bytes)
    window_of_128_mib, run_of_128_kib = bytes.fromhex("28b52ffd0088"), bytes.fromhex("02001000")
    records = batch(
        window_of_128_mib + (len(head) << 3).to_bytes(3, "little") + head + run_of_128_kib * 130, attributes=4
    )
    topic = {"name": TOPIC, "partition_data": [{"index": 0, "records": records}] * 10}
    connections = [Connection(broker.port, seconds=60) for _ in range(40)]
    for connection in connections:
        connection.send("Produce", 9, {"acks": -1, "timeout_ms": 60_000, "topic_data": [topic]})
    for connection in connections:
        with closing(connection):
            (answer,) = connection.receive()["responses"]
            same([error_of(partition) for partition in answer["partition_responses"]], ["MESSAGE_TOO_LARGE"] * 10)
    return within(broker)


def old_client(broker):
    """The client id has a line break, a terminal's escape sequence, and almost the maximum length."""
    client_id = b"meter\nforged\x1b[2J" + b"x" * 30_000
    content = struct.pack(">hhih", FETCH, 3, 1, len(client_id)) + client_id
    same(outcome(broker.port, struct.pack(">i", len(content)) + content), "closed")
    (line,) = wait_until(
        lambda: [line for line in broker.log.read_text().splitlines() if "forged" in line],
        30,
        "the log names the client",
    )
    check(
        "'meter" in line and "kafka_version" in line and line.isprintable() and len(line) < 1_000,
        f"the log has {line!r}",
    )


def create_topic(broker):
    """Creates the topic with one partition."""
    with socket.create_connection(("127.0.0.1", broker.port), timeout=ANSWER_SECONDS) as connection:
        connection.sendall(frame(CREATE_TOPICS, 2, new_topic(TOPIC)))
        (size,) = struct.unpack(">i", receive(connection, 4))
        answer = receive(connection, size)
    (error,) = struct.unpack_from(">h", answer, 4 + 4 + 4 + 2 + len(TOPIC))
    check(error == 0, f"CreateTopics returned error {error}")


def checks():
    """Yields (title, action, further arguments of the action)."""
    yield from ((title, run_case, data, expected) for title, data, expected in CASES)
    yield "a record of 200 MB, compressed to 200 kB", run_case, produce(bomb()), "error 0"
    yield "half a frame does not block other clients", slow_neighbour
    yield "responses keep the order of the requests", pipelined
    yield "5,000 transaction markers in a request", many_markers
    yield "200 connections that announce 90 MB each", promises


def crowds(suite, home):
    """Many connections at once. Each group of cases has its own broker."""
    for kind, steps in [
        (
            Crowded,
            [
                ("create the topic for many connections", create_topic),
                ("4100 connections that announce 50 MB each", unfinished, resident, GROWTH_BYTES_MAX),
                ("50 connections that read no responses", deaf, resident, GROWTH_BYTES_MAX),
                ("4000 connections that send incomplete requests", half_open, resident, GROWTH_BYTES_MAX),
            ],
        ),
        (Bounded, [("the limit of all connections", for_brokers)]),
        (
            OfAddresses,
            [
                ("create the topic for the limits", create_topic),
                ("the limit of connections per address", of_addresses),
                ("a queue of one request", of_requests),
            ],
        ),
    ]:
        with kind(home / kind.__name__) as broker:
            for title, action, *arguments in steps:
                if broker.kind == "yeoul" or title not in FLAWS_OF_KAFKA:
                    suite.step(title, action, broker, *arguments)
            suite.last_words_of(broker)


def inherited_bomb(home):
    """The broker accepts a batch, and then has too little memory to decompress it."""
    with Small(home, 8192) as broker:
        create_topic(broker)
        ask(broker.port, produce(bomb()), 120)
        broker.stop()
        broker.memory_mb = MEMORY_MB
        broker.start()
        with closing(Connection(broker.port, seconds=60)) as connection:
            found = connection.ask(
                "ListOffsets", 7, {"replica_id": -1, "topics": [{"name": TOPIC, "partitions": [{"timestamp": 0}]}]}
            )
        within(broker)
        same(error_of(found["topics"][0]["partitions"][0]), "KAFKA_STORAGE_ERROR")
        wait_until(lambda: "1/8 of its memory" in broker.log.read_text(), 30, "the log names the cause")
        check_alive(broker)


def small(suite, home):
    """A machine with 256 MB of memory, under normal load and under attack."""
    with Small(home) as broker:
        suite.step("256 MB: create the topic", create_topic, broker)
        suite.step("256 MB: write and read records", load, broker)
        suite.step(
            "256 MB: 4100 connections that announce 30 MB each",
            unfinished,
            broker,
            resident,
            GROWTH_BYTES_MAX,
            30_000_000,
        )
        suite.step("256 MB: 12 regular expressions of 32 kB", long_patterns, broker)
        suite.nightly_step("256 MB: 40 connections that send wide zstd windows", wide_windows, broker)
        suite.step("256 MB: the broker's peak memory", within, broker)
        suite.last_words_of(broker)


def run(suite):
    with tempfile.TemporaryDirectory(prefix="yeoul-hostile-") as home:
        with Broker(Path(home) / "one") as broker:
            if suite.step("create the topic", create_topic, broker):
                if broker.kind == "yeoul":  # before the other cases reach the rate limit of the log
                    suite.step("the log names a client with a too old version, and the remedy", old_client, broker)
                for title, action, *arguments in checks():
                    if broker.kind == "yeoul" or title not in FLAWS_OF_KAFKA:
                        suite.step(title, action, broker, *arguments)
            suite.step("the broker stops cleanly", broker.stop)
            suite.last_words_of(broker)
        crowds(suite, Path(home))
        # These cases depend on Yeoul's signals and log. A JVM handles signals differently.
        for title, action in OUTPUTS if default_kind() == "yeoul" else []:
            suite.step(title, action, Path(home) / title.replace(" ", "-"))
        if default_kind() == "yeoul":
            small(suite, Path(home) / "small")
            suite.nightly_step(
                "256 MB: a search meets a batch that a larger broker has accepted",
                inherited_bomb,
                Path(home) / "shrunk",
            )
