"""Consumers read from a replica in their rack (KIP-392). Brokers 1 and 2 are in the rack east, and broker 3 is in the rack west."""

import contextlib
import subprocess

import confluent_kafka

from tests.harness.broker import default_kind, java, yeoul_binary
from tests.harness.checks import check
from tests.harness.replica_logs import records_in
from tests.replication.cluster.admin import wait_for_sum
from tests.replication.cluster.topics import NOT_LEADER_YET, Topic, expect, retried

PROPERTIES = {"replica.selector.class": "org.apache.kafka.common.replica.RackAwareReplicaSelector"}
# Longer than the tests wait, so that no timeout can deliver a new high watermark to a follower.
LONG_FETCHES = {
    "replica.fetch.wait.max.ms": 200_000,
    "replica.socket.timeout.ms": 300_000,
    "replica.lag.time.max.ms": 300_000,
}
NO_REPLICA = -1


def fetch(topic, node, offset, rack="west", version=12, wait_ms=0):
    topics = [{"topic": topic.name, "partitions": [{"fetch_offset": offset, "partition_max_bytes": 1 << 20}]}]
    fields = {"topics": topics, "rack_id": rack, "min_bytes": 1, "max_wait_ms": wait_ms}
    return node.ask("Fetch", version, fields)["responses"][0]["partitions"][0]


def values_in(result):
    return "".join(record.value.decode() for record in records_in(expect(result)["records"]))


def redirection(cluster):
    """the leader redirects a consumer only to an in-sync follower in its rack"""
    topic = Topic(cluster, "redirected", [1, 2, 3])
    topic.write(*"ab")
    for offset in (0, 2):
        result = fetch(topic, cluster[1], offset, wait_ms=200_000)
        check(
            (result["preferred_read_replica"], result["high_watermark"], values_in(result)) == (3, 2, ""),
            f"no redirection: {result}",
        )
    expect(fetch(topic, cluster[1], 3), "OFFSET_OUT_OF_RANGE")

    def check_leader_serves(rack):
        result = fetch(topic, cluster[1], 0, rack)
        check(
            (result["preferred_read_replica"], values_in(result)) == (NO_REPLICA, "ab"),
            f"the rack {rack!r} receives {result}",
        )

    for rack in ("east", "north", ""):
        check_leader_serves(rack)
    cluster[3].stop()
    topic.wait_for(isr={1, 2})
    check_leader_serves("west")


def follower_reads(cluster):
    """a follower serves only committed records, and only to consumers that know about racks"""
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
    check(values_in(fetch(topic, cluster[3], 0)) == "ab", "the follower serves an uncommitted record")
    cluster.start()
    check(
        values_in(fetch(topic, cluster[3], 2, wait_ms=200_000)) == "c",
        "the follower does not serve the committed record",
    )


def console_consumers(cluster):
    """the console consumers of Apache Kafka and Yeoul read from the follower"""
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
        check(done.stdout.split()[-2:] == ["a", "b"], f"{command[0]} printed {done.stdout!r} and {done.stderr!r}")
    wait_for_sum(cluster.brokers[:2], 'bytesout_total{topic="console"}', 0)
    wait_for_sum([cluster[3]], 'bytesout_total{topic="console"}', 2 * len(topic.fetch(cluster[1], 0)["records"]))


def lost_follower(cluster):
    """librdkafka continues when its follower loses the replica, and when its follower dies"""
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
            check(
                cluster.until(lambda: consumer.poll(0.1), "the first record arrives").value() == b"a",
                "the first record differs",
            )
            remove_follower()
            topic.wait_for(isr={1, 2})
            topic.write("b")
            check(
                cluster.until(lambda: consumer.poll(0.1), "the second record arrives").value() == b"b",
                "the second record differs",
            )


def prompt_high_watermark(cluster):
    """a follower with a consumer learns each high watermark without a further record"""
    topic = Topic(cluster, "prompt", [1, 2, 3])
    expect(retried(cluster, lambda: fetch(topic, cluster[3], 0), NOT_LEADER_YET))
    for offset, value in enumerate("abc"):
        topic.write(value)
        check(
            values_in(fetch(topic, cluster[3], offset, wait_ms=60_000)) == value,
            f"the follower does not serve offset {offset}",
        )


SCENARIOS = [redirection, follower_reads, lost_follower, *([console_consumers] if default_kind() == "yeoul" else [])]
