"""Signals, and log outputs that accept no more lines. The broker must continue to serve, and must stop cleanly."""

import os
import signal
import socket
import struct
import subprocess

import pytest

from tests.harness.broker import Broker, frame, lists_a_broker, receive
from tests.harness.checks import wait_until

# The tests depend on Yeoul's signals and log. A JVM handles signals differently.
pytestmark = [pytest.mark.area("frames"), pytest.mark.yeoul_only]

ANSWER_SECONDS = 20
# At level `trace` each request logs a line of about 75 bytes. Together they exceed the pipe's buffer and the log's queue.
REQUESTS = 20_000
TRACE = ("--log-level", "trace")


class WithOutput(Broker):
    """A broker whose standard output and standard error are a given file or pipe."""

    def __init__(self, home, output, options=()):
        super().__init__(home)
        self.output = output
        self.options = options

    def spawn(self):
        """Starts the broker with its log on the given output instead of a file."""
        self.log.touch()
        self.process = subprocess.Popen(
            [*self.commands()[1], *self.options, self.write_properties()],
            stdin=subprocess.DEVNULL,
            stdout=self.output,
            stderr=self.output,
        )


def talk(broker, requests):
    """Sends this number of requests, and reads all responses."""
    request, at_once = frame(3, 1, struct.pack(">i", 0)), 500
    with socket.create_connection(("127.0.0.1", broker.port), timeout=ANSWER_SECONDS) as connection:
        for _ in range(requests // at_once):
            connection.sendall(request * at_once)
            (size,) = struct.unpack(">i", receive(connection, 4))
            receive(connection, size + (at_once - 1) * (4 + size))


def serves_and_stops(home, output, options=(), while_serving=lambda broker: None):
    """Checks that the broker responds and stops cleanly after it has logged many lines."""
    with WithOutput(home, output, options) as broker:
        talk(broker, REQUESTS if options else 500)
        while_serving(broker)
        broker.stop()


def test_a_log_on_a_full_disk(tmp_path):
    """The disk that holds the log is full."""
    with open("/dev/full", "wb") as output:
        serves_and_stops(tmp_path, output)


def test_a_log_whose_reader_has_exited(tmp_path):
    """The program that read the log has exited."""
    reading, writing = os.pipe()
    os.close(reading)
    with open(writing, "wb") as output:
        serves_and_stops(tmp_path, output)


def test_a_log_without_a_reader(tmp_path):
    """The program that should read the log does not read. When it reads again, the log states how many lines are missing."""
    reading, writing = os.pipe()

    def read_on(_):
        os.set_blocking(reading, False)
        said = []

        def reports_loss():
            try:
                said.append(os.read(reading, 1 << 20))
            except BlockingIOError:
                return False
            return b"lines of this log were lost" in b"".join(said)[-1_000_000:]

        wait_until(reports_loss, ANSWER_SECONDS, "the log states that lines are missing", pause=0.001)
        os.set_blocking(reading, True)

    with open(writing, "wb") as output, open(reading, "rb"):
        serves_and_stops(tmp_path / "read", output, TRACE, read_on)
    reading, writing = os.pipe()
    with open(writing, "wb") as output, open(reading, "rb"):
        serves_and_stops(tmp_path / "unread", output, TRACE)


@pytest.fixture
def restored_sighup():
    """Lets a test change the handler of SIGHUP, which a new broker inherits."""
    before = signal.getsignal(signal.SIGHUP)
    yield
    signal.signal(signal.SIGHUP, before)


@pytest.mark.usefixtures("restored_sighup")
def test_signals(tmp_path):
    """SIGHUP of a closed terminal stops the broker cleanly. Signals without a meaning for the broker have no effect."""
    signal.signal(signal.SIGHUP, signal.SIG_IGN)
    with Broker(tmp_path / "nohup") as broker:
        broker.process.send_signal(signal.SIGHUP)
        assert lists_a_broker(broker.port), "the broker does not respond after SIGHUP under nohup"
        broker.stop()

    signal.signal(signal.SIGHUP, signal.SIG_DFL)
    with Broker(tmp_path / "signals") as broker:
        for number in (signal.SIGUSR1, signal.SIGUSR2, signal.SIGQUIT, signal.SIGPIPE, signal.SIGALRM, signal.SIGXFSZ):
            broker.process.send_signal(number)
            assert lists_a_broker(broker.port), f"the broker does not respond after signal {number}"
        broker.process.send_signal(signal.SIGHUP)
        code = broker.ended("SIGHUP")
        assert code == 0, f"the broker exited with {code}: {broker.last_words()}"
        assert "stopping" in broker.last_words(), f"the broker exited with {code}: {broker.last_words()}"

        broker.start()
        broker.process.send_signal(signal.SIGINT)
        broker.process.send_signal(signal.SIGINT)
        code = broker.ended("SIGINT, twice")
        assert code == 0, f"the broker exited with {code}: {broker.last_words()}"
