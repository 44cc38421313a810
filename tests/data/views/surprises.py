"""What changes behind the runner's back must not make a view wrong."""

import contextlib
import json
import time

import pytest
from confluent_kafka import Consumer, TopicPartition

from tests.harness.clusters import BROKER, COMBINED, SECONDS_MAX
from tests.harness.erasures import erase_json, receipt
from tests.harness.isolation import read_committed
from tests.harness.tier.clusters import Directory, TieredCluster
from tests.harness.views import AS_OF_HEADER, PROGRESS_KEY, Views, produce

pytestmark = pytest.mark.yeoul_only

COMPACTED = {"cleanup.policy": "compact"}
COMPACTING = {**COMPACTED, "segment.ms": 1, "min.cleanable.dirty.ratio": 0}
STATE_HEADER = "yeoul.view.state"
DAY_MS = 86_400_000


def total(table):
    return f"select 'all' as id, sum(x) as n from {table}"


def total_in(views, view):
    return int(views.rows(view, "--stale")[0]["n"])


def commit(cluster, transactional_id, topic, *records):
    """Writes one transaction. Each record has the arguments of `Producer.produce`."""
    producer = cluster.transactional_producer(transactional_id)
    producer.begin_transaction()
    for record in records:
        producer.produce(topic, **record)
    producer.commit_transaction(SECONDS_MAX)


def test_an_erasure_excuses_no_record_that_compaction_has_removed(own_cluster):
    cluster = own_cluster
    for topic in ("counted", "unread"):
        cluster.create_topic(topic, [[1]], COMPACTING)
        produce(cluster, topic, {"x": 100}, key="a")
    produce(cluster, "unread", {"x": 1}, key="early")
    erase_json(cluster, "--topic=unread", "--key=early", "--execute", "--wait")

    counted = Views(cluster, "counted", {"of_counted": total("history.counted")})
    unread = Views(cluster, "unread", {"of_unread": total("history.unread")})
    with counted, unread:
        produce(cluster, "counted", {"x": 3}, key="a")
        counted.check()
        # A kill can leave a transaction open, which the erasure's search would wait for.
        counted.stop()
    produce(cluster, "unread", {"x": 5}, {"x": 6}, key="a")

    # The offsets end the wait of compaction, and the restart lets it reach all records.
    for topic, offset in [("counted", 2), ("unread", 4)]:
        settings = {"bootstrap.servers": cluster.bootstrap, "group.id": f"yeoul-views-{topic}"}
        with contextlib.closing(Consumer(settings)) as group:
            group.commit(offsets=[TopicPartition(topic, 0, offset)], asynchronous=False)
        produce(cluster, topic, {"x": 0}, key="new")
    cluster.stop()
    cluster.start()
    for topic in ("counted", "unread"):
        cluster.until(lambda topic=topic: len(list(read_committed(cluster.bootstrap, topic))) == 2, "it is compacted")

    (erasure,) = erase_json(cluster, "--topic=counted", "--key=new", "--execute")["erasures"]
    with counted:
        cluster.yeoul("erase", f"--status={erasure['id']}", "--wait")
        assert total_in(counted, "of_counted") == 103
    places = receipt(cluster, erasure["id"])["places"]
    assert [place["state"] for place in places if place["kind"] == "view"] == ["not covered"]

    assert "has not read, from offset 2" in unread.run("check", code=1).stderr


def test_a_changed_query_is_as_old_as_its_new_input(cluster):
    for topic in ("aged_visits", "aged_other"):
        cluster.create_topic(topic)
        produce(cluster, topic, {"x": 1})
    with Views(cluster, "aged_first", {"aged_input": total("aged_visits")}) as first:
        first.stop()
    with Views(cluster, "aged_second", {"aged_reader": total("aged_other")}) as second:
        second.stop()
        second.write({"aged_reader": "select id, n as copied from aged_input"})
        second.spawn()
        cluster.until(lambda: "copied" in second.rows("aged_reader", "--stale")[0], "the new query has rows")
        assert second.as_of_ms("aged_reader") == first.as_of_ms("aged_input")


def test_a_clock_that_was_ahead_leaves_neither_its_time_nor_its_dropped_groups(cluster):
    cluster.create_topic("clock_sales")
    produce(cluster, "clock_sales", {"x": 1})
    select = """
        select _timestamp as sold_at, sum(x) as n from clock_sales
        group by all having sold_at > now() - interval '1 hour'"""
    with Views(cluster, "clock", {"clock_recent": select}) as views:
        views.stop()
        row, *_, progress = read_committed(cluster.bootstrap, "clock_recent")
        tomorrow_ms = int(time.time() * 1000) + DAY_MS
        state = json.loads(dict(progress.headers())[STATE_HEADER]) | {"now_ms": tomorrow_ms, "checksum": 0}
        headers = {AS_OF_HEADER: str(tomorrow_ms), STATE_HEADER: json.dumps(state)}
        step = [{"key": row.key()}, {"key": PROGRESS_KEY, "headers": headers}]
        commit(cluster, "yeoul-views-clock", "clock_recent", *step)

        views.start()
        assert views.differences() == []
        assert views.as_of_ms("clock_recent") <= time.time() * 1000


def test_totals_stop_when_their_input_becomes_compacted(cluster):
    cluster.create_topic("policy_events")
    produce(cluster, "policy_events", {"x": 1}, {"x": 1}, key="a")
    with Views(cluster, "policy", {"policy_total": total("policy_events")}) as views:
        cluster.yeoul("topics", "alter", "policy_events", "--config", "cleanup.policy=compact", "--execute")
        views.wait_for_message("read history.policy_events")
        assert views.process.wait(SECONDS_MAX) == 1
        assert "is now compacted" in views.run("run", code=1).stderr

        views.flags = ["--accept-data-loss"]
        views.start()
        assert total_in(views, "policy_total") == 1


def test_a_foreign_row_leaves_a_view_whether_its_runner_runs_or_starts(cluster):
    cluster.create_topic("stray_events")
    produce(cluster, "stray_events", {"x": 1})
    with Views(cluster, "stray", {"stray_total": total("stray_events")}) as views:
        views.stop()
        commit(cluster, "stranger", "stray_total", {"key": "all", "value": '{"id":"all","n":999}'})
        produce(cluster, "stray_events", {"x": 1})
        views.start()
        assert total_in(views, "stray_total") == 2

        commit(cluster, "stranger", "stray_total", {"key": "other", "value": '{"id":"other","n":999}'})
        views.wait_for_message("has foreign records")
        views.check()


def test_no_step_splits_one_of_several_overlapping_transactions(cluster):
    cluster.create_topic("overlap_transfers", [[1]], COMPACTED)
    produce(cluster, "overlap_transfers", {"x": 0}, key="first")
    selects = {
        "overlap_total": "select 'all' as id, sum(x) as n, count(*) as legs from history.overlap_transfers",
        "overlap_current": "select _key as id, x from overlap_transfers",
    }
    first, second = (cluster.transactional_producer(f"overlap-{number}") for number in (1, 2))

    def write(producer, key, x):
        producer.produce("overlap_transfers", json.dumps({"x": x}), key)
        assert producer.flush(SECONDS_MAX) == 0

    def hand_over(ending, beginning):
        """The beginning transfer hides the second leg of the ending one from consumers."""
        beginning.begin_transaction()
        write(beginning, "payer", -1)
        write(ending, "payee", 1)
        ending.commit_transaction(SECONDS_MAX)

    def wait_for_legs(count):
        def row():
            (found,) = views.rows("overlap_total")
            return int(found["legs"]) >= count and found

        assert cluster.until(row, f"the view has {count} records") == {"id": "all", "n": "0", "legs": str(count)}

    with Views(cluster, "overlap", selects) as views:
        first.begin_transaction()
        write(first, "payer", -1)
        hand_over(first, second)
        hand_over(second, first)
        wait_for_legs(3)
        cause = "a transaction is open in the topic `overlap_transfers`"
        cluster.until(lambda: cause in cluster.yeoul("views", "describe", "overlap_total").stdout, "it names the cause")

        # A new view reads all records, and the old one only those that it has held back.
        views.kill()
        views.write(selects | {"overlap_new": total("history.overlap_transfers")})
        hand_over(first, second)
        views.spawn()
        wait_for_legs(5)

        # The tombstone takes effect before the older value of its key.
        produce(cluster, "overlap_transfers", None, key="payer")
        write(second, "payee", 1)
        second.commit_transaction(SECONDS_MAX)
        views.wait_until_current()
        assert views.differences() == []


def test_an_unrelated_file_cannot_take_the_name_and_a_former_view_says_why_it_is_old(cluster):
    cluster.create_topic("named_events")
    produce(cluster, "named_events", {"x": 1})
    with Views(cluster, "named", dict.fromkeys(["named_kept", "named_former"], total("named_events"))) as views:
        views.write({"named_unrelated": total("named_events")})
        for action in ("check", "run"):
            assert "other views: named_former, named_kept" in views.run(action, code=1).stderr

        views.stop()
        views.write({"named_kept": total("named_events")})
        assert "no longer defines the view `named_former`" in views.start().messages()
        assert "yeoul views delete named_former" in cluster.yeoul("views", "describe", "named_former").stdout

        views.write({"named_kept": "select 'large' as id, max(repeat('x', 1200000)) as text from named_events"})
        error = views.run("check", code=1).stderr
        assert "view `named_kept`: a row exceeds 1 MB" in error and "Its key is large" in error


@pytest.mark.nightly
def test_totals_are_computed_again_after_an_unclean_election_in_their_view(tmp_path):
    alone = {"default.replication.factor": 1, "min.insync.replicas": 1, "unclean.leader.election.enable": "true"}
    with TieredCluster(tmp_path, [COMBINED, BROKER, BROKER], Directory(tmp_path, "store"), alone) as cluster:
        cluster.create_topic("sales", [[1]])
        produce(cluster, "sales", {"item": "pen"})
        with Views(cluster, "shop", {"sold": "select item, count(*) as n from sales group by all"}) as views:
            for topic, index in cluster.wait_until_in_sync():
                cluster.reassign(topic, {index: [2, 3] if topic == "sold" else [1]})
            cluster.until(lambda: not cluster.reassignments(), "the partitions have moved")

            cluster[3].kill()
            cluster.partition("sold", leader=2, isr={2})
            produce(cluster, "sales", {"item": "ink"})
            views.check()
            cluster[2].kill()
            cluster.start(3)
            cluster.partition("sold", leader=3)
            views.check()
