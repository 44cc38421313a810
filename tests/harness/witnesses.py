"""What the witness of a cluster stores while a broker is away."""

from tests.harness.clusters import Cluster, Node


def stored_logs(node: Node) -> set[str]:
    """The folders of partitions, also those that await their deletion."""
    return {path.name for path in node.data.glob("*-[0-9]*") if path.is_dir()} - {"__cluster_metadata-0"}


def recover(cluster: Cluster) -> None:
    """Starts all nodes, and waits until both brokers are in sync and the witness stores no records."""
    cluster.start().wait_until_in_sync()
    cluster.until(lambda: not stored_logs(cluster.witness), "the witness frees its disk")
