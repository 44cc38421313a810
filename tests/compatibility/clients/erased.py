"""All clients read past erased records. Only Yeoul can erase, so these checks are not in the table of the report."""

import copy
import functools
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
import snappy

from tests.compatibility.clients.client_topics import codecs_of
from tests.compatibility.clients.lab import CLIENTS, client_parameter
from tests.compatibility.clients.transactional import Peer
from tests.harness.batch import WRITTEN_MS, batch, record
from tests.harness.checks import wait_until
from tests.harness.clients.records import Read, Record
from tests.harness.codec import decode, request_header
from tests.harness.erasures import CODECS, HEADER_BYTES, SECONDS_MAX, compressed, erase_offsets
from tests.harness.proxy import header
from tests.harness.scale import NIGHTLY
from tests.harness.schema import request
from tests.harness.wire import KEYS, Connection

# Each shape is a batch, in which `x` is an erased record.
SHAPES = ["xx", "x..", ".x.", "..x", "x", ".", "x", "xxx", "x", ".x"]
# Whole segments have only empty batches. At night, these batches also exceed the usual fetch size of 1 MiB.
EMPTY_BATCHES, SEGMENT_MS = ((1 << 20) // HEADER_BYTES + 1000, 50_000) if NIGHTLY else (300, 100)
PIPELINED = 100
# Each step names a producer, and has a shape or the end of its transaction. The remaining records of a, b and c have the opposite order of
# both their first offsets and their markers. Nothing remains of d. No producer aborts twice, because platformatic then delivers the records.
TRANSACTIONS = "d:xx a:x b:x e:x c:x. b:. e:x. a:.x d:abort a:abort e:commit a:x. b:abort c:abort d:. a:commit d:commit e:. e:commit"

# {client: its codecs}. The clients with the same codecs read one topic at the same time.
CODECS_OF = {name: tuple(codecs_of(module.Client)) for name, module in CLIENTS.items()}
ISOLATING_CLIENTS = [name for name, module in CLIENTS.items() if "read_committed" not in module.Client.lacks]

pytestmark = pytest.mark.yeoul_only


class ErasedTopic:
    def __init__(self, broker, codecs):
        self.broker, self.codecs, self.name = broker, codecs, ".".join(["erased", *codecs])
        self.kept, self.erased = [], []
        # {client id: number of fetches}, from the client's first fetch after the last remaining record.
        self.fetches_at_end = Counter()
        # {version of Fetch: its response for the last batch}, before `append_after`.
        self.last_batch = {}

    def batch_of(self, shape, codec):
        first, records = len(self.kept) + len(self.erased), b""
        for delta, sign in enumerate(shape):
            offset, value = first + delta, f"{codec} {first + delta}".encode()
            records += record(value, delta, key=b"key", timestamp_delta=delta)
            if sign == "x":
                self.erased.append(offset)
            else:
                self.kept.append(Read(offset, Record(0, WRITTEN_MS + offset, b"key", value)))
        # As librdkafka writes it. platformatic cannot read the frame of snappy-java, so the erasure must not add one.
        payload = snappy.compress(records) if codec == "snappy" else compressed(codec, records)
        return batch(
            payload, len(shape), attributes=CODECS.index(codec), times=(WRITTEN_MS + first, WRITTEN_MS + offset)
        )

    def write(self, shapes, codec="none"):
        with closing(Connection(self.broker.port, seconds=SECONDS_MAX)) as connection:
            for start in range(0, len(shapes), PIPELINED):
                for shape in shapes[start : start + PIPELINED]:
                    topics = [{"name": self.name, "partition_data": [{"records": self.batch_of(shape, codec)}]}]
                    connection.send("Produce", 11, {"acks": -1, "timeout_ms": 60_000, "topic_data": topics})
                while connection.asked:
                    assert connection.receive()["responses"][0]["partition_responses"][0]["error_code"] == 0

    def prepare(self, observer):
        observer.create(self.name, 1, {"segment.ms": str(SEGMENT_MS)})
        for codec in self.codecs:
            self.write(SHAPES, codec)
        self.write(["x"] * EMPTY_BATCHES)
        self.write([".x", "x", "xx", "x"], "gzip")
        erase_offsets(self.broker, self.name, self.erased, "--wait")
        self.last_batch = {version: self.fetch_last_batch(observer, version) for version in (4, 11)}

    def fetch_last_batch(self, observer, version):
        topics = [{"topic": self.name, "partitions": [{"fetch_offset": self.erased[-1], "partition_max_bytes": 1000}]}]
        return observer.ask("Fetch", version, {"topics": topics})["responses"][0]["partitions"][0]

    def note(self, frame):
        key, version, _, client_id = header(frame)
        if key == KEYS["Fetch"]:
            body = frame[len(request_header(key, version, 0, client_id, version in request("Fetch").flexible)) :]
            offsets = [
                row["fetch_offset"]
                for topic in decode(request("Fetch"), version, body)["topics"]
                for row in topic["partitions"]
            ]
            if self.fetches_at_end[client_id] or max(offsets, default=0) > self.kept[-1].offset:
                self.fetches_at_end[client_id] += 1

    def append_after(self, readers):
        """Writes one more record when each client has handled a response for the erased last batches."""

        def is_at_end():
            return all(reader.done() or self.fetches_at_end[name] >= 3 for name, reader in readers.items())

        try:
            wait_until(is_at_end, SECONDS_MAX, "all clients wait at the end")
        finally:
            self.write(["."])


class ErasedTransactions:
    name = "erased.transactions"

    def __init__(self):
        self.committed, self.erased = [], []

    def prepare(self, broker, observer):
        observer.create(self.name, 1, {})
        peer, steps = Peer(broker.bootstrap, None), [step.split(":") for step in TRANSACTIONS.split()]
        producers = {name: peer.transactional(f"{self.name}.{name}") for name in dict(steps)}
        ongoing = {}
        for name, step in steps:
            if name not in ongoing:
                producers[name].begin()
            if step in ("commit", "abort"):
                getattr(producers[name], step)()
                kept = ongoing.pop(name)
                self.committed += kept if step == "commit" else []
                wait_until(
                    lambda name=name: observer.transaction_state(f"{self.name}.{name}").startswith("Complete"),
                    30,
                    "the marker exists",
                )
            else:
                self.write(producers[name].producer, step, ongoing.setdefault(name, []))
        assert len(self.erased) == TRANSACTIONS.count("x")
        erase_offsets(broker, self.name, self.erased, "--wait")

    def write(self, producer, shape, kept):
        def note(error, message):
            assert error is None
            (self.erased if message.value() == b"x" else kept).append(message.offset())

        producer.list_topics(self.name)  # Otherwise the first record can wait a second for the metadata.
        for sign in shape:
            producer.produce(self.name, sign, partition=0, on_delivery=note)
        assert producer.flush(SECONDS_MAX) == 0


@pytest.fixture(scope="module", autouse=True)
def unreported(lab):
    """The report omits the requests of these tests, and those of `yeoul erase`."""
    used = copy.deepcopy(lab.proxy.used)
    yield
    lab.proxy.used = used


@pytest.fixture(scope="module")
def transactions(lab):
    topic = ErasedTransactions()
    topic.prepare(lab.broker, lab.observer)
    return topic


@pytest.fixture(scope="module")
def committed_reads(lab, transactions):
    """{client: the future of its reads}. The selected clients read at the same time."""

    def read(started):
        client = started.result().client
        return client.group_read(transactions.name, f"{transactions.name}.{client.name}", len(transactions.committed))

    with ThreadPoolExecutor(len(CLIENTS)) as pool:
        return {name: pool.submit(read, lab.start(name)) for name in lab.selected(topic_name=transactions.name)}


@pytest.fixture(scope="module")
def erased_topic(lab):
    """A function that returns the topic for some codecs."""

    @functools.cache
    def with_codecs(codecs):
        topic = ErasedTopic(lab.broker, codecs)
        topic.prepare(lab.observer)
        return topic

    return with_codecs


@pytest.fixture(scope="module")
def read_together(lab):
    """A function that lets the selected clients read a topic once. It returns the futures of `append_after` and of each client."""

    @functools.cache
    def read(topic):
        clients = [lab.client(name) for name in lab.selected(codecs=topic.codecs)]
        count = len(topic.kept) + 1
        with pytest.MonkeyPatch.context() as patch, ThreadPoolExecutor(len(clients) + 1) as pool:
            patch.setattr(lab.proxy, "on_request", topic.note)
            readers = {
                client.name: pool.submit(client.group_read, topic.name, f"erased.{client.name}", count)
                for client in clients
            }
            return pool.submit(topic.append_after, readers), readers

    return read


def codecs_parameter(codecs):
    names = [name for name in CLIENTS if CODECS_OF[name] == codecs]
    return pytest.param(codecs, id=".".join(codecs), marks=pytest.mark.area(*names))


@pytest.mark.parametrize(
    ("client_name", "topic_name"), [client_parameter(name, ErasedTransactions.name) for name in ISOLATING_CLIENTS]
)
def test_read_committed_past_erased_records(transactions, committed_reads, client_name, topic_name):
    reads = committed_reads[client_name].result()

    assert [read.offset for read in reads] == sorted(transactions.committed), f"in {topic_name}"


@pytest.mark.parametrize("codecs", [codecs_parameter(codecs) for codecs in dict.fromkeys(CODECS_OF.values())])
def test_fetch_version_4_gets_no_empty_last_batch(erased_topic, codecs):
    """kafka-python 2.0.2 uses version 4, and raises an IndexError at an empty last batch. Others need it to reach the end offset."""
    responses = erased_topic(codecs).last_batch

    found = {version: (row["error_code"], len(row["records"])) for version, row in responses.items()}
    assert found == {4: (0, 0), 11: (0, HEADER_BYTES)}


@pytest.mark.parametrize(("client_name", "codecs"), [client_parameter(*pair) for pair in CODECS_OF.items()])
def test_read_past_erased_records(lab, erased_topic, read_together, client_name, codecs):
    """First, last and whole batches are erased, and a whole fetch. A new record follows the erased last batches."""
    topic, name = erased_topic(codecs), lab.client(client_name).name

    appended, readers = read_together(topic)

    reader = readers[name]
    assert topic.fetches_at_end[name], (
        f"this client did not reach the end, so the others may time out too: {reader.exception()}"
    )
    assert [read.offset for read in reader.result()] == [read.offset for read in topic.kept]
    assert reader.result() == topic.kept
    appended.result()
