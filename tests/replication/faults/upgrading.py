"""Upgrades the nodes one at a time, with transactions on a backed-up and a tiered topic. Then restores their store."""

from tests.harness.checks import check, same
from tests.harness.clusters import COMBINED
from tests.harness.isolation import read_committed
from tests.harness.replica_logs import check_equal_logs
from tests.replication.faults import rolling, transactional
from tests.storage.tiering import restores, total_loss
from tests.storage.tiering.last_copy import wait_for_offsets
from tests.storage.tiering.recovery import commit, committed, restore, single_node, wait_for_backup
from tests.storage.tiering.tiers import TIERED, Directory, History, TieredCluster
from tests.stress.soak.load import PARTITIONS, SHORT

PROPERTIES = restores.PROPERTIES | rolling.PROPERTIES | {"transaction.state.log.num.partitions": 3}


class UpgradeWorkload(transactional.TransactionalWorkload):
    pause_ms = 100
    topic_configs = [{"segment.ms": 4_000}, {"segment.ms": 4_000, **TIERED}]

    def __init__(self, home, program):
        super().__init__(TieredCluster(home, [COMBINED] * 3, Directory(home, "store"), PROPERTIES))
        for node in self.cluster.nodes:
            node.program = program
        self.committed = None

    def roll(self):
        """Each mix of versions must upload, and pass the check that an operator runs between the restarts."""
        wait_for_backup(self.cluster, "--accept-data-loss")
        self.wait_for_uploads()
        for node in self.cluster.nodes:
            rolling.restart_node(self, node)
            self.cluster.yeoul("status", "--wait")
            self.wait_for_uploads()

    def wait_for_uploads(self):
        """Waits until the store has the records that are acknowledged now, and no replica has the tiered ones."""
        ends = self.acknowledged_ends()

        def local_segments():
            paths = [path for node in self.cluster.nodes for path in node.data.glob(f"{SHORT}-*/*.log")]
            return [path for path in paths if int(path.stem) < ends[path.parent.name]]

        self.wait_until_none(local_segments, "the replicas delete their tiered segments")
        self.wait_for_backup_of(ends)

    def wait_for_backup_of(self, ends):
        def is_stored():
            _, found = total_loss.rehearse(self.cluster, "--accept-data-loss")
            stored = {f"{topic}-{index}": end for (topic, index), end in found.items()}
            return all(stored.get(partition, 0) >= ends[partition] for partition in self.partitions)

        self.cluster.until(is_stored, f"the backup reaches {ends}")

    def finish(self):
        """The backup also needs the markers behind the last records."""
        outcomes = super().finish()
        self.committed = self.records_of(self.cluster)
        rows = [line.split(":") for line in self.cluster.yeoul("get-offsets").stdout.split()]
        self.wait_for_backup_of({f"{topic}-{index}": int(end) for topic, index, end in rows})
        return outcomes

    def compare_replicas(self):
        """Leaves out the tiered topic, because each replica deletes its segments at another time."""
        partitions = self.cluster.wait_until_in_sync()
        self.cluster.stop()
        return check_equal_logs(
            self.cluster, {(topic, index): found for (topic, index), found in partitions.items() if topic != SHORT}
        )

    def records_of(self, cluster):
        return sorted(
            (topic, it.partition(), it.offset(), it.value())
            for topic in self.topics
            for it in read_committed(cluster.bootstrap, topic, PARTITIONS)
        )

    def check_restore(self):
        check(self.committed, "the workload has not finished")
        with single_node(self.cluster, "restored") as restored:
            restores.check_needs_no_reset(restore(restored, self.cluster.store))
            same(self.records_of(restored), self.committed)
        return f"{len(self.committed):,} records"


def restore_new_topic(cluster, name):
    """Adds a topic with records and an offset, which a restore of the running cluster must have. Returns the report."""
    topic = History(cluster, name, configs=restores.UNTIERED).add(10)
    commit(cluster, name, 7)
    wait_for_offsets(cluster, name)
    cluster.until(lambda: total_loss.rehearse(cluster)[1].get((name, 0)) == 10, f"the backup has the records of {name}")
    if has_point(cluster):
        cluster.wait_for_point()
    with single_node(cluster, name) as topic.cluster:
        report = restore(topic.cluster, cluster.store)
        same(committed(topic.check_records().cluster, name), (7, "note"))
    return report


def has_point(cluster):
    return any("/point." in key for key in cluster.store.keys())


def check_first_point(home, program):
    """`program` is a version without restore points."""

    def upgrade(node):
        node.stop()
        node.program = None
        cluster.start().wait_until_in_sync()

    def check_newest(name):
        report = restore_new_topic(cluster, name)
        same((report["moment_ms"], has_point(cluster)), (None, False))
        check("has no restore point" in str(report["warnings"]), f"the warnings are {report['warnings']}")

    cluster = TieredCluster(home, [COMBINED] * 3, Directory(home, "store"), restores.PROPERTIES)
    for node in cluster.nodes:
        node.program = program
    with cluster:
        cluster.wait_until_in_sync()
        check_newest("old-brokers")
        upgrade(cluster[1])
        upgrade(cluster[2])
        check_newest("mixed-brokers")
        upgrade(cluster[3])
        cluster.wait_for_point()
        restores.check_needs_no_reset(restore_new_topic(cluster, "new-brokers"))
