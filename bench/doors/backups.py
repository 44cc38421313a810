"""The CPU time of the backup: for many topics, and for writes."""

import contextlib
import json
import tempfile
from collections.abc import Iterator
from pathlib import Path

from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from bench import backup_cpu
from bench.bad_machines import SCALE
from bench.doors.commands import node, report_ratio, run
from bench.measure import process_cpu_seconds
from bench.put import new_folder
from tests.harness.broker import Broker, yeoul_binary
from tests.harness.checks import same
from tests.harness.sql_shell import SECONDS_MAX, Shell

TOPICS = max(1, int(1000 * SCALE))
TOPICS_PER_REQUEST = 500


def run_backup(shell: Shell, *words: str) -> tuple[bytes, float]:
    """Returns the output of `yeoul backup`, and its CPU seconds plus those of the broker since its start."""
    use = run([yeoul_binary(), "backup", *words, "--bootstrap-server", shell.broker.bootstrap], shell.environment)
    return use.output, use.cpu_seconds + process_cpu_seconds(shell.broker.pid())


def backed_up(store: Path) -> contextlib.AbstractContextManager[Shell]:
    settings = {"remote.log.storage.system.enable": "true", "yeoul.backup.enable": "true"}
    return node(**settings, **{"rsm.config.url": f"file://{store}"})


def backup_and_restore(count: int) -> tuple[float, float]:
    """The CPU seconds of the broker and the commands: until the first backup is complete, and for its restore."""
    names = [f"shop.topic-{number}" for number in range(count)]
    with new_folder() as stores:
        with backed_up(Path(stores, "lost")) as lost:
            admin = AdminClient({"bootstrap.servers": lost.broker.bootstrap, "log_level": 0})
            for first in range(0, count, TOPICS_PER_REQUEST):
                requested = [NewTopic(name, 1, 1) for name in names[first : first + TOPICS_PER_REQUEST]]
                for created in admin.create_topics(requested, operation_timeout=SECONDS_MAX).values():
                    created.result()
            producer = lost.producer()
            for name in names:
                producer.produce(name, b"x" * 100)
            same(producer.flush(SECONDS_MAX), 0)
            del admin, producer
            _, backup = run_backup(lost, "wait")

        with backed_up(Path(stores, "new")) as new:
            output, restore = run_backup(new, "restore", "--from", f"{stores}/lost", "--output=json")
            same(sum(it["endOffset"] for it in json.loads(output)["partitions"]), count)
            return backup, restore


def topics() -> Iterator[bool]:
    few, many = backup_and_restore(TOPICS), backup_and_restore(10 * TOPICS)
    for figure, of_few, of_many in zip(("the first backup", "the restore"), few, many, strict=True):
        yield report_ratio(f"CPU for {figure} of {10 * TOPICS:,} topics, against {TOPICS:,}", of_many, of_few, "s", 12)


def writes() -> Iterator[bool]:
    with new_folder() as home:
        figures = backup_cpu.run(lambda: Broker(tempfile.mkdtemp(dir=home)), SCALE)
    on, off = figures["backup_on_cpu_s_gb"], figures["backup_off_cpu_s_gb"]
    yield report_ratio("CPU of writes with the backup on, against off", on, off, "s/GB", 1.6)
