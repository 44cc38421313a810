"""Records with old timestamps stay after their arrival: on each replica, in the tier, and after a restore."""

from tests.harness.layouts import on
from tests.harness.tier.histories import History
from tests.harness.topics import EARLIEST
from tests.storage.tiering.kept import BACKED_UP
from tests.storage.tiering.layouts import TWO_BROKERS, Layout
from tests.storage.tiering.restores import wait_for_copy

HOUR = {"retention.ms": 3_600_000}


def last_arrival(node, topic):
    """Returns the time of the last late append that a replica has stored, after a clean shutdown."""
    return int((node.data / f"{topic.name}-0" / "yeoul.arrivals").read_text().split()[-2])


@on(Layout("arrivals", TWO_BROKERS))
def test_old_records_stay_in_the_tier_on_followers_and_after_a_restore_which_renews_nothing(cluster):
    def await_retention(name):
        control = History(cluster, name, configs=HOUR | {"yeoul.retention.arrival.enable": "false"}).add(20)
        cluster.until(lambda: control.offset(EARLIEST) == 20, "the rule of Kafka deletes the records")

    def restart():
        for node in cluster.brokers:
            node.stop()
        cluster.start().wait_until_in_sync()

    tiered = History(cluster, "tiered", configs=HOUR).add().wait_until_only_in_tier()
    topic = History(cluster, "backed-up", configs=BACKED_UP | HOUR).add(50)
    await_retention("first")
    tiered.check_records()
    wait_for_copy(cluster, topic.check_records())

    restart()
    (arrival,) = {last_arrival(node, topic) for node in cluster.brokers}
    topic.delete()
    assert "retention" not in cluster.yeoul("backup", "restore", "--topic", topic.name, "--as", "back").stdout
    topic.name = "back"
    await_retention("second")
    topic.check_records()

    cluster.wait_until_in_sync()
    restart()
    assert {last_arrival(node, topic) for node in cluster.brokers} == {arrival}

    for it in (tiered, topic):
        it.configure({"retention.ms": 1})
        cluster.until(lambda it=it: it.offset(EARLIEST) == it.count, "a lower retention deletes the records")
