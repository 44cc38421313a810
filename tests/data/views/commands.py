"""`yeoul views`, `describe`, `check` and `delete`."""

import json

import pytest

from tests.harness.checks import wait_until
from tests.harness.clusters import SECONDS_MAX
from tests.harness.commands import yeoul
from tests.harness.views import Views, produce

pytestmark = pytest.mark.yeoul_only


def run(cluster, *words, code=0):
    return yeoul(*words, "--bootstrap-server", cluster.bootstrap, code=code)


def as_json(cluster, *words):
    return json.loads(run(cluster, *words, "--output=json").stdout)


def sales(cluster, topic: str) -> str:
    """Creates a topic with a sale, and returns the SELECT of its totals."""
    cluster.create_topic(topic)
    produce(cluster, topic, {"item": "펜", "units": 2})
    return f"select item, sum(units) as units from {topic} group by all"


def test_the_list_and_the_description_show_whether_a_view_is_current(cluster):
    select = sales(cluster, "listed_sales")
    with Views(cluster, "listed", {"listed": select}):
        described = as_json(cluster, "views", "describe", "listed")
        assert described.pop("asOfMs") > 0
        assert described == {
            "view": "listed",
            "file": "listed",
            "query": select,
            "inputs": ["listed_sales"],
            "state": "current",
            "ageMaxMs": 60_000,
            "cause": None,
        }
        rows = [line.split() for line in run(cluster, "views").stdout.splitlines()]
        assert ["listed", "listed", "current"] in [row[:3] for row in rows]
        assert "listed_sales" not in [view["view"] for view in as_json(cluster, "views", "list")]

    run(cluster, "topics", "alter", "listed", "--config", "yeoul.view.age.max.ms=1")
    wait_until(
        lambda: "State:  stale" in run(cluster, "views", "describe", "listed").stdout, SECONDS_MAX, "an old view"
    )
    assert "yeoul views run" in run(cluster, "views").stdout.partition("\nlisted: ")[2]


def test_a_topic_that_is_no_view_is_neither_described_nor_deleted(cluster):
    cluster.create_topic("no_view")
    assert "is no view" in run(cluster, "views", "delete", "no_view", "--execute", code=1).stderr
    assert "is no view" in run(cluster, "views", "describe", "no_view", code=1).stderr
    assert "no_topic" in run(cluster, "views", "describe", "no_topic", code=1).stderr


def test_a_deletion_names_the_dependent_views_and_leaves_no_offsets(cluster):
    selects = {
        "gone_sums": sales(cluster, "gone_sales"),
        "gone_returns": sales(cluster, "gone_returned"),
        "gone_top": "select item from gone_sums order by units, item limit 1",
    }
    with Views(cluster, "gone", selects) as views:
        views.stop()

    def offsets() -> set[str]:
        return {
            word for word in run(cluster, "groups", "describe", "yeoul-views-gone").stdout.split() if "gone_" in word
        }

    preview = run(cluster, "views", "delete", "gone_sums").stdout
    assert "View gone_top reads it" in preview
    assert "Add --execute" in preview and "records" not in preview
    assert offsets() == {"gone_sales", "gone_returned"}

    deleted = as_json(cluster, "views", "delete", "gone_sums", "--execute")
    assert deleted == {"view": "gone_sums", "dependents": ["gone_top"], "executed": True}
    assert offsets() == {"gone_returned"}

    for view in ("gone_top", "gone_returns"):
        run(cluster, "views", "delete", view, "--execute")
    assert "yeoul-views-gone" not in run(cluster, "groups", "list").stdout
    assert not set(selects) & set(run(cluster, "topics", "list").stdout.split())


def test_a_check_runs_the_queries_and_disturbs_no_runner(cluster):
    select = sales(cluster, "checked_sales")
    with Views(cluster, "checked", {"checked": select}) as views:
        views.write({"checked": select, "checked_new": "select item, units * 2 as twice from checked"})
        assert "--operation Write --transactional-id yeoul-views-checked" in views.run("check").stdout

        views.write({"checked": select, "checked_new": "select item, price from checked"})
        failed = views.run("check", code=1)
        assert 'column "price" not found' in failed.stderr
        assert "checked.sql: Line 2, view `checked_new`" in failed.stderr and failed.stdout == ""
        other = Views(cluster, "checked_other", {"checked_sales": "select item from checked"})
        assert "no view has this name" in other.run("check", code=1).stderr

        views.write({"checked": select})
        produce(cluster, "checked_sales", {"item": "ink", "units": 1})
        views.check()
        assert "taken over" not in views.messages()
    assert "checked_new" not in run(cluster, "topics", "list").stdout


def test_without_duckdb_the_error_says_how_to_install_it(cluster, tmp_path):
    views = Views(cluster, "alone", {"alone": "select 1"})
    failed = yeoul(*views.command("run"), code=1, environment={"PATH": str(tmp_path), "HOME": str(tmp_path)})
    assert "install.duckdb.org" in failed.stderr


def test_a_file_from_windows_has_the_same_queries(cluster):
    select = sales(cluster, "windows_sales").replace(" from", " -- 판매; 합계\nfrom")
    views = Views(cluster, "windows", {"windows": select})
    views.file.write_text(views.file.read_text(), encoding="utf-16", newline="\r\n")
    with views:
        assert as_json(cluster, "views", "describe", "windows")["query"] == select
