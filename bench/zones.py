"""Four brokers in two zones and a witness, beside Apache Kafka in three zones: python -m bench.zones [traffic] [cut]

Each zone with brokers has a Java producer, and a Java consumer that reads all records in its own zone.
It needs root for the network namespaces. SCALE multiplies the duration of the load. Exits with 1 if a target is missed.
"""

import contextlib
import json
import os
import subprocess
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from bench.bad_machines import SCALE, report
from bench.parts import by_name, run_parts
from bench.zone_links import Links, address
from tests.harness.broker import java
from tests.harness.checks import check, wait_until
from tests.harness.clusters import BROKER, COMBINED, SECONDS_MAX, WITNESS, Cluster, error_of
from tests.harness.commands import yeoul
from tests.harness.topics import Topic

PARTITIONS = 12
RECORD_BYTES = 1000
RECORDS_PER_SECOND = 4000
RECORDS = int(10 * RECORDS_PER_SECOND * SCALE)
CUT_SECONDS_MAX = 5
LARGE_BATCHES = ("linger.ms=100", "batch.size=262144")
SETTINGS = {"replica.selector.class": "org.apache.kafka.common.replica.RackAwareReplicaSelector"}


@dataclass(frozen=True)
class Layout:
    kind: str
    roles: tuple[str, ...]
    zones: tuple[int, ...]
    replicas: int


@dataclass(frozen=True)
class Load:
    name: str
    has_keys: bool
    settings: tuple[str, ...]
    bytes_max: float | None


YEOUL = Layout("yeoul", (COMBINED, COMBINED, WITNESS, BROKER, BROKER), zones=(1, 2, 3, 1, 2), replicas=2)
KAFKA = Layout("apache-kafka", (COMBINED,) * 3, zones=(1, 2, 3), replicas=3)
KEYED = Load("with keys", True, LARGE_BATCHES, 1.55)
LOADS = [
    KEYED,
    Load("without keys, with writes to the own zone", False, (*LARGE_BATCHES, "partitioner.rack.aware=true"), 1.05),
    Load("with keys, and the producer's default batches", True, (), None),
]


class Site:
    """A cluster in its zones."""

    def __init__(self, layout: Layout, stack: contextlib.ExitStack) -> None:
        home = stack.enter_context(tempfile.TemporaryDirectory(prefix="yeoul-bench-", dir=os.environ.get("BENCH_DIR")))
        self.layout = layout
        self.stack = stack
        self.links = Links(sorted(set(layout.zones)), stack)
        self.cluster = Cluster(Path(home), layout.roles, [layout.kind] * len(layout.roles), SETTINGS)
        for node, zone in zip(self.cluster.nodes, layout.zones, strict=True):
            node.wrapper = self.links.wrappers[zone]
            node.extra["broker.rack"] = zone
            node.listen_on(address(zone))
        self.client_zones = sorted({self.zone_of(node.id) for node in self.cluster.brokers})
        self.records = RECORDS * len(self.client_zones)
        stack.enter_context(self.cluster)

    def zone_of(self, node_id: int) -> int:
        return self.layout.zones[node_id - 1]

    def start_clients(self, topic: str, load: Load) -> list[subprocess.Popen[str]]:
        """Creates the topic, and returns clients that wait for `begin`."""
        self.cluster.create_topic(topic, partitions=PARTITIONS, replicas=self.layout.replicas)
        self.cluster.wait_for_preferred_leaders()
        clients = []
        for index, zone in enumerate(self.client_zones):
            numbers = [index * RECORDS, RECORDS, self.records, RECORDS_PER_SECOND, load.has_keys]
            settings = [f"bootstrap.servers={self.cluster.bootstrap}", f"client.rack={zone}", *load.settings]
            program = [str(Path(__file__).with_name("Zones.java")), topic, *map(str, numbers), *settings]
            command = [*self.links.wrappers[zone], *java(program, log_level="OFF")]
            client = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
            self.stack.callback(client.kill)
            clients.append(client)
        for client in clients:
            check(client.stdout and client.stdout.readline() == "ready\n", "a client has not started")
        return clients


def begin(clients: list[subprocess.Popen[str]]) -> None:
    for client in clients:
        print(file=client.stdin, flush=True)


def lost_records(clients: list[subprocess.Popen[str]]) -> int:
    """Waits for the clients. Returns the most acknowledged records that a consumer has not received."""
    results = [client.communicate()[0].split() for client in clients]
    check(all(result[:1] == ["0"] for result in results), f"a producer has failed: {results}")
    return max(int(unread) for _, unread in results)


def counted(layout: Layout) -> list[float]:
    """Returns the bytes between the zones for each byte of keys and values, for each load."""
    ratios = []
    with contextlib.ExitStack() as stack:
        site = Site(layout, stack)
        for number, load in enumerate(LOADS):
            clients = site.start_clients(f"load-{number}", load)
            before = site.links.bytes
            begin(clients)
            check(lost_records(clients) == 0, "a consumer lacks records")
            ratios.append((site.links.bytes - before) / (site.records * RECORD_BYTES))
    return ratios


def planned(layout: Layout, load: Load) -> float:
    flags = ["--replicas", layout.replicas, *([] if load.has_keys else ["--own-zone-writes"])]
    choices = json.loads(yeoul("plan", "--write", "1MiB/s", "--output", "json", *flags).stdout)["choices"]
    return float(next(choice for choice in choices if choice["choice"] == "cloud")["betweenZonesMibPerSecond"])


def traffic() -> Iterator[bool]:
    for load, kafka, own in zip(LOADS, counted(KAFKA), counted(YEOUL), strict=True):
        figure, cells = f"bytes between zones for each produced byte, {load.name}", f"{kafka:.2f} | {own:.2f}"
        yield (
            report(figure, cells, f"≤ {load.bytes_max}", own <= load.bytes_max)
            if load.bytes_max
            else report(figure, cells)
        )

        plans = [planned(KAFKA, load), planned(YEOUL, load)]
        agrees = abs(plans[1] - own) <= own / 10
        yield report("the same by `yeoul plan`", f"{plans[0]:.2f} | {plans[1]:.2f}", "within a tenth", agrees)


def cut() -> Iterator[bool]:
    for name, has_controller in [("a zone", False), ("the zone of the active controller", True)]:
        with contextlib.ExitStack() as stack:
            seconds, lost = outage(Site(YEOUL, stack), has_controller)
        figure = f"{name} is cut under load: time until the brokers accept writes, and lost records"
        target = f"≤ {CUT_SECONDS_MAX} s, 0"
        yield report(figure, f"| {seconds:.1f} s, {lost}", target, seconds <= CUT_SECONDS_MAX and lost == 0)


def outage(site: Site, has_controller: bool) -> tuple[float, int]:
    """Returns the time until each leader's partition has taken a write in the other zone, and the lost records.

    Raw requests measure the time, because a client would add its own timeouts.
    """
    cluster = site.cluster
    while (active := cluster.active_controller()).roles == WITNESS:
        active.stop()
        cluster.start()
    zone = next(it for it in site.client_zones if (it == site.zone_of(active.id)) == has_controller)
    absent = [node.id for node in cluster.brokers if site.zone_of(node.id) == zone]
    staying = [node.id for node in cluster.brokers if site.zone_of(node.id) != zone]
    pairs = [pair for one in absent for other in staying for pair in ([one, other], [other, one])]
    probes = [Topic(cluster, f"probe-{number}", pair) for number, pair in enumerate(pairs)]

    clients = site.start_clients("load", KEYED)
    begin(clients)
    loaded = site.links.bytes + RECORDS * RECORD_BYTES // 2
    wait_until(lambda: site.links.bytes >= loaded, SECONDS_MAX, "the load runs")
    site.links.cut_zone = zone
    start = time.monotonic()
    for probe in probes:
        survivor = cluster[next(node_id for node_id in probe.replicas if node_id in staying)]
        while error_of(probe.produce(survivor, "probe")) != "NONE":
            check(time.monotonic() - start < SECONDS_MAX, f"{probe.name} accepts no writes")
            time.sleep(0.01)
    seconds = time.monotonic() - start

    # The load continues on the witness for a while.
    time.sleep(CUT_SECONDS_MAX)
    site.links.cut_zone = None
    return seconds, lost_records(clients)


if __name__ == "__main__":
    run_parts(__doc__, by_name(traffic, cut), columns=("Apache Kafka in three zones", "Yeoul in two zones"))
