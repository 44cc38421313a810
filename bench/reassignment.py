"""The latency of producers while partitions move to a new broker. SCALE sets the size, and MOVE_THROTTLE_MB_S the throttle."""

import json
import os
import subprocess
import time

from bench import measure
from bench.throughput import Load
from tests.harness.broker import yeoul_binary
from tests.harness.checks import wait_until

PARTITIONS = 12
LOAD = Load(gigabytes=10, partitions=PARTITIONS)
STREAM = {"topics": "moving,staying", "partitions": PARTITIONS, "rate": 5000, "bytes": LOAD.value_bytes, "linger": 5}
QUIET_SECONDS, MOVE_SECONDS_MAX = 20, 3600


def move(make, scale):
    """Measures a move with a throttle and a move without a throttle, each on a new cluster."""
    throttle = int(float(os.environ.get("MOVE_THROTTLE_MB_S", "100")) * 1e6)
    results = {}
    for name, flags in (("throttled", ["--throttle", str(throttle)]), ("unthrottled", [])):
        with make() as cluster:
            results |= {f"move_{name}_{key}": value for key, value in measure_move(cluster, scale, flags).items()}
        for node in cluster.nodes:
            node.replace_disk()
    return results


def measure_move(cluster, scale, flags):
    """The new broker also has in-sync replicas of `staying`, so that producers depend on its fetchers and its journal."""
    new = cluster.add()
    cluster.start()
    cluster.create_topic("staying", [[(index + step) % new.id + 1 for step in range(3)] for index in range(PARTITIONS)])
    cluster.create_topic("moving", [[index % 3 + 1] for index in range(PARTITIONS)], {"min.insync.replicas": 1})
    measure.drive("produce", cluster.bootstrap, topic="moving", records=LOAD.records(scale), **LOAD.options())
    os.sync()
    quiet = latency_during(cluster, lambda: time.sleep(QUIET_SECONDS * min(1, scale * 4)))
    moving = latency_during(cluster, lambda: move_to(new, flags))
    return {
        "quiet_p99_ms": quiet["p99_ms"],
        "p99_ms": moving["p99_ms"],
        "max_ms": moving["max_ms"],
        "times": moving["p99_ms"] / quiet["p99_ms"],
        "mb_s": LOAD.records(scale) * LOAD.value_bytes / 1e6 / moving["seconds"],
    }


def latency_during(cluster, action):
    """Returns the percentiles of the producer, and the duration of the action. Fails if a write fails."""
    with measure.begin("steady", cluster.bootstrap, **STREAM) as producer:
        begin = time.monotonic()
        action()
        return {"seconds": time.monotonic() - begin, **json.loads(measure.finish(producer))}


def move_to(node, flags):
    plan = node.home / "plan.json"
    plan.write_text(
        json.dumps(
            {
                "partitions": [
                    {"topic": "moving", "partition": index, "replicas": [node.id]} for index in range(PARTITIONS)
                ]
            }
        )
    )
    subprocess.check_output(
        [
            yeoul_binary(),
            "reassign-partitions",
            "--bootstrap-server",
            node.bootstrap,
            "--execute",
            "--reassignment-json-file",
            plan,
            *flags,
        ]
    )
    wait_until(lambda: not node.cluster.reassignments(), MOVE_SECONDS_MAX, "the partitions have moved", pause=0.25)
