"""A member of the group: python -m tests.storage.flights.consumer BOOTSTRAP FILE. It appends a line to the file for every flight, and then commits.

A line contains partition, offset, and the number of the flight. When a member is killed after writing and before committing, the next one
handles the flight again. It can recognize the duplicate by the offset, because Kafka guarantees only `at least once`. SIGTERM stops it.
"""

import signal
import struct
import sys

from confluent_kafka import Consumer, KafkaException

from tests.harness.flights import GROUP, TOPIC, number_of

ROW = struct.Struct(">BQI")


class Member:
    """Polls, writes, and commits."""

    def __init__(self, bootstrap, path):
        self.rows = open(path, "ab")
        self.running = True
        self.consumer = Consumer(
            {
                "bootstrap.servers": bootstrap,
                "group.id": GROUP,
                "auto.offset.reset": "earliest",
                "enable.auto.commit": False,
                "session.timeout.ms": 6000,
                "heartbeat.interval.ms": 500,
                "reconnect.backoff.max.ms": 500,
                "topic.metadata.refresh.interval.ms": 1000,
                "check.crcs": True,
            }
        )
        self.consumer.subscribe([TOPIC])

    def stop(self, *_):
        """Ends the loop after the current round."""
        self.running = False

    def run(self):
        """Runs until it is stopped."""
        while self.running:
            messages = [message for message in self.consumer.consume(2_000, 0.2) if message.error() is None]
            self.handle(messages)
        self.consumer.close()

    def handle(self, messages):
        """Writes the lines to the file before their offsets are committed."""
        if not messages:
            return
        for message in messages:
            self.rows.write(ROW.pack(message.partition(), message.offset(), number_of(message.value())))
        self.rows.flush()
        self.commit()

    def commit(self):
        """Commits the offsets. The next commit corrects a failed one, for example after a rebalance or without a broker."""
        try:
            self.consumer.commit(asynchronous=False)
        except KafkaException as error:
            print(f"not committed: {error}", flush=True)


if __name__ == "__main__":
    member = Member(sys.argv[1], sys.argv[2])
    signal.signal(signal.SIGTERM, member.stop)
    member.run()
