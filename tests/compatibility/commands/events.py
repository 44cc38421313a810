"""Compares the JSON events of Kafka's and Yeoul's verifiable producer and consumer."""

import functools
import json
import signal
import subprocess

import pytest

from tests.compatibility.commands.cases import CLASSES, Case, each
from tests.harness.broker import java
from tests.harness.checks import wait_until

SECONDS_MAX = 60
RECORDS = 20
TIMES = {"timestamp", "avg_throughput"}


def producer(title, arguments):
    return Case(
        f"verifiable-producer: {title}",
        "verifiable-producer",
        "--bootstrap-server {broker} --topic verified-{me} " + arguments,
    )


PRODUCER = [
    producer("numbers", f"--max-messages {RECORDS}"),
    producer(
        "numbers with a prefix and keys",
        f"--max-messages {RECORDS} --value-prefix 7 --repeating-keys 3 --throughput 1000",
    ),
    producer("acknowledged by the leader", "--max-messages 3 --acks 1 --message-create-time 1000"),
]
CONSUMER = Case(
    "verifiable-consumer: all records",
    "verifiable-consumer",
    f"--bootstrap-server {{broker}} --topic verified-{{me}} --group-id verifiers-{{me}} --max-messages {2 * RECORDS + 3} --verbose",
)
STOPPED = "verified-until-stopped"


def events_of_both(commands, case):
    """The events of Kafka's tool, and those of Yeoul's."""
    words = {me: case.words(me, commands.broker, commands.home) for me in ("kafka", "yeoul")}
    # Kafka's tools print their last events in shutdown hooks, so each needs a separate JVM.
    kafka = told("kafka", java([CLASSES[case.tool], *words["kafka"]]))
    return kafka, told("yeoul", commands.yeoul(case.tool, *words["yeoul"]))


def told(me, command):
    """The events of a tool, which must exit with 0."""
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=SECONDS_MAX)
    assert done.returncode == 0, f"{me}'s tool exited with {done.returncode}: {done.stderr[-500:]}"
    return [tidy(event, me) for event in events(done.stdout)]


def events(output):
    """Parses the events. Each must begin with its timestamp and name."""
    found = [json.loads(line) for line in output.splitlines() if line.startswith("{")]
    for event in found:
        assert list(event)[:2] == ["timestamp", "name"], f"{event} does not begin with its time and name"
    return found


def tidy(event, me):
    """An event without fields that differ between runs."""
    return json.dumps({key: value for key, value in event.items() if key not in TIMES}, sort_keys=True).replace(
        me, "ME"
    )


class Running:
    """A running tool of Yeoul."""

    def __init__(self, commands, tool, *more):
        command = commands.yeoul(tool, "--bootstrap-server", commands.broker.bootstrap, "--topic", STOPPED, *more)
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        self.events = []

    def read_until(self, name):
        """Reads events until one has this name."""
        for line in self.process.stdout:
            self.events += events(line)
            if self.events[-1]["name"] == name:
                return
        pytest.fail(f"no event {name}, but {self.events[-3:]} and {self.process.stderr.read()[-500:]}")

    def stop(self):
        """Sends SIGTERM and returns the names of all events."""
        self.process.send_signal(signal.SIGTERM)
        self.events += events(self.process.stdout.read())
        code = self.process.wait(SECONDS_MAX)
        assert code == 128 + signal.SIGTERM, f"it exited with {code}: {self.process.stderr.read()[-500:]}"
        return [event["name"] for event in self.events]


@pytest.fixture(scope="module")
def produce(commands):
    """A function that runs a producer case once, and returns the events of both tools. Each tool has its own topic."""
    for me in ("kafka", "yeoul"):
        commands.create(f"verified-{me}", 1)
    return functools.cache(lambda case: events_of_both(commands, case))


@pytest.fixture(scope="module")
def topic(commands):
    commands.create(STOPPED, 1)
    commands.produce(STOPPED, range(RECORDS))


@each(PRODUCER)
def test_both_producers_print_the_same_events(produce, case):
    from_kafka, from_yeoul = produce(case)

    assert from_yeoul == from_kafka


def test_verifiable_consumer_all_records(commands, produce):
    for case in PRODUCER:
        produce(case)

    from_kafka, from_yeoul = events_of_both(commands, CONSUMER)

    assert from_yeoul == from_kafka


def test_verifiable_producer_waits_for_acknowledgements_after_a_signal(commands, topic):
    """Records that were sent before a signal must be acknowledged before the exit."""
    running = Running(commands, "verifiable-producer", "--throughput", "500")
    running.read_until("producer_send_success")
    names = running.stop()
    totals = running.events[-1]
    assert names[0] == "startup_complete", f"it printed {names[-3:]}"
    assert names[-2:] == ["shutdown_complete", "tool_data"], f"it printed {names[-3:]}"
    assert totals["sent"] == totals["acked"] == names.count("producer_send_success"), f"it printed {totals}"


def test_verifiable_consumer_leaves_its_group_after_a_signal(commands, topic):
    """A consumer must leave its group when it is stopped."""
    running = Running(commands, "verifiable-consumer", "--group-id", "leavers")
    running.read_until("offsets_committed")
    names = running.stop()
    assert names[:2] == ["startup_complete", "partitions_assigned"], f"it printed {names[:3]}"
    assert names[-1] == "shutdown_complete", f"it printed {names[-3:]}"
    assert "shutdown_requested" in names, f"it printed {names[-3:]}"
    wait_until(lambda: not commands.members("leavers"), SECONDS_MAX, "the group has no members")
