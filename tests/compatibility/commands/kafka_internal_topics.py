"""Compares how both tools read Apache Kafka's internal topics after transactions and groups of every type, from the broker and from files.

A single Apache Kafka broker writes the topics. Kafka's tools, a C client and a Kafka Streams application cause the records.
"""

import subprocess

import pytest
from confluent_kafka import Producer

from tests.compatibility.commands.cases import CLASSES
from tests.compatibility.commands.internal_topics import PACKAGE
from tests.harness import word_count
from tests.harness.broker import Runner, java

pytestmark = pytest.mark.nightly

TOPIC, LINES = "told", 20
ONE_PARTITION = {
    "num.partitions": "1",
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
    "share.coordinator.state.topic.num.partitions": "1",
    "share.coordinator.state.topic.replication.factor": "1",
    "share.coordinator.state.topic.min.isr": "1",
}
SHARE_CONSUMER = "org.apache.kafka.tools.consumer.ConsoleShareConsumer"
SECONDS_MAX = 60

FORMATTERS = [
    *[
        ("__consumer_offsets", f"{PACKAGE}.{name}MessageFormatter")
        for name in ("Offsets", "GroupMetadata", "ShareGroup")
    ],
    ("__transaction_state", f"{PACKAGE}.TransactionLogMessageFormatter"),
    ("__share_group_state", f"{PACKAGE}.group.share.ShareGroupStateMessageFormatter"),
]
DECODERS = {
    "__consumer_offsets": "--offsets-decoder",
    "__transaction_state": "--transaction-log-decoder",
    "__share_group_state": "--share-group-state-decoder",
    "__cluster_metadata": "--cluster-metadata-decoder",
    TOPIC: "--print-data-log",
}


def read(commands, broker, topic, name):
    """Reads all records of the only partition. A group would write to the topic that is read."""
    words = ["--bootstrap-server", broker.bootstrap, "--topic", topic]
    end = commands.kafka.call("get-offsets", words, "")[1].strip().rpartition(":")[2]
    compare(
        commands,
        "console-consumer",
        [*words, "--partition", "0", "--offset", "earliest", "--max-messages", end, "--formatter", name],
    )


def compare(commands, tool, words):
    """Both tools must print the same, and something, and exit with the same code."""
    from_kafka, from_yeoul = commands.kafka.call(tool, words, "")[:2], commands.call(tool, words)[:2]
    assert from_kafka == from_yeoul, f"Kafka: {from_kafka}, Yeoul: {from_yeoul}"
    assert from_kafka[1], f"Kafka: {from_kafka}, Yeoul: {from_yeoul}"


def write(commands):
    """Creates records of every type."""
    broker, home = commands.broker, commands.home

    def kafka(tool, words, stdin=""):
        code, out, error = commands.kafka.call_class(
            tool, ["--bootstrap-server", broker.bootstrap, *words.split()], stdin
        )
        assert code == 0, f"{tool} exited with {code}: {out[-500:]}{error[-500:]}"
        return out

    kafka(CLASSES["topics"], f"--create --topic {TOPIC}")
    kafka(CLASSES["topics"], "--create --topic counts")
    kafka(CLASSES["console-producer"], f"--topic {TOPIC}", "".join(f"line {number}\n" for number in range(LINES)))

    with Streams(broker, home) as streams:
        transactions(broker)
        for protocol in ("classic", "consumer"):
            kafka(
                CLASSES["console-consumer"],
                f"--topic {TOPIC} --group {protocol} --from-beginning --max-messages {LINES} "
                f"--command-property group.protocol={protocol}",
            )
        kafka(
            "org.apache.kafka.tools.ConfigCommand",
            "--alter --entity-type groups --entity-name sharers --add-config share.auto.offset.reset=earliest",
        )
        kafka(SHARE_CONSUMER, f"--topic {TOPIC} --group sharers --max-messages {LINES}")
        streams.run_and_stop()


def transactions(broker):
    """Commits one transaction and aborts another."""
    producer = Producer({"bootstrap.servers": broker.bootstrap, "transactional.id": "teller"})
    producer.init_transactions(SECONDS_MAX)
    for end in (producer.commit_transaction, producer.abort_transaction):
        producer.begin_transaction()
        producer.produce(TOPIC, "in a transaction")
        end(SECONDS_MAX)


class Streams(Runner):
    """A Kafka Streams application in a group of the streams protocol."""

    def __init__(self, broker, home):
        command = java(
            [
                str(word_count.SOURCE),
                broker.bootstrap,
                str(home / "streams"),
                TOPIC,
                "counts",
                *word_count.STREAMS_PROTOCOL,
            ]
        )
        self.process = subprocess.Popen(
            command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True
        )

    def run_and_stop(self):
        """Waits until it is running, and stops it."""
        assert any(line == "state RUNNING\n" for line in self.process.stdout), "the application never started"
        self.process.terminate()
        self.process.wait(SECONDS_MAX)


def dumped(data):
    """The files, with the flags for each."""
    for file in sorted(data.glob("*-*/*.*")):
        decoder = DECODERS.get(file.parent.name.rpartition("-")[0])
        if (
            decoder
            and file.stat().st_size
            and file.suffix in (".log", ".checkpoint", ".snapshot", ".txnindex", ".index", ".timeindex")
        ):
            yield file, [decoder] if file.suffix in (".log", ".checkpoint") else []


@pytest.mark.parametrize(("topic", "formatter"), FORMATTERS)
def test_both_consumers_decode_apache_kafkas_topics(apache_kafka, topic, formatter):
    read(apache_kafka, apache_kafka.broker, topic, formatter)


@pytest.mark.parametrize("level", ["read_committed", "read_uncommitted"])
def test_both_consumers_read_apache_kafkas_transactions(apache_kafka, level):
    words = f"--topic {TOPIC} --partition 0 --offset earliest --timeout-ms 1500 --isolation-level {level}".split()

    compare(apache_kafka, "console-consumer", ["--bootstrap-server", apache_kafka.broker.bootstrap, *words])


def test_both_dump_tools_decode_apache_kafkas_files(apache_kafka, apache_kafkas_files, subtests):
    files = list(dumped(apache_kafkas_files))
    assert files

    for file, words in files:
        with subtests.test(str(file.relative_to(apache_kafkas_files))):
            compare(apache_kafka, "dump-log", ["--files", str(file), *words])
