"""The broker checks and compresses the batches that it appends."""

import pytest
from confluent_kafka import TIMESTAMP_CREATE_TIME, TIMESTAMP_LOG_APPEND_TIME, KafkaError

from tests.storage.retention.life import CODECS, HOUR_MS, VALUES, now_ms


def test_the_broker_rejects_timestamps_that_are_far_from_its_clock(life, bounded):
    codes = {hours: [error.code() for error in errors] for hours, errors in bounded.items()}
    assert codes == {-2: [KafkaError.INVALID_TIMESTAMP], -0.5: [], 0.5: [], 2: [KafkaError.INVALID_TIMESTAMP]}

    kind, timestamp = life.read("bounded")[0].timestamp()
    assert kind == TIMESTAMP_CREATE_TIME
    assert timestamp <= now_ms() - HOUR_MS // 2


def test_log_append_time_replaces_the_timestamp_of_the_producer(life, append_time):
    kind, timestamp = life.read("append-time")[0].timestamp()

    assert kind == TIMESTAMP_LOG_APPEND_TIME
    assert append_time <= timestamp <= now_ms()


def test_the_broker_checks_keys_and_batch_sizes(life):
    """A compacted topic accepts only records with a key. `max.message.bytes` limits the size of a batch."""
    life.create("keyed", cleanup_policy="compact")
    errors = life.produce("keyed", [b"x"], key=None)
    assert [error.code() for error in errors] == [KafkaError.INVALID_RECORD]

    life.create("short", max_message_bytes=1000)
    assert not life.produce("short", [bytes(800)]), "the broker rejected a batch below `max.message.bytes`"
    errors = life.produce("short", [bytes(1100)])
    assert [error.code() for error in errors] == [KafkaError.MSG_SIZE_TOO_LARGE]

    life.create("short-gzip", max_message_bytes=1000, compression_type="gzip")
    errors = life.produce("short-gzip", [bytes(1100)])
    assert [error.code() for error in errors] == [KafkaError.MSG_SIZE_TOO_LARGE]


@pytest.mark.usefixtures("compressed")
@pytest.mark.parametrize("codec", CODECS)
def test_the_broker_compresses_batches_with_the_topics_codec(life, codec):
    """The records stay the same, whatever codec the producer uses. The test of the dump tool checks the stored codec."""
    assert [message.value() for message in life.read(f"as-{codec}")] == VALUES * 4
