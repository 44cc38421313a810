"""All features run together on three brokers, or on two brokers and a witness. It needs root.

The first half of the time has all faults. The second half has only those that restart no server, and measures the levels.
The clients compare each answer with their notes: during the faults, at the end, and after a restore. Planted damage must then fail these checks.
The seed fixes the faults, their victims and their pauses, but not the timing of the clients. Wrong clocks and slow disks do not occur.
A failed run keeps its folder, with the logs, the notes, the disks, the bucket and the tables.
"""

import contextlib
import os
import shutil
import tempfile
from pathlib import Path

from tests.harness.clusters import COMBINED, WITH_WITNESS
from tests.harness.object_stores import SeaweedFs
from tests.replication.faults.disks import Disk
from tests.stress.soak.features import planted
from tests.stress.soak.features.cluster import Bucket, FeatureCluster
from tests.stress.soak.features.faults import FeatureNemesis, FeatureWitnessNemesis, ProbedNetwork
from tests.stress.soak.features.levels import DEFAULT_NODE, NODE_ALLOCATOR, UNITS
from tests.stress.soak.features.routines import answered
from tests.stress.soak.features.shop import CONFIGS
from tests.stress.soak.features.workload import FeatureWorkload

ROLES = {"brokers": [COMBINED] * 3, "witness": WITH_WITNESS}
DISK_MEGABYTES = 192
# An isolated broker closes its connections. In a shorter time, one such fault would decide the median of a quarter.
LEVEL_SECONDS_MIN = 450
# An address of the test in the network of the nodes.
ROUTER = "10.0.1.1"


def prepare(home, roles, seed, stack):
    """Returns the nemesis, which has the workload."""
    os.environ.update(NO_PROXY="*", no_proxy="*")  # The new network reaches no proxy.
    cluster = FeatureCluster(home, roles)
    network = ProbedNetwork(cluster.nodes, stack)
    for node in cluster.nodes:
        if node.id != DEFAULT_NODE:
            node.wrapper = [*node.wrapper, "env", NODE_ALLOCATOR]
    disks = {node.id: stack.enter_context(Disk(node, DISK_MEGABYTES)) for node in cluster.nodes}
    bucket = Bucket(stack.enter_context(SeaweedFs(home / "bucket", "soak")), ROUTER)
    cluster.configure(bucket.settings)
    kind = FeatureWitnessNemesis if cluster.witness else FeatureNemesis
    return kind(FeatureWorkload(cluster, bucket, seed, stack), network, disks, seed)


def load_steps(nemesis, seconds):
    yield "the cluster, the lake and the clients start", nemesis.workload.start
    yield "all features recover from each fault", nemesis.run_schedule, nemesis.faults(), seconds // 2
    nemesis.workload.watch_levels()
    yield (
        "all features recover without restarts",
        nemesis.run_schedule,
        nemesis.faults_without_restarts(),
        max(seconds // 2, LEVEL_SECONDS_MIN),
    )
    yield "the clients finish", nemesis.workload.finish


def final_checks(workload):
    yield "each feature was in use", workload.check_evidence
    yield "the history of the idempotent producer has no anomaly", workload.idempotent.check_history
    yield "the history of the transactions has no anomaly", workload.transactional.check_history
    yield "only the tier has the oldest records", workload.check_tier
    for title, action in workload.cluster_checks().items():
        yield title, answered, action, workload.cluster
    for topic in CONFIGS:
        yield f"the table {topic} matches the notes", answered, workload.check_table, topic
    yield "no erased bytes have returned", workload.eraser.check_erased
    yield "all replicas are whole", workload.check_replicas
    yield "the bucket has no garbage", answered, workload.check_garbage
    for unit in UNITS:
        yield f"the {unit} stay level", workload.levels.check, unit


def restore_steps(workload):
    yield "all nodes stop cleanly", workload.cluster.stop
    yield "a new node restores the backup", workload.restore, "restored"
    for title, action in workload.cluster_checks().items():
        yield f"after the restore, {title}", answered, action, workload.restored


def planted_steps(workload):
    yield "the checks fail if the bucket loses a segment before a restore", planted.lost_object, workload
    yield "the cluster starts again", lambda: workload.cluster.start().wait_until_in_sync()
    for damage in planted.DAMAGES:
        yield f"the checks fail if {damage.__doc__}", damage, workload


def run_steps(suite, area, nemesis, seconds):
    """Returns whether all steps have passed."""

    def results(steps):
        return (suite.step(f"{area}: {title}", *call) for title, *call in steps)

    if not all(results(load_steps(nemesis, seconds))):
        return False
    verdicts = list(results(final_checks(nemesis.workload)))
    verdicts.append(all(results(restore_steps(nemesis.workload))))
    # Planted damage would spoil the evidence of a real failure.
    return all(verdicts) and all(results(planted_steps(nemesis.workload)))


def run(suite, area, seconds, seed):
    home = Path(tempfile.mkdtemp(prefix="yeoul-soak-"))
    print(f"-- SEED={seed} SOAK_SECONDS={seconds}. A failed run keeps its files in {home}", flush=True)
    with contextlib.ExitStack() as stack:
        nemesis = prepare(home, ROLES[area], seed, stack)
        has_passed = run_steps(suite, area, nemesis, seconds)
    if has_passed:
        shutil.rmtree(home)
    else:
        nemesis.cluster.report_failure()
