"""Runs `yeoul backup restore`, and checks its report."""

import json
from typing import Any

from tests.harness.checks import check, same
from tests.harness.object_stores import Server
from tests.harness.tier.clusters import SHORT_INTERVALS, Directory, TieredCluster

BACKUP = {"yeoul.backup.enable": "true"}
PROPERTIES = SHORT_INTERVALS | BACKUP

# The command's output in JSON.
Report = dict[str, Any]
# The end offset of each (topic, partition).
Ends = dict[tuple[str, int], int]


def restore_with_config(cluster: TieredCluster, *flags: object) -> tuple[Report, Ends]:
    """Restores the cluster's own store. The command reaches it with the settings of node 1, so it can be a server."""
    source = ["--from", cluster.store.url, "--from-config", cluster[1].home / "server.properties"]
    report = json.loads(cluster.yeoul("backup", "restore", *source, "--output", "json", *flags).stdout)
    return report, {(it["topic"], it["partition"]): it["endOffset"] for it in report["partitions"]}


def check_too_early(failure: AssertionError) -> None:
    """A dry run may fail only because the store has no backup yet, or no restore point with each partition."""
    check(any(text in str(failure) for text in ("has no backup", "cannot return to one moment")), str(failure))


def is_consistent(report: Report) -> bool:
    """Whether no partition misses the report's moment. A dry run only warns of that if the source has a newer point."""
    return not report["offMoment"] and all(it["momentMs"] == report["momentMs"] for it in report["partitions"])


def rehearse(cluster: TieredCluster, *flags: object) -> tuple[Report | None, Ends]:
    """Like `restore_with_config`, for a dry run. Returns (None, {}) if it comes too early."""
    try:
        report, ends = restore_with_config(cluster, "--dry-run", *flags)
    except AssertionError as failure:
        check_too_early(failure)
        return None, {}
    return (report, ends) if is_consistent(report) else (None, {})


def restore(cluster: TieredCluster, store: Directory | Server, *flags: object, code: int = 0) -> Report:
    """Restores a store into a cluster. Returns the report, with `ends` by topic."""
    report = json.loads(
        cluster.yeoul("backup", "restore", "--from", store.url, "--output", "json", *flags, code=code).stdout
    )
    return report | {"ends": {it["topic"]: it["endOffset"] for it in report["partitions"]}}


def wait_for_backup(cluster: TieredCluster, *flags: object, **expected: Any) -> None:
    """Waits until a dry run reaches one moment, and its report has these fields."""

    def is_stored() -> bool | None:
        try:
            report = restore(cluster, cluster.store, "--dry-run", *flags)
        except AssertionError as failure:
            return check_too_early(failure)
        return is_consistent(report) and all(report[key] == value for key, value in expected.items())

    cluster.until(is_stored, f"the backup has {expected}")


def commands_of(report: Report) -> list[str]:
    """The commands that the operator must run after the restore."""
    return [command for step in report["steps"] for command in step["commands"]]


def check_needs_no_reset(report: Report) -> None:
    """The restore has reached one moment. No step has a command for an application."""
    check(report["momentMs"] and is_consistent(report), f"the restore has not reached one moment: {report}")
    same(commands_of(report), [])
