"""A topic survives a mistaken deletion."""

import json

from tests.harness.checks import check, same
from tests.harness.erasures import erase_offsets, receipt
from tests.replication.cluster.topics import expect
from tests.storage.tiering.backups import add_secret, holders, tier_of
from tests.storage.tiering.recovery import restore, single_node
from tests.storage.tiering.restores import commands_of, follow_steps, wait_for_copy
from tests.storage.tiering.tiers import History

PROTECTION = "yeoul.deletion.protection"
BACKED_UP = {"remote.storage.enable": "false", "local.retention.ms": -2, "yeoul.backup.enable": "true"}


def mistaken_deletion(cluster):
    """protection refuses a deletion, and a kept topic returns with its offsets and without its erased record"""

    def storage(*words):
        return json.loads(cluster.yeoul("storage", *words, "--output", "json").stdout)

    topic = History(cluster, "kept", configs=BACKED_UP | {PROTECTION: "true"}).add(50)
    offset, secret = add_secret(topic)
    node = topic.leader()
    check(
        PROTECTION in cluster.yeoul("topics", "--delete", "--topic", "kept", code=1).stderr,
        "the refusal lacks the remedy",
    )
    expect(topic.delete_records(1), "POLICY_VIOLATION")
    topic.configure({"yeoul.backup.enable": "false"}, "POLICY_VIOLATION")
    cluster.until(lambda: holders(topic, secret), "the store has the last batch")
    # No leader rewrites a kept copy, so only the restore can apply this erasure.
    topic.configure({PROTECTION: "false", "yeoul.backup.enable": "false"})
    (erasure_id,) = erase_offsets(node, "kept", [offset])
    check("storage purge" in tier_of(node, erasure_id)["obstacle"], "the receipt does not name the kept copy")
    for flags in ([], ["--dry-run"]):
        check(
            "--as" in cluster.yeoul("storage", "restore", "--topic", "kept", *flags, code=1).stderr,
            "the refusal lacks the remedy",
        )
    check(
        "storage purge" in cluster.yeoul("storage", "restore", "--topic", "kept", "--as", "back").stdout,
        "the command has no way to end the copy",
    )
    same([it["state"] for it in storage("deleted")], ["kept"])
    storage("purge", "--topic", "kept", "--execute")
    topic.name = "back"
    topic.check_records().configure({PROTECTION: "false"})
    deleted = cluster.yeoul("topics", "--delete", "--topic", "back")
    same((deleted.stdout, "storage purge" in deleted.stderr), ("", True))
    check("--execute" not in deleted.stderr, "the printed command purges older copies without a preview")
    search = cluster.yeoul("erase", "--all-topics", "--key", "k1", code=1)
    check("copy of topic `back`" in search.stderr, "the search ignores the kept copy")
    same([it["state"] for it in storage("purge", "--topic", "back")], ["kept"])
    same([it["state"] for it in storage("purge", "--topic", "back", "--execute")], ["purged"])
    cluster.until(lambda: receipt(node, erasure_id).get("state") == "complete", "the erasure is complete")
    same((storage("deleted"), topic.objects()), ([], []))


def expired(cluster):
    """a restore names expired records and differing ACLs, --config keeps the records, and erasures wait for the source"""

    def bring_back(*flags):
        return cluster.yeoul("storage", "restore", "--topic", "old", "--as", "new", *flags).stdout

    topic = History(cluster, "old", configs=BACKED_UP).add(10)
    wait_for_copy(cluster, topic)
    topic.delete()
    cluster.yeoul("acls", "--add", "--deny-principal", "User:guest", "--topic", "old")
    check("User:guest" in bring_back("--dry-run"), "the command hides the ACL of the old name")
    cluster.yeoul("configs", "--alter", "--broker-defaults", "--add-config", "log.retention.ms=1000")
    cluster.until(
        lambda: "older than their retention" in bring_back("--dry-run"), "the dry run names the inherited retention"
    )
    check("retention" not in bring_back("--config", "retention.ms=-1"), "the records still expire")
    topic.name = "new"
    node = topic.check_records().leader()
    (erasure_id,) = erase_offsets(node, "new", [3])
    topic.delete()
    cluster.yeoul("storage", "purge", "--topic", "new", "--execute")
    check(
        "keeps a deleted topic" in tier_of(node, erasure_id)["obstacle"],
        "the erasure ignores the copy under the old name",
    )


def erased_later(cluster):
    """only --revive-erased restores a copy whose record was erased in an earlier restore, also in a new cluster"""
    topic = History(cluster, "old", configs=BACKED_UP).add(10)
    wait_for_copy(cluster, topic)
    topic.delete()
    again = ["storage", "restore", "--topic", "old"]
    cluster.yeoul(*again, "--as", "new")
    topic.name = "new"
    erase_offsets(topic.leader(), "new", [3])
    cluster.yeoul(*again, "--as", "new")
    wait_for_copy(cluster, topic, erasures=1)
    topic.delete()
    with single_node(cluster, "new") as new:
        for target, flags in [(new, ["--from", cluster.store.url]), (cluster, [])]:
            check("--revive-erased" in target.yeoul(*again, *flags, code=1).stderr, "the refusal lacks the remedy")
            check(
                "Repeat each erasure" in target.yeoul(*again, *flags, "--revive-erased").stdout,
                "the warning is missing",
            )


def other_keys(cluster):
    """an erasure of a key leaves the other keys in a kept copy, also below the start of the topic's log"""
    topic = History(cluster, "old", configs=BACKED_UP).add(10).add(1, key="k2")
    wait_for_copy(cluster, topic)
    topic.configure({"yeoul.backup.enable": "false"})
    expect(topic.delete_records(8))
    cluster.yeoul("erase", "--topic", "old", "--key", "k2", "--execute")
    del topic.expected[2], topic.expected[10]
    cluster.yeoul("storage", "restore", "--topic", "old", "--as", "new")
    topic.name = "new"
    topic.check_records()


def lost_after_deletion(cluster):
    """the restore of a cluster prints a command that brings a kept copy back, beside a topic with its name"""
    topic = History(cluster, "orders", configs=BACKED_UP).add(10)
    wait_for_copy(cluster, topic)
    topic.delete()
    wait_for_copy(cluster, History(cluster, "orders", configs=BACKED_UP).add(20))
    cluster.kill()
    with single_node(cluster, "new") as new:
        report = restore(new, cluster.store, "--config", "retention.ms=-1")
        same(len(commands_of(report)), 1)
        check("--config retention.ms=-1" in commands_of(report)[0], "the kept copy's records can expire")
        check(
            "--as" in new.yeoul("storage", "restore", "--from", cluster.store.url, "--topic", "orders", code=1).stderr,
            "the refusal lacks the remedy",
        )
        for _ in range(2):
            follow_steps(report, new.home)
        topic.cluster = new
        _, topic.name = new.yeoul("topics", "--list", "--exclude-internal").stdout.split()
        topic.check_records()
