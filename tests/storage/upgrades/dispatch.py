"""The part of the shop that has a topic with puts, and a share group in which a job waits for its retry."""

import json

from confluent_kafka import AcknowledgeType, ShareConsumer

from tests.harness.clusters import SECONDS_MAX
from tests.harness.dead_letters import configure_group
from tests.harness.puts import Stock, delivery, order
from tests.harness.share_sessions import BACKOFF

SHELF, JOBS, WORKERS = "shelf", "jobs", "workers"
ACCEPTED, WAITING = "accepted", "waiting"
HOUR_MS = 3_600_000


class Dispatch:
    """`values` has the acknowledged values of the shelf. `jobs` has the state of each job, by its value and in the order of the log."""

    def __init__(self, cluster, values, jobs):
        self.cluster, self.values, self.jobs = cluster, dict(values), dict(jobs)

    def listed(self):
        """The sections for the archive's list."""
        return {SHELF: self.values, JOBS: self.jobs}

    def create(self):
        """A deleted order leaves a tombstone. The waiting job lies between finished ones."""
        shelf = Stock(self.cluster, SHELF)
        shelf.decide([*delivery(pen=100, ink=50), {"key": "order/0", "value": "old"}])
        shelf.decide([{"key": "order/0", "delete": True}])
        self.values = {"pen": "100", "ink": "50"}
        self.sell()

        self.cluster.create_topic(JOBS, partitions=1)
        configure_group(self.cluster[1], WORKERS, {BACKOFF: HOUR_MS, "share.auto.offset.reset": "earliest"})
        with self.worker() as worker:
            self.add_jobs(worker, ACCEPTED, WAITING, ACCEPTED)

    def sell(self):
        """The shelf must have its values, remember its last order, and continue its sums."""
        shelf = Stock(self.cluster, SHELF, is_new=False)
        number = sum(key.startswith("order/") for key in self.values) + 1
        if number > 1:
            assert shelf.decide(order(number - 1, pen=2, ink=1))["reason"] == "exists"
        sums = {"pen": str(int(self.values["pen"]) - 2), "ink": str(int(self.values["ink"]) - 1)}

        assert shelf.decide(order(number, pen=2, ink=1))["sums"] == sums

        self.values |= sums | {f"order/{number}": json.dumps({"pen": 2, "ink": 1})}
        assert shelf.values() == self.values

    def start_ledger(self):
        """The shelf has level 1, and must keep its sums when it gets ids and holds."""
        shelf = Stock(self.cluster, SHELF, is_new=False)
        assert "yeoul.put.version=2" in shelf.put(delivery(pen=1), 409, id="delivery")["message"]
        # The command omits its own id, but never a given one.
        assert shelf.run("put", "pen", "--add", 0).stdout == f"pen\t{self.values['pen']}\n"
        assert "yeoul.put.version=2" in shelf.run("put", "pen", "--add", 1, "--id", "delivery", code=1).stderr

        self.cluster.yeoul("features", "upgrade", "--feature", "yeoul.put.version=2")
        left = {"pen": str(int(self.values["pen"]) - 1)}
        key = "hold/1"
        expires = {"after_ms": 1, "writes": [{"key": key, "delete": True}, *delivery(pen=1)]}
        writes = [{"key": key, "value": "held", "expires": expires}, *delivery(pen=-1)]
        assert shelf.decide(writes, id="hold")["sums"] == left
        self.cluster.until(lambda: shelf.values() == self.values, "the hold returns its pen")
        assert shelf.decide(writes, id="hold")["repeated"]

    def worker(self):
        settings = {"group.id": WORKERS, "share.acknowledgement.mode": "explicit", "log_level": 2}
        worker = ShareConsumer({"bootstrap.servers": self.cluster.bootstrap} | settings)
        worker.subscribe([JOBS])
        return worker

    def add_jobs(self, worker, *states):
        """The worker must receive each new job, and no other."""
        producer = self.cluster.producer()
        for state in states:
            job = f"job {len(self.jobs)}"
            self.jobs[job] = state
            producer.produce(JOBS, job)
            assert producer.flush(SECONDS_MAX) == 0
            assert self.receive(worker, job) == [(job, 1)]

    def receive(self, worker, last):
        """Acknowledges the jobs by their states, until `last` arrives. Returns each job with its delivery count."""
        received = []

        def has_last():
            for message in worker.poll(0.2):
                job = message.value().decode()
                received.append((job, message.delivery_count()))
                is_waiting = self.jobs[job] == WAITING
                worker.acknowledge(message, AcknowledgeType.RELEASE if is_waiting else AcknowledgeType.ACCEPT)
            assert not any(worker.commit_sync(SECONDS_MAX).values())
            return last in dict(received)

        self.cluster.until(has_last, f"the worker receives {last}")
        return received

    def waiting_job(self):
        (job,) = (job for job, state in self.jobs.items() if state == WAITING)
        return job

    def continue_jobs(self):
        """A new job passes the waiting one, which returns only after a change of the back-off. Then another job waits."""
        waiting = self.waiting_job()
        with self.worker() as worker:
            self.add_jobs(worker, ACCEPTED)

            self.jobs[waiting] = ACCEPTED
            configure_group(self.cluster[1], WORKERS, {BACKOFF: 1})
            assert self.receive(worker, waiting) == [(waiting, 2)]

            configure_group(self.cluster[1], WORKERS, {BACKOFF: HOUR_MS})
            self.add_jobs(worker, WAITING, ACCEPTED)

    def check_restored_jobs(self):
        """A restored group repeats the jobs from the waiting one on."""
        names = list(self.jobs)
        with self.worker() as worker:
            received = self.receive(worker, names[-1])
        assert received == [(job, 1) for job in names[names.index(self.waiting_job()) :]]
