"""Writes docs/reference/reports/apis.md: the APIs and versions of Apache Kafka and Yeoul, their test cases, and all differences."""

from tests.compatibility.differential.cases import AREAS
from tests.compatibility.differential.meant import MEANT, MISSING
from tests.harness.broker import KAFKA_VERSION, REPOSITORY
from tests.harness.schema import broker_apis

PAGE = REPOSITORY / "docs/reference/reports/apis.md"
CLIENTS = PAGE.parent / "clients.md"
# The suites, except `differential` and `clients`, in which Kafka's own programs use an API.
SUITES = {
    "Produce": "commands, flights, crash, hostile, systems",
    "Fetch": "commands, flights, crash, files, systems",
    "ListOffsets": "commands, systems",
    "Metadata": "commands, flights, systems",
    "OffsetCommit": "commands, flights, systems",
    "OffsetFetch": "commands, flights, systems",
    "FindCoordinator": "flights, systems",
    "JoinGroup": "commands, flights, systems",
    "Heartbeat": "commands, flights, systems",
    "LeaveGroup": "commands",
    "SyncGroup": "commands, flights, systems",
    "CreateTopics": "commands, flights, systems",
    "DeleteTopics": "commands",
    "DeleteRecords": "retention, files",
    "InitProducerId": "crash",
    "DescribeConfigs": "commands, settings",
    "AlterConfigs": "settings",
    "IncrementalAlterConfigs": "settings",
    "DescribeQuorum": "settings",
    "UpdateFeatures": "settings",
    "UnregisterBroker": "commands",
    "ListConfigResources": "settings",
    "CreatePartitions": "commands",
    "DescribeLogDirs": "commands, directories",
    "AlterReplicaLogDirs": "commands, directories",
    "AlterPartitionReassignments": "commands, directories",
    "AddRaftVoter": "cluster",
    "RemoveRaftVoter": "cluster",
    "UnregisterController": "cluster, commands",
    "ListPartitionReassignments": "commands",
    "GetTelemetrySubscriptions": "settings",
    **dict.fromkeys(
        ("AddPartitionsToTxn", "EndTxn", "WriteTxnMarkers", "DescribeTransactions", "ListTransactions"), "commands"
    ),
    **dict.fromkeys(
        ("AlterClientQuotas", "DescribeClientQuotas", "AlterUserScramCredentials", "DescribeUserScramCredentials"),
        "commands",
    ),
    **dict.fromkeys(("SaslHandshake", "SaslAuthenticate", "DescribeAcls", "CreateAcls", "DeleteAcls"), "security"),
    **{f"{verb}DelegationToken": "security" for verb in ("Create", "Renew", "Expire", "Describe")},
}
# The missing feature of each unsupported API.
MISSING_FEATURES = {
    "share groups": {76, 77, 78, 79, 83, 84, 85, 86, 87, 90, 91, 92},
    "streams groups": {88, 89, 93},
}
# Yeoul refuses these APIs, and neither broker advertises them without a metrics receiver.
NOT_ADVERTISED = {71, 72}
COMPACTION = """
## Differences in compacted logs

- While a replica is out of sync, Yeoul [keeps tombstones and transaction markers](../../internals/decisions/logs.md#the-cleaner-waits-for-all-replicas).
- If a log has a leader epoch above 0, Yeoul keeps an empty batch at the start and at the end of each epoch. Apache Kafka removes that batch with its last record.
"""
ABOUT_DIFFERENCES = """These are all intended differences. The suite fails for any other difference.

It does not compare [dead letters](../../how-to/develop/share-groups.md#dead-letters), for which Yeoul keeps a record that Apache Kafka gives up,
or [the limits for long lists](../../how-to/secure/limits.md#if-a-client-is-refused-or-slow).
To join the group `schema-registry` as a registry, a client needs [a further permission](../permissions.md)."""
HEAD = """# APIs

This page lists all {count} APIs that Apache Kafka brokers offer to clients, with the versions that Apache Kafka {kafka} and Yeoul support. A
dash means that the broker does not advertise the API.

| column | meaning |
|---|---|
| cases | The number of test cases. Each sends the same requests to Apache Kafka and Yeoul, in every version that both support, and compares the responses field by field |
| clients | The number of [tested clients](clients.md) that use the API, and whether Apache Kafka's command lines use it |
| other tests | Other [test suites](../../../tests/README.md) in which Kafka's own programs use the API. For an unsupported API, the missing feature |

Yeoul collects no client metrics. It does not advertise GetTelemetrySubscriptions and PushTelemetry, and answers both with `UNSUPPORTED_VERSION`.
Apache Kafka without a metrics receiver does not advertise them either, but accepts their requests.

`tests/run differential --page` generates this page. The suite fails if the page is out of date.

Without settings, new topics get [up to three replicas and a minimum of 2](../../how-to/operate/cluster.md#defaults-for-replication), and DescribeConfigs shows
these values. Apache Kafka uses 1 for both, and three replicas for internal topics. Its controller also ignores the files of the brokers.
DescribeConfigs marks [Yeoul's own topic settings](../../internals/decisions/operations.md#yeouls-own-topic-settings) as read-only, although requests can change them.
Yeoul refuses to [tier](../../how-to/operate/backup.md#tier-a-topic) `_schemas`, because its registry reads only local records. Apache Kafka treats it like any topic.

| key | API | Kafka {kafka} | Yeoul | cases | clients | other tests |
|---|---|---|---|---|---|---|
"""
ISOLATED = """
An [isolated or resumed broker](../../how-to/operate/cluster.md#an-isolated-broker) differs too. Apache Kafka answers from its old state. Yeoul returns
`NOT_LEADER_OR_FOLLOWER` for Fetch, ShareFetch, ListOffsets and OffsetForLeaderEpoch, and `NOT_COORDINATOR` for OffsetFetch.
It keeps no fetch session.
"""
STORAGE_ERRORS = """
After a [storage error](../../how-to/operate/repair.md), a consumer's Fetch or ShareFetch waits up to 100 ms, so that its retries cause no busy loop.
Apache Kafka returns the error at once.
"""


def versions(pair):
    """Formats a range of versions, such as `4–18`, or a dash for none."""
    if not pair or pair[0] > pair[1]:
        return "–"
    return str(pair[0]) if pair[0] == pair[1] else f"{pair[0]}–{pair[1]}"


def row(key, kafka, yeoul):
    """The table row of an API."""
    name = broker_apis()[key]
    is_served = key in yeoul or key in NOT_ADVERTISED
    proofs = (
        [proving(name), users(name), SUITES.get(name, "")]
        if is_served
        else ["", "", f"*missing: {missing_feature(key)}*"]
    )
    cells = [key, name, versions(kafka.get(key)), versions(yeoul.get(key)), *proofs]
    return "| " + " | ".join(map(str, cells)) + " |\n"


def proving(name):
    """The number of cases for an API, with links to their files."""
    counts = {area: sum(name in case.apis for case in found) for area, found in AREAS.items()}
    files = ", ".join(
        f"[{area}](../../../tests/compatibility/differential/cases/{area}.py)"
        for area, count in counts.items()
        if count
    )
    return f"{sum(counts.values())}: {files}" if files else ""


def users(name):
    """The number of clients that use an API, from docs/reference/reports/clients.md. The last column there is Apache Kafka's command lines."""
    cells = next(
        (line.split(" | ")[1:] for line in CLIENTS.read_text().splitlines() if line.startswith(f"| {name} | ")), []
    )
    used = [bool(cell.strip(" |")) for cell in cells]
    return " + ".join([f"{sum(used[:-1])}"] * any(used[:-1]) + ["command lines"] * any(used[-1:]))


def missing_feature(key):
    """The feature to which an unsupported API belongs."""
    return next(feature for feature, keys in MISSING_FEATURES.items() if key in keys)


def listed(title, about, rows):
    """A section with a table of differences."""
    lines = "".join(f"| {names(row.api)} | {row.reason} |\n" for row in rows)
    return f"\n## {title}\n\n{about}\n\n| API | difference |\n|---|---|\n{lines}"


def names(pattern):
    """The APIs that a pattern of `meant.py` matches."""
    return "all" if pattern == ".*" else pattern.replace("|", ", ")


def page(kafka, yeoul):
    """The whole page, from the versions that both brokers advertise."""
    rows = "".join(row(key, kafka, yeoul) for key in sorted(broker_apis()))
    kept = listed("Differences from Apache Kafka", ABOUT_DIFFERENCES, MEANT)
    missing = (
        listed("Missing features", "These differences will disappear when Yeoul supports the features.", MISSING)
        if MISSING
        else ""
    )
    return (
        HEAD.format(kafka=KAFKA_VERSION, count=len(broker_apis()))
        + rows
        + kept
        + ISOLATED
        + STORAGE_ERRORS
        + missing
        + COMPACTION
    )


def is_fresh(kafka, yeoul):
    """Returns whether docs/reference/reports/apis.md is up to date."""
    return PAGE.exists() and PAGE.read_text() == page(kafka, yeoul)
