"""Kafka Streams counts words with `exactly_once_v2`.

Its counts must be exact after each kill of the broker or the application, and after a switch between the classic protocol
and streams groups (KIP-1071).
"""

import shutil
from contextlib import closing

import pytest
from confluent_kafka import TopicPartition
from confluent_kafka.admin import ConfigResource

from tests.harness.checks import wait_until
from tests.harness.isolation import read_committed
from tests.harness.wire import Connection
from tests.harness.word_count import (
    APPLICATION,
    CHANGELOG,
    PARTITIONS,
    PATIENCE_SECONDS,
    REPARTITION,
    STREAMS_PROTOCOL,
    WordCount,
)

PROTOCOLS = {"classic": [], "streams": STREAMS_PROTOCOL}


def is_running(job):
    return job.application.process.poll() is None


def group_of(job):
    """The type and the state of the application's group."""
    with closing(Connection(job.broker.port)) as connection:
        groups = connection.ask("ListGroups", 5, {})["groups"]
    return next((group["group_type"], group["group_state"]) for group in groups if group["group_id"] == APPLICATION)


def start_with(job, protocol):
    """Only an empty group changes its protocol. The application must continue at its committed offsets."""
    wait_until(lambda: group_of(job)[1] == "Empty", PATIENCE_SECONDS, "the group is empty", pause=0.2)
    job.application = job.instance("word-count", *PROTOCOLS[protocol])
    print(job.start())


def run_with(job, protocol):
    start_with(job, protocol)
    stable = (protocol, "Stable")
    wait_until(lambda: group_of(job) == stable, PATIENCE_SECONDS, f"the group is a stable {protocol} group", pause=0.2)
    job.stop()


@pytest.fixture(scope="module")
def shared_job(shared_broker, tmp_path_factory):
    with closing(WordCount(tmp_path_factory.mktemp("streams"), shared_broker)) as job:
        job.create()
        yield job


@pytest.fixture
def job(shared_job):
    """The application runs, and has counted words."""
    if not is_running(shared_job):
        start_with(shared_job, "classic")
    return shared_job


@pytest.fixture
def stopped_job(shared_job):
    """The application has counted words, and has stopped."""
    if is_running(shared_job):
        shared_job.stop()
    return shared_job


def test_counts_words_exactly_once(job):
    assert job.counts() == job.expected


def test_creates_its_internal_topics(job):
    """Streams also deletes the words of the repartition topic after it has counted them."""

    def policy_of(topic):
        (configs,) = job.admin.describe_configs([ConfigResource(ConfigResource.Type.TOPIC, topic)]).values()
        return configs.result(30)["cleanup.policy"].value

    def has_deleted():
        return job.consumer.get_watermark_offsets(TopicPartition(REPARTITION, 0), 10)[0] > 0

    assert policy_of(REPARTITION) == "delete"
    assert policy_of(CHANGELOG) == "compact"
    wait_until(has_deleted, PATIENCE_SECONDS, "Streams deletes counted words")


def test_continues_after_kill_9_of_the_broker(job, broker):
    job.kill_while_counting(broker)
    broker.restart()
    job.write()

    print(job.check_counts())


def test_the_broker_compacts_the_changelog(job):
    def is_compacted():
        return len(list(read_committed(job.broker.bootstrap, CHANGELOG, PARTITIONS))) < job.expected.total()

    wait_until(is_compacted, PATIENCE_SECONDS, "the broker compacts the changelog", pause=1)


@pytest.mark.nightly
def test_restores_its_state_from_the_changelog_after_kill_9(job):
    job.kill_while_counting(job.application)
    shutil.rmtree(job.state)

    print(job.start())


@pytest.mark.nightly
def test_continues_after_kill_9_of_the_application(job):
    """The local state remains, and can contain uncommitted counts."""
    job.kill_while_counting(job.application)

    print(job.start())


def test_stops_cleanly(job):
    job.stop()


def test_continues_with_group_protocol_streams(stopped_job):
    run_with(stopped_job, "streams")


@pytest.mark.nightly
def test_returns_to_the_classic_protocol(stopped_job):
    if group_of(stopped_job)[0] != "streams":
        run_with(stopped_job, "streams")

    run_with(stopped_job, "classic")
