"""The coordinator of a consumer group (KIP-848) fails. Raw requests hold the group in the middle of a rebalance."""

from tests.harness.coordinators import COORDINATOR_MOVES, coordinator_of
from tests.harness.topics import expect, retried
from tests.replication.cluster.layouts import SEPARATE, Layout, runs_on

PROPERTIES = {"group.consumer.assignment.interval.ms": 0}
GROUP, TOPIC, PARTITIONS = "reconciling", "shared", {0, 1, 2, 3}

pytestmark = runs_on(Layout("consumer groups", SEPARATE, PROPERTIES))


def ask(cluster, api, version, fields, result_of=lambda response: response):
    """Returns the final result of a request to the group's coordinator."""
    return retried(
        cluster, lambda: result_of(coordinator_of(cluster, GROUP).ask(api, version, fields)), COORDINATOR_MOVES
    )


class Consumer:
    """Joins the group. `assigned` is the last assignment that the member has received, in the format of the protocol."""

    def __init__(self, cluster, name, **subscription):
        self.cluster, self.identity = cluster, {"group_id": GROUP, "member_id": name}
        self.epoch, self.assigned = 0, []
        self.heartbeat(rebalance_timeout_ms=600_000, topic_partitions=[], **subscription)

    def heartbeat(self, **fields):
        """Returns the numbers of the assigned partitions."""
        response = expect(
            ask(self.cluster, "ConsumerGroupHeartbeat", 1, {**self.identity, "member_epoch": self.epoch, **fields})
        )
        self.epoch = response["member_epoch"]
        if response["assignment"]:
            self.assigned = response["assignment"]["topic_partitions"]
        return {number for topic in self.assigned for number in topic["partitions"]}

    def wait_for(self, count):
        """Sends heartbeats that confirm nothing until the member has this many partitions, and returns them."""
        self.cluster.until(lambda: len(self.heartbeat()) == count, f"{self.identity} has {count} partitions")
        return self.heartbeat()

    def commit(self, partition, epoch):
        topics = [{"name": TOPIC, "partitions": [{"partition_index": partition, "committed_offset": 1}]}]
        fields = {**self.identity, "generation_id_or_member_epoch": epoch, "topics": topics}
        return ask(self.cluster, "OffsetCommit", 9, fields, lambda response: response["topics"][0]["partitions"][0])


def test_partitions_move_only_after_their_revocation_although_the_coordinator_is_killed(cluster):
    """Partitions move only after their revocation, although the coordinator is killed before and after it."""
    cluster.create_topic(TOPIC, partitions=len(PARTITIONS))
    old = Consumer(cluster, "old", subscribed_topic_names=[TOPIC])
    old.wait_for(4)
    new = Consumer(cluster, "new", subscribed_topic_regex="shar.*")
    kept, old_epoch = old.wait_for(2), old.epoch
    moved = PARTITIONS - kept

    coordinator_of(cluster, GROUP).kill()
    assert new.heartbeat() == set(), f"the new member has {new.assigned} before the revocation"
    expect(old.commit(min(moved), old_epoch))
    assert old.heartbeat(topic_partitions=old.assigned) == kept, f"the old member has {old.assigned} instead of {kept}"

    cluster.start().wait_until_in_sync()
    coordinator_of(cluster, GROUP).kill()
    assert new.wait_for(2) == moved, f"the new member has {new.assigned} instead of {moved}"
    assert old.heartbeat() == kept
    assert old.epoch == old_epoch + 1
    assert new.epoch == old_epoch + 1
    expect(old.commit(min(kept), old_epoch))
    expect(old.commit(min(moved), old_epoch), "STALE_MEMBER_EPOCH")
