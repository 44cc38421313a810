"""Applications that run until a test kills them: python -m tests.storage.tiering.services billing|worker BOOTSTRAP [SECONDS_FOR_A_JOB]"""

import sys
import time

from confluent_kafka import Consumer, Producer, ShareConsumer

from tests.harness.checks import check, same
from tests.harness.clusters import SECONDS_MAX


def billing(settings):
    """Copies each order to two topics, and commits its offset in the same transaction."""
    producer = Producer(settings | {"transactional.id": "billing"})
    producer.init_transactions(SECONDS_MAX)
    consumer = Consumer(
        settings
        | {"group.id": "billing", "auto.offset.reset": "earliest", "enable.auto.commit": False, "fetch.wait.max.ms": 10}
    )
    consumer.subscribe(["orders"])
    while True:
        orders = consumer.consume(50, 0.02)
        if not orders:
            continue
        producer.begin_transaction()
        for order in orders:
            check(not order.error(), f"the consumer has failed: {order.error()}")
            for topic in ("invoices", "ledger"):
                producer.produce(topic, order.value(), order.value(), partition=order.partition())
        positions = [it for it in consumer.position(consumer.assignment()) if it.offset >= 0]
        producer.send_offsets_to_transaction(positions, consumer.consumer_group_metadata(), SECONDS_MAX)
        producer.commit_transaction(SECONDS_MAX)


def worker(settings, seconds_for_a_job):
    """Writes a result for each job. The next poll acknowledges the jobs. The group starts at the latest offsets, as by default."""
    producer = Producer(settings | {"enable.idempotence": True})
    consumer = ShareConsumer(settings | {"group.id": "workers", "max.poll.records": 20, "fetch.wait.max.ms": 10})
    consumer.subscribe(["jobs"])
    while True:
        errors = []
        for job in consumer.poll(0.1):
            check(not job.error(), f"the consumer has failed: {job.error()}")
            time.sleep(float(seconds_for_a_job))
            producer.produce(
                "results",
                job.value(),
                partition=job.partition(),
                on_delivery=lambda error, _, errors=errors: errors.append(error),
            )
        same((producer.flush(SECONDS_MAX), list(filter(None, errors))), (0, []))


if __name__ == "__main__":
    name, bootstrap, *arguments = sys.argv[1:]
    {"billing": billing, "worker": worker}[name]({"bootstrap.servers": bootstrap, "log_level": 3}, *arguments)
