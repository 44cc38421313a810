"""Compares all replicas of a cluster with Apache Kafka's tools: kafka-replica-verification while it runs, kafka-dump-log after it has stopped."""

import re
import subprocess
from collections.abc import Iterable, Sequence
from pathlib import Path

from tests.harness.broker import Runner, java
from tests.harness.checks import check
from tests.harness.clusters import Cluster, Node, Partitions
from tests.harness.dump_tool import Dumper, is_preallocated, kept
from tests.harness.kafka_tools import KafkaTools
from tests.harness.replica_logs import directory_of, log_start_offset

METADATA = "__cluster_metadata"
DECODERS = {
    "__consumer_offsets": "--offsets-decoder",
    "__transaction_state": "--transaction-log-decoder",
    "__share_group_state": "--share-group-state-decoder",
    METADATA: "--cluster-metadata-decoder",
}
BATCH = re.compile(r"^(?:baseOffset|offset): (\d+) ", re.MULTILINE)


class Verification(Runner):
    """kafka-replica-verification. It fetches each partition from all replicas, and exits if their checksums differ."""

    def __init__(self, cluster: Cluster) -> None:
        self.output = Path(cluster.home) / "verification.log"
        words = [
            "--broker-list",
            cluster.bootstrap,
            "--time",
            "-2",
            "--report-interval-ms",
            "200",
            "--max-wait-ms",
            "100",
        ]
        # The tool always sends its newest version of Fetch, so it must not be newer than a broker.
        jars = min(
            (node.kind.removeprefix("apache-") for node in cluster.brokers if node.kind.startswith("apache-kafka-")),
            default="kafka",
        )
        with self.output.open("wb") as output:
            self.process = subprocess.Popen(
                java(["org.apache.kafka.tools.ReplicaVerificationTool", *words], jars=jars),
                stdout=output,
                stderr=output,
            )

    def reports_no_lag(self, count: int) -> bool:
        """Whether three reports have found no lag in `count` partitions. Fails if the tool has found a difference."""
        text = self.output.read_text()
        check(
            self.process.poll() is None and "match" not in text, f"kafka-replica-verification printed: {text[-1_500:]}"
        )
        return len(re.findall(rf"max lag is 0 .* among {count} partitions", text)) >= 3


def verify_replicas(cluster: Cluster) -> None:
    """Checks an idle cluster with kafka-replica-verification."""
    count = len(cluster.wait_until_in_sync())
    with Verification(cluster) as verification:
        cluster.until(
            lambda: verification.reports_no_lag(count),
            f"kafka-replica-verification reports no lag in {count} partitions",
        )


def dumped_batches(dumper: Dumper, topic: str, directory: Path) -> dict[int, str]:
    """The text of each batch by its offset, without its position in the segment. Internal topics include their decoded records."""
    text = dumper.dump(sorted(directory.glob("*.log")), DECODERS.get(topic, "--deep-iteration"))
    check(
        "Error at" not in text and "Error decoding" not in text, f"kafka-dump-log cannot decode a record in {directory}"
    )
    _, *parts = BATCH.split(re.sub(r"position: \d+ |^(Dumping|Log starting offset).*\n", "", text, flags=re.MULTILINE))
    return dict(zip(map(int, parts[::2]), parts[1::2], strict=True))


def check_equal(name: str, dumps: Iterable[dict[int, str]], start: int, end: float = float("inf")) -> int:
    """Checks that the dumps of all nodes are equal from `start` up to `end`. Returns the number of batches."""
    first, *others = ({offset: text for offset, text in dump.items() if start <= offset <= end} for dump in dumps)
    different = sorted({offset for other in others for offset, _ in first.items() ^ other.items()})
    check(not different, f"kafka-dump-log prints different replicas of {name} at the offsets {different[:10]}")
    return len(first)


def check_metadata_logs(dumper: Dumper, nodes: Sequence[Node]) -> int:
    """Compares the metadata logs where they overlap, and returns the number of batches.

    The nodes start their logs at different snapshots. They also stop at different moments, so only committed batches
    must be equal.
    """
    dumps = [dumped_batches(dumper, METADATA, node.data / f"{METADATA}-0") for node in nodes]
    for node in nodes:
        dumper.dump(sorted(node.data.glob(f"{METADATA}-0/*.checkpoint")), DECODERS[METADATA])

    latest_start = max(min(dump) for dump in dumps)
    earliest_end = min(max(dump) for dump in dumps)
    return check_equal(METADATA, dumps, latest_start, earliest_end - 1)


def check_equal_dumps(tools: KafkaTools, cluster: Cluster, partitions: Partitions) -> str:
    """Checks that kafka-dump-log accepts the files of all nodes, and prints the same for all replicas. The cleaner must not have changed them."""
    dumper = Dumper(tools)
    count = 0
    for (topic, index), partition in partitions.items():
        nodes = [cluster[node_id] for node_id in partition.replicas]
        dumps = [dumped_batches(dumper, topic, directory_of(node, topic, index)) for node in nodes]
        count += check_equal(f"{topic}-{index}", dumps, max(log_start_offset(node, topic, index) for node in nodes))
    for node in cluster.brokers:
        indexes = [path for end in ("index", "timeindex") for path in kept(node.data, end) if not is_preallocated(path)]
        dumper.dump(indexes, "--index-sanity-check")
        snapshots = [path for path in kept(node.data, "snapshot") if path.stat().st_size]
        dumper.dump([*kept(node.data, "txnindex"), *snapshots])

    metadata_count = check_metadata_logs(dumper, cluster.nodes)
    return f"kafka-dump-log prints {count:,} equal batches, and {metadata_count:,} of the metadata"
