"""Each kind of reader starts at offset 0 of a topic whose records are only in the tier."""

import itertools
import os
from contextlib import closing

import pytest
from confluent_kafka import ShareConsumer
from kafka import KafkaConsumer, TopicPartition

from tests.harness.batch import WRITTEN_MS
from tests.harness.clusters import SECONDS_MAX
from tests.harness.console.web import Browser
from tests.harness.erasures import CODECS
from tests.harness.isolation import read_committed
from tests.harness.kafka_tools import KafkaTools
from tests.harness.lakes import Lake
from tests.harness.layouts import on
from tests.harness.raw_groups import RawGroups
from tests.harness.sql_shell import DUCKDB
from tests.harness.tier.histories import History
from tests.storage.tiering.layouts import FURTHER_CLIENTS, SINGLE, Layout

MAX_TIMESTAMP = -3
READERS = Layout("readers", SINGLE)


@on(READERS)
def test_librdkafka_and_kafka_python_read_all_codecs_from_the_tier_and_continue_locally(cluster):
    """librdkafka and kafka-python read all codecs from the tier and continue locally, also after kill -9."""
    topic = History(cluster, "codecs")
    for codec in CODECS:
        topic.add(60, 100, codec)
    topic.wait_until_only_in_tier().check_records().keep_local().add(20)

    cluster.restart()
    topic.check_records(**{"max.partition.fetch.bytes": 1})

    partition = TopicPartition(topic.name, 0)
    with closing(
        KafkaConsumer(bootstrap_servers=cluster.bootstrap, consumer_timeout_ms=SECONDS_MAX * 1000, fetch_max_wait_ms=10)
    ) as consumer:
        consumer.assign([partition])
        for start in (0, 137, 299):
            consumer.seek(partition, start)
            expected = [(n, f"k{n}".encode(), topic.expected[n], WRITTEN_MS + n) for n in range(start, topic.count)]
            messages = itertools.islice(consumer, len(expected))
            assert [(it.offset, it.key, it.value, it.timestamp) for it in messages] == expected


def add_transactions(topic):
    """The markers of the long transactions come several segments after their first records."""
    aborting, committing = producers = [
        topic.cluster.transactional_producer(f"{topic.name}-{number}") for number in range(2)
    ]
    for producer in producers:
        producer.begin_transaction()
    topic.send(aborting, 5)
    topic.expected |= topic.send(committing, 5)
    topic.add().send(aborting, 5)
    aborting.abort_transaction(SECONDS_MAX)
    committing.commit_transaction(SECONDS_MAX)
    aborting.begin_transaction()
    topic.expected |= topic.send(aborting, 5)
    aborting.commit_transaction(SECONDS_MAX)
    return topic.add(10).wait_until_only_in_tier()


@on(READERS)
def test_read_committed_hides_a_transaction_that_was_aborted_several_segments_later(cluster):
    topic = add_transactions(History(cluster, "atomic"))

    topic.check_records().check_records(**{"max.partition.fetch.bytes": 1})
    uncommitted = list(read_committed(cluster.bootstrap, topic.name, settings={"isolation.level": "read_uncommitted"}))
    assert len(uncommitted) == topic.count


@on(READERS)
def test_a_share_group_receives_each_tiered_record_once(cluster):
    topic = History(cluster, "queue").add().wait_until_only_in_tier().keep_local().add(10)
    received = []
    RawGroups(topic.leader()).start_offsets(topic.name, topic.name, [0])

    with ShareConsumer({"bootstrap.servers": cluster.bootstrap, "group.id": topic.name, "log_level": 0}) as consumer:
        consumer.subscribe([topic.name])
        cluster.until(
            lambda: received.extend(consumer.poll(0.1)) or len(received) >= topic.count,
            "the share group receives all records",
        )

    deliveries = sorted((it.offset(), it.value(), it.delivery_count()) for it in received)
    assert deliveries == [(*it, 1) for it in topic.expected.items()]


@on(READERS)
def test_lookups_find_timestamps_in_the_tier_also_the_largest_and_the_end_of_an_old_leader_epoch(cluster):
    topic = History(cluster, "times").add(100, codec="zstd").add(1, timestamp=WRITTEN_MS + 5000)
    cluster.restart()
    topic.add(99).wait_until_only_in_tier().keep_local().add(10)

    expected = {
        0: 0,
        WRITTEN_MS + 7: 7,
        WRITTEN_MS + 99: 99,
        WRITTEN_MS + 205: 100,
        WRITTEN_MS + 5001: -1,
        MAX_TIMESTAMP: 100,
    }
    assert {timestamp: topic.offset(timestamp) for timestamp in expected} == expected

    fields = {"replica_id": -1, "topics": [{"topic": topic.name, "partitions": [{"leader_epoch": 0}]}]}
    (row,) = topic.leader().ask("OffsetForLeaderEpoch", 4, fields)["topics"][0]["partitions"]
    assert row["error_code"] == 0
    assert row["leader_epoch"] == 0
    assert row["end_offset"] == (101 if topic.wait_for().epoch else 210)


@on(READERS)
def test_the_console_yeoul_sql_and_the_lake_read_from_offset_0(cluster):
    topic = History(cluster, "queried", configs={"yeoul.table.enable": "true"}).add().wait_until_only_in_tier()

    for query, offsets in [("start=oldest&limit=3", [0, 1, 2]), ("limit=2", [199, 198]), ("key=k77", [77])]:
        page = Browser(cluster[1]).api(f"/topics/queried/messages?{query}")
        assert [it["offset"] for it in page["messages"]] == offsets

    query = "select count(*) || '/' || sum(n) || '/' || min(_offset) as totals from "
    output = cluster.yeoul("sql", query + topic.name, env=os.environ | {"PATH": str(DUCKDB.parent)}).stdout
    assert "200/19900/0" in output, f"yeoul sql printed {output}"

    with Lake(cluster[1]) as lake:
        lake.complete(topic.name)
        assert lake.duckdb().execute(f"{query} lake.topics.queried").fetchone() == ("200/19900/0",)


@pytest.mark.nightly
@on(FURTHER_CLIENTS)
def test_a_consumer_reads_across_the_gaps_of_a_formerly_compacted_topic(cluster):
    """See KAFKA-15388."""
    topic = History(
        cluster,
        "gaps",
        configs={"remote.storage.enable": "false", "cleanup.policy": "compact", "min.cleanable.dirty.ratio": 0},
    )
    topic.add(20).add(key="replaced").add(150)
    for offset in range(20, 219):
        del topic.expected[offset]
    cluster.until(
        lambda: len(list(read_committed(cluster.bootstrap, topic.name))) == len(topic.expected),
        "the cleaner removes the replaced values",
    )

    topic.configure({"remote.storage.enable": "true"}, "INVALID_CONFIG")
    topic.configure({"cleanup.policy": "delete", "remote.storage.enable": "true"})
    topic.configure({"cleanup.policy": "compact"}, "INVALID_CONFIG")

    topic.wait_until_only_in_tier().check_records(**{"max.partition.fetch.bytes": 1})


@pytest.mark.nightly
@on(FURTHER_CLIENTS)
def test_kafka_get_offsets_shows_the_tiered_offsets_and_javas_consumer_reads_committed_records(cluster):
    """kafka-get-offsets shows the local and the tiered offsets, and Java's consumer reads committed records."""
    topic = History(cluster, "java").add().wait_until_only_in_tier().keep_local().add(1)
    atomic = add_transactions(History(cluster, "java-atomic"))

    with KafkaTools() as tools:

        def output(tool, topic, *words):
            code, printed, errors = tools.call(
                f"org.apache.kafka.tools.{tool}",
                ["--bootstrap-server", cluster.bootstrap, "--topic", topic.name, *words],
                "",
            )
            assert code == 0, f"{tool} exited with {code}: {errors}"
            return printed

        offsets = {
            "earliest": 0,
            "earliest-local": 200,
            "latest-tiered": 199,
            "earliest-pending-upload": 200,
            "latest": 201,
            str(WRITTEN_MS + 42): 42,
        }
        shown = {time: output("GetOffsetShell", topic, "--time", time) for time in offsets}
        assert shown == {time: f"java:0:{it}\n" for time, it in offsets.items()}

        flags = ["--from-beginning", "--isolation-level", "read_committed", "--timeout-ms", "60000"]
        consumed = output("consumer.ConsoleConsumer", atomic, *flags, "--max-messages", str(len(atomic.expected)))
        assert consumed.encode().splitlines() == list(atomic.expected.values())
