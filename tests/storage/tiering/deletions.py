"""Records leave the tier only through retention, DeleteRecords or a setting."""

from tests.harness.checks import check, same
from tests.replication.cluster.topics import EARLIEST, expect
from tests.storage.tiering.loads import status
from tests.storage.tiering.tiers import LATEST_TIERED, History


def delete_records(cluster):
    """DeleteRecords moves the start into the tier, also across kill -9, and the objects follow (KAFKA-15352)"""
    topic = History(cluster, "trimmed").add().wait_until_only_in_tier()
    first = topic.objects(".log")[0]
    same(expect(topic.delete_records(123))["low_watermark"], 123)
    cluster.restart()
    expect(topic.check_records(123).fetch(topic.leader(), 122), "OFFSET_OUT_OF_RANGE")
    same(topic.offset(0), 123)
    cluster.until(lambda: first not in topic.objects(), "the first object is deleted", 180)
    topic.check_records(123)


def switching_off(cluster):
    """a read-only tier stays readable, and switching off needs remote.log.delete.on.disable (KIP-950)"""
    topic = History(cluster, "switched").add().wait_until_only_in_tier()
    topic.configure({"remote.log.copy.disable": "true", "local.retention.ms": -2})
    cluster.restart()
    same(topic.add().check_records().offset(LATEST_TIERED), 199)
    cluster.until(
        lambda: "copy.disable=false --topic switched" in status(cluster, "--production"), "the backup check fails"
    )
    message = topic.configure({"remote.storage.enable": "false"}, "INVALID_CONFIG")
    check("remote.log.delete.on.disable" in message, f"the refusal says: {message}")
    topic.configure({"remote.storage.enable": "false", "remote.log.delete.on.disable": "true"})
    cluster.until(lambda: not topic.objects(), "the objects are deleted")
    topic.check_records(200).configure(
        {"remote.storage.enable": "true", "remote.log.copy.disable": "false", "local.retention.ms": 1}
    )
    topic.wait_until_only_in_tier().check_records(200)


def damaged_objects(cluster):
    """a missing or damaged object gives KAFKA_STORAGE_ERROR, so no consumer skips records"""
    topic = History(cluster, "damaged").add().wait_until_only_in_tier()
    path = cluster.store.path / topic.objects(".log")[0]
    content = path.read_bytes()

    def is_refused():
        result = topic.at_leader(lambda node: topic.fetch(node, 0))
        check(not result["records"], "the fetch returns records")
        return result["error_code"] and expect(result, "KAFKA_STORAGE_ERROR")

    for damage in (
        path.unlink,
        lambda: path.write_bytes(content[:-1]),
        lambda: path.write_bytes(content.replace(b"k0", b"k9")),
    ):
        damage()
        cluster.restart()
        cluster.until(is_refused, "the fetch fails")
        same(topic.offset(EARLIEST), 0)
    path.write_bytes(content)
    topic.check_records()


SCENARIOS = [switching_off, damaged_objects, delete_records]
