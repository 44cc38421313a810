"""The topics, groups and traffic of a small shop, for the browser checks and the screenshots."""

import json
import random
import threading
import time
from collections import Counter
from contextlib import closing

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from tests.harness.console.members import SECONDS_MAX, commit, form_group

HOUR_MS = 3_600_000
LONG_TOPIC = "com.example.shop.warehouse.stock-movements.deduplicated-and-enriched.v2"
ODD_GROUP = "보고서 <b>/ 50% & more?" + "-nightly-recalculation" * 3
# name: (partitions, hours of retention, messages in each round of traffic)
TOPICS = {"orders": (6, 168, 12), "payments": (4, 24, 8), "shipments": (3, 168, 3), "returns": (1, 168, 0)}
# The age of the oldest messages: payments deletes them in about three hours.
HISTORY_MS, HISTORY_ROUNDS = 20 * HOUR_MS + 50 * 60_000, 250
ROUND_SECONDS = 0.25


class Shop:
    """A context that fills a broker, and then produces and commits until its end."""

    def __init__(self, broker):
        self.broker, self.random, self.ends = broker, random.Random(1), Counter()
        self.producer = Producer(
            {"bootstrap.servers": broker.bootstrap, "client.id": "shop", "compression.type": "zstd"}
        )
        self.is_closed, self.thread = threading.Event(), threading.Thread(target=self.trade)

    def __enter__(self):
        self.create_topics(
            [
                NewTopic(
                    name, count, 1, config={"retention.ms": hours * HOUR_MS, "yeoul.retention.arrival.enable": "false"}
                )
                for name, (count, hours, _) in TOPICS.items()
            ]
        )
        self.produce_history()
        self.form_groups()
        self.thread.start()
        return self

    def __exit__(self, *_):
        self.is_closed.set()
        self.thread.join()

    def create_topics(self, topics):
        admin = AdminClient({"bootstrap.servers": self.broker.bootstrap})
        for created in admin.create_topics(topics).values():
            created.result(SECONDS_MAX)

    def produce_history(self):
        now_ms = int(time.time() * 1000)
        for number in range(HISTORY_ROUNDS):
            self.produce_round(now_ms - HISTORY_MS + number * HISTORY_MS // HISTORY_ROUNDS)
            if number % 10 == 0:
                self.flush()
        self.flush()

    def produce_round(self, timestamp_ms):
        pick = self.random.choice
        for topic, (partition_count, _, message_count) in TOPICS.items():
            for number in range(message_count):
                customer, index = f"c-{self.random.randrange(10_000, 99_999)}", number % partition_count
                value = {
                    "id": f"{topic[0]}-{8_840_000 + self.ends.total()}",
                    "customer": customer,
                    "city": pick(["서울", "부산", "울산", "대전"]),
                    "items": [pick(["teapot", "notebook", "lamp"])],
                    "total": self.random.randrange(50, 900) * 100,
                }
                self.producer.produce(
                    topic, json.dumps(value, ensure_ascii=False), customer, index, timestamp=timestamp_ms
                )
                self.ends[topic, index] += 1

    def flush(self):
        assert self.producer.flush(SECONDS_MAX) == 0, "the broker did not acknowledge all messages"

    def form_groups(self):
        def form(group, *clients):
            return form_group(self.broker, group, clients)

        invoices = form(
            "invoice-export", ("invoice-export-1", {"payments": [0, 1]}), ("report-job-a", {"payments": [2, 3]})
        )
        self.stalled = invoices[1]
        (self.slow,) = form("fraud-model", ("fraud-model-1", {"orders": range(6)}))
        self.slow_offset = self.ends["orders", 0]
        self.current = [
            invoices[0],
            *form("checkout", ("checkout-1", {"orders": [0, 1, 2]}), ("checkout-2", {"orders": [3, 4, 5]})),
            *form("shipping", ("shipping-1", {"orders": range(6), "shipments": range(3)})),
        ]
        self.commit_round()
        commit(self.broker, "order-mails", {("orders", index): 400 for index in range(6)})

    def add_oddities(self):
        """Adds names and messages that strain the layout, and a group without consumers."""
        self.create_topics([NewTopic(LONG_TOPIC, 60, 1)])
        self.producer.produce(LONG_TOPIC, bytes(range(256)), "key-without-spaces-" * 9, headers={"<script>": b"\xff\0"})
        self.flush()
        commit(self.broker, ODD_GROUP, {(LONG_TOPIC, index): 0 for index in range(60)})
        form_group(self.broker, "connect-cluster", [("connect_" * 12, {})], "connect")

    def commit_round(self):
        for member in self.current:
            member.commit(
                {
                    (topic, index): self.ends[topic, index]
                    for topic, indexes in member.partitions.items()
                    for index in indexes
                }
            )
        self.stalled.commit({("payments", 2): 0, ("payments", 3): 0})
        self.slow_offset += 1
        self.slow.commit({("orders", index): self.slow_offset for index in range(6)})

    def trade(self):
        # The members only commit. This consumer causes the traffic of their fetches.
        with closing(
            Consumer({"bootstrap.servers": self.broker.bootstrap, "group.id": "checkout", "enable.auto.commit": False})
        ) as consumer:
            consumer.assign([TopicPartition(topic, index, end) for (topic, index), end in self.ends.items()])
            while not self.is_closed.wait(ROUND_SECONDS):
                self.produce_round(int(time.time() * 1000))
                self.flush()
                consumer.consume(1000, 0)
                self.commit_round()
