"""The parts of streams groups that need a whole broker: the creation of internal topics, and the feature `streams.version`."""

import tempfile
from contextlib import closing

from tests.harness.broker import Broker
from tests.harness.checks import check, wait_until
from tests.harness.clusters import error_of
from tests.harness.streams_messages import DESCRIBE, HEARTBEAT, joining, missing_topics_detail, subtopology
from tests.harness.wire import Connection

SECONDS_MAX = 60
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


def creates_topics(connection):
    connection.ask("CreateTopics", 7, {"topics": [{"name": "lines", "num_partitions": 2, "replication_factor": 1}]})
    changelog = {"name": "counts", "topic_configs": [{"key": "cleanup.policy", "value": "compact"}]}
    response = join_until(connection, "created", changelog, lambda response: response["active_tasks"])
    check(
        response["active_tasks"] == [{"subtopology_id": "0", "partitions": [0, 1]}], f"the member received {response}"
    )
    resource = {"resource_type": 2, "resource_name": "counts", "configuration_keys": ["cleanup.policy"]}
    (config,) = connection.ask("DescribeConfigs", 4, {"resources": [resource]})["results"][0]["configs"]
    check(config["value"] == "compact", f"the changelog has {config}")


def reports_failures(connection):
    response = join_until(
        connection,
        "failed",
        {"name": "wide", "replication_factor": 3},
        lambda response: "failed" in missing_topics_detail(response),
    )
    expected = "Internal topics are missing: wide; Creation failed: wide (Unable to replicate the partition 3 time(s)"
    check(missing_topics_detail(response).startswith(expected), f"the member received {response}")


def obeys_the_feature(connection):
    update = {"feature": "streams.version", "max_version_level": 0, "upgrade_type": 2}
    response = connection.ask("UpdateFeatures", 2, {"timeout_ms": 30_000, "feature_updates": [update]})
    check(response["error_code"] == 0, f"the downgrade failed: {response}")
    join_until(connection, "created", "counts", lambda response: error_of(response) == "UNSUPPORTED_VERSION")
    (group,) = connection.ask(DESCRIBE, 1, {"group_ids": ["created"]})["groups"]
    check(error_of(group) == "UNSUPPORTED_VERSION", f"the description is {group}")


def run(suite):
    with tempfile.TemporaryDirectory(prefix="yeoul-streams-") as home, Broker(home, properties=PROPERTIES) as broker:
        with closing(Connection(broker.port, seconds=SECONDS_MAX)) as connection:
            suite.step(
                "streams groups: the broker creates internal topics with their settings", creates_topics, connection
            )
            suite.step(
                "streams groups: the status contains the error of a failed creation", reports_failures, connection
            )
            suite.step("streams groups: streams.version 0 disables them", obeys_the_feature, connection)
        suite.last_words_of(broker)
