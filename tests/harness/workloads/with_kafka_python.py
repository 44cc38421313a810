"""kafka-python: python -m tests.harness.workloads.with_kafka_python write BOOTSTRAP WRITER RATE, or read BOOTSTRAP."""

import sys
import time
from collections.abc import Iterable

from kafka import ConsumerRebalanceListener, KafkaConsumer, KafkaProducer, TopicPartition
from kafka.errors import KafkaConnectionError, KafkaError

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


def keywords(settings: Iterable[str], **defaults: object) -> dict[str, object]:
    """Returns the keyword arguments of a client."""
    return defaults | {key.replace(".", "_"): value for key, value in settings_in(settings).items()}


class Rebalances(ConsumerRebalanceListener):
    """Prints each new assignment."""

    def on_partitions_revoked(self, revoked: Iterable[TopicPartition]) -> None:
        pass

    def on_partitions_assigned(self, assigned: Iterable[TopicPartition]) -> None:
        say(ASSIGNED)


class Writer:
    """Sends records at a limited rate, and exits if the broker does not accept one."""

    def __init__(self, bootstrap: str, writer: str, settings: Iterable[str]) -> None:
        self.writer = writer
        self.refused = []
        self.producer = KafkaProducer(
            **keywords(
                settings,
                bootstrap_servers=bootstrap,
                enable_idempotence=True,
                compression_type="gzip",
                linger_ms=5,
                delivery_timeout_ms=DELIVERY_MS_MAX,
                reconnect_backoff_max_ms=1_000,
            )
        )

    def send(self, number: int) -> None:
        topic, partition = place_of(number)
        future = self.producer.send(topic, value_of(self.writer, number), str(number).encode(), partition=partition)
        future.add_callback(lambda place: say(place.topic, place.partition, place.offset, number))
        future.add_errback(lambda error: self.refused.append((number, error)))

    def run(self, rate: str) -> int:
        """Writes until SIGTERM, and returns the number of rejected records."""
        pace = Pace(int(rate))
        for _ in UntilTerminated():
            for number in pace.due():
                self.send(number)
            if self.refused:
                sys.exit(f"the broker did not accept these records: {self.refused[:3]}")
            sys.stdout.flush()
            time.sleep(0.05)
        self.producer.flush(DELIVERY_MS_MAX / 1_000)
        return len(self.refused)


def write(bootstrap: str, writer: str, rate: str, *settings: str) -> int:
    """Writes until SIGTERM, and returns the exit code."""
    return Writer(bootstrap, writer, settings).run(rate)


def read(bootstrap: str, *settings: str) -> int:
    """Reads until SIGTERM, and returns the exit code."""
    consumer = KafkaConsumer(
        **keywords(
            settings,
            bootstrap_servers=bootstrap,
            group_id=GROUP,
            auto_offset_reset="earliest",
            enable_auto_commit=False,
            session_timeout_ms=6_000,
            heartbeat_interval_ms=1_000,
            reconnect_backoff_max_ms=1_000,
        )
    )
    consumer.subscribe(list(TOPICS), listener=Rebalances())
    # Without metadata, the client assigns no partitions and joins again. If a poll times out during that SyncGroup, it never completes the join.
    consumer.topics()
    for _ in UntilTerminated():
        polled = poll(consumer)
        for records in polled.values():
            for record in records:
                say(record.topic, record.partition, record.offset, *name_of(record.value))
        sys.stdout.flush()
        if polled:
            commit(consumer)
    consumer.close(autocommit=False)
    return 0


def poll(consumer: KafkaConsumer) -> dict[TopicPartition, list]:
    """Returns records by partition. The client raises an error if a broker dies while it looks for its coordinator."""
    try:
        return consumer.poll(timeout_ms=200, max_records=1_000)
    except KafkaConnectionError as error:
        say(ERROR, f"poll failed: {error!r}")
        return {}


def commit(consumer: KafkaConsumer) -> None:
    """Commits the offsets. If this fails, during a restart or a rebalance, the next commit includes them."""
    try:
        consumer.commit()
    except KafkaError as error:
        say(ERROR, f"commit failed: {error!r}")


if __name__ == "__main__":
    sys.exit({"write": write, "read": read}[sys.argv[1]](*sys.argv[2:]))
