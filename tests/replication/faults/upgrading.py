"""Upgrades the nodes one at a time, with groups, and with transactions on a backed-up and a tiered topic.

Then restores their store, and the store as the old program has left it.
"""

import shutil
from contextlib import closing

import pytest
from confluent_kafka import Consumer, TopicPartition

from tests.harness.clusters import BROKER, COMBINED, SECONDS_MAX, Cluster, error_of
from tests.harness.console.web import Browser, add_console, wait_for_console
from tests.harness.faults import transactional
from tests.harness.faults.history import Sent, events
from tests.harness.faults.workload import Workload
from tests.harness.isolation import read_committed
from tests.harness.keyed_jobs import KeyedJobs
from tests.harness.registries import add_registry, framed, record
from tests.harness.replica_logs import check_equal_logs
from tests.harness.tier import restores
from tests.harness.tier.clusters import Directory, TieredCluster, single_node
from tests.harness.tier.histories import TIERED, UNTIERED, History
from tests.harness.tier.offsets import commit, committed, wait_for_offsets
from tests.harness.tier.restores import check_needs_no_reset, rehearse, restore, wait_for_backup
from tests.harness.topics import Topic, expect
from tests.harness.workloads.load import GROUP, PARTITIONS, TOPICS
from tests.replication.faults import rolling
from tests.replication.faults.injection import under_load

PROPERTIES = restores.PROPERTIES | rolling.PROPERTIES | {"transaction.state.log.num.partitions": 3}
LEDGER, TIERED_LEDGER = "ledger", "tiered-ledger"

pytestmark = [pytest.mark.on_request, pytest.mark.area("upgrade")]


class GroupWorkload(Workload):
    """An idempotent producer, a consumer group with two members, and a share group."""

    writers, records_per_second = ["confluent"], 12

    def __init__(self, cluster):
        super().__init__(cluster, [("confluent", GROUP), ("kafka-python", GROUP)], {})
        self.jobs = None

    def start_clients(self):
        super().start_clients()
        self.jobs = KeyedJobs(self.cluster.bootstrap, "jobs")
        self.jobs.start_members(2, seconds=0)

    def wait_for_all_clients(self):
        self.jobs.produce(20, keys=10)
        super().wait_for_all_clients()
        self.jobs.await_numbers(range(self.jobs.produced), SECONDS_MAX)

    def kill(self):
        super().kill()
        if self.jobs:
            self.jobs.stop()

    def offsets_in(self, cluster):
        """The committed offset of each partition."""
        places = [TopicPartition(topic, index) for topic in TOPICS for index in range(PARTITIONS)]
        with closing(Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": GROUP})) as consumer:
            return {f"{it.topic}-{it.partition}": it.offset for it in consumer.committed(places, SECONDS_MAX)}


class UpgradeWorkload(transactional.TransactionalWorkload):
    """`committed` has the records of all topics at the end, and `offsets` those of the consumer group."""

    topics, pause_ms = [LEDGER, TIERED_LEDGER], 100
    topic_configs = [{"segment.ms": 4_000}, {"segment.ms": 4_000, **TIERED}]

    def __init__(self, home, program):
        super().__init__(TieredCluster(home, [COMBINED] * 3, Directory(home, "store"), PROPERTIES))
        for node in self.cluster.nodes:
            node.program = program
        self.grouped = GroupWorkload(self.cluster)
        self.committed = self.offsets = None

    def start(self):
        self.grouped.start()
        super().start()

    def wait_for_all_clients(self):
        super().wait_for_all_clients()
        self.grouped.wait_for_all_clients()

    def acknowledged_places(self):
        """The partition and the offset of each acknowledged record."""
        self.follow()
        self.grouped.follow()
        return {(it.partition, it.offset) for it in events([*self.history, *self.grouped.history], Sent)}

    def copy_store(self):
        """Returns the store as a loss of all nodes would leave it, and the places of the records that it must have."""
        places = self.acknowledged_places()
        # The next records of each producer follow the markers of these.
        self.wait_for_all_clients()
        wait_for_backup(self.cluster, "--accept-data-loss", groups=1)
        self.wait_for_uploads()

        copy = Directory(self.cluster.home, "old-store")
        for node in self.cluster.nodes:
            node.pause()
        shutil.copytree(self.cluster.store.path, copy.path, dirs_exist_ok=True)
        for node in self.cluster.nodes:
            node.resume()
        self.cluster.wait_until_in_sync()
        return copy, places

    def roll(self):
        """Each mix of versions must upload, and pass the check that an operator runs between the restarts."""
        for node in self.cluster.nodes:
            rolling.restart_node(self, node)
            self.cluster.yeoul("status", "--wait")
            self.wait_for_uploads()

    def wait_for_uploads(self):
        """Waits until the store has the records that are acknowledged now, and no replica has the tiered ones."""
        ends = self.acknowledged_ends() | self.grouped.acknowledged_ends()

        def local_segments():
            paths = [path for node in self.cluster.nodes for path in node.data.glob(f"{TIERED_LEDGER}-*/*.log")]
            return [path for path in paths if int(path.stem) < ends[path.parent.name]]

        self.wait_until_none(local_segments, "the replicas delete their tiered segments")
        self.wait_for_backup_of(ends)

    def wait_for_backup_of(self, ends):
        partitions = [*self.partitions, *self.grouped.partitions]

        def is_stored():
            _, found = rehearse(self.cluster, "--accept-data-loss")
            stored = {f"{topic}-{index}": end for (topic, index), end in found.items()}
            return all(stored.get(partition, 0) >= ends[partition] for partition in partitions)

        self.cluster.until(is_stored, f"the backup reaches {ends}")

    def finish(self):
        """The backup also needs the markers behind the last records."""
        self.grouped.finish()
        outcomes = super().finish()
        self.committed = self.records_of(self.cluster)
        self.offsets = self.grouped.offsets_in(self.cluster)
        rows = [line.split(":") for line in self.cluster.yeoul("get-offsets").stdout.split()]
        self.wait_for_backup_of({f"{topic}-{index}": int(end) for topic, index, end in rows})
        self.cluster.wait_for_point()
        return outcomes

    def check_history(self, *expected):
        return f"{super().check_history(*expected)}; in the group, {self.grouped.check_history(*expected)}"

    def kill(self):
        super().kill()
        self.grouped.kill()

    def compare_replicas(self):
        """Leaves out the tiered topic, because each replica deletes its segments at another time."""
        partitions = self.cluster.wait_until_in_sync()
        self.cluster.stop()
        return check_equal_logs(
            self.cluster,
            {(topic, index): found for (topic, index), found in partitions.items() if topic != TIERED_LEDGER},
        )

    def records_of(self, cluster):
        return sorted(
            (f"{topic}-{it.partition()}", it.offset(), it.value())
            for topic in [*self.topics, *self.grouped.topics]
            for it in read_committed(cluster.bootstrap, topic, PARTITIONS)
        )


def restore_new_topic(cluster, name, has_rounds):
    """Adds a topic with records and an offset, which a restore of the running cluster must have. Returns the report."""
    topic = History(cluster, name, configs=UNTIERED).add(10)
    commit(cluster, name, 7)
    wait_for_offsets(cluster, name)
    cluster.until(lambda: rehearse(cluster)[1].get((name, 0)) == 10, f"the backup has the records of {name}")
    if has_rounds:
        cluster.wait_for_point()
    with single_node(cluster, name) as topic.cluster:
        report = restore(topic.cluster, cluster.store)
        assert committed(topic.check_records().cluster, name) == (7, "note")
    return report


@pytest.mark.parametrize("old", rolling.OLD_COMMITS)
def test_restore_points_begin_with_the_last_upgraded_broker(tmp_path, old):
    """The backup of a mixed cluster returns its newest records with a warning, and ignores the old program's points."""
    program = rolling.old_program(old)

    def upgrade(node):
        node.stop()
        node.program = None
        cluster.start().wait_until_in_sync()

    cluster = TieredCluster(tmp_path, [COMBINED] * 3, Directory(tmp_path, "store"), restores.PROPERTIES)
    for node in cluster.nodes:
        node.program = program

    with cluster:
        cluster.wait_until_in_sync()
        upgrade(cluster[1])
        upgrade(cluster[2])
        report = restore_new_topic(cluster, "mixed-brokers", has_rounds=False)
        assert report["momentMs"] is None
        assert "has no restore point" in str(report["warnings"]), f"the warnings are {report['warnings']}"

        upgrade(cluster[3])
        cluster.wait_for_point()
        check_needs_no_reset(restore_new_topic(cluster, "new-brokers", has_rounds=True))


@pytest.mark.parametrize("old", rolling.OLD_COMMITS)
def test_all_clients_continue_in_an_upgrade_and_the_backups_of_both_programs_return(tmp_path, old):
    workload = UpgradeWorkload(tmp_path, rolling.old_program(old))

    with under_load(workload):
        old_store, old_places = workload.copy_store()
        workload.roll()

    # A restore has exactly the committed records.
    assert workload.committed, "the workload has not finished"
    with single_node(workload.cluster, "restored") as restored:
        check_needs_no_reset(restore(restored, workload.cluster.store))
        assert workload.records_of(restored) == workload.committed
        assert workload.grouped.offsets_in(restored) == workload.offsets

    # The backup of the old program can also have any later committed record.
    with single_node(workload.cluster, "restored-old") as restored:
        report = restore(restored, old_store)
        records = workload.records_of(restored)
        offsets = workload.grouped.offsets_in(restored)

    assert old_places, "no record was acknowledged before the upgrade"
    assert old_places - {(partition, offset) for partition, offset, _ in records} == set()
    assert set(records) - set(workload.committed) == set()

    ends = {f"{it['topic']}-{it['partition']}": it["endOffset"] for it in report["partitions"]}
    assert all(0 < offset <= ends[partition] for partition, offset in offsets.items()), f"{offsets} with ends {ends}"
    print(f"{len(workload.committed):,} records, and {len(records):,} in the backup of the old program")


def test_new_brokers_validate_schemas_beside_an_old_leader_and_their_console_names_its_version(tmp_path):
    """Broker 2 has a replica of `_schemas`, and broker 3 has none."""
    cluster = Cluster(tmp_path, [COMBINED, BROKER, BROKER])
    add_registry(cluster[1]).program = rolling.old_program("bbd65005")
    add_console(cluster[3])

    with cluster:
        cluster.create_topic("_schemas", [[1, 2]], {"cleanup.policy": "compact"})
        for node in (cluster[2], cluster[3]):
            topic = Topic(cluster, f"at{node.id}", [node.id], {"yeoul.value.schema.validation": "true"})
            number = cluster[1].registry.register(f"{topic.name}-value", record(topic.name, n="int"))

            def send(number, topic=topic, node=node):
                return error_of(topic.produce(node, framed(number, b"").decode()))

            cluster.until(lambda number=number: send(number) == "NONE", f"broker {node.id} accepts the id")
            assert send(99) == "NOT_ENOUGH_REPLICAS", "an unknown id can be a new one"

        Topic(cluster, "old", [1]).write("a")
        wait_for_console(cluster[3])
        browser = Browser(cluster[3])
        browser.get("/topics/old").says("Broker 1 runs Apache Kafka or another version of Yeoul")
        form = browser.get("/topics/old/produce")
        browser.submit(form, "Produce message", 503, value="b").says("the leader of _schemas runs", "another version")
        refusal = browser.submit(form, "Produce message", 503, value="b", value_schema="none")
        refusal.says("not produced", "broker 1 rejected the request", "another version")


def test_a_replica_that_skips_records_of_an_old_leader_gets_their_producers_later(tmp_path):
    cluster = Cluster(tmp_path, [COMBINED] * 3)
    for node in cluster.nodes:
        node.program = rolling.old_program("bbd65005")

    def start_upgraded(node):
        node.program = None
        cluster.start()
        returning.wait_for(isr={1, 2, 3})

    with cluster:
        returning, moved = Topic(cluster, "returning", [1, 2, 3]), Topic(cluster, "moved", [1])
        cluster[2].stop()
        returning.wait_for(isr={1, 3})
        for topic in (returning, moved):
            assert topic.write("once", producer=(7, 0, 0)) == [0]
            expect(topic.delete_records(1))

        assert cluster.reassign("moved", {0: [2]}) == {0: "NONE"}
        start_upgraded(cluster[2])
        cluster[3].stop()
        start_upgraded(cluster[3])
        assert ("moved", 0) in cluster.reassignments(), "only the old broker has the producers"
        history = cluster[2].data / "returning-0" / "history.seed"
        cluster.until(lambda: history.stat().st_size, "broker 2 has the producers of broker 3")

        cluster[1].stop()
        start_upgraded(cluster[1])
        for topic in (returning, moved):
            topic.wait_for(leader=2)
            assert topic.write("once", producer=(7, 0, 0)) == [0]


def test_a_follower_gives_up_its_log_only_after_the_upgraded_leader_has_checked_its_own(tmp_path):
    cluster = Cluster(tmp_path, [BROKER, BROKER, COMBINED], properties={"log.cleaner.backoff.ms": 200})
    cluster[1].program = rolling.old_program("bbd65005")
    compacted = {"cleanup.policy": "compact", "delete.retention.ms": 1, "min.cleanable.dirty.ratio": 0}
    small_segments = {"segment.index.bytes": 60, "index.interval.bytes": 1, "min.insync.replicas": 1}

    with cluster:
        topic = Topic(cluster, "absence", [1, 2], compacted | small_segments)
        topic.write("first", key="kept")
        cluster[2].stop()
        topic.write(*map(str, range(20)), key="replaced")
        cluster.until(lambda: topic.records()[1].offset > 1, "the leader has compacted its log")

        cluster.start()
        cluster.until(lambda: "waits until the leader can read" in cluster[2].log.read_text(), "the follower waits")
        cluster[1].stop()
        cluster[1].program = None
        cluster.start().wait_until_in_sync()
        assert topic.records()[0].value == b"first"
