"""Lookups of keys, and manual corrections. `--only=AREA,AREA` selects areas."""

import sys
import tempfile

from tests.data.get import corrections, faults, tenants, values
from tests.data.schemas.registries import add_registry
from tests.harness.broker import default_kind
from tests.harness.clusters import COMBINED
from tests.harness.suite import Suite, selected
from tests.operations.console.web import wait_for_console
from tests.operations.security.guarded import add_logins
from tests.storage.tiering.tiers import Directory, TieredCluster


def add_external_registry(node):
    """The node reads its own registry over HTTP, as it would read any other."""
    add_registry(node)
    node.extra["yeoul.console.registry.url"] = node.registry.url


LATE_IMPORTS = [values.late_among_many, values.late_beside_invalid, values.late_subject]
# The number of nodes, what each node gets, and the scenarios. Only the first area runs for each change.
AREAS = {
    "basics": (1, add_registry, [values.default_partitioner, values.transactions, corrections.follows_the_key]),
    "values": (
        1,
        add_registry,
        [
            values.missing_setting,
            values.unusual_bytes,
            values.growth,
            values.conflicts,
            values.compaction,
            values.retention,
            values.uncovered_value,
            values.erasure,
            values.erased_record,
            values.lookalikes,
            values.many_headers,
            values.quota,
        ],
    ),
    "schemas": (
        1,
        add_registry,
        [
            values.serializers,
            values.encodings,
            values.hostile_keys,
            values.late_schema,
            values.deleted_schema,
            values.deleted_subject,
            values.short_keys_without_schema,
            values.long_keys,
            values.late_first_schema,
            *LATE_IMPORTS,
        ],
    ),
    "external": (
        1,
        add_external_registry,
        [values.long_keys, values.late_schema, values.late_first_schema, *LATE_IMPORTS],
    ),
    "no-registry": (1, lambda node: node, [values.long_keys]),
    "corrections": (
        1,
        add_registry,
        [
            corrections.warns,
            corrections.old_key,
            corrections.aborted_key,
            corrections.undecided_key,
            corrections.ordered_growth,
            corrections.forgotten_schema,
            corrections.fast_clock,
        ],
    ),
    "kafka": (1, add_registry, [corrections.apache_kafka]),
    "permissions": (1, add_logins, [corrections.permissions]),
    "tenants": (
        1,
        lambda node: add_logins(add_registry(node)),
        [tenants.slow_keys, tenants.inflating_batches, tenants.waiting_lookups, tenants.many_indexes],
    ),
    "losses": (1, add_registry, [faults.total_loss, faults.memory_limit]),
    "cluster": (
        3,
        add_registry,
        [
            values.default_partitioner,
            values.transactions,
            values.growth,
            values.encodings,
            values.erasure,
            faults.failover,
            faults.stopping_broker,
            faults.offline_partition,
            faults.former_leader,
        ],
    ),
}


def play(cluster, scenario):
    cluster.start().wait_until_in_sync()
    for node in cluster.nodes:
        wait_for_console(node)
    scenario(cluster)


def run(suite, area):
    nodes, prepare, scenarios = AREAS[area]
    with tempfile.TemporaryDirectory(prefix="yeoul-get-") as home:
        cluster = TieredCluster(home, [COMBINED] * nodes, Directory(home, "store"))
        for node in cluster.nodes:
            prepare(node)
        with cluster:
            for scenario in scenarios:
                if not suite.step(f"{area}: {scenario.__doc__}", play, cluster, scenario):
                    cluster.report_failure()
                    cluster.kill()


def main():
    if default_kind() != "yeoul":
        print("Only Yeoul looks up keys, so this suite has no checks for Apache Kafka.")
        return 0
    suite = Suite("get")
    first, *others = AREAS
    for area in selected(suite, [first], others):
        run(suite, area)
    return suite.end()


if __name__ == "__main__":
    sys.exit(main())
