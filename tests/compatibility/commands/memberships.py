"""Tests groups with members of Yeoul's and Kafka's tools, with both group protocols: assignments, rebalances, and how members leave."""

import json
import signal
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.compatibility.commands import blocked_members, events
from tests.compatibility.commands.cases import CLASSES, Case, each
from tests.compatibility.commands.tools import Commands
from tests.harness.broker import Broker, Runner, java
from tests.harness.checks import wait_until

SECONDS_MAX = 60
PARTITIONS = 7
RECORDS = 20
TOPIC = "members"
BY_CONSUMER = "--group-protocol consumer --group-remote-assignor uniform"
# The heartbeat interval of the consumer protocol, which the coordinator sets.
QUICK = {
    "group.consumer.min.heartbeat.interval.ms": "300",
    "group.consumer.heartbeat.interval.ms": "300",
    **blocked_members.QUICK,
}
NEVER = "auto.commit.interval.ms=600000"
CLASS = "org.apache.kafka.clients.consumer.{}Assignor"
VERIFIABLE = "--bootstrap-server {broker} --topic members --group-id "
CONSOLE = "--bootstrap-server {broker} --topic members --timeout-ms 10000 "

# Calls with the same output from both tools.
EVENTS = [
    ("no reset policy", VERIFIABLE + "lost-{me} --reset-policy none"),
    (
        "cooperative",
        VERIFIABLE + f"co-{{me}} --max-messages {RECORDS} --assignment-strategy {CLASS.format('CooperativeSticky')}",
    ),
    ("the consumer protocol", VERIFIABLE + f"by-{{me}} --max-messages {RECORDS} {BY_CONSUMER}"),
    ("an invalid assignor", VERIFIABLE + "nope-{me} --group-protocol consumer --group-remote-assignor nope"),
]
SETTINGS = [
    ("no reset policy", "auto.offset.reset=none"),
    ("since one day ago", f"auto.offset.reset=by_duration:P1D --max-messages {RECORDS}"),
    ("since an invalid duration", "auto.offset.reset=by_duration:foo"),
    ("two start positions", "auto.offset.reset=none --from-beginning"),
    ("an unknown protocol", "group.protocol=nope --group g"),
    ("a setting of the other protocol", "group.protocol=consumer --command-property heartbeat.interval.ms=300"),
    (
        "the consumer protocol",
        f"group.protocol=consumer --group console-{{me}} --from-beginning --max-messages {RECORDS}",
    ),
]


@pytest.fixture(scope="module")
def commands(home, kafka):
    """The tools on a broker with short intervals."""
    with Broker(home / "memberships", properties=QUICK) as broker:
        commands = Commands(broker, home, kafka)
        commands.create(TOPIC, PARTITIONS)
        commands.produce(TOPIC, [str(number) for number in range(RECORDS)])
        (home / "quick.properties").write_text("heartbeat.interval.ms=300\n")
        yield commands


@pytest.mark.nightly
@each([Case(title, "verifiable-consumer", arguments) for title, arguments in EVENTS])
def test_verifiable_consumer(commands, case):
    from_kafka, from_yeoul = events.events_of_both(commands, case)

    assert from_yeoul == from_kafka


@each(
    [Case(title, "console-consumer", f"{CONSOLE}--command-property {more}", shuffled=True) for title, more in SETTINGS]
)
def test_console_consumer(commands, case):
    commands.compare(case)


class Member(Runner):
    """A running verifiable-consumer of Yeoul or Kafka."""

    def __init__(self, commands, me, group, *more):
        words = ["--bootstrap-server", commands.broker.bootstrap, "--topic", TOPIC, "--group-id", group, *more]
        tool = "verifiable-consumer"
        command = commands.yeoul(tool, *words) if me == "yeoul" else java([CLASSES[tool], *words])
        self.events = []
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        self.thread = threading.Thread(target=self.read, daemon=True)
        self.thread.start()

    def read(self):
        for line in self.process.stdout:
            if line.startswith("{"):
                self.events.append(json.loads(line))

    def history(self):
        """Its partitions after each rebalance, as sets."""
        has, history = set(), [set()]
        for event in list(self.events):
            partitions = {it["partition"] for it in event.get("partitions", []) if "count" not in it}
            if event["name"] == "partitions_assigned":
                has = has | partitions
            elif event["name"] == "partitions_revoked":
                has = has - partitions
            history.append(set(has))
        return history

    def has(self):
        """Its current partitions."""
        return self.history()[-1]

    def stop(self):
        """Sends SIGTERM and waits for the process."""
        self.process.send_signal(signal.SIGTERM)
        code = self.process.wait(SECONDS_MAX)
        self.thread.join(SECONDS_MAX)
        assert code == 128 + signal.SIGTERM, f"it exited with {code}: {self.process.stderr.read()[-500:]}"


@pytest.mark.parametrize("protocol", [pytest.param("eager", marks=pytest.mark.nightly), "cooperative", "consumer"])
def test_members_of_both_tools_in_one_group(commands, protocol):
    """Two members of Yeoul's tool share a topic, a member of Kafka's tool joins and leaves, and one of Yeoul's leaves. Each partition must
    always have one member. With an incremental protocol, members must keep the partitions that the others do not get."""
    group = f"mixed-{protocol}"
    classic = ["--command-config", str(commands.home / "quick.properties"), "--assignment-strategy"]
    more = {
        "eager": [*classic, CLASS.format("Range")],
        "cooperative": [*classic, CLASS.format("CooperativeSticky")],
        "consumer": BY_CONSUMER.split(),
    }[protocol]

    with Member(commands, "yeoul", group, *more) as first, Member(commands, "yeoul", group, *more) as second:
        shared([first, second])
        before = len(first.events), len(second.events)
        with Member(commands, "kafka", group, *more) as from_kafka:
            shared([first, second, from_kafka])
            assert commands.sizes(group) == [2, 2, 3], f"the members have {commands.sizes(group)} partitions"

            if protocol != "eager":
                for member, begin in zip((first, second), before, strict=True):
                    sizes = [len(has) for has in member.history()[begin:]]
                    assert min(sizes) >= 2, f"the member had {sizes} partitions in turn"
            from_kafka.stop()
        shared([first, second])
        second.stop()
        assert len(commands.members(group)) == 1, f"after one has left, the members are {commands.members(group)}"

        wait_until(
            lambda: first.has() == set(range(PARTITIONS)), SECONDS_MAX, "the remaining member has all partitions"
        )
        first.stop()
        assert not commands.members(group), f"after the last has left, the members are {commands.members(group)}"


def shared(members):
    """Waits until every partition has one member, and the members have equal shares."""

    def is_even():
        shares = [member.has() for member in members]
        sizes = [len(share) for share in shares]
        return sum(sizes) == PARTITIONS == len(set().union(*shares)) and max(sizes) - min(sizes) <= 1

    wait_until(is_even, SECONDS_MAX, f"{len(members)} members share {PARTITIONS} partitions")


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_a_console_consumer_that_is_interrupted(commands, protocol):
    """Sends SIGINT. When the process has exited, the offsets must be committed and the group must be empty."""
    group = f"interrupted-{protocol}"
    command = commands.yeoul(
        "console-consumer",
        "--bootstrap-server",
        commands.broker.bootstrap,
        "--topic",
        TOPIC,
        "--group",
        group,
        "--from-beginning",
        "--command-property",
        f"group.protocol={protocol}",
        "--command-property",
        NEVER,
    )
    process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    for _ in range(RECORDS):
        process.stdout.readline()
    process.send_signal(signal.SIGINT)
    code = process.wait(SECONDS_MAX)
    assert code == 130, f"it exited with {code}: {process.stderr.read()[-500:]}"
    assert not commands.members(group), f"the members are {commands.members(group)}"

    rows = json.loads(commands.json("consumer-groups", "--describe", "--group", group).stdout)
    committed = sum(row["currentOffset"] or 0 for row in rows)
    assert committed == RECORDS, f"{committed} of {RECORDS} records are committed"


@pytest.fixture(scope="module")
def long_lines(commands):
    blocked_members.fill_topic(commands)


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_members_whose_output_is_not_read(commands, long_lines, protocol):
    """Runs all cases at the same time, because they mostly wait."""
    cases = (blocked_members.stays, blocked_members.goes, blocked_members.falls_silent, blocked_members.interrupted)
    with ThreadPoolExecutor(len(cases)) as pool:
        for one in [pool.submit(case, commands, protocol) for case in cases]:
            one.result()


def test_a_static_member_that_returns(commands):
    """A static member stops and returns. It must get the same partitions."""
    more = [*BY_CONSUMER.split(), "--group-instance-id", "me"]
    for _ in range(2):
        with Member(commands, "yeoul", "static", *more) as member:
            shared([member])
            member.stop()
        assert len(commands.members("static")) == 1, f"the members are {commands.members('static')}"


def test_topics_that_match_a_regular_expression_on_the_broker(commands):
    """Reads all topics that match an expression, including one that is created later."""
    command = commands.yeoul(
        "console-consumer",
        "--bootstrap-server",
        commands.broker.bootstrap,
        "--include",
        "expressed-.*",
        "--group",
        "expressed",
        "--from-beginning",
        "--max-messages",
        "2",
        "--command-property",
        "group.protocol=consumer",
    )
    for name in ("expressed-a", "expressed-b"):
        commands.create(name, 1)
        commands.produce(name, [name])
    done = subprocess.run(command, capture_output=True, text=True, timeout=SECONDS_MAX)
    assert sorted(done.stdout.split()) == ["expressed-a", "expressed-b"], f"it read {done}"


def test_both_tools_describe_a_group_with_members_of_both_protocols(commands):
    """Compares the views of a consumer group that has a classic member."""
    classic = ["--command-config", str(commands.home / "quick.properties")]
    with (
        Member(commands, "yeoul", "described", *BY_CONSUMER.split()) as first,
        Member(commands, "yeoul", "described", *classic) as second,
    ):
        shared([first, second])
        for view in ("--members", "--members --verbose", "--state", "--state --verbose"):
            commands.compare(
                Case(
                    "",
                    "consumer-groups",
                    f"--bootstrap-server {{broker}} --describe --group described {view}",
                    shuffled=True,
                )
            )
        commands.compare(
            Case(
                "",
                "consumer-groups",
                "--bootstrap-server {broker} --list --state stable --type consumer",
                shuffled=True,
            )
        )
        commands.compare(Case("", "groups", "--bootstrap-server {broker} --list --group-type consumer", shuffled=True))
