"""A consumer group (KIP-848) in the middle of a rebalance, with each kind of member and of record."""

from contextlib import closing

from tests.harness.checks import wait_until
from tests.harness.wire import Connection

GROUP, DELETED = "files.consumers", "files.deleted-consumers"
HOUR_MS = 3_600_000
# No member expires during the suite. The racks of a topic's replicas are part of the hash that a group stores.
PROPERTIES = {
    "group.consumer.session.timeout.ms": str(HOUR_MS),
    "group.consumer.max.session.timeout.ms": str(HOUR_MS),
    "group.consumer.assignment.interval.ms": "0",
    "broker.rack": "west",
}
JOIN = {"member_epoch": 0, "rebalance_timeout_ms": HOUR_MS, "topic_partitions": []}


def write(broker, topic, other_topic):
    """A static member is revoking partitions. A classic member and a member with a regular expression wait for them."""
    with closing(Connection(broker.port)) as connection:
        heartbeat(connection, "gone", **JOIN, subscribed_topic_names=[topic], group_id=DELETED)
        heartbeat(connection, "gone", member_epoch=-1, group_id=DELETED)
        connection.ask("DeleteGroups", 2, {"groups_names": [DELETED]})
        first = heartbeat(
            connection, "static", **JOIN, subscribed_topic_names=[topic, other_topic], instance_id="i", rack_id="east"
        )
        subscription = b"\0\0\0\0\0\1" + len(topic).to_bytes(2) + topic.encode() + b"\xff" * 4
        joined = connection.ask(
            "JoinGroup",
            3,
            {
                "group_id": GROUP,
                "session_timeout_ms": 1_800_000,
                "rebalance_timeout_ms": HOUR_MS,
                "protocol_type": "consumer",
                "protocols": [{"name": "range", "metadata": subscription}],
            },
        )
        assert joined["error_code"] == 0, f"the classic member received {joined}"
        heartbeat(connection, "regex", **JOIN, subscribed_topic_regex=f"{topic}|none")
        wait_until(
            lambda: describe(connection)["group_epoch"] == first["member_epoch"] + 2,
            30,
            "the regular expression is resolved",
        )
        heartbeat(connection, "static", member_epoch=first["member_epoch"])


def heartbeat(connection, member, **fields):
    """Sends a heartbeat until it succeeds, because the coordinator may still load."""

    def succeeded():
        response = connection.ask("ConsumerGroupHeartbeat", 1, {"group_id": GROUP, "member_id": member, **fields})
        return response["error_code"] == 0 and response

    return wait_until(succeeded, 30, f"the heartbeat of {member} succeeds")


def describe(connection, group=GROUP):
    return connection.ask("ConsumerGroupDescribe", 1, {"group_ids": [group]})["groups"][0]


def served(broker):
    """The description after a heartbeat, in which the broker compares the stored hash with its topics."""
    with closing(Connection(broker.port)) as connection:
        heartbeat(connection, "static", member_epoch=2)
        group = describe(connection)
        assert group["group_state"] == "Reconciling", f"the group is {group}"
        assert len(group["members"]) == 3, f"the group is {group}"
        assert not describe(connection, DELETED)["group_state"], "a deleted consumer group exists again"
        return in_order(group)


def in_order(value):
    """Sorts all lists, because Apache Kafka returns them in the order of its hash tables."""
    if isinstance(value, dict):
        return {name: in_order(inner) for name, inner in value.items()}
    return sorted(map(in_order, value), key=str) if isinstance(value, list) else value
