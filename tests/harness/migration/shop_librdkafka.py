"""Clients of librdkafka with its default timeouts and retries. The argument is their settings as JSON. shop.py describes the commands.

A writer sends rounds with a record for each partition. The key is `WRITER-PARTITION`, and the values of a key count from 1.
Aborted records have the value `aborted`.
"""

import itertools
import json
import os
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from typing import Any

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer

ORDERS, PARTITIONS = "shop.orders", 3
COORDINATOR_MOVES = {
    KafkaError.COORDINATOR_LOAD_IN_PROGRESS,
    KafkaError.COORDINATOR_NOT_AVAILABLE,
    KafkaError.NOT_COORDINATOR,
}


class Load:
    """The clients, each in a thread. The methods up to `status` are the commands."""

    def __init__(self, settings: dict) -> None:
        self.settings, self.threads, self.is_draining, self.pause_seconds = settings, {}, False, 0
        self.records, self.longest_ms, self.errors = {}, {}, []

    def write(self) -> None:
        self.start("librdkafka-idempotent", self.write_idempotently)
        self.start("librdkafka-transactional", self.write_transactions)

    def read(self) -> None:
        for protocol in ("classic", "consumer"):
            self.start(f"librdkafka-{protocol}", self.read_in_group, protocol)

    def pace(self, millis: str) -> None:
        self.pause_seconds = int(millis) / 1000

    def drain(self) -> None:
        self.is_draining = True

    def status(self) -> dict:
        longest, self.longest_ms = self.longest_ms, {}
        running = [name for name, thread in self.threads.items() if thread.is_alive()]
        return {"running": running, "records": self.records, "longest_ms": longest, "errors": self.errors}

    def start(self, name: str, client: Callable[..., None], *arguments: Any) -> None:
        """Runs `client(name, *arguments)` in a thread, and notes its error."""

        def run() -> None:
            try:
                client(name, *arguments)
            except Exception as error:  # the test reports each error
                self.errors.append(f"{name}: {error!r}")

        self.records[name], self.threads[name] = 0, threading.Thread(target=run)
        self.threads[name].start()

    def note_wait(self, name: str, seconds: float) -> None:
        self.longest_ms[name] = max(self.longest_ms.get(name, 0), round(seconds * 1000))

    def write_idempotently(self, name: str) -> None:
        def delivered(error: KafkaError | None, message: Message) -> None:
            if error:
                self.errors.append(f"{name}: {error!r}")
            else:
                self.note_wait(name, message.latency())
                self.records[name] += 1

        producer = Producer({**self.settings, "enable.idempotence": True, "on_delivery": delivered})
        for number in self.rounds(producer.poll):
            send_round(producer, name, str(number))
        producer.flush()

    def write_transactions(self, name: str) -> None:
        producer = Producer({**self.settings, "transactional.id": f"shop.{name}"})
        producer.init_transactions()
        for number in self.rounds(time.sleep):
            begin, aborts = time.monotonic(), number % 4 == 0
            producer.begin_transaction()
            send_round(producer, name, "aborted" if aborts else str(self.records[name] // PARTITIONS + 1))
            if aborts:
                producer.flush()
                producer.abort_transaction()
            else:
                producer.commit_transaction()
                self.records[name] += PARTITIONS
            self.note_wait(name, time.monotonic() - begin)

    def rounds(self, wait: Callable[[float], object]) -> Iterator[int]:
        """A new pace also applies to the current pause."""
        for number in itertools.takewhile(lambda _: not self.is_draining, itertools.count(1)):
            yield number
            begin = time.monotonic()
            while not self.is_draining and time.monotonic() - begin < self.pause_seconds:
                wait(min(self.pause_seconds, 0.05))

    def read_in_group(self, name: str, protocol: str) -> None:
        consumer = Consumer(
            {
                **self.settings,
                "group.id": f"shop.{name}",
                "group.protocol": protocol,
                "auto.offset.reset": "earliest",
                "enable.auto.commit": False,
                "fetch.min.bytes": 10_000,
                "fetch.wait.max.ms": 1_500,
            }
        )
        consumer.subscribe([ORDERS])
        counts = Counter()
        while True:
            messages = consumer.consume(500, 1)
            for message in messages:
                if message.error():
                    raise KafkaException(message.error())
                counts[message.key()] += 1
                if message.value() != b"%d" % counts[message.key()]:
                    raise ValueError(
                        f"expected {counts[message.key()]} for {message.key()}, but read {message.value()} at {message.offset()}"
                    )
            if messages:
                commit(consumer)
            self.records[name] += len(messages)


def commit(consumer: Consumer) -> None:
    """librdkafka gives up after two retries while a coordinator moves, also with Apache Kafka alone. The next commit includes the offsets."""
    try:
        consumer.commit(asynchronous=False)
    except KafkaException as error:
        if error.args[0].code() not in COORDINATOR_MOVES:
            raise


def send_round(producer: Producer, name: str, value: str) -> None:
    for partition in range(PARTITIONS):
        producer.produce(ORDERS, value, f"{name}-{partition}", partition)


if __name__ == "__main__":
    load = Load(json.loads(sys.argv[1]))
    for line in sys.stdin:
        command, *words = line.split()
        print(json.dumps({"result": getattr(load, command)(*words)}), flush=True)
    os._exit(0)
