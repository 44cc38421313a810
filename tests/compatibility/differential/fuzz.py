"""Sends random requests in every version that a broker supports. The broker must respond, keep its memory size, and keep all acknowledged
records.

Every version of every API is used at least once. The content before a kill -9 must equal the content after the restart.
"""

import os
import random
import shutil
import struct
import threading
import time
from functools import partial
from pathlib import Path

import pytest

from tests.compatibility.differential.judge import advertised
from tests.compatibility.differential.records import HEADER
from tests.harness.batch import batch, record
from tests.harness.checks import Failure, wait_until
from tests.harness.codec import Malformed
from tests.harness.random_requests import GROUPS, TOPICS, Generator, Known
from tests.harness.schema import apis
from tests.harness.wire import Closed, Connection

SEED = int(os.environ.get("FUZZ_SEED", "1"))
SECONDS = int(os.environ.get("FUZZ_SECONDS", "5"))
THREADS = 4
EARLIEST = -2
BROKER_LOGGER = 8
KEPT = "kept-for-ever"
GROWTH_BYTES_MAX = 300_000_000
# Supported, but not advertised.
UNADVERTISED = [("GetTelemetrySubscriptions", 0), ("PushTelemetry", 0)]
# One of this many requests writes a batch that is checked at the end, and one requests the list of topics.
KEEP_EVERY, ASK_EVERY = 50, 100


class Worker(threading.Thread):
    """Sends requests one at a time. Each has its own seed."""

    def __init__(self, number, port, served, deadline, failures):
        super().__init__(name=f"fuzz-{number}")
        self.draw = random.Random(SEED * THREADS + number)
        self.port = port
        self.served = served
        # The versions that must be used first, in a random order.
        self.due = served[number::THREADS]
        self.draw.shuffle(self.due)
        self.reached = set()
        # The APIs that have returned a response without an error.
        self.granted = set()
        self.deadline = deadline
        self.known = Known()
        self.connection = Connection(port)
        # (base offset, records) of the acknowledged batches.
        self.kept = []
        self.count = 0
        # Those of all workers. The first ends the run, so that the end of the broker's log has its cause.
        self.failures = failures

    def run(self):
        try:
            while not self.failures and (self.due or time.monotonic() < self.deadline):
                self.step()
        except Exception as error:  # the main thread reports every error
            self.failures.append(repr(error))

    def step(self):
        self.count += 1
        if self.count % KEEP_EVERY == 0:
            self.keep()
        elif self.count % ASK_EVERY == 1:
            self.known.learn("Metadata", {}, self.connection.ask("Metadata", 12, {"topics": None}))
        else:
            self.send_any()

    def keep(self):
        """Writes a batch that is checked at the end."""
        content = record(self.draw.randbytes(20))
        data = {"name": KEPT, "partition_data": [{"index": 0, "records": batch(content)}]}
        answer = self.connection.ask("Produce", 9, {"acks": -1, "timeout_ms": 10_000, "topic_data": [data]})
        (told,) = answer["responses"][0]["partition_responses"]
        assert told["error_code"] == 0, f"a valid batch was rejected: {told}"
        self.kept.append((told["base_offset"], content))

    def send_any(self):
        api, version = self.due.pop() if self.due else self.draw.choice(self.served)
        fields = Generator(self.draw, self.known, api, version).request()
        try:
            self.connection.send(api, version, fields)
            if api == "Produce" and fields["acks"] == 0:
                self.connection.forget()
                # A rejected request with acks=0 closes the connection.
                self.connection.ask("ApiVersions", 0, {})
            else:
                answer = self.connection.receive()
                self.known.learn(api, fields, answer)
                if 0 in errors(answer):
                    self.granted.add(api)
            self.reached.add((api, version))
        except Closed as error:
            # A following request shows whether the first one has no response.
            if api != "Produce" or fields["acks"] != 0:
                raise Failure(f"no response to {api} version {version}: {fields}") from error
            self.connection = Connection(self.port)
            self.reached.add((api, version))
        except (Malformed, TimeoutError) as error:
            raise Failure(f"{api} version {version}: {type(error).__name__} {error}: {fields}") from error


def served_by(broker):
    """(API, version) of everything that the broker supports. Versions of Produce below 3 are advertised but not supported."""
    ranges = advertised(broker)
    pairs = [(apis()[key], version) for key, (first, last) in ranges.items() for version in range(first, last + 1)]
    return [(api, version) for api, version in pairs if api != "Produce" or version >= 3] + UNADVERTISED


def errors(answer):
    """All error codes in a response."""
    if isinstance(answer, list):
        return [code for one in answer for code in errors(one)]
    if not isinstance(answer, dict):
        return []
    return [code for name, value in answer.items() for code in ([value] if name == "error_code" else errors(value))]


def resident(pid):
    """The resident memory of the process in bytes."""
    return int(Path(f"/proc/{pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE")


def make_topics(port):
    """Creates topics for the random requests, and one for the checked batches."""
    connection = Connection(port)
    topics = [{"name": name, "num_partitions": 2, "replication_factor": 1} for name in [*TOPICS, KEPT]]
    answer = connection.ask("CreateTopics", 7, {"topics": topics, "timeout_ms": 10_000})
    assert not any(one["error_code"] for one in answer["topics"]), f"topics were not created: {answer}"
    connection.close()


def restore_log_level(port):
    """An earlier case can have left the level ERROR, which would hide why the broker closes a connection."""
    connection = Connection(port)
    logger = {"resource_type": BROKER_LOGGER, "resource_name": "1", "configs": [{"name": "root", "value": "INFO"}]}
    (answer,) = connection.ask("IncrementalAlterConfigs", 1, {"resources": [logger]})["responses"]
    assert answer["error_code"] == 0, f"the log level did not change: {answer}"
    connection.close()


def contents(port):
    """All content: records by topic and partition, and offsets by group, topic and partition."""
    connection = Connection(port)
    found = {}
    for topic in connection.ask("Metadata", 12, {"topics": None})["topics"]:
        for partition in [] if topic["is_internal"] else topic["partitions"]:
            place = topic["name"], partition["partition_index"]
            found["records", *place] = records_of(connection, *place)
    for group in GROUPS:
        told = wait_until(partial(loaded_offsets, connection, group), 30, f"{group} is loaded")
        for topic in told["topics"]:
            for partition in topic["partitions"]:
                found["offset", group, topic["name"], partition["partition_index"]] = partition["committed_offset"]
    connection.close()
    return found


def loaded_offsets(connection, group):
    """The offsets of a group, once its coordinator has loaded them."""
    (told,) = connection.ask("OffsetFetch", 8, {"groups": [{"group_id": group, "topics": None}]})["groups"]
    return told if told["error_code"] not in (14, 15, 16) else None


def records_of(connection, topic, partition):
    """The raw batches of a partition, from its start."""
    found, offset = b"", start_of(connection, topic, partition)
    while True:
        wanted = {"partition": partition, "fetch_offset": offset, "partition_max_bytes": 10_000_000}
        answer = connection.ask(
            "Fetch",
            12,
            {"max_bytes": 10_000_000, "session_epoch": -1, "topics": [{"topic": topic, "partitions": [wanted]}]},
        )
        told = answer["responses"][0]["partitions"][0]
        assert told["error_code"] == 0, f"{topic}-{partition} cannot be read: {told['error_code']}"
        if not told["records"]:
            return found
        found += told["records"]
        offset = end_of(told["records"])


def start_of(connection, topic, partition):
    """The offset of the first record."""
    wanted = {"partition_index": partition, "timestamp": EARLIEST}
    answer = connection.ask("ListOffsets", 5, {"replica_id": -1, "topics": [{"name": topic, "partitions": [wanted]}]})
    return answer["topics"][0]["partitions"][0]["offset"]


def end_of(records):
    """The offset after the last batch."""
    at = 0
    while at < len(records):
        base, length = struct.unpack_from(">qi", records, at)
        (last_delta,) = struct.unpack_from(">i", records, at + 23)
        at += 12 + length
    return base + last_delta + 1


def check_same(before, after):
    """Compares the content before and after the kill. Unacknowledged records can follow."""
    assert before.keys() == after.keys(), f"other topics or groups: {sorted(before.keys() ^ after.keys())[:5]}"
    other = [place for place, told in before.items() if not is_told_again(told, after[place])]
    assert not other, f"{len(other)} have changed: {sorted(other)[:5]}"


def is_told_again(told, again):
    return again.startswith(told) if isinstance(told, bytes) else again == told


def check_kept(port, kept):
    """Checks that every acknowledged batch is at its offset."""
    connection = Connection(port)
    for offset, content in kept:
        wanted = {"partition": 0, "fetch_offset": offset, "partition_max_bytes": 1}
        answer = connection.ask(
            "Fetch",
            12,
            {"max_bytes": 1_000_000, "session_epoch": -1, "topics": [{"topic": KEPT, "partitions": [wanted]}]},
        )
        found = answer["responses"][0]["partitions"][0]["records"]
        (base,) = HEADER.unpack_from(found)[:1]
        assert (base, found[HEADER.size : HEADER.size + len(content)]) == (offset, content), (
            f"another batch at offset {offset}"
        )
    connection.close()


@pytest.fixture
def broker(yeoul):
    """The broker with all that earlier cases have stored. It is empty afterwards, because Apache Kafka has not seen these requests."""
    yield yeoul
    yeoul.stop()
    shutil.rmtree(yeoul.data)
    yeoul.start()


@pytest.mark.yeoul_only
def test_random_requests(broker):
    restore_log_level(broker.port)
    make_topics(broker.port)
    served = served_by(broker)
    resident_before = resident(broker.pid())
    deadline = time.monotonic() + SECONDS
    failures = []
    workers = [Worker(number, broker.port, served, deadline, failures) for number in range(THREADS)]

    for worker in workers:
        worker.start()
    for worker in workers:
        worker.join()

    assert broker.process.poll() is None, f"the broker exited with {broker.process.poll()}"
    assert not failures, f"seed {SEED}: {failures}"
    grown = resident(broker.pid()) - resident_before
    assert grown < GROWTH_BYTES_MAX, f"it grew by {grown / 1e6:.0f} MB"
    left = set(served) - set().union(*(worker.reached for worker in workers))
    assert not left, f"versions that were not used: {sorted(left)}"

    # The content survives kill -9.
    kept = [one for worker in workers for one in worker.kept]
    before = contents(broker.port)
    broker.kill()
    broker.restart()
    check_kept(broker.port, kept)
    check_same(before, contents(broker.port))

    count = sum(worker.count for worker in workers)
    refused = {api for api, _ in served} - set().union(*(worker.granted for worker in workers))
    read_again = sum(len(records) for (kind, *_), records in before.items() if kind == "records")
    print(f"{count} requests in {len(served)} versions of APIs, {grown / 1e6:.0f} MB more memory")
    print(f"{len(kept)} batches and {read_again / 1e6:.1f} MB compared")
    print(f"only errors from: {', '.join(sorted(refused)) or 'none'}")
