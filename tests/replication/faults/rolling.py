"""Restarts the nodes one at a time under load. The brokers and the clients have their default timeouts.

One error does not count: the consumer of librdkafka repeats a commit for a few seconds while its new coordinator loads.
"""

import os
import shutil
import subprocess
import tempfile

import pytest

from tests.harness.broker import REPOSITORY
from tests.harness.clusters import Cluster
from tests.harness.faults.workload import Workload
from tests.harness.workloads.actor import CLIENTS
from tests.replication.faults.injection import under_load
from tests.runner.build_folder import CACHE

# Unlike the hash, the subject of a commit stays the same in a rebase. The first release candidate has no restore points.
# The second has them, and other requests between its nodes.
OLD_COMMITS = {
    "d6339ccc": "Record four more nightly parts of the release candidate",
    "bbd65005": "Cite the passed gate in the guarantees",
}
ROUNDS = int(os.environ.get("ROUNDS", "1"))
PROPERTIES = {"leader.imbalance.check.interval.seconds": 1}
# Each consumer has its own group, because a rebalance can reject a commit without any restart.
MEMBERS = [(client, client) for client in CLIENTS]
SETTINGS = {("read", client): ["session.timeout.ms=45000", "heartbeat.interval.ms=3000"] for client in CLIENTS}


def restart_node(workload, node):
    """The node returns with the tested program. All clients must continue while it is down, and after it leads again."""
    node.stop()
    workload.wait_for_all_clients()
    node.program = None
    workload.cluster.start().wait_for_preferred_leaders()
    workload.wait_for_all_clients()


def output_of(*command, **options):
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, **{"cwd": REPOSITORY, **options}).stdout


def old_program(commit):
    """The path in OLD_YEOUL, or else a build of one of the OLD_COMMITS. The cache keeps that build."""
    if "OLD_YEOUL" in os.environ:
        return os.environ["OLD_YEOUL"]
    subject = OLD_COMMITS[commit]
    commits = output_of("git", "log", "--format=%H", "--fixed-strings", f"--grep={subject}", text=True).split()
    assert commits, f"the git history has no commit {subject!r}: fetch the whole history, or set OLD_YEOUL"
    program = CACHE / f"yeoul-{commits[-1]}"
    if not program.exists():
        with tempfile.TemporaryDirectory(dir=program.parent) as source:
            output_of("tar", "-x", cwd=source, input=output_of("git", "archive", commits[-1]))
            output_of("cargo", "build", "--quiet", "--locked", "-p", "yeoul", "--target-dir", "target", cwd=source)
            shutil.move(f"{source}/target/debug/yeoul", program)
    return str(program)


@pytest.mark.parametrize(
    "is_upgrade",
    [
        pytest.param(False, id="restart", marks=pytest.mark.area("restart")),
        pytest.param(True, id="upgrade", marks=[pytest.mark.area("upgrade"), pytest.mark.on_request]),
    ],
)
def test_no_error_reaches_an_application_in_a_rolling(tmp_path, is_upgrade):
    cluster = Cluster(tmp_path, properties=PROPERTIES)
    program = old_program("bbd65005") if is_upgrade else None
    for node in cluster.nodes:
        node.program = program
    workload = Workload(cluster, MEMBERS, SETTINGS)

    with under_load(workload):
        cluster.wait_until_in_sync()
        for node in cluster.nodes * ROUNDS:
            restart_node(workload, node)

        assert not workload.errors, f"{len(workload.errors)} errors reached the applications: {workload.errors[:10]}"
