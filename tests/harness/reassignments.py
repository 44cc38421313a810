"""Moves the only partition of a topic to other brokers."""

from typing import Any

from tests.harness.checks import same
from tests.harness.topics import Topic


def start(topic: Topic, replicas: list[int] | None, error: str = "NONE", **fields: Any) -> None:
    """Starts a reassignment, or cancels it if `replicas` is None."""
    same(topic.cluster.reassign(topic.name, {0: replicas}, **fields), {0: error})


def move(topic: Topic, replicas: list[int]) -> None:
    """Reassigns the partition, and waits until all its new replicas are in sync."""
    start(topic, replicas)
    topic.wait_for(replicas=replicas, isr=set(replicas))
