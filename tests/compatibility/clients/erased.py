"""All clients read past erased records. Only Yeoul can erase, so these checks are not in the table of the report."""

from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import snappy

from tests.compatibility.clients.proxy import header
from tests.compatibility.clients.scenario import Read, Record, codecs_of
from tests.compatibility.clients.transactional import Peer
from tests.harness.batch import WRITTEN_MS, batch, record
from tests.harness.checks import check, same, wait_until
from tests.harness.codec import decode, request_header
from tests.harness.erasures import CODECS, HEADER_BYTES, SECONDS_MAX, compressed, erase_offsets
from tests.harness.schema import request
from tests.harness.suite import NIGHTLY
from tests.harness.wire import KEYS, Connection

# Each shape is a batch, in which `x` is an erased record.
SHAPES = ["xx", "x..", ".x.", "..x", "x", ".", "x", "xxx", "x", ".x"]
# Whole segments have only empty batches. At night, these batches also exceed the usual fetch size of 1 MiB.
EMPTY_BATCHES, SEGMENT_MS = ((1 << 20) // HEADER_BYTES + 1000, 50_000) if NIGHTLY else (300, 100)
PIPELINED = 100
# Each step names a producer, and has a shape or the end of its transaction. The remaining records of a, b and c have the opposite order of
# both their first offsets and their markers. Nothing remains of d. No producer aborts twice, because platformatic then delivers the records.
TRANSACTIONS = "d:xx a:x b:x e:x c:x. b:. e:x. a:.x d:abort a:abort e:commit a:x. b:abort c:abort d:. a:commit d:commit e:. e:commit"


class ErasedTopic:
    def __init__(self, broker, codecs):
        self.broker, self.codecs, self.name = broker, codecs, ".".join(["erased", *codecs])
        self.kept, self.erased = [], []
        # {client id: number of fetches}, from the client's first fetch after the last remaining record.
        self.fetches_at_end = Counter()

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
                    same(connection.receive()["responses"][0]["partition_responses"][0]["error_code"], 0)

    def prepare(self, observer):
        observer.create(self.name, 1, {"segment.ms": str(SEGMENT_MS)})
        for codec in self.codecs:
            self.write(SHAPES, codec)
        self.write(["x"] * EMPTY_BATCHES)
        self.write([".x", "x", "xx", "x"], "gzip")
        erase_offsets(self.broker, self.name, self.erased, "--wait")

    def check_end(self, observer):
        """kafka-python 2.0.2 uses version 4, and raises an IndexError at an empty last batch. Others need it to reach the end offset."""
        topics = [{"topic": self.name, "partitions": [{"fetch_offset": self.erased[-1], "partition_max_bytes": 1000}]}]
        responses = {
            version: observer.ask("Fetch", version, {"topics": topics})["responses"][0]["partitions"][0]
            for version in (4, 11)
        }
        same(
            {version: (row["error_code"], len(row["records"])) for version, row in responses.items()},
            {4: (0, 0), 11: (0, HEADER_BYTES)},
        )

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

    def check_read(self, name, reader):
        check(
            self.fetches_at_end[name],
            f"this client did not reach the end, so the others may time out too: {reader.exception()}",
        )
        same([read.offset for read in reader.result()], [read.offset for read in self.kept])
        same(reader.result(), self.kept)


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
        same(len(self.erased), TRANSACTIONS.count("x"))
        erase_offsets(broker, self.name, self.erased, "--wait")

    def write(self, producer, shape, kept):
        def note(error, message):
            same(error, None)
            (self.erased if message.value() == b"x" else kept).append(message.offset())

        producer.list_topics(self.name)  # Otherwise the first record can wait a second for the metadata.
        for sign in shape:
            producer.produce(self.name, sign, partition=0, on_delivery=note)
        same(producer.flush(SECONDS_MAX), 0)

    def check_read(self, client):
        reads = client.group_read(self.name, f"{self.name}.{client.name}", len(self.committed))
        same([read.offset for read in reads], sorted(self.committed))


def read_transactions(suite, broker, observer, clients):
    topic = ErasedTransactions()
    if clients and suite.step(
        f"{topic.name}: erase the starts of interleaved transactions", topic.prepare, broker, observer
    ):
        with ThreadPoolExecutor(len(clients)) as pool:
            list(
                pool.map(
                    lambda client: suite.step(
                        f"{client.name}: read_committed past erased records", topic.check_read, client
                    ),
                    clients,
                )
            )


def run(suite, broker, proxy, observer, clients):
    """The clients with the same codecs read one topic at the same time."""
    read_transactions(suite, broker, observer, [client for client in clients if "read_committed" not in client.lacks])
    for codecs in dict.fromkeys(tuple(codecs_of(client)) for client in clients):
        topic = ErasedTopic(broker, codecs)
        if suite.step(f"{topic.name}: erase first, last and whole batches, and a whole fetch", topic.prepare, observer):
            suite.step(f"{topic.name}: Fetch version 4 gets no empty last batch", topic.check_end, observer)
            proxy.on_request = topic.note
            read_together(suite, topic, [client for client in clients if tuple(codecs_of(client)) == codecs])


def read_together(suite, topic, clients):
    with ThreadPoolExecutor(len(clients)) as pool:
        readers = {
            client.name: pool.submit(client.group_read, topic.name, f"erased.{client.name}", len(topic.kept) + 1)
            for client in clients
        }
        suite.step(f"{topic.name}: a new record follows the erased last batches", topic.append_after, readers)
        for name, reader in readers.items():
            suite.step(f"{name}: read past erased records", topic.check_read, name, reader)
