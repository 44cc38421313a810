"""Topologies and heartbeats of streams groups (KIP-1071), as fields of raw requests."""

HEARTBEAT, DESCRIBE = "StreamsGroupHeartbeat", "StreamsGroupDescribe"
MISSING_INTERNAL_TOPICS = 3


def subtopology(name, sources=(), repartitioned=(), sinks=(), changelogs=(), **more):
    """An internal topic is a name, or the fields of a TopicInfo."""

    def internal(topics):
        return [topic if isinstance(topic, dict) else {"name": topic} for topic in topics]

    return {
        "subtopology_id": name,
        "source_topics": list(sources),
        "repartition_source_topics": internal(repartitioned),
        "repartition_sink_topics": list(sinks),
        "state_changelog_topics": internal(changelogs),
        **more,
    }


def owning(active=None, standby=None):
    """The lists of tasks, from the partitions of each subtopology."""

    def entries(tasks):
        return [{"subtopology_id": name, "partitions": partitions} for name, partitions in (tasks or {}).items()]

    return {"active_tasks": entries(active), "standby_tasks": entries(standby), "warmup_tasks": []}


def joining(group, member, subtopologies, topology_epoch=0):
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


def missing_topics_detail(response):
    """The detail of the status for missing internal topics; empty without that status."""
    return "".join(
        status["status_detail"] for status in response["status"] if status["status_code"] == MISSING_INTERNAL_TOPICS
    )
