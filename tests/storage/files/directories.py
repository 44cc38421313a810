"""Copies, recovers and checks the log directory of a broker that is down."""

import contextlib
import copy
import re
import shutil
import tempfile

from tests.harness.broker import Broker
from tests.harness.commands import yeoul
from tests.harness.dump_tool import check_names
from tests.storage.files.written import MORE_RECORDS, PROPERTIES, ROLLED, Written


def recover(home):
    """Runs `yeoul storage recover`, after which Apache Kafka can use the directory."""
    yeoul("storage", "recover", "-c", home / "server.properties")


def check_plain(data):
    """Checks that there are only Kafka's files, with the marker of a clean shutdown."""
    assert (data / ".kafka_cleanshutdown").exists(), "no .kafka_cleanshutdown"
    check_names(data)
    segments = len(list((data / f"{ROLLED}-0").glob("*.log")))
    assert segments >= 5, f"{ROLLED} has only {segments} segments"


def dump_written(dumper, written):
    """Dumps every file. The output must contain all records that clients can read."""
    text = dumper.dump_all(written.broker.data)
    found = len(re.findall(r"\| offset: \d+", text))
    wanted = len(written.seen["records"])
    assert found >= wanted, f"the dump tool printed {found} of {wanted} records"
    assert f"producerId: {written.numbered.producer_id}" in text, "the records of the idempotent producer are missing"
    print(f"{found:,} records")


@contextlib.contextmanager
def copy_of(broker, kind=None):
    """Yields a broker that is down, with a copy of the directory. It is killed at the end of the block."""
    with tempfile.TemporaryDirectory(prefix="yeoul-files-copy-") as home:
        other = Broker(home, kind, PROPERTIES)
        shutil.copytree(broker.data, other.data)
        try:
            yield other
        finally:
            other.kill()


def check_continues(written, other):
    """Starts a broker on a copy of the directory. It must serve the same, accept more records, and stop cleanly."""
    other.start()
    written.check_same(other)
    Written(other).produce("zstd", MORE_RECORDS)
    other.stop()


@contextlib.contextmanager
def killed_copy(stopped):
    """Yields what a broker has served before kill -9. It had restarted on a copy of the directory, and accepted more."""
    with copy_of(stopped.broker, stopped.broker.kind) as broker:
        written = Written(broker.start())
        written.numbered = copy.copy(stopped.numbered)
        written.produce("gzip", 90)
        written.numbered.send_next(broker)
        written.look()
        broker.kill()
        yield written
