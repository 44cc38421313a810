"""A streams group (KIP-1071) in the middle of a rebalance, with each kind of record."""

from contextlib import closing

from tests.harness.checks import wait_until
from tests.harness.streams_messages import DESCRIBE, HEARTBEAT, joining, subtopology
from tests.harness.wire import Connection
from tests.storage.files.consumer_group import HOUR_MS, in_order

GROUP, DELETED = "files.streams", "files.deleted-streams"
PROPERTIES = {
    "group.streams.session.timeout.ms": str(HOUR_MS),
    "group.streams.max.session.timeout.ms": str(HOUR_MS),
    "group.streams.assignment.interval.ms": "0",
    "group.streams.initial.rebalance.delay.ms": "0",
    "group.streams.num.standby.replicas": "1",
}


def write(broker, topic):
    """A static member is revoking active tasks, and keeps them as standby tasks. Another member waits for them."""
    topology = [subtopology("0", [topic], changelogs=[topic], copartition_groups=[{"source_topics": [0]}])]
    with closing(Connection(broker.port)) as connection:
        heartbeat(connection, **joining(DELETED, "gone", topology))
        heartbeat(connection, group_id=DELETED, member_id="gone", member_epoch=-1)
        connection.ask("DeleteGroups", 2, {"groups_names": [DELETED]})
        heartbeat(
            connection,
            **joining(GROUP, "static", topology),
            instance_id="i",
            rack_id="east",
            user_endpoint={"host": "h", "port": 1},
        )
        heartbeat(connection, **joining(GROUP, "waiting", topology), client_tags=[{"key": "zone", "value": "z"}])
        heartbeat(connection, group_id=GROUP, member_id="static", member_epoch=2)


def heartbeat(connection, **fields):
    """Sends a heartbeat until it succeeds, because the coordinator may still load."""
    wait_until(
        lambda: connection.ask(HEARTBEAT, 1, fields)["error_code"] == 0,
        30,
        f"the heartbeat of {fields['member_id']} succeeds",
    )


def served(broker):
    """The description after a heartbeat, in which the broker compares the stored hash and settings with its own."""
    with closing(Connection(broker.port)) as connection:
        heartbeat(connection, group_id=GROUP, member_id="static", member_epoch=2)
        group, deleted = (connection.ask(DESCRIBE, 1, {"group_ids": [name]})["groups"][0] for name in (GROUP, DELETED))
        assert group["group_state"] == "Reconciling", f"the group is {group}"
        assert group["group_epoch"] == 3, f"the group is {group}"
        assert not deleted["group_state"], "a deleted streams group exists again"
        # Apache Kafka describes the size of a changelog only after the partition's next record.
        del group["topology"]["subtopologies"][0]["state_changelog_topics"][0]["partitions"]
        return in_order(group)
