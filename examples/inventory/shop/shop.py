"""A shop without a database. The topic `stock` has the keys `item/WAREHOUSE/SKU` and `order/ID`.

Each change is one put with an id, so it is safe to repeat. Any number of these programs can run, and crash.
"""

import http.client
import json
import time
from contextlib import closing
from urllib.parse import urlencode, urlsplit

# The items on the page. The last one has no delivery yet.
SKUS = [*(f"sku-{number:02}" for number in range(1, 8)), "sku-21"]
WAREHOUSES = ["seoul", "busan", "daejeon"]
# The broker deletes an order 30 days after its last change.
DELETION = {"after_ms": 30 * 86_400_000}
# The states that an order can have before each new state.
EARLIER_STATES = {"paid": ["held"], "cancelled": ["held", "paid"]}


class Unavailable(Exception):
    """The broker gave no decision. A put may be written, so the caller must repeat it."""


class Invalid(Exception):
    """The request has changed nothing. The message names the field."""


def additions(items, sign):
    return [{"key": f"item/{item}", "add": sign * quantity} for item, quantity in sorted(items.items())]


def order_write(order_id, state, items, **fields):
    value = json.dumps({"state": state, "items": items}, sort_keys=True)
    return {"key": f"order/{order_id}", "value": value, "expires": DELETION, **fields}


class Shop:
    def __init__(self, broker_url):
        self.address = urlsplit(broker_url).netloc

    def call(self, path, body=None, patience_seconds=10):
        """Repeats a request after a 429, a 503 or a lost answer. A refused put has a `reason`."""
        deadline = time.monotonic() + patience_seconds
        while True:
            try:
                with closing(http.client.HTTPConnection(self.address, timeout=10)) as broker:
                    headers = {"Content-Type": "application/json"}
                    broker.request("POST" if body else "GET", f"/api/v1/topics/stock/{path}", body, headers)
                    response = broker.getresponse()
                    status, answer = response.status, json.load(response)
            except (OSError, ValueError, http.client.HTTPException) as error:
                status, answer = 503, {"message": f"The broker does not answer: {error}"}

            if status in (200, 412):
                return answer
            if status == 422:
                raise Invalid("The id already has other `items`.")
            if status not in (429, 503) or time.monotonic() >= deadline:
                raise Unavailable(answer["message"])
            time.sleep(0.2)

    def get(self, keys, **options):
        """Returns the values of one moment, and None for an absent key."""
        answers = self.call(f"values?{urlencode({'key': keys}, doseq=True)}", **options)["values"]
        return [answer["value"]["text"] if answer["found"] else None for answer in answers]

    def put(self, put_id, reason, *writes):
        return self.call("values", json.dumps({"id": put_id, "reason": reason, "writes": writes}))

    def history(self, item):
        """Returns all changes of a stock, the oldest first."""
        path = f"value/history?key=item/{item}&limit=500"
        pages = [self.call(path)]
        while pages[-1]["next"] is not None:
            pages.append(self.call(f"{path}&{urlencode({'after': pages[-1]['next']})}"))
        return [change for page in pages for change in page["changes"]]

    def deliver(self, delivery_id, items):
        """Creates only the items of the page, so that a mistyped SKU does not become a product."""
        writes = additions(items, +1)
        for write in writes:
            if write["key"].rpartition("/")[2] not in SKUS:
                write["if_present"] = True
        answer = self.put(f"delivery/{delivery_id}", "delivery", *writes)
        return {"state": "rejected" if "reason" in answer else "received", "items": items}

    def order(self, order_id, items, hold_seconds):
        """Holds the whole basket, or rejects the order. Unless it is paid in time, the broker returns the items."""
        expiry = {
            "after_ms": hold_seconds * 1000,
            "writes": [order_write(order_id, "expired", items), *additions(items, +1)],
        }
        held = order_write(order_id, "held", items, if_absent=True, expires=expiry)
        answer = self.put(held["key"], "order", held, *additions(items, -1))

        if answer.get("reason") not in (None, "exists"):
            short = [failure["key"].removeprefix("item/") for failure in answer["failures"]]
            return {"state": "rejected", "items": items, "short": short}
        # A repetition gets the first answer, but the order can be paid or expired by now.
        return self.stored(order_id)

    def change(self, order_id, state):
        """Makes an order `paid` or `cancelled`, if its state allows that. `if_value` decides a race with the expiry."""
        order = self.stored(order_id)
        for earlier in EARLIER_STATES[state]:
            if order and order["state"] == earlier:
                write = order_write(order_id, state, order["items"], if_value=json.dumps(order, sort_keys=True))
                returned = additions(order["items"], +1) if state == "cancelled" else []
                self.put(f"order/{order_id}/{earlier}-{state}", state, write, *returned)
                order = self.stored(order_id)
        return order

    def stored(self, order_id):
        return json.loads(self.get([f"order/{order_id}"])[0] or "null")
