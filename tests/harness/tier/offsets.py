"""The offsets of the group `billing`, which a restore must bring back."""

from contextlib import closing

from confluent_kafka import Consumer, TopicPartition

from tests.harness.clusters import SECONDS_MAX, Cluster
from tests.harness.tier.clusters import TieredCluster


def billing(cluster: Cluster) -> closing[Consumer]:
    """A consumer of the group, for a `with` block."""
    return closing(Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": "billing", "log_level": 0}))


def commit(cluster: Cluster, topic: str, offset: int) -> None:
    """Commits an offset of partition 0, with the metadata `note`."""
    with billing(cluster) as consumer:
        consumer.commit(offsets=[TopicPartition(topic, 0, offset, metadata="note")], asynchronous=False)


def committed(cluster: Cluster, topic: str) -> tuple[int, str | None]:
    """The offset and the metadata of partition 0."""
    with billing(cluster) as consumer:
        (found,) = consumer.committed([TopicPartition(topic, 0)], SECONDS_MAX)
    return found.offset, found.metadata


def wait_for_offsets(cluster: TieredCluster, *topics: str) -> None:
    """Lost offsets and kept copies use the coordinator's own file, which can follow the restore point."""

    def is_stored() -> bool:
        files = [cluster.store.read(key) for key in cluster.store.keys() if "/groups-" in key and "#" not in key]
        return any(all(topic.encode() in file for topic in topics) for file in files)

    cluster.until(is_stored, f"the coordinator has stored the offsets in {topics}")
