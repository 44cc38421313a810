"""Consumers read from a replica in their rack (KIP-392). Brokers 1 and 2 are in the rack east, and broker 3 is in the rack west."""

import contextlib
import subprocess

import confluent_kafka
import pytest

from tests.harness.broker import java, yeoul_binary
from tests.harness.replica_logs import records_in
from tests.harness.topics import NOT_LEADER_YET, Topic, expect, retried
from tests.replication.cluster.admin import wait_for_sum
from tests.replication.cluster.layouts import SEPARATE, YEOUL, Layout, add_directory_and_http, runs_on

PROPERTIES = {"replica.selector.class": "org.apache.kafka.common.replica.RackAwareReplicaSelector"}
# Longer than the tests wait, so that no timeout can deliver a new high watermark to a follower.
LONG_FETCHES = {
    "replica.fetch.wait.max.ms": 200_000,
    "replica.socket.timeout.ms": 300_000,
    "replica.lag.time.max.ms": 300_000,
}
NO_REPLICA = -1

NEAREST = Layout("nearest", SEPARATE, PROPERTIES, configure=add_directory_and_http)
WITH_LONG_FETCHES = Layout("nearest, long fetches", SEPARATE, LONG_FETCHES, YEOUL)


def fetch(topic, node, offset, rack="west", version=12, wait_ms=0):
    topics = [{"topic": topic.name, "partitions": [{"fetch_offset": offset, "partition_max_bytes": 1 << 20}]}]
    fields = {"topics": topics, "rack_id": rack, "min_bytes": 1, "max_wait_ms": wait_ms}
    return node.ask("Fetch", version, fields)["responses"][0]["partitions"][0]


def values_in(result):
    return "".join(record.value.decode() for record in records_in(expect(result)["records"]))


@runs_on(NEAREST)
def test_the_leader_redirects_a_consumer_only_to_an_in_sync_follower_in_its_rack(cluster):
    topic = Topic(cluster, "redirected", [1, 2, 3])
    topic.write(*"ab")

    for offset in (0, 2):
        result = fetch(topic, cluster[1], offset, wait_ms=200_000)
        assert result["preferred_read_replica"] == 3
        assert result["high_watermark"] == 2
        assert values_in(result) == ""

    expect(fetch(topic, cluster[1], 3), "OFFSET_OUT_OF_RANGE")

    def check_leader_serves(rack):
        result = fetch(topic, cluster[1], 0, rack)
        assert result["preferred_read_replica"] == NO_REPLICA, f"the rack {rack!r} receives {result}"
        assert values_in(result) == "ab"

    for rack in ("east", "north", ""):
        check_leader_serves(rack)
    cluster[3].stop()
    topic.wait_for(isr={1, 2})
    check_leader_serves("west")


@runs_on(NEAREST)
def test_a_follower_serves_only_committed_records_and_only_to_consumers_that_know_about_racks(cluster):
    topic = Topic(cluster, "followed", [1, 2, 3], {"min.insync.replicas": 3})
    topic.write(*"ab")
    cluster.until(lambda: values_in(fetch(topic, cluster[3], 0)) == "ab", "the follower serves both records")
    expect(fetch(topic, cluster[3], 0, version=10), "NOT_LEADER_OR_FOLLOWER")
    expect(fetch(topic, cluster[3], 9), "OFFSET_OUT_OF_RANGE")
    expect(topic.fetch(cluster[3], 0, current_leader_epoch=9), "UNKNOWN_LEADER_EPOCH")
    expect(topic.produce(cluster[3], "rejected"), "NOT_LEADER_OR_FOLLOWER")

    cluster[2].stop()
    topic.wait_for(isr={1, 3})
    topic.write("c", acks=1)
    expect(retried(cluster, lambda: fetch(topic, cluster[3], 3), {"OFFSET_OUT_OF_RANGE"}))
    assert values_in(fetch(topic, cluster[3], 0)) == "ab", "the follower serves an uncommitted record"

    cluster.start()
    result = fetch(topic, cluster[3], 2, wait_ms=200_000)
    assert values_in(result) == "c", "the follower does not serve the committed record"


@runs_on(NEAREST)
def test_librdkafka_continues_when_its_follower_loses_the_replica_and_when_its_follower_dies(cluster):
    for name, remove_follower in [
        ("removed", lambda: cluster.reassign("removed", {0: [1, 2]})),
        ("killed", cluster[3].kill),
    ]:
        topic = Topic(cluster, name, [1, 2, 3])
        settings = {
            "bootstrap.servers": cluster.bootstrap,
            "group.id": name,
            "client.rack": "west",
            "enable.auto.commit": False,
            "auto.offset.reset": "error",
            "topic.metadata.refresh.interval.ms": 1_000,
            "log_level": 0,
        }
        with contextlib.closing(confluent_kafka.Consumer(settings)) as consumer:
            topic.write("a")
            consumer.assign([confluent_kafka.TopicPartition(name, 0, 0)])
            first = cluster.until(lambda: consumer.poll(0.1), "the first record arrives")
            assert first.value() == b"a"
            remove_follower()
            topic.wait_for(isr={1, 2})
            topic.write("b")
            second = cluster.until(lambda: consumer.poll(0.1), "the second record arrives")
            assert second.value() == b"b"


@runs_on(NEAREST)
@pytest.mark.yeoul_only
def test_the_console_consumers_of_apache_kafka_and_yeoul_read_from_the_follower(cluster):
    topic = Topic(cluster, "console", [1, 2, 3])
    topic.write(*"ab")
    words = [
        "--bootstrap-server",
        cluster.bootstrap,
        "--topic",
        topic.name,
        "--partition",
        "0",
        "--offset",
        "earliest",
        "--max-messages",
        "2",
        "--command-property",
        "client.rack=west",
    ]

    for command in (
        java(["org.apache.kafka.tools.consumer.ConsoleConsumer"], log_level="ERROR"),
        [yeoul_binary(), "consume"],
    ):
        done = subprocess.run([*command, *words], capture_output=True, text=True, timeout=120)
        assert done.stdout.split()[-2:] == ["a", "b"], f"{command[0]} printed {done.stdout!r} and {done.stderr!r}"

    wait_for_sum(cluster.brokers[:2], 'bytesout_total{topic="console"}', 0)
    wait_for_sum([cluster[3]], 'bytesout_total{topic="console"}', 2 * len(topic.fetch(cluster[1], 0)["records"]))


@runs_on(WITH_LONG_FETCHES)
def test_a_follower_with_a_consumer_learns_each_high_watermark_without_a_further_record(cluster):
    topic = Topic(cluster, "prompt", [1, 2, 3])
    expect(retried(cluster, lambda: fetch(topic, cluster[3], 0), NOT_LEADER_YET))

    for offset, value in enumerate("abc"):
        topic.write(value)
        result = fetch(topic, cluster[3], offset, wait_ms=60_000)
        assert values_in(result) == value, f"the follower does not serve offset {offset}"
