"""The parts of streams groups that need a whole broker: the creation of internal topics, and the feature `streams.version`."""

from contextlib import closing

import pytest

from tests.harness.broker import Broker
from tests.harness.checks import wait_until
from tests.harness.clusters import error_of
from tests.harness.streams_messages import DESCRIBE, HEARTBEAT, joining, missing_topics_detail, subtopology
from tests.harness.wire import Connection

SECONDS_MAX = 60
UPGRADE, DOWNGRADE = 1, 2
PROPERTIES = {"group.streams.initial.rebalance.delay.ms": 0, "offsets.topic.num.partitions": 1}


def join_until(connection, group, changelog, condition):
    """Repeats the join of a member whose topology has this changelog, and returns the first response that meets the condition."""

    def is_met():
        connection.ask("FindCoordinator", 3, {"key": group})
        response = connection.ask(
            HEARTBEAT, 1, joining(group, "m", [subtopology("0", ["lines"], changelogs=[changelog])])
        )
        return condition(response) and response

    return wait_until(is_met, SECONDS_MAX, f"the member of {group} receives the expected response")


@pytest.fixture(scope="module")
def connection(tmp_path_factory):
    """To a broker with the topic `lines`."""
    with (
        Broker(tmp_path_factory.mktemp("streams-groups"), properties=PROPERTIES) as broker,
        closing(Connection(broker.port, seconds=SECONDS_MAX)) as connection,
    ):
        connection.ask("CreateTopics", 7, {"topics": [{"name": "lines", "num_partitions": 2, "replication_factor": 1}]})
        yield connection


def set_streams_version(connection, level):
    update = {"feature": "streams.version", "max_version_level": level, "upgrade_type": UPGRADE if level else DOWNGRADE}
    response = connection.ask("UpdateFeatures", 2, {"timeout_ms": 30_000, "feature_updates": [update]})
    assert response["error_code"] == 0, f"the change failed: {response}"


def test_the_broker_creates_internal_topics_with_their_settings(connection):
    changelog = {"name": "counts", "topic_configs": [{"key": "cleanup.policy", "value": "compact"}]}

    response = join_until(connection, "created", changelog, lambda response: response["active_tasks"])

    assert response["active_tasks"] == [{"subtopology_id": "0", "partitions": [0, 1]}]
    resource = {"resource_type": 2, "resource_name": "counts", "configuration_keys": ["cleanup.policy"]}
    (config,) = connection.ask("DescribeConfigs", 4, {"resources": [resource]})["results"][0]["configs"]
    assert config["value"] == "compact"


def test_the_status_contains_the_error_of_a_failed_creation(connection):
    changelog = {"name": "wide", "replication_factor": 3}

    response = join_until(connection, "failed", changelog, lambda response: "failed" in missing_topics_detail(response))

    expected = "Internal topics are missing: wide; Creation failed: wide (Unable to replicate the partition 3 time(s)"
    assert missing_topics_detail(response).startswith(expected)


def test_streams_version_0_disables_them(connection, request):
    join_until(connection, "disabled", "sums", lambda response: response["active_tasks"])
    request.addfinalizer(lambda: set_streams_version(connection, 1))

    set_streams_version(connection, 0)

    join_until(connection, "disabled", "sums", lambda response: error_of(response) == "UNSUPPORTED_VERSION")
    (group,) = connection.ask(DESCRIBE, 1, {"group_ids": ["disabled"]})["groups"]
    assert error_of(group) == "UNSUPPORTED_VERSION"
