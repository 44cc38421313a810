"""Moves records to a store, reads them from there, and restores a cluster. `--only=TEXT` selects the scenarios with this text."""

import argparse
import sys
import tempfile
from collections import namedtuple
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.harness.broker import default_kind
from tests.harness.clusters import BROKER, COMBINED, CONTROLLER, WITH_WITNESS, WITNESS
from tests.harness.object_stores import Azurite, SeaweedFs
from tests.harness.suite import Suite
from tests.storage.tiering import (
    backups,
    deletions,
    downloads,
    kept,
    last_copy,
    loads,
    lost_offsets,
    moments,
    operation,
    owners,
    points,
    private_network,
    readers,
    recovery,
    replicas,
    reports,
    restores,
    starts,
    stores,
    total_loss,
    uploads,
)
from tests.storage.tiering.tiers import SHORT_INTERVALS, Directory, TieredCluster

CLUSTERS_AT_ONCE = 4
SINGLE, THREE, SEPARATE = [COMBINED], [COMBINED] * 3, [BROKER, BROKER, BROKER, CONTROLLER]

Layout = namedtuple("Layout", "scenarios roles store properties", defaults=[Directory, SHORT_INTERVALS])
LAYOUTS = {
    "total loss": Layout(
        [replicas.new_replica, total_loss.total_loss], THREE, properties=SHORT_INTERVALS | total_loss.AUTHORIZER
    ),
    "readers": Layout(readers.SCENARIOS, SINGLE),
    "S3": Layout(stores.SCENARIOS, SINGLE, SeaweedFs),
    "erasure": Layout([backups.erasure, kept.mistaken_deletion], SINGLE),
    "restore": Layout([restores.compacted], SINGLE, properties=restores.PROPERTIES),
    "one moment": Layout([moments.service], SINGLE, properties=restores.PROPERTIES),
}
LONG_LAYOUTS = {
    "one moment, cluster": Layout([moments.repeated_losses], THREE, properties=restores.PROPERTIES),
    "one moment, share group": Layout([moments.share_group], THREE, properties=restores.PROPERTIES),
    "one moment, streams": Layout([moments.streams], THREE, properties=moments.STREAMS_PROPERTIES),
    "one moment, streams group": Layout([moments.streams_group], THREE, properties=moments.STREAMS_PROPERTIES),
    "one moment, connect": Layout([moments.connectors], THREE, properties=moments.CONNECT_PROPERTIES),
    "points, delayed": Layout([points.delayed], [BROKER, BROKER, CONTROLLER], properties=restores.PROPERTIES),
    "points, omitted": Layout([points.omitted], SINGLE, properties=restores.PROPERTIES),
    "points, late schemas": Layout([points.late_schemas], SINGLE, properties=restores.PROPERTIES),
    "points, bounded": Layout([points.bounded], SINGLE),
    "points, newly tiered": Layout([points.newly_tiered], SINGLE, properties=restores.PROPERTIES),
    "restore, S3 cluster": Layout([restores.compacted], THREE, SeaweedFs, restores.PROPERTIES),
    "restore, witness": Layout([restores.compacted], WITH_WITNESS, properties=restores.PROPERTIES),
    "restore, default timing": Layout([restores.under_load], THREE, properties=restores.BACKUP),
    "restore, slow store": Layout([restores.idle, restores.slow_load], SINGLE, SeaweedFs, restores.PROPERTIES),
    "restore, running clients": Layout(
        [restores.recreated], SINGLE, properties=restores.PROPERTIES | total_loss.AUTHORIZER
    ),
    "restore, early offsets": Layout([restores.early_offsets], SINGLE, properties=restores.PROPERTIES),
    "restore, changed source": Layout(
        [restores.changed_source], SINGLE, properties=restores.PROPERTIES | total_loss.AUTHORIZER
    ),
    "restore, erased later": Layout([kept.erased_later], SINGLE, properties=restores.PROPERTIES),
    "restore, other keys": Layout([kept.other_keys], SINGLE, properties=restores.PROPERTIES),
    "restore, expired": Layout([kept.expired], SINGLE, properties=restores.PROPERTIES | total_loss.AUTHORIZER),
    "restore, kept copy": Layout([kept.lost_after_deletion], SINGLE, properties=restores.PROPERTIES),
    "restore, streams": Layout([restores.streams_protocol], SINGLE, properties=restores.PROPERTIES),
    "restore, lost state": Layout([restores.lost_state], SINGLE),
    "restore, unfinished": Layout([restores.unfinished], SINGLE),
    "restore, refusals": Layout([restores.refusals], SINGLE, properties=restores.PROPERTIES),
    "restore, interrupted": Layout([restores.interrupted], SINGLE, properties=restores.PROPERTIES),
    "single uploader": Layout(uploads.SINGLE_SCENARIOS, SINGLE),
    "replicated uploader": Layout(uploads.CLUSTER_SCENARIOS, SEPARATE),
    "compacted copy": Layout([backups.compacted_copy], SINGLE, properties=backups.RARE_TAIL_BACKUPS),
    "compacted copy in a cluster": Layout([backups.compacted_copy], THREE, properties=backups.RARE_TAIL_BACKUPS),
    "erasure in a cluster": Layout([backups.pending_erasures, backups.throttled], SEPARATE),
    "erasure with a witness": Layout([backups.erasure], WITH_WITNESS),
    "erasure in S3": Layout([backups.outage], SINGLE, SeaweedFs),
    "erasure in a wrong store": Layout([backups.wrong_store], SINGLE),
    "owners, unmounted": Layout([owners.unmounted], SINGLE),
    "owners, copied node": Layout([owners.copied], SINGLE, properties=owners.PROPERTIES),
    "owners, outdated node": Layout([owners.outdated], SINGLE),
    "owners, outdated cluster": Layout([owners.outdated], THREE),
    "owners, displaced": Layout([owners.displaced], SINGLE, properties=owners.PROPERTIES),
    "owners, outage": Layout([owners.outage], SINGLE),
    "owners, new store": Layout([owners.new_store], SINGLE),
    "owners, copied cluster": Layout([owners.copied], THREE, properties=owners.PROPERTIES),
    "default timing": Layout([total_loss.default_timing], THREE, properties=total_loss.AUTHORIZER),
    "outages": Layout(stores.LONG_SCENARIOS, SINGLE, SeaweedFs),
    "private network": Layout(private_network.SCENARIOS, SINGLE, SeaweedFs),
    "replicas": Layout(replicas.LONG_SCENARIOS, SEPARATE),
    "replica starts": Layout(starts.LONG_SCENARIOS, SEPARATE),
    "loads, lost disk": Layout([loads.lost_disk], [BROKER, BROKER, CONTROLLER]),
    "loads, forgotten abort": Layout([loads.forgotten_abort], [BROKER, BROKER, CONTROLLER]),
    "loads, override": Layout([loads.override], [BROKER, BROKER, CONTROLLER]),
    "loads, missed": Layout([loads.missed_load], [BROKER, BROKER, BROKER, CONTROLLER]),
    "loads, surviving producer": Layout([loads.surviving_producer], [BROKER, BROKER, CONTROLLER]),
    "loads, unclean": Layout(
        [loads.excluded, loads.unclean_leader, loads.damage, loads.age], [BROKER, BROKER, CONTROLLER]
    ),
    "last copy, damage": Layout([last_copy.damaged_records], SINGLE),
    "last copy, advice": Layout([last_copy.advised_restore], SINGLE),
    "last copy, tail": Layout([last_copy.tiered_tail], [BROKER, CONTROLLER]),
    "last copy, offsets": Layout([last_copy.group_offsets], [BROKER, CONTROLLER]),
    "last copy, guarded offsets": Layout([last_copy.guarded_offsets], [BROKER, CONTROLLER]),
    "last copy, kept offsets": Layout([last_copy.kept_offsets], SINGLE),
    "last copy, schemas": Layout([last_copy.schemas], [BROKER, CONTROLLER]),
    "last copy, conflict": Layout([last_copy.conflicting_schemas], [BROKER, CONTROLLER]),
    "many starts": Layout([starts.many_replicas], [BROKER, BROKER, CONTROLLER]),
    "deletions": Layout(deletions.SCENARIOS, SINGLE),
    "further clients": Layout([*readers.LONG_SCENARIOS, stores.quotas], SINGLE),
    "S3 cluster": Layout(
        [replicas.former_leader, total_loss.total_loss], THREE, SeaweedFs, SHORT_INTERVALS | total_loss.AUTHORIZER
    ),
    "Azure": Layout(stores.SCENARIOS, SINGLE, Azurite),
    "Azure restore": Layout([total_loss.total_loss], SINGLE, Azurite, SHORT_INTERVALS | total_loss.AUTHORIZER),
    "operation, feature": Layout([operation.feature], [BROKER, CONTROLLER]),
    "operation, figures": Layout([operation.figures], SINGLE),
    "operation, default": Layout([operation.default_store], SINGLE),
    "recovery, rehearsal": Layout([recovery.rehearsal], THREE, properties=SHORT_INTERVALS | total_loss.AUTHORIZER),
    "recovery, damage": Layout([recovery.damage], SINGLE, properties=SHORT_INTERVALS | total_loss.AUTHORIZER),
    "recovery, second loss": Layout([recovery.second_loss], [BROKER, CONTROLLER]),
    "recovery, old directory": Layout([recovery.old_directory], SINGLE),
    "recovery, old directories": Layout([recovery.old_directory], THREE),
    "recovery, overtaken backup": Layout([recovery.overtaken_backup], SINGLE),
    "recovery, failovers": Layout([recovery.failovers], THREE),
    "lost offsets, early records": Layout([lost_offsets.early_records], SINGLE),
    "lost offsets, early replicas": Layout([lost_offsets.early_records], THREE),
    "lost offsets, lake": Layout([lost_offsets.table_ahead], SINGLE),
    "recovery, default store": Layout([recovery.default_store], SINGLE),
    "recovery, way back": Layout([recovery.way_back], [BROKER, BROKER, CONTROLLER]),
    "downloads": Layout([downloads.damage, downloads.removed, downloads.lag, downloads.crowd], SINGLE),
    "downloads, slow": Layout([downloads.slow_tools, downloads.dead_letters], SINGLE, SeaweedFs),
    "downloads, cluster": Layout([downloads.epochs], THREE),
    "reports": Layout(reports.SCENARIOS, SINGLE),
    "reports, restore": Layout([reports.restored_shapes], SINGLE),
    "witness": Layout([replicas.witness, starts.idle_witness], WITH_WITNESS),
    "witness, separate controllers": Layout(
        [starts.outdated_witness], [BROKER, BROKER, CONTROLLER, CONTROLLER, WITNESS]
    ),
}


def play(cluster, scenario):
    cluster.start().wait_until_in_sync()
    return scenario(cluster)


def run(suite, name, layout, only):
    """Runs the scenarios of a layout. After a failure, the remaining scenarios get a new cluster and a new store."""
    pending = [scenario for scenario in layout.scenarios if any(text in f"{name}: {scenario.__doc__}" for text in only)]
    while pending:
        with (
            tempfile.TemporaryDirectory(prefix="yeoul-tiering-") as home,
            layout.store(Path(home, "store"), "tier") as store,
        ):
            cluster = TieredCluster(home, layout.roles, store, layout.properties)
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
        print("Apache Kafka ships no store for its tier, so this suite has no checks for it.")
        return 0
    parser = argparse.ArgumentParser()
    parser.add_argument("--only", action="append")
    only = parser.parse_known_args()[0].only or [""]
    suite = Suite("tiering")
    layouts = LAYOUTS | {name: layout for name, layout in LONG_LAYOUTS.items() if suite.nightly(f"the layout {name}")}
    with ThreadPoolExecutor(CLUSTERS_AT_ONCE) as pool:
        list(pool.map(lambda name: run(suite, name, layouts[name], only), layouts))
    return suite.end() if suite.passed or suite.failed else f"no scenario contains {' or '.join(only)}"


if __name__ == "__main__":
    sys.exit(main())
