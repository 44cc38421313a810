"""strace shows that each record is flushed before its acknowledgement. A kill cannot show that, because the page cache survives it.

With PORTABLE=1, the broker must not rely on O_DSYNC, which does not flush the drive of a Mac.
"""

import itertools
import os
import re
import struct
from collections import namedtuple

import pytest

from tests.harness.batch import batch, produce_body, record
from tests.harness.broker import Broker, ask, frame
from tests.harness.checks import wait_until
from tests.harness.commands import yeoul

pytestmark = [pytest.mark.nightly, pytest.mark.yeoul_only]

PRODUCE = 0
TOPIC = "flushes"
SIZES = [1, 100, 5_000, 70_000, 600_000] * 4
CALLS = "openat,pwrite64,pwritev,pwritev2,fsync,fdatasync,write,writev,sendto,sendmsg"
# `file` is the descriptor with its path. `start` and `end` are line numbers of the trace.
Call = namedtuple("Call", "name file text start end")


class TracedBroker(Broker):
    def commands(self):
        storage, server = super().commands()
        flags = ["-D", "-f", "-y", "-s", "8192", "-e", f"trace={CALLS}", "-o", self.home / "trace"]
        return storage, ["strace", *flags, *server]


def successful_calls(trace):
    """strace splits the line of a call if another thread makes a call meanwhile."""
    unfinished = {}
    for number, line in enumerate(trace.splitlines()):
        thread, text = line.split(maxsplit=1)
        start, head = unfinished.pop(thread, (number, ""))
        if text.endswith("<unfinished ...>"):
            unfinished[thread] = number, text
        elif found := re.fullmatch(r"(\w+)\((\w+<.*?>).* = \d+(<.*>)?", head + text):
            yield Call(found[1], found[2], found[0], start, number)


def is_flushed_first(calls, synchronous_files, mark):
    (answer,) = [call for call in calls if "socket:" in call.file and rf"{mark}\0\0\0\1" in call.text]
    earlier = [call for call in calls if call.end < answer.start]
    writes = [call for call in earlier if call.name.startswith("pwrite") and f"record {mark}" in call.text]
    flushes = [call for call in earlier if call.name in ("fsync", "fdatasync")]
    return any(
        write.file in synchronous_files or any(it.file == write.file and it.start > write.end for it in flushes)
        for write in writes
    )


def produce(broker, mark, size, acks):
    """Returns the error code. The mark is in the record, and is also the correlation id of the response."""
    body = produce_body(TOPIC, batch(record(f"record {mark}".encode() + bytes(size))), acks)
    answer = ask(broker.port, frame(PRODUCE, 7, body, int.from_bytes(mark.encode())), 60)
    return struct.unpack_from(">h", answer, 4 + 2 + len(TOPIC) + 4 + 4)[0]


def early_acknowledgements(home, properties):
    """Returns the marks of the records whose acknowledgement began before the end of their flush."""
    marks = [f"M{number:03}" for number in range(len(SIZES))]
    with TracedBroker(home, properties=properties) as broker:
        yeoul("topics", "--bootstrap-server", broker.bootstrap, "--create", "--topic", TOPIC)
        wait_until(lambda: produce(broker, "WAIT", 1, 1) == 0, 60, "the topic has a leader")
        for mark, size, acks in zip(marks, SIZES, itertools.cycle([1, -1]), strict=False):
            assert produce(broker, mark, size, acks) == 0
        last_line = re.compile(rf"^{broker.pid()} +\+\+\+ exited", re.MULTILINE)
        broker.stop()
        trace = wait_until(lambda: last_line.search((broker.home / "trace").read_text()), 60, "strace ends", 0.2).string

    calls = list(successful_calls(trace))
    synchronous_files = {
        call.text.rpartition(" = ")[2] for call in calls if call.name == "openat" and "O_DSYNC" in call.text
    }
    assert os.environ.get("PORTABLE") != "1" or "O_DSYNC" not in trace, (
        "the broker uses O_DSYNC. Does it have the feature `portable`?"
    )
    return [mark for mark in marks if not is_flushed_first(calls, synchronous_files, mark)]


def test_a_flush_precedes_each_acknowledgement(tmp_path):
    assert early_acknowledgements(tmp_path, {}) == []


def test_the_trace_shows_early_acknowledgements_if_the_broker_does_not_wait_for_flushes(tmp_path):
    early = early_acknowledgements(tmp_path, {"yeoul.acks.flush": "false"})

    assert early, "the check finds no early acknowledgement, although the broker does not wait for flushes"
    print(f"{len(early)} of {len(SIZES)} are early")
