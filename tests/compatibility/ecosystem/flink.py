"""Flink's exactly-once sink. Special values hold the job, so that each fault meets a transaction in a known state."""

from contextlib import contextmanager
from pathlib import Path

from tests.compatibility.ecosystem.topics import Topic, crash, wait_for
from tests.compatibility.systems.program import Program
from tests.harness.checks import check

RECORDS_A_STEP = 2_000


class Job(Program):
    """FlinkCopy.java with its topics."""

    def __init__(self, broker):
        super().__init__(
            broker.home,
            "flink",
            [str(Path(__file__).with_name("FlinkCopy.java")), broker.bootstrap, broker.home],
            "flink",
        )
        self.broker, self.events, self.copies = (
            broker,
            Topic(broker, "events").create(),
            Topic(broker, "copies").create(),
        )

    def copy(self):
        self.events.write(RECORDS_A_STEP)
        return self.copies.wait_for_copy(self, self.events, "flink")

    @contextmanager
    def held_at(self, value):
        """The task waits during the block. Afterwards it fails, if the value ends with `-fails`."""
        self.events.write(RECORDS_A_STEP, value)
        wait_for(self, (self.broker.home / f"{value}.held").exists, f"the job reaches {value}")
        wait_for(self, lambda: value in self.copies.values("read_uncommitted"), f"the sink sends {value}")
        yield
        (self.broker.home / f"{value}.released").touch()
        if value.endswith("-fails"):
            wait_for(self, lambda: f"planned failure at {value}" in self.log.read_text(), "the task fails")

    def interrupt_transaction(self, value, kills_broker):
        with self.held_at(value):
            if kills_broker:
                crash(self.broker)
            check(value not in self.copies.values(), "a consumer reads a record before its checkpoint")
        return self.copy()

    def interrupt_checkpoint(self):
        """The restored sink commits the checkpoint's transaction with the stored producer id and epoch, without InitProducerId."""
        with self.held_at("checkpointed-fails"):
            crash(self.broker)
            check(
                "checkpointed-fails" not in self.copies.values(),
                "the sink has committed the transaction before the faults",
            )
        return self.copy()


def run(suite, broker):
    with Job(broker) as job:
        for title, *action in [
            ("the exactly-once sink copies a topic", job.copy),
            ("a task failure aborts the open transaction", job.interrupt_transaction, "open-fails", False),
            ("an open transaction survives kill -9 of the broker", job.interrupt_transaction, "open-continues", True),
            ("both faults in one transaction duplicate nothing", job.interrupt_transaction, "open-also-fails", True),
            ("both faults right after a checkpoint lose nothing", job.interrupt_checkpoint),
        ]:
            if not suite.step(f"flink: {title}", *action):
                break
