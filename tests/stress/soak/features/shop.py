"""An application with schemas, transactions, a tiered and a compacted topic, lookups and tables."""

import hashlib
import io
import json
import random
import time
from collections import Counter

import fastavro
from confluent_kafka import KafkaException, Producer

from tests.harness.batch import batch
from tests.harness.batch import record as raw_record
from tests.harness.clusters import error_of
from tests.harness.faults.history import COMMITTED, UNKNOWN
from tests.harness.registries import avro, record
from tests.harness.security.listeners import USER
from tests.stress.soak.features.cluster import INTRUDER, TIERED
from tests.stress.soak.features.notes import Notes, Write
from tests.stress.soak.features.routines import Unavailable

ORDERS, BALANCES = "soak-orders", "soak-balances"
TABLE = {"yeoul.table.enable": "true", "yeoul.value.schema.validation": "true"}
CONFIGS = {
    ORDERS: TABLE | TIERED,
    BALANCES: TABLE
    | {
        "cleanup.policy": "compact",
        "max.compaction.lag.ms": 60_000,
        "delete.retention.ms": 120_000,
        "yeoul.table.mode": "upsert",
        "yeoul.get.enable": "true",
    },
}
# Customers come and go, so that no later write hides the loss of a balance or of a tombstone.
ACTIVE_CUSTOMERS, ORDERS_PER_CUSTOMER = 3, 4
SECONDS_MAX = 20


def key_of(customer):
    return f"customer-{customer:06}"


def secret_of(key):
    return f"tel:{hashlib.sha256(key.encode()).hexdigest()[:12]}"


def call(client, path, body=None, expected=200):
    status, response = client.call_once("POST" if body else "GET", path, body)
    if status >= 500:
        raise Unavailable(response)
    assert status == expected, f"{client.url}{path} answered {status}: {response}"
    return response


def number_in(key, fields):
    assert fields["secret"] == secret_of(key)
    return fields["number"]


class Shop:
    """`counts` has the evidence that each feature was in use."""

    def __init__(self, cluster, seed):
        self.cluster = cluster
        self.dice = random.Random(seed)
        self.notes = Notes()
        self.counts = Counter()
        self.schemas = {}
        self.producer = None
        self.number = 0

    def register_schema(self):
        version = len(self.schemas)
        schema = record("Order", number="long", secret="string") | {"doc": f"version {version}"}
        schema["fields"].append({"name": f"remark_{version % 8}", "type": ["null", "string"], "default": None})
        registry = self.cluster.https(random.choice(self.cluster.brokers), "registry")
        (schema_id,) = {
            call(registry, f"/subjects/{topic}-value/versions", {"schema": json.dumps(schema)})["id"]
            for topic in CONFIGS
        }
        assert schema_id not in self.schemas, f"two schemas have the id {schema_id}"
        self.schemas = self.schemas | {schema_id: schema}
        self.counts["schemas"] += 1

    def check_schemas(self, cluster):
        for node in cluster.brokers:
            for schema_id, schema in self.schemas.items():
                registered = json.loads(call(cluster.https(node, "registry"), f"/schemas/ids/{schema_id}")["schema"])
                assert registered == schema

    def encode(self, key, number):
        return (
            None if number is None else avro(*max(self.schemas.items()), {"number": number, "secret": secret_of(key)})
        )

    def decode(self, message):
        """The key and the number of a record."""
        key = message.key().decode()
        value = message.value()
        return key, value and number_in(
            key, fastavro.schemaless_reader(io.BytesIO(value[5:]), self.schemas[int.from_bytes(value[1:5])])
        )

    def new_producer(self, cluster=None, **settings):
        cluster = cluster or self.cluster
        return Producer(
            cluster.librdkafka()
            | {"bootstrap.servers": cluster.bootstrap, "compression.type": "lz4", "log_level": 0, **settings}
        )

    def order(self):
        self.number += 1
        key = key_of(self.number // ORDERS_PER_CUSTOMER + self.dice.randrange(ACTIVE_CUSTOMERS))
        write = Write(key, self.number, self.number if self.dice.random() < 0.75 else None)
        self.notes.writes.append(write)
        try:
            self.transact(write, commits=self.dice.random() < 0.8)
        except KafkaException, Unavailable:
            self.producer = None
        self.counts[f"{write.outcome} orders"] += 1

    def transact(self, write, commits):
        def delivered(error, message):
            if not error and message.offset() is not None:
                write.place = message.partition(), message.offset()

        if self.producer is None:
            self.producer = self.new_producer(**{"transactional.id": "shop"})
            self.producer.init_transactions(SECONDS_MAX)
        self.producer.begin_transaction()
        self.producer.produce(ORDERS, self.encode(write.key, write.number), write.key, on_delivery=delivered)
        self.producer.produce(BALANCES, self.encode(write.key, write.balance), write.key)
        if self.producer.flush(SECONDS_MAX):
            raise Unavailable
        if commits:
            write.outcome = UNKNOWN
            self.producer.commit_transaction(SECONDS_MAX)
            write.acknowledged_at = time.monotonic()
            write.outcome = COMMITTED
        else:
            self.producer.abort_transaction(SECONDS_MAX)

    def former_customers(self):
        """The keys that have a balance, and whose last transaction has ended."""
        first_active = key_of(self.notes.commits()[-1].number // ORDERS_PER_CUSTOMER)
        return [
            key
            for key in self.notes.keys()
            if key < first_active and None not in self.notes.balances(key, time.monotonic())
        ]

    def orders_in(self, cluster):
        return [(*self.decode(it), (it.partition(), it.offset())) for it in cluster.read(ORDERS)]

    def check_orders(self, cluster):
        rows = self.orders_in(cluster)
        self.notes.check_orders("the topic", rows, time.monotonic())
        return f"{len(rows):,} orders"

    def check_balances(self, cluster):
        rows = [self.decode(it) for it in cluster.read(BALANCES)]
        self.notes.check_balances("the topic", dict(rows), time.monotonic())
        erased = self.notes.erasures()
        removed = {(it.key, it.balance) for it in self.notes.commits() if it.key not in erased} - set(rows)
        assert removed, "compaction has removed no record"
        return f"{len(rows):,} records left, {len(removed):,} compacted"

    def look_up(self, node, key=None):
        """By default, it asks for the newest key or for any key."""
        key = key or random.choice([self.notes.commits()[-1], random.choice(self.notes.writes)]).key
        marked_time = self.notes.marked_time()
        begin = time.monotonic()
        answer = call(node.cluster.https(node, "http"), f"/api/v1/topics/{BALANCES}/value?key={key}")
        balance = number_in(key, json.loads(answer["value"]["text"])) if answer["found"] else None
        self.notes.check_balance(
            f"the lookup at node {node.id}", key, balance, marked_time if answer["pending"] else begin
        )
        self.counts["lookups with a value" if answer["found"] else "lookups without a value"] += 1

    def check_lookups(self, cluster):
        for key in self.notes.keys():
            self.look_up(random.choice(cluster.brokers), key)

    def check_table(self, lake, topic, time):
        table = lake.pyiceberg(topic)
        rows = [
            (it["_key"], number_in(it["_key"], it), (it["_partition"], it["_offset"]))
            for it in table.scan().to_arrow().to_pylist()
        ]
        if topic == ORDERS:
            self.notes.check_orders("the table", rows, time)
        else:
            balances = {key: number for key, number, _ in rows}
            assert len(balances) == len(rows), f"the table repeats a key: {sorted(rows)}"
            self.notes.check_balances("the table", balances, time)
        self.counts["complete tables"] += 1
        return f"{len(rows):,} rows"

    def intrude(self, node):
        """A user without permissions reads and writes, and the shop writes a record without a schema."""
        produce = {
            "acks": -1,
            "timeout_ms": 1_000,
            "topic_data": [{"name": ORDERS, "partition_data": [{"records": batch(raw_record(b"text"))}]}],
        }
        with node.cluster.session(node, INTRUDER) as connection:
            fetched = connection.ask("Fetch", 12, {"topics": [{"topic": ORDERS, "partitions": [{}]}]})
            error = error_of(fetched["responses"][0]["partitions"][0])
            assert error == "TOPIC_AUTHORIZATION_FAILED", "the intruder may read"

            produced = connection.ask("Produce", 11, produce)
            error = error_of(produced["responses"][0]["partition_responses"][0])
            assert error == "TOPIC_AUTHORIZATION_FAILED", "the intruder may write"
        call(
            node.cluster.https(node, "http", INTRUDER), f"/api/v1/topics/{BALANCES}/value?key={key_of(0)}", expected=403
        )
        self.counts["denied intrusions"] += 1
        with node.cluster.session(node, USER) as connection:
            error = error_of(connection.ask("Produce", 11, produce)["responses"][0]["partition_responses"][0])
        assert error != "NONE", f"node {node.id} accepted a record without a schema"
        self.counts["refused records"] += error == "INVALID_RECORD"

    def check_permissions(self, cluster):
        for node in cluster.brokers:
            self.intrude(node)
