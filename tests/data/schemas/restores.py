"""Records from the tier find their schemas after a loss, and no new schema gets one of their ids."""

import json
import shutil
import tempfile
import time
from pathlib import Path

from tests.data.schemas.registries import SECONDS_MAX, add_registry, avro, record
from tests.harness.checks import check, same
from tests.harness.clusters import COMBINED
from tests.harness.isolation import read_committed
from tests.storage.tiering.recovery import restore, single_node, wait_for_backup
from tests.storage.tiering.tiers import Directory, History, TieredCluster


def register(cluster, name):
    return cluster[1].registry.register(f"{name}-value", record(name, n="int"))


def write(cluster, topic, *records):
    producer = cluster.producer(**{"compression.type": "gzip", "enable.idempotence": False})
    for key, value in records:
        producer.produce(topic, value, key)
    same(producer.flush(SECONDS_MAX), 0)


def write_order(cluster):
    write(cluster, "orders", (None, avro(register(cluster, "orders"), record("orders", n="int"), {"n": 42})))


def check_order(cluster):
    same(
        json.loads(cluster.yeoul("consume", "--topic", "orders", "--from-beginning", "--max-messages", 1).stdout),
        {"n": 42},
    )


def wait_for_schema(cluster, name):
    cluster.until(
        lambda: any(
            f"{name}-value".encode() in cluster.store.read(key)
            for key in cluster.store.keys()
            if "/schemas." in key and "#" not in key
        ),
        "the backup has the schema",
    )


def total_loss(cluster):
    """a restored record finds its schema, and an id that the backup lacks stays unused"""
    History(cluster, "orders")
    registry = cluster[1].registry
    registry.ok("PUT", "/config/orders-value", {"compatibility": "FULL"})
    write_order(cluster)
    wait_for_backup(cluster, schemas=1, topics=2, ends={"orders": 1})
    early = {path: path.read_bytes() for path in cluster.store.path.rglob("schemas.*")}
    lost = register(cluster, "late")
    cluster.lose_all_disks()
    for path in list(cluster.store.path.rglob("schemas.*")):
        path.unlink()
    for path, data in early.items():
        path.write_bytes(data)
    report = restore(cluster, cluster.store)
    same((report["schemas"], report["topics"], report["empty_topics"]), (1, 2, []))
    check_order(cluster)
    same(
        (registry.get("/subjects?deleted=true"), registry.get("/config/orders-value")["compatibilityLevel"]),
        (["orders-value"], "FULL"),
    )
    check(register(cluster, "new") > lost, "an id was reused")


def late_backup(cluster):
    """records wait for the backup of their schema before they enter the store, but only for 5 s"""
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

    check(seconds_until_stored(b"first order") >= 5, "the record has not waited for its schema")
    obstacle.rmdir()
    cluster.until(lambda: seconds_until_stored(b"order %d" % topic.count) < 5, "the records no longer wait")
    check(obstacle.is_file(), "a record has overtaken its schema")


def without_listener(cluster):
    """a node from an old directory creates a compacted _schemas for the newer schemas, also without a listener"""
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
    check(
        "cleanup.policy=compact" in cluster.yeoul("topics", "--describe", "--topic", "_schemas").stdout,
        "the topic is not compacted",
    )
    cluster.until(
        lambda: number in [json.loads(it.value())["id"] for it in read_committed(cluster.bootstrap, "_schemas")],
        "the schema returns",
    )


def foreign_registry(cluster):
    """the records of another registry return with their bytes, also after its topic was created again"""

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
    same((json.loads(reserved[1])["id"], found), (100_021, records))


def occupied(cluster):
    """a restore adds to equal schemas, and stops before the first topic if an id has another schema"""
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
                said = target.yeoul("storage", "restore", "--from", cluster.store.url, code=1).stderr
                check(
                    'id 1 is version 1 of subject "shared-value"' in said
                    and "orders" not in target.yeoul("topics", "--list").stdout,
                    said,
                )
                target.yeoul("topics", "--delete", "--topic", "_schemas")
            restore(target, cluster.store)
            check_order(target)
            same((register(target, "shared"), register(target, "new")), (1, 100_003))


def old_directories(cluster):
    """nodes from old directories take the newer schemas from the store"""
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
            lambda: cluster[1].registry.call("GET", f"/subjects/{name}-value/versions/1")[0] == 200,
            "the schema returns",
        )
        check(register(cluster, f"after_{name}") > max(ids.values()), "an id was reused")
        same({it: cluster[1].registry.get(f"/subjects/{it}-value/versions/1")["id"] for it in ids}, ids)
        check_order(cluster)


def lost_log(cluster):
    """a node that has lost only the records of _schemas takes them from the store"""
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


def unclean_election(cluster):
    """a running replica that leads without the newest schemas takes them from the store, but none that it has deleted"""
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
    same(registry.get("/subjects?deleted=true"), ["orders-value"])


def deleted_topic(cluster):
    """the ids of a deleted _schemas stay unused after a restore"""
    used = register(cluster, "orders")
    cluster.yeoul("topics", "--delete", "--topic", "_schemas")
    History(cluster, "orders")
    wait_for_backup(cluster, ends={"orders": 0})
    cluster.lose_all_disks()
    restore(cluster, cluster.store)
    check(register(cluster, "new") > used, "an id was reused")


def play(scenario, nodes):
    with tempfile.TemporaryDirectory(prefix="yeoul-schemas-") as home:
        cluster = TieredCluster(home, [COMBINED] * nodes, Directory(home, "store"))
        add_registry(cluster[1])
        with cluster:
            scenario(cluster)


def run(suite):
    suite.step(total_loss.__doc__, play, total_loss, 1)
    for scenario, nodes in [
        (total_loss, 3),
        (late_backup, 3),
        (without_listener, 1),
        (foreign_registry, 1),
        (occupied, 1),
        (old_directories, 1),
        (old_directories, 3),
        (lost_log, 1),
        (unclean_election, 1),
        (deleted_topic, 1),
    ]:
        suite.nightly_step(f"{'three nodes: ' if nodes == 3 else ''}{scenario.__doc__}", play, scenario, nodes)
