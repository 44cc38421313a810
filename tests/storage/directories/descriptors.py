"""A lack of file descriptors takes no directory offline. Apache Kafka does that, so only Yeoul runs these tests."""

import contextlib
import resource
import socket
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from tests.harness.broker import Broker
from tests.harness.checks import wait_until
from tests.storage.directories.partitions import count_records, create, produced, works

pytestmark = pytest.mark.yeoul_only

OPEN_FILES_MAX = 96


class LimitedBroker(Broker):
    open_files_max = OPEN_FILES_MAX

    def commands(self):
        storage, server = super().commands()
        return storage, ["prlimit", f"--nofile={self.open_files_max}", *server]


def names_the_limit(broker, event):
    return any(event in line and "LimitNOFILE" in line for line in broker.log.read_text().splitlines())


def test_a_broker_has_more_busy_partitions_than_descriptors(tmp_path):
    """After the restart, a single fetch needs the file of each partition."""
    partitions = range(OPEN_FILES_MAX + 20)
    values = {number: bytes([number]) * 150_000 for number in partitions}
    with LimitedBroker(tmp_path) as broker:
        create(broker, "wide", len(partitions))
        errors = []
        producer = Producer({"bootstrap.servers": broker.bootstrap})
        for number, value in values.items():
            producer.produce("wide", value, partition=number, on_delivery=lambda error, _: errors.append(error))
        assert producer.flush(60) == 0, broker.last_words()
        assert not any(errors)
        broker.stop()

        broker.restart()
        found = {}
        with contextlib.closing(Consumer({"bootstrap.servers": broker.bootstrap, "group.id": "g"})) as consumer:
            consumer.assign([TopicPartition("wide", number, 0) for number in partitions])

            def has_all():
                found.update((it.partition(), it.value()) for it in consumer.consume(len(partitions), 0.1))
                return len(found) == len(values)

            wait_until(has_all, 60, "each partition is read")
        assert found == values
        broker.stop()
    assert "ERROR" not in broker.log.read_text()


def test_connections_leave_descriptors_for_the_files(tmp_path):
    with LimitedBroker(tmp_path) as broker, contextlib.ExitStack() as connections:
        create(broker, "t", 1)
        produced(broker, "t", 0, b"first")
        for _ in range(OPEN_FILES_MAX):
            connections.enter_context(socket.create_connection(("127.0.0.1", broker.port)))
        wait_until(lambda: names_the_limit(broker, "cannot accept a connection"), 30, "a connection is refused")
        broker.stop()


def test_a_broker_without_any_descriptor_waits(tmp_path):
    with LimitedBroker(tmp_path) as broker, ThreadPoolExecutor() as threads:
        create(broker, "t", 1)
        producer = Producer({"bootstrap.servers": broker.bootstrap})
        producer.produce("t", b"first")
        assert producer.flush(30) == 0

        resource.prlimit(broker.pid(), resource.RLIMIT_NOFILE, (3, OPEN_FILES_MAX))
        producer.produce("t", bytes(900_000))
        flushed = threads.submit(producer.flush, 60)
        wait_until(lambda: names_the_limit(broker, "waiting for a free file descriptor"), 60, "the broker waits")

        resource.prlimit(broker.pid(), resource.RLIMIT_NOFILE, (OPEN_FILES_MAX, OPEN_FILES_MAX))
        assert flushed.result() == 0
        wait_until(lambda: works(count_records, broker, "t", 0), 30, "the broker accepts connections")
        assert count_records(broker, "t", 0) == 2
        broker.stop()


def test_a_broker_does_not_start_with_too_few_descriptors(tmp_path):
    broker = LimitedBroker(tmp_path)
    broker.open_files_max = 20
    broker.format()
    done = subprocess.run(
        [*broker.commands()[1], broker.write_properties()], capture_output=True, text=True, timeout=60
    )
    assert done.returncode == 1
    assert "may open only 20 files" in done.stdout + done.stderr
