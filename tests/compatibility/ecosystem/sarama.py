"""Sarama's admin client, producers and consumer group. Its `Config.Version` limits the API versions, so the checks run with several."""

import subprocess
from contextlib import contextmanager
from pathlib import Path

import pytest
from confluent_kafka.admin import AdminClient

from tests.compatibility.ecosystem.topics import SECONDS_MAX, Topic, crash
from tests.harness.checks import wait_until
from tests.harness.clients.builds import built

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

    def shares(self):
        """The number of partitions of each member."""
        admin = AdminClient(self.topic.settings)
        group = admin.describe_consumer_groups([self.topic.name])[self.topic.name].result(SECONDS_MAX)
        return [len(member.assignment.topic_partitions) for member in group.members]

    def feed(self):
        self.topic.write(100)
        until(lambda: self.topic.is_consumed_by(self.topic.name), "the group commits all records")

    def consume(self):
        """A group must read each committed record once, while its members join and leave."""
        with self.running("consume") as first:
            self.feed()
            with self.running("consume") as second:
                until(lambda: self.shares() == [2, 2], "two members share the partitions")
                self.feed()
                first.terminate()
                values = output(first)
                self.feed()
                second.terminate()
                assert sorted(values + output(second)) == sorted(self.topic.written)


def output(process, text=None):
    """Sends the last input, and returns the printed lines after a successful exit."""
    printed, _ = process.communicate(text, SECONDS_MAX)
    assert process.returncode == 0
    return printed.splitlines()


@pytest.mark.parametrize("version", VERSIONS)
def test_the_admin_client_producers_and_a_group_work_on_one_topic(broker, version):
    sarama = Sarama(broker, version)
    topic = sarama.topic

    # The admin client creates, configures and grows a topic.
    assert sarama.run("create") == ["3600000"]
    assert topic.exists(), "the topic does not have 4 partitions"

    # The idempotent producer writes each record once across kill -9 of the broker.
    topic.written += map(str, range(1_000))
    with sarama.running("produce") as producer:
        print(*topic.written[:-1], sep="\n", file=producer.stdin, flush=True)
        acknowledged = [producer.stdout.readline().strip() for _ in range(100)]
        assert acknowledged == topic.written[:100]
        crash(broker)
        output(producer, topic.written[-1])
    topic.check_once(topic.written)

    # Transactions commit and abort.
    sarama.run("transact", "commit a b c d\nabort w x y z\ncommit e f g h")
    topic.written += list("abcdefgh")
    until(lambda: set("efgh") <= set(topic.values()), "the last transaction is visible")
    assert set("wxyz") <= set(topic.values("read_uncommitted")), "the aborted records never reached the broker"
    topic.check_once(topic.written)

    # A group reads each committed record once while members join and leave.
    sarama.consume()

    # The admin client deletes the group and the topic.
    assert sarama.run("remove") == ["Empty", "false"]
    until(lambda: not topic.exists(), "the topic disappears")


@pytest.mark.yeoul_only
def test_the_log_names_a_client_with_a_too_old_version_and_its_remedy_works(broker):
    old, advised = Sarama(broker, TOO_OLD), Sarama(broker, ADVISED)
    old.topic.create().write(10)

    def refusals():
        return [line for line in broker.log.read_text().splitlines() if "closing a connection" in line]

    with old.running("consume"):
        line = until(refusals, "a refusal in the log")[0]
    for part in ("'meter-reader'", "kafka_version", "Config.Version", ADVISED):
        assert part in line

    advised.topic.create()
    advised.consume()
