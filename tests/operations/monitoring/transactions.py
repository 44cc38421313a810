"""The metrics, the log and the console consumer explain open and failed transactions."""

import json
import re
import subprocess
from contextlib import closing, suppress

import pytest
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

from tests.harness.batch import TRANSACTIONAL, batch, record
from tests.harness.broker import yeoul_binary
from tests.harness.checks import wait_until
from tests.harness.commands import yeoul
from tests.harness.wire import Connection
from tests.operations.monitoring.seen import ANSWER_SECONDS, GROUP, TOPIC, broker_with_topic, produce, samples, value

ABORT_COMMAND = re.compile(r"hanging transaction.*`yeoul (transactions .*)`")


def open_transaction(broker, name, timeout_ms=900_000):
    producer = Producer(
        {"bootstrap.servers": broker.bootstrap, "transactional.id": name, "transaction.timeout.ms": timeout_ms}
    )
    producer.init_transactions(ANSWER_SECONDS)
    producer.begin_transaction()
    producer.produce(TOPIC, name.encode(), partition=1)
    assert producer.flush(ANSWER_SECONDS) == 0, "the broker did not acknowledge the record"
    return producer


def check_transactions(broker, hanging):
    found = samples(broker)
    lags = [
        value(found, "kafka_cluster_partition_laststableoffsetlag", topic=TOPIC, partition=number) for number in "01"
    ]
    assert lags == [hanging, 1], f"the last stable offsets lag by {lags}"
    assert value(found, "yeoul_transactions", state="Ongoing") == 1, "the coordinator does not count its transaction"
    for name in (
        "kafka_server_replicamanager_partitionswithlatetransactionscount",
        "yeoul_partitions_with_hanging_transactions",
    ):
        assert value(found, name) == hanging, f"{name} is {value(found, name)}"


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    """The first test counts all transactions of this broker, so new tests go behind it."""
    properties = {
        "transaction.partition.verification.enable": "false",
        "transaction.abort.timed.out.transaction.cleanup.interval.ms": "500",
    }
    with broker_with_topic(tmp_path_factory.mktemp("transactions"), properties) as broker:
        yield broker


def test_a_hanging_transaction_is_reported_and_its_command_aborts_it(broker):
    """The broker must report only the transaction that no coordinator knows, and the command in its log must abort it."""
    open_transaction(broker, "slow")
    data = [{"index": 0, "records": batch(record(b"hangs"), attributes=TRANSACTIONAL, producer=(5001, 0, 0))}]

    with closing(Connection(broker.port)) as connection:
        connection.ask(
            "Produce",
            11,
            {"transactional_id": "nobody", "acks": -1, "topic_data": [{"name": TOPIC, "partition_data": data}]},
        )

    wait_until(lambda: ABORT_COMMAND.search(broker.log.read_text()), ANSWER_SECONDS, "the log names the transaction")
    check_transactions(broker, hanging=1)
    [command] = ABORT_COMMAND.findall(broker.log.read_text())
    yeoul(*command.split(), seconds=ANSWER_SECONDS)
    check_transactions(broker, hanging=0)


def test_the_command_does_not_abort_a_part_of_a_live_transaction(broker):
    producer = open_transaction(broker, "live")
    where = ["--bootstrap-server", broker.bootstrap]
    partition = ["--topic", TOPIC, "--partition", 1]
    producers = json.loads(yeoul("transactions", *where, "describe-producers", *partition, "--output", "json").stdout)
    start = max(it["currentTransactionStartOffset"] or 0 for it in producers)

    refusal = yeoul("transactions", *where, "abort", *partition, "--start-offset", start, code=1).stderr

    assert "forceTerminateTransaction" in refusal
    producer.commit_transaction(ANSWER_SECONDS)


def test_the_log_explains_the_errors_of_transactional_producers(broker):
    open_transaction(broker, "slow")
    open_transaction(broker, "slow", 8000)
    with suppress(KafkaException):
        open_transaction(broker, "patient", 900_001)

    for cause in (
        "another producer started with the same id",
        "its timeout is out of range",
        "it exceeded its timeout",
    ):
        wait_until(lambda cause=cause: cause in broker.log.read_text(), ANSWER_SECONDS, f"the log says: {cause}")


def test_the_console_consumer_reports_pending_offsets_and_waits_for_them(broker, stack):
    """The transaction commits the offset of the record that it writes, so the consumer must skip all earlier records."""
    produce(broker, 1)
    settings = {"bootstrap.servers": broker.bootstrap, "group.id": GROUP, "isolation.level": "read_uncommitted"}
    member = stack.enter_context(closing(Consumer(settings)))
    ends = [member.get_watermark_offsets(TopicPartition(TOPIC, index), ANSWER_SECONDS)[1] for index in (0, 1)]
    producer = open_transaction(broker, "pending")
    producer.send_offsets_to_transaction(
        [TopicPartition(TOPIC, index, end) for index, end in enumerate(ends)], member.consumer_group_metadata()
    )
    flags = f"--bootstrap-server {broker.bootstrap} --topic {TOPIC} --group {GROUP} --from-beginning --max-messages 1 --timeout-ms 60000"

    with subprocess.Popen(
        [yeoul_binary(), "consume", *flags.split()], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    ) as consumer:
        assert any("Retrying" in line for line in consumer.stderr), "the consumer did not wait for the transaction"
        producer.commit_transaction(ANSWER_SECONDS)
        read, _ = consumer.communicate(timeout=ANSWER_SECONDS)

    assert read == "pending\n", f"the consumer read {read!r}"
