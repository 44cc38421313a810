"""An erasure reaches the views on its topic, or says which of them it does not cover."""

import pytest

from tests.harness.console.web import Browser
from tests.harness.erasures import copies, erase_json, receipt
from tests.harness.views import Views, produce

pytestmark = pytest.mark.yeoul_only

COMPACTED = {"cleanup.policy": "compact"}


def view_states(found):
    return {place["view"]: place["state"] for place in found["places"] if place["kind"] == "view"}


def erase(cluster, topic, key, *flags):
    """Returns the id of the erasure in the topic itself."""
    erasures = erase_json(cluster, "--topic", topic, "--key", key, "--execute", *flags)["erasures"]
    return next(it["id"] for it in erasures if it["topic"] == topic and not it["isEarlier"])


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
        assert "are not covered: visitors." in cluster.yeoul("erase", "--topic", "visits", "--key", "ann").stdout

        found = receipt(cluster, erase(cluster, "visits", "ann", "--wait"))

        assert view_states(found) == {"visitors": "not covered", "shares": "not covered"}
        assert any("Totals keep what they have counted" in limit for limit in found["notCovered"])
        assert views.rows("visitors") == [{"visitor": "bob", "pages": "2"}]

        def has_counted_one_page():
            return views.rows("visitors") == [{"visitor": "ann", "pages": "1"}, {"visitor": "bob", "pages": "2"}]

        produce(cluster, "visits", {"pages": 1}, key="ann")
        cluster.until(has_counted_one_page, "the erased total starts again")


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
