"""Tests group members whose output is not read, so that they block in the middle of a line."""

import array
import fcntl
import json
import signal
import subprocess
import termios
import threading
import time

from tests.harness.broker import Runner
from tests.harness.checks import wait_until

SECONDS_MAX = 60
TOPIC = "absent"
PARTITIONS = 2
# A poll returns more bytes than a pipe can hold.
LINES = [f"{number:05}-{'x' * 200}" for number in range(2_000)]
PIPE_BYTES_MIN = 60_000
SESSION_SECONDS = 6
# After a kill, Apache Kafka loads its groups and starts their session timers. But it opens its port only after its old registration has
# expired, which takes 9 s (broker.session.timeout.ms). No client can keep a shorter session.
KAFKA_RESTART_SESSION_SECONDS = 15
AWAY_SECONDS_MAX = 7
AWAY = f"max.poll.interval.ms={AWAY_SECONDS_MAX * 1000}"
OUT = "more than max.poll.interval.ms"
# The coordinator determines the session timeout of the consumer protocol.
QUICK = {
    "group.consumer.min.session.timeout.ms": "6000",
    "group.consumer.session.timeout.ms": str(SESSION_SECONDS * 1000),
}
SESSION = {"classic": [f"session.timeout.ms={SESSION_SECONDS * 1000}", "heartbeat.interval.ms=300"], "consumer": []}
# Kafka's tools run one at a time.
ONE_AT_A_TIME = threading.Lock()


class Busy(Runner):
    """A console-consumer whose output is not read until `drain` is called."""

    def __init__(self, commands, group, protocol, *settings):
        properties = [word for one in (f"group.protocol={protocol}", *settings) for word in ("--command-property", one)]
        command = commands.yeoul(
            "console-consumer",
            "--bootstrap-server",
            commands.broker.bootstrap,
            "--topic",
            TOPIC,
            "--group",
            group,
            "--from-beginning",
            *properties,
        )
        self.begin = time.monotonic()
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        self.lines, self.said, self.threads = [], [], []
        self.read(self.process.stderr, self.said)

    def read(self, pipe, lines):
        def all_of_it():
            for line in pipe:
                lines.append(line.rstrip("\n"))

        self.threads.append(threading.Thread(target=all_of_it, daemon=True))
        self.threads[-1].start()

    def drain(self):
        """Starts to read its output."""
        self.read(self.process.stdout, self.lines)

    def is_blocked(self):
        """Whether its pipe is full."""
        waiting = array.array("i", [0])
        fcntl.ioctl(self.process.stdout, termios.FIONREAD, waiting)
        return waiting[0] >= PIPE_BYTES_MIN

    def is_out(self):
        """Whether it has reported that it exceeded max.poll.interval.ms."""
        return any(OUT in line for line in list(self.said))

    def stop(self):
        """Sends SIGINT, on which it must exit normally."""
        self.process.send_signal(signal.SIGINT)
        self.end()

    def end(self):
        """Checks that it exited after the signal without errors."""
        code = self.process.wait(SECONDS_MAX)
        for thread in self.threads:
            thread.join(SECONDS_MAX)
        said = [line for line in self.said if "panicked" in line or "could not leave its group" in line]
        assert code == 128 + signal.SIGINT, f"it exited with {code}: {self.said[-3:]}"
        assert not said, f"it exited with {code}: {self.said[-3:]}"


def fill_topic(commands):
    commands.create(TOPIC, PARTITIONS)
    commands.produce(TOPIC, LINES)


def blocked(commands, group, protocol, *settings):
    """Starts a member and waits until it blocks in the middle of a line."""
    member = Busy(commands, group, protocol, *settings)
    wait_until(member.is_blocked, SECONDS_MAX, f"the pipe is full: {member.said[-3:]}")
    return member


def ids(commands, group):
    """The member ids, from Yeoul's tool."""
    return sorted(member["consumerId"] for member in commands.members(group))


def outlives(commands, group, before, session_seconds=SESSION_SECONDS):
    """Checks that the group keeps its only member for longer than the session timeout."""
    begin = time.monotonic()

    def is_session_over():
        assert ids(commands, group) == before, f"the members are {ids(commands, group)}, not {before}"
        assert len(before) == 1, f"the members are {ids(commands, group)}, not {before}"
        return time.monotonic() > begin + 1.5 * session_seconds

    wait_until(is_session_over, SECONDS_MAX, "the session timeout has passed")


def stays(commands, protocol):
    """A blocked member keeps its session, and a rebalance that starts meanwhile waits for it."""
    group = f"stays-{protocol}"
    with blocked(commands, group, protocol, *SESSION[protocol]) as first:
        before = ids(commands, group)
        outlives(commands, group, before)
        with ONE_AT_A_TIME:
            words = ["--bootstrap-server", commands.broker.bootstrap, "--describe", "--members", "--group", group]
            _, from_kafka, error = commands.kafka.call("consumer-groups", words, "")
        assert before[0] in from_kafka, f"Kafka's tool printed {from_kafka} {error}"
        with Busy(commands, group, protocol, *SESSION[protocol]) as second:
            second.drain()
            wait_until(lambda: len(ids(commands, group)) == 2, SECONDS_MAX, "the group has two members")
            assert before[0] in ids(commands, group), "the first member is still in the group"

            first.drain()
            wait_until(lambda: commands.sizes(group) == [1, 1], SECONDS_MAX, "both members have partitions")
            wait_until(lambda: sorted(first.lines + second.lines) == LINES, SECONDS_MAX, "every line was printed once")
            assert not first.is_out(), f"it printed {first.said} {second.said}"
            assert not second.is_out(), f"it printed {first.said} {second.said}"

            second.stop()
            first.stop()


def goes(commands, protocol):
    """A member that is blocked for too long leaves the group, and joins again when its output is read."""
    group = f"goes-{protocol}"
    with blocked(commands, group, protocol, AWAY) as member:
        before = ids(commands, group)
        wait_until(lambda: not commands.members(group), SECONDS_MAX, "the member has left")
        took = time.monotonic() - member.begin
        assert len(before) == 1, f"{before} left after {took:.1f} s"
        assert AWAY_SECONDS_MAX <= took < 30, f"{before} left after {took:.1f} s"

        wait_until(member.is_out, SECONDS_MAX, "the member reports the timeout")
        member.drain()
        wait_until(lambda: set(member.lines) == set(LINES), SECONDS_MAX, "all lines were printed")
        wait_until(lambda: len(ids(commands, group)) == 1, SECONDS_MAX, "the member has joined again")
        member.stop()
        assert sorted(set(member.lines)) == LINES, f"{len(set(member.lines))} lines are there"
        assert not commands.members(group), "the member has not left the group"

        rows = json.loads(commands.json("consumer-groups", "--describe", "--group", group).stdout)
        committed = sum(row["currentOffset"] or 0 for row in rows)
        assert committed == len(LINES), f"{committed} of {len(LINES)} records are committed"


def falls_silent(commands, protocol):
    """A blocked static member does not leave. It keeps its partitions until its session expires."""
    group = f"silent-{protocol}"
    with blocked(commands, group, protocol, AWAY, f"group.instance.id={group}") as member:
        wait_until(member.is_out, SECONDS_MAX, "the member reports the timeout")
        assert len(commands.members(group)) == 1, "the static member has left the group"
        member.drain()
        wait_until(lambda: set(member.lines) == set(LINES), SECONDS_MAX, "all lines were printed")
        wait_until(lambda: commands.sizes(group) == [PARTITIONS], SECONDS_MAX, "the member has its partitions again")
        member.stop()


def interrupted(commands, protocol):
    """SIGINT in the middle of a line: complete lines are committed, and the next member prints the rest."""
    group = f"cut-{protocol}"
    with blocked(commands, group, protocol) as first:
        first.process.send_signal(signal.SIGINT)
        first.drain()
        first.end()
    assert not commands.members(group), "the member has not left the group"
    with Busy(commands, group, protocol) as second:
        second.drain()
        wait_until(lambda: commands.members(group), SECONDS_MAX, "the next consumer is a member")
        wait_until(lambda: sorted(first.lines + second.lines) == LINES, SECONDS_MAX, "every line was printed once")
        second.stop()


def test_the_broker_is_killed_under_a_member_whose_output_is_not_read(commands):
    """Kills and restarts the broker under a blocked member, which must stay in the group."""
    fill_topic(commands)
    group = "survives"
    session_seconds = KAFKA_RESTART_SESSION_SECONDS if commands.broker.is_apache_kafka() else SESSION_SECONDS
    with blocked(
        commands, group, "classic", f"session.timeout.ms={session_seconds * 1000}", "heartbeat.interval.ms=300"
    ) as member:
        before = ids(commands, group)
        commands.broker.kill()
        commands.broker.restart()
        describe = ("consumer-groups", "--describe", "--group", group, "--members")
        wait_until(lambda: commands.json(*describe).returncode == 0, SECONDS_MAX, "the group is available again")
        outlives(commands, group, before, session_seconds)
        member.drain()
        wait_until(lambda: sorted(member.lines) == LINES, SECONDS_MAX, "every line was printed once")
        member.stop()
