"""A table is complete, or the catalog says no. The namespace `snapshots` has its last commit."""

import json
import threading
import time
from contextlib import contextmanager
from datetime import datetime

import duckdb
import pytest
from confluent_kafka.admin import AdminClient
from pyiceberg.catalog.rest import RestCatalog
from pyiceberg.exceptions import ServiceUnavailableError

from tests.data.lake.conftest import PROPERTIES
from tests.harness.checks import wait_until
from tests.harness.commands import yeoul
from tests.harness.lake_erasures import NO_GRACE, erase, wait_for_table
from tests.harness.lake_sharing import new_broker
from tests.harness.lakes import PATIENCE_SECONDS, Lake, create_topic, producer_for, send
from tests.harness.sql_shell import Shell

pytestmark = pytest.mark.yeoul_only

COMPACTED = {"cleanup.policy": "compact", "yeoul.table.enable": "true"}


@pytest.fixture(scope="module")
def broker():
    """Its coordinator leaves a transaction open after its timeout."""
    idle = {"transaction.abort.timed.out.transaction.cleanup.interval.ms": "3600000", "log.cleaner.backoff.ms": "50"}
    with new_broker("yeoul", properties=PROPERTIES | idle) as broker:
        yield broker


@pytest.fixture(scope="module")
def shared_lake(broker):
    with Lake(broker, *NO_GRACE) as lake:
        yield lake


def query(lake, text):
    with lake.duckdb() as connection:
        return connection.execute(text).fetchall()


def python_engines(lake):
    """Each engine counts the rows of a table in a namespace."""
    attached, catalog = lake.duckdb(), RestCatalog("lake", uri=lake.url)
    return {
        "DuckDB": lambda space, topic: attached.execute(f'select count(n) from lake.{space}."{topic}"').fetchall()[0][
            0
        ],
        "PyIceberg": lambda space, topic: catalog.load_table((space, topic)).scan().to_arrow().num_rows,
    }


def transactional(broker, name, topic, timeout_ms=600_000):
    producer = producer_for(broker, **{"transactional.id": name, "transaction.timeout.ms": timeout_ms})
    producer.list_topics(topic, PATIENCE_SECONDS)
    producer.init_transactions(PATIENCE_SECONDS)
    return producer


@contextmanager
def steady_load(broker, topic):
    """Writes to both partitions. The list has the time of each acknowledgement."""
    acknowledged, is_over = [], threading.Event()

    def write():
        producer = producer_for(broker)
        while not is_over.wait(0.02):
            send(producer, topic, {"n": 1}, partition=len(acknowledged) % 2)
            acknowledged.append(time.time())

    thread = threading.Thread(target=write)
    thread.start()
    try:
        yield acknowledged
    finally:
        is_over.set()
        thread.join()


def query_behind_transactions(broker, lake, topic, engines, seconds):
    """Two transactions overlap, as Flink's do. Each stays open for `seconds`."""
    create_topic(broker, topic, partitions=2)
    send(producer_for(broker), topic, {"n": 1})
    lake.complete(topic)
    producers = [transactional(broker, f"{topic}-{number}", topic) for number in range(2)]

    with steady_load(broker, topic) as acknowledged:
        times = []
        for number, producer in enumerate(producers):
            producer.begin_transaction()
            send(producer, topic, {"n": 1}, partition=0)
            began = time.time()
            if number > 0:
                producers[number - 1].commit_transaction(PATIENCE_SECONDS)

            while True:
                properties = lake.get(f"namespaces/topics/tables/{topic}")["metadata"]["properties"]
                as_of = datetime.fromisoformat(properties["yeoul.complete-as-of"]).timestamp()
                assert (properties["yeoul.complete"], as_of <= began) == ("false", True), properties
                assert "open transaction" in properties["yeoul.incomplete-reason"]
                for name, count in engines.items():
                    for space in ("topics", "snapshots"):
                        assert count(space, topic) > sum(it < as_of for it in acknowledged), (name, space)
                if time.time() > began + seconds:
                    break
            times.append(as_of)
        assert times[0] < times[1], "the time does not follow the transactions"

    producers[-1].commit_transaction(PATIENCE_SECONDS)
    lake.complete(topic)
    assert {count("topics", topic) for count in engines.values()} == {len(acknowledged) + 3}


def test_no_query_fails_under_steady_load_behind_open_transactions(broker, lake):
    query_behind_transactions(broker, lake, "t-steady", python_engines(lake), seconds=2.5)


def test_a_transaction_that_outlives_its_timeout_stops_only_the_queries_of_its_table(broker, lake):
    for topic in ("t-overdue", "t-neighbor"):
        create_topic(broker, topic)
        send(producer_for(broker), topic, {"n": 1})
    first = lake.complete("t-overdue")["current-snapshot-id"]
    send(producer_for(broker), "t-overdue", {"n": 2})
    producer = transactional(broker, "overdue", "t-overdue", timeout_ms=1000)
    producer.begin_transaction()
    producer.produce("t-overdue", "{}")
    producer.flush(PATIENCE_SECONDS)

    reason = wait_until(lambda: lake.refusal("t-overdue"), PATIENCE_SECONDS, "the catalog refuses", pause=0.2)
    assert "outlived its timeout" in reason

    engines, catalog = python_engines(lake), RestCatalog("lake", uri=lake.url)
    for count in engines.values():
        with pytest.raises((duckdb.HTTPException, ServiceUnavailableError), match="503|outlived"):
            count("topics", "t-overdue")
        assert (count("snapshots", "t-overdue"), count("topics", "t-neighbor")) == (2, 1)
    assert catalog.table_exists(("topics", "t-overdue"))
    assert {("topics", "t-overdue"), ("snapshots", "t-overdue")} <= {it[1:3] for it in query(lake, "show all tables")}
    assert query(lake, f'select n from lake.snapshots."t-overdue" at (version => {first})') == [(1,)]

    # A new producer aborts the transaction.
    transactional(broker, "overdue", "t-overdue")
    lake.complete("t-overdue")


def test_a_table_of_a_topic_with_puts_has_the_current_numbers_beside_the_json(broker, lake):
    Shell(broker).create("t-shop", 1, **COMPACTED, **{"yeoul.get.enable": "true", "yeoul.put.enable": "true"})
    for words in (["order", '{"state":"paid"}'], ["pen", "--add", "12"], ["pen", "--add", "-5"]):
        yeoul("put", "--bootstrap-server", broker.bootstrap, "t-shop", *words)
        lake.complete("t-shop")

    rows = query(lake, 'select _key, state, _value::int from lake.topics."t-shop" order by _key')
    assert rows == [("order", "paid", None), ("pen", None, 7)]


def test_sql_and_a_table_name_the_put_of_each_record_and_omit_its_id(broker, lake):
    shell = Shell(broker)
    puts = {"yeoul.get.enable": "true", "yeoul.put.enable": "true", "yeoul.table.mode": "append"}
    shell.create("t-ledger", 1, **COMPACTED, **puts)
    for words in (
        ["pen", "--add", "12", "--id", "a", "--reason", "delivery"],
        ["pen", "7", "--id", "b"],
        ["order", '{"_user":"lee"}', "--id", "c"],
    ):
        yeoul("put", "--bootstrap-server", broker.bootstrap, "t-ledger", *words)
    shell.fill("t-forged", [{"value": "{}", "headers": [("yeoul.put.user", b"User:admin")]}])
    lake.complete("t-ledger")

    ledger = "select _put, _user, _reason, _change::int, typeof(_change) from {} order by _offset"
    expected = [
        (put, "User:ANONYMOUS", reason, change, "DECIMAL(20,0)")
        for put, reason, change in [("a", "delivery", 12), ("b", None, -5), ("c", None, 0)]
    ]
    assert query(lake, ledger.format('lake.topics."t-ledger"')) == expected
    assert [tuple(row) for row in shell.values(ledger.format("history.t-ledger"))] == expected
    assert "_user" not in shell.rows("from t-forged")[0]


def test_an_append_table_refuses_after_compaction_but_not_after_an_erasure(broker, lake):
    eager = {"segment.ms": "1", "min.cleanable.dirty.ratio": "0", "max.compaction.lag.ms": "1"}
    for topic, settings in (("t-compacted", eager), ("t-erased", {})):
        Shell(broker).create(topic, 1, **COMPACTED, **settings, **{"yeoul.table.mode": "append"})
        send(producer_for(broker), topic, {"n": 0}, key="first")
        lake.complete(topic)
    lake.kill()
    producer, sent = producer_for(broker), []

    def is_compacted():
        send(producer, "t-compacted", {"n": 1}, key="again")
        sent.append(1)
        dump = yeoul("consume", "t-compacted", "--bootstrap-server", broker.bootstrap, "--exit-at-end")
        return len(dump.stdout.splitlines()) <= len(sent)

    wait_until(is_compacted, PATIENCE_SECONDS, "compaction removes an unread record")
    send(producer, "t-erased", {"n": 1}, key="erased")
    erasure = erase(broker, "t-erased", "--key", "erased")
    lake.start()
    wait_for_table(broker, lake, erasure)
    lake.complete("t-erased")

    assert "yeoul lake accept --topic t-compacted" in lake.refusal("t-compacted")
    assert "compaction" in lake.metadata("t-compacted")["properties"]["yeoul.warnings"]

    preview = json.loads(lake.accept("t-compacted", "--output", "json"))
    assert (preview["topic"], preview["accepted"], "compaction" in preview["loss"]) == ("t-compacted", False, True)
    assert lake.refusal("t-compacted")

    lake.accept("t-compacted", "--execute")
    assert lake.refusal("t-compacted") is None


def test_the_table_of_a_recreated_topic_pauses_but_erases_until_it_is_dropped(broker, lake):
    admin = AdminClient({"bootstrap.servers": broker.bootstrap, "log_level": 0})
    create_topic(broker, "t-again")
    for key in ("kept", "erased"):
        send(producer_for(broker), "t-again", {"n": 1}, key=key)
    lake.complete("t-again")
    admin.delete_topics(["t-again"])["t-again"].result(30)
    create_topic(broker, "t-again")
    for key in ("new", "erased"):
        send(producer_for(broker), "t-again", {"n": 2}, key=key)

    refusal = lake.refusal("t-again")
    assert "deleted and created again" in refusal
    assert refusal.index("yeoul lake drop --topic t-again") < refusal.index("yeoul lake accept --topic t-again")

    wait_for_table(broker, lake, erase(broker, "t-again", "--key", "erased"))
    assert query(lake, 'select _key from lake.snapshots."t-again"') == [("kept",)]

    yeoul("lake", "drop", "t-again", "--location", lake.location, "--execute")
    assert query(lake, 'select _key from lake.topics."t-again" where n is not null') == [("new",)]
