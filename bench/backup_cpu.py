"""The CPU time that the backup adds to writes. backup.py has its other benchmarks, which need the Python of the tests."""

import json
import os
import shutil
import statistics
import subprocess
import tempfile
from collections.abc import Callable

from bench import measure
from bench.throughput import GB, Load
from tests.harness.broker import Broker, yeoul_binary
from tests.harness.checks import wait_until
from tests.harness.clusters import SECONDS_MAX

LOAD = Load(gigabytes=1, partitions=4)


def properties(scale):
    """With the default intervals and segments, a round would end before its first upload."""
    return {
        "yeoul.tier.backup.interval.ms": 1_000,
        "remote.log.manager.task.interval.ms": 1_000,
        "yeoul.tier.heartbeat.interval.ms": 1_000,
        "log.segment.bytes": max(1 << 20, int(scale * 100e6)),
        "log.cleaner.backoff.ms": 1_000,
    }


def restored_records(url, *flags):
    done = subprocess.run(
        [yeoul_binary(), "backup", "restore", "--from", url, "--output", "json", *flags],
        capture_output=True,
        text=True,
    )
    return done.stderr if done.returncode else sum(it["endOffset"] for it in json.loads(done.stdout)["partitions"])


def run(make: Callable[[], Broker], scale: float) -> dict[str, float]:
    """Memory that was just freed is cheaper than unused memory, so the first round does not count."""
    cpu_s_gb(make(), True, scale)
    rounds = [(has_backup, cpu_s_gb(make(), has_backup, scale)) for has_backup in (False, True, True, False)]
    off, on = (statistics.mean(cpu for has_backup, cpu in rounds if has_backup == it) for it in (False, True))
    return {"backup_times": on / off, "backup_on_cpu_s_gb": on, "backup_off_cpu_s_gb": off}


def cpu_s_gb(broker, has_backup, scale):
    """The time ends when the store has all records. STORE_DIR selects the disk of the store."""
    with tempfile.TemporaryDirectory(prefix="yeoul-bench-", dir=os.environ.get("STORE_DIR", broker.home)) as store:
        url, sent = f"file://{store}", []

        def send(records):
            sent.append(measure.drive("prepared", broker.bootstrap, topic="load", records=records, **LOAD.options()))
            total = sum(result["records"] for result in sent)
            if has_backup:
                wait_until(lambda: restored_records(url, "--dry-run") == total, SECONDS_MAX, "a full copy", pause=0.5)
            return sent[-1]

        broker.extra = {
            **broker.extra,
            **properties(scale),
            "remote.log.storage.system.enable": "true",
            "rsm.config.url": url,
            "yeoul.backup.enable": str(has_backup).lower(),
        }
        with broker:
            measure.drive("create", broker.bootstrap, topic="load", partitions=LOAD.partitions)
            send(1)
            result = measure.with_use(broker, lambda: send(LOAD.records(scale)))
    shutil.rmtree(broker.data)
    return result["broker_cpu_seconds"] / (result["bytes"] / GB)
