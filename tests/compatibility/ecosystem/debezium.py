"""Debezium streams a table of PostgreSQL as an exactly-once source of distributed Kafka Connect. The suite `schemas` adds the lake."""

import json

from tests.compatibility.ecosystem.topics import Topic, wait_for
from tests.compatibility.systems.connect import Cluster, Worker
from tests.harness import postgres
from tests.harness.checks import same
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
        self.broker, self.worker, self.sql = broker, worker, sql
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

    def check_events(self):
        def events():
            return list(map(event_of, self.topic.messages()))

        wait_for(
            self.worker, lambda: self.topic.exists() and set(events()) >= set(self.expected), "the topic has all events"
        )
        same(by_row(events()), by_row(self.expected))
        return f"{len(self.expected):,} events once"

    def snapshot(self, port):
        self.sql("create table items (id serial primary key, stock int)")
        self.insert("r")
        self.worker.wait_for_answer()
        self.worker.ask("/connectors/shop/config", "PUT", postgres.connector(port) | SETTINGS)
        return self.check_events()

    def stream(self):
        self.change()
        return self.check_events()

    def through_crash(self):
        self.change()
        self.broker.kill()
        self.change()
        self.broker.restart()
        return self.stream()


def run(suite, broker):
    port = reserve_port()
    properties = Cluster(broker.home, broker).properties() | {"plugin.path": postgres.plugins()}
    # A short session could end while the broker restarts.
    del properties["session.timeout.ms"]
    with postgres.database(port) as sql, Worker(broker.home, "debezium", "Distributed", properties) as worker:
        table = Table(broker, worker, sql)
        if suite.step("debezium: the snapshot has each row", table.snapshot, port):
            suite.step("debezium: inserts, updates, deletes and tombstones arrive in order", table.stream)
            suite.step("debezium: each change arrives once after kill -9 of the broker", table.through_crash)
