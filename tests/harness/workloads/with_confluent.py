"""confluent-kafka: python -m tests.harness.workloads.with_confluent write BOOTSTRAP WRITER RATE, or read BOOTSTRAP."""

import sys
import time
from collections.abc import Callable

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition

from tests.harness.workloads.load import (
    ASSIGNED,
    DELIVERY_MS_MAX,
    ERROR,
    GROUP,
    TOPICS,
    Pace,
    UntilTerminated,
    name_of,
    place_of,
    say,
    settings_in,
    value_of,
)

COORDINATOR_LOAD_SECONDS_MAX = 5


def delivered(number: int) -> Callable[[KafkaError | None, Message], None]:
    """Returns a callback that prints the offset of a record. It exits if the broker did not accept the record."""

    def said(error: KafkaError | None, message: Message) -> None:
        if error is not None:
            sys.exit(f"the broker did not accept record {number}: {error}")
        say(message.topic(), message.partition(), message.offset(), number)

    return said


def write(bootstrap: str, writer: str, rate: str, *settings: str) -> int:
    """Writes until SIGTERM, and returns the exit code."""
    producer = Producer(
        {
            "bootstrap.servers": bootstrap,
            "enable.idempotence": True,
            "compression.type": "zstd",
            "linger.ms": 5,
            "message.timeout.ms": DELIVERY_MS_MAX,
            "reconnect.backoff.max.ms": 1_000,
            **settings_in(settings),
        }
    )
    pace = Pace(int(rate))
    for _ in UntilTerminated():
        for number in pace.due():
            topic, partition = place_of(number)
            producer.produce(topic, value_of(writer, number), str(number), partition, on_delivery=delivered(number))
        producer.poll(0.05)
        sys.stdout.flush()
    return producer.flush(DELIVERY_MS_MAX / 1_000)


def read(bootstrap: str, *settings: str) -> int:
    """Reads until SIGTERM, and returns the exit code."""
    consumer = Consumer(
        {
            "bootstrap.servers": bootstrap,
            "group.id": GROUP,
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
            "session.timeout.ms": 6_000,
            "heartbeat.interval.ms": 1_000,
            "reconnect.backoff.max.ms": 1_000,
            "check.crcs": True,
            **settings_in(settings),
        }
    )
    subscribe(consumer)
    for _ in UntilTerminated():
        count = handle_records(consumer, 0.2)
        sys.stdout.flush()
        if count:
            commit(consumer)
    consumer.close()
    return 0


def subscribe(consumer: Consumer) -> None:
    consumer.subscribe(list(TOPICS), on_assign=lambda *_: say(ASSIGNED))


def handle_error(consumer: Consumer, error: KafkaError) -> None:
    """librdkafka does not repeat a failed OffsetFetch (librdkafka#5586). The partitions stay idle until the next assignment."""
    if "Failed to fetch committed offsets" in error.str():
        consumer.unsubscribe()
        subscribe(consumer)
    say(ERROR, f"poll failed: {error!r}")


def handle_records(consumer: Consumer, seconds: float) -> int:
    """Prints records for some time, and returns their number. `consume` could report a rebalance before the records that preceded it."""
    count, end = 0, time.monotonic() + seconds
    while time.monotonic() < end and (message := consumer.poll(seconds)) is not None:
        if message.error():
            handle_error(consumer, message.error())
        else:
            say(message.topic(), message.partition(), message.offset(), *name_of(message.value()))
            count += 1
    return count


def commit(consumer: Consumer) -> None:
    """Commits the offsets. If this fails, during a restart or a rebalance, the next commit includes them."""
    try:
        commit_when_loaded(consumer)
    except KafkaException as error:
        say(ERROR, f"commit failed: {error!r}")


def commit_when_loaded(consumer: Consumer) -> list[TopicPartition]:
    """librdkafka retries a commit only twice, 100 ms apart. A new coordinator can need longer for its log, also in Apache Kafka."""
    end = time.monotonic() + COORDINATOR_LOAD_SECONDS_MAX
    while True:
        try:
            return consumer.commit(asynchronous=False)
        except KafkaException as error:
            if error.args[0].code() != KafkaError.COORDINATOR_LOAD_IN_PROGRESS or time.monotonic() > end:
                raise


if __name__ == "__main__":
    sys.exit({"write": write, "read": read}[sys.argv[1]](*sys.argv[2:]))
