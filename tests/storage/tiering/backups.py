"""What the store has for a restore, and what an erasure removes from it."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.harness.clusters import WITH_WITNESS
from tests.harness.erasures import contains, copies, erase_offsets, receipt
from tests.harness.isolation import read_committed
from tests.harness.layouts import on
from tests.harness.object_stores import SeaweedFs
from tests.harness.tier.clusters import SHORT_INTERVALS, TieredCluster
from tests.harness.tier.histories import LATEST_TIERED, History
from tests.harness.tier.restores import rehearse, restore_with_config
from tests.storage.tiering.layouts import SINGLE, THREE, THREE_BROKERS, Layout

QUOTA = "remote.log.manager.copy.max.bytes.per.second"
RARE_TAIL_BACKUPS = SHORT_INTERVALS | {"yeoul.backup.enable": "true", "yeoul.tier.backup.interval.ms": 3_600_000}
ERASURE_IN_A_CLUSTER = Layout("erasure in a cluster", THREE_BROKERS)


def add_secret(topic, codec="none"):
    """Writes ten records. Returns the offset and the unique key of the fifth, which `expected` lacks."""
    secret = f"secret-{topic.name}-{topic.count}.".encode()
    producer = topic.cluster.producer(**{"compression.type": codec, "linger.ms": 100})
    reports = []
    for key in [b"other"] * 4 + [secret] + [b"other"] * 5:
        producer.produce(topic.name, b"." * 100, key, on_delivery=lambda _, message: reports.append(message))
    producer.list_topics(topic.name)
    producer.flush()
    topic.count += 10
    topic.expected |= {it.offset(): it.value() for it in reports if it.key() != secret}
    return reports[4].offset(), secret


def holders(topic, secret, suffix=""):
    return [key for key in topic.objects(suffix) if contains(topic.cluster.store.read(key), secret)]


def tier_of(node, erasure_id):
    return next((place for place in receipt(node, erasure_id).get("places", []) if place["kind"] == "tier"), {})


def wait_until_erased(topic, erasure_id, *secrets):
    node = topic.cluster.running_brokers()[0]
    topic.cluster.until(
        lambda: receipt(node, erasure_id).get("state") == "complete", f"the erasure in {topic.name} is complete"
    )
    assert [holders(topic, it) + copies(it, *topic.cluster.nodes) for it in secrets] == [[]] * len(secrets)


@on(Layout("erasure", SINGLE), at_night=[Layout("erasure with a witness", WITH_WITNESS)])
def test_an_erasure_rewrites_only_its_objects_and_tail_backups_and_no_restore_brings_a_record_back(cluster):
    """An erasure rewrites only its objects and tail backups, also with remote.log.copy.disable, and no restore
    brings a record back.
    """
    topic = History(cluster, "erased").add(100)
    old, in_object = add_secret(topic, "zstd")
    topic.add(100).wait_until_only_in_tier().keep_local()
    new, in_tail_backup = add_secret(topic)
    cluster.until(lambda: holders(topic, in_tail_backup, ".piece"), "a tail backup has the record")
    topic.configure({"remote.log.copy.disable": "true"})

    before = set(topic.objects(".log"))
    (affected,) = holders(topic, in_object, ".log")
    (tail_backup,) = holders(topic, in_tail_backup)
    unfiltered = cluster.store.read(tail_backup)

    # Failed writes leave such files. This object has the number of the next manifest.
    folder, _, manifest = topic.objects(".manifest")[-1].rpartition("/")
    for key in (f"{tail_backup}#1", f"{folder}/{new:020}.{int(manifest[:10]) + 1}.{0:016}.log"):
        (cluster.store.path / key).write_bytes(unfiltered)

    (erasure_id,) = erase_offsets(topic.leader(), topic.name, [old, new])
    wait_until_erased(topic, erasure_id, in_object, in_tail_backup)
    assert before - set(topic.objects()) == {affected}
    topic.check_records()

    # The store completes a write that had timed out: while the cluster runs, and after its loss.
    late = cluster.store.path.with_name("late")
    late.write_bytes(unfiltered)
    late.rename(cluster.store.path / tail_backup)
    cluster.until(
        lambda: not contains(cluster.store.read(tail_backup), in_tail_backup),
        "the leader has rewritten the late tail backup",
    )

    cluster.kill()
    (cluster.store.path / tail_backup).write_bytes(unfiltered)
    with TieredCluster(
        f"{cluster.home}/new", [node.roles for node in cluster.nodes], cluster.store, cluster.properties
    ) as topic.cluster:
        # A restore point omits a paused tier.
        restore_with_config(topic.cluster, "--newest")
        assert holders(topic.check_records(), in_tail_backup) == [tail_backup]


@pytest.mark.nightly
@on(ERASURE_IN_A_CLUSTER)
def test_a_pending_erasure_covers_a_topic_that_is_deleted_or_whose_tiering_is_switched_off_or_on(cluster):

    def prepare(name):
        topic = History(cluster, name, [1, 2], {"remote.storage.enable": "false"} if name == "on" else {})
        offset, secret = add_secret(topic)
        assert name == "on" or holders(topic.wait_until_only_in_tier(), secret), "the tier lacks the record"
        return topic, offset, secret

    with ThreadPoolExecutor() as pool:
        topics, offsets, secrets = zip(*pool.map(prepare, ["deleted", "off", "on"]), strict=True)

    cluster[3].kill()
    ids = [erase_offsets(cluster[1], topic.name, [offset])[0] for topic, offset in zip(topics, offsets, strict=True)]
    cluster.until(
        lambda: "brokers must confirm" in tier_of(cluster[1], ids[0]).get("obstacle", ""), "the tier waits for broker 3"
    )

    topics[0].delete()
    topics[1].configure(
        {"remote.storage.enable": "false", "remote.log.delete.on.disable": "true", "yeoul.backup.enable": "false"}
    )
    topics[2].configure({"remote.storage.enable": "true"})
    topics[2].wait_until_only_in_tier().check_records()

    cluster.start()
    for arguments in zip(topics, ids, secrets, strict=True):
        wait_until_erased(*arguments)


@pytest.mark.nightly
@on(ERASURE_IN_A_CLUSTER)
def test_tail_backups_and_an_erasure_pass_a_throttled_upload(cluster):
    """Tail backups pass a throttled upload, an open transaction and a new leader, and an erasure does not wait for
    the quota.
    """

    def is_restorable():
        return restore_with_config(cluster, "--dry-run", "--newest")[1].get((topic.name, 0), 0) > max(topic.expected)

    cluster.yeoul("configs", "--alter", "--broker-defaults", "--add-config", f"{QUOTA}=1000")
    topic = History(cluster, "throttled")
    offset, secret = add_secret(topic)
    topic.add(400, 50_000)
    producer = cluster.transactional_producer("open")
    producer.begin_transaction()
    topic.send(producer, 1)
    topic.add(10)
    cluster.until(
        lambda: any("/metadata." in key for key in cluster.store.keys()) and is_restorable(),
        "the tail backups have all records",
    )

    topic.leader().kill()
    topic.leader()
    topic.add(10)
    cluster.until(is_restorable, "the next leader continues the tail backups")
    bases = [key.rpartition("/")[2][:20] for key in topic.objects(".piece")]
    assert len(set(bases)) == len(bases)

    cluster.start()
    wait_until_erased(topic, erase_offsets(topic.leader(), topic.name, [offset])[0], secret)
    assert topic.offset(LATEST_TIERED) < 400, "the quota has not delayed the upload"

    cluster.yeoul("configs", "--alter", "--broker-defaults", "--delete-config", QUOTA)
    producer.abort_transaction()
    assert holders(topic.wait_until_only_in_tier().wait_until_no_garbage().check_records(), secret) == []
    cluster.until(lambda: sum("/metadata." in key for key in cluster.store.keys()) == 2, "two metadata backups remain")


@pytest.mark.nightly
@on(Layout("erasure in a wrong store", SINGLE))
def test_an_erasure_stays_pending_in_a_wrong_empty_store_also_if_only_a_tail_backup_has_the_record(cluster):
    topic, store = History(cluster, "unmounted").keep_local(), cluster.store.path
    offset, secret = add_secret(topic)
    cluster.until(lambda: holders(topic, secret, ".piece"), "a tail backup has the record")

    cluster.kill()
    right = store.rename(store.with_name("right"))
    store.mkdir()
    cluster.start().wait_until_in_sync()

    (erasure_id,) = erase_offsets(cluster[1], topic.name, [offset])
    cluster.until(
        lambda: "does not match" in (tier_of(cluster[1], erasure_id).get("obstacle") or ""), "the receipt has the error"
    )

    cluster.kill()
    store.rename(store.with_name("wrong"))
    right.rename(store)
    cluster.start()
    wait_until_erased(topic, erasure_id, secret)


@pytest.mark.nightly
@on(Layout("erasure in S3", SINGLE, SeaweedFs))
def test_an_erasure_stays_pending_without_the_store(cluster):
    """An erasure stays pending without the store, and its receipt names the error and a bucket's old versions."""
    topic, node = History(cluster, "versioned").keep_local(), cluster[1]
    for has_versions in (False, True):
        offset, secret = add_secret(topic)
        cluster.until(lambda secret=secret: holders(topic, secret), "the store has the record")

        node.link.is_down = True
        (erasure_id,) = erase_offsets(node, topic.name, [offset])
        cluster.until(
            lambda erasure_id=erasure_id: "versioned-0: " in (tier_of(node, erasure_id).get("obstacle") or ""),
            "the receipt has the error",
        )

        node.link.is_down = False
        wait_until_erased(topic, erasure_id, secret)
        assert ("this bucket keeps" in str(receipt(node, erasure_id)["notCovered"])) == has_versions

        enabled = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
        cluster.store.request(
            "PUT", "?versioning=", "-H", "Content-Type: text/xml", "--data", enabled
        ).check_returncode()


@pytest.mark.nightly
@on(
    Layout("compacted copy", SINGLE, properties=RARE_TAIL_BACKUPS),
    Layout("compacted copy in a cluster", THREE, properties=RARE_TAIL_BACKUPS),
)
def test_the_backup_of_a_compacted_topic_follows_cleanings_and_erasures(cluster):
    """The backup of a compacted topic follows cleanings and erasures, and a clean shutdown uploads its last records."""

    def values():
        return [it.value() for it in read_committed(topic.leader().bootstrap, topic.name)]

    def overwrite(key):
        """Returns a value that compaction has removed from the log."""
        (old,) = topic.send(producer, 1, key=key).values()
        topic.send(producer, 1, key=key)
        cluster.until(lambda: topic.send(producer, 1) and old not in values(), "the cleaner removes the old value")
        return old

    settings = {
        "remote.storage.enable": "false",
        "cleanup.policy": "compact",
        "min.cleanable.dirty.ratio": 0,
        "yeoul.backup.enable": "false",
    }
    topic = History(cluster, "state", configs=settings).add(100)
    producer = cluster.producer()
    overwrite("before")

    cluster.yeoul("configs", "--alter", "--topic", topic.name, "--delete-config", "yeoul.backup.enable")
    cluster.until(lambda: "a full copy has replaced" in topic.leader().log.read_text(), "the first copy passes the gap")
    cluster.until(lambda: rehearse(cluster)[0], "the end of the first copy causes a restore point")

    erased, outdated = overwrite("private"), overwrite("public")
    assert holders(topic, erased), "the cleaner has not waited for the upload"
    assert holders(topic, outdated), "the cleaner has not waited for the upload"
    cluster.yeoul("erase", "--topic", topic.name, "--key", "private", "--execute", "--wait")
    assert holders(topic, erased) == []

    topic.configure({"max.compaction.lag.ms": 1_000})
    # The full copy waits for a restore point. A new topic causes one before the interval ends.
    History(cluster, "new")
    cluster.until(lambda: not holders(topic, outdated), "a full copy drops the old value")

    topic.configure({"cleanup.policy": "delete", "segment.index.bytes": 1 << 20})
    topic.send(producer, 3)
    expected = values()
    cluster.stop()
    cluster.lose_all_disks()
    restore_with_config(cluster)
    assert values() == expected
