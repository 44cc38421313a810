"""Numbered jobs on a tiered topic, and a worker in a share group with a back-off."""

import time

from confluent_kafka import AcknowledgeType, KafkaException, ShareConsumer

from tests.harness.coordinators import coordinator_of
from tests.harness.faults.workload import PROGRESS_SECONDS_MAX
from tests.harness.share_sessions import BACKOFF
from tests.harness.workloads.load import PARTITIONS
from tests.stress.soak.features.routines import Unavailable
from tests.stress.soak.features.shop import SECONDS_MAX

JOBS, WORKERS = "soak-jobs", "workers"
STEPS_SECONDS = [2, 10]
WORKERS_CONFIGS = {
    BACKOFF: ",".join(str(step * 1_000) for step in STEPS_SECONDS),
    "share.delivery.count.limit": 10,
    "share.auto.offset.reset": "earliest",
}
# The worker releases each such job once for each step. So some jobs wait at any time.
FAILING_JOB = 5
# The broker rounds its clock to milliseconds.
ROUNDING_SECONDS = 0.002


class Jobs:
    """The value of a job is its number. `last` is the number of the newest one."""

    def __init__(self, shop):
        self.shop = shop
        self.producer = None
        self.last = 0
        self.errors = []

    def submit(self):
        """Sends the next job. The producer repeats it without a time limit."""
        if self.producer is None:
            self.producer = self.shop.new_producer(**{"enable.idempotence": True, "message.timeout.ms": 0})
        self.last += 1
        self.producer.produce(JOBS, str(self.last), partition=self.last % PARTITIONS, on_delivery=self.note)

    def note(self, error, _):
        if error:
            self.errors.append(error)

    def flush(self):
        """Returns when all jobs are acknowledged."""
        if self.producer is not None and self.producer.flush(SECONDS_MAX):
            raise Unavailable(f"job {self.last} has no acknowledgement")
        assert self.errors == []

    def last_in(self, cluster):
        """The topic must have each job up to the returned number once."""
        numbers = sorted(int(it.value()) for it in cluster.read(JOBS))
        wrong = [(found, expected) for expected, found in enumerate(numbers, 1) if found != expected]
        assert not wrong, f"the topic has job {wrong[0][0]} instead of job {wrong[0][1]}"
        return len(numbers)

    def check_topic(self, cluster):
        last = self.last_in(cluster)
        assert last == self.last, f"the topic ends with job {last}, not with job {self.last}"
        return f"{last:,} jobs"


class Worker:
    """The only member of the group. Its notes are by the number of a job, and have monotonic times.

    `finished_at` has the time before the first request to accept the job. Only a confirmed acknowledgement binds the broker:
    `accepted` has the jobs that must not return, and `due_at` the end of the wait of each released job.
    """

    def __init__(self, cluster, counts):
        self.cluster, self.counts = cluster, counts
        self.consumer = None
        self.finished_at, self.due_at = {}, {}
        self.accepted = set()

    def work(self):
        """Handles the jobs of one poll."""
        if self.consumer is None:
            member = {"group.id": WORKERS, "share.acknowledgement.mode": "explicit", "log_level": 0}
            self.consumer = ShareConsumer(
                self.cluster.librdkafka() | {"bootstrap.servers": self.cluster.bootstrap} | member
            )
            self.consumer.subscribe([JOBS])

        try:
            self.handle(list(self.consumer.poll(0.5)))
        except KafkaException as error:
            if error.args[0].fatal():
                raise
            raise Unavailable(error) from error

    def handle(self, jobs):
        now = time.monotonic()
        for job in jobs:
            self.check_delivery(job, now)
            self.consumer.acknowledge(job, AcknowledgeType.RELEASE if fails(job) else AcknowledgeType.ACCEPT)
            if not fails(job):
                self.finished_at.setdefault(int(job.value()), now)

        results = self.consumer.commit_sync(SECONDS_MAX) if jobs else {}
        confirmed = {place.partition for place, error in results.items() if error is None}
        for job in jobs:
            if job.partition() in confirmed:
                self.note_confirmed(job, now)

    def check_delivery(self, job, now):
        assert not job.error(), f"the worker has received an error: {job.error()}"
        number = int(job.value())
        assert number not in self.accepted, f"job {number} returns, although the broker has confirmed its acceptance"

        if due_at := self.due_at.pop(number, None):
            # A new leader counts the wait from its election, and the former leader can confirm a release after that.
            is_in_time = now >= due_at - ROUNDING_SECONDS or self.has_new_leader(job)
            assert is_in_time, f"the retry of job {number} is {due_at - now:.3f} s early"
            self.counts["jobs that have waited"] += 1

    def has_new_leader(self, job):
        """Whether a broker knows of an election since the job was written."""
        views = filter(None, (node.partitions(JOBS) for node in self.cluster.running_brokers()))
        return any(view[JOBS, job.partition()].epoch > job.leader_epoch() for view in views)

    def note_confirmed(self, job, sent_at):
        number = int(job.value())
        if fails(job):
            self.due_at[number] = sent_at + STEPS_SECONDS[job.delivery_count() - 1]
            return

        self.accepted.add(number)
        self.counts["jobs that have passed a waiting job"] += any(
            waiting < number and (number - waiting) % PARTITIONS == 0 for waiting in self.due_at
        )

    def lags(self):
        request = {"groups": [{"group_id": WORKERS, "topics": None}]}
        (group,) = coordinator_of(self.cluster, WORKERS).ask("DescribeShareGroupOffsets", 1, request)["groups"]
        return [row["lag"] for topic in group["topics"] for row in topic["partitions"]]

    def drain(self):
        """Works until the group has no lag, and leaves it."""

        def is_done():
            try:
                self.work()
            except Unavailable:
                return False
            return self.lags() == [0] * PARTITIONS

        try:
            self.cluster.until(is_done, "the share group has no lag", PROGRESS_SECONDS_MAX)
        finally:
            self.close()

    def close(self):
        consumer, self.consumer = self.consumer, None
        if consumer is not None:
            consumer.close()

    def check_finished(self, numbers):
        skipped = sorted(set(numbers) - self.finished_at.keys())
        assert not skipped, f"the share group has skipped {len(skipped)} jobs: {skipped[:10]}"
        return f"{len(numbers):,} jobs"


def fails(job):
    return int(job.value()) % FAILING_JOB == 0 and job.delivery_count() <= len(STEPS_SECONDS)
