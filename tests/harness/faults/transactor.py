"""Transactions of librdkafka, which uses transaction version 1. Transactor.java has the same roles with version 2.

    mix BOOTSTRAP TOPICS STOP_FILE PAUSE_MS NAME

Polls and sends at random in each transaction, and then commits it, aborts it, or replaces the producer. The consumer reads all partitions.
Each transaction stays open for PAUSE_MS, which limits the load.
Only the consumer continues once the file exists. A value is "NAME NUMBER". Times are nanoseconds of the machine's monotonic clock. Output:

    NAME sent PARTITION OFFSET NUMBER                        NAME polled PARTITION OFFSET PRODUCER NUMBER TIME
    NAME ended OUTCOME FIRST_NUMBER END_NUMBER COMMIT_TIME   NAME failed ERROR                 NAME stopped

    relay BOOTSTRAP SOURCE TARGET TRANSACTIONAL_ID

Copies records as a member of the group SOURCE. Prints `committed` after each transaction.

The variable CLIENT_SETTINGS can have further settings for all clients, with KEY=VALUE in each line.
"""

import os
import random
import sys
import threading
import time
from concurrent.futures import Future
from contextlib import closing
from pathlib import Path
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition

from tests.harness.workloads.load import PARTITIONS, UntilTerminated, settings_in

RELAYED_RECORDS_MAX = 500
SECONDS_MAX = 20
CLIENT = {
    "socket.timeout.ms": 3_000,
    "topic.metadata.refresh.interval.ms": 1_000,
    "metadata.max.age.ms": 900_000,
    "reconnect.backoff.max.ms": 500,
}
CLIENT |= settings_in(os.environ.get("CLIENT_SETTINGS", "").splitlines())


def new_producer(bootstrap: str, transactional_id: str) -> Producer:
    producer = Producer(
        CLIENT
        | {
            "bootstrap.servers": bootstrap,
            "transactional.id": transactional_id,
            "transaction.timeout.ms": 8_000,
            "request.timeout.ms": 2_000,
            "partitioner": "murmur2",
        }
    )  # Java sends each key to the same partition.
    producer.init_transactions(SECONDS_MAX)
    return producer


def new_consumer(bootstrap: str, group: str) -> Consumer:
    return Consumer(
        CLIENT
        | {
            "bootstrap.servers": bootstrap,
            "group.id": group,
            "isolation.level": "read_committed",
            "enable.auto.commit": False,
            "auto.offset.reset": "earliest",
            "session.timeout.ms": 3_000,
            "heartbeat.interval.ms": 300,
            "fetch.queue.backoff.ms": 10,
        }
    )


def send_offsets(producer: Producer, offsets: list[TopicPartition], membership: object) -> None:
    """The call can hang after the group coordinator has left the metadata (librdkafka#5511), and ignores its timeout (librdkafka#5456)."""

    def call() -> None:
        try:
            outcome.set_result(producer.send_offsets_to_transaction(offsets, membership, SECONDS_MAX))
        except KafkaException as error:
            outcome.set_exception(error)

    outcome = Future()
    threading.Thread(target=call, daemon=True).start()
    outcome.result(SECONDS_MAX)


class Mix:
    """The role `mix`."""

    def __init__(self, bootstrap: str, topics: str, stop_file: str, pause_ms: str, name: str) -> None:
        self.bootstrap, self.topics, self.stop_file, self.name = bootstrap, topics.split(","), Path(stop_file), name
        self.consumer = new_consumer(bootstrap, name)
        self.consumer.assign(
            [TopicPartition(topic, index, OFFSET_BEGINNING) for topic in self.topics for index in range(PARTITIONS)]
        )
        self.producer, self.number, self.pause = None, 0, int(pause_ms) / 1_000

    def say(self, *words: object) -> None:
        print(self.name, *words, flush=True)

    def run(self) -> None:
        while not self.stop_file.exists():
            self.transact()
        self.say("stopped")
        for _ in UntilTerminated():
            self.poll()

    def transact(self) -> None:
        """Runs a transaction to a random end, and prints its outcome."""
        first, outcome, commit_time = self.number, "aborted", 0
        try:
            self.begin_and_fill()
            time.sleep(self.pause)
            choice = random.random()
            if choice < 0.75:
                outcome, commit_time = "unknown", time.monotonic_ns()
                self.producer.commit_transaction(SECONDS_MAX)
                outcome = "committed"
            # An abort discards the batches that wait for a retry, and librdkafka reuses their sequence numbers. If such a batch is already
            # in the log, the leader takes the next batch for its duplicate. The flush prevents this loss.
            elif choice < 0.98 and self.producer.flush(SECONDS_MAX) == 0:
                self.producer.abort_transaction(SECONDS_MAX)
            else:
                self.producer = None
        except KafkaException as error:
            print(error, file=sys.stderr)
            self.say("failed", error.args[0].name())
            self.producer = None
        self.say("ended", outcome, first, self.number, commit_time)

    def begin_and_fill(self) -> None:
        if self.producer is None:
            self.producer = new_producer(self.bootstrap, self.name)
        self.producer.begin_transaction()
        for step in random.choices([self.send, self.poll], k=random.randint(1, 8)):
            step()

    def send(self) -> None:
        def delivered(error: KafkaError | None, message: Message, number: int = self.number) -> None:
            if not error:
                self.say("sent", f"{message.topic()}-{message.partition()}", message.offset(), number)

        self.producer.produce(
            random.choice(self.topics),
            f"{self.name} {self.number}",
            partition=random.randrange(PARTITIONS),
            on_delivery=delivered,
        )
        self.number += 1

    def poll(self) -> None:
        end = time.monotonic() + 0.05
        while time.monotonic() < end and (message := self.consumer.poll(0.05)) is not None:
            if not message.error():
                self.say(
                    "polled",
                    f"{message.topic()}-{message.partition()}",
                    message.offset(),
                    message.value().decode(),
                    time.monotonic_ns(),
                )


class Relay:
    """The role `relay`."""

    def __init__(self, bootstrap: str, source: str, target: str, transactional_id: str) -> None:
        self.bootstrap, self.source, self.target, self.transactional_id = bootstrap, source, target, transactional_id
        self.messages, self.membership = [], None

    def run(self) -> None:
        """After an error, new clients continue at the committed offsets."""
        until_terminated = UntilTerminated()
        for _ in until_terminated:
            try:
                self.run_member(new_producer(self.bootstrap, self.transactional_id), until_terminated)
            except (KafkaException, TimeoutError) as error:
                print(repr(error), file=sys.stderr)

    def run_member(self, producer: Producer, until_terminated: UntilTerminated) -> None:
        with closing(new_consumer(self.bootstrap, self.source)) as consumer:
            consumer.subscribe([self.source], on_assign=self.rebalance, on_revoke=self.rebalance)
            for _ in until_terminated:
                self.poll(consumer)
                if self.messages:
                    self.copy(producer)

    def rebalance(self, consumer: Consumer, _: Any) -> None:
        """The records of an earlier generation must not be committed in the new generation."""
        self.messages, self.membership = [], consumer.consumer_group_metadata()

    def poll(self, consumer: Consumer) -> None:
        self.messages = []
        while len(self.messages) < RELAYED_RECORDS_MAX and (message := consumer.poll(0.05)) is not None:
            if message.error():  # librdkafka does not repeat a failed OffsetFetch, so this member would stay idle.
                raise KafkaException(message.error())
            self.messages.append(message)

    def copy(self, producer: Producer) -> None:
        producer.begin_transaction()
        for message in self.messages:
            producer.produce(self.target, message.value(), message.key())
        ends = {message.partition(): message.offset() + 1 for message in self.messages}
        send_offsets(producer, [TopicPartition(self.source, *end) for end in ends.items()], self.membership)
        producer.commit_transaction(SECONDS_MAX)
        print("committed", flush=True)


if __name__ == "__main__":
    {"mix": Mix, "relay": Relay}[sys.argv[1]](*sys.argv[2:]).run()
