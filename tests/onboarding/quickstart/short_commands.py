"""What people type under the name `yeoul`: words in the place of flags, mistyped names, and a producer during an outage."""

import os
import signal
import subprocess

from tests.harness.broker import Broker, yeoul_binary
from tests.harness.checks import check, same, wait_until
from tests.onboarding.quickstart.first_minutes import SECONDS_MAX, WRONG_ADDRESS_SECONDS_MAX, run, yeoul

MISTAKES = [
    ("topics create t --config retension.ms=1", "Did you mean retention.ms?"),
    ("configs --alter --topic greetings --add-config retention.ms=7d", "write retention.ms=604800000"),
    ("topics --describe --topic greeting", "Did you mean 'greetings'?"),
    ("consumer-groups --describe --group reader", "Did you mean 'readers'?"),
    ("share-groups --describe --group nope", "not found"),
]


def plain_words(broker):
    """The short forms must create, write, read and list."""
    def output(line, **more):
        done = yeoul(*line.split(), "--bootstrap-server", broker.bootstrap, **more)
        check(done.returncode == 0, f"{line}: {done}")
        return done.stdout

    output("topics create greetings --partitions 2")
    output("produce greetings", input="hello\n")
    same(output("consume greetings --group readers --from-beginning --max-messages 1"), "hello\n")
    for line, name in (("topics", "greetings"), ("topics list", "greetings"), ("groups", "readers"), ("consumer-groups", "readers")):
        check(name in output(line).split(), f"{line} does not list {name}")


def mistakes(broker):
    """A mistake must get a hint and the exit code 1. Kafka's script must keep Kafka's words."""
    at = ("--bootstrap-server", broker.bootstrap)
    for line, hint in MISTAKES:
        done = yeoul(*line.split(), *at)
        check(done.returncode == 1 and hint in done.stderr and "org.apache" not in done.stderr and not done.stdout, f"{line}: {done}")
    done = run("kafka-consumer-groups.sh", "--describe", "--group", "reader", *at, executable=yeoul_binary())
    check(done.returncode == 0 and "GroupIdNotFoundException" in done.stdout and "mean" not in done.stdout, f"the script: {done}")


def outage(broker):
    """A producer must say that it waits, and end at the first signal."""
    at, errors = ("--bootstrap-server", broker.bootstrap), broker.log.with_name("producer.log")
    command = [yeoul_binary(), "produce", "outage", "--timeout", "0", *at]
    with errors.open("w") as file, subprocess.Popen(command, stdin=subprocess.PIPE, stderr=file, bufsize=0) as producer:
        try:
            producer.stdin.write(b"one\n")
            wait_until(lambda: "outage:0:1" in yeoul("get-offsets", "--topic", "outage", *at).stdout, SECONDS_MAX, "the record is stored")
            os.kill(broker.pid(), signal.SIGSTOP)
            os.waitid(os.P_PID, broker.pid(), os.WSTOPPED | os.WNOWAIT)
            producer.stdin.write(b"two\n")
            wait_until(lambda: "Waiting for the cluster" in errors.read_text(), SECONDS_MAX, "the producer says that it waits")
            producer.send_signal(signal.SIGINT)
            same(producer.wait(WRONG_ADDRESS_SECONDS_MAX), 130)
        finally:
            producer.kill()
            os.kill(broker.pid(), signal.SIGCONT)
    check("not acknowledged" in errors.read_text(), f"it said {errors.read_text()}")


def run_all(suite, home):
    """Runs the checks on one broker."""
    with Broker(home / "short", properties={"num.partitions": "1"}) as broker:
        suite.step("words in the place of flags", plain_words, broker)
        suite.step("hints for mistyped names and values", mistakes, broker)
        suite.step("a producer during an outage", outage, broker)
