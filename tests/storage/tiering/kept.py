"""A topic survives a mistaken deletion."""

import json

from tests.harness.checks import check, same
from tests.harness.erasures import erase_offsets, receipt
from tests.replication.cluster.topics import expect
from tests.storage.tiering.backups import add_secret, holders, tier_of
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
    check(PROTECTION in cluster.yeoul("topics", "--delete", "--topic", "kept", code=1).stderr, "the refusal lacks the remedy")
    expect(topic.delete_records(1), "POLICY_VIOLATION")
    topic.configure({"yeoul.backup.enable": "false"}, "POLICY_VIOLATION")
    cluster.until(lambda: holders(topic, secret), "the store has the last batch")
    # No leader rewrites a kept copy, so only the restore can apply this erasure.
    topic.configure({PROTECTION: "false", "yeoul.backup.enable": "false"})
    (erasure_id,) = erase_offsets(node, "kept", [offset])
    check("storage purge" in tier_of(node, erasure_id)["obstacle"], "the receipt does not name the kept copy")
    check("--as" in cluster.yeoul("storage", "restore", "--topic", "kept", code=1).stderr, "the refusal lacks the remedy")
    same(storage("restore", "--topic", "kept", "--as", "back")["purged"], True)
    topic.name = "back"
    topic.check_records().configure({PROTECTION: "false"})
    deleted = cluster.yeoul("topics", "--delete", "--topic", "back")
    same((deleted.stdout, "storage purge" in deleted.stderr), ("", True))
    search = cluster.yeoul("erase", "--all-topics", "--key", "k1", code=1)
    check("copy of topic `back`" in search.stderr, "the search ignores the kept copy")
    same([it["state"] for it in storage("purge", "--topic", "back")], ["kept"])
    same([it["state"] for it in storage("purge", "--topic", "back", "--execute")], ["purged"])
    cluster.until(lambda: receipt(node, erasure_id).get("state") == "complete", "the erasure is complete")
    same((storage("deleted"), topic.objects()), ([], []))
