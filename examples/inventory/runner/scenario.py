"""The story of a run. After each step, the lines of each architecture must equal the lines of the reference."""

import importlib
import time
from collections import Counter, defaultdict

import events as generator
import reference
from reference import HOUR, Event
from runner.processes import Failure, say

PROBES = 15
LAST_ITEMS, BUYERS, ORDERS_OF_A_BUYER = 5, 4, 10


class Scenario:
    def __init__(self, site, names, count, with_service):
        self.site, self.cluster, self.names, self.with_service = site, site.cluster, names, with_service
        say(f"generating {count:,} requests, and the decisions of the reference")
        self.requests = generator.requests(count)
        self.events = reference.decisions(self.requests)
        self.sent, self.rule, self.figures = 0, 1, defaultdict(dict)

    def play(self):
        """Returns the final lines under rule 1."""
        total = len(self.requests)
        self.start(history=total // 4)
        self.send(until=total // 2)
        self.compare("at the cut in the middle")
        self.crash_everything(until=total * 9 // 10)
        self.send(until=total)
        lines = self.compare("at the end")
        self.measure_memory()
        self.ask_about_the_past()
        self.check_decisions()
        self.change_rule()
        self.measure_delays()
        self.race_for_the_last_items()
        return lines

    def start(self, history):
        """The architectures start when the shop already has a history."""
        self.send(until=history)
        if self.with_service:
            say("starting the reservation service")
            self.service = self.site.java(
                "reservations",
                "streams",
                "Reservations",
                self.cluster.name("reservations"),
                self.site.requests_topic,
                self.site.events_topic,
            )
            self.cluster.read(self.site.events_topic, history)
        self.cluster.move_to_tier(self.site.events_topic)
        self.architectures = []
        for name in self.names:
            say(f"starting {name}")
            self.architectures.append(getattr(importlib.import_module(f"{name}.deploy"), name.title())(self.site))

    def producer(self):
        return self.cluster.producer(self.site.requests_topic if self.with_service else self.site.events_topic)

    def send(self, until, crash=None):
        """Sends the next requests in 20 portions. With `crash`, the pauses make sure that records flow when it happens."""
        producer, first = self.producer(), self.sent
        for portion in range(1, 21):
            end = first + (until - first) * portion // 20
            producer.send((self.requests if self.with_service else self.events)[self.sent : end])
            self.sent = end
            if crash and portion == 10:
                crash()
            elif crash:
                time.sleep(0.05)
        producer.close()

    def lines_of(self, architecture, pause=0.2):
        """The first answer that includes all events. The wait does not look at the quantities."""
        rows = {}

        def progress():
            rows.clear()
            rows.update(architecture.answers())
            return int(rows["events read"])

        self.site.wait_for_events(architecture.name, self.sent, progress, pause)
        return as_lines(rows.items())

    def compare(self, moment, architectures=None):
        expected = reference.answers(self.events[: self.sent], self.rule)
        for architecture in architectures or self.architectures:
            lines = self.lines_of(architecture)
            require_same(f"{architecture.name} {moment}", lines, expected)
        return lines

    def crash_everything(self, until):
        crashes = {"the broker": self.cluster.crash_broker} if self.cluster.broker else {}
        if self.with_service:
            crashes["the reservation service"] = self.service.crash
        if {"lambda", "lake"} & set(self.names):
            crashes["yeoul lake"] = self.site.crash_lake
        for architecture in self.architectures:
            crashes.update(architecture.crashes())
        step = (until - self.sent) // len(crashes)
        for victim, crash in crashes.items():
            say(f"kill -9 of {victim}, while {step:,} requests arrive")
            self.send(self.sent + step, crash)
            self.compare(f"after kill -9 of {victim}")

    def ask_about_the_past(self):
        tuesday = generator.START + 24 * HOUR
        for lake in (architecture for architecture in self.architectures if architecture.name == "lake"):
            expected = reference.answers([event for event in self.events if event.happened < tuesday])
            require_same("lake as of Monday night", as_lines(lake.answers(before=tuesday)), expected)

    def check_decisions(self):
        if not self.with_service:
            return
        written = self.cluster.read(self.site.events_topic, self.sent)
        if oversold := next(reference.oversold(written), None):
            raise Failure(f"the stock is oversold after {oversold}")
        for found, expected in zip([*sorted(written), None], self.events, strict=False):
            if found != expected:
                raise Failure(f"the service wrote {found}, but the reference decided {expected}")
        kinds = Counter(event.kind for event in written)
        say(
            f"ok  the service accepted {kinds['reserved']:,} orders and rejected {kinds['rejected']:,}, like the reference. Nothing was oversold"
        )

    def change_rule(self):
        say("rule 2 for the whole history: a return goes back on the shelf, and reduces the shipments of its hour")
        self.rule = 2
        self.cluster.move_to_tier(self.site.events_topic)
        for architecture in self.architectures:
            begin = time.monotonic()
            architecture.change_rule(self.rule, self.sent)
            self.lines_of(architecture)
            self.figures[architecture.name]["new rule"] = time.monotonic() - begin
            self.compare("with rule 2", [architecture])

    def measure_memory(self):
        memory = self.site.supervisor.memory_bytes()
        for name in self.names:
            self.figures[name]["memory"] = memory[name]

    def measure_delays(self):
        say(f"measuring the delay of {PROBES} single requests for each architecture")
        for architecture in self.architectures:
            self.delay_of_a_request(architecture)  # the new speed layer may still be starting
            self.figures[architecture.name]["delays"] = [self.delay_of_a_request(architecture) for _ in range(PROBES)]
            self.figures[architecture.name]["queries"] = [seconds_of(architecture.answers) for _ in range(5)]
        self.compare("after these requests")

    def delay_of_a_request(self, architecture):
        """From the broker's acknowledgement to the first answer that includes the request. A return also tests rule 2 in the speed layer."""
        request = Event(self.sent, generator.START + generator.HOURS * HOUR, "returned", *generator.ITEMS[0], 1)
        self.requests.append(request)
        self.events.append(request)
        self.send(until=self.sent + 1)
        return seconds_of(lambda: self.lines_of(architecture, pause=0.01))

    def race_for_the_last_items(self):
        """Several producers order at once. The reference cannot predict who wins, but it knows how many."""
        if not self.with_service:
            return
        item = Event(self.sent, generator.START, "received", "seoul", "sku-last", LAST_ITEMS)
        self.requests.append(item)
        self.send(until=self.sent + 1)
        buyers = [self.producer() for _ in range(BUYERS)]
        for number, buyer in enumerate(buyers * ORDERS_OF_A_BUYER):
            buyer.send([item._replace(id=self.sent + number, kind="ordered", quantity=1)])
        for buyer in buyers:
            buyer.close()
        orders = BUYERS * ORDERS_OF_A_BUYER
        kinds = Counter(
            event.kind
            for event in self.cluster.read(self.site.events_topic, self.sent + orders)
            if event.sku == item.sku
        )
        if kinds != {"received": 1, "reserved": LAST_ITEMS, "rejected": orders - LAST_ITEMS}:
            raise Failure(f"{orders} orders for the last {LAST_ITEMS} items gave {dict(kinds)}")
        say(
            f"ok  {BUYERS} producers sent {orders} orders for the last {LAST_ITEMS} items, and the service accepted {LAST_ITEMS}"
        )


def as_lines(rows):
    return sorted(f"{name} {quantity}" for name, quantity in rows)


def require_same(subject, found, expected):
    if found != expected:
        missing, wrong = sorted(set(expected) - set(found)), sorted(set(found) - set(expected))
        count = max(len(missing), len(wrong))
        report = [f"{subject} differs from the reference in {count} of {len(expected)} lines:"]
        report += [f"  expected: {line}" for line in missing[:5]]
        report += [f"  found:    {line}" for line in wrong[:5]]
        raise Failure("\n".join(report))
    say(f"ok  {subject}: the same {len(found)} lines as the reference")


def seconds_of(action):
    begin = time.monotonic()
    action()
    return time.monotonic() - begin
