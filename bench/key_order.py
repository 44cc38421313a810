"""The time to drain a backlog in one partition: a consumer group, and then 16 members of a share group with key order.

The records have 1,000 random keys, and each record takes 10 ms. The clients are librdkafka's, and the broker and the share consumers have
default settings. Each time starts before the members join. `SCALE` multiplies the 20,000 records. Exits with 1 if the target is missed.
"""

import os
import re
import sys
import tempfile
import time
import urllib.request
from collections import Counter

from confluent_kafka import Consumer

from tests.harness.broker import Broker
from tests.harness.checks import same
from tests.harness.keyed_jobs import KeyedJobs
from tests.harness.ports import reserve_port

RECORDS = round(20_000 * float(os.environ.get("SCALE", "1")))
KEYS, MEMBERS, WORK_SECONDS, TARGET = 1_000, 16, 0.01, 10


def start_consumer(jobs):
    """A consumer group gives the partition to one member, so further members would only add rebalances."""

    def consume():
        with Consumer(jobs.settings | {"group.id": jobs.name, "auto.offset.reset": "earliest"}) as consumer:
            consumer.subscribe([jobs.name])
            while not jobs.stopping.is_set():
                if (message := consumer.poll(0.2)) is not None:
                    jobs.process(message, 0, WORK_SECONDS)

    jobs.start(consume)


def sent_bytes(port, topic):
    with urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics") as response:
        return float(
            re.search(rf'brokertopicmetrics_bytesout_total{{topic="{topic}"}} (\S+)', response.read().decode())[1]
        )


def drain(broker, port, name, start):
    """Prints a row, and returns the seconds. Fails unless the members process each record once, and each key in order."""
    with KeyedJobs(broker.bootstrap, name) as jobs:
        jobs.produce(RECORDS, KEYS)
        begin = time.time_ns()
        start(jobs)
        jobs.await_numbers(range(RECORDS), seconds=60 + 2 * RECORDS * WORK_SECONDS)
    jobs.check_order()
    same(len(jobs.done), RECORDS)
    seconds = (max(job.end for job in jobs.done) - begin) / 1e9
    first = (min(job.begin for job in jobs.done) - begin) / 1e9
    counts = Counter(job.member for job in jobs.done).values()
    print(
        f"| {name} | {seconds:.1f} | {first:.1f} | {len(counts)} | {min(counts):,} to {max(counts):,} | {sent_bytes(port, name) / RECORDS:.0f} |",
        flush=True,
    )
    return seconds


def main():
    port = reserve_port()
    print(
        "| group | seconds | … until the first record | busy members | records of a member | bytes sent for each record |\n|---|"
        + "--:|" * 5
    )
    with (
        tempfile.TemporaryDirectory(prefix="yeoul-bench-") as home,
        Broker(home, properties={"yeoul.http.listener": f"127.0.0.1:{port}"}) as broker,
    ):
        serial = drain(broker, port, "consumer-group", start_consumer)
        parallel = drain(broker, port, "share-group", lambda jobs: jobs.start_members(MEMBERS, WORK_SECONDS))
    print(
        f"\nThe share group kept the order of each key, and was {serial / parallel:.1f}× as fast. The target is {TARGET}×."
    )
    return serial / parallel < TARGET


if __name__ == "__main__":
    sys.exit(main())
