"""Topologies and heartbeats of streams groups (KIP-1071), as fields of raw requests."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from tests.harness.codec import Fields

HEARTBEAT, DESCRIBE = "StreamsGroupHeartbeat", "StreamsGroupDescribe"
MISSING_INTERNAL_TOPICS = 3

# The partitions of each subtopology, by its id.
Tasks = Mapping[str, Sequence[int]]


def subtopology(
    name: str,
    sources: Iterable[str] = (),
    repartitioned: Iterable[str | Fields] = (),
    sinks: Iterable[str] = (),
    changelogs: Iterable[str | Fields] = (),
    **more: Any,
) -> Fields:
    """The fields of a subtopology. An internal topic is a name, or the fields of a TopicInfo."""

    def internal(topics: Iterable[str | Fields]) -> list[Fields]:
        return [topic if isinstance(topic, dict) else {"name": topic} for topic in topics]

    return {
        "subtopology_id": name,
        "source_topics": list(sources),
        "repartition_source_topics": internal(repartitioned),
        "repartition_sink_topics": list(sinks),
        "state_changelog_topics": internal(changelogs),
        **more,
    }


def owning(active: Tasks | None = None, standby: Tasks | None = None) -> Fields:
    """The lists of tasks, from the partitions of each subtopology."""

    def entries(tasks: Tasks | None) -> list[Fields]:
        return [{"subtopology_id": name, "partitions": partitions} for name, partitions in (tasks or {}).items()]

    return {"active_tasks": entries(active), "standby_tasks": entries(standby), "warmup_tasks": []}


def joining(group: str, member: str, subtopologies: Iterable[Fields], topology_epoch: int = 0) -> Fields:
    """The first heartbeat of a member with its own process."""
    return {
        "group_id": group,
        "member_id": member,
        "member_epoch": 0,
        "rebalance_timeout_ms": 3_600_000,
        "process_id": f"process-{member}",
        "topology": {"epoch": topology_epoch, "subtopologies": list(subtopologies)},
        **owning(),
    }


def missing_topics_detail(response: Fields) -> str:
    """The detail of the status for missing internal topics; empty without that status."""
    return "".join(
        status["status_detail"] for status in response["status"] if status["status_code"] == MISSING_INTERNAL_TOPICS
    )
