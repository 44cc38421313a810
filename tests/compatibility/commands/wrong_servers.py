"""Runs the tools on addresses without a broker, with an old broker, or with another server. They must fail in time, with an error that
explains it."""

import random
import socket
import struct
import subprocess
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.compatibility.commands.cases import Case
from tests.harness.broker import receive, yeoul_binary
from tests.harness.ports import reserve_port

SECONDS_MAX = 20
# Settings with short timeouts, and the resulting time limit.
SETTINGS = "default.api.timeout.ms=1200\nmax.block.ms=1200\nrequest.timeout.ms=600\n"
GIVES_UP_IN = 15
# Memory that a client may use in addition to its usual memory. A response that claims to be large must not use more.
MEMORY_MIB_MAX = 100
# Runs a command with a time limit, and writes its peak memory to a file. That peak starts at the size of the parent, so pytest is too large.
MEASURE = f"""
import os, signal, sys
pid = os.posix_spawn(sys.argv[2], sys.argv[2:], os.environ, setsigdef=[signal.SIGPIPE])
signal.signal(signal.SIGALRM, lambda *_: os.kill(pid, signal.SIGKILL))
signal.alarm({SECONDS_MAX})
_, status, usage = os.wait4(pid, 0)
with open(sys.argv[1], "w") as file:
    file.write(str(usage.ru_maxrss))
sys.exit(os.waitstatus_to_exitcode(status))
"""
UNSUPPORTED_VERSION = 35
API_VERSIONS, METADATA = 18, 3


def frame(body):
    """Encodes a response with its length."""
    return struct.pack(">i", len(body)) + body


def api_versions(correlation, count=1):
    """Encodes a response to ApiVersions v3 with one API, or with a false number of APIs."""
    varint = b""
    claimed = count + 1
    while claimed > 127:
        varint, claimed = varint + bytes([claimed & 127 | 128]), claimed >> 7
    varint += bytes([claimed])
    return (
        struct.pack(">ih", correlation, 0)
        + varint
        + struct.pack(">hhhB", API_VERSIONS, 0, 3, 0)
        + struct.pack(">iB", 0, 0)
    )


# The responses of other servers to a request with this correlation id. Empty bytes mean no response; None closes the connection.
SAYS = {
    "HTTP": (
        lambda it: b"HTTP/1.1 400 Bad Request\r\nContent-Length: 0\r\n\r\n",
        "does not speak Kafka's protocol: it responds with HTTP",
    ),
    "TLS": (lambda it: b"\x15\x03\x03\x00\x02\x02\x46", "responds with TLS. Set security.protocol=SSL or SASL_SSL"),
    "random bytes": (
        lambda it: b"\xff" + random.Random(it).randbytes(99),
        "does not speak Kafka's protocol: its response begins with",
    ),
    "a length of 2 GiB": (
        lambda it: struct.pack(">i", 2**31 - 1) + bytes(99),
        "its response begins with the bytes [7f, ff, ff, ff]",
    ),
    "a response to another request": (lambda it: frame(api_versions(it + 7)), "it sent a response without a request"),
    "an array that is longer than the response": (
        lambda it: frame(api_versions(it, 2**31 - 2)),
        "cannot decode the broker's response",
    ),
    "an incomplete response": (lambda it: frame(api_versions(it)[:-5]), "cannot decode the broker's response"),
    "no response": (lambda it: b"", "no response to ApiVersions within 600 ms"),
    "an announced size of 100 MiB without data": (
        lambda it: struct.pack(">i", 100 << 20),
        "no response to ApiVersions within 600 ms",
    ),
    "a connection that closes during the response": (lambda it: frame(api_versions(it))[:9] + b"HANG UP", "was lost"),
    "a connection that closes without a response": (lambda it: b"HANG UP", "was lost"),
}


class OtherServer:
    """A server that responds to every request with a function. As a context, it ends with the block."""

    def __init__(self, says, pause=0):
        self.says, self.pause = says, pause
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.address = "127.0.0.1:%d" % self.listener.getsockname()[1]

    def __enter__(self):
        threading.Thread(target=self.accept, daemon=True).start()
        return self

    def accept(self):
        while True:
            try:
                connection, _ = self.listener.accept()
            except OSError:
                return
            threading.Thread(target=self.serve, args=(connection,), daemon=True).start()

    def serve(self, connection):
        with connection:
            try:
                while self.answer(connection):
                    pass
            except OSError:
                pass

    def answer(self, connection):
        """Reads a request and responds. Returns false at the end of the connection."""
        (size,) = struct.unpack(">i", receive(connection, 4))
        request = receive(connection, size)
        said, hangs_up, _ = self.says(request).partition(b"HANG UP")
        if not self.pause:
            connection.sendall(said)
        for at in range(len(said) if self.pause else 0):
            connection.sendall(said[at : at + 1])
            time.sleep(self.pause)
        return not hangs_up

    def __exit__(self, *_):
        # Closing alone would leave the thread in `accept`.
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()


def by_id(says):
    """A function that needs only the correlation id to respond."""
    return lambda request: says(*struct.unpack_from(">i", request, 4))


def old_broker(request):
    """A broker that supports only the first versions of ApiVersions and Metadata, and has two topics."""
    key, version, correlation = struct.unpack_from(">hhi", request)
    if key == API_VERSIONS:
        ranges = struct.pack(">hhhhhh", API_VERSIONS, 0, 0, METADATA, 0, 4)
        return frame(struct.pack(">ihi", correlation, UNSUPPORTED_VERSION if version else 0, 2) + ranges)
    assert (key, version) == (METADATA, 4), f"API {key} was requested in version {version}"
    topics = b"".join(struct.pack(">hh", 0, len(name)) + name + struct.pack(">bi", 0, 0) for name in (b"old", b"older"))
    return frame(struct.pack(">iiihii", correlation, 0, 0, -1, -1, 2) + topics)


@pytest.fixture
def settings(tmp_path):
    """A file that makes a client give up soon."""
    path = tmp_path / "gives-up.properties"
    path.write_text(SETTINGS)
    return path


def ended(settings, tool, address, *words):
    """Runs a tool. Returns exit code, output, errors, seconds, and its memory in MiB."""
    command = [yeoul_binary(), tool, *words, "--bootstrap-server", address, "--command-config", settings]
    begin = time.monotonic()
    with tempfile.NamedTemporaryFile("r") as kib:
        measured = [sys.executable, "-ISc", MEASURE, kib.name, *command]
        done = subprocess.run(measured, stdin=subprocess.DEVNULL, capture_output=True, text=True)
        return done.returncode, done.stdout, done.stderr, time.monotonic() - begin, int(kib.read()) / 1024


def told(settings, sentence, tool, address, *words):
    """The tool must exit with 1 and this error, in time, and without much memory."""
    code, out, error, seconds, mib = ended(settings, tool, address, *words)
    assert code == 1, f"{tool} exited with {code}: {error[-500:]} {out[-500:]}"
    assert sentence in out + error, f"{tool} exited with {code}: {error[-500:]} {out[-500:]}"
    assert "panicked" not in error, f"{tool} took {seconds:.1f} s: {error[-500:]}"
    assert seconds < GIVES_UP_IN, f"{tool} took {seconds:.1f} s: {error[-500:]}"
    assert mib < MEMORY_MIB_MAX, f"{tool} took {mib:.0f} MiB"


@pytest.mark.parametrize("answer", SAYS)
def test_instead_of_a_broker(settings, answer):
    says, sentence = SAYS[answer]
    with OtherServer(by_id(says)) as it:
        told(settings, sentence, "topics", it.address, "--list")


def test_instead_of_a_broker_one_byte_per_second(settings):
    with OtherServer(by_id(lambda it: frame(api_versions(it))), pause=1) as it:
        told(settings, "no response to ApiVersions within 600 ms", "topics", it.address, "--list")


TOOLS = [
    ("broker-api-versions",),
    ("client-metrics", "--list"),
    ("cluster", "cluster-id"),
    ("configs", "--describe", "--topic", "t"),
    ("console-consumer", "--topic", "t"),
    ("console-producer", "--topic", "t"),
    ("console-share-consumer", "--topic", "t"),
    ("consumer-perf-test", "--topic", "t", "--num-records", "1"),
    ("e2e-latency", "--topic", "t", "--num-records", "1", "--producer-acks", "1", "--record-size", "1"),
    ("features", "describe"),
    ("get-offsets", "--topic", "t"),
    ("groups", "--list"),
    ("leader-election", "--election-type", "preferred", "--all-topic-partitions"),
    ("log-dirs", "--describe"),
    ("metadata-quorum", "describe", "--status"),
    ("producer-perf-test", "--topic", "t", "--num-records", "1", "--throughput", "-1", "--record-size", "1"),
    ("share-consumer-perf-test", "--topic", "t", "--num-records", "1"),
    ("topics", "--describe"),
    ("transactions", "list"),
    ("verifiable-consumer", "--topic", "t", "--group-id", "g", "--max-messages", "1"),
    ("verifiable-share-consumer", "--topic", "t", "--group-id", "g"),
]


def of_all(settings, sentence, address, tools):
    """Runs these tools at the same time. Each must exit with 1 and this error."""
    with ThreadPoolExecutor(len(tools)) as pool:
        for one in [pool.submit(told, settings, sentence, tool, address, *words) for tool, *words in tools]:
            one.result()


def test_every_tool_with_another_server(settings):
    """Every tool must report that the server is not a broker, including consumers, which usually wait for an unavailable broker."""
    with OtherServer(by_id(SAYS["HTTP"][0])) as it:
        of_all(settings, "it responds with HTTP", it.address, TOOLS)


def test_every_tool_without_a_server(settings):
    """Without a server, tools that write or query must fail in time."""
    patient = (
        "console-consumer",
        "consumer-perf-test",
        "verifiable-consumer",
        "verifiable-producer",
        "console-share-consumer",
        "share-consumer-perf-test",
        "verifiable-share-consumer",
    )
    of_all(
        settings, "cannot connect", f"127.0.0.1:{reserve_port()}", [tool for tool in TOOLS if tool[0] not in patient]
    )


def test_a_consumer_without_a_server(settings):
    """Without a server, consumers must wait. With a timeout they must exit with 0, as Kafka's do."""
    nowhere = f"127.0.0.1:{reserve_port()}"
    code, out, error, seconds, _ = ended(settings, "console-consumer", nowhere, "--topic", "t", "--timeout-ms", "1500")
    assert code == 0, f"it exited with {code}: {error[-500:]}"
    assert "Processed a total of 0 messages" in error, f"it exited with {code}: {error[-500:]}"
    assert "cannot connect" in error, f"it ended after {seconds:.1f} s: {error[-500:]}"
    assert 1.4 < seconds < GIVES_UP_IN, f"it ended after {seconds:.1f} s: {error[-500:]}"


def test_an_old_broker(settings):
    """A broker with only the oldest versions must work, and missing APIs must be reported."""
    with OtherServer(old_broker) as it:
        code, out, error, *_ = ended(settings, "topics", it.address, "--list")
        assert (code, out) == (0, "old\nolder\n"), f"it exited with {code}: {out} {error[-500:]}"
        told(
            settings,
            "The node does not support DESCRIBE_CONFIGS",
            "configs",
            it.address,
            "--describe",
            "--topic",
            "old",
        )


def test_a_list_with_an_unavailable_server(commands, line_topics, settings):
    """An unavailable or invalid server in the list must not matter if another server responds."""
    with OtherServer(by_id(SAYS["HTTP"][0])) as it:
        for other in (f"127.0.0.1:{reserve_port()}", it.address, "nobody.invalid:9092"):
            for servers in (f"{other},{commands.broker.bootstrap}", f"{commands.broker.bootstrap},{other}"):
                code, out, error, seconds, _ = ended(settings, "topics", servers, "--list")
                assert code == 0, f"{servers} exited with {code} in {seconds:.1f} s: {error}"
                assert out, f"{servers} exited with {code} in {seconds:.1f} s: {error}"
                assert seconds < GIVES_UP_IN, f"{servers} exited with {code} in {seconds:.1f} s: {error}"


# Invalid addresses, which must fail at once. Kafka's tools try to connect to the last two for a minute.
ADDRESSES = ["nobody.invalid:9092", "nowhere", "127.0.0.1:99999", " ", ":9092", "127.0.0.1:0"]


@pytest.mark.parametrize("address", ADDRESSES)
def test_an_invalid_address(commands, settings, address):
    """Yeoul's tool must explain the error, and exit with the same code as Kafka's."""
    sentence = (
        "No resolvable bootstrap urls"
        if address in (" ", ADDRESSES[0])
        else f"`{address}` is not of the form host:port"
    )
    told(settings, sentence, "topics", address, "--list")
    if address not in ADDRESSES[-2:]:
        case = Case("", "cluster", "cluster-id --bootstrap-server " + address.replace(" ", "~"))
        (_, from_kafka), (_, from_yeoul) = commands.answers(case)
        assert from_kafka[:2] == from_yeoul[:2] == (1, ""), f"Kafka: {from_kafka}, Yeoul: {from_yeoul}"
