"""The age and the number of the restore points, and a restore that does not end at one."""

import json

import pytest

from tests.harness.clusters import SECONDS_MAX
from tests.harness.commands import yeoul
from tests.harness.console.web import Browser
from tests.harness.layouts import on
from tests.harness.registries import add_registry, record
from tests.harness.tier.clusters import single_node
from tests.harness.tier.histories import TIERED, UNTIERED, History
from tests.harness.tier.restores import BACKUP, PROPERTIES, check_needs_no_reset, commands_of, restore, wait_for_backup
from tests.storage.tiering.layouts import SINGLE, TWO_BROKERS, Layout
from tests.storage.tiering.recovery import READ_ONLY
from tests.storage.tiering.restores import wait_for_copy, wait_for_omission

pytestmark = pytest.mark.nightly

AGE = "yeoul_backup_point_age_seconds"


def backup(cluster, *flags):
    """The output of `yeoul backup`, whatever its exit code."""
    return yeoul("backup", "--bootstrap-server", cluster[1].bootstrap, *flags, code=None, seconds=SECONDS_MAX).stdout


def wait_for_status(cluster, **expected):
    """Waits until `yeoul backup` knows the point's age, and has these fields."""

    def matches():
        report = json.loads(backup(cluster, "--output", "json") or "{}")
        point = report.get("point")
        return point and point["ageMs"] is not None and expected.items() <= point.items()

    cluster.until(matches, f"the restore point has an age and {expected}")


def wait_for_texts(cluster, *texts):
    """Waits until `yeoul backup` and the console show each text."""

    def console():
        return " ".join(it.text for it in Browser(cluster[1]).get("/").page.all("p", id="restore-point"))

    cluster.until(lambda: all(map(backup(cluster).__contains__, texts)), f"yeoul backup says {texts}")
    cluster.until(lambda: all(map(console().__contains__, texts)), f"the console says {texts}")


def stored_points(cluster):
    return sorted(key for key in cluster.store.keys() if "/point." in key and "#" not in key)


@on(Layout("points, delayed", TWO_BROKERS, properties=PROPERTIES))
def test_the_command_the_console_and_the_metrics_name_a_partition_that_delays_the_point(cluster):
    """The command, the console and the metrics name a partition that delays the point, and only --newest keeps the
    later records.
    """
    orders = History(cluster, "orders", [1], UNTIERED).add(10)
    stuck = History(cluster, "stuck", [2], UNTIERED).add(10)
    wait_for_copy(cluster, orders, stuck)
    wait_for_status(cluster, isPartial=False, delayedBy=None)
    wait_for_texts(cluster, "The restore point is ")
    wait = ["backup", "wait", "--bootstrap-server", cluster[1].bootstrap]
    yeoul(*wait, seconds=SECONDS_MAX)

    cluster[2].kill()
    assert "not caught up" in yeoul(*wait, "--timeout-seconds=0", code=1, seconds=SECONDS_MAX).stderr
    wait_for_status(cluster, isPartial=False, delayedBy=["stuck", 0])
    wait_for_texts(cluster, "The restore point is ", "Partition 0 of stuck delays it.")
    assert cluster.metrics('yeoul_backup_point_delayed{topic="stuck",partition="0"}') == [1]
    cluster.until(lambda: cluster.metrics(AGE)[0] > 5, "the age grows")

    # A restarted caretaker takes the age from the store, but gives no verdict.
    cluster[1].stop()
    cluster[1].start()
    wait_for_status(cluster, isLate=None, delayedBy=["stuck", 0])

    earlier = dict(orders.expected)
    later = orders.add(10).expected
    wait_for_backup(cluster, "--newest", ends={"orders": 20, "stuck": 10})
    with single_node(cluster, "moment") as orders.cluster:
        check_needs_no_reset(restore(orders.cluster, cluster.store))
        problems = restore(orders.cluster, cluster.store, "--newest", code=1)["problems"]
        assert problems, str(problems)
        assert all("--newest has no effect" in it for it in problems), str(problems)
        orders.expected = earlier
        orders.check_records()
    with single_node(cluster, "newest") as orders.cluster:
        report = restore(orders.cluster, cluster.store, "--newest")
        assert "a transaction can be partial" in str(report["warnings"]), str(report)
        assert not report["momentMs"], str(report)
        orders.expected = later
        orders.check_records()

    cluster.start()
    wait_for_backup(cluster, ends={"orders": 20, "stuck": 10})
    wait_for_status(cluster, isLate=False, isPartial=False, delayedBy=None)


@on(Layout("points, omitted", SINGLE, properties=PROPERTIES))
def test_a_restore_names_a_partition_that_cannot_return_to_the_moment(cluster):
    """A restore names a partition that cannot return to the moment, restores all the same, and exits with 1."""
    orders = History(cluster, "orders", configs=UNTIERED).add(10)
    paused = History(cluster, "paused").add(10)
    wait_for_copy(cluster, orders, paused, History(cluster, "billing-sums-changelog", configs=UNTIERED))
    paused.configure(READ_ONLY)
    wait_for_omission(cluster, "paused-0")
    wait_for_status(cluster, isPartial=True, delayedBy=["paused", 0])
    wait_for_texts(cluster, "a restore cannot reach one moment")
    assert cluster.metrics("yeoul_backup_point_partial") == [1]
    cluster.kill()

    with single_node(cluster, "new") as new:
        done = new.yeoul("backup", "restore", "--from", cluster.store.url, code=1)
        assert "Z, except for paused-0\n" in done.stdout, f"{done.stdout}{done.stderr}"
        assert "cannot return to one moment" in done.stderr, f"{done.stdout}{done.stderr}"
        for topic in (orders, paused):
            topic.cluster = new
            topic.check_records()
        assert restore(new, cluster.store, code=1)["offMoment"] == ["paused-0"]
        report = restore(new, cluster.store, "--accept-data-loss")
        assert "streams-application-reset" in str(commands_of(report)), f"the steps are {report['steps']}"


@on(Layout("points, late schemas", SINGLE, properties=PROPERTIES))
def test_no_point_has_a_record_whose_schema_the_store_lacks(cluster):
    registry = add_registry(cluster[1]).registry
    cluster.restart()
    orders = History(cluster, "orders", configs=UNTIERED).add(10)
    registry.register("first-value", record("first", n="int"))
    wait_for_backup(cluster, ends={"orders": 10}, schemas=1)

    # A directory with its name makes the next backup of the schemas fail.
    stored = [key.rpartition(".") for key in cluster.store.keys() if "/schemas." in key and "#" not in key]
    prefix, _, offset = max(stored, key=lambda it: int(it[2]))
    obstacle = cluster.store.path / f"{prefix}.{int(offset) + 1}"
    obstacle.mkdir()
    registry.register("orders-value", record("orders", n="int"))
    orders.add(10)

    def ends():
        return restore(cluster, cluster.store, "--dry-run")["ends"]

    wait_for_backup(cluster, "--newest", ends={"orders": 20}, schemas=1)
    cluster.until(lambda: ends() != {"orders": 10} or cluster.metrics(AGE)[0] > 15, "a round ends")
    assert ends() == {"orders": 10}

    obstacle.rmdir()
    wait_for_backup(cluster, ends={"orders": 20}, schemas=2)


@on(Layout("points, bounded", SINGLE))
def test_an_idle_cluster_stores_no_point_and_a_busy_one_keeps_two(cluster):
    """A cluster without a backup holds no request, an idle one stores no point, and a busy one keeps two."""
    orders = History(cluster, "orders", configs=UNTIERED).add(10).check_records()
    assert cluster.metrics("yeoul_backup_hold_seconds") == []
    assert stored_points(cluster) == []

    orders.configure(BACKUP)
    seen = set()
    while len(seen) < 5:
        wait_for_copy(cluster, orders.add(1))
        seen.update(stored_points(cluster))
    assert len(cluster.metrics("yeoul_backup_hold_seconds")) == 1
    cluster.until(lambda: len(stored_points(cluster)) == 2, "two points remain")

    before = stored_points(cluster)
    for _ in range(3):
        cluster.wait_for_point()
    assert stored_points(cluster) == before


@on(Layout("points, newly tiered", SINGLE, properties=PROPERTIES))
def test_later_points_do_not_displace_the_backup_of_a_topic_that_becomes_tiered(cluster):
    orders = History(cluster, "orders", configs=UNTIERED).add()
    wait_for_copy(cluster, orders)
    former = dict(orders.expected)
    orders.configure(TIERED)
    cluster.wait_for_point()
    # The store keeps two points.
    for _ in range(3):
        wait_for_copy(cluster, orders.add(10))
    cluster.kill()

    with single_node(cluster, "new") as orders.cluster:
        restore(orders.cluster, cluster.store)
        orders.check_records()
        orders.cluster.yeoul("backup", "restore", "--from", cluster.store.url, "--topic", "orders", "--as", "former")
        orders.name, orders.expected = "former", former
        orders.check_records()
