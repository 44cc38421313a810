"""Flink's exactly-once sink. Special values hold the job, so that each fault meets a transaction in a known state."""

from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.compatibility.ecosystem.topics import Topic, crash, wait_for
from tests.harness.program import Program

RECORDS_A_STEP = 2_000


class Job(Program):
    """FlinkCopy.java with its topics."""

    def __init__(self, broker):
        source = str(Path(__file__).with_name("FlinkCopy.java"))
        super().__init__(broker.home, "flink", [source, broker.bootstrap, broker.home], "flink")
        self.broker = broker
        self.events = Topic(broker, "events").create()
        self.copies = Topic(broker, "copies").create()

    def copy(self):
        """Writes more events, and waits until the job has copied each event once."""
        self.events.write(RECORDS_A_STEP)
        self.copies.wait_for_copy(self, self.events, "flink")

    @contextmanager
    def held_at(self, value):
        """The task waits during the block. Afterwards it fails, if the value ends with `-fails`."""
        self.events.write(RECORDS_A_STEP, value)
        try:
            wait_for(self, (self.broker.home / f"{value}.held").exists, f"the job reaches {value}")
            wait_for(self, lambda: value in self.copies.values("read_uncommitted"), f"the sink sends {value}")
            yield
        finally:
            (self.broker.home / f"{value}.released").touch()
        if value.endswith("-fails"):
            wait_for(self, lambda: f"planned failure at {value}" in self.log.read_text(), "the task fails")


@pytest.fixture(scope="module")
def job(broker):
    """It has copied its first events, so it has a checkpoint."""
    with Job(broker) as job:
        job.copy()
        yield job


def test_the_exactly_once_sink_copies_a_topic(job):
    job.copies.check_once(job.events.written)


def test_a_task_failure_aborts_the_open_transaction(job):
    with job.held_at("open-fails"):
        assert "open-fails" not in job.copies.values(), "a consumer reads a record before its checkpoint"

    job.copy()


def test_an_open_transaction_survives_kill_9_of_the_broker(job, broker):
    with job.held_at("open-continues"):
        crash(broker)
        assert "open-continues" not in job.copies.values(), "a consumer reads a record before its checkpoint"

    job.copy()


def test_both_faults_in_one_transaction_duplicate_nothing(job, broker):
    with job.held_at("open-also-fails"):
        crash(broker)
        assert "open-also-fails" not in job.copies.values(), "a consumer reads a record before its checkpoint"

    job.copy()


def test_both_faults_right_after_a_checkpoint_lose_nothing(job, broker):
    """The restored sink commits the checkpoint's transaction with the stored producer id and epoch, without InitProducerId."""
    with job.held_at("checkpointed-fails"):
        crash(broker)
        assert "checkpointed-fails" not in job.copies.values(), (
            "the sink has committed the transaction before the faults"
        )

    job.copy()
