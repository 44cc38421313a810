"""Erases single records, and searches the files of the running nodes for them. `--only=TEXT` selects the scenarios with this text."""

import argparse
import sys
import tempfile
from collections import namedtuple
from concurrent.futures import ThreadPoolExecutor

from tests.harness.broker import default_kind
from tests.harness.clusters import BROKER, COMBINED, CONTROLLER, WITH_WITNESS, Cluster
from tests.harness.suite import Suite
from tests.storage.erasure import apache_kafka, command, customers, disks, limits, readers, replicas

CLUSTERS_AT_ONCE = 3
SINGLE, SEPARATE = [COMBINED], [BROKER, BROKER, BROKER, CONTROLLER]
PROPERTIES = {
    "broker.heartbeat.interval.ms": 500,
    "broker.session.timeout.ms": 6_000,
    "leader.imbalance.check.interval.seconds": 86_400,
    "log.retention.ms": -1,
    "log.cleaner.backoff.ms": 200,
    "yeoul.journal.bytes.max": 16 << 20,
    # An erasure must not depend on the usual removal of deleted files.
    "log.segment.delete.delay.ms": 3_600_000,
    "group.share.assignment.interval.ms": 0,
    "group.share.min.record.lock.duration.ms": 2_000,
    "group.share.record.lock.duration.ms": 2_000,
    **{
        f"{name}.num.partitions": 1
        for name in ("offsets.topic", "transaction.state.log", "share.coordinator.state.topic")
    },
}

Layout = namedtuple("Layout", "scenarios roles configure", defaults=[lambda node: None])
LAYOUTS = {
    "replicas": Layout([limits.future_offset, *replicas.SCENARIOS], SEPARATE),
    "readers": Layout(readers.SCENARIOS, SINGLE),
    "disks": Layout(disks.SCENARIOS, SINGLE, disks.add_directory),
    "command": Layout(command.SCENARIOS + limits.SCENARIOS, SINGLE, command.secure),
    "customers": Layout(customers.SCENARIOS, SINGLE, command.secure),
    "witness": Layout([replicas.witness], WITH_WITNESS),
}
LONG_LAYOUTS = {
    "deletions": Layout([disks.deleted_topic, disks.deleted_records], SINGLE),
    "returning replicas": Layout(replicas.LONG_SCENARIOS, SEPARATE),
    "late metadata": Layout([replicas.late_metadata], SEPARATE, replicas.lengthen_sessions),
    "crashes": Layout([replicas.random_kills], [COMBINED] * 3),
    "takeover": Layout([replicas.takeover], [COMBINED] * 2),
    "failed disk": Layout([disks.offline_directory], SINGLE),
    "way back": Layout([apache_kafka.way_back], SINGLE),
    "rolling": Layout([apache_kafka.rolling_way_back], [COMBINED] * 3),
    "mixed": Layout([apache_kafka.registered_node], SINGLE),
    "foreign controller": Layout([apache_kafka.foreign_controller], [BROKER, COMBINED]),
}


def play(cluster, scenario):
    cluster.start().wait_until_in_sync()
    return scenario(cluster)


def run(suite, name, layout, only):
    """Runs the scenarios of a layout. After a failure, the remaining scenarios get a new cluster."""
    pending = [scenario for scenario in layout.scenarios if only in f"{name}: {scenario.__doc__}"]
    while pending:
        with tempfile.TemporaryDirectory(prefix="yeoul-erasure-") as home:
            cluster = Cluster(home, layout.roles, properties=PROPERTIES)
            for node in cluster.nodes:
                layout.configure(node)
            try:
                while pending:
                    scenario = pending.pop(0)
                    if not suite.step(f"{name}: {scenario.__doc__}", play, cluster, scenario):
                        cluster.report_failure()
                        break
            finally:
                cluster.kill()


def main():
    if default_kind() != "yeoul":
        print("Only Yeoul erases records, so this suite has no checks for Apache Kafka.")
        return 0
    parser = argparse.ArgumentParser()
    parser.add_argument("--only", default="")
    only = parser.parse_known_args()[0].only
    suite = Suite("erasure")
    layouts = LAYOUTS | {name: layout for name, layout in LONG_LAYOUTS.items() if suite.nightly(f"the layout {name}")}
    with ThreadPoolExecutor(CLUSTERS_AT_ONCE) as pool:
        list(pool.map(lambda name: run(suite, name, layouts[name], only), layouts))
    return suite.end() if suite.passed or suite.failed else f"no scenario contains {only!r}"


if __name__ == "__main__":
    sys.exit(main())
