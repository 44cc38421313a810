"""Runs Yeoul's `console-producer` and `console-consumer`: codecs, formats, partitioners, group members and signals."""

import array
import fcntl
import json
import signal
import subprocess
import termios
import time

import pytest

from tests.compatibility.commands.cases import KEYED_LINES
from tests.compatibility.commands.tools import SECONDS_MAX, Reader, run
from tests.harness.broker import java, yeoul_binary
from tests.harness.checks import wait_until
from tests.harness.logs import spawn_logged


def partitions_of(commands, topic, count):
    """The partition of each value."""
    lines = commands.consume(topic, count, "--formatter-property", "print.partition=true")
    return {value: int(place.removeprefix("Partition:")) for place, value in (line.split("\t") for line in lines)}


def send_until(commands, topic, condition):
    """Writes lines to all partitions until a condition of the members is true."""

    def once():
        commands.produce(topic, [f"{key}:{key}" for key in range(20)], "--timeout", "0", *KEYED_LINES)
        return condition()

    wait_until(once, SECONDS_MAX, "the members have the expected partitions", pause=0.2)


def is_read(pipe):
    """Whether a pipe is empty."""
    waiting = array.array("i", [0])
    fcntl.ioctl(pipe, termios.FIONREAD, waiting)
    return waiting[0] == 0


def test_every_codec_and_acks_setting(commands):
    """Writes and reads lines with every codec and acks setting."""
    topic, sent = "codecs", []
    commands.create(topic, 1)
    for codec in ("none", "gzip", "snappy", "lz4", "zstd"):
        lines = [f"{codec} {number}" for number in range(50)]
        commands.produce(topic, lines, "--compression-codec", codec)
        sent += lines
    for acks in ("0", "1", "all"):
        lines = [f"acks {acks} {number}" for number in range(50)]
        commands.produce(topic, lines, "--request-required-acks", acks)
        sent += lines

    came = commands.consume(topic, len(sent))
    assert came == sent, f"{len(came)} of {len(sent)} lines were read, or in the wrong order"


def test_100_000_lines(commands, many_lines):
    """Each line must be read once."""
    came = sorted(commands.consume("many", len(many_lines)), key=int)

    assert came == many_lines


def test_input_and_output_formats(commands):
    """Checks that every output format can be read back, and that the error for an invalid line contains its number."""
    commands.create("formats", 1)
    keyed = (*KEYED_LINES, "--key-format", "integer", "--value-format", "hex")
    commands.produce("formats", ["7:00ff", "-1:0a"], *keyed)
    as_sent = commands.consume(
        "formats", 2, "--formatter-property", "print.key=true", "--key-format", "integer", "--value-format", "hex"
    )
    assert as_sent == ["7\t00ff", "-1\t0a"], f"it printed {as_sent}"

    records = [
        json.loads(line)
        for line in commands.consume(
            "formats", 2, "--output", "json", "--key-format", "integer", "--value-format", "base64"
        )
    ]
    told = [(record["offset"], record["key"], record["value"]) for record in records]
    assert told == [(0, 7, "AP8="), (1, -1, "Cg==")], f"it printed {records}"

    command = commands.yeoul(
        "console-producer", "--bootstrap-server", commands.broker.bootstrap, "--topic", "formats", *keyed
    )
    done = run(command, "8:00\nx:00\n")
    assert done.returncode == 1, f"it exited with {done.returncode}: {done.stderr}"
    assert b"Invalid key on line number 2" in done.stderr, f"it exited with {done.returncode}: {done.stderr}"


def test_every_partitioner(commands):
    """Checks every partitioner. librdkafka provides the expected partitions for its own."""
    keys = [f"key-{number}" for number in range(40)]
    lines = [f"{key}:{key}" for key in keys]
    for name in ("crc32", "round-robin", "2"):
        commands.create(f"partitioned-{name}", 4)
        commands.produce(f"partitioned-{name}", lines, *KEYED_LINES, "--partitioner", name)
    commands.create("partitioned-librdkafka", 4)
    flags = "-P -t partitioned-librdkafka -K : -X partitioner=consistent".split()
    run(["kcat", "-b", commands.broker.bootstrap, *flags], "".join(f"{line}\n" for line in lines))

    placed = {
        name: partitions_of(commands, f"partitioned-{name}", len(keys))
        for name in ("crc32", "round-robin", "2", "librdkafka")
    }
    assert placed["crc32"] == placed["librdkafka"], f"crc32: {placed['crc32']}, librdkafka: {placed['librdkafka']}"

    counts = [list(placed["round-robin"].values()).count(partition) for partition in range(4)]
    assert counts == [10] * 4, f"round-robin wrote {counts} records to the partitions"
    assert set(placed["2"].values()) == {2}, f"a fixed partition resulted in {placed['2']}"


def test_a_producer_whose_memory_is_full(commands):
    """When the memory is full, the producer must send batches at once instead of waiting for linger.ms."""
    commands.create("full", 1)
    lines = [f"{number:0100}" for number in range(2_000)]
    begin = time.monotonic()
    commands.produce("full", lines, "--timeout", "30000", "--batch-size", "1000000", "--max-memory-bytes", "30000")
    took = time.monotonic() - begin
    assert commands.consume("full", len(lines)) == lines
    assert took < 20


def test_a_closed_pipe(commands, many_lines):
    """Closes the output of a consumer, which must exit with 0 and without an error."""
    command = commands.yeoul(
        "console-consumer", "--bootstrap-server", commands.broker.bootstrap, "--topic", "many", "--from-beginning"
    )
    process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
    assert process.stdout.readline(), "no line was printed"

    process.stdout.close()
    error = process.stderr.read().decode()
    assert process.wait(SECONDS_MAX) == 0, f"it exited with {process.returncode}: {error[-500:]}"
    assert "panicked" not in error, f"it exited with {process.returncode}: {error[-500:]}"


def test_two_members_of_a_group(commands):
    """Two members share a topic. After SIGINT of one, the other must get all partitions at once."""
    commands.create("shared", 2)
    group = (
        "--topic",
        "shared",
        "--group",
        "sharers",
        "--formatter-property",
        "print.partition=true",
        "--command-property",
        "heartbeat.interval.ms=300",
    )
    with Reader(commands, *group) as first, Reader(commands, *group) as second:
        send_until(
            commands, "shared", lambda: first.partitions() and second.partitions() and first.is_apart_from(second)
        )
        first.stop(signal.SIGINT)
        second.forget()
        begin = time.monotonic()
        send_until(commands, "shared", lambda: second.partitions() == {0, 1})
        took = time.monotonic() - begin
        second.stop(signal.SIGTERM)
    assert took < 20, f"the other member had both partitions only after {took:.0f} s"


@pytest.mark.parametrize("name", ["RoundRobin", "Sticky", "CooperativeSticky"])
def test_members_with_an_assignor(commands, name):
    """Two members of Yeoul's tool share a topic with an assignor, and a member of Kafka's tool joins. All must have equal shares."""
    topic, assignor = (
        f"assigned-{name.lower()}",
        f"partition.assignment.strategy=org.apache.kafka.clients.consumer.{name}Assignor",
    )
    commands.create(topic, 7)
    more = (
        "--topic",
        topic,
        "--group",
        topic,
        "--command-property",
        "heartbeat.interval.ms=300",
        "--command-property",
        assignor,
    )
    command = java(
        ["org.apache.kafka.tools.consumer.ConsoleConsumer", "--bootstrap-server", commands.broker.bootstrap, *more]
    )
    with Reader(commands, *more) as first, Reader(commands, *more) as second:
        wait_until(lambda: commands.sizes(topic) == [3, 4], SECONDS_MAX, "two members share the topic")
        other = spawn_logged(command, commands.home / f"{topic}.log")
        try:
            wait_until(lambda: commands.sizes(topic) == [2, 2, 3], SECONDS_MAX, "three members share the topic")
        finally:
            other.kill()
            other.wait()
        first.stop(signal.SIGTERM)
        second.stop(signal.SIGTERM)


def test_a_producer_that_receives_a_signal(commands):
    """A line that waits in a batch must be sent when a signal arrives."""
    commands.create("interrupted", 1)
    command = commands.yeoul(
        "console-producer",
        "--bootstrap-server",
        commands.broker.bootstrap,
        "--topic",
        "interrupted",
        "--timeout",
        "600000",
    )
    process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
    process.stdin.write(b"waits\n")
    process.stdin.flush()
    # The producer has read the line once it waits for the next.
    wait_until(lambda: is_read(process.stdin), SECONDS_MAX, "the producer has read the line")
    process.send_signal(signal.SIGINT)
    assert process.wait(SECONDS_MAX) == 130, f"it exited with {process.returncode}: {process.stderr.read()[-500:]}"
    assert commands.consume("interrupted", 1) == ["waits"], "the line was not sent"


def test_a_record_that_is_too_large(commands):
    """A record that exceeds the maximum request size must be reported, and the others must be sent."""
    commands.create("large", 1)
    command = commands.yeoul("console-producer", "--bootstrap-server", commands.broker.bootstrap, "--topic", "large")
    done = run(command, "before\n" + "x" * 1_100_000 + "\nafter\n")
    error = done.stderr.decode()
    assert done.returncode == 1, f"it exited with {done.returncode}: {error}"
    assert "1 of 3 records were not delivered" in error, f"it exited with {done.returncode}: {error}"
    assert commands.consume("large", 2) == ["before", "after"], "the other records were not sent"


def test_the_names_of_kafkas_scripts(commands):
    """With the name of one of Kafka's scripts, the program must behave like that tool."""
    commands.create("scripted", 1)
    place = commands.home / "bin"
    done = run([yeoul_binary(), "install-tools", place])
    assert done.returncode == 0, f"install-tools exited with {done.returncode}: {done.stderr}"

    for script in ("kafka-topics.sh", "kafka-topics"):
        done = run([place / script, "--bootstrap-server", commands.broker.bootstrap, "--list"])
        assert b"scripted" in done.stdout.splitlines(), (
            f"{script} exited with {done.returncode}: {done.stdout} {done.stderr}"
        )
    assert run([place / "kafka-topics.sh", "--nonsense"]).returncode == 1, "invalid arguments do not exit with 1"
    assert run([yeoul_binary(), "install-tools", place]).returncode == 0, "it cannot be installed again"
