"""Debezium streams a table of PostgreSQL as an exactly-once source of distributed Kafka Connect. The suite `schemas` adds the lake."""

import json

import pytest

from tests.compatibility.ecosystem.topics import Topic, wait_for
from tests.harness import postgres
from tests.harness.connect import Cluster, Worker
from tests.harness.ports import reserve_port

ROWS = 500
JSON = "org.apache.kafka.connect.json.JsonConverter"
SETTINGS = {
    "topic.prefix": "shop",
    "exactly.once.support": "required",
    "key.converter": JSON,
    "value.converter": JSON,
    "topic.creation.default.partitions": 2,
    "topic.creation.default.replication.factor": -1,
}


def event_of(message):
    """Returns the row's id, the operation, and the stock after it."""
    change = json.loads(message.value())["payload"] if message.value() else {"op": "tombstone", "after": None}
    return json.loads(message.key())["payload"]["id"], change["op"], change["after"] and change["after"]["stock"]


def by_row(events):
    """Keeps the order of each row's events."""
    return sorted(events, key=lambda event: event[0])


class Table:
    """A table, and the events that its topic must contain."""

    def __init__(self, broker, worker, sql):
        self.worker, self.sql = worker, sql
        self.topic, self.expected = Topic(broker, "shop.public.items", 2), []

    def execute(self, statement, *operations):
        for line in self.sql(f"{statement} returning id, stock").splitlines():
            row, stock = map(int, line.split("|"))
            self.expected += [(row, operation, None if "d" in operations else stock) for operation in operations]

    def insert(self, operation):
        self.execute(f"insert into items (stock) select generate_series(1, {ROWS})", operation)

    def change(self):
        self.insert("c")
        self.execute("update items set stock = stock + 1 where id % 3 = 0", "u")
        self.execute("delete from items where id % 7 = 0", "d", "tombstone")

    def events(self):
        return list(map(event_of, self.topic.messages()))

    def wait_for_events(self):
        def has_all():
            return self.topic.exists() and set(self.events()) >= set(self.expected)

        wait_for(self.worker, has_all, "the topic has all events")

    def check_events(self):
        self.wait_for_events()
        assert by_row(self.events()) == by_row(self.expected)
        print(f"{len(self.expected):,} events once")


@pytest.fixture(scope="module")
def table(broker):
    """The connector has taken its snapshot of the first rows."""
    port = reserve_port()
    cluster = Cluster(broker.home, broker)
    cluster.pipe.reader.close()
    properties = cluster.properties() | {"plugin.path": postgres.plugins()}
    # A short session could end while the broker restarts.
    del properties["session.timeout.ms"]

    with postgres.database(port) as sql, Worker(broker.home, "debezium", "Distributed", properties) as worker:
        sql("create table items (id serial primary key, stock int)")
        table = Table(broker, worker, sql)
        table.insert("r")
        worker.wait_for_answer()
        worker.ask("/connectors/shop/config", "PUT", postgres.connector(port) | SETTINGS)
        table.wait_for_events()
        yield table


def test_the_snapshot_has_each_row(table):
    table.check_events()


def test_inserts_updates_deletes_and_tombstones_arrive_in_order(table):
    table.change()

    table.check_events()


def test_each_change_arrives_once_after_kill_9_of_the_broker(table, broker):
    table.change()
    broker.kill()
    try:
        table.change()
    finally:
        broker.restart()
    table.change()

    table.check_events()
