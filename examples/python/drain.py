"""Four workers drain a lag of 200 jobs, each of which takes 20 ms. Compares a consumer group, more partitions, and an ordered share group.

In the last run, all jobs fail during the first second. The share group retries them after a back-off.
"""

import os
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import AcknowledgeType, Consumer, Producer, ShareConsumer
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic

SERVERS = {"bootstrap.servers": os.environ.get("BOOTSTRAP_SERVERS", "127.0.0.1:9092")}
WORKERS, JOBS, KEYS, JOB_SECONDS = 4, 200, 40, 0.02
DELIVERIES_MAX = 5
admin = AdminClient(SERVERS)


def write_jobs(name, partitions):
    admin.create_topics([NewTopic(name, partitions)])[name].result()
    # A share group hands out whole batches, so they must be small.
    producer = Producer({**SERVERS, "batch.num.messages": 5})
    for job in range(JOBS):
        producer.produce(name, str(job), key=str(job % KEYS), partition=job % partitions)
    producer.flush()


def consumer_group(name):
    """Returns the members, and a function that fetches the next jobs of a member."""
    settings = {**SERVERS, "group.id": name, "auto.offset.reset": "earliest", "heartbeat.interval.ms": 100}
    return [Consumer(settings) for _ in range(WORKERS)], lambda member: member.consume(1, 0.1)


def share_group(name):
    """The same for a share group. Its order and its retries are settings of the group."""
    changes = {
        "share.delivery.count.limit": str(DELIVERIES_MAX),
        "yeoul.share.order": "key",
        "yeoul.share.retry.backoff.ms": "200,500,1000",
    }
    entries = [ConfigEntry(key, value, incremental_operation=AlterConfigOpType.SET) for key, value in changes.items()]
    group = ConfigResource("group", name, incremental_configs=entries)
    admin.incremental_alter_configs([group])[group].result()
    settings = {
        **SERVERS,
        "group.id": name,
        "max.poll.records": 5,
        "share.acknowledgement.mode": "explicit",
        "log_level": 3,
    }  # librdkafka warns that this client is a preview
    return [ShareConsumer(settings) for _ in range(WORKERS)], lambda member: member.poll(0.1)


def drain(group, partitions, outage_seconds=0):
    """Prints the time from the first job to the last, and the number of workers that received jobs."""
    name = f"drain-{uuid.uuid4().hex[:8]}"
    write_jobs(name, partitions)
    members, fetch = group(name)
    started, finished, dropped, busy = [], {}, set(), set()

    def process(member, job):
        started.append(time.monotonic())
        if time.monotonic() < started[0] + outage_seconds:
            member.acknowledge(job, AcknowledgeType.RELEASE)
            if job.delivery_count() == DELIVERIES_MAX:
                dropped.add(int(job.value()))
            return

        time.sleep(JOB_SECONDS)
        finished[int(job.value())] = time.monotonic()
        busy.add(threading.get_ident())
        if group is share_group:
            member.acknowledge(job, AcknowledgeType.ACCEPT)

    def work(member):
        member.subscribe([name])
        while len(finished) + len(dropped) < JOBS:
            for job in fetch(member):
                process(member, job)
        member.close()

    with ThreadPoolExecutor(WORKERS) as pool:
        list(pool.map(work, members))
    admin.delete_topics([name])[name].result()
    assert not dropped, f"the outage dropped {len(dropped)} jobs"
    assert all(finished[job - KEYS] < finished[job] for job in range(KEYS, JOBS)), "a key lost its order"
    seconds = max(finished.values()) - started[0]
    print(f"{group.__name__:<16}{partitions:<12}{f'{outage_seconds} s':<8}{len(busy)} of {WORKERS:<9}{seconds:.1f}")


print("GROUP           PARTITIONS  OUTAGE  BUSY-WORKERS  SECONDS")
drain(consumer_group, partitions=1)
drain(consumer_group, partitions=WORKERS)
drain(share_group, partitions=1)
drain(share_group, partitions=1, outage_seconds=1)
