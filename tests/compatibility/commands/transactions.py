"""Compares the tools for transactions on Yeoul. The nightly run also compares them on Apache Kafka.

There is a transaction in every state. One of them hangs: a partition has an open transaction that no coordinator knows. Then Yeoul's tools
write in transactions, and consumers must read exactly the committed records.
"""

import json
import re
import signal
import struct
import subprocess
import time

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic
from kafka.record.default_records import DefaultRecordBatchBuilder

from tests.compatibility.commands import conventions, kafka_internal_topics, perf
from tests.compatibility.commands.cases import Case, each
from tests.compatibility.commands.tools import Commands
from tests.harness.broker import Broker, ask, built_example, default_kind, frame, yeoul_binary
from tests.harness.checks import wait_until
from tests.harness.commands import yeoul

SECONDS_MAX = 60
PRODUCE, PRODUCE_VERSION = 0, 7
# The end offsets from which a copy must continue.
RECORDS = 800
# Durations change between the calls of both tools. The tools have different messages for errors from the cluster.
PASSING = ("TransactionDurationMs", "Duration(min)")
WHY = re.compile(r": (?!DescribeTr|WriteTxn|ListTr|The node does not).*(\. Enable debug)")


def transactions(title, arguments, **more):
    return Case(f"transactions: {title}", "transactions", f"--bootstrap-server {{broker}} {arguments}", **more)


LOOKING = [
    transactions("list", "list"),
    transactions("list transactions above a duration", "list --duration-filter 1"),
    transactions("list all with a duration", "list --duration-filter -1"),
    transactions("list transactions above a long duration", "list --duration-filter 100000000"),
    transactions("list with a pattern", "list --transactional-id-pattern op.*"),
    transactions("list with a pattern without matches", "list --transactional-id-pattern nope"),
    transactions("list with an invalid pattern", "list --transactional-id-pattern (", says=True),
    transactions("list with an invalid duration", "list --duration-filter x"),
    transactions("describe an open transaction", "describe --transactional-id open"),
    transactions("describe a committed transaction", "describe --transactional-id committed"),
    transactions("describe an id without transactions", "describe --transactional-id idle"),
    transactions("describe an unknown id", "describe --transactional-id nope", says=True),
    transactions("describe nothing", "describe"),
    transactions("producers of a partition", "describe-producers --topic spread --partition 0"),
    transactions("producers of a partition without records", "describe-producers --topic quiet --partition 0"),
    transactions(
        "producers of a partition on a broker", "describe-producers --topic spread --partition 0 --broker-id 1"
    ),
    transactions("producers without a partition", "describe-producers --topic spread"),
    transactions("hanging in a topic", "find-hanging --topic hanging-{me}"),
    transactions("hanging in a partition", "find-hanging --topic hanging-{me} --partition 1"),
    transactions("hanging on a broker", "find-hanging --broker-id 1"),
    transactions("hanging on an unknown broker", "find-hanging --broker-id 7"),
    transactions("hanging with another maximum timeout", "find-hanging --broker-id 1 --max-transaction-timeout 1000"),
    transactions("hanging in an unknown topic", "find-hanging --topic nope", says=True),
    transactions("hanging anywhere", "find-hanging", says=True),
    transactions("hanging in a partition without a topic", "find-hanging --partition 0 --broker-id 1", says=True),
    transactions("abort without an offset or a producer", "abort --topic hanging-{me} --partition 1", says=True),
    transactions("abort without an epoch", "abort --topic hanging-{me} --partition 1 --producer-id 1", says=True),
    transactions(
        "abort without the coordinator's epoch",
        "abort --topic hanging-{me} --partition 1 --producer-id 1 --producer-epoch 1",
        says=True,
    ),
    transactions(
        "abort at an offset without a transaction",
        "abort --topic hanging-{me} --partition 1 --start-offset 77",
        says=True,
    ),
    transactions("no command", ""),
    transactions("an unknown command", "nope"),
    Case("transactions: no broker address", "transactions", "list"),
]

ENDING = [
    transactions(
        "abort with an old epoch",
        "abort --topic hanging-{me} --partition 1 --producer-id 5001 --producer-epoch 1 --coordinator-epoch 0",
        says=True,
    ),
    transactions("abort a hanging transaction", "abort --topic hanging-{me} --partition 1 --start-offset 0"),
    transactions("it no longer hangs", "find-hanging --topic hanging-{me}"),
    transactions(
        "abort by producer",
        "abort --topic hanging-{me} --partition 0 --producer-id 5002 --producer-epoch 0 --coordinator-epoch -1",
    ),
    transactions("it is no longer open", "describe-producers --topic hanging-{me} --partition 0"),
    transactions("terminate an open transaction", "forceTerminateTransaction --transactionalId ends-{me}"),
    transactions("its state is Empty", "describe --transactional-id ends-{me}"),
    transactions("terminate an unknown id", "forceTerminateTransaction --transactionalId made-{me}"),
    transactions("the id exists now", "describe --transactional-id made-{me}"),
    transactions("terminate nothing", "forceTerminateTransaction"),
]

BEFORE_THE_FIRST = [
    transactions("list without transactions", "list"),
    transactions("producers without transactions", "describe-producers --topic lines-kafka --partition 0"),
    transactions("hanging without transactions", "find-hanging --topic lines-kafka"),
]

SENDERS = [
    perf.sender(
        "in transactions",
        "--num-records 30 --record-size 10 --throughput 200 --transactional-id perf-{me} --transaction-duration-ms 50",
    ),
    perf.sender(
        "in transactions with a generated id",
        "--num-records 20 --record-size 10 --throughput -1 --transaction-duration-ms 50",
    ),
    perf.sender(
        "in transactions with an id", "--num-records 20 --record-size 10 --throughput -1 --transactional-id perf-{me}"
    ),
    perf.sender(
        "in transactions with an id from a setting",
        "--num-records 20 --record-size 10 --throughput -1 --warmup-records 5 --command-property transactional.id=set-{me}",
    ),
    perf.sender(
        "in transactions, with a record that is too large",
        "--num-records 2 --record-size 2000000 --throughput -1 --transactional-id perf-{me}",
    ),
    perf.sender(
        "in transactions without idempotence",
        "--num-records 2 --record-size 2 --throughput -1 --transactional-id perf-{me} --command-property acks=1",
    ),
    perf.sender(
        "in transactions with a timeout that is too long",
        "--num-records 2 --record-size 2 --throughput -1 --transactional-id perf-{me} --command-property transaction.timeout.ms=99999999",
    ),
    perf.sender(
        "in transactions without a duration",
        "--num-records 2 --record-size 2 --throughput -1 --transaction-duration-ms 0",
    ),
]


def compare(commands, case, among=()):
    """Both tools must print the same and exit with the same code."""
    told = []
    for me, (code, out, error) in commands.answers(case, among=among):
        first = error.splitlines()[0] if case.says and error else ""
        own = me if "{me}" in case.arguments else "\0"
        told.append((code, masked(out).replace(own, "ME"), WHY.sub(r": WHY\1", first).replace(own, "ME")))
    from_kafka, from_yeoul = told
    assert from_yeoul == from_kafka


def run_yeoul(words):
    """Runs Yeoul's tool. Returns exit code, standard output and standard error."""
    done = subprocess.run([yeoul_binary(), "transactions", *words], capture_output=True, text=True, timeout=SECONDS_MAX)
    return done.returncode, done.stdout, done.stderr


def masked(table):
    """The rows of a table without times and generated ids."""
    rows = [line.split("\t") for line in table.splitlines()]
    titles = [title.strip() for title in rows[0]] if rows else []
    for row in rows[1:]:
        for column, title in enumerate(titles):
            if title in PASSING or "Time" in title and "Timeout" not in title or title == "ProducerId":
                row[column] = re.sub(r"\d", "N", row[column].strip())
                row[column] = re.sub("N+", "N", row[column])
    return "\n".join("\t".join(row) for row in rows)


class Transactions:
    """A broker with a transaction in every state, and consumers."""

    def __init__(self, commands):
        self.broker = commands.broker
        self.commands = commands
        admin = AdminClient({"bootstrap.servers": self.broker.bootstrap})
        topics = [
            NewTopic("spread", 3, 1),
            NewTopic("quiet", 1, 1),
            *(NewTopic(f"paced-{me}", 1, 1) for me in ("kafka", "yeoul")),
            *(NewTopic(f"hanging-{me}", 2, 1) for me in ("kafka", "yeoul")),
        ]
        for future in admin.create_topics(topics).values():
            future.result(SECONDS_MAX)
        self.producers = [
            self.transaction(name) for name in ("committed", "aborted", "open", "ends-kafka", "ends-yeoul")
        ]
        self.producers[0].commit_transaction(SECONDS_MAX)
        self.producers[1].abort_transaction(SECONDS_MAX)
        self.producers.append(self.producer("idle"))
        hours_ago = int(time.time() * 1000) - 7_200_000
        for me in ("kafka", "yeoul"):
            self.hang(f"hanging-{me}", 1, 5001, 3, hours_ago)
            self.hang(f"hanging-{me}", 0, 5002, 0, hours_ago)
        wait_until(self.has_written_markers, SECONDS_MAX, "both transactions are complete")

    def has_written_markers(self):
        return "Prepare" not in yeoul("transactions", "--bootstrap-server", self.broker.bootstrap, "list").stdout

    def producer(self, name):
        producer = Producer(
            {
                "bootstrap.servers": self.broker.bootstrap,
                "transactional.id": name,
                "linger.ms": 1,
                "log_level": 0,
                "transaction.timeout.ms": 900_000,
            }
        )
        producer.init_transactions(SECONDS_MAX)
        return producer

    def transaction(self, name):
        """A producer with a transaction in all partitions of a topic."""
        producer = self.producer(name)
        producer.begin_transaction()
        for partition in range(3):
            producer.produce("spread", name.encode(), partition=partition)
        assert producer.flush(SECONDS_MAX) == 0, "a record was not sent"
        return producer

    def hang(self, topic, partition, producer_id, epoch, timestamp):
        """Writes a record in a transaction that no coordinator knows."""
        builder = DefaultRecordBatchBuilder(
            magic=2,
            compression_type=0,
            is_transactional=1,
            producer_id=producer_id,
            producer_epoch=epoch,
            base_sequence=0,
            batch_size=10_000,
        )
        builder.append(0, timestamp, None, b"hangs", [])
        batch = bytes(builder.build())
        text = lambda name: struct.pack(">h", len(name)) + name.encode()
        body = (
            text("nobody")
            + struct.pack(">hii", -1, 5_000, 1)
            + text(topic)
            + struct.pack(">iii", 1, partition, len(batch))
            + batch
        )
        answer = ask(self.broker.port, frame(PRODUCE, PRODUCE_VERSION, body))
        (code,) = struct.unpack_from(">h", answer, 4 + 2 + len(topic) + 4 + 4)
        assert code == 0, f"writing to {topic} failed with error {code}"

    def sending(self, topic, name, records=100_000):
        """Starts a Yeoul producer, and returns while it is in a transaction."""
        words = (
            "--topic",
            topic,
            "--num-records",
            str(records),
            "--payload-monotonic",
            "--throughput",
            "20",
            "--transactional-id",
            name,
            "--transaction-duration-ms",
            "600000",
        )
        process = subprocess.Popen(
            [yeoul_binary(), "producer-perf-test", "--bootstrap-server", self.broker.bootstrap, *words],
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )
        wait_until(lambda: self.end(topic) > 2, SECONDS_MAX, "the log contains records of an open transaction")
        return process

    def set_version(self, version):
        """Sets transaction.version to the behavior up to Kafka 3.9, or to the current one."""
        direction = "upgrade" if version == 2 else "downgrade"
        run_tool(
            "features",
            "--bootstrap-server",
            self.broker.bootstrap,
            direction,
            "--feature",
            f"transaction.version={version}",
        )
        features = json.loads(
            run_tool("features", "--bootstrap-server", self.broker.bootstrap, "describe", "--output", "json").stdout
        )
        levels = {row["feature"]: row["finalizedVersionLevel"] for row in features}
        assert levels["transaction.version"] == str(version), f"the levels are {levels}"

    def topic(self, name, version, partitions=2):
        self.commands.create(f"{name}-{version}", partitions)
        return f"{name}-{version}"

    def send(self, topic, name, records, *more):
        """Writes the numbers from 0 on in transactions with Yeoul's producer."""
        return run_tool(
            "producer-perf-test",
            "--bootstrap-server",
            self.broker.bootstrap,
            "--topic",
            topic,
            "--num-records",
            str(records),
            "--payload-monotonic",
            "--transactional-id",
            name,
            *more,
        )

    def state(self, name):
        _, out, _ = run_yeoul(
            ["--bootstrap-server", self.broker.bootstrap, "describe", "--transactional-id", name, "--output", "json"]
        )
        return json.loads(out)[0]["transactionState"]

    def end(self, topic):
        """The number of records in the log, committed or not."""
        done = run_tool("get-offsets", "--bootstrap-server", self.broker.bootstrap, "--topic", topic)
        return sum(int(line.rsplit(":", 1)[1]) for line in done.stdout.splitlines())

    def read(self, topic, sort=True):
        """The committed records, read with librdkafka."""
        done = subprocess.run(
            [
                "kcat",
                "-C",
                "-e",
                "-q",
                "-b",
                self.broker.bootstrap,
                "-t",
                topic,
                "-o",
                "beginning",
                "-X",
                "isolation.level=read_committed",
            ],
            capture_output=True,
            text=True,
            timeout=SECONDS_MAX,
        )
        assert done.returncode == 0, f"kcat exited with {done.returncode}: {done.stderr}"
        return sorted(done.stdout.split()) if sort else done.stdout.split()


def run_tool(tool, *words, stdin=""):
    """Runs Yeoul's command and returns the finished process."""
    return yeoul(tool, *words, stdin=stdin, code=None, seconds=SECONDS_MAX)


KINDS = [default_kind()]
if default_kind() != "apache-kafka":
    KINDS.append(pytest.param("apache-kafka", marks=pytest.mark.nightly))


@pytest.fixture(scope="module", params=KINDS)
def there(request, home, kafka):
    # A transaction hangs because of partitions that no coordinator knows.
    settings = {
        "transaction.partition.verification.enable": "false",
        "num.partitions": "1",
        "transaction.state.log.num.partitions": "1",
    }
    with Broker(home / f"transactions-{request.param}", request.param, settings) as broker:
        there = Transactions(Commands(broker, home, kafka))
        yield there
        there.producers.clear()
    kafka.stop()  # kafka-transactions never closes its client


@each(BEFORE_THE_FIRST)
def test_a_broker_without_transactions(commands, lines, case):
    compare(commands, case)


@each(LOOKING)
def test_calls_that_change_no_transaction(there, case):
    compare(there.commands, case)


def test_transactions_as_json(there):
    """Compares the JSON output with the fields on the page."""
    told = conventions.rows()

    def rows(command, *words):
        code, out, error = run_yeoul(
            ["--bootstrap-server", there.broker.bootstrap, command, *words, "--output", "json"]
        )
        assert code == 0, f"{command} exited with {code}: {error}"

        found, wanted = conventions.names(json.loads(out)), conventions.fields(f"transactions {command}", told)
        assert found == wanted, f"fields of {command} only on the page or only in the JSON: {found ^ wanted}"
        return json.loads(out)

    [listed] = rows("list", "--transactional-id-pattern", "open")
    assert (listed["transactionalId"], listed["coordinator"], listed["transactionState"]) == ("open", 1, "Ongoing"), (
        f"it printed {listed}"
    )

    [described] = rows("describe", "--transactional-id", "open")
    assert sorted(described["topicPartitions"]) == [f"spread-{number}" for number in range(3)], (
        f"it printed {described}"
    )

    [idle] = rows("describe", "--transactional-id", "idle")
    assert idle["topicPartitions"] == [], f"it printed {idle}"
    assert idle["transactionState"] == "Empty", f"it printed {idle}"

    begins = {
        row["currentTransactionStartOffset"]
        for row in rows("describe-producers", "--topic", "spread", "--partition", "0")
    }
    assert None in begins, f"transactions begin at {begins}"
    assert len(begins) > 1, f"transactions begin at {begins}"

    hanging = rows("find-hanging", "--topic", "hanging-yeoul", "--max-transaction-timeout", "100")
    assert [(row["partition"], row["producerId"]) for row in hanging] == [(1, 5001), (0, 5002)], f"it printed {hanging}"


@each(ENDING)
def test_calls_that_end_a_transaction(there, case):
    compare(there.commands, case, among=ENDING)


@each(SENDERS)
def test_producers_in_transactions(there, case):
    perf.compare(there.commands, case)


@pytest.fixture(scope="class", params=[2, pytest.param(1, marks=pytest.mark.nightly)], ids="version {}".format)
def version(request, there):
    there.set_version(request.param)
    return request.param


class TestEachTransactionVersion:
    def test_committed_records(self, there, version):
        """Consumers of committed records must read every record of Yeoul's producer once, and none of an aborted transaction."""
        topic = there.topic("committed", version)
        done = there.send(topic, f"sends-{version}", 100, "--throughput", "400", "--transaction-duration-ms", "50")
        assert done.returncode == 0, f"it exited with {done.returncode}: {done.stderr}"
        assert there.read(topic) == sorted(map(str, range(100))), f"{len(there.read(topic))} records are committed"

        (there.commands.home / "one-too-long").write_text("a\n" * 20 + "x" * 2_000_000)
        done = run_tool(
            "producer-perf-test",
            "--bootstrap-server",
            there.broker.bootstrap,
            "--topic",
            topic,
            "--num-records",
            "200",
            "--throughput",
            "-1",
            "--payload-file",
            str(there.commands.home / "one-too-long"),
            "--transactional-id",
            f"sends-{version}",
        )
        assert done.returncode == 1, f"it exited with {done.returncode}: {done.stderr[-500:]}"
        assert "error state" in done.stderr, f"it exited with {done.returncode}: {done.stderr[-500:]}"
        assert there.read(topic) == sorted(map(str, range(100))), "records of an aborted transaction were read"
        assert there.state(f"sends-{version}") in ("Empty", "CompleteAbort", "PrepareAbort"), (
            f"it is {there.state(f'sends-{version}')}"
        )

    def test_a_producer_that_is_killed_in_a_transaction(self, there, version):
        """A producer that is killed in a transaction must leave no committed records, and the next producer with its id must end the
        transaction."""
        topic, name = there.topic("killed", version), f"killed-{version}"
        with there.sending(topic, name) as process:
            process.kill()
        assert there.state(name) == "Ongoing", f"it is {there.state(name)}"

        done = there.send(topic, name, 3, "--throughput", "-1")
        assert done.returncode == 0, f"the next one exited with {done.returncode}: {done.stderr}"
        assert there.read(topic) == ["0", "1", "2"], f"the committed records are {there.read(topic)}"

    def test_two_producers_with_one_id(self, there, version):
        """Of two producers with the same id, the first must report that it is fenced, and its records must not be committed."""
        topic, name = there.topic("fenced", version), f"fenced-{version}"
        with there.sending(topic, name, 100) as process:
            # Wait for the second producer, independent of its startup time.
            process.send_signal(signal.SIGSTOP)
            done = there.send(topic, name, 2, "--throughput", "-1")
            process.send_signal(signal.SIGCONT)
            assert done.returncode == 0, f"the second one exited with {done.returncode}: {done.stderr}"
            out, error = process.communicate(timeout=SECONDS_MAX)
        words = "attempted to produce with an old epoch|There is a newer producer with the same transactionalId which fences the current one."
        assert process.returncode == 1, f"it exited with {process.returncode}: {error}"
        assert not out, f"it exited with {process.returncode}: {error}"
        assert re.search(words, error.splitlines()[-1]), f"it exited with {process.returncode}: {error}"
        assert there.read(topic) == ["0", "1"], f"the committed records are {there.read(topic)}"

    def test_a_copy_that_is_killed(self, there, version):
        """Copies a topic with read and write in one transaction. After a kill, the copy must contain each record once, in order."""
        source, target, name = there.topic("source", version, 1), there.topic("target", version, 1), f"copies-{version}"
        numbers = [str(number) for number in range(RECORDS)]
        there.commands.produce(source, numbers)
        command = [str(built_example("copy")), there.broker.bootstrap, source, target, name]
        # One record at a time, so that there is time to kill it.
        with subprocess.Popen([*command, "1"], stderr=subprocess.DEVNULL) as process:
            wait_until(lambda: there.end(target) > 10, SECONDS_MAX, "some records were copied")
            assert process.poll() is None, "it exited before it was killed"
            process.kill()
        done = subprocess.run([*command, "100"], capture_output=True, text=True, timeout=SECONDS_MAX)
        assert done.returncode == 0, f"it exited with {done.returncode}: {done.stderr}"
        assert there.read(target, sort=False) == numbers, "the copy differs"

        groups = json.loads(
            run_tool(
                "consumer-groups",
                "--bootstrap-server",
                there.broker.bootstrap,
                "--describe",
                "--group",
                name,
                "--output",
                "json",
            ).stdout
        )
        assert [group["currentOffset"] for group in groups] == [RECORDS], f"its offsets are {groups}"


def test_lines_without_a_transaction(there):
    """console-producer with a transactional id must fail, because it never starts a transaction. Without lines it must exit with 0."""
    words = (
        "console-producer",
        "--bootstrap-server",
        there.broker.bootstrap,
        "--topic",
        "quiet",
        "--command-property",
        "transactional.id=x",
    )
    done = run_tool(*words, stdin="line\n")
    assert done.returncode == 1, f"it exited with {done.returncode}: {done}"
    assert "before completing a call to initTransactions" in done.stderr, f"it exited with {done.returncode}: {done}"
    assert there.end("quiet") == 0, "the line was written"

    from_kafka = there.commands.kafka.call("console-producer", words[1:], "")
    done = run_tool(*words)
    assert (done.returncode, done.stdout) == from_kafka[:2] == (0, ""), f"Kafka: {from_kafka}, Yeoul: {done}"


def test_the_records_of_the_transaction_coordinator(there):
    """Both tools must decode `__transaction_state` alike, from the broker and from its files. It stops the broker, so it comes last."""
    topic = "__transaction_state"
    kafka_internal_topics.read(there.commands, there.broker, topic, dict(kafka_internal_topics.FORMATTERS)[topic])
    there.broker.stop()
    segment = there.broker.data / f"{topic}-0" / f"{0:020}.log"
    kafka_internal_topics.compare(there.commands, "dump-log", ["--files", str(segment), "--transaction-log-decoder"])
