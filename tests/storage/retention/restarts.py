"""The logs are the same after a restart, and Apache Kafka can read their files."""

import re

import pytest

from tests.harness.broker import Broker
from tests.storage.retention.life import CODECS

TROUBLE = re.compile(r"mismatch|corrupt|Exception|Found timestamp|invalid|unable|isvalid: false", re.IGNORECASE)
# These logs no longer expire by time.
STEADY = ("old", "large", "emptied", "timed", "append-time", "both")

pytestmark = pytest.mark.usefixtures("old", "large", "emptied", "timed", "append_time")


# Apache Kafka writes log start offsets to disk only once a minute, so that deleted records can return after a kill.
@pytest.mark.parametrize(
    "end",
    [
        pytest.param(Broker.stop, id="a clean stop"),
        pytest.param(Broker.kill, id="kill -9", marks=pytest.mark.yeoul_only),
    ],
)
def test_the_start_and_end_offsets_survive(life, end):
    before = {topic: life.bounds(topic) for topic in STEADY}

    end(life.broker)
    life.restart(*STEADY)

    assert {topic: life.bounds(topic) for topic in STEADY} == before


def dump_of(jvm, broker, topic):
    """Returns the dump tool's output for a partition, which must not contain a complaint."""
    logs = sorted((broker.data / f"{topic}-0").glob("*.log"))
    code, out, error = jvm.call(
        "org.apache.kafka.tools.DumpLogSegments", ["--deep-iteration", "--files", ",".join(map(str, logs))], ""
    )
    # The tool always prints this about the first record of a segment that does not start at offset 0, also for Apache Kafka's files.
    said = [line for line in (out + error).splitlines() if "-1 is followed by" not in line]
    trouble = [line for line in said if TROUBLE.search(line)]
    assert code == 0, f"{topic}: {trouble[:3]} {error[-300:]}"
    assert not trouble, f"{topic}: {trouble[:3]} {error[-300:]}"
    return out


@pytest.fixture
def stopped(life, bounded, compressed):
    """The broker after a clean stop."""
    life.broker.stop()
    yield life.broker
    life.restart(*STEADY)


def test_kafkas_dump_tool_reads_all_segments(stopped, jvm):
    """It prints the expected codecs and timestamp types."""
    for codec in CODECS:
        said = dump_of(jvm, stopped, f"as-{codec}")
        name = "none" if codec == "uncompressed" else codec
        codecs = set(re.findall(r"compresscodec: (\w+)", said))
        assert codecs == {name}, f"{codec}: the codecs of the batches are {codecs}"
        assert len(re.findall(r"\| offset: \d+ LogAppendTime: \d+", said)) == 800, (
            f"{codec}: some records do not have LogAppendTime"
        )

    for topic in (*STEADY, "bounded"):
        dump_of(jvm, stopped, topic)
