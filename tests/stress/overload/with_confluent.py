"""with_confluent.py BOOTSTRAP TOPIC SECONDS [RATE]: sends records with librdkafka's default settings, as fast as possible or at a rate.

Prints the result as JSON. Only librdkafka counts the requests that timed out and were repeated.
"""

import json
import os
import sys
import time
from collections import Counter

from confluent_kafka import Producer

RECORD_BYTES = 10_000
PACED_RECORD_BYTES = 100
FLUSH_SECONDS_MAX = 310  # message.timeout.ms is 300 s


class Load:
    """A producer and what it was told."""

    def __init__(self, bootstrap, topic, rate):
        self.topic, self.rate = topic, rate
        self.waits, self.errors, self.request_timeouts, self.seconds = [], Counter(), 0, 0
        self.value = os.urandom(PACED_RECORD_BYTES if rate else RECORD_BYTES)
        self.producer = Producer(
            {"bootstrap.servers": bootstrap, "statistics.interval.ms": 1_000, "stats_cb": self.note_statistics}
        )

    def note_statistics(self, text):
        self.request_timeouts = sum(broker["req_timeouts"] for broker in json.loads(text)["brokers"].values())

    def run(self, seconds):
        begin, sent = time.monotonic(), 0
        while time.monotonic() < begin + seconds:
            if self.rate and sent > (time.monotonic() - begin) * self.rate:
                self.producer.poll(0.001)
                continue
            self.send()
            sent += 1
        self.errors["unanswered"] = self.producer.flush(FLUSH_SECONDS_MAX)
        self.seconds = time.monotonic() - begin

    def send(self):
        begin = time.monotonic()

        def answered(error, _):
            if error is None:
                self.waits.append(time.monotonic() - begin)
            else:
                self.errors[error.name()] += 1

        try:
            self.producer.produce(self.topic, self.value, on_delivery=answered)
            self.producer.poll(0)
        except BufferError:
            self.producer.poll(0.01)

    def result(self):
        self.errors["request timeouts"] = self.request_timeouts
        waits = sorted(self.waits) or [0]
        at = {"p50": len(waits) // 2, "p99": len(waits) * 99 // 100, "max": -1}
        milliseconds = {name: round(waits[index] * 1_000) for name, index in at.items()}
        return {
            "bytes": len(self.waits) * len(self.value),
            "seconds": self.seconds,
            "errors": +self.errors,
            **milliseconds,
        }


def main(bootstrap, topic, seconds, rate="0"):
    load = Load(bootstrap, topic, int(rate))
    load.run(int(seconds))
    print(json.dumps(load.result()))


if __name__ == "__main__":
    main(*sys.argv[1:])
