"""The sides of the survey's comparisons. A side does its job once, checks the result, and returns the job's seconds."""

import os
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass

from bench.doors.commands import Command, run
from bench.doors.inputs import FAST_READS, KOREAN, Input, Site
from tests.harness.checks import check, same
from tests.harness.sql_shell import SECONDS_MAX

Side = Callable[[], float]


@dataclass(frozen=True)
class Job:
    """Yeoul's side for each interface, and the side of their peer."""

    name: str
    doors: dict[str, Side]
    peer_name: str
    peer: Side


def call(action: Callable[[], object], expected: object, times: int = 1) -> Side:
    def side() -> float:
        begin = time.monotonic()
        for _ in range(times):
            same(action(), expected)
        return time.monotonic() - begin

    return side


def command(words: Command, expected: object, result_of: Callable[[bytes], object] = bytes) -> Side:
    def side() -> float:
        use = run(words)
        same(result_of(use.output), expected)
        return use.seconds

    return side


def lines(words: Command, count: int) -> Side:
    return command(words, count, lambda output: output.count(b"\n"))


def plain_read(site: Site, source: Input, topic: str | None = None) -> Side:
    """Prints a short line for each record, because a binary value can contain line breaks."""
    data = site.data(source)
    words = site.kcat(source, topic or data.topic, "-C", f"-c{data.records}", "-e", "-f%S\n", *FAST_READS)
    return lines(words, data.records)


def empty_answer(site: Site) -> Side:
    return call(lambda: site.browser.request("GET", "/health/live").status, 200)


def single_writes(site: Site, value: str, times: int) -> Side:
    """librdkafka waits for the acknowledgement of each record."""
    topic = site.new_topic(1)
    producer = site.shell.producer(log_level=0, **{"linger.ms": 0})

    def write() -> int:
        producer.produce(topic, value)
        return int(producer.flush(SECONDS_MAX))

    write()
    return call(write, 0, times)


def load(site: Site, source: Input, producer: Callable[[str], Command]) -> Side:
    """`producer` gives the command that writes lines to a new topic."""
    data = site.data(source)

    def side() -> float:
        topic = site.new_topic()
        seconds = run(producer(topic), os.environ, data.keyed).seconds
        ends = site.shell.yeoul("get-offsets", "--topic", topic).stdout.split()
        same(sum(int(line.rpartition(b":")[2]) for line in ends), data.records)
        site.shell.admin.delete_topics([topic])[topic].result(SECONDS_MAX)
        return seconds

    return side


def follow(site: Site, reader: Callable[[str], Command]) -> Side:
    """The time from the start of a producer until a running reader has printed all its Korean keys."""
    data = site.data(KOREAN)

    def side() -> float:
        topic = site.new_name()
        # The second record pushes the first through a reader's buffer.
        site.shell.fill(topic, [{"key": "first", "value": "1"}, {"key": "second", "value": "." * 20_000}])
        words: Command = ["timeout", str(SECONDS_MAX), *reader(topic)]
        with subprocess.Popen(words, stdout=subprocess.PIPE) as process, data.keyed.open() as stdin:
            try:
                assert process.stdout
                check(any(b"first" in line for line in process.stdout), "the reader has ended before the first value")

                begin = time.monotonic()
                with subprocess.Popen(site.producer(KOREAN, topic), stdin=stdin):
                    prefix = KOREAN.prefix.encode()
                    seen = 0
                    while seen < data.records and (line := process.stdout.readline()):
                        seen += line.count(prefix)
                    seconds = time.monotonic() - begin
            finally:
                process.terminate()
        same(seen, data.records)
        return seconds

    return side
