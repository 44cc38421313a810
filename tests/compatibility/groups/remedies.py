"""If a group cannot work, Yeoul's tools and the broker's log name the remedy."""

import subprocess

import pytest

from tests.harness.broker import Broker, yeoul_binary
from tests.harness.checks import wait_until
from tests.harness.commands import yeoul
from tests.harness.logs import spawn_logged

SECONDS_MAX = 60
# A single node cannot create `__share_group_state` with these replicas.
PROPERTIES = {"offsets.topic.num.partitions": 1, "share.coordinator.state.topic.replication.factor": 3}
REMEDY = "share.coordinator.state.topic.replication.factor=1"
SHARE_CONSUMER = "console-share-consumer --topic jobs --group workers"

pytestmark = pytest.mark.yeoul_only


def words_of(broker, line):
    tool, *words = line.split()
    return [tool, "--bootstrap-server", broker.bootstrap, *words]


def output(broker, line):
    """All that a command prints, whether it succeeds or not."""
    done = yeoul(*words_of(broker, line), code=None, seconds=SECONDS_MAX)
    return done.stdout + done.stderr


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    """It has the topic `jobs`."""
    with Broker(tmp_path_factory.mktemp("remedies"), properties=PROPERTIES) as broker:
        assert "Created" in output(broker, "topics --create --topic jobs")
        yield broker


@pytest.fixture(scope="module")
def share_group(broker):
    """A share consumer has joined this group, and has warned that it gets no partitions."""
    log = broker.home / "consumer.log"
    consumer = spawn_logged([yeoul_binary(), *words_of(broker, SHARE_CONSUMER)], log, stdout=subprocess.DEVNULL)
    try:
        wait_until(lambda: "__share_group_state" in log.read_text(), SECONDS_MAX, "the consumer warns", pause=0.2)
    finally:
        consumer.terminate()
        consumer.wait(SECONDS_MAX)
    return "workers"


def test_a_share_consumer_without_partitions_names_the_topic_of_the_share_state(broker, share_group):
    assert REMEDY in broker.log.read_text(), "the log names no remedy"


@pytest.mark.nightly
def test_a_reset_without_the_topic_of_the_share_state_names_the_remedy(broker, share_group):
    """The broker tries for 15 seconds."""
    reset = f"share-groups --reset-offsets --group {share_group} --topic jobs --to-earliest --execute"

    assert REMEDY in output(broker, reset)


def test_a_consumer_that_uses_the_id_of_a_share_group_names_the_right_tool(broker, share_group):
    assert "console-share-consumer" in output(broker, f"console-consumer --topic jobs --group {share_group}")


def test_the_reset_of_a_share_group_counts_all_records_after_the_new_offsets(broker):
    yeoul(*words_of(broker, "produce jobs"), stdin="1\n2\n3\n")

    printed = output(broker, "share-groups --reset-offsets --group others --topic jobs --to-earliest --dry-run")

    assert "finished or not: 3. Unread records to skip: 0." in printed
    printed = output(
        broker,
        "share-groups --reset-offsets --group others --topic jobs --to-datetime 2200-01-01T00:00:00.000 --dry-run",
    )
    assert "finished or not: 0. Unread records to skip: up to 3." in printed


def test_the_tools_and_the_log_name_the_command_that_enables_a_feature(tmp_path):
    with Broker(tmp_path, properties=PROPERTIES) as broker:
        assert "Created" in output(broker, "topics --create --topic jobs")
        assert "was disabled" in output(broker, "features disable --feature share.version --feature streams.version")

        remedy = "--feature share.version=1"
        assert remedy in output(broker, SHARE_CONSUMER)
        wait_until(lambda: remedy in broker.log.read_text(), SECONDS_MAX, "the log names the remedy")

        assert "--feature streams.version=1" in output(broker, "streams-groups --describe --group counter")
