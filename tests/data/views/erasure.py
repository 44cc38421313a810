"""An erasure reaches the views on its topic, or says which of them it does not cover."""

import contextlib
import hashlib
import json
import uuid

import pytest

from tests.harness.console.web import Browser
from tests.harness.erasures import ask, copies, erase_json, erase_offsets, receipt
from tests.harness.isolation import read_committed
from tests.harness.views import Views, produce

pytestmark = pytest.mark.yeoul_only

COMPACTED = {"cleanup.policy": "compact"}
UNSEEN = -(2**63)


def view_states(found):
    return {place["view"]: place["state"] for place in found["places"] if place["kind"] == "view"}


def erase(cluster, topic, key, *flags):
    """Returns the id of the erasure in the topic itself."""
    erasures = erase_json(cluster, "--topic", topic, "--key", key, "--execute", *flags)["erasures"]
    return next(it["id"] for it in erasures if it["topic"] == topic and not it["isEarlier"])


def erase_deleted_key(cluster, topic, key, offset):
    """Sends only the request that `--key` makes for the deleted records up to this offset."""
    topic_id = cluster[1].ask("Metadata", 12, {"topics": [{"name": topic}]})["topics"][0]["topic_id"]
    key_hash = uuid.UUID(bytes=hashlib.sha256(uuid.UUID(topic_id).bytes + key).digest()[:16])
    entry = {"offset": offset, "timestamp": UNSEEN, "key_hash": str(key_hash)}
    request = {"erasure_id": str(uuid.uuid4()), "topic_id": topic_id, "topic_name": topic, "entries": [entry]}
    with contextlib.closing(cluster[1].connect()) as connection:
        assert ask(connection, "EraseRecords", **request)["error_code"] == 0


def test_a_receipt_waits_until_no_file_of_a_view_or_of_a_view_on_it_has_the_data(own_cluster):
    own_cluster.create_topic("people", [[1]], COMPACTED)
    produce(own_cluster, "people", {"name": "Secret Name", "city": "Seoul"}, key="7")
    produce(own_cluster, "people", {"name": "Other Name", "city": "Seoul"}, key="8")
    selects = {
        "names": "select name, city from people",
        "cities": "select city, max(name) as last from names group by all",
    }
    with Views(own_cluster, "people", selects) as views:
        views.check()
        views.stop()
        preview = own_cluster.yeoul("erase", "--topic", "people", "--key", "7").stdout
        assert "waits until these views are computed again: cities, names." in preview
        Browser(own_cluster[1]).get("/topics/people/erase?partition=0&offset=0").says("computed again: cities, names")

        erasure = erase(own_cluster, "people", "7")
        assert view_states(receipt(own_cluster, erasure)) == {"names": "pending", "cities": "pending"}
        Browser(own_cluster[1]).get(f"/erasures/{erasure}").says("View names", "Its runner has not confirmed")

        views.start()
        own_cluster.yeoul("erase", f"--status={erasure}", "--wait")

        assert view_states(receipt(own_cluster, erasure)) == {"names": "erased", "cities": "erased"}
        assert copies(b"Secret Name", own_cluster[1]) == []
        assert views.rows("cities") == [{"city": "Seoul", "last": "Other Name"}]


def test_totals_of_expired_records_are_not_covered_but_lose_the_row_of_the_key(cluster):
    cluster.create_topic("visits", [[1]], {"cleanup.policy": "compact,delete"})
    for visitor in ("ann", "bob", "ann", "bob"):
        produce(cluster, "visits", {"pages": 1}, key=visitor)
    selects = {
        "visitors": "select _key as visitor, sum(pages) as pages from history.visits group by all",
        "shares": "select visitor, pages, (select count(*) from visits) as people from visitors",
    }
    with Views(cluster, "visits", selects) as views:
        views.check()
        deletion = {"name": "visits", "partitions": [{"partition_index": 0, "offset": 2}]}
        cluster[1].ask("DeleteRecords", 2, {"topics": [deletion], "timeout_ms": 30_000})
        preview = cluster.yeoul("erase", "--topic", "visits", "--key", "ann").stdout
        assert "are not covered: shares, visitors." in preview

        found = receipt(cluster, erase(cluster, "visits", "ann", "--wait"))

        assert view_states(found) == {"visitors": "not covered", "shares": "not covered"}
        assert any("Totals keep what they have counted" in limit for limit in found["notCovered"])
        assert views.rows("visitors") == [{"visitor": "bob", "pages": "2"}]

        def has_counted_one_page():
            return views.rows("visitors") == [{"visitor": "ann", "pages": "1"}, {"visitor": "bob", "pages": "2"}]

        produce(cluster, "visits", {"pages": 1}, key="ann")
        cluster.until(has_counted_one_page, "the erased total starts again")

        views.stop()
        views.start().wait_until_current()
        assert has_counted_one_page()


def test_a_total_that_is_written_after_the_search_of_an_erasure_keeps_nothing_of_it(own_cluster):
    cluster = own_cluster
    cluster.create_topic("calls", [[1]])
    for caller in ("ann", "bob", "eve"):
        produce(cluster, "calls", {"phone": f"number of {caller}"}, key=caller)
    select = "select _key as caller, max(upper(phone)) as phone, count(*) as calls from calls group by all"

    def wait_for(**expected):
        def rows():
            records = {it.key(): it.value() for it in read_committed(cluster.bootstrap, "callers")}
            return {key.decode(): json.loads(value)["calls"] for key, value in records.items() if value}

        cluster.until(lambda: rows() == expected, f"the totals are {expected}")

    with Views(cluster, "calls", {"callers": select}):
        (first,) = [it.offset() for it in read_committed(cluster.bootstrap, "callers") if it.key() == b"ann"]
        produce(cluster, "calls", {}, key="ann")
        wait_for(ann=2, bob=1, eve=1)
        deletion = {"name": "calls", "partitions": [{"partition_index": 0, "offset": 3}]}
        cluster[1].ask("DeleteRecords", 2, {"topics": [deletion], "timeout_ms": 30_000})

        # These are the requests of searches that have ended before the runner wrote the last row of their keys.
        erase_offsets(cluster, "callers", [first])
        erase_deleted_key(cluster, "calls", b"bob", offset=2)

        wait_for(eve=1)
        for number in (b"NUMBER OF ANN", b"NUMBER OF BOB"):
            cluster.until(lambda number=number: not copies(number, cluster[1]), "no file has the old total")


def test_a_skipped_or_deleted_view_holds_no_erasure_back(cluster):
    cluster.create_topic("cards", [[1]], COMPACTED)
    produce(cluster, "cards", {"points": 1}, key="7")
    with Views(cluster, "cards", dict.fromkeys(["skipped", "deleted"], "select _key as card, points from cards")):
        pass
    erasure = erase(cluster, "cards", "7")

    assert "No view typo reads" in cluster.yeoul("erase", f"--status={erasure}", "--skip-view=typo", code=1).stderr
    cluster.yeoul("erase", f"--status={erasure}", "--skip-view=skipped", code=3)
    cluster.yeoul("topics", "--delete", "--topic", "deleted")
    cluster.yeoul("erase", f"--status={erasure}", "--wait")

    assert view_states(receipt(cluster, erasure)) == {"skipped": "not covered", "deleted": "not covered"}
    cluster.yeoul("topics", "--delete", "--topic", "skipped")
