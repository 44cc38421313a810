"""Compares the JSON events of Kafka's and Yeoul's verifiable producer and consumer."""

import json
import signal
import subprocess

from tests.compatibility.commands.cases import CLASSES, Case
from tests.harness.broker import java
from tests.harness.checks import check, wait_until

SECONDS_MAX = 60
RECORDS = 20
TIMES = {"timestamp", "avg_throughput"}

PRODUCER = [
    ("numbers", f"--max-messages {RECORDS}"),
    (
        "numbers with a prefix and keys",
        f"--max-messages {RECORDS} --value-prefix 7 --repeating-keys 3 --throughput 1000",
    ),
    ("acknowledged by the leader", "--max-messages 3 --acks 1 --message-create-time 1000"),
]
CONSUMER = [
    ("all records", f"--max-messages {2 * RECORDS + 3} --verbose"),
]


def run(commands, suite):
    """Runs all checks of this file. Each tool has its own topic and group."""
    for me in ("kafka", "yeoul"):
        commands.create(f"verified-{me}", 1)
    for title, more in PRODUCER:
        case = Case("", "verifiable-producer", f"--bootstrap-server {{broker}} --topic verified-{{me}} {more}")
        suite.step(f"verifiable-producer: {title}", compare, commands, case)
    for title, more in CONSUMER:
        case = Case(
            "",
            "verifiable-consumer",
            f"--bootstrap-server {{broker}} --topic verified-{{me}} --group-id verifiers-{{me}} {more}",
        )
        suite.step(f"verifiable-consumer: {title}", compare, commands, case)
    suite.step("verifiable-producer: stop it", stopped_producer, commands)
    suite.step("verifiable-consumer: stop it", stopped_consumer, commands)


def compare(commands, case):
    """Both tools must print the same events with the same fields."""
    words = {me: case.words(me, commands.broker, commands.home) for me in ("kafka", "yeoul")}
    # Kafka's tools print their last events in shutdown hooks, so each needs a separate JVM.
    kafka = told("kafka", java([CLASSES[case.tool], *words["kafka"]]))
    yeoul = told("yeoul", commands.yeoul(case.tool, *words["yeoul"]))
    differing = [(from_kafka, from_yeoul) for from_kafka, from_yeoul in zip(kafka, yeoul) if from_kafka != from_yeoul]
    check(
        kafka == yeoul,
        f"Kafka: {len(kafka)} events, Yeoul: {len(yeoul)} events, first {differing[:1]}, last {kafka[-3:]} and {yeoul[-3:]}",
    )


def told(me, command):
    """The events of a tool, which must exit with 0."""
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=SECONDS_MAX)
    check(done.returncode == 0, f"{me}'s tool exited with {done.returncode}: {done.stderr[-500:]}")
    return [tidy(event, me) for event in events(done.stdout)]


def events(output):
    """Parses the events. Each must begin with its timestamp and name."""
    found = [json.loads(line) for line in output.splitlines() if line.startswith("{")]
    for event in found:
        check(list(event)[:2] == ["timestamp", "name"], f"{event} does not begin with its time and name")
    return found


def tidy(event, me):
    """An event without fields that differ between runs."""
    return json.dumps({key: value for key, value in event.items() if key not in TIMES}, sort_keys=True).replace(
        me, "ME"
    )


class Running:
    """A running tool of Yeoul."""

    def __init__(self, commands, tool, *more):
        command = commands.yeoul(
            tool, "--bootstrap-server", commands.broker.bootstrap, "--topic", "verified-yeoul", *more
        )
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        self.events = []

    def read_until(self, name):
        """Reads events until one has this name."""
        for line in self.process.stdout:
            self.events += events(line)
            if self.events[-1]["name"] == name:
                return
        check(False, f"no event {name}, but {self.events[-3:]} and {self.process.stderr.read()[-500:]}")

    def stop(self):
        """Sends SIGTERM and returns the names of all events."""
        self.process.send_signal(signal.SIGTERM)
        self.events += events(self.process.stdout.read())
        code = self.process.wait(SECONDS_MAX)
        check(code == 128 + signal.SIGTERM, f"it exited with {code}: {self.process.stderr.read()[-500:]}")
        return [event["name"] for event in self.events]


def stopped_producer(commands):
    """Records that were sent before a signal must be acknowledged before the exit."""
    running = Running(commands, "verifiable-producer", "--throughput", "500")
    running.read_until("producer_send_success")
    names = running.stop()
    totals = running.events[-1]
    check(
        names[0] == "startup_complete" and names[-2:] == ["shutdown_complete", "tool_data"], f"it printed {names[-3:]}"
    )
    check(totals["sent"] == totals["acked"] == names.count("producer_send_success"), f"it printed {totals}")


def stopped_consumer(commands):
    """A consumer must leave its group when it is stopped."""
    running = Running(commands, "verifiable-consumer", "--group-id", "leavers")
    running.read_until("offsets_committed")
    names = running.stop()
    check(names[:2] == ["startup_complete", "partitions_assigned"], f"it printed {names[:3]}")
    check(names[-1] == "shutdown_complete" and "shutdown_requested" in names, f"it printed {names[-3:]}")
    wait_until(lambda: not commands.members("leavers"), SECONDS_MAX, "the group has no members")
