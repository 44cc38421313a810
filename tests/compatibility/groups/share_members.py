"""The members and the offsets of a share group survive the loss of their coordinator, and a change between Yeoul and Apache Kafka."""

from contextlib import closing

import pytest

from tests.harness.batch import batch, record
from tests.harness.broker import Broker
from tests.harness.checks import wait_until
from tests.harness.clusters import Cluster
from tests.harness.wire import Connection

GROUP, TOPIC = "workers", "jobs"
PROPERTIES = {"offsets.topic.num.partitions": "1", "log.retention.ms": "-1"}


class Group:
    """Sends requests to the coordinator. `ask` takes the API, the version and the fields."""

    def __init__(self, ask, name=GROUP):
        self.ask, self.name, self.epochs, self.partitions = ask, name, {}, {}

    def succeed(self, api, version, fields, result=lambda response: response):
        """Repeats a request, because coordinators may still load."""

        def attempt():
            found = result(self.ask(api, version, fields))
            return found["error_code"] == 0 and found

        return wait_until(attempt, 60, f"{api} succeeds", pause=0.1)

    def heartbeat(self, member, epoch=None):
        epoch = self.epochs.get(member, 0) if epoch is None else epoch
        response = self.succeed(
            "ShareGroupHeartbeat",
            1,
            {"group_id": self.name, "member_id": member, "member_epoch": epoch, "subscribed_topic_names": [TOPIC]},
        )
        self.epochs[member] = max(response["member_epoch"], 0)
        topics = (response["assignment"] or {}).get("topic_partitions", [])
        self.partitions[member] = [number for topic in topics for number in topic["partitions"]]

    def settle(self, members, partitions):
        """Waits until each member reads, and until the members together read this sorted list of partitions."""

        def is_settled():
            for member in members:
                self.heartbeat(member)
            return (
                all(self.partitions[member] for member in members)
                and sorted(sum((self.partitions[member] for member in members), [])) == partitions
            )

        wait_until(is_settled, 60, f"the members read {partitions}", pause=0.1)

    def alter(self, offsets):
        partitions = [{"partition_index": number, "start_offset": offset} for number, offset in enumerate(offsets)]
        response = self.succeed(
            "AlterShareGroupOffsets",
            0,
            {"group_id": self.name, "topics": [{"topic_name": TOPIC, "partitions": partitions}]},
        )
        assert not any(result["error_code"] for result in response["responses"][0]["partitions"]), (
            f"the reset failed: {response}"
        )

    def expect_offsets(self, expected, partitions=None):
        """Waits for these pairs of start offset and lag."""

        def offsets():
            topics = partitions and [{"topic_name": TOPIC, "partitions": partitions}]
            (group,) = self.ask(
                "DescribeShareGroupOffsets", 1, {"groups": [{"group_id": self.name, "topics": topics}]}
            )["groups"]
            found = sorted(
                (row["partition_index"], row["start_offset"], row["lag"])
                for topic in group["topics"]
                for row in topic["partitions"]
            )
            return [row[1:] for row in found]

        wait_until(lambda: offsets() == expected, 60, f"the start offsets and lags are {expected}", pause=0.1)

    def describe(self):
        return self.ask("ShareGroupDescribe", 1, {"group_ids": [self.name]})["groups"][0]

    def delete(self):
        self.succeed("DeleteGroups", 2, {"groups_names": [self.name]}, lambda response: response["results"][0])


def produce(ask, partition, count):
    records = batch(b"".join(record(b"job", number) for number in range(count)), count)
    fields = {
        "acks": -1,
        "timeout_ms": 10_000,
        "topic_data": [{"name": TOPIC, "partition_data": [{"index": partition, "records": records}]}],
    }
    Group(ask).succeed("Produce", 11, fields, lambda response: response["responses"][0]["partition_responses"][0])


@pytest.fixture
def cluster(tmp_path):
    with Cluster(tmp_path, properties=PROPERTIES) as cluster:
        yield cluster


def test_a_share_group_keeps_its_members_and_offsets_when_its_coordinator_is_killed(cluster):
    """Each broker leads a partition, so the lag needs all of them."""
    cluster.create_topic(TOPIC, [[1, 2, 3], [2, 3, 1], [3, 1, 2]])
    for number in range(3):
        produce(cluster[cluster.partition(TOPIC, number).leader].ask, number, 10 + number)
    Group(cluster[1].ask).succeed("FindCoordinator", 3, {"key": GROUP})
    first = cluster[cluster.partition("__consumer_offsets").leader]
    group = Group(first.ask)
    group.alter([1, 2])
    group.expect_offsets([(1, 9), (2, 9)])
    group.settle("abcd", [0, 0, 1, 1, 2, 2])
    epochs = dict(group.epochs)

    first.kill()
    cluster.until(
        lambda: cluster.partition("__consumer_offsets").leader not in (first.id, -1), "another broker coordinates"
    )

    group.ask = cluster[cluster.partition("__consumer_offsets").leader].ask
    group.settle("abcd", [0, 0, 1, 1, 2, 2])
    assert group.epochs == epochs
    group.expect_offsets([(1, 9), (2, 9), (0, 12)])

    for member in "abcd":
        group.heartbeat(member, -1)
    group.delete()
    group.expect_offsets([(-1, -1)] * 3, [0, 1, 2])


def take_over(broker, kind, groups):
    """Starts a kind of broker on the same files. Its heartbeats must not rebalance, and a deleted group must stay deleted."""
    kept, deleted = groups
    broker.kind = kind
    broker.start()
    with closing(Connection(broker.port)) as connection:
        kept.ask = deleted.ask = connection.ask
        if not kept.epochs:
            connection.ask(
                "CreateTopics", 7, {"topics": [{"name": TOPIC, "num_partitions": 2, "replication_factor": 1}]}
            )
            produce(connection.ask, 0, 5)
            kept.succeed("FindCoordinator", 3, {"key": GROUP})
            kept.alter([3, 0])
            kept.settle("ab", [0, 1])
        before = dict(kept.epochs), dict(kept.partitions)
        kept.settle("ab", [0, 1])
        assert (kept.epochs, kept.partitions) == before, (
            f"{kind} changed {before} to {kept.epochs} and {kept.partitions}"
        )
        kept.expect_offsets([(3, 2), (0, 0)])
        assert deleted.describe()["error_code"] == 69, f"{kind} knows a deleted group"
        deleted.settle("x", [0, 1])
        deleted.heartbeat("x", -1)
        deleted.delete()
        kept.heartbeat("b", -1)
        kept.settle("ab", [0, 1])
        kept.settle("ab", [0, 1])
    broker.stop()


@pytest.mark.nightly
@pytest.mark.yeoul_only
def test_apache_kafka_continues_the_share_groups_of_yeoul_and_the_reverse(tmp_path):
    broker, groups = Broker(tmp_path, "yeoul", PROPERTIES), (Group(None), Group(None, "deleted"))
    broker.format()

    try:
        for kind in ("yeoul", "apache-kafka", "yeoul"):
            take_over(broker, kind, groups)
    finally:
        broker.kill()
