"""The content and the upkeep of tables. Each check has its own topic."""

import json
import shutil
import socket
import urllib.error
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path
from unittest.mock import patch

import pytest
from confluent_kafka import ConsumerGroupTopicPartitions, TopicPartition
from confluent_kafka.admin import AdminClient, NewPartitions, NewTopic

from tests.harness.broker import Broker
from tests.harness.checks import wait_until
from tests.harness.lake_sharing import sharing
from tests.harness.lakes import PATIENCE_SECONDS, Lake, create_topic, duckdb_with_iceberg, producer_for, send, summary
from tests.harness.scale import NIGHTLY
from tests.harness.sql_shell import Shell
from tests.harness.wire import Connection

NESTED_VALUES = (
    {"n": 1, "legs": [{"to": "ICN"}]},
    {"n": "two", "legs": [{"to": "JFK", "km": 1.5}], "plane": {"is new": True}},
)


def ordered_rows(duckdb, topic, columns):
    """Runs a query in a single transaction, as DuckDB's shell does. `sql()` would load the table twice."""
    query = f'select {columns} from lake.topics."{topic}" order by _partition, _offset'
    with duckdb.cursor() as cursor:
        return cursor.begin().execute(query).fetchall()


@pytest.fixture(scope="module")
def duckdb(shared_lake):
    with shared_lake.duckdb() as connection:
        yield connection


@pytest.fixture
def rows(lake, duckdb):
    """`rows(topic, columns)` reads a table."""
    return partial(ordered_rows, duckdb)


@pytest.fixture(scope="module")
def producer(broker):
    return producer_for(broker)


@pytest.fixture(scope="module")
def admin(broker):
    return AdminClient({"bootstrap.servers": broker.bootstrap, "log_level": 0})


def test_each_query_sees_the_last_record_and_a_merge_disturbs_no_running_query(broker, lake, producer, rows):
    create_topic(broker, "t-fresh")
    assert rows("t-fresh", "*") == []

    for number in range(20):
        send(producer, "t-fresh", {"n": number})
        assert rows("t-fresh", "n") == [(n,) for n in range(number + 1)]
        if number == 5:
            running = lake.pyiceberg("t-fresh").scan()
    wait_until(
        lambda: int(summary(lake.metadata("t-fresh"))["total-data-files"]) < 8,
        PATIENCE_SECONDS,
        "the files are merged",
    )
    assert rows("t-fresh", "n") == [(n,) for n in range(20)]
    assert sorted(running.to_arrow()["n"].to_pylist()) == list(range(6))


def test_new_fields_become_columns_and_other_values_go_to_the_error_table(broker, lake, producer, rows):
    create_topic(broker, "t-columns")
    send(
        producer,
        "t-columns",
        NESTED_VALUES[0],
        key="여울",
        headers=[("a", b"\xff\\"), ("a", None)],
        timestamp=1234,
    )

    assert rows("t-columns", "_key, _headers, epoch_ms(_timestamp)") == [
        ("여울", [{"key": "a", "value": "\\xFF\\x5C"}, {"key": "a", "value": None}], 1234)
    ]

    send(producer, "t-columns", NESTED_VALUES[1], None, b"{broken")
    expected = [
        ({"text": "1"}, [{"to": "ICN", "km": None}], None, None),
        ({"text": "two"}, [{"to": "JFK", "km": 1.5}], {"is new": True}, None),
        (None, None, None, None),
    ]
    assert rows("t-columns", "n, legs, plane, _rest") == expected

    table = lake.pyiceberg("t-columns").scan().to_arrow()
    found = table.sort_by("_offset").select(["n", "legs", "plane", "_rest"])
    # PyIceberg turns a null list of structs into an empty list.
    assert [tuple(row.values()) for row in found.to_pylist()][:2] == expected[:2]
    assert rows("t-columns.errors", "_offset, _value, _error") == [(3, b"{broken", "the value is not valid JSON")]
    assert lake.metadata("T-Columns")["location"] == f"file://{lake.location}/topics/t-columns"
    assert lake.log.read_text().count("no type holds all values of `n`") == 1
    assert lake.pyiceberg("t-columns").inspect.entries().num_rows > 0


def test_values_that_are_not_json_stay_unchanged(broker, producer, rows):
    create_topic(broker, "t-raw")
    send(producer, "t-raw", "1,여울")
    assert rows("t-raw", "_value") == [("1,여울",)]

    send(producer, "t-raw", b"\x00\xff")
    assert rows("t-raw", "_value") == [("1,여울".encode(),), (b"\x00\xff",)]


@pytest.mark.yeoul_only
def test_the_topics_settings_declare_columns_and_a_retention(broker, lake, producer, rows):
    create_topic(broker, "t-settings", columns="price:double,at:timestamptz", format="json", retention_ms="86400000")
    send(producer, "t-settings", {"price": 1}, timestamp=1000)
    lake.complete("t-settings")
    send(producer, "t-settings", {"price": 2, "at": "1970-01-01T09:00:01+09:00"})
    wait_until(
        lambda: rows("t-settings", 'price, typeof(price), epoch_ms("at")') == [(2, "DOUBLE", 1000)],
        PATIENCE_SECONDS,
        "retention deletes the old row",
    )


def test_a_table_has_only_committed_transactions(broker, lake, rows):
    create_topic(broker, "t-transactions")
    producer = producer_for(broker, **{"transactional.id": "lake"})
    producer.init_transactions(PATIENCE_SECONDS)
    for number, end in enumerate(
        [producer.commit_transaction, producer.abort_transaction, producer.commit_transaction, None]
    ):
        producer.begin_transaction()
        send(producer, "t-transactions", {"n": number})
        if end:
            end(PATIENCE_SECONDS)

    assert rows("t-transactions", "n") == [(0,), (2,)]

    producer.abort_transaction(PATIENCE_SECONDS)


def test_a_table_follows_new_partitions_and_outlives_its_topic(broker, lake, producer, admin, rows):
    create_topic(broker, "t-changes")
    send(producer, "t-changes", {"n": 0})
    lake.complete("t-changes")
    admin.create_partitions([NewPartitions("t-changes", 2)])["t-changes"].result(30)
    send(producer_for(broker), "t-changes", {"n": 1}, partition=1)

    assert rows("t-changes", "n, _partition") == [(0, 0), (1, 1)]

    admin.delete_topics(["t-changes"])["t-changes"].result(30)
    assert rows("t-changes", "n") == [(0,), (1,)]
    lake.complete("t-changes")

    create_topic(broker, "t-changes")
    send(producer_for(broker), "t-changes", {"n": 2})
    lake.accept_recreation("t-changes")
    assert sorted(rows("t-changes", "n, _offset")) == [(0, 0), (1, 0), (2, 0)]


def test_a_deleted_table_is_filled_again_from_the_start_of_the_log(broker, lake, producer, rows):
    create_topic(broker, "t-refill")
    send(producer, "t-refill", {"n": 0}, {"n": 1})
    lake.complete("t-refill")
    deletion = {
        "topics": [{"name": "t-refill", "partitions": [{"partition_index": 0, "offset": 1}]}],
        "timeout_ms": 30_000,
    }

    with closing(Connection(broker.port)) as connection:
        assert connection.ask("DeleteRecords", 2, deletion)["topics"][0]["partitions"][0]["low_watermark"] == 1

    shutil.rmtree(Path(lake.location, "topics", "t-refill"))
    send(producer, "t-refill", {"n": 2})
    assert rows("t-refill", "n") == [(1,), (2,)]


def test_two_processes_on_one_table_write_no_record_twice(broker, lake, producer, rows):
    create_topic(broker, "t-two")
    with Lake(broker, "--topics", "t-two", "--group", "other") as other:
        for number, writer in enumerate([lake, other, lake, other]):
            send(producer, "t-two", {"n": number})
            assert summary(writer.complete("t-two"))["total-records"] == str(number + 1)

        other.stop()

    assert rows("t-two", "n") == [(0,), (1,), (2,), (3,)]


@pytest.mark.usefixtures("lake")
def test_two_processes_share_the_topics_and_each_catalog_has_all_rows(broker):
    with sharing(broker, "stopped", 2) as case:
        first, second = case.pair()

        case.count(first)
        case.count(second)

        for topic in case.topics:
            assert "yeoul.incomplete-reason" not in first.metadata(f"{topic}?commit=false")["properties"]

        first.stop()
        case.count(second)


def test_a_lake_of_another_cluster_neither_writes_nor_serves_a_table(broker, lake, producer, tmp_path):
    create_topic(broker, "t-ours")
    send(producer, "t-ours", b"1,UA")
    before = lake.complete("t-ours")
    with (
        patch("tests.harness.broker.CLUSTER_ID", "YW5vdGhlci1jbHVzdGVyIQ"),
        Broker(tmp_path, "yeoul") as foreign,
    ):
        create_topic(foreign, "t-ours")
        send(producer_for(foreign), "t-ours", b"foreign")
        with Lake(foreign, location=lake.location) as other:
            with pytest.raises(urllib.error.HTTPError) as refusal:
                other.metadata("t-ours")
            assert "Set another --location" in json.load(refusal.value)["error"]["message"]

            shell = Shell(foreign)
            shell.fails("from lake.topics.t-ours", f"--catalog={other.url}", says="Set another --location")
            if NIGHTLY:
                wait_until(
                    lambda: b"t-ours" in shell.yeoul("consumer-groups", "--describe", "--group", "yeoul-lake").stdout,
                    PATIENCE_SECONDS,
                    "the group shows the lag of the failed table",
                    pause=1,
                )

    assert lake.complete("t-ours")["snapshots"] == before["snapshots"]


def test_merges_continue_without_a_damaged_file(broker, lake, producer):
    create_topic(broker, "t-damaged")
    for number in range(9):
        send(producer, "t-damaged", {"n": number})
        lake.complete("t-damaged")
        if number == 0:
            (file,) = Path(lake.location, "topics", "t-damaged", "data").iterdir()
            assert file.stat().st_mode & 0o007 == 0, "other users can read the file"
            file.write_bytes(file.read_bytes().replace(b"PAR1", b"PAR2", 1))
    wait_until(
        lambda: summary(lake.metadata("t-damaged"))["total-data-files"] == "2",
        PATIENCE_SECONDS,
        "the other files are merged",
    )

    assert file.name in lake.log.read_text()


def test_silent_connections_do_not_block_the_catalog(lake):
    with ExitStack() as stack:
        address = ("127.0.0.1", int(lake.url.rpartition(":")[2]))
        silent = [stack.enter_context(socket.create_connection(address, 30)) for _ in range(520)]
        lake.get("config")

        assert silent[0].recv(1) == b""


def test_a_group_shows_the_offsets_of_the_tables(broker, lake, producer, admin):
    create_topic(broker, "t-lag")
    send(producer, "t-lag", *({"n": number} for number in range(20)))
    lake.complete("t-lag")

    def committed():
        request = [ConsumerGroupTopicPartitions("yeoul-lake", [TopicPartition("t-lag", 0)])]
        return admin.list_consumer_group_offsets(request)["yeoul-lake"].result(30).topic_partitions[0].offset

    wait_until(lambda: committed() == 20, PATIENCE_SECONDS, "the group has the table's offset", pause=0.3)

    late = ConsumerGroupTopicPartitions("yeoul-lake", [TopicPartition("t-lag", 0, 5)])
    assert admin.alter_consumer_group_offsets([late])["yeoul-lake"].result(30).topic_partitions[0].error is None

    wait_until(lambda: committed() == 20, PATIENCE_SECONDS, "the lake corrects a former owner's offset", pause=0.3)


def test_the_catalog_refuses_writes_foreign_hosts_and_unknown_tables(broker, lake, producer, admin):
    create_topic(broker, "t-listed")
    send(producer, "t-listed", {"n": 1}, b"{broken")
    lake.complete("t-listed")
    admin.create_topics([NewTopic("plain", 1, 1)])["plain"].result(30)
    tables = "namespaces/topics/tables"

    for status, path, options in [
        (404, f"{tables}/plain", {}),
        (404, f"{tables}/..", {}),
        (404, "namespaces/other", {}),
        (403, f"{tables}/t-listed", {"method": "DELETE"}),
        (403, tables, {"headers": {"Host": "evil.test"}}),
        (403, tables, {"headers": {"Origin": "http://evil.test"}}),
        (403, tables, {"headers": {"Sec-Fetch-Site": "cross-site"}}),
    ]:
        with pytest.raises(urllib.error.HTTPError) as refusal:
            lake.get(path, **options)
        assert refusal.value.code == status, (path, options)
        assert json.load(refusal.value)["error"]["code"] == status, (path, options)

    names = {table["name"] for table in lake.get(tables)["identifiers"]}
    assert {"t-listed", "t-listed.errors"} <= names, f"the catalog lists {names}"
    assert "plain" not in names, f"the catalog lists {names}"


def test_without_a_broker_the_catalog_serves_only_the_last_commit(broker, lake, producer):
    create_topic(broker, "t-outage")
    send(producer, "t-outage", *({"n": number} for number in range(20)))
    lake.complete("t-outage")

    broker.kill()

    assert "because the lake cannot read the topic" in lake.refusal("t-outage")

    lake.kill()
    lake.start()
    table = lake.pyiceberg("t-outage", "snapshots")
    assert (table.properties["yeoul.complete"], table.scan().to_arrow().num_rows) == ("false", 20)
    assert lake.duckdb().execute('select count(*) from lake.snapshots."t-outage"').fetchall() == [(20,)]

    broker.restart()
    send(producer, "t-outage", {"n": 20})
    assert summary(lake.complete("t-outage"))["total-records"] == "21"

    lake.stop()
    files = f"iceberg_scan('{lake.location}/topics/t-outage')"
    assert duckdb_with_iceberg().execute(f"select count(*) from {files}").fetchone() == (21,)
