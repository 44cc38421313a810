"""The benchmark of 1,000,000 partitions with 3 replicas: three real controllers, 100 simulated brokers, and a real broker without replicas."""

import contextlib
import time

from bench import measure
from bench.simulated_brokers import SimulatedBroker
from bench.throughput import whole
from tests.harness.checks import check, wait_until
from tests.harness.clusters import BROKER, CONTROLLER, error_of

BROKER_IDS = range(101, 201)
PARTITIONS_PER_TOPIC, TOPICS_PER_REQUEST, REQUESTS = 100, 50, 200
FAILOVERS = 3
SECONDS_MAX = 300
TOPIC_RESOURCE, CONTROLLER_ENDPOINTS = 2, 2


def run(make, scale):
    """Creates the partitions, starts the real broker, fences a simulated broker, and kills the active controller three times."""
    cluster = make([CONTROLLER] * 3 + [BROKER]).start(1, 2, 3)
    with contextlib.ExitStack() as stack:
        stack.push(cluster)
        cluster.until(
            lambda: all(is_registered(node) for node in cluster.controllers), "all controllers are registered"
        )
        brokers = [stack.enter_context(SimulatedBroker(cluster, broker_id)) for broker_id in BROKER_IDS]
        first_epoch = cluster.active_controller().quorum()["leader_epoch"]
        results = grow(cluster, brokers, scale)
        results["fence_s"] = fence_seconds(cluster, brokers.pop(), brokers)
        failovers = [fail_over(cluster, brokers, f"failover-{count}") for count in range(FAILOVERS)]
        results |= {name: max(failover[name] for failover in failovers) for name in failovers[0]}
        results["elections"] = cluster.active_controller().quorum()["leader_epoch"] - first_epoch - FAILOVERS
        results["broker_mb"] = peak_mb(cluster.brokers)
    return {f"million_{name}": value for name, value in results.items()}


def is_registered(controller):
    response = controller.probe("DescribeCluster", 1, {"endpoint_type": CONTROLLER_ENDPOINTS}, CONTROLLER)
    return response and any(node["broker_id"] == controller.id for node in response["brokers"])


def grow(cluster, brokers, scale):
    (real,) = cluster.brokers
    real.format()
    return {
        "empty_cpu": idle_cpu_percent(cluster, brokers),
        "create_s": measure.seconds_of(create_all, cluster, whole(REQUESTS * scale)),
        "full_cpu": idle_cpu_percent(cluster, brokers),
        "join_s": start_seconds(real, real.answers),
    }


def wait_until_current(cluster, brokers):
    end = cluster.active_controller().quorum()["high_watermark"]
    wait_until(
        lambda: all(broker.offset >= end and not broker.is_fenced for broker in brokers),
        SECONDS_MAX,
        "all brokers are current",
    )


def idle_cpu_percent(cluster, brokers, seconds=5):
    """Returns the lower of two measurements, because the controller may still write a snapshot during the first."""
    wait_until_current(cluster, brokers)
    pid, used = cluster.active_controller().pid(), []
    for _ in range(2):
        before = measure.process_cpu_seconds(pid)
        time.sleep(seconds)
        used.append(measure.process_cpu_seconds(pid) - before)
    return min(used) / seconds * 100


def create_all(cluster, requests):
    for request in range(requests):
        names = [f"topic-{request}-{number}" for number in range(TOPICS_PER_REQUEST)]
        create(cluster.controllers, names, PARTITIONS_PER_TOPIC)


def create(controllers, names, partitions):
    wait_until(
        lambda: any(creates(node, names, partitions) for node in controllers),
        SECONDS_MAX,
        f"a controller creates {names[0]}",
    )


def creates(controller, names, partitions):
    """Requests new topics, and returns whether the controller has committed them. An earlier attempt may have succeeded."""
    topics = [{"name": name, "num_partitions": partitions, "replication_factor": 3} for name in names]
    response = controller.ask("CreateTopics", 7, {"topics": topics}, CONTROLLER)
    return all(error_of(result) in ("NONE", "TOPIC_ALREADY_EXISTS") for result in response["topics"])


def start_seconds(node, has_applied):
    return measure.seconds_of(node.spawn) + measure.seconds_of(
        wait_until, has_applied, SECONDS_MAX, f"node {node.id} has the metadata"
    )


def fence_seconds(cluster, fenced, others):
    """The time until the real broker has applied the fence, and all simulated brokers have fetched it."""
    fenced.stopped.set()
    fenced.join()
    (real,) = cluster.brokers
    check(fenced.id in real.broker_ids(), f"the session of broker {fenced.id} ended before the measurement")
    with contextlib.closing(cluster.active_controller().connect(CONTROLLER)) as connection:
        begin = time.monotonic()
        check(fenced.heartbeat(connection, want_fence=True), "the controller rejected the heartbeat")
    wait_until(
        lambda: real.broker_ids() == {broker.id for broker in [real, *others]},
        SECONDS_MAX,
        "the real broker applies the fence",
    )
    wait_until_current(cluster, others)
    return time.monotonic() - begin


def fail_over(cluster, brokers, topic):
    """Kills the active controller, and creates a topic. Then starts the controller again, until it knows this topic."""
    killed, peak = cluster.active_controller(), peak_mb(cluster.controllers)
    others = [node for node in cluster.controllers if node is not killed]
    begin = time.monotonic()
    killed.kill()
    create(others, [topic], 1)
    failover_s = time.monotonic() - begin
    wait_until_current(cluster, brokers)
    return {
        "controller_mb": peak,
        "failover_s": failover_s,
        "restart_s": start_seconds(killed, lambda: knows(killed, topic)),
    }


def knows(controller, topic):
    response = controller.probe(
        "DescribeConfigs", 4, {"resources": [{"resource_type": TOPIC_RESOURCE, "resource_name": topic}]}, CONTROLLER
    )
    return response and response["results"][0]["error_code"] == 0


def peak_mb(nodes):
    return max(measure.peak_resident_bytes(node.pid()) for node in nodes) / 1e6
