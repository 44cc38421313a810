"""What the preview and the receipt of an erasure say about a topic with puts."""

import json

import pytest

from tests.harness.puts import Stock, delivery, hold

pytestmark = pytest.mark.yeoul_only

HOUR_MS = 3_600_000


def offsets(stock, key):
    return [offset for offset, (own, _) in enumerate(stock.records()) if own == key]


def preview(stock, *words):
    return stock.run("erase", *words).stdout


def test_a_preview_names_each_waiting_expiry_that_it_cancels_with_its_writes(cluster):
    stock = Stock(cluster, "holds")
    stock.put(delivery(pen=12))
    stock.put(hold(17, HOUR_MS, pen=2))
    stock.put(hold(18, HOUR_MS, pen=3))
    stock.put([{"key": "order/18", "value": "paid", "if_value": "held"}])
    (held,) = offsets(stock, "order/17")

    text = preview(stock, "--key", "order/17")
    page = stock.browser().get(f"/topics/holds/erase?partition=0&offset={held}")

    assert f"cancels the expiry of holds-0 offset {held}" in text
    assert "order/17 = expired; pen += 2" in text
    page.says("Cancels its expiry", "order/17 = expired", "pen += 2")
    assert "expiry" not in preview(stock, "--key", "order/18")
    assert "expiry" not in preview(stock, "--partition", 0, "--offset", offsets(stock, "order/18")[0])

    executed = preview(stock, "--key", "order/17", "--execute")
    assert "cancels the expiry" in executed
    assert "order/17" not in executed


def test_a_preview_names_the_records_that_keep_a_trace_and_the_receipt_lists_all_traces(cluster):
    stock = Stock(cluster, "traces")
    stock.put(delivery(pen=12, ink=5))
    stock.put(hold(17, HOUR_MS, pen=2))
    stock.put(hold(18, HOUR_MS, ink=1))
    stock.put(delivery(pen=1))
    first, following, _ = offsets(stock, "pen")
    (held,) = offsets(stock, "order/17")

    by_offset = ["--partition", 0, "--offset", first]
    assert f"reveals an erased number: traces-0 offset {following}." in preview(stock, *by_offset)
    by_key = preview(stock, "--key", "pen")
    assert f"names an erased key, and stays: traces-0 offset {held}." in by_key
    assert "_change" not in by_key
    plan = stock.browser().api(f"/topics/traces/erase?partition=0&offset={first}")
    assert (plan["change_offsets"], plan["expiry_offsets"], plan["has_all_traces"]) == ([following], [held], True)

    (erasure,) = json.loads(preview(stock, *by_offset, "--execute", "--output", "json"))["erasures"]
    limits = " ".join(stock.browser().api(f"/erasures/{erasure['id']}")["notCovered"])
    assert all(trace in limits for trace in ("`_change`", "the expiry of another key", "the digest"))


def test_a_preview_warns_before_the_topic_forgets_an_id(cluster):
    stock = Stock(cluster, "forgetting")
    stock.run("put", "pen", "--add", 10, "--id", "delivery-1")

    warning = "a repetition of that put is written again"
    assert f"{warning}: forgetting-0 offset 1." in preview(stock, "--partition", 0, "--offset", 1)
    stock.browser().get("/topics/forgetting/erase?partition=0&offset=1").says(warning)
    assert warning not in preview(stock, "--key", "pen")
