"""Groups in exact states. The members send raw requests, and their sessions last longer than any check."""

import struct
from collections.abc import Iterable, Sequence
from contextlib import closing

from tests.harness.broker import Broker
from tests.harness.checks import check, wait_until
from tests.harness.wire import Connection

SECONDS_MAX = 60
SESSION_MS = 1_800_000
REBALANCE_IN_PROGRESS, MEMBER_ID_REQUIRED = 27, 79

# {topic: indexes}
Partitions = dict[str, Iterable[int]]
# {(topic, index): offset}
Offsets = dict[tuple[str, int], int]


def text(value: str) -> bytes:
    """Encodes a string with its length."""
    return struct.pack(">h", len(value)) + value.encode()


def array(items: Sequence[bytes]) -> bytes:
    """Joins encoded items, after their number."""
    return struct.pack(">i", len(items)) + b"".join(items)


def versioned(items: Sequence[bytes]) -> bytes:
    """A subscription or an assignment of the consumer protocol, in version 0 and without user data."""
    return b"\0\0" + array(items) + struct.pack(">i", -1)


def assignment(partitions: Partitions) -> bytes:
    """Encodes {topic: indexes}."""
    return versioned(
        [text(topic) + array([struct.pack(">i", index) for index in indexes]) for topic, indexes in partitions.items()]
    )


def offsets_of(connection: Connection, group: str) -> Offsets | None:
    """The committed offsets {(topic, index): offset}, or None if the coordinator is not ready."""
    (found,) = connection.ask("OffsetFetch", 8, {"groups": [{"group_id": group, "topics": None}]})["groups"]
    offsets = {
        (topic["name"], row["partition_index"]): row["committed_offset"]
        for topic in found["topics"]
        for row in topic["partitions"]
    }
    return None if found["error_code"] else offsets


def connect(broker: Broker, group: str) -> Connection:
    """Opens a connection, and waits until the broker coordinates the group."""
    connection = Connection(broker.port, seconds=SECONDS_MAX)
    connection.ask("FindCoordinator", 4, {"coordinator_keys": [group]})
    wait_until(lambda: offsets_of(connection, group) is not None, SECONDS_MAX, f"the coordinator of {group} is ready")
    return connection


def commit_request(group: str, offsets: Offsets) -> dict:
    """The fields of OffsetCommit, without those of a member."""
    topics = [
        {"name": topic, "partitions": [{"partition_index": index, "committed_offset": offset}]}
        for (topic, index), offset in offsets.items()
    ]
    return {"group_id": group, "topics": topics}


def check_commit(response: dict) -> None:
    """Fails if a partition in the response to OffsetCommit has an error."""
    check(
        not any(row["error_code"] for topic in response["topics"] for row in topic["partitions"]),
        f"OffsetCommit failed: {response}",
    )


def commit(broker: Broker, group: str, offsets: Offsets) -> None:
    """Commits {(topic, index): offset} for a group without members."""
    with closing(connect(broker, group)) as connection:
        check_commit(connection.ask("OffsetCommit", 8, commit_request(group, offsets)))


class Member:
    """A member with its own connection. `partitions` is {topic: indexes}."""

    def __init__(
        self, broker: Broker, group: str, client_id: str, partitions: Partitions, protocol_type: str = "consumer"
    ) -> None:
        self.connection = connect(broker, group)
        self.group, self.client_id, self.partitions = group, client_id, partitions
        self.protocol_type, self.id, self.generation = protocol_type, "", -1
        self.connection.ask(
            "ApiVersions", 3, {"client_software_name": "apache-kafka-java", "client_software_version": "4.1.0"}
        )
        self.start_join()
        response = self.connection.receive()
        check(response["error_code"] == MEMBER_ID_REQUIRED, f"JoinGroup failed: {response}")
        self.id = response["member_id"]

    def start_join(self) -> None:
        """Sends JoinGroup, and does not wait for the response."""
        protocols = [{"name": "range", "metadata": versioned([text(topic) for topic in self.partitions])}]
        self.connection.send(
            "JoinGroup",
            5,
            {
                "group_id": self.group,
                "session_timeout_ms": SESSION_MS,
                "rebalance_timeout_ms": SESSION_MS,
                "member_id": self.id,
                "protocol_type": self.protocol_type,
                "protocols": protocols,
            },
            self.client_id,
        )

    def commit(self, offsets: Offsets) -> None:
        request = {
            **commit_request(self.group, offsets),
            "member_id": self.id,
            "generation_id_or_member_epoch": self.generation,
        }
        check_commit(self.connection.ask("OffsetCommit", 8, request))

    def must_rejoin(self) -> bool:
        """Sends a heartbeat, and tells whether the group rebalances."""
        request = {"group_id": self.group, "generation_id": self.generation, "member_id": self.id}
        return self.connection.ask("Heartbeat", 3, request)["error_code"] == REBALANCE_IN_PROGRESS


def form_group(
    broker: Broker, group: str, clients: Iterable[tuple[str, Partitions]], protocol_type: str = "consumer"
) -> list[Member]:
    """Makes a stable group from [(client id, {topic: indexes})], and returns its members."""
    first, *others = members = [
        Member(broker, group, client_id, partitions, protocol_type) for client_id, partitions in clients
    ]
    first.start_join()
    if others:
        # The first rebalance waits for nobody. The second waits for each member that has received an id.
        first.generation = first.connection.receive()["generation_id"]
        for member in others:
            member.start_join()
        wait_until(first.must_rejoin, SECONDS_MAX, f"{group} rebalances")
        first.start_join()
    for member in members:
        joined = member.connection.receive()
        check(joined["error_code"] == 0, f"JoinGroup failed: {joined}")
        member.generation = joined["generation_id"]
    leader = next(member for member in members if member.id == joined["leader"])
    assignments = [{"member_id": member.id, "assignment": assignment(member.partitions)} for member in members]
    for member in sorted(members, key=lambda member: member is not leader):
        request = {
            "group_id": group,
            "generation_id": member.generation,
            "member_id": member.id,
            "assignments": assignments,
        }
        synced = member.connection.ask("SyncGroup", 3, request)
        check(synced["error_code"] == 0, f"SyncGroup failed: {synced}")
    return members
