"""A restore returns each kind of state, or names it."""

import json
import re
from pathlib import Path

import pytest

from tests.harness.erasures import erase_offsets, receipt
from tests.harness.isolation import read_committed
from tests.harness.layouts import on
from tests.harness.puts import Stock, delivery, order
from tests.harness.raw_groups import RawGroups
from tests.harness.registries import add_registry, avro, record
from tests.harness.security.acls import GROUPS_CLAIM, accept_groups, add_logins
from tests.harness.security.oauth import SigningKey
from tests.harness.tier.clusters import single_node
from tests.harness.tier.histories import TIERED, UNTIERED, History
from tests.harness.tier.offsets import commit, committed, wait_for_offsets
from tests.harness.tier.restores import PROPERTIES, restore, wait_for_backup
from tests.harness.topics import expect
from tests.storage.tiering.layouts import AUTHORIZER, SINGLE, Layout
from tests.storage.tiering.restores import follow_steps, wait_for_copy

ROOT = Path(__file__).parents[3]
SECURED = PROPERTIES | AUTHORIZER
TOPICS = ("orders", "history", "stock")
GROUPS = ("classic", "consumer", "share", "streams")
ORDER = record("Order", n="int")

# Each kind of metadata record, and each type of a resource with settings, is in one of the next three lists.
# These have the part of `state_of` that compares them.
RESTORED = {
    "TopicRecord": "records",
    "PartitionRecord": "records",
    "TierTopicRecord": "records",
    "TierPointerRecord": "records",
    "ConfigRecord": "settings",
    "TOPIC": "settings",
    "BROKER": "settings",
    "GROUP": "settings",
    "CLIENT_METRICS": "settings",
    "COPY": "settings",
    "AccessControlEntryRecord": "ACLs",
    "ClientQuotaRecord": "quotas",
    "ErasureRecord": "erasures",
}
# These have their words in the reference's list of losses.
LOST = {
    "UserScramCredentialRecord": "passwords",
    "DelegationTokenRecord": "tokens",
    "FeatureLevelRecord": "levels of features",
    "ProducerIdsRecord": "producers' state",
    "TierDeletionRecord": "kept copies",
    "TABLE": "registrations of tables",
}
# These describe the nodes and the store of one cluster, or only change the state of another record.
NO_STATE = {
    *("RegisterBrokerRecord", "UnregisterBrokerRecord", "BrokerRegistrationChangeRecord", "FenceBrokerRecord"),
    *("UnfenceBrokerRecord", "RegisterControllerRecord", "UnregisterControllerRecord", "TierIdRecord", "BROKER_LOGGER"),
    *("PartitionChangeRecord", "ClearElrRecord", "ErasureChangeRecord", "RemoveErasureRecord", "RemoveTopicRecord"),
    *("RemoveAccessControlEntryRecord", "RemoveUserScramCredentialRecord", "RemoveDelegationTokenRecord"),
    *("BeginTransactionRecord", "EndTransactionRecord", "AbortTransactionRecord", "NoOpRecord"),
    "ZkMigrationStateRecord",
}


def check_each_kind_is_listed(state):
    schemas = [path.read_text() for path in ROOT.glob("schemas/*.txt") if path.name != "tiering-records.txt"]
    records = re.findall(r"^metadata (\w+)", "\n".join(schemas), re.MULTILINE)
    resources = re.findall(r"const (\w+): ResourceType", (ROOT / "crates/rules/metadata/src/configs.rs").read_text())
    assert {*records, *resources} == {*RESTORED, *LOST, *NO_STATE}, "restore the new kind, or list it as lost"

    assert [kind for kind, part in RESTORED.items() if not state[part]] == []
    (losses,) = re.findall(r"^.*\| are lost\..*$", (ROOT / "docs/reference/backup.md").read_text(), re.MULTILINE)
    assert [words for words in LOST.values() if words not in losses] == []


def configure(cluster, settings, *resource):
    cluster.yeoul("configs", "--alter", *resource, "--add-config", settings)


def with_registry(cluster):
    add_registry(cluster[1])
    return cluster


def fill(cluster):
    """Gives a cluster some state of each kind. Returns the id of its erasure."""
    History(cluster, "orders", configs=UNTIERED | {"max.message.bytes": 123_456}).add(20)
    History(cluster, "history").add(100).wait_until_only_in_tier()
    stock = Stock(cluster, "stock")
    stock.decide(delivery(pen=12))
    stock.put(order(1, pen=2))
    (erasure_id,) = erase_offsets(cluster[1], "orders", [15])

    groups = RawGroups(cluster[1])
    groups.start_offsets("share", "orders", [3])
    groups.streams_member("streams", "first", "orders", waits=False)
    groups.leave_streams("streams", "first")
    member = {"group_id": "consumer", "member_id": "first", "rebalance_timeout_ms": 1000}
    groups.ask("ConsumerGroupHeartbeat", 1, member | {"subscribed_topic_names": ["orders"], "topic_partitions": []})
    groups.ask("ConsumerGroupHeartbeat", 1, member | {"member_epoch": -1})
    for offset, group in enumerate(("classic", "consumer", "streams"), 4):
        groups.commit(group, "orders", [offset])

    configure(cluster, "message.max.bytes=654321", "--broker-defaults")
    configure(cluster, "log.cleaner.threads=2", "--broker", 1)
    configure(cluster, "share.auto.offset.reset=latest,yeoul.share.retry.backoff.ms=7000", "--group", "share")
    History(cluster, "dlq.orders", configs=UNTIERED | {"errors.deadletterqueue.group.enable": "true"})
    configure(cluster, "errors.deadletterqueue.topic.name=dlq.orders", "--group", "share")
    configure(cluster, "interval.ms=123000", "--client-metrics", "apps")
    configure(cluster, "producer_byte_rate=12345678", "--user", "shop")
    configure(cluster, "SCRAM-SHA-512=[password=secret]", "--user", "shop")
    cluster.yeoul("acls", "--add", "--deny-principal", "User:guest", "--topic", "orders")
    cluster[1].registry.ok("PUT", "/config/orders-value", {"compatibility": "FULL"})
    cluster[1].registry.register("orders-value", ORDER)
    return erasure_id


def settings_of(node):
    resources = [*((2, topic) for topic in TOPICS), (4, ""), (16, "apps"), (32, "share")]
    asked = [{"resource_type": kind, "resource_name": name, "configuration_keys": None} for kind, name in resources]
    return {
        (result["resource_name"], it["name"]): it["value"]
        for result in node.ask("DescribeConfigs", 4, {"resources": asked})["results"]
        for it in expect(result)["configs"]
        if it["name"] != "yeoul.restore.origins"
    }


def state_of(cluster, erasure_id):
    node = cluster[1]
    groups = RawGroups(node)
    return {
        "records": {
            topic: [(it.offset(), it.key(), it.value(), it.timestamp()) for it in read_committed(node.bootstrap, topic)]
            for topic in TOPICS
        },
        "groups": {group: groups.offsets(group) for group in GROUPS},
        "settings": settings_of(node),
        "ACLs": json.loads(cluster.yeoul("acls", "--list", "--output", "json").stdout),
        "quotas": node.ask("DescribeClientQuotas", 1, {"components": []})["entries"],
        "schemas": [node.registry.get(path) for path in ("/subjects/orders-value/versions/1", "/config/orders-value")],
        "erasures": bool(receipt(node, erasure_id)),
        # A put that changes nothing shows that the topic still takes puts, and knows its orders.
        "puts": Stock(cluster, "stock", is_new=False).decide(order(1, pen=2)),
    }


def store_all(cluster):
    cluster.yeoul("backup", "wait")
    cluster.wait_for_point()


def delete(cluster, *topics):
    """Also waits for a restore point without the topics. The rounds need another topic."""
    History(cluster, "remaining", configs=UNTIERED)
    for topic in topics:
        cluster.yeoul("topics", "delete", topic, "--execute")
    cluster.wait_for_point()


@on(Layout("comparison", SINGLE, properties=SECURED))
def test_a_cluster_its_restore_the_restore_of_that_and_its_restored_topics_are_equal_in_each_kind(cluster):
    with_registry(cluster).restart()
    erasure_id = fill(cluster)
    expected = state_of(cluster, erasure_id)
    check_each_kind_is_listed(expected)
    assert [list(offsets.values()) for offsets in expected["groups"].values()] == [[4], [5], [3], [6]]
    store_all(cluster)
    cluster.kill()

    with with_registry(single_node(cluster, "second", SECURED)) as second:
        report = restore(second, cluster.store)
        assert state_of(second, erasure_id) == expected
        for words in ("the password of user shop", "the dynamic settings of broker 1"):
            assert words in report["missing"]
        assert "`stock` can be lost" in str(report["steps"])
        assert "Connect" not in str(report["steps"])
        store_all(second)

    with with_registry(single_node(cluster, "third", SECURED)) as third:
        restore(third, second.store)
        assert state_of(third, erasure_id) == expected

        store_all(third)
        wait_for_offsets(third, "orders")
        delete(third, *TOPICS)
        for topic in TOPICS:
            third.yeoul("backup", "restore", topic)
        assert state_of(third, erasure_id) == expected


@on(Layout("comparison, refusals", SINGLE, properties=SECURED | {"group.share.max.delivery.count.limit": 25}))
def test_a_refused_setting_takes_no_other_along_and_the_restore_names_each_loss(cluster):
    """Also the schema that was deleted after the moment returns, and a group's lost records are counted."""
    with_registry(cluster).restart()
    orders = History(cluster, "orders", configs=UNTIERED).add(100)
    schema_id = cluster[1].registry.register("orders-value", ORDER)
    configure(cluster, "share.delivery.count.limit=20,yeoul.share.retry.backoff.ms=60000", "--group", "workers")
    cluster.yeoul("acls", "--add", "--deny-principal", "User:guest", "--topic", "orders")
    commit(cluster, "orders", 10)
    expect(orders.delete_records(60))
    store_all(cluster)

    cluster.stop()
    moment = {path: path.read_bytes() for path in cluster.store.path.rglob("point*.*")}
    cluster.start().wait_until_in_sync()
    for query in ("", "?permanent=true"):
        cluster[1].registry.ok("DELETE", f"/subjects/orders-value{query}")
    wait_for_backup(cluster, schemas=0)
    cluster.kill()
    for path in list(cluster.store.path.rglob("point*.*")):
        path.unlink()
    for path, content in moment.items():
        path.write_bytes(content)

    with with_registry(single_node(cluster, "new")) as new:
        report = restore(new, cluster.store, "--accept-data-loss", code=1)

        setting, acls = report["problems"]
        assert "`group.share.max.delivery.count.limit`" in setting
        assert "no authorizer" in acls
        assert "backoff.ms=60000" in new.yeoul("configs", "--describe", "--group", "workers").stdout
        assert "50 records of orders-0 that group `billing`" in str(report["missing"])
        assert committed(new, "orders")[0] == 60
        assert json.loads(new[1].registry.get(f"/schemas/ids/{schema_id}")["schema"]) == ORDER

        new[1].extra |= AUTHORIZER | {"group.share.max.delivery.count.limit": 25}
        new.restart()
        assert restore(new, cluster.store)["acls"] == 1
        assert "count.limit=20" in new.yeoul("configs", "--describe", "--group", "workers").stdout


@pytest.mark.nightly
@on(Layout("comparison, another name", SINGLE, properties=PROPERTIES))
def test_a_topic_keeps_its_queue_and_its_validation_under_another_name_and_in_another_cluster(cluster):
    with_registry(cluster).restart()
    jobs = History(cluster, "jobs", configs=UNTIERED).add(10)
    job = avro(cluster[1].registry.register("jobs-value", ORDER), ORDER, {"n": 1})
    jobs.configure({"yeoul.value.schema.validation": "true"})
    groups = RawGroups(cluster[1])
    groups.start_offsets("workers", "jobs", [3])
    store_all(cluster)
    delete(cluster, "jobs")

    cluster.create_topic("other", partitions=1)
    groups.share_member("workers", "busy", ["other"])
    bring_back = ["backup", "restore", "jobs", "--as", "look"]
    refused = cluster.yeoul(*bring_back, "--output", "json", code=1)
    assert "share group `workers`" in refused.stderr
    groups.ask("ShareGroupHeartbeat", 1, {"group_id": "workers", "member_id": "busy", "member_epoch": -1})
    follow_steps(json.loads(refused.stdout), cluster.home)
    assert groups.offsets("workers")["look", 0] == 3
    cluster.yeoul(*bring_back)

    errors = []
    producer = cluster.producer()
    producer.produce("look", job, on_delivery=lambda error, _: errors.append(error))
    producer.flush()
    assert errors == [None]
    assert "delete topic look" in cluster.yeoul("backup", "restore", "jobs", code=1).stderr
    store_all(cluster)
    cluster.kill()

    with single_node(cluster, "new") as new:
        from_lost = ["backup", "restore", "jobs", "--from", cluster.store.url]
        assert "lacks the schemas" in new.yeoul(*from_lost, code=1).stderr
        restore(new, cluster.store)
        new.yeoul(*from_lost)
        assert RawGroups(new[1]).offsets("workers")["jobs", 0] == 3


@on(Layout("comparison, best copy", SINGLE, properties=PROPERTIES))
def test_a_restore_joins_the_kept_backup_and_the_newest_records_of_a_topic_whose_tier_is_unfinished(cluster):
    orders = History(cluster, "orders", configs=UNTIERED).add(100, padding_bytes=50_000)
    wait_for_copy(cluster, orders)
    backup = set(orders.objects())
    configure(cluster, "remote.log.manager.copy.max.bytes.per.second=1000", "--broker-defaults")
    orders.configure(TIERED)
    # The tail backups skip only a much larger history, so the test deletes this one.
    history = cluster.until(lambda: set(orders.objects(".piece")) - backup, "the tier has a tail backup")
    wait_for_copy(cluster, orders.add(10))
    cluster.kill()
    (cluster.store.path / min(history)).unlink()

    with single_node(cluster, "new") as orders.cluster:
        for _ in range(2):
            assert "kept copy" in str(restore(orders.cluster, cluster.store)["warnings"])
        orders.check_records()


@pytest.mark.nightly
@on(Layout("comparison, teams", SINGLE, properties=SECURED))
def test_a_denial_for_a_group_returns_and_fails_the_restore_while_a_listener_reads_no_groups(cluster, tmp_path):
    History(cluster, "cards", configs=UNTIERED)
    cluster.yeoul("acls", "--add", "--deny-principal", "Group:contractors", "--topic", "cards")
    store_all(cluster)
    cluster.kill()

    new = single_node(cluster, "new", AUTHORIZER)
    accept_groups(add_logins(new[1]), SigningKey(tmp_path, "issuer"))
    del new[1].extra[GROUPS_CLAIM]
    with new:
        for _ in range(2):
            assert GROUPS_CLAIM in str(restore(new, cluster.store, code=1)["problems"])
        assert "Group:contractors" in new.yeoul("acls", "--list").stdout

        new[1].extra[GROUPS_CLAIM] = "groups"
        new.restart()
        restore(new, cluster.store)
