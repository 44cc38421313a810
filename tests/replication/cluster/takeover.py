"""One of exactly two machines continues alone. docs/how-to/operate/two-brokers.md describes the steps."""

from tests.harness.clusters import COMBINED
from tests.harness.topics import NO_LEADER, Topic, expect, retried
from tests.harness.voters import expect_exit, run_replacement, wait_for_line, wait_for_voters, yeoul
from tests.replication.cluster.layouts import YEOUL, Layout, runs_on

PROPERTIES = {"min.insync.replicas": 2, "controller.quorum.fetch.timeout.ms": 1_000}

pytestmark = runs_on(Layout("takeover", [COMBINED] * 2, PROPERTIES, YEOUL))


def test_take_over_continues_on_one_of_two_machines_without_a_loss(cluster):
    """--take-over continues on one of two machines without a loss, and the minimum applies again after --replace."""
    failed = cluster.active_controller()
    survivor = cluster[3 - failed.id]
    shared, single = Topic(cluster, "shared", [failed.id, survivor.id]), Topic(cluster, "single", [failed.id])
    for topic in (shared, single):
        topic.write("a")

    failed.kill()
    wait_for_line(survivor, "--take-over")
    expect_exit(yeoul("server", failed.write_properties(), "--take-over"), 1, f"node {survivor.id} still answers")

    survivor.stop()
    survivor.spawn("--take-over")
    wait_for_line(survivor, "may lack their records: single-0")
    single.wait_for(leader=NO_LEADER)

    shared.write("b")
    run_replacement(failed)
    wait_for_voters(cluster, 1, 2)
    wait_for_line(survivor, "the takeover has ended")
    single.check_values("a")
    shared.check_values("ab")

    failed.stop()
    expect(
        retried(cluster, lambda: shared.produce(survivor, "c", timeout_ms=100), {"REQUEST_TIMED_OUT"}),
        "NOT_ENOUGH_REPLICAS",
    )
