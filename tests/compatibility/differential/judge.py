"""Plays a case on both brokers, and finds the differences that are not permitted."""

from concurrent.futures import ThreadPoolExecutor, wait

from tests.compatibility.differential import page
from tests.compatibility.differential.cases import CASES
from tests.compatibility.differential.compare import Reader, differences
from tests.compatibility.differential.meant import MEANT, MISSING
from tests.compatibility.differential.player import AWAKE, Player
from tests.compatibility.differential.script import ONCE, Answer, Ask, Raw
from tests.harness.schema import apis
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
        # {number of a case: its differences}
        self.verdicts = {}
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

    def differences_in(self, case):
        """A line for each difference, with the versions that have it. Each case is played once, because its names stay in use."""
        number = next(number for number, other in enumerate(CASES) if other is case)
        if number not in self.verdicts:
            try:
                self.verdicts[number] = self.play(number, case)
            except AssertionError as failure:
                self.verdicts[number] = [str(failure)]
        return self.verdicts[number]

    def play(self, number, case):
        """Runs every round of a case."""
        told = {}
        for turn, versions in enumerate(self.turns(case)):
            futures = [self.pool.submit(player.play, case, versions, f"-{number}-{turn}") for player in self.players]
            wait(futures)
            for line in self.compared(case, [future.result() for future in futures]):
                told.setdefault(line.replace(f"-{number}-{turn}", "@"), []).append(named(versions))
        return [f"{line} ({', '.join(where)})" for line, where in told.items()]

    def close(self):
        self.pool.shutdown()
        for player in self.players:
            if player.kept:
                player.kept.close()

    def compared(self, case, played):
        """One line for each difference that is not permitted."""
        read = [
            [reader.outcome(outcome, variables) for outcome in outcomes]
            for reader, (outcomes, variables) in zip(self.readers, played, strict=True)
        ]
        steps = [step for step in case.steps if gives_an_outcome(step)]
        for at, (kafka, yeoul) in enumerate(zip(*read, strict=True)):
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
