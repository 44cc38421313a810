"""An emptier state never replaces the last copy."""

import json
from contextlib import closing

import pytest
from confluent_kafka import Consumer, TopicPartition

from tests.harness.erasures import erase_offsets
from tests.harness.layouts import on
from tests.harness.registries import add_registry, record
from tests.harness.tier.clusters import single_node
from tests.harness.tier.histories import History
from tests.harness.tier.offsets import commit, committed, wait_for_offsets
from tests.harness.tier.restores import restore, wait_for_backup
from tests.harness.topics import expect
from tests.harness.transactions import RawProducer
from tests.storage.tiering.layouts import ONE_BROKER, SINGLE, Layout
from tests.storage.tiering.loads import BACKED_UP, elect_empty_replicas, unusable
from tests.storage.tiering.recovery import ONLY_TAIL_BACKUPS

pytestmark = pytest.mark.nightly


def lose_disk(cluster):
    cluster[1].stop()
    cluster[1].replace_disk()


def fetch_offsets(cluster):
    return cluster[1].ask("OffsetFetch", 8, {"groups": [{"group_id": "billing", "topics": None}]})["groups"][0]


@on(Layout("last copy, damage", SINGLE))
def test_a_single_node_repairs_records_from_objects_and_tail_backups(cluster):
    """A single node repairs records from objects and tail backups, and gives none up while the store is away."""
    settings = {
        "closed": BACKED_UP,
        "compacted": BACKED_UP | ONLY_TAIL_BACKUPS | {"cleanup.policy": "compact"},
        "tiered": ONLY_TAIL_BACKUPS,
    }
    topics = [History(cluster, name, configs=configs).add() for name, configs in settings.items()]
    wait_for_backup(cluster, ends=dict.fromkeys(settings, 200))
    cluster.until(lambda: len(topics[0].objects(".index")) > 1, "an object has the first segment")

    cluster.stop()
    for name in settings:
        for path in cluster[1].data.glob(f"{name}-0/*.log"):
            path.write_bytes(path.read_bytes().replace(b'"n": 15,', b'"n": 51,'))

    with unusable(cluster.store):
        cluster.start().wait_until_in_sync()
        said = cluster.yeoul("scrub", "--topic", "compacted", "--accept-data-loss", code=1).stdout
        assert "The backup may have the last copy" in said, said

    for topic in topics:
        topic.check_records()


@on(Layout("last copy, advice", SINGLE))
def test_the_advice_to_restore_a_damaged_topic_names_the_setting_that_keeps_the_last_copy(cluster):
    """The advice to restore a damaged topic names the setting without which it deletes the last copy."""
    settings = {"cleanup.policy": "compact", "yeoul.backup.deleted.retention.ms": 0}
    topic = History(cluster, "gaps", configs=BACKED_UP | ONLY_TAIL_BACKUPS | settings)
    for _ in range(8):
        topic.add(1)
    wait_for_backup(cluster, ends={"gaps": 8})

    # After a gap, the backup's batches are no longer certain to be those of the corrupt range.
    erase_offsets(topic.leader(), "gaps", [4], "--wait")
    cluster.stop()
    path = min(cluster[1].data.glob("gaps-0/*.log"))
    content = path.read_bytes()
    start, end = content.index(b'"n": 2,'), content.index(b'"n": 5,')
    path.write_bytes(content[:start] + bytes(end - start) + content[end:])
    cluster.start().wait_until_in_sync()

    said = cluster.yeoul("scrub", "--topic", "gaps", code=1).stdout
    assert "yeoul.backup.deleted.retention.ms" in said, said


@on(Layout("last copy, tail", ONE_BROKER))
def test_the_only_replica_of_a_tiered_topic_loads_the_tail_backups_after_the_loss_of_its_disk(cluster):
    young = History(cluster, "young", configs=ONLY_TAIL_BACKUPS).add(5)
    old = History(cluster, "old").add(20).wait_until_only_in_tier().keep_local()
    old.configure(ONLY_TAIL_BACKUPS)
    expect(RawProducer(old.add(5)).produce("open"))
    wait_for_backup(cluster, ends={"young": 5, "old": 26})

    lose_disk(cluster)
    elect_empty_replicas(cluster)

    for _ in range(2):
        for topic in (young, old):
            assert len(topic.add(1).check_records().expected) == topic.count
        cluster.restart()


@on(Layout("last copy, offsets", ONE_BROKER))
def test_lost_group_offsets_return_up_to_the_end_of_the_copy(cluster):
    """Lost group offsets return up to the end of the copy, leave newer commits, and reach the next restore point."""
    offsets = {"inside": 3, "beyond": 9, "newer": 4}
    for name, offset in offsets.items():
        commit(cluster, History(cluster, name, configs=BACKED_UP).add(5).name, offset)
    wait_for_backup(cluster, groups=1, ends=dict.fromkeys(offsets, 5))
    wait_for_offsets(cluster, *offsets)

    lose_disk(cluster)
    with unusable(cluster.store):
        elect_empty_replicas(cluster)
        commit(cluster, "newer", 1)
        expect(fetch_offsets(cluster), "COORDINATOR_LOAD_IN_PROGRESS")
        with closing(Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": "other"})) as consumer:
            consumer.commit(offsets=[TopicPartition("inside", 0, 1)], asynchronous=False)

    cluster.until(lambda: committed(cluster, "inside") == (3, "note"), "the offset returns")
    assert [committed(cluster, name)[0] for name in offsets] == [3, 5, 1]

    cluster.wait_for_point()
    wait_for_backup(cluster, groups=2)
    cluster.kill()
    with single_node(cluster, "new") as new:
        restore(new, cluster.store)
        assert [committed(new, name)[0] for name in offsets] == [3, 5, 1]


@on(Layout("last copy, guarded offsets", ONE_BROKER))
def test_lost_offsets_also_return_to_a_group_that_is_reserved_and_that_has_a_member_already(cluster):
    commit(cluster, History(cluster, "orders", configs=BACKED_UP).add(5).name, 3)
    wait_for_backup(cluster, groups=1, ends={"orders": 5})
    wait_for_offsets(cluster, "orders")
    cluster.create_topic("idle", partitions=1, configs={"yeoul.backup.enable": "false"})
    cluster.yeoul(
        "configs",
        "--alter",
        "--group",
        "billing",
        "--add-config",
        "yeoul.group.owner=shop,yeoul.group.allowed.client.ids=rdkafka",
    )

    lose_disk(cluster)
    with closing(Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": "billing"})) as member:
        with unusable(cluster.store):
            elect_empty_replicas(cluster)
            member.subscribe(["idle"])
            cluster.until(lambda: member.poll(0.1) is None and member.assignment(), "the member has joined")

        cluster.until(lambda: committed(cluster, "orders") == (3, "note"), "the offset returns")


@on(Layout("last copy, kept offsets", SINGLE))
def test_the_offsets_of_a_deleted_topic_stay_with_its_copy(cluster):
    """A deleted topic's offsets stay with its copy, and a coordinator without a loss does not wait for the store."""
    topics = [History(cluster, name, configs=BACKED_UP).add(5) for name in ("inside", "beyond")]
    committed(cluster, "inside")
    wait_for_backup(cluster, ends={"inside": 5, "beyond": 5})

    cluster[1].stop()
    with unusable(cluster.store):
        cluster.start().wait_until_in_sync()
        commit(cluster, "inside", 3)
        commit(cluster, "beyond", 9)
        expect(fetch_offsets(cluster))
    wait_for_offsets(cluster, "inside", "beyond")

    for topic in topics:
        cluster.yeoul("topics", "--delete", "--topic", topic.name)
        cluster.until(lambda topic=topic: topic.objects("/groups/0"), "the copy has the offsets")

    cluster.yeoul(
        "configs",
        "--alter",
        "--group",
        "billing",
        "--add-config",
        "yeoul.group.owner=shop,yeoul.group.allowed.client.ids=rdkafka",
    )
    refused = cluster.yeoul("backup", "restore", "--topic", "inside", code=1)
    assert "backup purge" not in refused.stdout, "the command advises purging the only offsets"

    cluster.yeoul("configs", "--alter", "--group", "billing", "--delete-config", "yeoul.group.allowed.client.ids")
    cluster.yeoul("backup", "restore", "--topic", "inside")
    cluster.yeoul("backup", "restore", "--topic", "beyond", "--as", "back")
    assert [committed(cluster, name) for name in ("inside", "back")] == [(3, "note"), (5, "note")]

    cluster.yeoul("backup", "purge", "--topic", "inside", "--execute")
    cluster.until(lambda: not topics[0].objects(), "the offsets end with the copy")


@on(Layout("last copy, schemas", ONE_BROKER))
def test_a_registration_needs_the_store_only_after_the_loss_of_all_schemas(cluster):
    """A registration needs the store only after the loss of all schemas, and _schemas cannot be deleted."""
    registry = add_registry(cluster[1]).registry
    History(cluster, "orders", configs=BACKED_UP).add(1)
    wait_for_backup(cluster, ends={"orders": 1})

    cluster[1].stop()
    with unusable(cluster.store):
        cluster.start().wait_until_in_sync()
        known = registry.register("orders-value", record("orders", n="int"))
    wait_for_backup(cluster, schemas=1)

    cluster.yeoul("topics", "--delete", "--topic", "_schemas", code=1)

    lose_disk(cluster)
    with unusable(cluster.store):
        elect_empty_replicas(cluster)
        status, response = registry.call("POST", "/subjects/orders-value/versions", {"schema": '"int"'})
        assert status == 500, str(response)
        assert "backup" in response["message"], str(response)

    cluster.until(
        lambda: registry.call("GET", "/subjects/orders-value/versions/1")[1].get("id") == known, "the schema returns"
    )
    assert registry.register("new-value", record("new", n="int")) > known, "an id was reused"


@on(Layout("last copy, conflict", ONE_BROKER))
def test_the_backup_of_lost_schemas_stays_in_the_store_if_another_registry_has_reused_an_id(cluster):

    def write(subject):
        fields = {"subject": subject, "version": 1}
        producer = cluster.producer()
        producer.produce(
            "_schemas", json.dumps(fields | {"id": 1, "schema": subject}), json.dumps(fields | {"keytype": "SCHEMA"})
        )
        assert producer.flush(30) == 0

    def is_stored(subject, prefix):
        return any(
            subject.encode() in cluster.store.read(key)
            for key in cluster.store.keys()
            if f"/{prefix}." in key and "#" not in key
        )

    History(cluster, "orders", configs=BACKED_UP)
    cluster.create_topic("_schemas", [[1]], {"cleanup.policy": "compact"})
    write("former")
    wait_for_backup(cluster, schemas=1)

    lose_disk(cluster)
    with unusable(cluster.store):
        elect_empty_replicas(cluster)
        write("hasty")
    cluster.until(lambda: is_stored("hasty", "schemas"), "the backup continues")
    write("later")
    cluster.until(lambda: not is_stored("former", "schemas"), "newer backups replace the old one")

    assert is_stored("former", "conflict-schemas"), "the last copy is gone"
