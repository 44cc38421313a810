"""The part of the shop that has a put with an id, a hold that has not expired, and a view with totals."""

import time

from tests.harness.puts import Stock, delivery, hold
from tests.harness.views import Views, produce

LEDGER, SALES, SOLD = "ledger", "sales", "sold"
CENTURY_MS = 100 * 365 * 86_400_000
# Longer than the stop of the node that writes the sample.
HOLD_MS = 30_000


def deliver(ledger):
    return ledger.decide(delivery(pen=10), id="first", reason="delivery")


def sell(cluster, units):
    """Returns the rows of the view after this sale."""
    produce(cluster, SALES, {"item": "pen", "units": units})
    with Views(cluster, "reports", {SOLD: f"select item, sum(units) as units from {SALES} group by all"}) as views:
        views.wait_until_current()
        rows = views.rows(SOLD)
        views.stop()
    return rows


def create_and_stop(cluster):
    """Only the view keeps the first sale, so no later version can compute it again."""
    cluster.create_topic(SALES, partitions=1)
    assert sell(cluster, 2) == [{"item": "pen", "units": "2"}]
    cluster.yeoul("delete-records", SALES, "--execute")

    ledger = Stock(cluster, LEDGER, {"yeoul.put.id.retention.ms": CENTURY_MS})
    deliver(ledger)
    deadline = time.monotonic() + HOLD_MS / 1000
    assert ledger.decide(hold(1, HOLD_MS, pen=3))["sums"] == {"pen": "7"}

    cluster.stop()
    assert time.monotonic() < deadline, "the hold can have expired before the stop"


def resume(cluster):
    """The id stays decided, the hold returns its pens once, and the view continues its sum."""
    ledger = Stock(cluster, LEDGER, is_new=False)
    assert deliver(ledger)["repeated"]
    cluster.until(lambda: ledger.values() == {"pen": "10", "order/1": "expired"}, "the hold returns its pens")

    assert sell(cluster, 3) == [{"item": "pen", "units": "5"}]
