"""Clients delete records with DeleteRecords."""

import struct
from pathlib import Path

import pytest
from confluent_kafka import OFFSET_END, Consumer, KafkaError, TopicPartition

from tests.harness.broker import ask, frame
from tests.harness.checks import wait_until
from tests.storage.retention.life import PATIENCE, SEGMENT_BYTES

DELETE_RECORDS = 21  # key of the API


def answer(port, topic, partition, offset):
    """Returns the low watermark and the error code. Sends DeleteRecords version 0 itself, because a client would not send invalid
    requests."""
    name = struct.pack(">h", len(topic)) + topic.encode()
    body = struct.pack(">i", 1) + name + struct.pack(">iiqi", 1, partition, offset, 30_000)
    return struct.unpack_from(">qh", ask(port, frame(DELETE_RECORDS, 0, body)), 4 + 4 + len(name) + 4 + 4)


def test_clients_delete_records(life, tools):
    """DeleteRecords from Kafka's command line and from confluent-kafka, and the requests that the broker rejects."""
    life.create("asked", segment_bytes=SEGMENT_BYTES)
    life.fill("asked", 2, 0)
    offsets = Path(life.broker.home) / "offsets.json"
    offsets.write_text('{"partitions": [{"topic": "asked", "partition": 0, "offset": 13}], "version": 1}')

    said = tools.run("DeleteRecordsCommand", "--offset-json-file", str(offsets))
    assert "partition: asked-0\tlow_watermark: 13" in said, f"kafka-delete-records printed {said!r}"
    assert life.bounds("asked") == (13, 22), f"the log has the offsets {life.bounds('asked')}"
    assert life.delete("asked", 5) == 13, "a deletion below the log start offset changed it"
    assert [message.offset() for message in life.read("asked")] == list(range(13, 22)), (
        "a consumer read other offsets than 13 to 21"
    )
    wait_until(
        lambda: life.files("asked", ".log") == [f"{base:020}.log" for base in (10, 20)],
        PATIENCE,
        "the first segment is deleted",
    )

    life.create("compacted", cleanup_policy="compact")
    assert not life.produce("compacted", [b"x"]), "the broker rejected a record"
    refusals = [("asked", 0, 23), ("asked", 0, -3), ("asked", 1, 0), ("none", 0, 0), ("compacted", 0, 0)]
    answers = [answer(life.broker.port, *refusal) for refusal in refusals]
    unknown = KafkaError.UNKNOWN_TOPIC_OR_PART
    codes = [
        KafkaError.OFFSET_OUT_OF_RANGE,
        KafkaError.OFFSET_OUT_OF_RANGE,
        unknown,
        unknown,
        KafkaError.POLICY_VIOLATION,
    ]
    assert answers == [(-1, code) for code in codes], f"the responses were {answers}"

    assert life.delete("asked", OFFSET_END) == 22, "the broker did not delete all records"


@pytest.mark.usefixtures("emptied")
def test_clients_delete_the_records_of_a_topic_with_both_cleanup_policies(life):
    assert life.bounds("both") == (1, 1)


@pytest.mark.usefixtures("large")
def test_a_consumer_of_deleted_records_gets_an_error(life):
    """A consumer at a deleted offset gets an error, or continues where `auto.offset.reset` says."""

    def first(reset):
        settings = {"bootstrap.servers": life.broker.bootstrap, "group.id": "lost", "auto.offset.reset": reset}
        reader = Consumer(settings)
        reader.assign([TopicPartition("large", 0, 3)])
        message = reader.poll(PATIENCE)
        reader.close()
        return message

    assert first("earliest").offset() == 20, "the consumer did not continue at the log start offset"
    assert first("error").error().code() == KafkaError._AUTO_OFFSET_RESET, "the consumer did not get an error"


@pytest.mark.usefixtures("large")
def test_delete_records_is_rejected_for_internal_topics(life):
    reader = Consumer({"bootstrap.servers": life.broker.bootstrap, "group.id": "committed"})
    reader.commit(offsets=[TopicPartition("large", 0, 20)], asynchronous=False)
    reader.close()

    assert life.delete("__consumer_offsets", 0) == KafkaError.TOPIC_EXCEPTION


@pytest.mark.yeoul_only
def test_deleted_records_do_not_return_after_kill_9(life):
    """The kill comes just after the response. Apache Kafka writes log start offsets to disk only once a minute."""
    life.create("killed")
    assert not life.produce("killed", [b"x"] * 40), "the broker rejected a record"

    for offset in (1, 7, 20, 33, 40):
        assert life.delete("killed", offset) == offset, f"the broker did not delete the records below offset {offset}"
        life.broker.kill()
        life.restart("killed")
        assert life.bounds("killed") == (offset, 40), (
            f"the log has the offsets {life.bounds('killed')}, expected: {(offset, 40)}"
        )
