"""A cluster that began with ZooKeeper and old message formats migrates to KRaft with Apache Kafka 3.9. Then it moves to Yeoul and back."""

import subprocess

import pytest
from confluent_kafka import Producer

from tests.harness.broker import CLUSTER_ID, Runner, java
from tests.harness.clusters import BROKER, CONTROLLER, SECONDS_MAX, Node
from tests.harness.coordinators import COORDINATOR_MOVES, coordinator_of
from tests.harness.isolation import read_committed
from tests.harness.logs import spawn_logged
from tests.harness.migration import applications
from tests.harness.ports import reserve_port
from tests.harness.replica_logs import batches_in
from tests.harness.topics import expect, retried
from tests.replication.migration.metadata_records import check_record_versions, values_in
from tests.replication.migration.mixing import (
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

JARS = KAFKA_3_9.removeprefix("apache-")
# The message format of each topic, and its magic byte.
FORMATS = {"format-0": ("0.9.0", 0), "format-1": ("0.10.2", 1)}
MAGIC_AT = 16
VALUES = {codec: [f"{codec} {number}" for number in range(5)] for codec in ("none", "gzip", "snappy", "lz4")}
GROUP, OFFSET = "old-group", 7
# With this protocol, the broker also writes the offsets of groups in message format 1, and in an old version of their record.
OLD_PROTOCOL = {"inter.broker.protocol.version": "2.0", "log.message.format.version": "0.10.2"}
QUORUM_SETTINGS = ["controller.quorum.voters", "controller.listener.names"]
MIGRATING = {"zookeeper.metadata.migration.enable": "true", "inter.broker.listener.name": "PLAINTEXT"}
MIGRATION_STATE, MIGRATION, POST_MIGRATION = 21, 1, 3
PROPERTIES = {
    "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
    "offsets.topic.replication.factor": 1,
    "min.insync.replicas": 1,
    "default.replication.factor": 1,
}


class ZooKeeper(Runner):
    """A server that already has the id of the cluster."""

    def __init__(self, home):
        port = reserve_port()
        self.address, settings = f"127.0.0.1:{port}", home / "zookeeper.properties"
        settings.write_text(
            f"dataDir={home}/zookeeper\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n"
        )
        command = java(["org.apache.zookeeper.server.ZooKeeperServerMain", str(settings)], jars=JARS)
        self.process = spawn_logged(command, home / "zookeeper.log")

    def set_cluster_id(self):
        commands = f'create /cluster\ncreate /cluster/id {{"version":"1","id":"{CLUSTER_ID}"}}\nquit\n'
        shell = java(["org.apache.zookeeper.ZooKeeperMain", "-server", self.address, "-waitforconnection"], jars=JARS)
        done = subprocess.run(shell, input=commands, capture_output=True, text=True, timeout=SECONDS_MAX)
        assert "Created /cluster/id" in done.stdout + done.stderr, (
            f"ZooKeeper's shell printed: {done.stdout}{done.stderr}"
        )


def start_with_zookeeper(node, zookeeper, settings, omitted):
    """Starts a broker without the settings of KRaft. Its directory needs no formatting."""
    kept = {
        key: value for key, value in Node.properties(node).items() if key not in ("process.roles", "node.id", *omitted)
    }
    node.properties = lambda: kept | {"broker.id": node.id, "zookeeper.connect": zookeeper.address, **settings}
    node.spawn()
    del node.properties
    node.cluster.until(node.answers, "the broker has started with ZooKeeper", seconds=180)


def ask_group(cluster, api, version, fields):
    def request():
        response = coordinator_of(cluster, GROUP).ask(api, version, {"group_id": GROUP, **fields})
        return response if response.get("error_code") else response["topics"][0]["partitions"][0]

    return expect(retried(cluster, request, COORDINATOR_MOVES))


def fill(cluster, broker):
    topics = [
        {
            "name": name,
            "num_partitions": 1,
            "replication_factor": 1,
            "configs": [{"name": "message.format.version", "value": release}],
        }
        for name, (release, _) in FORMATS.items()
    ]
    for result in broker.ask("CreateTopics", 5, {"topics": topics, "timeout_ms": 60_000})["topics"]:
        expect(result)
    for codec, values in VALUES.items():
        producer = Producer({"bootstrap.servers": broker.bootstrap, "compression.type": codec, "max.in.flight": 1})
        for name, value in ((name, value) for name in FORMATS for value in values):
            producer.produce(name, value, partition=0)
        assert producer.flush(SECONDS_MAX) == 0, f"the producer with {codec} has unsent records"
    ask_group(
        cluster, "OffsetCommit", 6, {"topics": [{"name": "format-1", "partitions": [{"committed_offset": OFFSET}]}]}
    )
    for name, (_, magic) in {**FORMATS, "__consumer_offsets": FORMATS["format-1"]}.items():
        found = {batch[MAGIC_AT] for batch in batches_in(broker.data / f"{name}-0").values()}
        assert found == {magic}, f"{name} has the message formats {found}"


def check_old_data(cluster, leader):
    for name in FORMATS:
        found = [message.value().decode() for message in read_committed(leader.bootstrap, name)]
        assert found == sum(VALUES.values(), []), f"{name} contains {found}"
    committed = ask_group(cluster, "OffsetFetch", 7, {"topics": [{"name": "format-1", "partition_indexes": [0]}]})
    assert committed["committed_offset"] == OFFSET, f"the group has {committed}"


def wait_for_migration_state(controller, state):
    def states():
        return [
            value[3]
            for value in values_in(sorted(controller.data.glob("__cluster_metadata-0/*.log")))
            if value[1] == MIGRATION_STATE
        ]

    controller.cluster.until(lambda: state in states(), f"the migration is in the state {state}", seconds=180)


def migrate_to_kraft(cluster):
    controller, broker = cluster.nodes
    with ZooKeeper(cluster.home) as zookeeper:
        zookeeper.set_cluster_id()
        start_with_zookeeper(broker, zookeeper, OLD_PROTOCOL, omitted=QUORUM_SETTINGS)
        fill(cluster, broker)
        broker.stop()
        start_with_zookeeper(broker, zookeeper, {}, omitted=QUORUM_SETTINGS)
        cluster.until(
            lambda: len(list(broker.data.glob("*/partition.metadata"))) > len(FORMATS),
            "the current protocol gives each log a topic id",
        )
        broker.stop()
        controller.extra = MIGRATING | {"zookeeper.connect": zookeeper.address}
        cluster.start(controller.id)
        start_with_zookeeper(broker, zookeeper, MIGRATING, omitted=[])
        wait_for_migration_state(controller, MIGRATION)
        cluster.replace(broker.id, KAFKA_3_9)
        controller.extra = {}
        cluster.replace(controller.id, KAFKA_3_9)
        wait_for_migration_state(controller, POST_MIGRATION)


@pytest.mark.nightly
def test_a_cluster_from_zookeeper_moves_to_yeoul_and_back(tmp_path):
    """Each kind replicates its old message formats."""
    with cluster_of(tmp_path, [CONTROLLER, BROKER], [KAFKA_3_9] * 2, "3.9", PROPERTIES) as cluster:
        migrate_to_kraft(cluster)
        controller, first = cluster.nodes
        running = applications.start(cluster, applications.BASIC)

        def lead(*nodes):
            place(cluster, lambda _: [node.id for node in nodes])
            check_old_data(cluster, nodes[0])
            applications.step(running)

        for node in cluster.nodes:
            cluster.replace(node.id, KAFKA_4_3)
        second = cluster.add(BROKER, YEOUL)
        cluster.start()
        lead(second, first)

        for node in (first, controller):
            cluster.replace(node.id, YEOUL)
        lead(first, second)

        set_config(cluster, "format-0", "retention.bytes", 1 << 30)
        upgrade_features(cluster, "--release-version", RELEASES[KAFKA_4_3])
        lead(second)

        for node in (controller, first):
            cluster.replace(node.id, KAFKA_4_3)
        lead(first, second)

        print(compare_replicas(cluster))
        check_record_versions(controller)
