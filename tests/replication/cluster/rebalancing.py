"""`yeoul rebalance` on three combined nodes and a broker that joins. The brokers have no racks."""

import contextlib
import json
import signal
import subprocess
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.harness.broker import java, yeoul_binary
from tests.harness.clusters import COMBINED, SECONDS_MAX
from tests.harness.logs import spawn_logged
from tests.harness.topics import Topic, expect
from tests.replication.cluster.admin import NODE, TOPIC, alter
from tests.replication.cluster.layouts import Layout, runs_on
from tests.replication.cluster.reassignments import fill, write_until

# A throttled follower always gets its first batch. With small fetches, a low throttle stalls it after that batch.
PROPERTIES = {"replica.fetch.max.bytes": 10_000}
STALLED, FAST = "--throttle=1", "--throttle=1G"
NEW = 4
DYNAMIC_SOURCES = {1, 2}
OPERATOR_THROTTLES = {
    (NODE, "1", "leader.replication.throttled.rate", "77000000"),
    (TOPIC, "stored", "follower.replication.throttled.replicas", "0:9"),
}


def remove_rack(node):
    del node.extra["broker.rack"]


pytestmark = runs_on(Layout("rebalancing", [COMBINED] * 3, PROPERTIES, configure=remove_rack))


def command(cluster, *flags):
    sample = [] if any(flag.startswith("--sample") for flag in flags) else ["--sample-seconds=0"]
    return [
        yeoul_binary(),
        "rebalance",
        f"--bootstrap-server={cluster.bootstrap}",
        f"--state-dir={cluster.home}",
        *sample,
        *flags,
    ]


def rebalance(cluster, *flags, error=None):
    """Returns the standard output of the command. The command must succeed, or print this error."""
    done = subprocess.run(command(cluster, *flags), capture_output=True, text=True, timeout=2 * SECONDS_MAX)
    assert done.returncode == (1 if error else 0), f"{flags} exited with {done.returncode}: {done.stdout}{done.stderr}"
    if error:
        assert error in done.stderr
    return done.stdout


def plan(cluster, *flags):
    return json.loads(rebalance(cluster, "--output=json", *flags))


def output(cluster):
    return Path(cluster.home) / "rebalance.log"


def wait_for_output(cluster, text):
    cluster.until(lambda: text in output(cluster).read_text(), f"the command prints {text!r}")


@contextlib.contextmanager
def stalled(cluster, *flags):
    """Starts an execution whose moves cannot finish, and kills it at the end."""
    output(cluster).write_bytes(b"")
    with spawn_logged(command(cluster, "--execute", STALLED, *flags), output(cluster)) as process:
        try:
            wait_for_output(cluster, " left.")
            yield process
        finally:
            process.kill()


def wait_for_throttles(cluster, expected):
    def throttles(node):
        resources = [
            {"resource_type": kind, "resource_name": name, "configuration_keys": None}
            for kind, name in ((NODE, str(node.id)), (TOPIC, "stored"))
        ]
        return {
            (result["resource_type"], result["resource_name"], config["name"], config["value"])
            for result in node.ask("DescribeConfigs", 4, {"resources": resources})["results"]
            for config in expect(result)["configs"]
            if "throttled" in config["name"] and config["config_source"] in DYNAMIC_SOURCES
        }

    cluster.until(
        lambda: set().union(*map(throttles, cluster.running_brokers())) == expected, f"the throttles are {expected}"
    )


def prepare(cluster):
    """Leaves a filled topic on the first three brokers, throttles of the operator, and an empty fourth broker."""
    if len(cluster.nodes) < NEW:
        cluster.create_topic("stored", [[1, 2, 3]] * 8)
        fill(cluster, "stored", 8, 20, 10_000)
        assert alter(cluster[1], *OPERATOR_THROTTLES) == ["NONE"] * 2
        cluster.start(cluster.add().id)
    rebalance(cluster, f"--drain={NEW}", "--execute")
    wait_for_throttles(cluster, OPERATOR_THROTTLES)
    cluster.wait_until_in_sync()


def check_balanced(cluster):
    partitions = cluster.wait_until_in_sync()
    replicas = Counter(
        node_id for (topic, _), found in partitions.items() if topic == "stored" for node_id in found.replicas
    )
    assert replicas == {node.id: 6 for node in cluster.brokers}
    cluster.wait_for_preferred_leaders()
    assert plan(cluster)["moves"] == []
    wait_for_throttles(cluster, OPERATOR_THROTTLES)


def check_removed(cluster):
    def registered():
        return {
            row["broker_id"]
            for row in cluster[1].ask("DescribeCluster", 2, {"include_fenced_brokers": True})["brokers"]
        }

    cluster.until(lambda: registered() == {1, 2, 3}, "the broker is unregistered")
    partitions = cluster.wait_until_in_sync().values()
    assert {frozenset(found.replicas) for found in partitions} == {frozenset({1, 2, 3})}


def test_a_plan_has_the_fewest_moves_and_changes_nothing_and_reassign_partitions_executes_its_export(cluster):
    prepare(cluster)
    before, file = cluster.wait_until_in_sync(), f"{cluster.home}/plan.json"
    planned = plan(cluster, f"--export={file}")
    assert [(row["after"]["replicas"], row["after"]["leaders"]) for row in planned["brokers"]] == [(6, 2)] * 4
    destinations = [node_id for move in planned["moves"] for node_id in move["to"] if node_id not in move["from"]]
    assert destinations == [NEW] * 6
    assert planned["bytes"] == planned["brokers"][-1]["after"]["bytes"]

    rebalance(cluster, "--drain=7", error="there is no broker 7")
    rebalance(cluster, "--drain=3,4", error="cannot drain stored-0 and 7 other partitions")
    assert cluster.wait_until_in_sync() == before

    flags = [f"--bootstrap-server={cluster.bootstrap}", "--execute", f"--reassignment-json-file={file}"]
    subprocess.run([yeoul_binary(), "reassign-partitions", *flags], check=True, capture_output=True)
    for move in planned["moves"]:
        cluster.partition("stored", move["partition"], replicas=move["to"])


def test_cancel_after_ctrl_c_ends_the_limited_number_of_moves_and_restores_the_operators_throttles(cluster):
    prepare(cluster)

    with stalled(cluster, "--concurrent-moves=2") as process:
        assert len(cluster.reassignments()) == 2
        rebalance(cluster, "--execute", error="another `yeoul rebalance`")
        process.send_signal(signal.SIGINT)
        assert process.wait(SECONDS_MAX) == 130

    assert "Cancelled 2 moves" in rebalance(cluster, "--cancel"), "the command has not cancelled both moves"
    assert cluster.reassignments() == {}
    wait_for_throttles(cluster, OPERATOR_THROTTLES)


def test_a_run_survives_the_active_controller_and_another_run_continues_it_after_kill_9(cluster):
    """A run survives the active controller and names a dead destination, and another run continues it after kill -9."""
    prepare(cluster)

    with stalled(cluster, "--concurrent-moves=2"):
        cluster.active_controller().kill()
        cluster[NEW].kill()
        wait_for_output(cluster, f"broker {NEW} is fenced")

    cluster.start()
    cluster.wait_for_metadata(
        lambda partitions: all(found.isr >= {1, 2, 3} for found in partitions.values()), "the old replicas are in sync"
    )
    assert "(2 in progress)" in rebalance(cluster, "--execute", FAST), "the plan does not continue both moves"
    check_balanced(cluster)


def test_remove_replaces_the_replicas_of_a_dead_broker_also_during_a_move_to_it_and_unregisters_it(cluster):
    prepare(cluster)
    topic = Topic(cluster, "orphaned", [NEW, 1, 2])
    topic.write("a")

    cluster[NEW].kill()
    topic.wait_for(isr={1, 2})
    assert cluster.reassign("stored", {0: [NEW, 1, 2]}) == {0: "NONE"}

    rebalance(cluster, f"--remove={NEW}", "--execute")
    check_removed(cluster)
    topic.check_values("a")
    topic.delete()


def test_kafkas_admin_client_gets_the_results_that_the_executor_of_cruise_control_expects(cluster):
    prepare(cluster)
    source = Path(__file__).with_name("CruiseControlCalls.java")
    done = subprocess.run(
        java([str(source), cluster.bootstrap, "stored"]), capture_output=True, text=True, timeout=3 * SECONDS_MAX
    )
    assert alter(cluster[1], *OPERATOR_THROTTLES) == ["NONE"] * 2
    assert done.returncode == 0, done.stderr[-2000:]


@pytest.mark.usefixtures("ends_cluster")
def test_a_broker_takes_its_share_and_is_cordoned_drained_and_removed_without_a_failed_write(cluster):
    prepare(cluster)
    topics, stop = [Topic(cluster, f"written{index}", [1, 2, 3]) for index in range(4)], threading.Event()

    with ThreadPoolExecutor() as pool, contextlib.ExitStack() as at_end:
        at_end.callback(stop.set)
        written = pool.submit(write_until, topics, stop)
        cluster.until(
            lambda: plan(cluster, "--sample-seconds=1")["brokers"][0]["before"]["leaderTraffic"],
            "the plan shows the traffic",
        )

        rebalance(cluster, "--execute")
        check_balanced(cluster)
        assert alter(cluster[NEW], (NODE, NEW, "cordoned.log.dirs", "*")) == ["NONE"]
        cluster.until(lambda: plan(cluster)["brokers"][-1]["state"] == "cordoned", "the plan shows the cordoned broker")
        rebalance(cluster, f"--remove={NEW}", "--execute", error="it still runs")

        cluster[NEW].stop()
        cluster.until(
            lambda: all(NEW not in node.broker_ids() for node in cluster.running_brokers()), "the broker is fenced"
        )
        rebalance(cluster, f"--remove={NEW}", "--execute")
        check_removed(cluster)

    for topic in topics:
        topic.check_values(written.result())
