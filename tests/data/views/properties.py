"""Views stay exact under random writes and faults. `SEED` selects both, but not their timing.

At night, the cluster has three nodes, and the tests have many more faults.
"""

import contextlib
import itertools
import json
import os
import random
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPException
from pathlib import Path

import pytest
from confluent_kafka import KafkaException

from tests.harness.clusters import COMBINED, SECONDS_MAX
from tests.harness.console.web import wait_for_console
from tests.harness.isolation import check_none_hangs, read_committed
from tests.harness.puts import COMPACTING, Stock
from tests.harness.scale import NIGHTLY
from tests.harness.tier.clusters import SHORT_INTERVALS, Directory, TieredCluster
from tests.harness.views import PROGRESS_KEY, Views

pytestmark = pytest.mark.yeoul_only

SEED = os.environ.get("SEED", "0")
REPLICAS = [1, 2, 3] if NIGHTLY else [1]
PARTITIONS = 3
HOUR_MS = 3_600_000

ITEMS = ["pen", "Pen", "ink", "연필", "지우개 🧽", "it's", 'a "b"', "c\\d", "007", "null"]
SHOPS = ["서울", "busan", "", None]
SELECTS = {
    "sold": """
        select item, count(*) as orders, count(units) as counted, sum(units) as units, sum(price) as revenue,
               min(price) as cheapest, max(shop) as last_shop, max(_timestamp) as newest, sum(weight) as weight
        from sales where item is not null group by all""",
    "hourly": """
        select coalesce(shop, '?') || '@' || date_trunc('hour', _timestamp) as id, shop,
               date_trunc('hour', _timestamp) as hour, sum(units) as units, sum(price) filter (units > 2) as bulk
        from sales where units is distinct from 0 group by 1, 2, 3 having hour > now() - interval '1 day'""",
    "moved": """
        select _key || '/' || _reason as id, _key as item, _reason as reason, sum(_change) as units, count(*) as puts
        from history.stock group by all""",
    "best": "select item, units, revenue from sold where units is not null order by units desc, item limit 3",
    "low": """
        select s._key as item, try_cast(s._value as bigint) as units, p.reorder_at
        from stock s join products p on p._key = s._key where units < p.reorder_at""",
    "ranks": """
        select p._key as item, p.cost, rank() over (order by p.cost desc) as place, s.revenue - p.cost * s.units as gain
        from products p left join sold s on s.item = p._key""",
}


@contextlib.contextmanager
def mortal_cluster(home, **properties):
    roles = [COMBINED] * len(REPLICAS)
    with TieredCluster(home, roles, Directory(home, "store"), SHORT_INTERVALS | properties) as cluster:
        for node in cluster.nodes:
            wait_for_console(node)
        yield cluster


class Faults(contextlib.AbstractContextManager):
    """Runs the views of a file, and harms the runner and the brokers. Only a fault may end a runner."""

    def __init__(self, cluster, dice, selects):
        self.cluster, self.dice = cluster, dice
        self.views = Views(cluster, "shop", selects)
        self.second = Views(cluster, "shop", selects)
        self.kills = [self.kill_the_runner, self.kill_duckdb, self.kill_a_leader]
        self.all = [*self.kills, self.start_a_second_runner, self.replace_a_paused_runner]

    def __exit__(self, *_):
        self.views.kill()
        self.second.kill()

    def shuffled(self, faults, count):
        """Each fault occurs once before any repeats."""
        rounds = (self.dice.sample(faults, len(faults)) for _ in itertools.count())
        return list(itertools.islice(itertools.chain.from_iterable(rounds), count))

    def cause(self, fault):
        """The random delay lets a fault meet each part of a step."""
        print(fault.__name__, flush=True)
        time.sleep(self.dice.random() * 0.05)
        fault()

    def kill_the_runner(self):
        self.views.kill()
        self.views.spawn()

    def kill_duckdb(self):
        def children():
            lists = Path(f"/proc/{self.views.process.pid}/task").glob("*/children")
            with contextlib.suppress(FileNotFoundError):
                return [int(child) for path in lists for child in path.read_text().split()]

        for child in self.cluster.until(children, "the runner has started DuckDB"):
            os.kill(child, signal.SIGKILL)

    def kill_a_leader(self):
        partitions = self.cluster.wait_until_in_sync()
        node = self.cluster[partitions[self.dice.choice(sorted(partitions))].leader]
        node.kill()
        self.cluster.start()
        wait_for_console(node)

    def start_a_second_runner(self):
        """Both run until the next call of `keep_one_runner`."""
        self.second.spawn()

    def replace_a_paused_runner(self):
        """The first runner then continues its step, although the second one has committed."""
        self.views.process.send_signal(signal.SIGSTOP)
        self.second.start()
        self.views.process.send_signal(signal.SIGCONT)

    def keep_one_runner(self):
        if self.second.process and self.second.process.poll() is None:
            self.views.kill()
            self.views, self.second = self.second, self.views
        assert self.views.process.poll() is None, self.views.messages()


class Shop:
    """Writes random sales, products and puts, with and without transactions."""

    def __init__(self, cluster, dice):
        self.dice = dice
        self.fields = 0
        self.has_fractions = False

        assignment = [REPLICAS[index:] + REPLICAS[:index] for index in range(PARTITIONS)]
        cluster.create_topic("sales", assignment, {"yeoul.table.columns": "price:decimal(18,2)"})
        columns = {"yeoul.table.columns": "cost:decimal(18,2),reorder_at:long"}
        cluster.create_topic("products", assignment, {"cleanup.policy": "compact", **COMPACTING, **columns})
        self.stock = Stock(cluster, "stock", replicas=REPLICAS)

        self.plain = cluster.producer()
        self.transactional = cluster.transactional_producer("till")
        self.is_open = False

    def fill(self):
        """Gives each topic all columns of the queries."""
        self.plain.produce("sales", json.dumps({"item": "pen", "shop": "서울", "units": 1, "price": 1, "weight": 1}))
        self.plain.produce("products", json.dumps({"cost": 1, "reorder_at": 5}), "never deleted")
        self.stock.decide([{"key": "never deleted", "add": 1}], reason="delivery")
        self.finish()

    def write(self, count):
        actions = {self.sell: 8, self.describe: 3, self.put: 4, self.end_transaction: 2, self.add_field: 0.2}
        for action in self.dice.choices(list(actions), list(actions.values()), k=count):
            action()

    def maybe(self, value):
        return None if self.dice.random() < 0.15 else value

    def money(self):
        return f"{self.dice.randint(-500, 10**12)}.{self.dice.randrange(100):02}"

    def send(self, topic, row, **fields):
        """A null is sometimes an absent member. A row of `None` is a tombstone."""
        producer = self.dice.choice([self.plain, self.transactional])
        if producer is self.transactional and not self.is_open:
            producer.begin_transaction()
            self.is_open = True

        value = None
        if row is not None:
            row = {name: it for name, it in row.items() if it is not None or self.dice.random() < 0.5}
            value = json.dumps({f"field_{number}": number for number in range(self.fields)} | row)
        producer.produce(topic, value, **fields)
        producer.flush(0)

    def sell(self):
        """A late sale is far from the edge of the view `hourly`, which moves between a step and the comparison."""
        for _ in range(self.dice.choice([1, 1, 2, 30])):
            hours_late = self.dice.choice([0, 0, 0, 1, 5, 50])
            sale = {
                "item": self.maybe(self.dice.choice(ITEMS)),
                "shop": self.dice.choice(SHOPS),
                "units": self.maybe(self.dice.randint(-2, 6)),
                "price": self.maybe(self.money()),
                # Sums of halves are exact, also as doubles.
                "weight": self.maybe(self.dice.randint(0, 9) + (0.5 if self.has_fractions else 0)),
            }
            timestamp = int(time.time() * 1000) - hours_late * HOUR_MS
            self.send("sales", self.maybe(sale), partition=self.dice.randrange(PARTITIONS), timestamp=timestamp)

    def describe(self):
        product = {"cost": self.maybe(self.money()), "reorder_at": self.maybe(self.dice.randint(0, 30))}
        self.send("products", self.maybe(product), key=self.dice.choice(ITEMS))

    def put(self):
        writes = []
        for item in self.dice.sample(ITEMS, self.dice.randint(1, 3)):
            change = self.dice.choices([{"add": self.dice.randint(-4, 9)}, {"value": "7"}, {"delete": True}], [8, 1, 1])
            writes.append({"key": item, **change[0]})
        self.stock.decide(writes, reason=self.dice.choice(["sale", "입고"]))

    def add_field(self):
        self.fields += 1

    def end_transaction(self):
        """An aborted transaction has first reached the logs. After a fault, a commit can become an abort."""
        is_committed = self.dice.random() < 0.5
        while self.is_open:
            self.transactional.flush(SECONDS_MAX)
            try:
                end = self.transactional.commit_transaction if is_committed else self.transactional.abort_transaction
                end(SECONDS_MAX)
                self.is_open = False
            except KafkaException as failure:
                if not failure.args[0].txn_requires_abort():
                    raise
                is_committed = False

    def finish(self):
        """Returns when the brokers have acknowledged everything, and the shop has no open transaction."""
        self.end_transaction()
        assert self.plain.flush(SECONDS_MAX) == 0


def test_each_view_equals_its_select_after_random_writes_and_faults(tmp_path):
    print(f"SEED={SEED}")
    dice = random.Random(SEED)
    with mortal_cluster(tmp_path) as cluster, Faults(cluster, dice, SELECTS) as faults:
        shop = Shop(cluster, dice)
        shop.fill()
        faults.views.start()

        plan = faults.shuffled(faults.all, 60 if NIGHTLY else len(faults.all))
        for number, fault in enumerate(plan):
            # The column `weight` then changes from integers to doubles.
            shop.has_fractions = number >= len(plan) // 2
            shop.write(dice.randint(5, 25))
            if fault == faults.replace_a_paused_runner:
                shop.end_transaction()  # it would hold back the second runner's first commit
            faults.cause(fault)
            shop.write(dice.randint(5, 25))
            shop.finish()

            # Once a view claims to have all these records, it gets no second chance.
            check_none_hangs(cluster, "sales", "products")
            faults.views.wait_until_current()
            assert faults.views.differences() == []
            faults.keep_one_runner()

        assert all(faults.views.rows(view) for view in ("sold", "hourly", "moved", "best", "ranks"))


ACCOUNTS = [f"계좌-{number}" for number in range(10)]
DEPOSIT = 1_000
BANK = {
    "total": f"select 'all' as id, sum(_value::bigint) - {DEPOSIT * len(ACCOUNTS)} as total from accounts",
    "balances": f"select _key as account, _value::bigint - {DEPOSIT} as total from accounts",
    "flows": """
        select _reason as reason, sum(_change) as total, count(*) as entries
        from history.accounts where _reason = 'transfer' group by all""",
    "flows_by_account": """
        select _key as account, sum(_change) as total, count(*) as entries
        from history.accounts where _reason = 'transfer' group by all""",
}


def transfer_until(is_over, accounts, dice):
    """Each transfer is one put. It may be refused, or lose its answer in a kill."""
    while not is_over.wait(0.005):
        payer, payee = dice.sample(ACCOUNTS, 2)
        amount = dice.randint(1, 300)
        writes = [{"key": payer, "add": -amount}, {"key": payee, "add": amount}]
        with contextlib.suppress(OSError, HTTPException):
            accounts.send(writes, dice.choice(accounts.cluster.nodes), reason="transfer")


def committed_states(cluster, view):
    """The rows after each transaction. Each transaction ends with a progress record."""
    rows, states = {}, []
    for message in read_committed(cluster.bootstrap, view):
        if message.key() == PROGRESS_KEY:
            states.append(list(rows.values()))
        elif message.value() is None:
            del rows[message.key()]
        else:
            rows[message.key()] = json.loads(message.value())
    assert list(rows.values()) == states[-1], f"{view} has rows behind its last progress record"
    return states


def sums(states, column):
    return [sum(int(row[column]) for row in rows) for rows in states]


def test_the_total_of_ten_accounts_is_zero_in_each_committed_state(tmp_path):
    print(f"SEED={SEED}")
    dice, is_over = random.Random(SEED), threading.Event()
    kills = 100 if NIGHTLY else 3
    # Compaction would remove the old states.
    without_compaction = {"log.cleaner.min.compaction.lag.ms": 24 * HOUR_MS}
    with mortal_cluster(tmp_path, **without_compaction) as cluster, Faults(cluster, dice, BANK) as faults:
        accounts = Stock(cluster, "accounts", replicas=REPLICAS)
        accounts.decide([{"key": account, "add": DEPOSIT} for account in ACCOUNTS], reason="deposit")
        faults.views.start()

        with ThreadPoolExecutor() as pool:
            transfers = pool.submit(transfer_until, is_over, accounts, random.Random(dice.random()))
            try:
                for kill in faults.shuffled(faults.kills, kills):
                    faults.views.wait_until_current("flows")
                    faults.cause(kill)
            finally:
                is_over.set()
            transfers.result()

        cluster.wait_until_in_sync()
        faults.views.wait_until_current()
        assert faults.views.differences() == []
        faults.views.stop()

        states = {view: committed_states(cluster, view) for view in BANK}
        for view in BANK:
            assert set(sums(states[view], "total")) == {0}, f"{view} has split a transfer"

        # All views of a file show the same prefixes, and no step counts a record again or forgets it.
        entries = sums(states["flows"], "entries")
        assert entries == sorted(entries)
        assert set(entries) == set(sums(states["flows_by_account"], "entries"))
        assert len(set(entries)) > kills
        print(f"{kills} kills, {len(entries):,} states, {entries[-1] // 2:,} transfers")
