"""Clusters that Apache Kafka 3.9 formatted and filled move to Yeoul and back, with old and with raised features."""

import base64
import re
from collections import namedtuple

import pytest

from tests.harness.clusters import COMBINED
from tests.harness.migration import applications
from tests.harness.topics import Topic
from tests.harness.voters import directory_id, format_dynamic
from tests.replication.migration.metadata_records import check_record_versions, values_in
from tests.replication.migration.mixing import (
    KAFKA,
    KAFKA_3_9,
    KAFKA_4_3,
    RELEASES,
    YEOUL,
    cluster_of,
    compare_replicas,
    place,
    set_config,
    upgrade_features,
)

# Apache Kafka 4.0 has removed these settings. They remain in the metadata of an upgraded cluster.
OLD_CONFIGS = {
    "message.format.version": "2.8",
    "message.timestamp.difference.max.ms": 86_400_000,
    "message.downconversion.enable": "false",
}
REGISTER_BROKER = 0
# `level` is the metadata.version at formatting, `via` the release before and after Yeoul, and `upgrader` the kind that raises the features.
History = namedtuple("History", "level via upgrader is_dynamic", defaults=[False])
HISTORIES = [
    History("3.3-IV3", KAFKA_4_3, YEOUL),
    History("3.9-IV0", KAFKA, KAFKA, is_dynamic=True),
    History("3.6-IV2", KAFKA, None),
    History("3.9-IV0", KAFKA_3_9, None),
]


class Filled:
    """The applications of a cluster, and changes that make its active controller write the common types of records."""

    def __init__(self, cluster, configs):
        self.cluster, self.count = cluster, 0
        self.running = applications.start(cluster, applications.BASIC)
        self.configured = Topic(cluster, "configured", [node.id for node in cluster.brokers], configs)

    def step(self, leader):
        """Lets a node lead and coordinate everything."""
        ids = sorted((node.id for node in self.cluster.brokers), key=lambda node_id: node_id != leader.id)
        place(self.cluster, lambda _: ids)
        applications.step(self.running)
        self.count += 1
        self.configured.write(str(self.count))
        self.configured.check_values([str(number + 1) for number in range(self.count)])
        moved = Topic(self.cluster, f"moved-{self.count}", ids[:1])
        self.cluster.reassign(moved.name, {0: ids[-1:]})
        moved.wait_for(replicas=ids[-1:])
        moved.delete()

    def move_to(self, kind):
        for node in self.cluster.nodes:
            self.cluster.replace(node.id, kind)
            self.step(node)

    def raise_features(self, release):
        upgrade_features(self.cluster, "--release-version", release)
        self.running += applications.start(self.cluster, applications.NEWER)
        self.cluster.until(self.has_directories, "the metadata has the log directory of each broker")

    def has_directories(self):
        """Below 3.7-IV2, the registrations of brokers have no directory ids. Each broker must register again after the upgrade."""
        values = values_in(sorted(self.cluster[1].data.glob("__cluster_metadata-0/*.log")))
        return all(
            any(value[1] == REGISTER_BROKER and directory_id_bytes(node) in value for value in values)
            for node in self.cluster.brokers
        )


def directory_id_bytes(node):
    return base64.urlsafe_b64decode(directory_id(node) + "==")


def finish(cluster, with_tools):
    outcome = compare_replicas(cluster, with_tools)
    for node in cluster.nodes:
        check_record_versions(node)
    return outcome


def remove_directory_ids(cluster):
    """Releases before 3.7 wrote none."""
    for node in cluster.nodes:
        path = node.data / "meta.properties"
        path.write_text(re.sub(r"directory\.id=.*\n", "", path.read_text()))


@pytest.mark.parametrize(
    "count", [pytest.param(1, id="one-node"), pytest.param(3, id="three-nodes", marks=pytest.mark.nightly)]
)
def test_a_yeoul_cluster_writes_only_the_records_of_3_3_iv3_and_then_raises_its_features(tmp_path, count):
    with cluster_of(tmp_path, [COMBINED] * count, [YEOUL] * count, "3.3-IV3") as cluster:
        filled = Filled(cluster.start(), {})

        cluster.stop()
        remove_directory_ids(cluster)
        filled.step(cluster.start()[count])
        filled.raise_features(RELEASES[KAFKA])
        filled.step(cluster[1])
        print(finish(cluster, with_tools=False))


@pytest.mark.nightly
@pytest.mark.parametrize("history", HISTORIES, ids=lambda history: f"{history.level}-via-{history.via}")
def test_a_cluster_of_3_9_moves_to_yeoul_and_back(tmp_path, history):
    with cluster_of(tmp_path, [COMBINED] * 3, [KAFKA_3_9] * 3, history.level) as cluster:
        for node in cluster.nodes if history.is_dynamic else ():
            format_dynamic(node)
            node.format_flags += ["--release-version", history.level]

        filled = Filled(cluster.start(), OLD_CONFIGS)
        filled.step(cluster[1])
        if history.via != KAFKA_3_9:
            filled.move_to(history.via)
        if history.upgrader == history.via:
            filled.raise_features(RELEASES[history.via])

        filled.move_to(YEOUL)
        set_config(cluster, filled.configured.name, "retention.bytes", 1 << 30)
        if history.upgrader == YEOUL:
            filled.raise_features(RELEASES[history.via])

        filled.move_to(history.via)
        print(finish(cluster, with_tools=True))
