"""The cost of a small record on a broker that has little to do, beside the minimal server of the driver."""

import contextlib
import json
import time

from bench import measure, replication
from bench.replication import PARTITIONS
from bench.throughput import whole
from tests.harness.checks import check
from tests.harness.ports import reserve_ports

TOPIC, RECORD_BYTES = "small", 200
SECONDS, WARM_UP_SECONDS, JVM_WARM_UP_SECONDS = 5, 1, 25
# The first checkpoint creates the files of all partitions, so it belongs to the warm-up. The later ones are at most 10 s apart.
WIDE_SECONDS, WIDE_WARM_UP_SECONDS = 10, 13
TRICKLE = {"rate": 2000, "bytes": RECORD_BYTES, "linger": 0}


@contextlib.contextmanager
def minimal_servers(home, count):
    """Starts a leader and its followers. Provides the leader's address and the ids of all processes."""
    *followers, leader = addresses = [f"127.0.0.1:{port}" for port in reserve_ports(count)]
    with contextlib.ExitStack() as stack:

        def start(address):
            options = {"journal": home / address, "followers": ",".join(followers) if address == leader else ""}
            server = measure.begin("minimal", address, topic=TOPIC, partitions=PARTITIONS, **options)
            stack.callback(measure.finish, server)
            return server.pid

        yield leader, [start(address) for address in addresses]


def cpu_seconds(pids):
    return sum(map(measure.process_cpu_seconds, pids))


def warm_up_seconds(broker):
    return JVM_WARM_UP_SECONDS if broker.is_apache_kafka() else WARM_UP_SECONDS


def trickle_seconds(broker, partitions, scale):
    """Returns the durations of the warm-up and of the measurement."""
    warm_up, seconds = (WIDE_WARM_UP_SECONDS, WIDE_SECONDS) if partitions > PARTITIONS else (0, SECONDS)
    return max(warm_up, warm_up_seconds(broker)) * scale, seconds * scale


def costs(name, result, used_seconds):
    return {
        f"{name}_p50_ms": result["p50_ms"],
        f"{name}_p99_ms": result["p99_ms"],
        f"{name}_cpu_us": used_seconds / result["records"] * 1e6,
    }


def serial(make, scale):
    """One record at a time on one node."""
    with make() as broker:
        measure.drive("create", broker.bootstrap, topic=TOPIC, partitions=PARTITIONS)
        return serial_costs("serial", broker.bootstrap, [broker.pid()], warm_up_seconds(broker), scale)


def cluster_serial(make, scale):
    """One record at a time on three nodes, which lead the partitions in turn."""
    with make() as cluster:
        replication.create(cluster, TOPIC)
        return serial_costs(
            "cluster-serial",
            cluster.bootstrap,
            [node.pid() for node in cluster.nodes],
            warm_up_seconds(cluster[1]),
            scale,
        )


def minimal_serial(name, count, home, scale):
    with minimal_servers(home, count) as (leader, pids):
        return serial_costs(name, leader, pids, WARM_UP_SECONDS, scale)


def serial_costs(name, bootstrap, pids, warm_up, scale):
    options = {"topic": TOPIC, "partitions": PARTITIONS, "bytes": RECORD_BYTES}
    measure.drive("serial", bootstrap, seconds=warm_up * scale, **options)
    before = cpu_seconds(pids)
    result = measure.drive("serial", bootstrap, seconds=SECONDS * scale, **options)
    return costs(name, result, cpu_seconds(pids) - before)


def trickle(name, partitions, make, scale):
    """2,000 records per second from librdkafka's producer to its consumer."""
    options = {"topic": TOPIC, "partitions": partitions, **TRICKLE}
    with make() as broker:
        measure.drive("create", broker.bootstrap, topic=TOPIC, partitions=partitions)
        warm_up, seconds = trickle_seconds(broker, partitions, scale)
        measure.drive("paced", broker.bootstrap, seconds=whole(warm_up), **options)
        driver = measure.begin("paced", broker.bootstrap, seconds=whole(seconds), **options)
        before = measure.broker_cpu_seconds(broker)
        result = json.loads(measure.finish(driver))
        return costs(name, result, measure.broker_cpu_seconds(broker) - before)


def session_trickle(make, scale):
    """The same producer, and a consumer with 1,000 partitions in a fetch session."""
    partitions = 1000
    with make() as broker:
        measure.drive("create", broker.bootstrap, topic=TOPIC, partitions=partitions)
        warm_up, seconds = trickle_seconds(broker, partitions, scale)
        with measure.begin("session", broker.bootstrap, topic=TOPIC, partitions=partitions) as consumer:
            cpu_us = steady_cpu_us(broker.bootstrap, [broker.pid()], partitions, warm_up, seconds)
            records = json.loads(measure.finish(consumer))["records"]
    check(records >= TRICKLE["rate"] * seconds, f"the consumer received only {records} records")
    return {"trickle-session_cpu_us": cpu_us}


def minimal_trickle(home, scale):
    """Only the producer, because the minimal server cannot serve a consumer."""
    with minimal_servers(home, 1) as (leader, pids):
        return {"trickle_cpu_us": steady_cpu_us(leader, pids, PARTITIONS, 0, SECONDS * scale)}


def steady_cpu_us(bootstrap, pids, partitions, warm_up, seconds):
    with measure.begin("steady", bootstrap, topics=TOPIC, partitions=partitions, **TRICKLE) as producer:
        time.sleep(warm_up)
        before = cpu_seconds(pids)
        elapsed = measure.seconds_of(time.sleep, seconds)
        used = cpu_seconds(pids) - before
        measure.finish(producer)
    return used / (elapsed * TRICKLE["rate"]) * 1e6
