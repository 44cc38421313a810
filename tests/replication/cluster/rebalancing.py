"""`yeoul rebalance` on three combined nodes and a broker that joins. The brokers have no racks."""

import contextlib
import json
import signal
import subprocess
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.harness.broker import java, yeoul_binary
from tests.harness.checks import check
from tests.harness.clusters import SECONDS_MAX
from tests.replication.cluster.admin import NODE, TOPIC, alter, check_equal
from tests.replication.cluster.reassignments import fill, write_until
from tests.replication.cluster.topics import Topic, expect

# A throttled follower always gets its first batch. With small fetches, a low throttle stalls it after that batch.
PROPERTIES = {"replica.fetch.max.bytes": 10_000}
STALLED, FAST = "--throttle=1", "--throttle=1G"
NEW = 4
DYNAMIC_SOURCES = {1, 2}
OPERATOR_THROTTLES = {
    (NODE, "1", "leader.replication.throttled.rate", "77000000"),
    (TOPIC, "stored", "follower.replication.throttled.replicas", "0:9"),
}


def configure(node):
    del node.extra["broker.rack"]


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
    check(
        done.returncode == bool(error) and (error or "") in done.stderr,
        f"{flags} exited with {done.returncode}: {done.stdout}{done.stderr}",
    )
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
    with (
        open(output(cluster), "wb") as log,
        subprocess.Popen(command(cluster, "--execute", STALLED, *flags), stdout=log, stderr=log) as process,
    ):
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
        check_equal(alter(cluster[1], *OPERATOR_THROTTLES), ["NONE"] * 2)
        cluster.start(cluster.add().id)
    rebalance(cluster, f"--drain={NEW}", "--execute")
    wait_for_throttles(cluster, OPERATOR_THROTTLES)
    cluster.wait_until_in_sync()


def check_balanced(cluster):
    partitions = cluster.wait_until_in_sync()
    replicas = Counter(
        node_id for (topic, _), found in partitions.items() if topic == "stored" for node_id in found.replicas
    )
    check_equal(replicas, {node.id: 6 for node in cluster.brokers})
    cluster.wait_for_preferred_leaders()
    check_equal(plan(cluster)["moves"], [])
    wait_for_throttles(cluster, OPERATOR_THROTTLES)


def preview(cluster):
    """a plan has the fewest moves and changes nothing, and reassign-partitions executes its export"""
    prepare(cluster)
    before, file = cluster.wait_until_in_sync(), f"{cluster.home}/plan.json"
    planned = plan(cluster, f"--export={file}")
    check_equal([(row["after"]["replicas"], row["after"]["leaders"]) for row in planned["brokers"]], [(6, 2)] * 4)
    check_equal(
        [node_id for move in planned["moves"] for node_id in move["to"] if node_id not in move["from"]], [NEW] * 6
    )
    check_equal(planned["bytes"], planned["brokers"][-1]["after"]["bytes"])
    rebalance(cluster, "--drain=7", error="there is no broker 7")
    rebalance(cluster, "--drain=3,4", error="cannot drain stored-0 and 7 other partitions")
    check_equal(cluster.wait_until_in_sync(), before)
    flags = [f"--bootstrap-server={cluster.bootstrap}", "--execute", f"--reassignment-json-file={file}"]
    subprocess.run([yeoul_binary(), "reassign-partitions", *flags], check=True, capture_output=True)
    for move in planned["moves"]:
        cluster.partition("stored", move["partition"], replicas=move["to"])


def cancelled(cluster):
    """--cancel after Ctrl-C ends the limited number of moves, and restores the operator's throttles"""
    prepare(cluster)
    with stalled(cluster, "--concurrent-moves=2") as process:
        check_equal(len(cluster.reassignments()), 2)
        rebalance(cluster, "--execute", error="another `yeoul rebalance`")
        process.send_signal(signal.SIGINT)
        check_equal(process.wait(SECONDS_MAX), 130)
    check("Cancelled 2 moves" in rebalance(cluster, "--cancel"), "the command has not cancelled both moves")
    check_equal(cluster.reassignments(), {})
    wait_for_throttles(cluster, OPERATOR_THROTTLES)


def continued(cluster):
    """a run survives the active controller and names a dead destination, and another run continues it after kill -9"""
    prepare(cluster)
    with stalled(cluster, "--concurrent-moves=2"):
        cluster.active_controller().kill()
        cluster[NEW].kill()
        wait_for_output(cluster, f"broker {NEW} is fenced")
    cluster.start()
    cluster.wait_for_metadata(
        lambda partitions: all(found.isr >= {1, 2, 3} for found in partitions.values()), "the old replicas are in sync"
    )
    check("(2 in progress)" in rebalance(cluster, "--execute", FAST), "the plan does not continue both moves")
    check_balanced(cluster)


def dead_broker(cluster):
    """--remove replaces the replicas of a dead broker, also during a move to it, and unregisters it"""
    prepare(cluster)
    topic = Topic(cluster, "orphaned", [NEW, 1, 2])
    topic.write("a")
    cluster[NEW].kill()
    topic.wait_for(isr={1, 2})
    check_equal(cluster.reassign("stored", {0: [NEW, 1, 2]}), {0: "NONE"})
    rebalance(cluster, f"--remove={NEW}", "--execute")
    check_removed(cluster)
    topic.check_values("a")
    topic.delete()


def check_removed(cluster):
    def registered():
        return {
            row["broker_id"]
            for row in cluster[1].ask("DescribeCluster", 2, {"include_fenced_brokers": True})["brokers"]
        }

    cluster.until(lambda: registered() == {1, 2, 3}, "the broker is unregistered")
    check_equal({frozenset(found.replicas) for found in cluster.wait_until_in_sync().values()}, {frozenset({1, 2, 3})})


def cruise_control(cluster):
    """Kafka's admin client gets the results that the executor of Cruise Control expects"""
    prepare(cluster)
    source = Path(__file__).with_name("CruiseControlCalls.java")
    done = subprocess.run(
        java([str(source), cluster.bootstrap, "stored"]), capture_output=True, text=True, timeout=3 * SECONDS_MAX
    )
    check_equal(alter(cluster[1], *OPERATOR_THROTTLES), ["NONE"] * 2)
    check(done.returncode == 0, done.stderr[-2000:])


def grown_and_shrunk(cluster):
    """a broker takes its share, and is cordoned, drained and removed without a failed write"""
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
        check_equal(alter(cluster[NEW], (NODE, NEW, "cordoned.log.dirs", "*")), ["NONE"])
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


SCENARIOS = [preview, cancelled, continued, dead_broker, cruise_control, grown_and_shrunk]
