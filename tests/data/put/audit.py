"""What reads a ledger: the history of a key, past values, several keys at one moment, and the index's snapshot."""

import itertools
import json
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta, timezone
from urllib.parse import urlencode

import pytest

from tests.harness.clusters import BROKER, COMBINED, CONTROLLER, Cluster
from tests.harness.commands import yeoul
from tests.harness.console.web import wait_for_console
from tests.harness.puts import COMPACTING, JSON, Stock, delivery, hold, order

pytestmark = pytest.mark.yeoul_only


def api(stock, path, status=200, **query):
    return stock.browser().api(f"/topics/{stock.name}/{path}?{urlencode(query, doseq=True)}", status=status)


def tab(stock, path, status=200, **query):
    return stock.browser().get(f"/topics/{stock.name}/{path}?{urlencode(query)}", status)


def put(stock, writes, **fields):
    """Writes a put in a millisecond of its own. Returns its time in RFC 3339."""
    stock.browser().request("POST", stock.path, json.dumps({"writes": writes, **fields}), JSON).expect(200)
    ms = api(stock, "messages", limit=1)["messages"][0]["timestamp_ms"]
    stock.cluster.until(lambda: time.time_ns() // 1_000_000 > ms, "the clock advances")
    return datetime.fromtimestamp(ms / 1000, UTC).isoformat(timespec="milliseconds")


def rows_of(done):
    return [line.split() for line in done.stdout.splitlines()[1:]]


def texts(rows):
    return [it["value"]["text"] if it.get("value") else None for it in rows]


def test_the_command_the_route_and_the_page_tell_why_the_stock_is_7(cluster):
    stock = Stock(cluster, "why")
    put(stock, delivery(pen=12, ink=1), id="d-1", reason="delivery")
    sold = put(stock, order(1, pen=2), id="o-1", reason="sale")
    put(stock, [{"key": "pen", "delete": True}], id="x-1")
    put(stock, [{"key": "pen", "value": "7"}], id="c-1", reason="count")
    expected = [["+12", "12", "delivery"], ["-2", "10", "sale"], ["-10", "(deleted)", "-"], ["+7", "7", "count"]]

    done = stock.run("get", "pen", "--history")
    assert [row[1:4] for row in rows_of(done)] == expected
    assert rows_of(done)[1] == [sold.replace("+00:00", "Z"), "-2", "10", "sale", "User:ANONYMOUS", "o-1"]
    assert done.stderr == ""
    assert [row[1:4] for row in rows_of(stock.run("get", "pen", "--history", "--since", sold))] == expected[1:]
    assert "since that time" in stock.run("get", "pen", "--history", "--since", "2999-01-01", code=3).stderr
    stock.run("get", "--history", "--key-hex", b"\x1fyeoul.put.id/o-1".hex(), code=3)
    stock.run("get", "pen", "ink", "--history", code=2)

    first = api(stock, "value/history", key="pen", limit=3)
    second = api(stock, "value/history", key="pen", limit=3, after=first["next"])
    assert (texts(first["changes"]), texts(second["changes"]), second["next"]) == (["12", "10", None], ["7"], None)
    printed = json.loads(stock.run("get", "pen", "--history", "--output", "json").stdout)
    assert printed == {"changes": first["changes"] + second["changes"], "missing": None, "pending": False}
    assert len(api(stock, "value/history", key="pen", since=sold)["changes"]) == 3
    for field in ("since", "after"):
        assert api(stock, "value/history", 400, key="pen", **{field: "x"})["field"] == field

    browser = stock.browser()
    key_page = browser.get(tab(stock, "values", prefix="pe").page.one("table").all("a")[0]["href"])
    link = next(it for it in key_page.page.all("a") if it.text == "Changes of this key")
    table = browser.get(link["href"]).page.one("table")
    assert [(row[1], row[3], row[5]) for row in table.rows()[-2:]] == [("-10", "", "x-1"), ("7", "count", "c-1")]
    tab(stock, "values", prefix="z").says("No key that starts with this text")


def test_a_history_works_without_puts_and_trusts_no_header_there(cluster):
    cluster.create_topic("ordinary-history", [[1]] * 2, {"cleanup.policy": "compact"})
    stock = Stock(cluster, "ordinary-history", is_new=False)
    producer = cluster.producer()
    for number, (key, partition) in enumerate([("pen", 1), ("ink", 0), ("pen", 0)]):
        headers = {"yeoul.put.user": "User:forged"}
        producer.produce(stock.name, str(number), key, partition, timestamp=number + 1, headers=headers)
    assert producer.flush() == 0

    done = stock.run("get", "pen", "--history")

    assert [row[1:] for row in rows_of(done)] == [["-", "0", "-", "-", "-"], ["-", "2", "-", "-", "-"]]
    assert "needs a topic with puts" in stock.run("get", "pen", "--at", "2026-01-01", code=1).stderr
    api(stock, "values", 409, at="2026-01-01T00:00:00Z")


def test_a_time_names_whole_puts(cluster):
    stock = Stock(cluster, "past")
    delivered = put(stock, delivery(pen=12, ink=5), id="d-1")
    sold = put(stock, order(1, pen=2, ink=1))
    put(stock, [{"key": "order/1", "delete": True}, *delivery(pen=1)])

    assert rows_of(stock.run("get", "--at", delivered)) == [["ink", "5"], ["pen", "12"]]
    assert [row[0] for row in rows_of(stock.run("get", "--at", sold))] == ["ink", "order/1", "pen"]
    assert rows_of(stock.run("get", "pen", "ink", "--at", sold)) == [["pen", "10"], ["ink", "4"]]
    assert stock.run("get", "pen", "--at", sold).stdout == "10\n"
    stock.run("get", "pen", "--at", "2001-01-01", code=3)
    stock.run("get", "order/1", "--at", datetime.now(UTC).isoformat(), code=3)

    assert api(stock, "value", key="pen", at=delivered)["value"]["text"] == "12"
    assert texts(api(stock, "values", key=["pen", "cap", "ink"], at=sold)["values"]) == ["10", None, "4"]
    assert texts(api(stock, "values", prefix="p", at=sold)["values"]) == ["10"]
    sold_ms = round(datetime.fromisoformat(sold).timestamp() * 1000)
    assert texts(api(stock, "values", prefix="p", at=sold_ms)["values"]) == ["10"]
    assert api(stock, "value", 400, key="pen", at="noon")["field"] == "at"
    assert [row[0] for row in tab(stock, "values", at=delivered).page.one("table").rows()] == ["ink", "pen"]


def test_no_mistake_in_a_question_about_the_past_gets_the_current_value(cluster):
    stock = Stock(cluster, "mistaken")
    in_seoul = datetime.fromisoformat(put(stock, delivery(pen=1))).astimezone(timezone(timedelta(hours=9)))
    put(stock, delivery(pen=1))
    zoneless = in_seoul.replace(tzinfo=None).isoformat()

    assert stock.run("get", "pen", "--at", f"{zoneless.replace('T', ' ')}+09").stdout == "1\n"
    assert "in the future" in stock.run("get", "pen", "--at", zoneless, code=2).stderr
    for path in ("value", "values", "value/history"):
        for mistake in ({"at": zoneless}, {"at": ""}, {"as_of": "2026-01-01"}, {"since": ""}):
            api(stock, path, 400, key="pen", **mistake)
    assert "keys" in api(stock, "values", 400, keys="pen")["message"]
    api(stock, "values", 400, key="")
    tab(stock, "values", 400, at=zoneless).says("in the future")
    assert stock.browser().api(f"/topics/mistaken/value?key=pen&at={in_seoul.isoformat()}")["value"]["text"] == "1"


def test_a_hold_shows_its_deadline_and_its_writes(cluster):
    stock = Stock(cluster, "readable")
    stock.put(delivery(pen=5))
    stock.put(hold(1, 3_600_000, pen=3))

    printed = json.loads(stock.run("get", "order/1", "--output", "json").stdout)

    writes = ["order/1 = expired", "pen += 3"]
    assert printed["expires"] == {"deadline_ms": printed["timestamp_ms"] + 3_600_000, "writes": writes}
    assert api(stock, "value/history", key="order/1")["changes"][0]["expires"] == printed["expires"]
    assert "expires" not in api(stock, "value", key="pen")
    for path in ("?key=order/1", "/values", "/value/history?key=order/1"):
        stock.browser().get(f"/topics/readable{path}").says("The expiry at", *writes)


def test_the_console_does_not_suggest_that_a_ledger_deletes_anything(cluster):
    stock = Stock(cluster, "described")
    stock.put(delivery(pen=5), id="d-1")

    def page():
        shown = stock.browser().get("/topics/described")
        return "whole history" in shown.text and shown

    shown = cluster.until(page, "the sample has the topic", 15).says("yeoul.put.id/d-1", "remembers the id of a put")
    assert "compacted" not in shown.text
    assert "tombstone" not in shown.text


def test_after_compaction_a_past_value_is_unknown_and_the_history_says_so(cluster):
    stock = Stock(cluster, "compacted-past", COMPACTING)
    first = put(stock, delivery(pen=1))
    put(stock, delivery(pen=1))

    def is_compacted():
        # The cleaner waits for a checkpoint. Large puts bring one sooner than its timer.
        stock.put([{"key": "note", "value": "x" * 50_000}])
        return api(stock, "value/history", key="pen", limit=1)["changes"][0]["offset"] > 0

    cluster.until(is_compacted, "compaction removes the first record", 180)
    recent = put(stock, delivery(ink=3))

    assert "compaction" in stock.run("get", "pen", "--at", first, code=1).stderr
    assert "compaction" in stock.run("get", "--at", first, code=1).stderr
    assert stock.run("get", "ink", "--at", recent).stdout == "3\n"
    assert "rows can be missing, because compaction" in stock.run("get", "pen", "--history").stderr
    assert api(stock, "value/history", key="pen")["missing"] == "compaction"
    api(stock, "value", 410, key="pen", at=first)
    tab(stock, "value/history", key="pen").says("Rows can be missing")


def test_after_the_start_of_the_log_is_deleted_only_the_remaining_records_count(cluster):
    stock = Stock(cluster, "cut")
    put(stock, delivery(pen=1, ink=1))
    later = put(stock, delivery(pen=1))
    # DeleteRecords refuses a compacted topic, unless it can also delete.
    cluster.yeoul("topics", "alter", stock.name, "--config", "yeoul.put.enable=false", "--execute")
    cluster.yeoul("topics", "alter", stock.name, "--config", "cleanup.policy=compact,delete")
    topics = [{"name": stock.name, "partitions": [{"partition_index": 0, "offset": 2}]}]
    cluster[1].ask("DeleteRecords", 2, {"topics": topics, "timeout_ms": 30_000})

    assert "start of the log" in stock.run("get", "pen", "--history").stderr
    assert api(stock, "value/history", key="pen", since=later)["missing"] == "deletion"


def test_an_erased_order_leaves_the_audit_of_other_keys_and_an_erased_change_reveals_no_older_value(own_cluster):
    stock = Stock(own_cluster, "stock")
    put(stock, delivery(pen=12))
    put(stock, [{"key": "order/2", "value": "held"}])
    put(stock, order(1, ink=0))
    before = put(stock, delivery(ink=1))
    put(stock, [{"key": "order/2", "value": "paid"}])
    changed = put(stock, delivery(pen=-2))
    put(stock, delivery(pen=-3))

    own_cluster.yeoul("erase", "--topic", stock.name, "--key", "order/1", "--execute", "--wait")
    assert stock.run("get", "pen", "--at", before).stdout == "12\n"
    assert stock.run("get", "order/2", "--at", before).stdout == "held\n"
    assert "erasure" in stock.run("get", "order/1", "--at", before, code=1).stderr
    listed = stock.run("get", "--at", before)
    assert rows_of(listed) == [["ink", "1"], ["order/2", "held"], ["pen", "12"]]
    assert "erasure" in listed.stderr
    as_json = ["get", "--at", before, "--output", "json"]
    assert [it["omits_erased"] for it in json.loads(stock.run(*as_json).stdout)] == [True] * 3
    assert stock.run(*as_json, "--prefix", "order/1", code=1).stdout == ""
    assert "erasure" in stock.run("get", "order/1", "--history", code=3).stderr

    offset = api(stock, "value/history", key="pen")["changes"][1]["offset"]
    own_cluster.yeoul("erase", "--topic", stock.name, "--partition", 0, "--offset", offset, "--execute", "--wait")
    assert "`pen`" in stock.run("get", "pen", "--at", changed, code=1).stderr
    api(stock, "value", 410, key="pen", at=before)
    listed = api(stock, "values", at=changed)
    assert (texts(listed["values"]), listed["omits_erased"]) == (["1", "paid"], True)
    tab(stock, "values", at=changed).says("The list omits erased keys")


def test_during_transfers_the_keys_of_one_lookup_add_up(cluster):
    stock = Stock(cluster, "transfers")
    keys = [f"shelf-{number}" for number in range(20)]
    stock.put(delivery(**dict.fromkeys(keys, 1_000_000)))
    has_enough = threading.Event()

    def transfer():
        while not has_enough.is_set():
            stock.put(delivery(**{keys[0]: -1, keys[-1]: 1}))

    with ThreadPoolExecutor(1) as pool:
        moving = pool.submit(transfer)
        try:
            sums = [sum(int(row[1]) for row in rows_of(stock.run("get", *keys))) for _ in range(5)]
            sums += [sum(map(int, texts(api(stock, "values", key=keys)["values"]))) for _ in range(20)]
        finally:
            has_enough.set()
        moving.result()

    assert set(sums) == {20_000_000}
    assert [it["found"] for it in api(stock, "values", key=["cap", keys[0]])["values"]] == [False, True]
    api(stock, "values", 400, key="a", prefix="a")


def test_a_list_fetches_the_live_keys_and_not_the_history(cluster):
    def sent_bytes():
        return sum(cluster.metrics(f'kafka_server_brokertopicmetrics_bytesout_total{{topic="{stock.name}"'))

    stock = Stock(cluster, "long-history")
    stock.put(delivery(pen=1))
    for _ in range(20):
        stock.put([{"key": "note", "value": "x" * 50_000}])
    stock.put([{"key": "note", "value": "short"}])

    assert rows_of(stock.run("get")) == [["note", "short"], ["pen", "1"]]
    assert stock.values() == {"note": "short", "pen": "1"}
    assert 0 < cluster.until(sent_bytes, "the fetches are counted") < 100_000


def test_a_replica_stores_its_snapshot_also_if_its_stop_leaves_no_leader(tmp_path):
    with Cluster(tmp_path, [CONTROLLER, BROKER, BROKER]) as cluster:
        stock = Stock(cluster, "stock", replicas=[2, 3])
        stock.run("put", "pen", "--add", 1)
        cluster[2].stop()
        cluster.partition(stock.name, leader=3)
        assert stock.run("get", "pen").stdout == "1\n"

        cluster[3].stop()

        assert (cluster[3].data / "stock-0" / "yeoul.keys").exists()


def indexed_offsets(snapshot):
    """The offsets of the keys in a file `yeoul.keys`."""
    content = snapshot.read_bytes()[44:-4]
    words = iter(int.from_bytes(content[at : at + 16], "little") for at in range(6 * 16, len(content), 16))
    slots = []
    for _ in range(next(words)):
        slot_count, *_ = itertools.islice(words, 4)
        slots += itertools.islice(words, slot_count)
    return sorted((slot % 2**49 >> 1) - 1 for slot in slots if slot)


@pytest.mark.nightly
def test_a_replica_that_has_missed_the_erased_record_forgets_its_key(tmp_path):
    with Cluster(tmp_path, [COMBINED] * 3) as cluster:
        stock = Stock(cluster, "stock", replicas=[1, 2, 3])
        stock.run("put", "order/17", "held")
        # Only a lookup shows that a replica has indexed a record.
        cluster[1].stop()
        cluster.partition(stock.name, leader=2)
        assert stock.run("get", "order/17").stdout == "held\n"
        cluster[1].start()
        cluster.partition(stock.name, isr={1, 2, 3})

        cluster[2].pause()
        cluster.partition(stock.name, isr={1, 3})
        paid = json.loads(stock.run("put", "order/17", "paid", "--output", "json").stdout)["offset"]
        pen = json.loads(stock.run("put", "pen", "1", "--output", "json").stdout)["offset"]
        record = ["--topic", stock.name, "--partition", 0, "--offset", paid]
        yeoul("erase", "--bootstrap-server", cluster[1].bootstrap, *record, "--execute")
        cluster[2].resume()

        snapshot = cluster[2].data / "stock-0" / "yeoul.keys"
        cluster.until(lambda: snapshot.exists() and indexed_offsets(snapshot) == [pen], "the key is gone")


def test_a_start_continues_from_the_snapshot_and_an_erasure_replaces_it(own_cluster):
    @contextmanager
    def stopped():
        own_cluster.stop()
        yield
        own_cluster.start()
        wait_for_console(own_cluster[1])

    stock = Stock(own_cluster, "stock")
    put(stock, [{"key": "order/1", "value": "for Hong Gildong"}, *delivery(pen=5)], id="once")
    assert stock.run("get", "pen").stdout == "5\n"
    with stopped():
        [path] = own_cluster[1].home.rglob("yeoul.keys")
        first = path.read_bytes()
    assert not any(text in first for text in (b"order/1", b"Gildong", b"once"))
    assert stock.decide(delivery(pen=1))["sums"] == {"pen": "6"}

    own_cluster.yeoul("erase", "--topic", stock.name, "--key", "order/1", "--execute", "--wait")
    assert not path.exists() or path.read_bytes() != first
    own_cluster.until(path.exists, "a new snapshot follows")

    # A load from the log would have chosen another secret for the hashes.
    secret = slice(60, 76)
    with stopped():
        assert path.read_bytes()[secret] == first[secret]
        path.write_bytes(path.read_bytes()[:-1])
    assert stock.decide(delivery(pen=1))["sums"] == {"pen": "7"}
    assert stock.values() == {"pen": "7"}
