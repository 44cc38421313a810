"""Runs the same commands with Yeoul's and Apache Kafka's tools on one broker, and compares their standard output and exit codes.

Values that always differ are masked: ids, times, and the name of the tool. Further checks run only Yeoul's tools: group members, signals,
closed pipes and unavailable brokers.
"""

import array
import fcntl
import json
import re
import signal
import subprocess
import sys
import tempfile
import termios
import threading
import time
from pathlib import Path

from tests.compatibility.commands import (
    administration,
    apache,
    broker_restarts,
    conventions,
    deserializers,
    dumps,
    events,
    fetches,
    flags,
    group_kinds,
    groups,
    internal_topics,
    kafka_internal_topics,
    line_reader,
    logs,
    memberships,
    operators,
    outputs_and_signals,
    perf,
    reassignments,
    share_consumers,
    transactions,
    wrong_servers,
)
from tests.compatibility.commands.cases import CLASSES, CONSUMER, INTERNAL, KEYED_LINES, PRODUCER, STORAGE, TOPICS
from tests.harness import tools_page
from tests.harness.broker import Broker, java, yeoul_binary
from tests.harness.checks import check, wait_until
from tests.harness.kafka_tools import KafkaTools
from tests.harness.suite import Suite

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


class Kafka(KafkaTools):
    """Runs an Apache Kafka tool by the name of Yeoul's command."""

    def call(self, tool, words, stdin):
        """Returns exit code, standard output and standard error."""
        return super().call({**CLASSES, **administration.CLASSES}[tool], words, stdin)


def call_yeoul(tool, words, stdin):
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

    def yeoul(self, tool, *words):
        return [yeoul_binary(), tool, *words]

    def compare(self, case):
        """Both tools must print the same and exit with the same code."""
        told = []
        for me, (code, out, error) in self.answers(case):
            # Ignore the messages about retries, which differ. The last message must be the same.
            last_words = [line for line in error.splitlines() if not line.startswith(" WARN ")]
            first = last_words[0] if case.says and last_words else ""
            out = "\n".join(sorted(out.splitlines())) if case.shuffled else out
            told.append((code, out, first) if case.exact else (code, masked(out, case, me), masked(first, case, me)))
        check(told[0] == told[1], f"Kafka: {told[0]}, Yeoul: {told[1]}")

    def answers(self, case, who=("kafka", "yeoul")):
        """Runs both tools and returns exit code, standard output and standard error of each."""
        for me in who:
            call = self.kafka.call if me == "kafka" else call_yeoul
            yield me, call(case.tool, case.words(me, self.broker, self.home), case.stdin)

    def call(self, tool, words, stdin=""):
        """Runs Yeoul's tool."""
        return call_yeoul(tool, words, stdin)

    def members(self, group):
        """The members of a group."""
        done = self.json("consumer-groups", "--describe", "--group", group, "--members")
        check(done.returncode == 0, f"consumer-groups exited with {done.returncode}: {done}")
        return json.loads(done.stdout)

    def write_storage_properties(self):
        """Writes settings files of nodes that are only formatted."""
        for me in ("kafka", "yeoul"):
            place = self.home / me
            place.mkdir()
            static, dynamic = "voters=1@127.0.0.1:9093", "bootstrap.servers=127.0.0.1:9093"
            for name, quorum in (
                ("static", static),
                ("dynamic", dynamic),
                ("scram", static),
                ("voter", dynamic),
                ("observer", dynamic),
                ("unformatted", dynamic),
            ):
                (place / f"{name}.properties").write_text(
                    "process.roles=broker,controller\nnode.id=1\n"
                    "listeners=PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093\n"
                    "controller.listener.names=CONTROLLER\n"
                    "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT\n"
                    f"controller.quorum.{quorum}\nlog.dirs={place}/{name}\n"
                )
        (self.home / "elections.json").write_text(
            '{"partitions": [{"topic": "set-kafka", "partition": 1}, {"topic": "nope", "partition": 0}]}'
        )
        (self.home / "topic.properties").write_text("retention.bytes=5000\ncleanup.policy=compact,delete\n")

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
        check(done.returncode == 0, f"topics --create exited with {done.returncode}: {done.stdout} {done.stderr}")

    def produce(self, topic, lines, *more):
        """Writes lines with console-producer, which must succeed."""
        command = self.yeoul("console-producer", "--bootstrap-server", self.broker.bootstrap, "--topic", topic, *more)
        done = run(command, "".join(f"{line}\n" for line in lines))
        check(done.returncode == 0, f"console-producer exited with {done.returncode}: {done.stderr[-500:]}")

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
        check(done.returncode == 0, f"console-consumer exited with {done.returncode}: {done.stderr[-500:]}")
        return done.stdout.decode().splitlines()

    def groups(self, suite):
        """Runs all cases for groups, while one group has two members."""
        groups.prepare(self)
        about = (
            "--topic",
            groups.TOPIC,
            "--group",
            groups.BUSY,
            "--from-beginning",
            "--command-property",
            "heartbeat.interval.ms=300",
            "--command-property",
            "auto.commit.interval.ms=100",
        )
        with Reader(self, *about) as first, Reader(self, *about) as second:
            wait_until(
                lambda: self.is_settled(groups.BUSY, 2, 30),
                SECONDS_MAX,
                "the members have read and committed all records",
            )
            for case in groups.GROUPS:
                suite.step(case.title, self.compare, case)
            first.stop(signal.SIGTERM)
            second.stop(signal.SIGTERM)

    def is_settled(self, group, members, records):
        """Whether a group has this number of members and of committed records."""
        done = self.json("consumer-groups", "--describe", "--group", group)
        about = json.loads(done.stdout) if done.returncode == 0 else []
        readers = {row["consumerId"] for row in about if row["consumerId"]}
        return len(readers) == members and sum(row["currentOffset"] or 0 for row in about) == records

    def json(self, tool, *words):
        """Runs Yeoul's tool with JSON output."""
        return run(self.yeoul(tool, "--bootstrap-server", self.broker.bootstrap, *words, "--output", "json"))

    def lag_in_time(self):
        """Checks the lag in time: the age of the next record. It is missing if a group has read everything."""
        done = self.json("consumer-groups", "--describe", "--group", groups.GROUP, "--lag-time")
        rows = json.loads(done.stdout)
        check(any(row["lag"] for row in rows) and any(row["lag"] == 0 for row in rows), f"it printed {rows}")
        for row in rows:
            check((row["lagMs"] is not None and row["lagMs"] >= 0) == (row["lag"] > 0), f"it printed {row}")

    def watched(self):
        """Checks `--watch`, which prints the rates of each partition until it receives a signal."""
        command = self.yeoul(
            "consumer-groups",
            "--bootstrap-server",
            self.broker.bootstrap,
            "--describe",
            "--group",
            groups.GROUP,
            "--watch",
            "1",
            "--output",
            "json",
        )
        process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
        looks = [json.loads(process.stdout.readline()) for _ in range(2)]
        process.send_signal(signal.SIGINT)
        check(process.wait(SECONDS_MAX) == 130, f"it exited with {process.returncode}: {process.stderr.read()[-500:]}")
        for row in [row for look in looks for row in look]:
            never = row["lag"] > 0
            check((row["caughtUpInSeconds"] is None) == never and row["consumedPerSecond"] == 0, f"it printed {row}")

    def formatted_alike(self, name):
        """Checks that both tools wrote the same records when formatting, with Kafka's dump tool. Apache Kafka 4.4 writes one file, Yeoul
        two, as Kafka 4.3 did."""
        kafkas, yeouls = (self.formatted_records(me, name) for me in ("kafka", "yeoul"))
        check(kafkas, f"Kafka's tool wrote nothing to {name}")
        check(kafkas == yeouls, f"Kafka's tool wrote {kafkas}, Yeoul's {yeouls}")

    def formatted_records(self, me, name):
        """All records except those at the ends of the files, sorted."""
        records = []
        for file in ("bootstrap.checkpoint", "__cluster_metadata-0/00000000000000000000-0000000000.checkpoint"):
            path = self.home / me / name / file
            if path.exists():
                code, out, error = self.kafka.call("dump-log", ["--cluster-metadata-decoder", "--files", str(path)], "")
                check(code == 0, f"cannot read {file} of {me}: {error[:500]}")
                records += re.findall(r"^\| offset: .*headerKeys: \[\] (?!Snapshot)(.*)$", out, re.M)
        return sorted(records)

    def random_uuid(self):
        done = run(self.yeoul("storage", "random-uuid"))
        check(re.fullmatch(rb"[\w][\w-]{21}\n", done.stdout), f"it printed {done.stdout}")

    def codecs(self):
        """Writes and reads lines with every codec and acks setting."""
        topic, sent = "codecs", []
        self.create(topic, 1)
        for codec in ("none", "gzip", "snappy", "lz4", "zstd"):
            lines = [f"{codec} {number}" for number in range(50)]
            self.produce(topic, lines, "--compression-codec", codec)
            sent += lines
        for acks in ("0", "1", "all"):
            lines = [f"acks {acks} {number}" for number in range(50)]
            self.produce(topic, lines, "--request-required-acks", acks)
            sent += lines
        came = self.consume(topic, len(sent))
        check(came == sent, f"{len(came)} of {len(sent)} lines were read, or in the wrong order")

    def many(self):
        """Writes 100,000 lines to six partitions. Each must be read once."""
        self.create("many", 6)
        lines = [str(number) for number in range(100_000)]
        self.produce("many", lines)
        came = sorted(self.consume("many", len(lines)), key=int)
        check(came == lines, f"{len(came)} lines were read")

    def formats(self):
        """Checks that every output format can be read back, and that the error for an invalid line contains its number."""
        self.create("formats", 1)
        keyed = (*KEYED_LINES, "--key-format", "integer", "--value-format", "hex")
        self.produce("formats", ["7:00ff", "-1:0a"], *keyed)
        as_sent = self.consume(
            "formats", 2, "--formatter-property", "print.key=true", "--key-format", "integer", "--value-format", "hex"
        )
        check(as_sent == ["7\t00ff", "-1\t0a"], f"it printed {as_sent}")
        records = [
            json.loads(line)
            for line in self.consume(
                "formats", 2, "--output", "json", "--key-format", "integer", "--value-format", "base64"
            )
        ]
        told = [(record["offset"], record["key"], record["value"]) for record in records]
        check(told == [(0, 7, "AP8="), (1, -1, "Cg==")], f"it printed {records}")
        command = self.yeoul(
            "console-producer", "--bootstrap-server", self.broker.bootstrap, "--topic", "formats", *keyed
        )
        done = run(command, "8:00\nx:00\n")
        check(
            done.returncode == 1 and b"Invalid key on line number 2" in done.stderr,
            f"it exited with {done.returncode}: {done.stderr}",
        )

    def partitioners(self):
        """Checks every partitioner. librdkafka provides the expected partitions for its own."""
        keys = [f"key-{number}" for number in range(40)]
        lines = [f"{key}:{key}" for key in keys]
        for name in ("crc32", "round-robin", "2"):
            self.create(f"partitioned-{name}", 4)
            self.produce(f"partitioned-{name}", lines, *KEYED_LINES, "--partitioner", name)
        self.create("partitioned-librdkafka", 4)
        run(
            [
                "kcat",
                "-P",
                "-b",
                self.broker.bootstrap,
                "-t",
                "partitioned-librdkafka",
                "-K",
                ":",
                "-X",
                "partitioner=consistent",
            ],
            "".join(f"{line}\n" for line in lines),
        )
        placed = {
            name: self.placed(f"partitioned-{name}", len(keys)) for name in ("crc32", "round-robin", "2", "librdkafka")
        }
        check(placed["crc32"] == placed["librdkafka"], f"crc32: {placed['crc32']}, librdkafka: {placed['librdkafka']}")
        counts = [list(placed["round-robin"].values()).count(partition) for partition in range(4)]
        check(counts == [10] * 4, f"round-robin wrote {counts} records to the partitions")
        check(set(placed["2"].values()) == {2}, f"a fixed partition resulted in {placed['2']}")

    def placed(self, topic, count):
        """The partition of each value."""
        lines = self.consume(topic, count, "--formatter-property", "print.partition=true")
        return {value: int(place.removeprefix("Partition:")) for place, value in (line.split("\t") for line in lines)}

    def full_memory(self):
        """When the memory is full, the producer must send batches at once instead of waiting for linger.ms."""
        self.create("full", 1)
        lines = [f"{number:0100}" for number in range(2_000)]
        begin = time.monotonic()
        self.produce("full", lines, "--timeout", "30000", "--batch-size", "1000000", "--max-memory-bytes", "30000")
        took = time.monotonic() - begin
        check(self.consume("full", len(lines)) == lines and took < 20, f"it took {took:.0f} s, or the lines differ")

    def closed_pipe(self):
        """Closes the output of a consumer, which must exit with 0 and without an error."""
        command = self.yeoul(
            "console-consumer", "--bootstrap-server", self.broker.bootstrap, "--topic", "many", "--from-beginning"
        )
        process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
        check(process.stdout.readline(), "no line was printed")
        process.stdout.close()
        error = process.stderr.read().decode()
        check(
            process.wait(SECONDS_MAX) == 0 and "panicked" not in error,
            f"it exited with {process.returncode}: {error[-500:]}",
        )

    def two_members(self):
        """Two members share a topic. After SIGINT of one, the other must get all partitions at once."""
        self.create("shared", 2)
        group = (
            "--topic",
            "shared",
            "--group",
            "sharers",
            "--formatter-property",
            "print.partition=true",
            "--command-property",
            "heartbeat.interval.ms=300",
        )
        with Reader(self, *group) as first, Reader(self, *group) as second:
            self.send_until(
                "shared", lambda: first.partitions() and second.partitions() and first.is_apart_from(second)
            )
            first.stop(signal.SIGINT)
            second.forget()
            begin = time.monotonic()
            self.send_until("shared", lambda: second.partitions() == {0, 1})
            took = time.monotonic() - begin
            second.stop(signal.SIGTERM)
        check(took < 20, f"the other member had both partitions only after {took:.0f} s")

    def assigned(self, name):
        """Two members of Yeoul's tool share a topic with an assignor, and a member of Kafka's tool joins. All must have equal shares."""
        topic, assignor = (
            f"assigned-{name.lower()}",
            f"partition.assignment.strategy=org.apache.kafka.clients.consumer.{name}Assignor",
        )
        self.create(topic, 7)
        more = (
            "--topic",
            topic,
            "--group",
            topic,
            "--command-property",
            "heartbeat.interval.ms=300",
            "--command-property",
            assignor,
        )
        command = java(
            ["org.apache.kafka.tools.consumer.ConsoleConsumer", "--bootstrap-server", self.broker.bootstrap, *more]
        )
        with Reader(self, *more) as first, Reader(self, *more) as second:
            wait_until(lambda: self.sizes(topic) == [3, 4], SECONDS_MAX, "two members share the topic")
            other = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
            wait_until(lambda: self.sizes(topic) == [2, 2, 3], SECONDS_MAX, "three members share the topic")
            other.kill()
            other.wait()
            first.stop(signal.SIGTERM)
            second.stop(signal.SIGTERM)

    def sizes(self, group):
        """The number of partitions of each member, once every member has some."""
        done = self.json("consumer-groups", "--describe", "--group", group, "--members")
        return (
            sorted(len(member["currentAssignment"]) for member in json.loads(done.stdout))
            if done.returncode == 0
            else []
        )

    def send_until(self, topic, condition):
        """Writes lines to all partitions until a condition of the members is true."""

        def once():
            self.produce(topic, [f"{key}:{key}" for key in range(20)], "--timeout", "0", *KEYED_LINES)
            return condition()

        wait_until(once, SECONDS_MAX, "the members have the expected partitions", pause=0.2)

    def interrupted_producer(self):
        """A line that waits in a batch must be sent when a signal arrives."""
        self.create("interrupted", 1)
        command = self.yeoul(
            "console-producer",
            "--bootstrap-server",
            self.broker.bootstrap,
            "--topic",
            "interrupted",
            "--timeout",
            "600000",
        )
        process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
        process.stdin.write(b"waits\n")
        process.stdin.flush()
        # The producer has read the line once it waits for the next.
        wait_until(lambda: is_read(process.stdin), SECONDS_MAX, "the producer has read the line")
        process.send_signal(signal.SIGINT)
        check(process.wait(SECONDS_MAX) == 130, f"it exited with {process.returncode}: {process.stderr.read()[-500:]}")
        check(self.consume("interrupted", 1) == ["waits"], "the line was not sent")

    def too_large(self):
        """A record that exceeds the maximum request size must be reported, and the others must be sent."""
        self.create("large", 1)
        command = self.yeoul("console-producer", "--bootstrap-server", self.broker.bootstrap, "--topic", "large")
        done = run(command, "before\n" + "x" * 1_100_000 + "\nafter\n")
        error = done.stderr.decode()
        check(
            done.returncode == 1 and "1 of 3 records were not delivered" in error,
            f"it exited with {done.returncode}: {error}",
        )
        check(self.consume("large", 2) == ["before", "after"], "the other records were not sent")

    def scripts(self):
        """With the name of one of Kafka's scripts, the program must behave like that tool."""
        place = self.home / "bin"
        done = run([yeoul_binary(), "install-tools", place])
        check(done.returncode == 0, f"install-tools exited with {done.returncode}: {done.stderr}")
        for script in ("kafka-topics.sh", "kafka-topics"):
            done = run([place / script, "--bootstrap-server", self.broker.bootstrap, "--list"])
            check(
                b"large" in done.stdout.splitlines(),
                f"{script} exited with {done.returncode}: {done.stdout} {done.stderr}",
            )
        check(run([place / "kafka-topics.sh", "--nonsense"]).returncode == 1, "invalid arguments do not exit with 1")
        check(run([yeoul_binary(), "install-tools", place]).returncode == 0, "it cannot be installed again")


def is_read(pipe):
    """Whether a pipe is empty."""
    waiting = array.array("i", [0])
    fcntl.ioctl(pipe, termios.FIONREAD, waiting)
    return waiting[0] == 0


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
        check(code == 128 + with_signal, f"the consumer exited with {code}: {error[-500:]}")
        check("Processed a total of" in error, f"it printed {error[-500:]}")

    def __exit__(self, *_):
        if self.process.poll() is None:
            self.process.kill()
            self.process.wait()


def on_apache_kafka(suite, home, kafka):
    """Our commands for features that Yeoul does not serve yet, on brokers of Apache Kafka."""
    with apache.ApacheKafka(home / "apache") as other:
        apache.run(Commands(other, home, kafka), suite)
        with apache.Observer(home / "observer", other) as observer:
            apache.run_with_observer(Commands(other, home, kafka), observer, suite)


def main(words):
    suite = Suite("commands")
    with tempfile.TemporaryDirectory(prefix="commands-") as home:
        with Kafka() as kafka, Broker(Path(home) / "broker") as broker:
            commands = Commands(broker, home, kafka)
            commands.write_storage_properties()
            for case in TOPICS:
                suite.step(case.title, commands.compare, case)
            commands.create("lines-kafka", 1)
            commands.create("lines-yeoul", 1)
            for case in [*PRODUCER, *CONSUMER, *STORAGE, *administration.ALL]:
                suite.step(case.title, commands.compare, case)
            line_reader.prepare(commands)
            for case in line_reader.READ:
                suite.step(case.title, commands.compare, case)
            commands.groups(suite)
            suite.step("the lag in time", commands.lag_in_time)
            suite.step("a group with --watch", commands.watched)
            logs.prepare(commands)
            for case in logs.LOGS:
                suite.step(case.title, commands.compare, case)
            internal_topics.prepare(commands)
            deserializers.prepare(commands)
            for case in [*INTERNAL, *internal_topics.CONSUMED, *deserializers.ALL]:
                suite.step(case.title, commands.compare, case)
            suite.step("console-consumer: null values with every deserializer", deserializers.null, commands)
            suite.step("every type of key and value", deserializers.types, commands)
            events.run(commands, suite)
            memberships.run(commands, suite, events.compare)
            perf.run(commands, suite)
            transactions.run(commands, suite)
            group_kinds.run(lambda other: Commands(other, home, kafka), suite, Path(home))
            reassignments.run(suite, Path(home), kafka)
            reassignments.run_between_brokers(suite, Path(home), kafka)
            for name in ("static", "scram", "voter", "observer"):
                suite.step(f"storage: records from formatting as {name}", commands.formatted_alike, name)
            suite.step("storage: a random uuid", commands.random_uuid)
            suite.step("every codec and acks setting", commands.codecs)
            suite.step("100,000 lines", commands.many)
            suite.step("input and output formats", commands.formats)
            suite.step("every partitioner", commands.partitioners)
            suite.step("a producer whose memory is full", commands.full_memory)
            suite.step("a closed pipe", commands.closed_pipe)
            suite.step("two members of a group", commands.two_members)
            for name in ("RoundRobin", "Sticky", "CooperativeSticky"):
                suite.step(f"members with the {name}Assignor", commands.assigned, name)
            suite.step("a producer that receives a signal", commands.interrupted_producer)
            suite.step("a record that is too large", commands.too_large)
            suite.step("the names of Kafka's scripts", commands.scripts)
            conventions.run_all(commands, suite)
            flags.run(commands, suite)
            operators.run(commands, suite)
            wrong_servers.run(commands, suite)
            outputs_and_signals.run(commands, suite)
            broker_restarts.run(commands, suite)
            fetches.run(commands, suite, home)
            share_consumers.run(commands, suite)
            if suite.nightly(
                "the tools for share groups, and the tools on Apache Kafka's internal topics and on damaged files"
            ):
                # Another JVM, because docs/reference/reports/tools.md lists only the calls of every run.
                with Kafka() as nightly:
                    share_consumers.compare(Commands(broker, home, nightly), suite)
                    kafka_internal_topics.run(Commands(broker, home, nightly), suite, Path(home))
            suite.step("the broker stops", broker.stop)
            for case in [*dumps.cases(broker.data), *internal_topics.dumped(broker.data)]:
                suite.step(case.title, commands.compare, case)
            called = list(kafka.called)
            if suite.nightly("commands for features that only Apache Kafka has"):
                on_apache_kafka(suite, Path(home), kafka)
            tools_page.finish(suite, "commands", called, words)
            suite.last_words_of(broker)
    return suite.end()


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
