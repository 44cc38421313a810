"""Records from the tier find their schemas after a loss, and no new schema gets one of their ids."""

import json
import shutil
import time
from pathlib import Path

import pytest

from tests.harness.clusters import COMBINED
from tests.harness.isolation import read_committed
from tests.harness.registries import SECONDS_MAX, add_registry, avro, record
from tests.harness.tier.clusters import Directory, TieredCluster, single_node
from tests.harness.tier.histories import History
from tests.harness.tier.restores import restore, wait_for_backup


def delete_schemas(cluster):
    cluster.yeoul("topics", "alter", "_schemas", "--config", "yeoul.deletion.protection=false")
    cluster.yeoul("topics", "--delete", "--topic", "_schemas")


def register(cluster, name):
    return cluster[1].registry.register(f"{name}-value", record(name, n="int"))


def write(cluster, topic, *records):
    producer = cluster.producer(**{"compression.type": "gzip", "enable.idempotence": False})
    for key, value in records:
        producer.produce(topic, value, key)
    assert producer.flush(SECONDS_MAX) == 0


def write_order(cluster):
    write(cluster, "orders", (None, avro(register(cluster, "orders"), record("orders", n="int"), {"n": 42})))


def check_order(cluster):
    order = json.loads(cluster.yeoul("consume", "--topic", "orders", "--from-beginning", "--max-messages", 1).stdout)
    assert order == {"n": 42}


def wait_for_schema(cluster, name):
    cluster.until(
        lambda: any(
            f"{name}-value".encode() in cluster.store.read(key)
            for key in cluster.store.keys()
            if "/schemas." in key and "#" not in key
        ),
        "the backup has the schema",
    )


@pytest.fixture
def nodes():
    """A test can override this number with a parameter."""
    return 1


@pytest.fixture
def cluster(tmp_path, nodes):
    cluster = TieredCluster(tmp_path, [COMBINED] * nodes, Directory(tmp_path, "store"))
    add_registry(cluster[1])
    with cluster:
        yield cluster


@pytest.mark.parametrize("nodes", [1, pytest.param(3, marks=pytest.mark.nightly)])
def test_a_restored_record_finds_its_schema_and_an_id_that_the_backup_lacks_stays_unused(cluster):
    History(cluster, "orders")
    registry = cluster[1].registry
    registry.ok("PUT", "/config/orders-value", {"compatibility": "FULL"})
    write_order(cluster)
    wait_for_backup(cluster, schemas=1, topics=2, ends={"orders": 1})
    early = {path: path.read_bytes() for path in cluster.store.path.rglob("*schemas.*")}
    lost = register(cluster, "late")
    cluster.lose_all_disks()
    for path in list(cluster.store.path.rglob("*schemas.*")):
        path.unlink()
    for path, data in early.items():
        path.write_bytes(data)

    report = restore(cluster, cluster.store)
    assert report["schemas"] == 1
    assert report["topics"] == 2
    assert report["emptyTopics"] == []

    check_order(cluster)
    assert registry.get("/subjects?deleted=true") == ["orders-value"]
    assert registry.get("/config/orders-value")["compatibilityLevel"] == "FULL"
    assert register(cluster, "new") > lost, "an id was reused"


@pytest.mark.nightly
@pytest.mark.parametrize("nodes", [3])
def test_records_wait_for_the_backup_of_their_schema_before_they_enter_the_store_but_only_for_5_s(cluster):
    cluster.create_topic("_schemas", [[1]], {"cleanup.policy": "compact"})
    topic = History(cluster, "orders", [cluster.nodes[-1].id])
    wait_for_backup(cluster, schemas=0)
    # A folder with the name of the next backup makes its write fail.
    obstacle = max(cluster.store.path.rglob("schemas.*.0")).with_suffix(".1")
    obstacle.mkdir()
    register(cluster, "orders")

    def seconds_until_stored(key):
        begun = time.monotonic()
        topic.add(1, key=key)
        cluster.until(lambda: any(key in cluster.store.read(it) for it in topic.objects()), "the store has the record")
        return time.monotonic() - begun

    assert seconds_until_stored(b"first order") >= 5, "the record has not waited for its schema"

    obstacle.rmdir()
    cluster.until(lambda: seconds_until_stored(b"order %d" % topic.count) < 5, "the records no longer wait")
    assert obstacle.is_file(), "a record has overtaken its schema"


@pytest.mark.nightly
def test_a_node_from_an_old_directory_creates_a_compacted_schemas_also_without_a_listener(cluster):
    """A node from an old directory creates a compacted _schemas for the newer schemas, also without a listener."""
    History(cluster, "orders")
    cluster.stop()
    copy = shutil.copytree(cluster[1].data, Path(cluster.home, "copy"))
    cluster.start().wait_until_in_sync()
    number = register(cluster, "orders")
    wait_for_backup(cluster, schemas=1, topics=2)
    cluster.kill()
    shutil.rmtree(cluster[1].data)
    shutil.copytree(copy, cluster[1].data)
    del cluster[1].extra["yeoul.registry.listener"]
    cluster.start().lift_bar().until(lambda: "_schemas" in cluster.yeoul("topics", "--list").stdout, "the topic exists")

    assert "cleanup.policy=compact" in cluster.yeoul("topics", "--describe", "--topic", "_schemas").stdout, (
        "the topic is not compacted"
    )

    cluster.until(
        lambda: number in [json.loads(it.value())["id"] for it in read_committed(cluster.bootstrap, "_schemas")],
        "the schema returns",
    )


@pytest.mark.nightly
def test_the_records_of_another_registry_return_with_their_bytes(cluster):
    """The records of another registry return with their bytes, also after its topic was created again."""

    def schema(number):
        fields = {"subject": f"s{number}", "version": 1}
        return tuple(
            json.dumps(fields | it).encode()
            for it in ({"magic": 1, "keytype": "SCHEMA"}, {"id": number, "schema": "?", "other": 1})
        )

    del cluster[1].extra["yeoul.registry.listener"]
    cluster.restart()
    History(cluster, "orders")
    for records in ([*map(schema, range(1, 9))], [schema(20), schema(21)]):
        cluster.yeoul("topics", "--delete", "--if-exists", "--topic", "_schemas")
        cluster.create_topic("_schemas", [[1]], {"cleanup.policy": "compact", "yeoul.deletion.protection": "false"})
        write(cluster, "_schemas", *records)
        wait_for_backup(cluster, schemas=len(records))
    cluster.lose_all_disks()
    restore(cluster, cluster.store)

    reserved, *found = [(it.key(), it.value()) for it in read_committed(cluster.bootstrap, "_schemas")]
    assert json.loads(reserved[1])["id"] == 100_021
    assert found == records


@pytest.mark.nightly
def test_a_restore_adds_to_equal_schemas_and_stops_if_an_id_has_another_schema(cluster):
    """A restore adds to equal schemas, and stops before the first topic if an id has another schema."""
    History(cluster, "orders")
    register(cluster, "shared")
    write_order(cluster)
    wait_for_backup(cluster, schemas=2, topics=2, ends={"orders": 1})

    for name in ("shared", "different"):
        target = single_node(cluster, name)
        add_registry(target[1])
        with target:
            register(target, name)
            if name == "different":
                said = target.yeoul("backup", "restore", "--from", cluster.store.url, code=1).stderr
                assert 'id 1 is version 1 of subject "shared-value"' in said
                assert "orders" not in target.yeoul("topics", "--list").stdout, said
                delete_schemas(target)
            restore(target, cluster.store)
            check_order(target)
            assert register(target, "shared") == 1
            assert register(target, "new") == 100_003


@pytest.mark.nightly
@pytest.mark.parametrize("nodes", [1, 3])
def test_nodes_from_old_directories_take_the_newer_schemas_from_the_store(cluster):
    topic = History(cluster, "orders")
    # The copy of a single node lacks the whole topic.
    ids = {name: register(cluster, name) for name in ["early"] if len(cluster.nodes) > 1}
    cluster.stop()
    copies = {node.data: shutil.copytree(node.data, Path(cluster.home, f"copy-{node.id}")) for node in cluster.nodes}
    cluster.start().wait_until_in_sync()
    write_order(cluster)
    topic.add(10).wait_until_only_in_tier()
    for name in ("orders", "second"):
        ids[name] = register(cluster, name)
        wait_for_schema(cluster, name)
        cluster.kill()
        for data, copy in copies.items():
            shutil.rmtree(data)
            shutil.copytree(copy, data)
        cluster.start().lift_bar()
        cluster.until(
            lambda name=name: cluster[1].registry.call("GET", f"/subjects/{name}-value/versions/1")[0] == 200,
            "the schema returns",
        )
        assert register(cluster, f"after_{name}") > max(ids.values()), "an id was reused"
        assert {it: cluster[1].registry.get(f"/subjects/{it}-value/versions/1")["id"] for it in ids} == ids
        check_order(cluster)


@pytest.mark.nightly
def test_a_node_that_has_lost_only_the_records_of_schemas_takes_them_from_the_store(cluster):
    History(cluster, "orders")
    known = register(cluster, "orders")
    wait_for_schema(cluster, "orders")
    cluster.stop()
    shutil.rmtree(cluster[1].data / "_schemas-0")
    for checkpoint in cluster[1].data.glob("*-offset-checkpoint"):
        checkpoint.unlink()
    cluster.start().until(
        lambda: cluster[1].registry.call("GET", f"/schemas/ids/{known}")[0] == 200, "the schema returns"
    )


@pytest.mark.nightly
def test_a_replica_that_leads_without_the_newest_schemas_takes_them_from_the_store(cluster):
    """A running replica that leads without the newest schemas takes them from the store, but none that it has deleted."""
    registry, store = cluster[1].registry, cluster.store.path
    leader, lagging = cluster.add(), cluster.add()
    cluster.start()
    settings = {"cleanup.policy": "compact", "min.insync.replicas": 1, "unclean.leader.election.enable": "true"}
    cluster.create_topic("_schemas", [[leader.id, lagging.id]], settings)
    History(cluster, "orders", [1])
    register(cluster, "early")
    lagging.pause()
    cluster.partition("_schemas", isr={leader.id})
    known = register(cluster, "orders")
    wait_for_schema(cluster, "orders")
    leader.kill()
    hidden = store.rename(store.with_name("hidden"))
    store.touch()
    lagging.resume()
    cluster.partition("_schemas", leader=lagging.id)
    for query in ("", "?permanent=true"):
        registry.ok("DELETE", f"/subjects/early-value{query}")
    store.unlink()
    hidden.rename(store)
    cluster.until(
        lambda: registry.call("GET", "/subjects/orders-value/versions/1")[1].get("id") == known, "the schema returns"
    )

    assert registry.get("/subjects?deleted=true") == ["orders-value"]


@pytest.mark.nightly
def test_the_ids_of_a_deleted_schemas_stay_unused_after_a_restore(cluster):
    used = register(cluster, "orders")
    delete_schemas(cluster)
    History(cluster, "orders")
    wait_for_backup(cluster, ends={"orders": 0})
    cluster.lose_all_disks()
    restore(cluster, cluster.store)

    assert register(cluster, "new") > used, "an id was reused"
