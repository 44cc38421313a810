"""Disturbs a cluster under load, and then checks its replicas and the history of its clients."""

import contextlib
import os
import shutil

import pytest

from tests.harness.faults import nemesis
from tests.harness.faults.disks import Disk
from tests.harness.network import Network

SECONDS = int(os.environ.get("FAULT_SECONDS", "0"))
SEED = int(os.environ.get("SEED", "7"))
DISK_MEGABYTES = 96 + SECONDS // 10
# Until the consumers have read to the end, these anomalies do not count.
INCOMPLETE = ["unseen record", "torn transaction"]


def check_each(*checks):
    """Runs all checks, also after one has failed."""
    failures = []
    for check in checks:
        try:
            print(check())
        except Exception as failure:  # a client may raise anything
            failures.append(failure)
    if failures:
        raise ExceptionGroup("checks after the faults have failed", failures)


@contextlib.contextmanager
def under_load(workload):
    """Runs the cluster and the clients during the block.

    Afterwards, all records must be acknowledged, the groups must read to the end, and all nodes must stop cleanly with
    equal replicas. The history must have no anomaly, even if the clients cannot finish, because an anomaly can be the cause.
    """
    with contextlib.ExitStack() as at_end:
        at_end.callback(workload.cluster.kill)
        at_end.callback(workload.kill)
        try:
            workload.start()
            yield
        except Exception:
            workload.check_history(INCOMPLETE)
            raise
        check_each(workload.finish, workload.compare_replicas, workload.check_history)


def inject_faults(workload, kind):
    """Runs a kind of `Nemesis`. Without root, the other faults still run, and the test then counts as skipped."""
    nodes, left_out = workload.cluster.nodes, []

    def if_allowed(faults, prepare):
        try:
            return prepare()
        except FileNotFoundError:
            raise
        except (AssertionError, OSError) as reason:
            left_out.append(f"{faults} ({reason})")
            return None

    def mount_disks():
        if os.geteuid() != 0:
            raise PermissionError("only root can mount")
        return {node.id: stack.enter_context(Disk(node, DISK_MEGABYTES)) for node in nodes}

    assert shutil.which("ip"), "the program ip is missing"
    print(f"SEED={SEED} PINGS={nemesis.PINGS:d}")

    with contextlib.ExitStack() as stack:
        network = if_allowed("cut links", lambda: Network(nodes, stack))
        disks = if_allowed("full disks and power failures", mount_disks)
        with under_load(workload):
            print(kind(workload, network, disks, SEED).run(SECONDS))

    if left_out:
        pytest.skip(f"needs root, because it has passed without {' and without '.join(left_out)}")
