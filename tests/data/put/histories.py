"""Porcupine checks that the puts and lookups of three real nodes are linearizable, while nodes are killed and paused.

Each put also writes its own number to the key `last`. So the final log shows whether a put without an answer was
written. Otherwise the search would have to try both cases for each such put. `SEED` selects the requests.
"""

import copy
import http.client
import itertools
import json
import os
import random
import subprocess
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.data.put.clusters import with_consoles
from tests.harness.puts import Stock, delivery

pytestmark = [pytest.mark.yeoul_only, pytest.mark.nightly]

CLIENTS = 8
# All clients send at the same ticks. That makes races likely in a history that is short enough for the search.
TICK_SECONDS = 0.025
ROUNDS = 3
ITEMS = ["pen", "ink"]
ORDERS = [f"order/{number}" for number in range(4)]
BASKETS = ["pen", "ink", "pen ink"]


def random_request(generator, number):
    """The orders take more than the deliveries bring, so the stock stays near 0."""
    kind = generator.choices(["lookup", "buy", "cancel", "ship", "deliver"], [5, 5, 2, 2, 1])[0]
    if kind == "lookup":
        return {"key": generator.choice([*ITEMS, *ORDERS, "last"])}

    key = generator.choice(ORDERS)
    basket = generator.choice(BASKETS)
    writes = {
        "buy": [{"key": key, "value": basket, "if_absent": True}, *delivery(**dict.fromkeys(basket.split(), -1))],
        "cancel": [{"key": key, "delete": True, "if_value": basket}, *delivery(**dict.fromkeys(basket.split(), 1))],
        "ship": [{"key": key, "delete": True}],
        "deliver": delivery(**{generator.choice(ITEMS): 1}),
    }[kind]
    return {"writes": [*writes, {"key": "last", "value": str(number)}]}


def answer_to(stock, node, request):
    """Sends a request once. Returns None if its outcome is unknown."""
    try:
        if "writes" in request:
            answer = stock.send(request["writes"], node)
        else:
            answer = stock.browser(node).request("GET", f"/api/v1/topics/{stock.name}/value?key={request['key']}")
    except OSError, http.client.HTTPException:
        return None
    if answer.status == 503:
        return None

    fields = answer.expect(412 if answer.status == 412 else 200).json()
    if "writes" in request:
        return fields
    return {"value": fields["value"]["text"] if fields["found"] else None}


class Clients:
    """Threads that send requests to random nodes, also to those that are down. `history` has their operations."""

    def __init__(self, stock, seed):
        self.stock = stock
        self.history = []
        self.numbers = itertools.count()
        self.is_ending = threading.Event()
        self.pool = ThreadPoolExecutor(CLIENTS)
        self.runs = [self.pool.submit(self.run, it, random.Random(f"{seed}/{it}")) for it in range(CLIENTS)]

    def run(self, client, generator):
        while not self.is_ending.wait(-time.monotonic() % TICK_SECONDS):
            request = random_request(generator, next(self.numbers))
            self.send(client, generator.choice(self.stock.cluster.nodes), request)

    def send(self, client, node, request):
        operation = {"client": client, "request": request, "begin_ns": time.monotonic_ns()}
        operation["answer"] = answer_to(self.stock, node, request)
        operation["end_ns"] = time.monotonic_ns()
        self.history.append(operation)
        return operation["answer"]

    def deliver(self):
        """Adds to the stock through a running broker, as a further client. Returns the answer, if there is one."""
        writes = [*delivery(pen=1, ink=1), {"key": "last", "value": str(next(self.numbers))}]
        return self.send(CLIENTS, self.stock.cluster.running_brokers()[0], {"writes": writes})

    def wait_for_writes(self, count):
        first = len(self.history)

        def has_enough():
            for run in self.runs:
                assert not run.done(), run.result()
            return sum("offset" in (it["answer"] or {}) for it in self.history[first:]) >= count

        self.stock.cluster.until(has_enough, f"{count} more puts are written")

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.is_ending.set()
        for run in self.runs:
            run.result()
        self.pool.shutdown()


def cause_faults(cluster, clients):
    def leader():
        return cluster[cluster.wait_until_in_sync()[clients.stock.name, 0].leader]

    def recover():
        cluster.start().wait_until_in_sync()
        clients.wait_for_writes(50)

    for choose_victim in (leader, lambda: cluster[leader().id % 3 + 1], cluster.active_controller, leader):
        choose_victim().kill()
        clients.wait_for_writes(20)
        recover()

    # The former leader wakes up with waiting requests, after its successor has written.
    former = leader()
    former.pause()
    try:
        cluster.partition(clients.stock.name, isr={1, 2, 3} - {former.id})
        # All clients soon wait for the paused node, so this thread writes.
        cluster.until(clients.deliver, "the new leader accepts a delivery")
    finally:
        former.resume()
    recover()

    cluster.kill()
    recover()


def resolve(history, records):
    """Gives each written put without an answer its answer from the log, and drops the other unknown operations."""
    marks = [(value, offset) for offset, (key, value) in enumerate(records) if key == "last"]
    last_offsets = dict(marks)
    assert len(last_offsets) == len(marks), "a put is written twice"
    end_ns = max(it["end_ns"] for it in history)

    resolved = []
    for operation in history:
        writes = operation["request"].get("writes")
        answer = operation["answer"]
        if writes and writes[-1]["value"] in last_offsets:
            first = last_offsets[writes[-1]["value"]] + 1 - len(writes)
            batch = records[first : first + len(writes)]
            sums = {it["key"]: value for it, (_, value) in zip(writes, batch, strict=True) if "add" in it}
            logged = {"offset": first, "sums": sums}

            assert batch == [(it["key"], sums.get(it["key"], it.get("value"))) for it in writes], operation
            assert answer in (None, logged), f"the log has {logged} for {operation}"
            # It can have been written after its client gave up.
            resolved.append(operation if answer else operation | {"answer": logged, "end_ns": end_ns})
        elif answer:
            assert "offset" not in answer, f"the log lacks {operation}"
            resolved.append(operation)
    return resolved


@pytest.fixture(scope="module")
def checker(tmp_path_factory):
    path = tmp_path_factory.mktemp("checker") / "checker"
    subprocess.run(["go", "build", "-o", path], cwd=Path(__file__).with_name("checker"), check=True, timeout=600)
    return path


def verdict(checker, history, path, *picture):
    path.write_text(json.dumps(history))
    return subprocess.check_output([checker, path, *picture], text=True).strip()


def test_the_history_of_three_nodes_under_kills_is_linearizable_and_one_false_refusal_is_not(checker, tmp_path):
    seed = os.environ.get("SEED", "0")
    with with_consoles(tmp_path) as cluster:
        # Without compaction, the position of a record is its offset.
        stock = Stock(cluster, "stock", {"min.compaction.lag.ms": 86_400_000}, replicas=[1, 2, 3])
        with Clients(stock, seed) as clients:
            clients.wait_for_writes(50)
            for _ in range(ROUNDS):
                cause_faults(cluster, clients)

        # No put survives this restart in a queue. The last put waits until the whole log is committed.
        cluster.kill()
        cluster.start().wait_until_in_sync()
        stock.decide([{"key": "end", "value": "", "if_absent": True}])
        history = resolve(clients.history, stock.records())

    outcomes = Counter(it["answer"].get("reason", "written") for it in history if "writes" in it["request"])
    unknown = sum(it["answer"] is None for it in clients.history)
    print(f"SEED={seed}: {len(history):,} operations, {dict(outcomes)}, and {unknown:,} requests without an answer")
    assert set(outcomes) == {"written", "exists", "differs", "insufficient"}
    assert unknown > 0

    picture = tmp_path / "history.html"
    assert verdict(checker, history, tmp_path / "history.json", picture) == "Ok", f"see {picture}"

    falsified = copy.deepcopy(history)
    next(it for it in falsified if it["answer"].get("reason") == "insufficient")["answer"]["value"] = "1"
    assert verdict(checker, falsified, tmp_path / "falsified.json") == "Illegal"


@pytest.mark.parametrize(("begin_ns", "expected"), [(2, "Ok"), (5, "Illegal")], ids=["during", "after"])
@pytest.mark.parametrize(
    ("request_", "answer"),
    [
        pytest.param({"key": "pen"}, {"value": None}, id="absent"),
        pytest.param({"writes": delivery(pen=-1)}, {"reason": "insufficient", "key": "pen"}, id="sold out"),
    ],
)
def test_the_checker_accepts_an_old_answer_only_during_a_delivery(
    checker, tmp_path, request_, answer, begin_ns, expected
):
    delivered = {"request": {"writes": delivery(pen=1)}, "answer": {"offset": 0, "sums": {"pen": "1"}}}
    history = [
        {"client": 0, "begin_ns": 1, "end_ns": 4, **delivered},
        {"client": 1, "begin_ns": begin_ns, "end_ns": 6, "request": request_, "answer": answer},
    ]

    assert verdict(checker, history, tmp_path / "history.json") == expected
