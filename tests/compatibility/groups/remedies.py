"""If a group cannot work, Yeoul's tools and the broker's log name the remedy. For Yeoul only."""

import subprocess
import tempfile

from tests.harness.broker import Broker, default_kind, yeoul_binary
from tests.harness.checks import check, wait_until
from tests.harness.suite import NIGHTLY

SECONDS_MAX = 60
# A single node cannot create `__share_group_state` with these replicas.
PROPERTIES = {"offsets.topic.num.partitions": 1, "share.coordinator.state.topic.replication.factor": 3}
SHARE_CONSUMER = "console-share-consumer --topic jobs --group workers"


def command(broker, line):
    tool, *words = line.split()
    return [yeoul_binary(), tool, "--bootstrap-server", f"127.0.0.1:{broker.port}", *words]


def expect(broker, line, text):
    done = subprocess.run(command(broker, line), capture_output=True, text=True, timeout=SECONDS_MAX)
    check(text in done.stdout + done.stderr, f"`{line}` printed no `{text}`: {done.stdout}{done.stderr}")


def explains_the_missing_state_topic(broker):
    expect(broker, "topics --create --topic jobs", "Created")
    with tempfile.NamedTemporaryFile() as errors, open(errors.name) as printed:
        consumer = subprocess.Popen(command(broker, SHARE_CONSUMER), stderr=errors)
        try:
            wait_until(lambda: "__share_group_state" in printed.read(), SECONDS_MAX, "the consumer warns", pause=0.2)
        finally:
            consumer.terminate()
            consumer.wait(SECONDS_MAX)
    remedy = "share.coordinator.state.topic.replication.factor=1"
    check(remedy in broker.log.read_text(), "the log names no remedy")
    # The broker tries for 15 seconds.
    if NIGHTLY:
        expect(broker, "share-groups --reset-offsets --group workers --topic jobs --to-earliest --execute", remedy)


def counts_what_a_share_group_receives(broker):
    subprocess.run(
        command(broker, "produce jobs"), input=b"1\n2\n3\n", capture_output=True, timeout=SECONDS_MAX, check=True
    )
    expect(
        broker,
        "share-groups --reset-offsets --group others --topic jobs --to-earliest --dry-run",
        "finished or not: 3.",
    )


def explains_disabled_features(broker):
    expect(broker, "features disable --feature share.version --feature streams.version", "was disabled")
    expect(broker, SHARE_CONSUMER, "--feature share.version=1")
    wait_until(lambda: "--feature share.version=1" in broker.log.read_text(), SECONDS_MAX, "the log names the remedy")
    expect(broker, "streams-groups --describe --group counter", "--feature streams.version=1")


def run(suite):
    if default_kind() != "yeoul":
        return
    with tempfile.TemporaryDirectory(prefix="yeoul-remedies-") as home, Broker(home, properties=PROPERTIES) as broker:
        suite.step(
            "a share consumer without partitions names the topic of the share state",
            explains_the_missing_state_topic,
            broker,
        )
        suite.step(
            "a consumer that uses the id of a share group names the right tool",
            expect,
            broker,
            "console-consumer --topic jobs --group workers",
            "console-share-consumer",
        )
        suite.step(
            "the reset of a share group counts all records after the new offsets",
            counts_what_a_share_group_receives,
            broker,
        )
        suite.step("the tools and the log name the command that enables a feature", explains_disabled_features, broker)
        suite.last_words_of(broker)
