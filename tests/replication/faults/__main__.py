"""Java, librdkafka and kafka-python produce and consume during restarts, faults and reassignments. history.py checks their history.

tests/run faults --only=PART    restart, upgrade, random, moves, transactions, chain, mixed, early-coordinator, leader-changes,
                                forgotten-batches, witness or witness-transactions. By default, upgrade and the last six do not run
FAULT_SECONDS                   minimum duration of the random faults (0). Each fault occurs at least once
PINGS                          1: the default sessions, with pings, instead of sessions of 3 s. The part mixed never has pings
ROUNDS                          restarts of each node in a rolling restart (1)
SEED                            seed of the random faults (7)
OLD_YEOUL                       the program from which upgrade starts (default: built from the git history)
"""

import contextlib
import os
import subprocess
import sys
import tempfile

from tests.harness.checks import Failure
from tests.harness.clusters import WITH_WITNESS, Cluster
from tests.harness.suite import NIGHTLY, Suite, selected
from tests.replication.faults import (
    early_coordinators,
    leader_changes,
    moving,
    nemesis,
    new_producers,
    rolling,
    swapping,
    transactional,
    witnessing,
)
from tests.replication.faults.chain import Chain
from tests.replication.faults.disks import Disk
from tests.replication.faults.kafka_bugs import retry_after_crash
from tests.replication.faults.network import Network
from tests.replication.faults.sample_histories import check_samples
from tests.replication.faults.upgrading import UpgradeWorkload, check_first_point
from tests.replication.faults.workload import Workload

SECONDS = int(os.environ.get("FAULT_SECONDS", "0"))
SEED = int(os.environ.get("SEED", "7"))
DISK_MEGABYTES = 96 + SECONDS // 10


def run_workload(suite, part, workload, title, disturb):
    """Runs disturb() under load. Checks the history even if the clients cannot finish, because an anomaly can be the cause."""
    failures = len(suite.failed)
    try:
        if suite.step(f"{part}: the cluster and the clients start", workload.start) and suite.step(
            f"{part}: {title}", disturb
        ):
            suite.step(f"{part}: all records are acknowledged, and the groups read to the end", workload.finish)
            suite.step(f"{part}: all nodes stop cleanly with equal replicas", workload.compare_replicas)
            suite.step(f"{part}: the history has no anomaly", workload.check_history)
        else:
            suite.step(
                f"{part}: the incomplete history has no anomaly",
                workload.check_history,
                ["unseen record", "torn transaction"],
            )
    finally:
        workload.kill()
        workload.cluster.kill()
    if len(suite.failed) > failures:
        workload.cluster.report_failure()


def restart(suite, home, part="restart", program=None):
    cluster = Cluster(home, properties=rolling.PROPERTIES)
    for node in cluster.nodes:
        node.program = program
    workload = Workload(cluster, rolling.MEMBERS, rolling.SETTINGS)
    run_workload(
        suite,
        part,
        workload,
        f"no error reaches an application in a rolling {part}",
        lambda: rolling.restart_each_node(workload),
    )


def upgrade(suite, home):
    program = rolling.old_program()
    restart(suite, tempfile.mkdtemp(dir=home), "upgrade", program)
    suite.step(
        "upgrade: a backup without a restore point returns with a warning, and points begin with the last upgraded broker",
        check_first_point,
        tempfile.mkdtemp(dir=home),
        program,
    )
    workload = UpgradeWorkload(home, program)
    run_workload(
        suite, "upgrade with a store", workload, "transactions, the tier and the backup continue", workload.roll
    )
    suite.step("upgrade with a store: a restore has exactly the committed records", workload.check_restore)


def if_allowed(suite, faults, prepare):
    """The result of prepare(), or None if the machine does not allow it. The nightly run must have all faults, so it fails then."""
    try:
        return prepare()
    except (Failure, OSError, subprocess.CalledProcessError) as reason:
        print(f"!!!!! NOT TESTED: {faults}. This machine does not allow them: {reason}", flush=True)
        suite.name += f" (WITHOUT {faults})"
        if NIGHTLY:
            suite.failed.append(faults)
        return None


def inject_faults(suite, part, workload, kind):
    cluster = workload.cluster
    with contextlib.ExitStack() as stack:

        def mount_disks():
            return {node.id: stack.enter_context(Disk(node, DISK_MEGABYTES)) for node in cluster.nodes}

        network = if_allowed(suite, "cut links", lambda: Network(cluster.nodes, stack))
        disks = if_allowed(suite, "full disks and power failures", mount_disks)
        faults = kind(workload, network, disks, SEED)
        run_workload(
            suite,
            part,
            workload,
            f"the cluster recovers from each fault of SEED={SEED} PINGS={nemesis.PINGS:d}",
            lambda: faults.run(SECONDS),
        )


def random_faults(suite, home):
    inject_faults(
        suite,
        "random",
        Workload(Cluster(home, properties=nemesis.PROPERTIES), nemesis.MEMBERS, nemesis.SETTINGS),
        nemesis.Nemesis,
    )


def moves(suite, home):
    inject_faults(
        suite, "moves", Workload(moving.cluster_in(home), nemesis.MEMBERS, moving.SETTINGS), moving.MovingNemesis
    )


def transactions(suite, home):
    workload = transactional.TransactionalWorkload(Cluster(home, properties=transactional.PROPERTIES))
    inject_faults(suite, "transactions", workload, transactional.TransactionalNemesis)


def witness(suite, home):
    cluster = Cluster(home, WITH_WITNESS, ["yeoul"] * 3, nemesis.PROPERTIES)
    inject_faults(suite, "witness", Workload(cluster, nemesis.MEMBERS, nemesis.SETTINGS), witnessing.WitnessNemesis)


def witness_transactions(suite, home):
    workload = transactional.TransactionalWorkload(Cluster(home, WITH_WITNESS, ["yeoul"] * 3, transactional.PROPERTIES))
    inject_faults(suite, "witness-transactions", workload, witnessing.TransactionalWitnessNemesis)


def chain(suite, home):
    groups = Chain(Cluster(home, properties=transactional.PROPERTIES), SEED)
    steps = {
        "the cluster and three groups start": groups.start,
        f"members join, leave, pause and die with SEED={SEED}": groups.run,
        "each topic has each record once, in the order of its key": groups.finish,
    }
    try:
        if not all(suite.step(f"chain: {title}", action) for title, action in steps.items()):
            groups.report_failure()
    finally:
        groups.kill()
        groups.cluster.kill()


def mixed(suite, home):
    workload = swapping.MixedWorkload(swapping.cluster_in(home))
    faults = swapping.SwappingNemesis(workload, None, None, SEED)
    run_workload(
        suite, "mixed", workload, f"the cluster recovers from each fault of SEED={SEED}", lambda: faults.run(SECONDS)
    )


def early_coordinator(suite, home):
    suite.step("Apache Kafka alone serves a group before it has loaded it", early_coordinators.reproduce, home)


def forgotten_batches(suite, home):
    for kind in swapping.KINDS:
        suite.step(
            f"only Apache Kafka rejects a retry after a crash: {kind}",
            retry_after_crash,
            tempfile.mkdtemp(dir=home),
            kind,
        )


def changing_leaders(suite, home):
    suite.step("leader-changes: librdkafka writes each record once", leader_changes.run, home, SECONDS or 120)
    suite.step(
        "leader-changes: librdkafka fails after an unclean election has lost its record",
        leader_changes.lose_record,
        tempfile.mkdtemp(dir=home),
    )
    suite.step(
        "leader-changes: no batch overtakes the first of a producer",
        new_producers.overtake,
        tempfile.mkdtemp(dir=home),
        SECONDS or 60,
    )
    suite.step(
        "leader-changes: three clients continue in a recreated topic",
        new_producers.recreate,
        tempfile.mkdtemp(dir=home),
    )
    suite.step(
        "leader-changes: a new leader recognizes retries of removed batches",
        new_producers.retry_removed,
        tempfile.mkdtemp(dir=home),
    )


PARTS = {
    "restart": restart,
    "upgrade": upgrade,
    "random": random_faults,
    "moves": moves,
    "transactions": transactions,
    "chain": chain,
    "mixed": mixed,
    "early-coordinator": early_coordinator,
    "leader-changes": changing_leaders,
    "witness": witness,
    "witness-transactions": witness_transactions,
    "forgotten-batches": forgotten_batches,
}
BY_NAME = [
    "upgrade",
    "mixed",
    "early-coordinator",
    "leader-changes",
    "forgotten-batches",
    "witness",
    "witness-transactions",
]


def main():
    suite = Suite("faults")
    parts = selected(suite, [name for name in PARTS if name not in BY_NAME], by_name=BY_NAME)
    suite.step("the checks find exactly the anomalies of the sample histories", check_samples)
    for part in parts:
        with tempfile.TemporaryDirectory(prefix="yeoul-faults-") as home:
            PARTS[part](suite, home)
    return suite.end()


if __name__ == "__main__":
    sys.exit(main())
