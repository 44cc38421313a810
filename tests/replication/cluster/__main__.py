"""Scenarios on clusters of real processes. The scenarios of a layout share a cluster, whose replicas must be equal at the end.

tests/run cluster --only=TEXT    only the scenarios whose line contains the text
"""

import argparse
import sys
import tempfile
from collections import namedtuple
from concurrent.futures import ThreadPoolExecutor

from tests.harness.broker import default_kind
from tests.harness.clusters import BROKER, COMBINED, CONTROLLER, WITH_WITNESS, Cluster
from tests.harness.replica_logs import check_equal_logs
from tests.harness.suite import NIGHTLY, Suite
from tests.replication.cluster import (
    admin,
    bad_machines,
    consumer_groups,
    damage,
    elections,
    failover,
    lagging,
    lost_quorum,
    mixed,
    nearest,
    outages,
    reassignments,
    rebalancing,
    replication,
    reports,
    shapes,
    takeover,
    transactions,
    voters,
    witness,
)

KAFKA, TESTED = "apache-kafka", default_kind()
# The scenarios of Yeoul mostly wait, but JVMs need the CPU.
CLUSTERS_AT_ONCE = 1 if TESTED == KAFKA or NIGHTLY else 4
SEPARATE = [BROKER, BROKER, BROKER, CONTROLLER]
PROPERTIES = {
    "broker.heartbeat.interval.ms": 500,
    "broker.session.timeout.ms": 6_000,
    "leader.imbalance.check.interval.seconds": 86_400,
}

Layout = namedtuple("Layout", "scenarios roles properties kinds configure", defaults=[{}, None, lambda node: None])
LAYOUTS = {
    "mixed, Kafka controls": Layout(
        mixed.SCENARIOS + admin.MIXED_SCENARIOS, [COMBINED, BROKER, BROKER], kinds=[KAFKA, TESTED, TESTED]
    ),
    "rebalancing": Layout(
        rebalancing.SCENARIOS, [COMBINED] * 3, rebalancing.PROPERTIES, configure=rebalancing.configure
    ),
    "witness": Layout(witness.SCENARIOS, WITH_WITNESS, witness.PROPERTIES, ["yeoul"] * 3),
    "shapes, defaults": Layout([shapes.defaults], WITH_WITNESS, {}, ["yeoul"] * 3, shapes.use_defaults),
    "damage": Layout(damage.SCENARIOS, SEPARATE, damage.PROPERTIES, ["yeoul"] * 4),
    "elections": Layout(elections.SCENARIOS, SEPARATE),
    "transactions": Layout(transactions.SCENARIOS, SEPARATE, transactions.PROPERTIES),
    "failover": Layout(failover.SCENARIOS, [COMBINED] * 3, failover.PROPERTIES),
    "consumer groups": Layout(consumer_groups.SCENARIOS, SEPARATE, consumer_groups.PROPERTIES),
    "replication": Layout(replication.SCENARIOS, SEPARATE, replication.PROPERTIES),
    "admin": Layout(admin.SCENARIOS, admin.ROLES, admin.PROPERTIES, configure=admin.configure),
    # With these long sessions, only Yeoul detects a killed broker.
    "reports": Layout(reports.SCENARIOS, SEPARATE, reports.PROPERTIES, ["yeoul"] * 4, admin.configure),
    "outages": Layout(outages.SCENARIOS, SEPARATE, kinds=["yeoul"] * 4, configure=admin.configure),
    "nearest": Layout(nearest.SCENARIOS, SEPARATE, nearest.PROPERTIES, configure=admin.configure),
    "nearest, long fetches": Layout([nearest.prompt_high_watermark], SEPARATE, nearest.LONG_FETCHES, ["yeoul"] * 4),
    "reassignments": Layout(reassignments.SCENARIOS, SEPARATE, reassignments.PROPERTIES, configure=admin.configure),
    "lagging": Layout(lagging.SCENARIOS, SEPARATE, lagging.PROPERTIES),
    "voters, growth": Layout([voters.grow_and_shrink], [COMBINED], voters.PROPERTIES, ["yeoul"]),
    "takeover": Layout([takeover.take_over], [COMBINED] * 2, takeover.PROPERTIES, ["yeoul"] * 2),
    "voters, unfit": Layout([voters.unfit_voters], [COMBINED], kinds=["yeoul"]),
    "voters, replaced": Layout(
        [voters.static_voter, voters.dynamic_voter], [COMBINED] * 3, voters.PROPERTIES, ["yeoul"] * 3
    ),
    "voters, separate roles": Layout(
        [voters.refusals, voters.separate_controller],
        [BROKER] * 2 + [CONTROLLER] * 3,
        {},
        ["yeoul"] * 5,
        voters.format_dynamic,
    ),
}
LONG_LAYOUTS = {
    "mixed, Yeoul controls": Layout(
        mixed.SCENARIOS + admin.MIXED_SCENARIOS, [BROKER, BROKER, COMBINED], kinds=[KAFKA, TESTED, TESTED]
    ),
    "lost quorum, static": Layout(
        [lost_quorum.empty_voter, lost_quorum.lost_majority], [COMBINED] * 3, kinds=["yeoul"] * 3
    ),
    "lost quorum, dynamic": Layout(
        [lost_quorum.empty_voter, lost_quorum.lost_majority],
        [COMBINED] * 3,
        voters.PROPERTIES,
        ["yeoul"] * 3,
        voters.format_dynamic,
    ),
    "lost quorum, files": Layout(
        [lost_quorum.damaged_log, lost_quorum.deleted_log], [COMBINED] * 3, {}, ["yeoul"] * 3, voters.format_dynamic
    ),
    "lost quorum, outdated": Layout([lost_quorum.outdated_survivor], [COMBINED] * 3, kinds=["yeoul"] * 3),
    "lost quorum, only brokers": Layout(
        [lost_quorum.broker_survives], [CONTROLLER, BROKER, BROKER], kinds=["yeoul"] * 3
    ),
    "lost quorum, formatted": Layout([lost_quorum.foreign_snapshot], [CONTROLLER, BROKER], kinds=["yeoul"] * 2),
    "lost quorum, split": Layout([lost_quorum.second_quorum], [COMBINED], kinds=["yeoul"]),
    "bad machines, separate roles": Layout(
        bad_machines.BROKER_SCENARIOS, SEPARATE, bad_machines.PROPERTIES, ["yeoul"] * 4
    ),
    "bad machines, combined roles": Layout(bad_machines.NODE_SCENARIOS, [COMBINED] * 3, kinds=["yeoul"] * 3),
    "bad machines, lost replicas": Layout(
        [bad_machines.lost_replicas], SEPARATE, {"offsets.topic.num.partitions": 1}, ["yeoul"] * 4
    ),
    "witness, disks": LAYOUTS["witness"]._replace(scenarios=witness.DISK_SCENARIOS),
    "witness, setups": LAYOUTS["witness"]._replace(scenarios=witness.SETUP_SCENARIOS),
    "shapes, growth": Layout([shapes.growth], [COMBINED], kinds=["yeoul"]),
    "shapes, static": LAYOUTS["shapes, defaults"]._replace(scenarios=[shapes.replaced_nodes, shapes.promotion]),
    "shapes, dynamic": Layout(
        [shapes.replaced_nodes, shapes.new_id], WITH_WITNESS, {}, ["yeoul"] * 3, voters.format_dynamic
    ),
    "shapes, demotion": Layout([shapes.demotion], [COMBINED] * 3, {}, ["yeoul"] * 3, shapes.use_defaults),
    "leaderless": Layout(replication.LEADERLESS_SCENARIOS, SEPARATE, replication.LEADERLESS_PROPERTIES, ["yeoul"] * 4),
    "racing aborts": Layout([transactions.racing_aborts], SEPARATE, transactions.PROPERTIES, ["yeoul"] * 4),
    "five voters": Layout(failover.QUORUM_SCENARIOS, [BROKER] + [CONTROLLER] * 5),
}
LONG_LAYOUTS |= {
    f"{name}, {label}": LAYOUTS[name]._replace(kinds=kinds[: len(LAYOUTS[name].roles)])
    for name in ("elections", "failover", "replication", "lagging", "transactions")
    for label, kinds in [
        ("Kafka first", [KAFKA, TESTED, TESTED, TESTED]),
        ("Yeoul first", [TESTED, KAFKA, TESTED, KAFKA]),
    ]
}
LONG_LAYOUTS["handover"] = Layout([transactions.handover], [COMBINED, BROKER, BROKER], kinds=[KAFKA, "yeoul", "yeoul"])
LONG_LAYOUTS["voters, mixed"] = Layout([voters.kafka_joins_and_leaves], [COMBINED], voters.PROPERTIES, ["yeoul"])


def play(cluster, scenario):
    """Runs a scenario, and leaves all replicas in sync for the next scenario."""
    scenario(cluster)
    cluster.start().wait_until_in_sync()


def compare_replicas(cluster):
    partitions = cluster.wait_until_in_sync()
    cluster.stop()
    if any(topic in mixed.REPLICAS for topic, _ in partitions):
        mixed.check_dumps(cluster)
    return check_equal_logs(cluster, partitions)


def play_until_failure(suite, name, cluster, pending):
    """Removes scenarios from `pending` and runs them. Returns whether all checks passed."""
    if not suite.step(f"{name}: the cluster starts", cluster.start):
        pending.clear()
        return False
    while pending:
        scenario = pending.pop(0)
        if not suite.step(f"{name}: {scenario.__doc__}", play, cluster, scenario):
            return False
    return suite.step(f"{name}: all nodes stop cleanly with equal replicas", compare_replicas, cluster)


def run(suite, name, layout, only):
    """Runs the scenarios of a layout. After a failure, the remaining scenarios get a new cluster."""
    pending = [scenario for scenario in layout.scenarios if only in f"{name}: {scenario.__doc__}"]
    while pending:
        with tempfile.TemporaryDirectory(prefix="yeoul-cluster-") as home:
            cluster = Cluster(home, layout.roles, layout.kinds, PROPERTIES | layout.properties)
            for node in cluster.brokers:
                node.extra["broker.rack"] = elections.RACKS[node.id]
            for node in cluster.nodes:
                layout.configure(node)
            try:
                if not play_until_failure(suite, name, cluster, pending):
                    cluster.report_failure()
            finally:
                cluster.kill()


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--only", default="")
    only = parser.parse_known_args()[0].only
    suite = Suite("cluster")
    layouts = LAYOUTS | {name: layout for name, layout in LONG_LAYOUTS.items() if suite.nightly(f"the layout {name}")}
    with ThreadPoolExecutor(CLUSTERS_AT_ONCE) as pool:
        list(pool.map(lambda name: run(suite, name, layouts[name], only), layouts))
    return suite.end() if suite.passed or suite.failed else f"no scenario contains {only!r}"


if __name__ == "__main__":
    sys.exit(main())
