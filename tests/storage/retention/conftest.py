"""One broker, and the topics that several tests need."""

import pytest
from confluent_kafka import OFFSET_END

from tests.harness.broker import Broker
from tests.harness.checks import wait_until
from tests.harness.kafka_tools import KafkaTools, Tools
from tests.storage.retention.life import CODECS, HOUR_MS, PATIENCE, SEGMENT_BYTES, VALUES, Life, now_ms

SETTINGS = {
    "log.retention.check.interval.ms": "200",
    "log.initial.task.delay.ms": "0",
    "log.segment.delete.delay.ms": "1000",
    "log.cleaner.backoff.ms": "200",
    # These tests age records by their timestamps, as Apache Kafka does.
    "yeoul.retention.arrival.enable": "false",
}
LEVELS = {
    "gzip": ("compression.gzip.level", "9"),
    "lz4": ("compression.lz4.level", "12"),
    "zstd": ("compression.zstd.level", "-5"),
}


@pytest.fixture(scope="package")
def life(tmp_path_factory):
    """A test that ends the broker starts it again."""
    with Broker(tmp_path_factory.mktemp("retention"), properties=SETTINGS) as broker:
        yield Life(broker)
        if broker.process:
            broker.stop()


@pytest.fixture(scope="package")
def jvm():
    with KafkaTools() as jvm:
        yield jvm


@pytest.fixture
def tools(life, jvm):
    return Tools(life.broker.bootstrap, jvm)


@pytest.fixture(scope="package")
def old(life):
    """The topic `old`, which has got one record after all others expired. Returns the offset of that record."""
    life.create("old", retention_ms=24 * HOUR_MS, segment_bytes=SEGMENT_BYTES)
    life.fill("old", 2, now_ms() - 48 * HOUR_MS)
    end = life.bounds("old")[1]

    life.starts("old", end)
    wait_until(lambda: life.files("old", ".log") == [f"{end:020}.log"], PATIENCE, "one empty segment remains")
    wait_until(lambda: not life.files("old", ".deleted"), PATIENCE, "the broker removes the files")

    assert not life.produce("old", [b"young"]), "the broker rejected a new record"
    return end


@pytest.fixture(scope="package")
def large(life):
    """The topic `large`. It had 53 batches, ten per segment, and `retention.bytes` has deleted the first 20."""
    life.create("large", retention_bytes=5 * SEGMENT_BYTES // 2, retention_ms=-1, segment_bytes=SEGMENT_BYTES)
    life.fill("large", 5, 0)
    life.starts("large", 20)


@pytest.fixture(scope="package")
def emptied(life):
    """The topics `emptied` and `both`, whose records a client has deleted. The second one is also compacted."""
    life.create("emptied", segment_bytes=SEGMENT_BYTES)
    life.fill("emptied", 2, 0)
    life.create("both", cleanup_policy="compact,delete")
    assert not life.produce("both", [b"x"]), "the broker rejected a record"

    for topic, end in (("emptied", 22), ("both", 1)):
        assert life.delete(topic, OFFSET_END) == end


@pytest.fixture(scope="package")
def timed(life):
    """The topic `timed`, with `segment.ms` of an hour. Its five records span more than two hours."""
    life.create("timed", segment_ms=HOUR_MS)
    start = now_ms() - 12 * HOUR_MS
    for hours in (0, 1, 1.1, 2, 2.2):
        assert not life.produce("timed", [b"x"], start + int(hours * HOUR_MS)), "the broker rejected a record"


@pytest.fixture(scope="package")
def bounded(life):
    """The topic `bounded`, which accepts timestamps within an hour. Returns {hours from now: errors} of four records."""
    life.create("bounded", message_timestamp_before_max_ms=HOUR_MS, message_timestamp_after_max_ms=HOUR_MS)
    return {hours: life.produce("bounded", [b"x"], now_ms() + int(hours * HOUR_MS)) for hours in (-2, -0.5, 0.5, 2)}


@pytest.fixture(scope="package")
def append_time(life):
    """The topic `append-time`, with one record whose producer has set an old timestamp. Returns the time before that."""
    life.create("append-time", message_timestamp_type="LogAppendTime", message_timestamp_before_max_ms=HOUR_MS)
    begin = now_ms()
    assert not life.produce("append-time", [b"x"], begin - 48 * HOUR_MS), "the broker checked the producer's timestamp"
    return begin


@pytest.fixture(scope="package")
def compressed(life):
    """A topic `as-CODEC` for each codec. Producers with four different codecs have sent `VALUES` to it."""
    for codec in CODECS:
        level = dict([LEVELS[codec]]) if codec in LEVELS else {}
        life.create(f"as-{codec}", compression_type=codec, message_timestamp_type="LogAppendTime", **level)
        for sent in ("none", "snappy", "zstd", "gzip"):
            settings = {"compression.type": sent, "enable.idempotence": True, "batch.num.messages": 50, "linger.ms": 50}
            errors = life.produce(f"as-{codec}", VALUES, **settings)
            assert not errors, f"errors for {sent} batches to a {codec} topic: {errors[:1]}"
