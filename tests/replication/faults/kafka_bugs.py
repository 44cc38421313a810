"""Two bugs of Apache Kafka that clients of a mixed cluster can meet. Only Apache Kafka's own log excuses their effects.

docs/internals/decisions/operations.md#moving-from-apache-kafka describes both.
"""

import re

import pytest

from tests.harness.clusters import COMBINED, Cluster
from tests.harness.faults.history import Polled, Sent, duplicates, events
from tests.harness.topics import Topic, expect

KINDS = ["yeoul", "apache-kafka", "apache-kafka-4.3.1"]
REJECTED_BATCH = re.compile(
    r"OutOfOrderSequenceException: Out of order sequence number for producer \d+ at offset (\d+) in partition (\S+): "
    r"(\d+) \(incoming seq\. number\), (\d+) \(current end sequence number\)"
)
FAILED_COMMIT = re.compile(
    r"EndTxnRequestData\(transactionalId='([^']+)'.*\n.*IllegalStateException: .* pending state PREPARE_EPOCH_FENCE"
)


def logs_of(cluster):
    return "\n".join(node.log.read_text(errors="replace") for node in cluster.nodes if node.log.exists())


def failed_commits(log, transactional_ids):
    """How many commits have failed because they arrived while the coordinator fenced their producer."""
    return sum(name in transactional_ids for name in FAILED_COMMIT.findall(log))


def forgotten_positions(log, history, producer):
    """Yields the partition and offset of each record that the producer writes again, because Apache Kafka has rejected its retry."""
    positions = sorted(
        {(event.partition, event.offset) for event in events(history, Sent, Polled) if event.value[0] == producer}
    )
    for log_end, partition, retried_sequence, last_sequence in REJECTED_BATCH.findall(log):
        count = int(last_sequence) - int(retried_sequence) + 1
        # Apache Kafka must recognize the last batch, also from a snapshot that Yeoul has written.
        if count > 1:
            yield from [(name, offset) for name, offset in positions if name == partition and offset < int(log_end)][
                -count:
            ]


def unexplained_duplicates(log, history, producer):
    """Each forgotten copy of a record explains one further copy. The producer must not have received its offset."""
    acknowledged = {(event.partition, event.offset) for event in events(history, Sent)}
    forgotten = set(forgotten_positions(log, history, producer)) - acknowledged
    return [(value, positions) for value, positions in duplicates(history) if not forgotten.issuperset(positions[:-1])]


@pytest.mark.on_request
@pytest.mark.area("forgotten-batches")
@pytest.mark.parametrize("kind", KINDS)
def test_only_apache_kafka_rejects_a_retry_after_a_crash(tmp_path, kind):
    """A single node receives the second of three batches again. Its log must excuse only the batches that it has forgotten."""
    with Cluster(tmp_path, [COMBINED], [kind], {"min.insync.replicas": 1}) as cluster:
        topic = Topic(cluster, "retried", [1])
        assert [topic.write("a", producer=(7, 0, sequence))[0] for sequence in (0, 1, 2, 1)] == [0, 1, 2, 1]

        cluster[1].kill()
        cluster.start()
        result = topic.at_leader(lambda node: topic.produce(node, "a", producer=(7, 0, 1)))
        expect(result, "NONE" if kind == "yeoul" else "OUT_OF_ORDER_SEQUENCE_NUMBER")
        topic.check_values("aaa")

    each_twice = [Polled("group", "consumer", "retried-0", offset, ("producer", offset % 3)) for offset in range(6)]
    unexplained = [number for (_, number), _ in unexplained_duplicates(logs_of(cluster), each_twice, "producer")]
    assert unexplained == ([0, 1, 2] if kind == "yeoul" else [0])
