"""Each front end gives the model's answer for a random topic: both kinds of SQL, lists, an erasure and the lake."""

import json
import os
import random
from dataclasses import dataclass
from unittest.mock import patch
from urllib.parse import urlencode

import pytest
from confluent_kafka import Consumer, TopicPartition

from tests.harness.checks import wait_until
from tests.harness.console.web import Browser, console_broker
from tests.harness.lakes import PATIENCE_SECONDS, producer_for
from tests.harness.scale import NIGHTLY
from tests.harness.sql_shell import DUCKDB, Shell

pytestmark = pytest.mark.yeoul_only

PARTITIONS = 2
KEYS = 5
SPELLINGS = ['{{"id":{0},"shop":"a"}}', '{{ "shop": "a", "id": {0} }}']
COMPACTED = {
    "cleanup.policy": "compact",
    "segment.ms": "1",
    "min.cleanable.dirty.ratio": "0",
    "yeoul.table.mode": "upsert",
}


@dataclass
class Record:
    """`number` is unique, or None for a tombstone. `outcome` is `committed`, `aborted` or `open`."""

    key: int
    partition: int
    offset: int
    number: int | None
    outcome: str


class Model:
    """Writes a topic, and remembers its records."""

    def __init__(self, shell, seed, is_compacted):
        self.shell, self.random, self.is_compacted = shell, random.Random(seed), is_compacted
        self.topic = f"random-{seed}"
        self.records = []
        self.ends = [0] * PARTITIONS
        shell.create(self.topic, PARTITIONS, **{"yeoul.table.enable": "true"}, **(COMPACTED if is_compacted else {}))

        self.plain = producer_for(shell.broker)
        self.transactions = {}
        for name in "ab":
            producer = producer_for(shell.broker, **{"transactional.id": self.topic + name, "retry.backoff.ms": 10})
            producer.list_topics(self.topic, PATIENCE_SECONDS)
            producer.init_transactions(PATIENCE_SECONDS)
            self.transactions[name] = (producer, [])
        settings = {"group.id": "unused", "isolation.level": "read_uncommitted"}
        self.consumer = Consumer({"bootstrap.servers": shell.broker.bootstrap, **settings})

    def write(self, name=None, key=None):
        """Writes a record without a transaction, or in the transaction of a producer."""
        producer, written = self.transactions.get(name, (self.plain, []))
        if name and not written:
            producer.begin_transaction()
        key = self.random.randrange(KEYS) if key is None else key
        number = None if self.random.random() < 0.2 else len(self.records)
        partition = key % PARTITIONS
        record = Record(key, partition, self.ends[partition], number, "open" if name else "committed")

        value = None if number is None else json.dumps({"n": number})
        producer.produce(self.topic, value, self.random.choice(SPELLINGS).format(key), partition)
        assert producer.flush(PATIENCE_SECONDS) == 0
        self.ends[partition] += 1
        self.records.append(record)
        written.append(record)

    def end(self, name):
        """Commits or aborts a transaction, and waits for its markers."""
        producer, written = self.transactions[name]
        if not written:
            return
        outcome = self.random.choice(["committed", "committed", "aborted"])
        (producer.commit_transaction if outcome == "committed" else producer.abort_transaction)(PATIENCE_SECONDS)
        for record in written:
            record.outcome = outcome
        for partition in {record.partition for record in written}:
            self.ends[partition] += 1
        written.clear()
        wait_until(lambda: self.watermarks() == self.ends, PATIENCE_SECONDS, "the log has the markers")

    def watermarks(self):
        partitions = [TopicPartition(self.topic, partition) for partition in range(PARTITIONS)]
        return [self.consumer.get_watermark_offsets(it, PATIENCE_SECONDS)[1] for it in partitions]

    def run(self, steps, names):
        for _ in range(steps):
            name = self.random.choice([None, *names])
            if name and self.random.random() < 0.4:
                self.end(name)
            else:
                self.write(name)

    def committed(self):
        return [record for record in self.records if record.outcome == "committed"]

    def stable(self):
        """The committed records before the first open transaction of each partition."""
        opened = [record for record in self.records if record.outcome == "open"]
        return [
            record
            for record in self.committed()
            if all(record.offset < it.offset for it in opened if it.partition == record.partition)
        ]

    def query(self, text):
        """The rows of `yeoul sql`."""
        done = self.shell.yeoul("sql", "--output=json", "--catalog=", text)
        assert done.returncode == 0, done.stderr
        return [tuple(row.values()) for row in json.loads(done.stdout)]

    def console_query(self, text):
        answer = Browser(self.shell.broker).api("/sql?" + urlencode({"q": text}))
        assert all(table["complete"] for table in answer["tables"])
        return [tuple(None if cell is None else int(cell) for cell in row) for row in answer["rows"]]


def numbers(records):
    return sorted(record.number for record in records if record.number is not None)


def current(records):
    """The numbers of the last record of each key."""
    return numbers({record.key: record for record in records}.values())


@pytest.fixture(scope="module")
def broker():
    properties = {"transaction.state.log.num.partitions": "1", "log.cleaner.backoff.ms": "10"}
    with patch.dict(os.environ, PATH=f"{DUCKDB.parent}:{os.environ['PATH']}"), console_broker(properties) as broker:
        yield broker


def check_sql(model, query):
    topic, committed = model.topic, model.committed()

    def selected(table):
        return [number for (number,) in query(f"select n from {table} where n is not null order by n")]

    # Without any value, a table has no column `n`.
    if current(committed):
        assert selected(f"current.{topic}") == current(committed)
        assert selected(topic) == (current if model.is_compacted else numbers)(committed)

    history = query(f"select _partition, _offset, n from history.{topic}")
    expected = {(record.partition, record.offset, record.number) for record in committed}
    assert len(history) == len(set(history))
    if model.is_compacted:
        assert set(history) <= expected
        assert set(current(committed)) <= {number for _, _, number in history}
    else:
        assert set(history) == expected


def check_lists(model):
    by_command = json.loads(model.shell.yeoul("get", model.topic, "--output=json").stdout)
    by_route = Browser(model.shell.broker).api(f"/topics/{model.topic}/values")
    for values in (by_command, by_route["values"]):
        assert sorted(json.loads(it["value"]["text"])["n"] for it in values) == current(model.committed())
    assert by_route["pending"] == any(record.outcome == "open" for record in model.records)


def check_erasure(model):
    key = model.records[-1].key
    flags = ["--partial"] if any(record.outcome == "open" for record in model.records) else []
    done = model.shell.yeoul("erase", model.topic, "--key", SPELLINGS[0].format(key), "--output=json", *flags)
    assert done.returncode == 0, done.stderr

    outcomes = {"record": "committed", "tombstone": "committed", "aborted": "aborted", "open transaction": "open"}
    selected = {(it["offset"], outcomes[it["kind"]]) for it in json.loads(done.stdout)["selected"]}
    of_key = [record for record in model.records if record.key == key]
    expected = {(record.offset, record.outcome) for record in of_key}
    if model.is_compacted:
        last_committed = [(record.offset, record.outcome) for record in of_key if record.outcome == "committed"][-1:]
        assert set(last_committed) <= selected <= expected
    else:
        assert selected == expected


def check_lake(model, lake):
    """A table has a prefix of each partition."""
    wait_until(lambda: model.topic in str(lake.get("namespaces/topics/tables")), PATIENCE_SECONDS, "the table exists")
    rows = lake.duckdb().sql(f'select n from lake.topics."{model.topic}" where n is not null order by n').fetchall()
    assert [number for (number,) in rows] == (current if model.is_compacted else numbers)(model.stable())


@pytest.mark.parametrize("seed", range(40 if NIGHTLY else 2))
def test_each_front_end_gives_the_answer_of_the_model(broker, lake, seed):
    model = Model(Shell(broker), seed, is_compacted=seed % 2 == 1)
    for _ in range(8):
        model.write(key=0)
    model.run(20, "ab")
    for name in "ab":
        model.end(name)
    model.run(5, "")
    if model.is_compacted:
        count = f"select count(*) from history.{model.topic}"
        wait_until(
            lambda: model.console_query(count)[0][0] < len(model.committed()), PATIENCE_SECONDS, "compaction has run"
        )

    # In most topics, the transaction of `a` stays open, and that of `b` ends several times behind it.
    if seed % 5 != 4:
        model.write("a")
    model.run(20, "b")

    check_sql(model, model.query)
    check_sql(model, model.console_query)
    check_lists(model)
    check_erasure(model)
    check_lake(model, lake)

    for name in "ab":
        model.end(name)
    check_lists(model)
    check_lake(model, lake)
    model.consumer.close()
