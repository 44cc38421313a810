"""Tests commands whose output is closed, whose disk is full, that have no input, or that receive a signal."""

import os
import signal
import subprocess
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.compatibility.commands.wrong_servers import OtherServer, by_id
from tests.harness.checks import wait_until
from tests.harness.commands import yeoul

SECONDS_MAX = 30
TOPIC = "ended"
# A topic for the command that must read only its own records.
ALONE = "ended-alone"

# Commands that print something.
PRINTING = [
    ("broker-api-versions",),
    ("client-metrics", "--list"),
    ("cluster", "cluster-id"),
    ("cluster", "list-endpoints"),
    ("configs", "--describe", "--topic", TOPIC, "--all"),
    ("console-consumer", "--topic", TOPIC, "--from-beginning", "--max-messages", "3"),
    ("consumer-groups", "--list", "--state"),
    ("consumer-groups", "--describe", "--all-groups"),
    ("consumer-perf-test", "--topic", TOPIC, "--num-records", "3"),
    ("e2e-latency", "--topic", ALONE, "--num-records", "3", "--producer-acks", "1", "--record-size", "1"),
    ("features", "describe"),
    ("features", "version-mapping"),
    ("get-offsets", "--topic", TOPIC),
    ("groups", "--list"),
    ("leader-election", "--election-type", "preferred", "--topic", TOPIC, "--partition", "0"),
    ("log-dirs", "--describe"),
    ("metadata-quorum", "describe", "--status"),
    ("producer-perf-test", "--topic", TOPIC, "--num-records", "3", "--throughput", "-1", "--record-size", "1"),
    ("share-consumer-perf-test", "--topic", TOPIC, "--num-records", "0"),
    ("topics", "--list"),
    ("topics", "--describe"),
    ("verifiable-consumer", "--topic", TOPIC, "--group-id", "ended", "--max-messages", "3"),
    ("verifiable-producer", "--topic", TOPIC, "--max-messages", "3"),
    ("verifiable-share-consumer", "--topic", TOPIC, "--group-id", "ended-sharing", "--max-messages", "0"),
]
WITHOUT_BROKER = [
    ("storage", "random-uuid"),
    ("storage", "version-mapping"),
    ("completion", "bash"),
    ("topics", "--help"),
    ("--version",),
]
# Commands that wait for a broker, for input or for records until they receive a signal.
WAITING = [
    ("console-consumer", "--topic", TOPIC),
    ("console-consumer", "--topic", TOPIC, "--group", "waiting"),
    ("console-producer", "--topic", TOPIC),
    ("console-share-consumer", "--topic", TOPIC),
    ("consumer-groups", "--describe", "--all-groups", "--watch", "1"),
    ("consumer-perf-test", "--topic", TOPIC, "--num-records", "999999", "--timeout", "60000"),
    ("e2e-latency", "--topic", ALONE, "--num-records", "999999", "--producer-acks", "1", "--record-size", "1"),
    ("producer-perf-test", "--topic", TOPIC, "--num-records", "9", "--throughput", "1", "--record-size", "1"),
    ("share-consumer-perf-test", "--topic", TOPIC, "--num-records", "999999", "--timeout", "60000"),
    ("verifiable-consumer", "--topic", TOPIC, "--group-id", "waiting"),
    ("verifiable-producer", "--topic", TOPIC, "--throughput", "1"),
]
# Commands that wait only for a broker that does not respond.
ASKING = [
    ("broker-api-versions",),
    ("topics", "--list"),
    ("groups", "--list"),
    ("configs", "--describe", "--topic", TOPIC),
]


def line(commands, words, address=None):
    """The command line of a case."""
    if words in WITHOUT_BROKER:
        return commands.yeoul(*words)
    return commands.yeoul(*words, "--bootstrap-server", address or commands.broker.bootstrap)


def all_of(action, cases):
    """Runs a check for every case, several at a time. The first failure counts."""
    with ThreadPoolExecutor(4) as pool:
        for one in [pool.submit(action, words) for words in cases]:
            one.result()


def into_closed_pipe(commands, words):
    """Closes the output. The command must exit with 0 and without an error."""
    reader, writer = os.pipe()
    os.close(reader)
    done = subprocess.run(
        line(commands, words), stdin=subprocess.DEVNULL, stdout=writer, stderr=subprocess.PIPE, timeout=SECONDS_MAX
    )
    os.close(writer)
    error = done.stderr.decode()
    assert done.returncode == 0, f"{words} exited with {done.returncode}: {error}"
    assert "panicked" not in error, f"{words} exited with {done.returncode}: {error}"
    assert "Broken pipe" not in error, f"{words} exited with {done.returncode}: {error}"


def into_full_disk(commands, words):
    """Writes to a full disk. The command must fail with an error."""
    with open("/dev/full", "wb") as full:
        done = subprocess.run(
            line(commands, words), stdin=subprocess.DEVNULL, stdout=full, stderr=subprocess.PIPE, timeout=SECONDS_MAX
        )
    error = done.stderr.decode()
    assert done.returncode == 1, f"{words} exited with {done.returncode}: {error}"
    assert "No space left on device" in error, f"{words} exited with {done.returncode}: {error}"
    assert "panicked" not in error, f"{words} said {error}"


def without_streams(commands, words):
    """Closes standard input, output and error. The command must exit as usual."""
    shell = ["sh", "-c", 'exec "$@" <&- >&- 2>&-', "sh", *line(commands, words)]
    code = subprocess.run(shell, timeout=SECONDS_MAX).returncode
    assert code == 0, f"{words} exited with {code}"


def told_to_stop(commands, words, with_signal, address):
    """Sends a signal. The command must exit soon, with the code for the signal."""
    with tempfile.TemporaryFile("w+") as error:
        process = subprocess.Popen(
            line(commands, words, address), stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, stderr=error
        )
        wait_until(lambda: is_connected(process.pid), SECONDS_MAX, f"{words} is connected to the broker")
        begin = time.monotonic()
        process.send_signal(with_signal)
        code = process.wait(SECONDS_MAX)
        error.seek(0)
        said = error.read()
    # A command without cleanup is ended by the signal itself.
    assert code in (128 + with_signal, -with_signal), f"{words} exited with {code}: {said[-500:]}"
    assert time.monotonic() - begin < 20, f"{words} took {time.monotonic() - begin:.1f} s: {said[-500:]}"
    assert "panicked" not in said, f"{words} took {time.monotonic() - begin:.1f} s: {said[-500:]}"


def is_connected(pid):
    """Whether a process has a connected socket."""
    try:
        sockets = {os.readlink(f"/proc/{pid}/fd/{fd}") for fd in os.listdir(f"/proc/{pid}/fd")}
        with open(f"/proc/{pid}/net/tcp") as table:
            rows = [row.split() for row in table.readlines()[1:]]
    except OSError:
        return False
    return any(row[3] == "01" and f"socket:[{row[9]}]" in sockets for row in rows)


@pytest.fixture(scope="module")
def prepared(commands):
    """Gives each command something to print."""
    commands.create(TOPIC, 1)
    commands.create(ALONE, 1)
    commands.produce(TOPIC, [str(number) for number in range(10)])
    commands.consume(TOPIC, 10, "--group", "there")
    yeoul(
        "client-metrics",
        "--bootstrap-server",
        commands.broker.bootstrap,
        "--alter",
        "--name",
        TOPIC,
        "--metrics",
        "org",
    )


@pytest.fixture(params=[signal.SIGINT, signal.SIGTERM], ids=lambda it: it.name)
def with_signal(request):
    # A shell starts background processes with SIGINT ignored, and the commands would inherit that.
    previous = signal.signal(signal.SIGINT, signal.default_int_handler)
    yield request.param
    signal.signal(signal.SIGINT, previous)


def test_every_command_with_a_closed_pipe(commands, prepared):
    all_of(lambda words: into_closed_pipe(commands, words), [*PRINTING, *WITHOUT_BROKER])


def test_every_command_with_a_full_disk(commands, prepared):
    all_of(lambda words: into_full_disk(commands, words), [*PRINTING, *WITHOUT_BROKER])


def test_every_command_without_standard_streams(commands, prepared):
    all_of(lambda words: without_streams(commands, words), [*PRINTING, *WITHOUT_BROKER])


def test_a_signal_while_waiting(commands, prepared, with_signal):
    all_of(lambda words: told_to_stop(commands, words, with_signal, None), WAITING)


def test_a_signal_before_a_response(commands, with_signal):
    """Sends a signal while the broker does not respond."""
    with OtherServer(by_id(lambda it: b"")) as silent:
        all_of(lambda words: told_to_stop(commands, words, with_signal, silent.address), [*WAITING, *ASKING])
