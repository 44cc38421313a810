"""Sarama's admin client, producers and consumer group. Its `Config.Version` limits the API versions, so the checks run with several."""

import subprocess
from contextlib import contextmanager
from pathlib import Path

from confluent_kafka.admin import AdminClient

from tests.compatibility.clients.builds import built
from tests.compatibility.ecosystem.topics import SECONDS_MAX, Topic, crash
from tests.harness.checks import check, same, wait_until

FOLDER = Path(__file__).with_name("go")
VERSIONS = ["default", "4.3.1"]
# The version of Telegraf's consumer without `kafka_version`, and the version that the broker's log advises.
TOO_OLD, ADVISED = "0.10.2.0", "2.1.0"


def build(path):
    subprocess.run(["go", "build", "-o", path], cwd=FOLDER, check=True, timeout=900)


def until(condition, sentence):
    return wait_until(condition, SECONDS_MAX, sentence, pause=0.2)


class Sarama:
    """The Go program with one version, and its topic."""

    def __init__(self, broker, version):
        self.broker, self.version, self.topic = broker, version, Topic(broker, f"readings-{version}", 4)

    @contextmanager
    def running(self, task):
        command = [built("sarama", FOLDER.iterdir(), build), self.broker.bootstrap, self.version, task, self.topic.name]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
            try:
                yield process
            finally:
                process.kill()

    def run(self, task, text=None):
        with self.running(task) as process:
            return output(process, text)

    def create(self):
        same(self.run("create"), ["3600000"])
        check(self.topic.exists(), "the topic does not have 4 partitions")

    def produce(self):
        self.topic.written += map(str, range(1_000))
        with self.running("produce") as producer:
            print(*self.topic.written[:-1], sep="\n", file=producer.stdin, flush=True)
            same([producer.stdout.readline().strip() for _ in range(100)], self.topic.written[:100])
            crash(self.broker)
            output(producer, self.topic.written[-1])
        return self.topic.check_once(self.topic.written)

    def transact(self):
        self.run("transact", "commit a b c d\nabort w x y z\ncommit e f g h")
        self.topic.written += list("abcdefgh")
        until(lambda: set("efgh") <= set(self.topic.values()), "the last transaction is visible")
        check(set("wxyz") <= set(self.topic.values("read_uncommitted")), "the aborted records never reached the broker")
        return self.topic.check_once(self.topic.written)

    def shares(self):
        """The number of partitions of each member."""
        admin = AdminClient(self.topic.settings)
        group = admin.describe_consumer_groups([self.topic.name])[self.topic.name].result(SECONDS_MAX)
        return [len(member.assignment.topic_partitions) for member in group.members]

    def feed(self):
        self.topic.write(100)
        until(lambda: self.topic.is_consumed_by(self.topic.name), "the group commits all records")

    def consume(self):
        with self.running("consume") as first:
            self.feed()
            with self.running("consume") as second:
                until(lambda: self.shares() == [2, 2], "two members share the partitions")
                self.feed()
                first.terminate()
                values = output(first)
                self.feed()
                second.terminate()
                same(sorted(values + output(second)), sorted(self.topic.written))

    def remove(self):
        same(self.run("remove"), ["Empty", "false"])
        until(lambda: not self.topic.exists(), "the topic disappears")


def output(process, text=None):
    """Sends the last input, and returns the printed lines after a successful exit."""
    printed, _ = process.communicate(text, SECONDS_MAX)
    same(process.returncode, 0)
    return printed.splitlines()


def too_old(broker):
    old, advised = Sarama(broker, TOO_OLD), Sarama(broker, ADVISED)
    old.topic.create().write(10)
    with old.running("consume"):
        line = until(
            lambda: [line for line in broker.log.read_text().splitlines() if "closing a connection" in line],
            "a refusal in the log",
        )[0]
    check(
        all(part in line for part in ("'meter-reader'", "kafka_version", "Config.Version", ADVISED)),
        f"the log has {line}",
    )
    advised.topic.create()
    advised.consume()
    return line.partition("reason=")[2]


def run(suite, broker):
    for version in VERSIONS:
        sarama, name = Sarama(broker, version), f"sarama, version {version}"
        if suite.step(f"{name}: the admin client creates, configures and grows a topic", sarama.create):
            suite.step(
                f"{name}: the idempotent producer writes each record once across kill -9 of the broker", sarama.produce
            )
            suite.step(f"{name}: transactions commit and abort", sarama.transact)
            suite.step(f"{name}: a group reads each committed record once while members join and leave", sarama.consume)
            suite.step(f"{name}: the admin client deletes the group and the topic", sarama.remove)
    if broker.kind == "yeoul":
        suite.step("sarama: the log names a client with a too old version, and its remedy works", too_old, broker)
