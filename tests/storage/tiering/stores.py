"""A server for object storage works, is slow, hangs, is absent, or refuses the credentials."""

import time

import pytest

from tests.harness.clusters import error_of
from tests.harness.console.web import Browser
from tests.harness.layouts import on
from tests.harness.object_stores import Azurite, SeaweedFs
from tests.harness.tier.histories import EARLIEST_LOCAL, LATEST_TIERED, History
from tests.harness.topics import EARLIEST, Topic, expect
from tests.storage.tiering.layouts import FURTHER_CLIENTS, SINGLE, Layout
from tests.storage.tiering.readers import add_transactions

LARGE_SEGMENTS = {"segment.index.bytes": 1 << 20, "local.retention.ms": -2}
S3 = Layout("S3", SINGLE, SeaweedFs)
AZURE = Layout("Azure", SINGLE, Azurite)
OUTAGES = Layout("outages", SINGLE, SeaweedFs)


@on(S3, at_night=[AZURE])
def test_a_segment_of_20_mb_is_uploaded_read_and_deleted_with_its_topic(cluster):
    topic = History(cluster, "large", configs=LARGE_SEGMENTS).add(400, 50_000)

    topic.configure({"local.retention.ms": 1})
    topic.wait_until_only_in_tier().check_records()
    assert len(topic.objects(".log")) == 1

    topic.delete()
    cluster.until(lambda: not topic.objects(), "the objects are deleted")


def has_logged(node, *words):
    return any(
        "tiered storage has failed" in line and word in line
        for line in node.log.read_text().splitlines()
        for word in words
    )


def check_harmless(cluster, name, setting, value, word):
    """With a wrong setting, the broker reports an error with this word, and deletes nothing. The right setting repairs everything."""
    topic, node = History(cluster, name).add().wait_until_only_in_tier(), cluster[1]
    right, objects = node.extra, topic.objects(".log")

    node.extra = right | {f"rsm.config.{setting}": value}
    cluster.restart()
    topic.add()
    cluster.until(lambda: has_logged(node, word), f"the log mentions the {word}")
    cluster.until(lambda: word in Browser(node).get("/").text, f"the console mentions the {word}")

    result = topic.fetch(node, 0)
    assert error_of(result) in ("NONE", "KAFKA_STORAGE_ERROR"), f"a fetch of a tiered record returns {result}"
    assert not result["records"], f"a fetch of a tiered record returns {result}"
    assert expect(topic.fetch(node, 200))["records"], "the local records are unreadable"
    assert [topic.offset(it) for it in (EARLIEST, LATEST_TIERED, EARLIEST_LOCAL)] == [0, 199, 200]
    assert topic.objects(".log") == objects

    shown = [
        node.log.read_text(),
        cluster.yeoul("configs", "--describe", "--all", "--broker", 1).stdout,
        *(Browser(node).get(path).body.decode() for path in ("/", "/metrics", f"/topics/{name}/partitions")),
    ]
    secrets = {cluster.store.SECRET, *(it for key, it in node.extra.items() if key.endswith(".key"))}
    assert [line for text in shown for line in text.splitlines() if any(secret in line for secret in secrets)] == []

    node.extra = right
    cluster.restart()
    topic.wait_until_only_in_tier().check_records()


@on(S3, at_night=[AZURE])
def test_while_the_store_hangs_writes_continue_and_a_fetch_answers_its_local_partition(cluster):
    topic = History(cluster, "hanging").add().wait_until_only_in_tier()
    local = Topic(cluster, "local", [1])
    node = cluster[1]

    with node.link.hanging():
        local.write("fresh")
        topic.add()
        topics = [{"topic": it.name, "partitions": [{"partition_max_bytes": 1 << 20}]} for it in (topic, local)]
        response = node.ask("Fetch", 12, {"topics": topics, "min_bytes": 1, "max_wait_ms": 60_000}, seconds=10)
        has_records = {it["topic"]: bool(expect(it["partitions"][0])["records"]) for it in response["responses"]}
        assert has_records == {"hanging": False, "local": True}
        assert [topic.offset(it) for it in (EARLIEST, EARLIEST_LOCAL)] == [0, 200]

    topic.wait_until_only_in_tier().check_records()


@on(S3, at_night=[AZURE])
def test_wrong_credentials_give_an_error_delete_nothing_and_appear_nowhere(cluster):
    """Wrong credentials give an error in the log and the console, delete nothing, and appear nowhere."""
    setting = next(key for key, value in cluster.store.options("").items() if value == cluster.store.SECRET)
    check_harmless(cluster, "refused", setting, "d3Jvbmctc2VjcmV0", "credentials")


@pytest.mark.nightly
@on(OUTAGES)
def test_a_wrong_address_gives_an_error_and_deletes_nothing(cluster):
    check_harmless(cluster, "unreachable", "endpoint", "http://127.0.0.1:1", "address")


@pytest.mark.nightly
@on(OUTAGES)
def test_with_2_s_of_latency_a_consumer_advances(cluster):
    """See Aiven #696."""
    topic = History(cluster, "slow").add(100).wait_until_only_in_tier()

    cluster[1].link.delay_seconds = 2
    cluster.restart()
    topic.check_records()
    cluster[1].link.delay_seconds = 0


@pytest.mark.nightly
@on(OUTAGES)
def test_without_the_store_retention_ms_still_frees_the_disk_and_unexpired_records_stay(cluster):
    """See KAFKA-19952."""
    topic = History(cluster, "expiring").add().wait_until_only_in_tier()
    node = cluster[1]

    node.link.is_down = True
    topic.configure({"yeoul.retention.arrival.enable": "false"})
    topic.add().add(timestamp=int(time.time() * 1000)).configure({"retention.ms": 3_600_000})
    cluster.until(lambda: topic.segments(node)[0] > 330, "the expired segments are deleted")
    start = topic.offset(EARLIEST)
    assert 330 < start <= 400, f"the log starts at offset {start}"
    topic.check_records(start)

    node.link.is_down = False
    topic.wait_until_only_in_tier().check_records(start)


@pytest.mark.nightly
@on(OUTAGES)
def test_the_first_objects_index_alone_names_an_abort_of_a_later_segment(cluster):
    """See KAFKA-16780."""
    topic, node = add_transactions(History(cluster, "indexed")), cluster[1]
    later = topic.objects(".index")[1:]
    assert len(later) >= 2, f"the abort is too near: {later}"

    for key in later:
        assert cluster.store.request("DELETE", f"/{key}").returncode == 0
    cluster.restart()

    fields = {"isolation_level": 1, "topics": [{"topic": topic.name, "partitions": [{"partition_max_bytes": 1}]}]}
    aborted = cluster.until(
        lambda: node.ask("Fetch", 12, fields)["responses"][0]["partitions"][0]["aborted_transactions"],
        "the fetch names the abort",
    )
    assert [it["first_offset"] for it in aborted] == [0]
    topic.delete()


@pytest.mark.nightly
@on(OUTAGES)
def test_a_hanging_upload_times_out_and_the_late_writes_are_garbage(cluster):
    """A hanging upload times out, a metric shows the waiting segment, and the late writes are garbage (Aiven #820,
    #590).
    """
    topic = History(cluster, "stuck").add().wait_until_only_in_tier()
    node = cluster[1]

    def waiting_seconds():
        lines = Browser(node).get("/metrics").body.decode().splitlines()
        return max(float(line.split()[-1]) for line in lines if line.startswith("yeoul_tier_oldest_waiting"))

    with node.link.hanging(".log"):
        topic.add()
        cluster.until(lambda: has_logged(node, "timed out", "deadline"), "the upload times out", 300)
        cluster.until(lambda: waiting_seconds() > 5, "the metric shows a waiting segment")

    topic.wait_until_only_in_tier().add().wait_until_only_in_tier().check_records().wait_until_no_garbage()


@pytest.mark.nightly
@on(FURTHER_CLIENTS)
def test_the_quotas_slow_uploads_and_reads_down(cluster):
    keys = [f"remote.log.manager.{kind}.max.bytes.per.second" for kind in ("copy", "fetch")]
    cluster.yeoul("configs", "--alter", "--broker-defaults", "--add-config", ",".join(f"{key}=2000000" for key in keys))

    times = [time.monotonic()]
    topic = History(cluster, "limited").add(1000, 50_000).wait_until_only_in_tier()
    times.append(time.monotonic())
    topic.check_records()
    seconds = [round(times[1] - times[0]), round(time.monotonic() - times[1])]

    # Kafka's quotas permit a burst of 11 s.
    assert min(seconds) >= 12, f"50 MB took {seconds} s at 2 MB/s"
    cluster.yeoul("configs", "--alter", "--broker-defaults", "--delete-config", ",".join(keys))
    print(f"{seconds[0]} s and {seconds[1]} s for 50 MB at 2 MB/s")
