"""Reads the committed records of a topic, and finds the open transactions of a cluster."""

from collections.abc import Iterator, Sequence
from contextlib import closing
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Message, TopicPartition

from tests.harness.checks import check
from tests.harness.clusters import SECONDS_MAX, Cluster, Node, error_of

OPEN_STATES = ["Ongoing", "PrepareCommit", "PrepareAbort", "PrepareEpochFence"]


def read_committed(
    bootstrap: str, topic: str, partitions: int = 1, settings: dict[str, Any] | None = None
) -> Iterator[Message]:
    """Yields the messages that a new consumer of librdkafka reads up to the last stable offsets."""
    defaults = {
        "bootstrap.servers": bootstrap,
        "group.id": "unused",
        "enable.auto.commit": False,
        "isolation.level": "read_committed",
        "enable.partition.eof": True,
        "fetch.wait.max.ms": 10,
        "fetch.queue.backoff.ms": 10,
        "log_level": 0,
    }
    with closing(Consumer(defaults | (settings or {}))) as consumer:
        unfinished = set(range(partitions))
        consumer.assign([TopicPartition(topic, index, OFFSET_BEGINNING) for index in unfinished])
        while unfinished:
            message = consumer.poll(SECONDS_MAX)
            check(message is not None, f"the consumer does not reach the end of {topic} in the partitions {unfinished}")
            if message.error():
                check(message.error().code() == KafkaError._PARTITION_EOF, f"reading {topic} failed: {message.error()}")
                unfinished.discard(message.partition())
            else:
                yield message


def open_transactions(node: Node, topics: Sequence[str]) -> Iterator[str]:
    """Yields a description of each transaction that is open on a broker, and of each error. With topics, only their replicas count."""
    listed = node.ask("ListTransactions", 0, {"state_filters": OPEN_STATES})
    if not topics and (listed["error_code"] or listed["transaction_states"]):
        yield f"node {node.id} lists {error_of(listed)}: {listed['transaction_states']}"

    partitions = node.cluster.until(lambda: node.partitions(*topics), f"node {node.id} responds")
    for (topic, index), partition in partitions.items():
        if node.id in partition.replicas:
            response = node.ask("DescribeProducers", 0, {"topics": [{"name": topic, "partition_indexes": [index]}]})
            (row,) = response["topics"][0]["partitions"]
            producers = [producer for producer in row["active_producers"] if producer["current_txn_start_offset"] >= 0]
            if row["error_code"] or producers:
                yield f"{topic}-{index} on node {node.id} describes {error_of(row)}: {producers}"


def hanging_transactions(cluster: Cluster, *topics: str) -> list[str]:
    """Waits until no transaction is open. Returns the transactions that remain at the time limit."""

    def remaining() -> list[str]:
        return [found for node in cluster.running_brokers() for found in open_transactions(node, topics)]

    try:
        cluster.until(lambda: not remaining(), "all transactions end")
    except AssertionError:
        return remaining()
    return []


def check_none_hangs(cluster: Cluster, *topics: str) -> None:
    """Fails unless all transactions end within the time limit."""
    hanging = hanging_transactions(cluster, *topics)
    check(not hanging, f"these transactions hang: {hanging}")
