"""A worker of the share group `workers`. `worker.py N` exits after it has accepted or rejected N jobs.

The broker retries each released job after a back-off: see docs/how-to/develop/share-groups.md.
"""

import functools
import math
import os
import sys
import time

from confluent_kafka import AcknowledgeType, KafkaException, ShareConsumer

SERVERS = {"bootstrap.servers": os.environ.get("BOOTSTRAP_SERVERS", "127.0.0.1:9092")}


@functools.cache
def outage_end():
    """The simulated database is down for five seconds from its first use."""
    return time.monotonic() + 5


def process(job):
    """Replace this with your work. It must be idempotent, because a job can arrive twice."""
    if job not in (b"invoice", b"mail"):
        raise ValueError("unknown job")
    if job == b"invoice" and time.monotonic() < outage_end():
        raise ConnectionError("the database is down")


def attempt(job):
    """Returns the acknowledgement for a job, and the reason."""
    try:
        process(job)
    except ValueError as error:  # No retry can help.
        return AcknowledgeType.REJECT, error
    except Exception as error:
        return AcknowledgeType.RELEASE, error
    return AcknowledgeType.ACCEPT, "done"


remaining = int(sys.argv[1]) if len(sys.argv) > 1 else math.inf
# At a higher log level, librdkafka warns that this client is a preview.
settings = {**SERVERS, "group.id": "workers", "share.acknowledgement.mode": "explicit", "log_level": 3}

with ShareConsumer(settings) as consumer:
    consumer.subscribe(["jobs"])
    while remaining > 0:
        for record in consumer.poll(1):
            if record.error():
                raise KafkaException(record.error())

            outcome, reason = attempt(record.value())
            consumer.acknowledge(record, outcome)
            print(f"offset {record.offset()}, delivery {record.delivery_count()}: {outcome.name} ({reason})")
            if outcome != AcknowledgeType.RELEASE:
                remaining -= 1

        for partition, error in consumer.commit_sync().items():
            if error:
                print(f"Jobs of partition {partition.partition} can arrive again: {error}", file=sys.stderr)
