#!/usr/bin/env python3
"""The correct decisions and answers, without a broker or an engine.

./events.py 20000 | ./reference.py       the lines that each architecture must print
./events.py 20000 | ./reference.py 2     the same with rule 2
"""

import json
import sys
import time
from collections import Counter, defaultdict, namedtuple

HOUR = 3600
# `happened` is in seconds since 1970. A count always describes the start of an hour, and an item has at most one count for each hour.
Event = namedtuple("Event", "id happened kind warehouse sku quantity")
ON_HAND = {"received": 1, "shipped": -1}
RESERVED = {"reserved": 1, "released": -1, "shipped": -1}


def answers(events, rule=1):
    """Replays the events in the order in which they happened. Rule 2 puts returns back on the shelf, and subtracts them from shipments."""
    on_hand, reserved, shipped = Counter(), Counter(), Counter()
    for event in sorted(events, key=lambda event: (event.happened, event.kind != "counted")):
        item = f"{event.warehouse}/{event.sku}"
        returned = event.quantity if event.kind == "returned" and rule == 2 else 0
        if event.kind == "counted":
            on_hand[item] = event.quantity
        on_hand[item] += ON_HAND.get(event.kind, 0) * event.quantity + returned
        reserved[item] += RESERVED.get(event.kind, 0) * event.quantity
        shipped[event.happened // HOUR * HOUR] += (event.quantity if event.kind == "shipped" else 0) - returned

    lines = [f"events read {len(events)}"]
    lines += [f"available {item} {on_hand[item] - reserved[item]}" for item in on_hand]
    for hour, total in shipped.items():
        start = time.strftime("%Y-%m-%dT%H:%M", time.gmtime(hour))
        lines.append(f"shipped {start} {total}")
    return sorted(lines)


class Stock:
    """What the shop knows about one item, from the events that have arrived so far. It follows rule 1."""

    def __init__(self):
        self.counted_at = self.on_hand = self.reserved = 0
        self.moved_by_hour = Counter()

    def available(self):
        return self.on_hand - self.reserved

    def moved_since(self, start):
        return sum(moved for hour, moved in self.moved_by_hour.items() if hour >= start)

    def apply(self, event):
        self.reserved += RESERVED.get(event.kind, 0) * event.quantity
        if event.happened < self.counted_at:
            return
        if event.kind == "counted":
            self.counted_at, self.on_hand = event.happened, event.quantity + self.moved_since(event.happened)
        moved = ON_HAND.get(event.kind, 0) * event.quantity
        self.on_hand += moved
        self.moved_by_hour[event.happened // HOUR * HOUR] += moved

    def decide(self, request):
        """Turns an order into a decision. Any other request is a fact, and stays unchanged."""
        if request.kind == "ordered":
            request = request._replace(kind="reserved" if 0 < request.quantity <= self.available() else "rejected")
        self.apply(request)
        return request


def decisions(requests):
    """The events that the reservation service must write."""
    stocks = defaultdict(Stock)
    return [stocks[request.warehouse, request.sku].decide(request) for request in requests]


def oversold(events):
    """The events after which an item had more reservations than stock."""
    stocks = defaultdict(Stock)
    for event in events:
        stock = stocks[event.warehouse, event.sku]
        stock.apply(event)
        if stock.available() < 0:
            yield event


if __name__ == "__main__":
    if sys.argv[1:] not in ([], ["1"], ["2"]):
        sys.exit(__doc__)
    events = (Event(**json.loads(line)) for line in sys.stdin)
    rule = 2 if "2" in sys.argv[1:] else 1
    print(*answers(decisions(events), rule=rule), sep="\n")
