"""Runs Yeoul's and Apache Kafka's tools on a broker, and compares their answers."""

import json
import re
import subprocess
import threading
from pathlib import Path

from tests.compatibility.commands.cases import CLASSES
from tests.harness.broker import yeoul_binary
from tests.harness.kafka_tools import KafkaTools

SECONDS_MAX = 60
MASKS = [
    (re.compile(r"CreateTime:\d+"), "CreateTime:N"),
    (re.compile(r"TopicId: \S+"), "TopicId: ID"),
    (re.compile(r"directory\.id=[^,]+"), "directory.id=ID"),
    (re.compile(r"usable: \d+"), "usable: N"),
    # APIs that are newer than the release of Kafka's tools.
    (re.compile(r",\n\t\w+\((93|94)\): UNSUPPORTED"), ""),
    (re.compile(r"Epoch: \d+"), "Epoch: N"),
    (re.compile(r"(Epoch|HighWatermark): +\d+"), r"\1: N"),
    (re.compile(r"(\d{10,}|\d+ ms ago) *"), "TIME"),
    (re.compile(r"(\t)\d+ *(\t0  \tTIME)"), r"\1END\2"),
    (re.compile(r"\b[\w-]{22}\b(?=\t|\")"), "UUID"),
    (re.compile(r"^[\w.]+\.[\w.]+(Exception|Error): "), ""),
    (re.compile(r"(Error at (offset )?\d+, skipping\.) (?!Could not read|Found an).*"), r"\1 WHY"),
    (re.compile(r"(buffer due to:) .*"), r"\1 WHY"),
    # The tools have different messages for errors from the cluster.
    (
        re.compile(r"(due to:?|Error:|error:) (?!Executing|Assignments|Deletion|Encountered|No reset|Consumer).*"),
        r"\1 WHY",
    ),
]


def masked(text, case, me):
    """Masks the values that differ between runs."""
    for pattern, instead in MASKS:
        text = pattern.sub(instead, text)
    # The names of Yeoul's own settings start with `yeoul.` for both tools.
    return re.sub(rf"{me}(?!\.(group|share|growth)\.)", "ME", text) if "{me}" in case.arguments else text


class Kafka:
    """Apache Kafka's tools in a JVM that starts with the first call."""

    def __init__(self):
        self.jvm = None
        # For docs/reference/reports/tools.md.
        self.called = []

    def call(self, tool, words, stdin):
        """Runs a tool by the name of Yeoul's command. Returns exit code, standard output and standard error."""
        self.called.append((CLASSES[tool], list(words)))
        return self.call_class(CLASSES[tool], words, stdin)

    def call_class(self, name, words, stdin):
        """Runs a tool by its class. The report omits this call."""
        self.jvm = self.jvm or KafkaTools()
        return self.jvm.call(name, words, stdin)

    def stop(self):
        """Ends the JVM, and with it the clients that tools have left open."""
        if self.jvm:
            self.jvm.__exit__()
            self.jvm = None


def call_yeoul(tool, words, stdin=""):
    """Runs Yeoul's command under the name of Kafka's script, with the same arguments."""
    done = run([f"kafka-{tool}.sh", *words], stdin, executable=yeoul_binary())
    return done.returncode, done.stdout.decode(errors="replace"), done.stderr.decode(errors="replace")


def run(command, stdin="", seconds=SECONDS_MAX, **more):
    """Runs a process and returns it with its output as bytes."""
    return subprocess.run(command, input=stdin.encode(), capture_output=True, timeout=seconds, **more)


class Commands:
    """A broker, and the compared tools."""

    def __init__(self, broker, home, kafka):
        self.broker = broker
        self.home = Path(home)
        self.kafka = kafka
        self.known_answers = {}

    def yeoul(self, tool, *words):
        return [yeoul_binary(), tool, *words]

    def compare(self, case, among=()):
        """Both tools must print the same and exit with the same code. For `among`, see `answers`."""
        told = []
        for me, (code, out, error) in self.answers(case, among=among):
            # Ignore the messages about retries, which differ. The last message must be the same.
            last_words = [line for line in error.splitlines() if not line.startswith(" WARN ")]
            first = last_words[0] if case.says and last_words else ""
            out = "\n".join(sorted(out.splitlines())) if case.shuffled else out
            told.append((code, out, first) if case.exact else (code, masked(out, case, me), masked(first, case, me)))
        from_kafka, from_yeoul = told
        assert from_yeoul == from_kafka

    def answers(self, case, who=("kafka", "yeoul"), among=()):
        """Runs the tools. Returns a pair for each: its name, and its exit code, standard output and standard error.

        `among` is a list of cases that build on each other. Those before `case` run first, unless they have run already.
        """
        if among:
            self.run_once(among[: among.index(case) + 1])
            return self.known_answers[case]

        calls = {"kafka": self.kafka.call, "yeoul": call_yeoul}
        return [(me, calls[me](case.tool, case.words(me, self.broker, self.home), case.stdin)) for me in who]

    def run_once(self, cases):
        """Runs those of the cases that have not run yet, with both tools."""
        for case in cases:
            if case not in self.known_answers:
                self.known_answers[case] = self.answers(case)

    def call(self, tool, words, stdin=""):
        """Runs Yeoul's tool."""
        return call_yeoul(tool, words, stdin)

    def members(self, group):
        """The members of a group."""
        done = self.json("consumer-groups", "--describe", "--group", group, "--members")
        assert done.returncode == 0, f"consumer-groups exited with {done.returncode}: {done}"
        return json.loads(done.stdout)

    def create(self, topic, partitions):
        done = run(
            self.yeoul(
                "topics",
                "--bootstrap-server",
                self.broker.bootstrap,
                "--create",
                "--topic",
                topic,
                "--partitions",
                str(partitions),
            )
        )
        assert done.returncode == 0, f"topics --create exited with {done.returncode}: {done.stdout} {done.stderr}"

    def produce(self, topic, lines, *more):
        """Writes lines with console-producer, which must succeed."""
        command = self.yeoul("console-producer", "--bootstrap-server", self.broker.bootstrap, "--topic", topic, *more)
        done = run(command, "".join(f"{line}\n" for line in lines))
        assert done.returncode == 0, f"console-producer exited with {done.returncode}: {done.stderr[-500:]}"

    def consume(self, topic, count, *more):
        """Reads this number of lines from the start of a topic."""
        command = self.yeoul(
            "console-consumer",
            "--bootstrap-server",
            self.broker.bootstrap,
            "--topic",
            topic,
            "--from-beginning",
            "--max-messages",
            str(count),
            "--timeout-ms",
            "20000",
            *more,
        )
        done = run(command)
        assert done.returncode == 0, f"console-consumer exited with {done.returncode}: {done.stderr[-500:]}"
        return done.stdout.decode().splitlines()

    def is_settled(self, group, members, records):
        """Whether a group has this number of members and of committed records."""
        done = self.json("consumer-groups", "--describe", "--group", group)
        about = json.loads(done.stdout) if done.returncode == 0 else []
        readers = {row["consumerId"] for row in about if row["consumerId"]}
        return len(readers) == members and sum(row["currentOffset"] or 0 for row in about) == records

    def json(self, tool, *words):
        """Runs Yeoul's tool with JSON output."""
        return run(self.yeoul(tool, "--bootstrap-server", self.broker.bootstrap, *words, "--output", "json"))

    def sizes(self, group):
        """The number of partitions of each member, once every member has some."""
        done = self.json("consumer-groups", "--describe", "--group", group, "--members")
        return (
            sorted(len(member["currentAssignment"]) for member in json.loads(done.stdout))
            if done.returncode == 0
            else []
        )


class Reader:
    """A running console-consumer, and the lines that it has printed."""

    def __init__(self, commands, *more):
        self.command = commands.yeoul("console-consumer", "--bootstrap-server", commands.broker.bootstrap, *more)
        self.lines = []

    def __enter__(self):
        self.process = subprocess.Popen(self.command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        self.thread = threading.Thread(target=self.read, daemon=True)
        self.thread.start()
        return self

    def read(self):
        for line in self.process.stdout:
            self.lines.append(line.rstrip("\n"))

    def forget(self):
        """Ignores the lines printed so far."""
        self.lines.clear()

    def partitions(self):
        """The partitions of the printed lines."""
        return {int(line.split("\t")[0].removeprefix("Partition:")) for line in list(self.lines)}

    def is_apart_from(self, other):
        """Whether both members read their own partition. If not, ignores the lines printed during the rebalance."""
        apart = not self.partitions() & other.partitions()
        if not apart:
            self.forget()
            other.forget()
        return apart

    def stop(self, with_signal):
        """Sends a signal. The consumer must exit with the code for the signal."""
        self.process.send_signal(with_signal)
        code = self.process.wait(SECONDS_MAX)
        self.thread.join(SECONDS_MAX)
        error = self.process.stderr.read()
        assert code == 128 + with_signal, f"the consumer exited with {code}: {error[-500:]}"
        assert "Processed a total of" in error, f"it printed {error[-500:]}"

    def __exit__(self, *_):
        if self.process.poll() is None:
            self.process.kill()
            self.process.wait()
