"""Sends the same requests to Apache Kafka 4.4.0 and to Yeoul, and compares the responses: tests/run alone differential [PATTERN]

PATTERN is a regular expression for `API: title`. `fuzz` runs only the random requests, for FUZZ_SECONDS and with the seed FUZZ_SEED.
`--page` updates docs/reference/reports/apis.md.
"""

import os
import re
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor

from tests.compatibility.differential import fuzz, page
from tests.compatibility.differential.cases import CASES
from tests.compatibility.differential.compare import Reader, differences
from tests.compatibility.differential.meant import MEANT, MISSING
from tests.compatibility.differential.player import AWAKE, Player, unknown_fields
from tests.compatibility.differential.script import ONCE, Answer, Ask, Raw
from tests.harness.broker import Broker, default_kind
from tests.harness.checks import check
from tests.harness.schema import apis
from tests.harness.suite import Suite
from tests.harness.wire import Connection

# The same settings for both brokers: one partition for each coordinator, short timeouts, and retention for records of 2023.
PROPERTIES = {
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
    "share.coordinator.state.topic.num.partitions": "1",
    "group.min.session.timeout.ms": "100",
    "group.consumer.assignment.interval.ms": "0",
    "group.streams.assignment.interval.ms": "0",
    "group.streams.initial.rebalance.delay.ms": "0",
    "group.share.assignment.interval.ms": "0",
    "log.retention.ms": "-1",
    # On a busy machine, the suite would reach the first check, and the brokers would delete empty groups at different moments.
    "offsets.retention.check.interval.ms": "86400000",
    "num.partitions": "2",
}
LINES_MAX = 12
FUZZ_SECONDS = int(os.environ.get("FUZZ_SECONDS", "5"))


def advertised(broker):
    """The versions that a broker advertises, by API key."""
    connection = Connection(broker.port)
    answer = connection.ask("ApiVersions", 3, {"client_software_name": "differential", "client_software_version": "1"})
    connection.close()
    return {one["api_key"]: (one["min_version"], one["max_version"]) for one in answer["api_keys"]}


def shared(kafka, yeoul):
    """The versions that both brokers support, by API key."""
    both = {
        key: (max(kafka[key][0], yeoul[key][0]), min(kafka[key][1], yeoul[key][1])) for key in kafka if key in yeoul
    }
    # Produce is advertised from version 0 on, but supported only from version 3 on.
    both[0] = (3, both[0][1])
    both |= dict.fromkeys(page.NOT_ADVERTISED, (0, 0))
    return {key: (first, last) for key, (first, last) in both.items() if first <= last}


class Judge:
    """Runs cases on both brokers and compares the outcomes."""

    def __init__(self, kafka, yeoul):
        self.advertised = [advertised(broker) for broker in (kafka, yeoul)]
        self.common = shared(*self.advertised)
        self.ranges = {apis()[key]: range(first, last + 1) for key, (first, last) in self.common.items()}
        newest = {api: versions[-1] for api, versions in self.ranges.items()}
        self.players = [Player(broker, newest) for broker in (kafka, yeoul)]
        self.readers = [Reader(broker, self.common) for broker in (kafka, yeoul)]
        self.pool = ThreadPoolExecutor(2)
        for player in self.players:
            player.play(AWAKE, {}, "")

    def turns(self, case):
        """The tested versions of each API for each round, from the newest to the oldest. An API with fewer versions repeats its oldest."""
        if case.versions == ONCE:
            return [{}]
        ranges = {api: self.chosen(case, self.ranges[api]) for api in case.apis}
        count = max(len(versions) for versions in ranges.values())
        return [
            {api: versions[max(0, len(versions) - 1 - turn)] for api, versions in ranges.items()}
            for turn in range(count)
        ]

    def chosen(self, case, versions):
        return [version for version in versions if case.versions is None or version in case.versions]

    def play(self, number, case):
        """Runs every round of a case. Fails with the differences."""
        told = {}
        turns = self.turns(case)
        for turn, versions in enumerate(turns):
            futures = [self.pool.submit(player.play, case, versions, f"-{number}-{turn}") for player in self.players]
            for line in self.compared(case, [future.result() for future in futures]):
                told.setdefault(line.replace(f"-{number}-{turn}", "@"), []).append(named(versions))
        lines = [f"\n      {line} ({', '.join(where)})" for line, where in told.items()]
        check(
            not told,
            "".join(lines[:LINES_MAX])
            + (f"\n      and {len(lines) - LINES_MAX} more" if len(lines) > LINES_MAX else ""),
        )
        return f"{len(turns)} versions" if len(turns) > 1 else None

    def compared(self, case, played):
        """One line for each difference that is not permitted."""
        read = [
            [reader.outcome(outcome, variables) for outcome in outcomes]
            for reader, (outcomes, variables) in zip(self.readers, played)
        ]
        steps = [step for step in case.steps if gives_an_outcome(step)]
        for at, (kafka, yeoul) in enumerate(zip(*read)):
            api = getattr(steps[at], "api", case.apis[0])
            for found in differences(kafka, yeoul):
                if not any(meant.covers(api, case.title, found) for meant in [*MEANT, *MISSING]):
                    yield f"step {at + 1} {found}"


def gives_an_outcome(step):
    """Whether the outcome of a step is compared. Errors and closed connections always are."""
    return isinstance(step, (Answer, Raw)) or (isinstance(step, Ask) and not step.later and step.compared)


def named(versions):
    """The tested versions as a text."""
    return ", ".join(f"v{version}" if len(versions) == 1 else f"{api} v{version}" for api, version in versions.items())


def compare_all(suite, judge, pattern):
    """A check for each selected case."""
    for number, case in enumerate(CASES):
        title = f"{' '.join(case.apis)}: {case.title}"
        if re.search(pattern, title):
            check(not unknown_fields(case), f"{title}: {unknown_fields(case)}")
            check(all(api in judge.ranges for api in case.apis), f"{title}: not all APIs are supported")
            suite.step(title, judge.play, number, case)


def nothing_is_stale(judge):
    """Checks that every permitted difference still exists, and that docs/reference/reports/apis.md is up to date."""
    unused = [f"{meant.api}: {meant.title}" for meant in [*MEANT, *MISSING] if not meant.used]
    check(not unused, f"permitted differences that do not exist: {unused}")
    check(
        page.is_fresh(*judge.advertised),
        "docs/reference/reports/apis.md is out of date. Update it with: tests/run differential --page",
    )


def main(words):
    pattern = next((word for word in words if not word.startswith("--")), "")
    suite = Suite("differential")
    with (
        tempfile.TemporaryDirectory(prefix="yeoul-differential-") as home,
        Broker(f"{home}/kafka", "apache-kafka", PROPERTIES) as kafka,
        Broker(f"{home}/yeoul", default_kind(), PROPERTIES) as yeoul,
    ):
        judge = Judge(kafka, yeoul)
        if "--page" in words:
            page.PAGE.write_text(page.page(*judge.advertised))
            return 0
        compare_all(suite, judge, pattern)
        if yeoul.kind == "yeoul" and not pattern:
            suite.step("the permitted differences and the report are up to date", nothing_is_stale, judge)
        if yeoul.kind == "yeoul" and re.search(pattern, "fuzz"):
            suite.step(f"{FUZZ_SECONDS} s of random requests", fuzz.run, yeoul, judge.advertised[1], FUZZ_SECONDS)
        suite.step("the broker stops cleanly", yeoul.stop)
        suite.last_words_of(yeoul)
    return suite.end()


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
