"""A restore returns each kind of state, or names it."""

import json
import re
from pathlib import Path

import pytest

from tests.harness.clusters import SECONDS_MAX
from tests.harness.erasures import erase_offsets, receipt
from tests.harness.isolation import read_committed
from tests.harness.layouts import on
from tests.harness.mounts import small_tmpfs
from tests.harness.puts import Stock, delivery, order
from tests.harness.raw_groups import RawGroups
from tests.harness.registries import add_registry, avro, record
from tests.harness.security.acls import GROUPS_CLAIM, accept_groups, add_logins
from tests.harness.security.oauth import SigningKey
from tests.harness.tier.clusters import single_node
from tests.harness.tier.histories import TIERED, UNTIERED, History
from tests.harness.tier.offsets import commit, committed, wait_for_offsets
from tests.harness.tier.restores import PROPERTIES, commands_of, restore, wait_for_backup
from tests.harness.topics import expect
from tests.storage.tiering.layouts import AUTHORIZER, SINGLE, Layout
from tests.storage.tiering.restores import follow_steps, wait_for_copy

ROOT = Path(__file__).parents[3]
SECURED = PROPERTIES | AUTHORIZER
RARE_POINTS = {"yeoul.tier.backup.interval.ms": 600_000, "share.coordinator.state.topic.num.partitions": 5}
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
# These have their words in the guide's list of losses.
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
    (losses,) = re.findall(r"^.*\| are lost\..*$", (ROOT / "docs/how-to/operate/backup.md").read_text(), re.MULTILINE)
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


def points_of(cluster):
    return {path: path.read_bytes() for path in cluster.store.path.rglob("point*.*")}


def replace_points(cluster, points):
    for path in points_of(cluster):
        path.unlink()
    for path, content in points.items():
        path.write_bytes(content)


def delete_subject(cluster, subject):
    for query in ("", "?permanent=true"):
        cluster[1].registry.ok("DELETE", f"/subjects/{subject}{query}")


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
    moment = points_of(cluster)
    cluster.start().wait_until_in_sync()
    delete_subject(cluster, "orders-value")
    wait_for_backup(cluster, schemas=0)
    cluster.kill()
    replace_points(cluster, moment)

    with with_registry(single_node(cluster, "new")) as new:
        report = restore(new, cluster.store, "--accept-data-loss", code=1)

        setting, acls = report["problems"]
        assert "`group.share.max.delivery.count.limit`" in setting
        assert "no authorizer" in acls
        assert "backoff.ms=60000" in new.yeoul("configs", "--describe", "--group", "workers").stdout
        assert "50 records of orders-0 that group `billing`" in str(report["missing"])
        assert committed(new, "orders")[0] == 60
        assert json.loads(new[1].registry.get(f"/schemas/ids/{schema_id}")["schema"]) == ORDER

        configure(new, "yeoul.share.retry.backoff.ms=5000", "--group", "workers")
        new[1].extra |= AUTHORIZER | {"group.share.max.delivery.count.limit": 25}
        new.restart()
        assert restore(new, cluster.store)["acls"] == 1
        settings = new.yeoul("configs", "--describe", "--group", "workers").stdout
        assert "count.limit=20" in settings
        assert "backoff.ms=5000" in settings


@pytest.mark.nightly
@on(Layout("comparison, own value", SINGLE, properties=PROPERTIES | {"group.share.max.delivery.count.limit": 25}))
def test_another_value_solves_a_refused_setting_and_admits_the_kept_copies(cluster):
    History(cluster, "jobs", configs=UNTIERED).add(10)
    configure(cluster, "share.delivery.count.limit=20", "--group", "workers")
    store_all(cluster)
    delete(cluster, "jobs")
    cluster.kill()

    with single_node(cluster, "new") as new:
        (command,) = commands_of(restore(new, cluster.store, code=1))
        assert (
            "Finish the cluster's restore"
            in new.yeoul("backup", "restore", "jobs", "--from", cluster.store.url, code=1).stderr
        )
        configure(new, "share.delivery.count.limit=9", "--group", "workers")
        report = restore(new, cluster.store)
        assert "count.limit=9" in new.yeoul("configs", "--describe", "--group", "workers").stdout
        assert commands_of(report) == [command]
        follow_steps(report, new.home)


@pytest.mark.nightly
@on(Layout("comparison, refused ACL", SINGLE, properties=SECURED))
def test_the_repetition_after_a_refused_acl_adds_no_removed_one(cluster):
    guest = ["--deny-principal", "User:guest", "--topic", "orders"]
    upgrade = ["features", "upgrade", "--release-version", "4.4"]
    History(cluster, "orders", configs=UNTIERED)
    cluster.yeoul(*upgrade)
    cluster.yeoul("acls", "--add", *guest)
    cluster.yeoul("acls", "--add", "--deny-principal", "User:far", "--deny-host", "10.0.0.0/8", "--topic", "orders")
    store_all(cluster)
    cluster.kill()

    new = single_node(cluster, "new", AUTHORIZER)
    new[1].format_flags = ["--release-version", "4.3"]
    with new:
        assert "CIDR" in str(restore(new, cluster.store, code=1)["problems"])
        new.yeoul("acls", "--remove", "--force", *guest)
        new.yeoul(*upgrade)
        restore(new, cluster.store)
        assert re.findall(r"User:\w+", new.yeoul("acls", "--list").stdout) == ["User:far"]


@pytest.mark.nightly
@on(Layout("comparison, erased schema", SINGLE, properties=PROPERTIES))
def test_an_erasure_in_the_schemas_loses_no_other_schema_in_silence(cluster):
    with_registry(cluster).restart()
    History(cluster, "orders", configs=UNTIERED).add(10)
    schema_id = cluster[1].registry.register("orders-value", ORDER)
    cluster[1].registry.register("secret", record("Secret", password="string"))
    store_all(cluster)
    with_secret = points_of(cluster)
    delete_subject(cluster, "secret")
    store_all(cluster)

    # No compacted record changes, because the deletion has removed this key already.
    keys = {it.offset(): json.loads(it.key()) for it in read_committed(cluster.bootstrap, "_schemas")}
    offsets = [offset for offset, key in keys.items() if (key["keytype"], key.get("subject")) == ("SCHEMA", "secret")]
    (erasure_id,) = erase_offsets(cluster[1], "_schemas", offsets)
    cluster.until(lambda: receipt(cluster[1], erasure_id).get("state") == "complete", "the erasure is complete")
    store_all(cluster)
    cluster.stop()
    after_erasure = points_of(cluster)
    cluster.start().wait_until_in_sync()
    delete_subject(cluster, "orders-value")
    wait_for_backup(cluster, schemas=0)
    cluster.kill()

    replace_points(cluster, after_erasure)
    assert restore(cluster, cluster.store, "--dry-run")["schemas"] == 1
    replace_points(cluster, with_secret)
    report = restore(cluster, cluster.store, "--dry-run", code=1)
    assert f"the ids [{schema_id}]" in str(report["problems"])
    assert "after the moment" in str(report["warnings"])


@pytest.mark.nightly
@on(Layout("comparison, used name", SINGLE, properties=PROPERTIES))
def test_a_second_topic_under_one_name_meets_the_subject_of_the_first(cluster):
    with_registry(cluster).restart()
    for name in ("a", "b"):
        cluster[1].registry.register(f"{name}-value", record(name, n="int"))
        History(cluster, name, configs=UNTIERED).add(1).configure({"yeoul.value.schema.validation": "true"})
    store_all(cluster)
    delete(cluster, "a", "b")

    said = cluster.yeoul("backup", "restore", "a", "--as", "look").stdout
    assert "`look-value`" in said
    assert "Before the clients start" not in said
    assert "\n\nThe kept copy stays" in said
    cluster.yeoul("topics", "delete", "look", "--execute")

    second = ["backup", "restore", "b", "--as", "look"]
    assert "`look-value` exists with other schemas" in cluster.yeoul(*second, code=1).stderr
    delete_subject(cluster, "look-value")
    cluster.yeoul(*second)
    assert json.loads(cluster[1].registry.get("/subjects/look-value/versions/1")["schema"])["name"] == "b"


@pytest.mark.nightly
@on(Layout("comparison, young queue", SINGLE, properties=PROPERTIES))
def test_a_share_group_without_stored_start_offsets_fails_the_restore_if_it_would_skip_jobs(cluster):
    groups = RawGroups(cluster[1])
    for topic in ("jobs", "mails", "other"):
        History(cluster, topic, configs=UNTIERED).add(10)
    for group in ("idle", "running", "mailers", "others", "unborn"):
        configure(cluster, "share.auto.offset.reset=latest", "--group", group)
    groups.start_offsets("mailers", "mails", [3])
    groups.start_offsets("others", "other", [3])
    groups.start_offsets("running", "other", [3])
    groups.start_offsets("idle", "jobs", [3])
    store_all(cluster)
    delete(cluster, "mails", "jobs")
    # An earlier version has kept no start offsets.
    for path in list(cluster.store.path.rglob("share-groups/*")):
        if b"idle" in path.read_bytes():
            path.unlink()
    member = {"group_id": "running", "member_id": "first"}
    groups.ask("ShareGroupHeartbeat", 1, member | {"member_epoch": 0, "subscribed_topic_names": ["jobs"]})

    refused = cluster.yeoul("backup", "restore", "jobs", "--output", "json", code=1)
    assert re.findall(r"share group `(\w+)`", refused.stderr) == ["idle", "running"]
    groups.ask("ShareGroupHeartbeat", 1, member | {"member_epoch": -1})
    follow_steps(json.loads(refused.stdout), cluster.home)
    assert [groups.offsets(group)["jobs", 0] for group in ("idle", "running")] == [0, 0]

    said = cluster.yeoul("backup", "restore", "jobs").stdout
    (reset,) = re.findall(r"yeoul share-groups .*", said)
    (since,) = re.findall(r"kept since (\S+)\.", said)
    follow_steps({"steps": [{"commands": [reset.replace("GROUP", "idle").replace("TIME", since)]}]}, cluster.home)
    assert groups.offsets("idle")["jobs", 0] == 10


@on(Layout("comparison, no point", SINGLE, properties=PROPERTIES | RARE_POINTS))
def test_a_deleted_topic_keeps_the_start_offsets_that_no_restore_point_has(cluster):
    groups = RawGroups(cluster[1])
    configure(cluster, "share.auto.offset.reset=latest", "--group", "workers")
    History(cluster, "other", configs=UNTIERED)
    cluster.create_topic("jobs", partitions=3)
    producer = cluster.producer()
    for number in range(30):
        producer.produce("jobs", b"job", partition=number % 3)
    assert producer.flush(SECONDS_MAX) == 0
    groups.start_offsets("workers", "other", [0])
    # A stopping broker stores all records, and a point.
    cluster.stop()
    cluster.start()

    groups = RawGroups(cluster[1])
    groups.start_offsets("workers", "jobs", [3, 4, 5])
    cluster.yeoul("topics", "delete", "jobs", "--execute")

    def restores_all():
        """The restarted broker first has to become the store's owner."""
        cluster.yeoul("backup", "restore", "jobs")
        return groups.offsets("workers") == {("other", 0): 0, ("jobs", 0): 3, ("jobs", 1): 4, ("jobs", 2): 5}

    cluster.until(restores_all, "the restored topic has the start offsets")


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
            report = restore(orders.cluster, cluster.store)
            assert "kept copy" in str(report["warnings"])
            assert "kept copy" not in str(report["missing"])
            assert commands_of(report) == []
        orders.check_records()


@pytest.mark.nightly
@on(Layout("comparison, space", SINGLE, properties=PROPERTIES))
def test_the_check_of_free_space_measures_the_chosen_copy(cluster):
    History(cluster, "remaining", configs=UNTIERED)
    orders = History(cluster, "orders", configs=UNTIERED).add(1500, padding_bytes=50_000)
    wait_for_copy(cluster, orders)
    first = set(orders.objects())
    for value in ("false", "true"):
        orders.configure({"yeoul.backup.enable": value})
    cluster.until(lambda: set(orders.objects()) - first, "the second upload has begun")
    cluster.wait_for_point()
    cluster.kill()
    for key in set(orders.objects()) - first:
        (cluster.store.path / key).unlink()

    small = single_node(cluster, "small")
    with small_tmpfs(small[1].data, 64), small:
        assert "is too small" in small.yeoul("backup", "restore", "--from", cluster.store.url, code=1).stderr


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
