"""The headers of a put, its id and its expiry. The simulated cluster has their races."""

import json
from collections import Counter

import pytest

from tests.harness.erasures import copies
from tests.harness.isolation import read_committed
from tests.harness.puts import JSON, Stock, delivery, hold, order
from tests.harness.tier.restores import BACKUP, restore, wait_for_backup

pytestmark = pytest.mark.yeoul_only

HOUR_MS = 3_600_000


def entries(stock):
    """The key, the change, the reason and the put of each record, without those of ids."""
    rows = []
    for message in read_committed(stock.cluster.bootstrap, stock.name):
        headers = {name.removeprefix("yeoul.put."): value for name, value in message.headers()}
        if message.key().decode().isprintable():
            assert headers["user"] == b"User:ANONYMOUS"
            reason = headers.get("reason", b"").decode()
            rows.append((message.key().decode(), int(headers["change"]), reason, headers["id"].decode()))
    return rows


def await_values(stock, values):
    stock.cluster.until(lambda: stock.values() == values, f"the topic has {values}")


def test_each_record_names_its_put_and_the_changes_of_a_key_add_up(cluster):
    stock = Stock(cluster, "stories")
    stock.put(delivery(pen=12), id="delivery-1", reason="delivery")
    stock.put([{"key": "pen", "value": "9"}], id="count-1", reason="count")
    stock.put(hold(17, 1, pen=2), id="order-17", reason="sale")
    await_values(stock, {"pen": "9", "order/17": "expired"})
    stock.put([{"key": "pen", "delete": True}])

    *named, (_, change, reason, made_id) = entries(stock)
    assert named == [
        ("pen", 12, "delivery", "delivery-1"),
        ("pen", -3, "count", "count-1"),
        ("order/17", 0, "sale", "order-17"),
        ("pen", -2, "sale", "order-17"),
        ("order/17", 0, "expired", "order-17"),
        ("pen", 2, "expired", "order-17"),
    ]
    assert (change, reason) == (-9, "")
    assert "repeated" not in stock.put(delivery(pen=1), id=made_id)


def test_an_id_gets_its_first_answer_also_a_refusal_and_other_writes_get_422(cluster):
    stock = Stock(cluster, "once")
    refusal = stock.put(order(1, pen=2, ink=1), 412, id="early")
    written = stock.put(delivery(pen=5, ink=5), id="delivery")

    assert refusal["failures"] == [{"key": "pen", "value": None}, {"key": "ink", "value": None}]
    del refusal["value"]
    repetition = refusal | {"repeated": True, "failures": [{"key": "pen"}, {"key": "ink"}]}
    assert stock.put(order(1, pen=2, ink=1), 412, id="early") == repetition
    assert stock.put(delivery(pen=5, ink=5), id="delivery") == written | {"repeated": True}
    stock.put(delivery(pen=6, ink=5), 422, id="delivery")
    assert stock.values() == {"pen": "5", "ink": "5"}
    assert "repeated" not in Stock(cluster, "once-more").put(delivery(pen=5, ink=5), id="delivery")


def test_the_header_idempotency_key_is_the_id(cluster):
    stock = Stock(cluster, "header")

    def send(key, **fields):
        body = json.dumps({"writes": delivery(pen=1), **fields})
        return stock.browser().request("POST", stock.path, body, JSON | {"Idempotency-Key": key})

    stock.put(delivery(pen=1), id="a")

    assert send("a").expect(200).json()["repeated"]
    assert send('"a"', id="a").expect(200).json()["repeated"]
    for answer in (send("b", id="a"), send("x" * 101), send("")):
        assert "Idempotency-Key" in answer.expect(400).json()["message"]


def test_an_id_is_new_again_after_its_retention(cluster):
    stock = Stock(cluster, "forgetful", {"yeoul.put.id.retention.ms": 200})
    stock.put(delivery(pen=1), id="a")

    cluster.until(lambda: stock.put(delivery(pen=1), id="a")["sums"] == {"pen": "2"}, "the id is forgotten")


def test_a_condition_guards_another_key_and_a_delivery_needs_its_product(cluster):
    stock = Stock(cluster, "guards")
    stock.put([{"key": "pen", "value": "-5"}, {"key": "count", "value": "open"}])
    pen = {"key": "pen", "add": 2, "if_present": True}

    assert stock.put([pen | {"key": "pne"}], 412)["reason"] == "absent"
    assert stock.put([{"key": "count", "if_value": "closed"}, pen], 412)["reason"] == "differs"
    assert stock.put([{"key": "count", "if_value": "open"}, pen]) == {"offset": 2, "sums": {"pen": "-3"}}
    assert stock.records()[2:] == [("pen", "-3")]


def test_the_limit_for_a_batch_counts_neither_the_headers_nor_the_id_nor_an_expiry_that_runs(cluster):
    # A batch has 61 bytes, and each of these records 12.
    stock = Stock(cluster, "tight", {"max.message.bytes": 61 + 50 * 12})
    items = {f"i{number:03}": 1 for number in range(50)}

    stock.put(delivery(**items), id="x" * 100, reason="y" * 100)
    stock.put(delivery(**items | {"i000": 10}), 413)

    returns = dict(list(items.items())[:20])
    stock.put([hold(1, 1, **returns)[0]], id="z" * 100)
    cluster.until(lambda: stock.values()["order/1"] == "expired", "the hold expires")


def test_a_hold_has_100_writes_and_100_stored_ones_and_an_old_order_deletes_itself(cluster):
    stock = Stock(cluster, "large-hold")
    items = {f"item-{number}": 1 for number in range(99)}
    stock.put(delivery(**items))
    writes = hold(1, 1, **items)
    writes[0]["expires"]["writes"][0]["expires"] = {"after_ms": 1}

    stock.put(writes)

    await_values(stock, dict.fromkeys(items, "1"))
    assert Counter(reason for _, _, reason, _ in entries(stock))["expired"] == 101


def test_many_holds_that_are_due_at_once_all_return_their_items(cluster):
    stock = Stock(cluster, "many")
    for hundred in range(10):
        stock.put([hold(hundred * 100 + it, 1000 - hundred * 100, pen=1)[0] for it in range(100)])

    await_values(stock, {"pen": "1000"} | {f"order/{number}": "expired" for number in range(1000)})


def test_expiries_that_are_due_together_run_in_the_order_of_their_deadlines(cluster):
    stock = Stock(cluster, "deadlines")

    stock.put([hold(1, 2, promo=1)[0], {"key": "promo", "value": "5", "expires": {"after_ms": 1}}])

    cluster.until(lambda: stock.values()["order/1"] == "expired", "the later expiry runs")
    assert stock.values()["promo"] == "1"


def test_the_status_names_a_stuck_expiry_until_a_put_ends_it(own_cluster):
    stock = Stock(own_cluster, "stock")
    stock.put([{"key": "pen", "value": "many"}])
    stock.put(hold(1, 1, pen=1)[:1])

    def is_named():
        return "the expiry of the value at offset 1" in own_cluster.yeoul("status").stdout

    own_cluster.until(is_named, "the status names the expiry")
    assert "--output json` shows its writes" in " ".join(own_cluster.yeoul("status").stdout.split())
    stock.put([{"key": "order/1", "delete": True}])
    own_cluster.until(lambda: not is_named(), "the status forgets the expiry")


def test_the_status_warns_before_the_index_is_full(own_cluster):
    stock = Stock(own_cluster, "stock")
    for hundred in range(20):
        stock.put([hold(hundred * 100 + it, HOUR_MS)[0] for it in range(100)])

    # 2,000 keys with their expiries need about 190,000 bytes.
    own_cluster.yeoul("configs", "--alter", "--broker-defaults", "--add-config", "yeoul.get.bytes.max=215000")

    own_cluster.until(lambda: "80% of `yeoul.get.bytes.max`" in own_cluster.yeoul("status").stdout, "the status warns")
    stock.put(delivery(pen=1))


@pytest.mark.parametrize("erased", [["order/1"], ["pen"], ["order/1", "order/2", "pen"]], ids=" ".join)
def test_an_erasure_cancels_the_expiry_of_its_key_and_keeps_the_id(own_cluster, erased):
    stock = Stock(own_cluster, "stock")
    stock.put(delivery(pen=5))
    # The text keeps the holds from expiring before the erasure. A restart then tries them again at once.
    stock.put([{"key": "brake", "value": "on"}])
    holds = {number: hold(number, 1, pen=1, brake=1)[:-1] for number in (1, 2)}
    for number, writes in holds.items():
        stock.put(writes, id=f"hold-{number}")

    for key in erased:
        own_cluster.yeoul("erase", "--topic", stock.name, "--key", key, "--execute", "--wait")

    repeated = stock.decide(holds[1], id="hold-1")
    assert (repeated["repeated"], repeated["sums"]) == (True, {} if "pen" in erased else {"pen": "4"})
    if "order/1" in erased:
        assert copies(b"order/1", own_cluster[1]) == []

    stock.decide([{"key": "brake", "value": "0"}])
    own_cluster.stop()
    own_cluster.start()
    orders = {key: "expired" for key in ("order/1", "order/2") if key not in erased}
    pens = len(orders) + (0 if "pen" in erased else 3)
    stock.decide(delivery(pen=0))
    await_values(stock, orders | {"brake": str(len(orders)), "pen": str(pens)})


def test_a_restore_keeps_the_ids_and_expires_only_the_unpaid_holds(own_cluster):
    stock = Stock(own_cluster, "stock", BACKUP)
    stock.put([*delivery(pen=5), {"key": "brake", "value": "on"}], id="delivery")
    for number in (1, 2):
        stock.put(hold(number, 1, pen=1, brake=1)[:-1])
    stock.put([{"key": "order/1", "value": "paid", "if_value": "held"}, {"key": "brake", "value": "0"}])
    wait_for_backup(own_cluster, ends={stock.name: 9})

    own_cluster.lose_all_disks()
    restore(own_cluster, own_cluster.store)

    assert stock.decide([*delivery(pen=5), {"key": "brake", "value": "on"}], id="delivery")["repeated"]
    await_values(stock, {"order/1": "paid", "order/2": "expired", "pen": "4", "brake": "1"})
