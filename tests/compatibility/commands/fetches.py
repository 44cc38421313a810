"""Checks the fetch requests of the consumer: within a session they contain only changes (KIP-227)."""

import signal
import socket
import struct
import threading
from contextlib import suppress
from types import SimpleNamespace

import pytest

from tests.compatibility.commands.broker_restarts import Running
from tests.compatibility.commands.tools import Commands
from tests.harness.broker import Broker, receive
from tests.harness.checks import wait_until

SECONDS_MAX = 60
TOPIC, PARTITIONS = "few", 3
FETCH = 1


class Wire:
    """A proxy in front of the broker that records the fetch requests: (session, epoch, topics)."""

    def __init__(self):
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        self.broker_port = None
        self.fetches = []

    def __enter__(self):
        threading.Thread(target=self.accept, daemon=True).start()
        return self

    def __exit__(self, *_):
        # Closing alone would leave the thread in `accept`.
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()

    def accept(self):
        while True:
            try:
                client, _ = self.listener.accept()
            except OSError:
                return
            try:
                broker = socket.create_connection(("127.0.0.1", self.broker_port))
            except OSError:
                client.close()
                continue
            for way in ((self.ask, client, broker), (self.answer, broker, client)):
                threading.Thread(target=self.hand_on, args=way, daemon=True).start()

    def hand_on(self, how, source, target):
        """Forwards bytes until one side closes, and then closes the other."""
        with suppress(OSError):
            while how(source, target):
                pass
        for end in (source, target):
            with suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)

    def ask(self, client, broker):
        (size,) = struct.unpack(">i", receive(client, 4))
        body = receive(client, size)
        self.note(body)
        broker.sendall(struct.pack(">i", size) + body)
        return True

    def answer(self, broker, client):
        data = broker.recv(65536)
        client.sendall(data)
        return data

    def note(self, body):
        """Records the session of a Fetch request, version 12, the newest version with topic names."""
        api, version, _, client_id = struct.unpack_from(">hhih", body)
        if api == FETCH:
            assert version == 12, f"Fetch version {version}"
            # The header ends with its tagged fields. Then follow replica, wait time, minimum size, maximum size and isolation level.
            begin = 10 + max(client_id, 0) + 1 + 4 + 4 + 4 + 4 + 1
            session, number, topics = struct.unpack_from(">iiB", body, begin)
            self.fetches.append((session, number, topics - 1))


@pytest.fixture
def wire():
    with Wire() as wire:
        yield wire


def test_a_consumer_sends_only_changes(tmp_path, wire):
    """A consumer must send all partitions once and then only changes. It must start again when the broker has lost the session, and close
    the session at the end."""
    with Broker(tmp_path, properties={"advertised.listeners": f"PLAINTEXT://127.0.0.1:{wire.port}"}) as broker:
        wire.broker_port = broker.port
        beside = Commands(broker, tmp_path, kafka=None)
        beside.create(TOPIC, PARTITIONS)
        beside.produce(TOPIC, ["one", "two", "three"], "--partitioner", "round-robin")
        through = SimpleNamespace(yeoul=beside.yeoul, broker=SimpleNamespace(bootstrap=f"127.0.0.1:{wire.port}"))
        with Running(through, "console-consumer", "--topic", TOPIC, "--from-beginning") as reader:
            wait_until(lambda: len(reader.lines) == 3, SECONDS_MAX, "three lines were read")
            wait_until(lambda: wire.fetches[-1][2] == 0, SECONDS_MAX, "nothing has changed")
            session = wire.fetches[-1][0]
            # Before the session exists, requests contain all partitions.
            before = [fetch for fetch in wire.fetches if fetch[0] == 0]
            assert before == [(0, 0, 1)], f"the requests were {wire.fetches}"
            assert session != 0, f"the requests were {wire.fetches}"

            numbers = [number for of, number, _ in wire.fetches if of == session]
            assert numbers == list(range(1, len(numbers) + 1)), f"the requests were {wire.fetches}"

            broker.kill()
            broker.start()
            known = len(wire.fetches)
            beside.produce(TOPIC, ["four"])
            wait_until(lambda: len(reader.lines) == 4, SECONDS_MAX, "the fourth line was read")
            anew = [fetch for fetch in wire.fetches[known:] if fetch[1] == 0]
            assert anew, f"the requests were {wire.fetches[known:]}"
            assert anew[0][2] == 1, f"the requests were {wire.fetches[known:]}"
            reader.end(signal.SIGINT)
        session = wire.fetches[-1][0]
        assert wire.fetches[-1][1:] == (-1, 0), f"the last requests were {wire.fetches[-3:]}"
        assert session != 0, f"the last requests were {wire.fetches[-3:]}"
        assert sorted(reader.lines) == ["four", "one", "three", "two"], f"read {reader.lines}"
        broker.stop()
    print(f"{len(wire.fetches)} fetches")


def test_an_idle_partition_does_not_delay_the_large_batches_of_another(commands):
    """Each batch exceeds the limit of its partition. A fetch of only the idle partition would outlast this check."""
    topic, lines = "lopsided", [letter * 2_000 for letter in "abc"]
    commands.create(topic, 2)
    for line in lines:
        commands.produce(topic, [f"key\t{line}"], "--reader-property", "parse.key=true")
    settings = [
        "max.partition.fetch.bytes=1024",
        f"fetch.max.wait.ms={2_000 * SECONDS_MAX}",
        f"request.timeout.ms={3_000 * SECONDS_MAX}",
    ]
    flags = [word for setting in settings for word in ("--command-property", setting)]
    with Running(commands, "console-consumer", "--topic", topic, "--from-beginning", *flags) as reader:
        wait_until(lambda: reader.lines == lines, SECONDS_MAX, "three lines were read")
