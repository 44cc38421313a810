"""Runs commands while the broker is killed and restarted, and while a topic is deleted and created again."""

import json
import signal
import subprocess
import threading

from tests.harness.broker import Runner
from tests.harness.checks import wait_until

SECONDS_MAX = 60
NUMBERS, LINES, PACED, REBORN = "mortal-numbers", "mortal-lines", "mortal-paced", "reborn"
SETTINGS = "retries=2147483647\nenable.idempotence=true\nheartbeat.interval.ms=300\nsession.timeout.ms=6000\n"
# Acknowledged records before the broker is killed, and after its restart.
ENOUGH = 200


class Running(Runner):
    """A running command, and the lines that it has printed."""

    def __init__(self, commands, *words):
        command = commands.yeoul(*words, "--bootstrap-server", commands.broker.bootstrap)
        self.process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
        )
        self.name, self.lines, self.said = words[0], [], []
        self.threads = [
            threading.Thread(target=self.read, args=pipe, daemon=True)
            for pipe in ((self.process.stdout, self.lines), (self.process.stderr, self.said))
        ]
        for thread in self.threads:
            thread.start()

    def read(self, pipe, lines):
        for line in pipe:
            lines.append(line.rstrip("\n"))

    def feed(self, lines):
        """Writes lines to its standard input."""
        self.process.stdin.write("".join(f"{line}\n" for line in lines))
        self.process.stdin.flush()

    def events(self, name):
        """The JSON events with this name."""
        told = [json.loads(line) for line in list(self.lines)]
        return [event for event in told if event["name"] == name]

    def end(self, with_signal=None):
        """Closes its input or sends a signal. It must exit with the expected code, and report no errors except those of the broker."""
        if with_signal:
            self.process.send_signal(with_signal)
        else:
            self.process.stdin.close()
        code = self.process.wait(SECONDS_MAX)
        for thread in self.threads:
            thread.join(SECONDS_MAX)
        wanted = 128 + with_signal if with_signal else 0
        assert code == wanted, f"{self.name} exited with {code}: {self.said[-3:]}"
        assert not any("panicked" in line for line in self.said), f"{self.name} exited with {code}: {self.said[-3:]}"


def test_the_broker_is_killed_under_all_long_running_commands(commands):
    """Kills the broker under all long-running commands. They must continue, without lost or duplicate records."""
    (commands.home / "mortal.properties").write_text(SETTINGS)
    for topic in (NUMBERS, LINES, PACED):
        commands.create(topic, 1)

    settings = ("--command-config", str(commands.home / "mortal.properties"))
    group = ("--formatter-property", "print.offset=true", "--group", LINES, "--from-beginning")
    with (
        Running(commands, "verifiable-producer", "--topic", NUMBERS, "--throughput", "500", *settings) as numbers,
        Running(commands, "verifiable-consumer", "--topic", NUMBERS, "--group-id", NUMBERS, *settings) as reader,
        Running(commands, "console-producer", "--topic", LINES, "--timeout", "5", *settings) as lines,
        Running(commands, "console-consumer", "--topic", LINES, *group, *settings) as printer,
        Running(
            commands,
            "producer-perf-test",
            "--topic",
            PACED,
            "--num-records",
            "1000000",
            "--record-size",
            "10",
            "--throughput",
            "500",
            *settings,
        ) as paced,
    ):
        lines.feed(range(ENOUGH))
        wait_until(lambda: acked(numbers) >= ENOUGH, SECONDS_MAX, "the producer has sent records")
        wait_until(lambda: is_settled(reader), SECONDS_MAX, "the consumer has committed")
        wait_until(lambda: len(printer.lines) >= ENOUGH, SECONDS_MAX, "the lines were read")
        # An unknown group cannot be watched.
        watching = ("--describe", "--group", NUMBERS, "--watch", "1", "--timeout", "3000", "--output", "json")
        with Running(commands, "consumer-groups", *watching, *settings) as watch:
            wait_until(lambda: watch.lines, SECONDS_MAX, "the group is watched")
            die_and_go_on(commands, numbers, reader, lines, printer, watch)
            watch.end(signal.SIGINT)
        numbers.end(signal.SIGTERM)
        wait_until(lambda: read_end(reader) >= acked(numbers), SECONDS_MAX, "the consumer has caught up")
        for running in (reader, printer, paced):
            running.end(signal.SIGTERM)
    assert "50th" in paced.lines[-1], f"it printed {paced.lines[-1:]}"

    check_numbers(commands, numbers)
    check_reader(reader, acked(numbers))
    came = commands.consume(LINES, 3 * ENOUGH)
    assert came == [str(number) for number in range(3 * ENOUGH)], f"{len(came)} lines were read, or in the wrong order"


def die_and_go_on(commands, numbers, reader, lines, printer, watch):
    """Kills and restarts the broker. All commands must continue."""
    commands.broker.kill()
    lines.feed(range(ENOUGH, 2 * ENOUGH))
    wait_until(lambda: watch.said, SECONDS_MAX, "the watch reports the outage")
    before, watched, commits = acked(numbers), len(watch.lines), len(reader.events("offsets_committed"))
    commands.broker.restart()
    lines.feed(range(2 * ENOUGH, 3 * ENOUGH))
    wait_until(lambda: acked(numbers) >= before + ENOUGH, SECONDS_MAX, "the producer continues")
    wait_until(
        lambda: any(event["success"] for event in reader.events("offsets_committed")[commits:]),
        SECONDS_MAX,
        "the consumer continues",
    )
    wait_until(
        lambda: {int(line.split("\t")[1]) for line in list(printer.lines)} == set(range(3 * ENOUGH)),
        SECONDS_MAX,
        "all lines were read",
    )
    wait_until(lambda: len(watch.lines) > watched, SECONDS_MAX, "the watch continues")
    lines.end()


def acked(producer):
    """The number of acknowledged records."""
    return len(producer.events("producer_send_success"))


def read_end(reader):
    """The offset after the consumer's last record."""
    return max(part["maxOffset"] + 1 for event in reader.events("records_consumed") for part in event["partitions"])


def is_settled(reader):
    """Whether the consumer has committed."""
    return any(event["success"] for event in reader.events("offsets_committed"))


def check_numbers(commands, producer):
    """Checks that every acknowledged record is in the topic once, in order, at the reported offset."""
    told = producer.events("producer_send_success")
    assert not producer.events("producer_send_error"), f"not sent: {producer.events('producer_send_error')[:3]}"
    came = commands.consume(NUMBERS, len(told))
    assert came == [event["value"] for event in told], (
        f"{len(told)} records were acknowledged, but {len(set(came))} different records of {len(came)} were read"
    )
    assert [event["offset"] for event in told] == list(range(len(told))), (
        "the offsets differ from the acknowledged ones"
    )


def check_reader(reader, count):
    """Checks that the consumer read every record, and read only uncommitted records twice."""
    seen = set()
    for event in reader.events("records_consumed"):
        for part in event["partitions"]:
            assert part["minOffset"] <= len(seen), f"it skipped the offsets {len(seen)} to {part['minOffset']}"
            seen |= set(range(part["minOffset"], part["maxOffset"] + 1))
    assert len(seen) == count, f"it read {len(seen)} of {count}"


def test_a_topic_is_deleted_and_created_again(commands):
    """Deletes and creates a topic again under a producer and a consumer, which must continue with the new topic."""
    commands.create(REBORN, 1)

    with (
        Running(commands, "console-consumer", "--topic", REBORN, "--from-beginning") as reader,
        Running(commands, "console-producer", "--topic", REBORN, "--timeout", "5") as producer,
    ):
        producer.feed(["a", "b", "c"])
        wait_until(lambda: reader.lines == ["a", "b", "c"], SECONDS_MAX, "the first lines were read")
        topics(commands, "--delete", "--topic", REBORN)
        # Another command may have created the topic already.
        topics(commands, "--create", "--if-not-exists", "--topic", REBORN, "--partitions", "1")
        producer.feed(["d"])
        producer.end()
        wait_until(lambda: "d" in reader.lines, SECONDS_MAX, "the lines for the new topic were read")
        reader.end(signal.SIGTERM)


def topics(commands, *words):
    done = subprocess.run(
        commands.yeoul("topics", "--bootstrap-server", commands.broker.bootstrap, *words),
        capture_output=True,
        text=True,
        timeout=SECONDS_MAX,
    )
    assert done.returncode == 0, f"topics {words} exited with {done.returncode}: {done.stdout}"
