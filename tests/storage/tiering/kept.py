"""A topic survives a mistaken deletion."""

import json
import shlex

import pytest

from tests.harness.erasures import erase_offsets, receipt
from tests.harness.layouts import on
from tests.harness.tier.clusters import single_node
from tests.harness.tier.histories import History
from tests.harness.tier.restores import PROPERTIES, commands_of, restore
from tests.harness.topics import expect
from tests.storage.tiering.backups import add_secret, holders, tier_of
from tests.storage.tiering.layouts import AUTHORIZER, SINGLE, Layout
from tests.storage.tiering.restores import follow_steps, wait_for_copy

PROTECTION = "yeoul.deletion.protection"
BACKED_UP = {"remote.storage.enable": "false", "local.retention.ms": -2, "yeoul.backup.enable": "true"}


@on(Layout("kept", SINGLE))
def test_protection_refuses_a_deletion_and_a_kept_topic_returns_without_its_erased_record(cluster):
    """Protection refuses a deletion, and a kept topic returns with its offsets and without its erased record."""

    def backup(*words):
        return json.loads(cluster.yeoul("backup", *words, "--output", "json").stdout)

    topic = History(cluster, "kept", configs=BACKED_UP | {PROTECTION: "true"}).add(50)
    offset, secret = add_secret(topic)
    node = topic.leader()

    assert PROTECTION in cluster.yeoul("topics", "--delete", "--topic", "kept", code=1).stderr, (
        "the refusal lacks the remedy"
    )
    expect(topic.delete_records(1), "POLICY_VIOLATION")
    topic.configure({"yeoul.backup.enable": "false"}, "POLICY_VIOLATION")

    cluster.until(lambda: holders(topic, secret), "the store has the last batch")
    # No leader rewrites a kept copy, so only the restore can apply this erasure.
    topic.configure({PROTECTION: "false", "yeoul.backup.enable": "false"})
    (erasure_id,) = erase_offsets(node, "kept", [offset])
    assert "backup purge" in tier_of(node, erasure_id)["obstacle"], "the receipt does not name the kept copy"

    for flags in ([], ["--dry-run"]):
        assert "--as" in cluster.yeoul("backup", "restore", "--topic", "kept", *flags, code=1).stderr, (
            "the refusal lacks the remedy"
        )
    assert "backup purge" in cluster.yeoul("backup", "restore", "--topic", "kept", "--as", "back").stdout, (
        "the command has no way to end the copy"
    )

    assert [it["state"] for it in backup("deleted")] == ["kept"]
    backup("purge", "--topic", "kept", "--execute")
    topic.name = "back"
    topic.check_records().configure({PROTECTION: "false"})

    deleted = cluster.yeoul("topics", "--delete", "--topic", "back")
    assert deleted.stdout == ""
    assert "backup purge" in deleted.stderr
    assert "--execute" not in deleted.stderr, "the printed command purges older copies without a preview"
    search = cluster.yeoul("erase", "--all-topics", "--key", "k1", code=1)
    assert "copy of topic `back`" in search.stderr, "the search ignores the kept copy"

    assert [it["state"] for it in backup("purge", "--topic", "back")] == ["kept"]
    assert [it["state"] for it in backup("purge", "--topic", "back", "--execute")] == ["purged"]
    cluster.until(lambda: receipt(node, erasure_id).get("state") == "complete", "the erasure is complete")
    assert backup("deleted") == []
    assert topic.objects() == []


@pytest.mark.nightly
@on(Layout("restore, expired", SINGLE, properties=PROPERTIES | AUTHORIZER))
def test_a_restore_names_expired_records_and_differing_acls(cluster):
    """A restore names expired records and differing ACLs, --config keeps the records, and erasures wait for the
    source.
    """

    def bring_back(*flags):
        return cluster.yeoul("backup", "restore", "--topic", "old", "--as", "new", *flags).stdout

    topic = History(cluster, "old", configs=BACKED_UP).add(10)
    wait_for_copy(cluster, topic)
    topic.delete()

    cluster.yeoul("acls", "--add", "--deny-principal", "User:guest", "--topic", "old")
    refusal = cluster.yeoul("backup", "restore", "--topic", "old", "--as", "new", code=1).stderr
    cluster.yeoul(*shlex.split(refusal.splitlines()[-1])[1:])
    cluster.yeoul("acls", "--add", "--allow-principal", "User:guest", "--operation", "Write", "--topic", "old")
    assert "User:guest" in bring_back("--dry-run"), "the command hides the ACL of the old name"

    cluster.yeoul("configs", "--alter", "--broker-defaults", "--add-config", "log.retention.ms=1000")
    cluster.until(
        lambda: "older than their retention" in bring_back("--dry-run"), "the dry run names the inherited retention"
    )
    assert "retention" not in bring_back("--config", "retention.ms=-1"), "the records still expire"
    topic.name = "new"
    node = topic.check_records().leader()

    (erasure_id,) = erase_offsets(node, "new", [3])
    topic.delete()
    cluster.yeoul("backup", "purge", "--topic", "new", "--execute")
    assert "keeps the deleted topic old" in tier_of(node, erasure_id)["obstacle"], (
        "the erasure ignores the copy under the old name"
    )


@pytest.mark.nightly
@on(Layout("restore, erased later", SINGLE, properties=PROPERTIES))
def test_only_revive_erased_restores_a_copy_whose_record_was_erased_in_an_earlier_restore(cluster):
    """Only --revive-erased restores a copy whose record was erased in an earlier restore, also in a new cluster."""
    topic = History(cluster, "old", configs=BACKED_UP).add(10)
    wait_for_copy(cluster, topic)
    topic.delete()

    again = ["backup", "restore", "--topic", "old"]
    cluster.yeoul(*again, "--as", "new")
    topic.name = "new"
    erase_offsets(topic.leader(), "new", [3])
    cluster.yeoul(*again, "--as", "new")
    wait_for_copy(cluster, topic, erasures=1)
    topic.delete()

    with single_node(cluster, "new") as new:
        for target, flags in [(new, ["--from", cluster.store.url]), (cluster, [])]:
            assert "--revive-erased" in target.yeoul(*again, *flags, code=1).stderr, "the refusal lacks the remedy"
            assert "Repeat each erasure" in target.yeoul(*again, *flags, "--revive-erased").stdout, (
                "the warning is missing"
            )


@pytest.mark.nightly
@on(Layout("restore, other keys", SINGLE, properties=PROPERTIES))
def test_an_erasure_of_a_key_leaves_the_other_keys_in_a_kept_copy(cluster):
    """An erasure of a key leaves the other keys in a kept copy, also below the start of the topic's log."""
    topic = History(cluster, "old", configs=BACKED_UP).add(10).add(1, key="k2")
    wait_for_copy(cluster, topic)
    topic.configure({"yeoul.backup.enable": "false"})
    expect(topic.delete_records(8))

    cluster.yeoul("erase", "--topic", "old", "--key", "k2", "--execute")
    del topic.expected[2], topic.expected[10]

    words = "backup", "restore", "--topic", "old", "--as", "new"
    assert "--revive-erased" in cluster.yeoul(*words, code=1).stderr, "another spelling of the key would return"
    cluster.yeoul(*words, "--revive-erased")
    topic.name = "new"
    topic.check_records()


@pytest.mark.nightly
@on(Layout("restore, kept copy", SINGLE, properties=PROPERTIES))
def test_the_restore_of_a_cluster_prints_a_command_that_brings_a_kept_copy_back(cluster):
    """The restore of a cluster prints a command that brings a kept copy back, beside a topic with its name."""
    topic = History(cluster, "orders", configs=BACKED_UP).add(10)
    wait_for_copy(cluster, topic)
    topic.delete()
    wait_for_copy(cluster, History(cluster, "orders", configs=BACKED_UP).add(20))
    cluster.kill()

    with single_node(cluster, "new") as new:
        report = restore(new, cluster.store, "--config", "retention.ms=-1")
        assert len(commands_of(report)) == 1
        assert "--config retention.ms=-1" in commands_of(report)[0], "the kept copy's records can expire"

        refusal = new.yeoul("backup", "restore", "--from", cluster.store.url, "--topic", "orders", code=1).stderr
        assert "--as" in refusal, "the refusal lacks the remedy"

        for _ in range(2):
            follow_steps(report, new.home)
        topic.cluster = new
        _, topic.name = new.yeoul("topics", "--list", "--exclude-internal").stdout.split()
        topic.check_records()
