"""The benchmarks of throughput: librdkafka with several loads, and Kafka's Java client."""

import functools
import tempfile
from dataclasses import dataclass
from types import SimpleNamespace

from bench import measure, page_cache, tools
from tests.harness.ports import reserve_port

GB = 1_000_000_000


def whole(number):
    """Rounds down, to at least 1."""
    return max(1, int(number))


@dataclass(frozen=True)
class Load:
    """Records of one size, sent round-robin to all partitions."""

    gigabytes: float = 2
    value_bytes: int = 1024
    partitions: int = 16
    codec: str = "none"

    def options(self):
        return {"partitions": self.partitions, "bytes": self.value_bytes, "codec": self.codec}

    def records(self, scale):
        return whole(self.gigabytes * GB / self.value_bytes * scale)


WARM_UP_GB_MAX = 2
LOADS = {
    "produce": Load(),
    "produce-long": Load(gigabytes=12),
    "produce-slow": Load(gigabytes=0.8),
    "produce-small": Load(gigabytes=1, value_bytes=100),
    "produce-lz4": Load(codec="lz4"),
    "produce-1": Load(partitions=1),
    "produce-256": Load(partitions=256),
}
PREPARED_WARM_UP = Load(gigabytes=0.25)
PREPARED_LOADS = {"prepared": LOADS["produce"], "prepared-long": LOADS["produce-long"]}
# The settings of Kafka's Java client. Its defaults are acks=all, idempotent, linger 5 ms, and batches of 16 KiB.
JAVA_CLIENTS = {"produce-java": {}, "produce-java-128k": tools.PRODUCER}


def rates(name, result):
    """Returns the throughput, and the CPU time per GB of values."""
    gigabytes = result["bytes"] / GB
    return {
        f"{name}_mb_s": result["bytes"] / 1e6 / result["seconds"],
        f"{name}_cpu_s_gb": result["broker_cpu_seconds"] / gigabytes,
        f"{name}_machine_cpu_s_gb": result["machine_cpu_seconds"] / gigabytes,
    }


def rates_with_disk(name, result):
    """Adds the throughput until all data is on the disk, and the bytes written to the disk for each byte of the values."""
    return {
        **rates(name, result),
        f"{name}_synced_mb_s": result["bytes"] / 1e6 / (result["seconds"] + result["sync_seconds"]),
        f"{name}_written": result["disk_bytes"] / result["bytes"],
    }


def written(broker, name, scale):
    """Sends a load to the topic `load`, after a warm-up of the same size, but at most 2 GB, to the topic `warm`."""
    load = LOADS[name]
    options = load.options()
    for topic in ("warm", "load"):
        measure.drive("create", broker.bootstrap, topic=topic, partitions=load.partitions)
    warm_up = whole(load.records(scale) * min(1, WARM_UP_GB_MAX / load.gigabytes))
    measure.drive("produce", broker.bootstrap, topic="warm", records=warm_up, **options)
    result = measure.driven_with_use(broker, "produce", topic="load", records=load.records(scale), **options)
    return rates_with_disk(name, result)


def client_limit_mb_s(scale):
    """Returns the rate of the first load to a server that discards all records."""
    load, bootstrap = LOADS["produce"], f"127.0.0.1:{reserve_port()}"
    server = measure.begin("minimal", bootstrap, topic="load", partitions=load.partitions)
    result = measure.drive("produce", bootstrap, topic="load", records=load.records(scale), **load.options())
    measure.finish(server)
    return result["bytes"] / 1e6 / result["seconds"]


def produce(make, scale):
    """Sends the first load, then reads it from the beginning. Each has a warm-up of the same size."""
    load = LOADS["produce"]
    with make() as broker:
        results = written(broker, "produce", scale)
        options = {"partitions": load.partitions, "records": load.records(scale)}
        measure.drive("consume", broker.bootstrap, topic="warm", **options)
        with page_cache.observed("consume", broker, "load") as cache:
            results |= rates("consume", measure.driven_with_use(broker, "consume", topic="load", **options))
        resident = measure.resident_bytes(broker.pid())
        broker.stop()
    return {**results, **cache, "loaded_resident_mb": resident / 1e6, "client_limit_mb_s": client_limit_mb_s(scale)}


def only_produce(name, make, scale):
    """Sends one of the other loads."""
    with make() as broker:
        results = written(broker, name, scale)
        broker.stop()
    return results


def prepared(make, scale):
    """Repeats one batch, so that the client needs little CPU time."""
    with make() as broker:
        measure.drive("create", broker.bootstrap, topic="load", partitions=PREPARED_WARM_UP.partitions)
        return prepared_rates(broker, scale)


def minimal_prepared(home, scale):
    """The minimal server writes the same batches through the page cache, and flushes each."""
    bootstrap = f"127.0.0.1:{reserve_port()}"
    with measure.begin(
        "minimal", bootstrap, topic="load", partitions=PREPARED_WARM_UP.partitions, segments=home
    ) as server:
        results = prepared_rates(SimpleNamespace(bootstrap=bootstrap, home=home, pid=lambda: server.pid), scale)
        measure.finish(server)
    return results


def prepared_rates(server, scale):
    def send(load):
        return measure.driven_with_use(server, "prepared", topic="load", records=load.records(scale), **load.options())

    send(PREPARED_WARM_UP)
    results = {}
    for name, load in PREPARED_LOADS.items():
        results |= rates_with_disk(name, send(load))
    return results


def java(make, scale):
    """Kafka's own producer-perf-test with each set of settings, after one run as warm-up."""
    load = tools.Load("java", whole(2 * GB / 1024 * scale), 1024, "none")
    results = {}
    with tempfile.TemporaryDirectory(prefix="yeoul-bench-") as home, make() as broker:
        side = tools.Side(broker.bootstrap, home, load, load.records)
        send_with_java(side, "warm", {})
        for name, settings in JAVA_CLIENTS.items():
            result = measure.with_use(broker, functools.partial(send_with_java, side, name, settings))
            results |= rates_with_disk(name, result)
        broker.stop()
    return results


def send_with_java(side, topic, settings, partitions=tools.PARTITIONS):
    """Sends the records to a new topic. Returns the same fields as the load driver."""
    measure.drive("create", side.bootstrap, topic=topic, partitions=partitions)
    use = side.use_to_produce("kafka", topic, settings)
    return {
        "bytes": side.records * side.load.value_bytes,
        "seconds": use.seconds,
        "driver_cpu_seconds": use.cpu_seconds,
    }
