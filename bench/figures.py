"""The result table: titles, units and targets."""

import statistics
from dataclasses import dataclass

from tests.harness.broker import KAFKA_VERSION

KAFKA, YEOUL, MEMORY, BEFORE, MINIMAL = "apache-kafka", "yeoul", "yeoul from memory", "before", "minimal"
FLUSHING = "flushing-kafka"
# The columns of a table. Each other variant is a peer.
NAMES = {
    KAFKA: f"Apache Kafka {KAFKA_VERSION}",
    FLUSHING: "Kafka with flush.messages=1",
    BEFORE: "Yeoul before",
    YEOUL: "Yeoul",
    MINIMAL: "minimal server",
}
BASES = NAMES | {KAFKA: "Kafka", FLUSHING: "flushing Kafka", BEFORE: "before", MINIMAL: "minimal"}
YES_OR_NO = "yes or no"


@dataclass(frozen=True)
class Figure:
    """`reach` is the target for the ratio of Yeoul to the variant `base`, or for Yeoul's value if `absolute`; None without a target.
    With `leads_peers`, the target also needs a higher value than each peer has."""

    key: str
    title: str
    unit: str
    more: bool = False
    reach: float | None = None
    absolute: bool = False
    variant: str = YEOUL
    base: str = KAFKA
    leads_peers: bool = False


DISKS = {"fast": "this disk", "slow": "2.6 ms"}
# For each thing that the row `sweeps` varies: a title and the values. The largest topic is last, because it stays on the broker.
SWEEPS = {
    "flush": ("{} ms more for each flush", (0, 1, 2.6, 10)),
    "batch": ("batches of {:,} bytes", (200, 2048, 51_200, 1_000_000)),
    "partitions": ("partitions: {:,}", (1, 30, 300, 3000)),
}
LIMIT_PARTITIONS, IDLE_CONSUMERS = (30, 300, 3000), (500, 10_000)
# The name of a thread follows it in the key of a result.
CEILING_PREFIX = "ceiling of "
SHOWN_CEILINGS = 6

FIGURES = []
for disk, disk_title in DISKS.items():
    is_slow = disk == "slow"
    half = {"reach": 0.5, "base": FLUSHING} if is_slow else {}
    twice = {"reach": 2, "base": FLUSHING} if is_slow else {}
    FIGURES += [
        Figure(
            f"standard-fixed_{disk}_p99_ms",
            f"three nodes, {disk_title}: 16 partitions at 5,000 records/s, end to end, p99",
            "ms",
            **half,
        ),
        Figure(f"standard-backlog_{disk}_p99_ms", "… while another consumer reads a backlog of 0.5 GB", "ms", **half),
        Figure(f"standard-backlog_{disk}_mb_s", "… rate of that consumer", "MB/s", True, 1),
        Figure(
            f"standard-full_{disk}_mb_s",
            f"three nodes, {disk_title}: 100 partitions at full speed",
            "MB/s",
            True,
            **twice,
        ),
        Figure(f"standard-full_{disk}_p99_ms", "… until the acknowledgement, p99", "ms"),
        Figure(
            f"standard-keys_{disk}_mb_s",
            f"three nodes, {disk_title}: keys over 300 partitions",
            "MB/s",
            True,
            1 if is_slow else None,
        ),
        Figure(f"standard-keys_{disk}_p99_ms", "… until the acknowledgement, p99", "ms", **half),
    ]
for disk, disk_title in DISKS.items():
    FIGURES += [
        Figure(f"keys_{disk}_mb_s", f"one node, {disk_title}: keys over 300 partitions", "MB/s", True, 1),
        Figure(f"keys_{disk}_p99_ms", "… until the acknowledgement, p99", "ms", reach=1),
        Figure(f"keys_{disk}_cpu_s_gb", "… broker CPU", "s/GB", reach=1),
    ]
FIGURES += [
    Figure(
        "keys-cloud_mb_s",
        "one node, 125 MB/s and 3,000 operations/s, no added delay: keys",
        "MB/s",
        True,
        55,
        absolute=True,
    ),
    Figure("keys-cloud_written", "… bytes written to the disk for each byte", ""),
    Figure("flushes_idle", "three nodes: flushes that one record waits for, idle", "", reach=1.1, absolute=True),
    Figure("flushes_busy", "… beside small writes to another topic", "", reach=1.5, absolute=True),
    Figure("flushes_own", "… beside small writes to its own partition", "", reach=1.5, absolute=True),
    Figure("flushes_bulk", "… beside bulk writes to another topic", "", reach=3, absolute=True),
    Figure("flushes_alone_mb", "one partition with 16 MB in flight: written in the time of a flush", "MB", True),
    Figure("flushes_replicated_mb", "… with three replicas", "MB", True),
    Figure("readers_mb_s", "eight late groups read 1 GB from the page cache: all groups together", "MB/s", True, 1),
    Figure("readers_cpu_s_gb", "… broker CPU", "s/GB"),
    Figure("readers_disk_gb", "… read from the disk", "GB"),
    Figure("backup_on_cpu_s_gb", "produce 1 GB with the backup on: broker CPU", "s/GB"),
    Figure("backup_times", "… relative to the backup off", "×", reach=1.6, absolute=True),
]
for load, load_title in {"five": "five batches of 16 KiB in flight", "one": "16 producers on one partition"}.items():
    FIGURES += [
        Figure(f"limit-{load}_mb_s", f"2.6 ms: {load_title}", "MB/s", True),
        Figure(f"limit-{load}_share", "… of the bytes in flight for each flush", "×", True, 0.7, absolute=True),
    ]
for disk, reach in {"slow": 1.4, "fast": 2}.items():
    for count in LIMIT_PARTITIONS:
        title = f"{DISKS[disk]}: 16 producers on {count:,} partitions"
        FIGURES += [
            Figure(f"limit-{disk}-{count}_mb_s", title, "MB/s", True, reach, leads_peers=disk == "fast"),
            Figure(f"limit-{disk}-{count}_p99_ms", "… until the acknowledgement, p99", "ms"),
            Figure(f"limit-{disk}-{count}_cpu_s_gb", "… broker CPU", "s/GB"),
        ]
FIGURES += [
    Figure("limit-fast_cpu_times", "… relative to 300 partitions", "×", reach=1.5, absolute=True),
    Figure("limit-hard_mb_s", "10 ms: 16 producers on 300 partitions", "MB/s", True, 1),
    Figure("ceiling_mb_s", "batches of 2 KiB: lowest ceiling of a single thread", "MB/s", True, 3000, absolute=True),
    *(Figure(f"idle-consumers-{n}_cpu_us", f"{n:,} idle consumers: CPU for a fetch", "µs") for n in IDLE_CONSUMERS),
    Figure("idle-consumers_cpu_times", "… relative to 500", "×", reach=1.3, absolute=True),
    Figure("commits_per_s", "offset commits of 64 groups", "1/s", True, 1),
    Figure("commits_cpu_us", "… broker CPU for each", "µs"),
]
for varied, (point_title, values) in SWEEPS.items():
    for value in values:
        FIGURES += [
            Figure(f"sweep-{varied}-{value}_mb_s", f"keys on one node, {point_title.format(value)}", "MB/s", True),
            Figure(f"sweep-{varied}-{value}_p99_ms", "… until the acknowledgement, p99", "ms"),
            Figure(f"sweep-{varied}-{value}_cpu_s_gb", "… broker CPU", "s/GB"),
        ]
FIGURES += [
    Figure(
        "serial_p50_ms", "one node, one record at a time: until the acknowledgement, p50", "ms", reach=1.5, base=MINIMAL
    ),
    Figure("serial_p99_ms", "… p99", "ms"),
    Figure("serial_cpu_us", "… broker CPU per record", "µs", reach=2, base=MINIMAL),
    Figure("cluster-serial_p50_ms", "three nodes, one record at a time: until the acknowledgement, p50", "ms"),
    Figure("cluster-serial_p99_ms", "… p99", "ms", reach=4, base=MINIMAL),
    Figure("cluster-serial_cpu_us", "… CPU of all brokers per record", "µs"),
    Figure("trickle_cpu_us", "2,000 records/s with a consumer, 12 partitions: broker CPU per record", "µs"),
    Figure("trickle_p50_ms", "… end to end, p50", "ms"),
    Figure("trickle-1000_cpu_us", "2,000 records/s, 1,000 partitions in each fetch: broker CPU per record", "µs"),
    Figure("trickle-1000_p50_ms", "… end to end, p50", "ms"),
    Figure(
        "trickle-session_cpu_us", "2,000 records/s, 1,000 partitions in a fetch session: broker CPU per record", "µs"
    ),
    Figure("smallest_survived", "one core and 256 MB: the broker survives", YES_OR_NO, True),
    Figure("smallest_produce_mb_s", "… produce 1 GB", "MB/s", True),
    Figure("smallest_consume_mb_s", "… catch-up read of the same", "MB/s", True),
    Figure("smallest_peak_mb", "… peak of the resident memory", "MB"),
    Figure("produce_mb_s", "produce, 1 KiB, 16 partitions, acks=all, idempotent, 2 GB: flushed", "MB/s", True, 1.1),
    Figure("produce_cpu_s_gb", "… broker CPU", "s/GB", reach=0.8),
    Figure("produce_machine_cpu_s_gb", "… CPU of the machine without the client, including write-back", "s/GB"),
    Figure("produce_written", "… bytes written to the disk for each byte", "", reach=1.15, absolute=True),
    Figure("produce_mb_s", "… acknowledged from memory", "MB/s", True, 1.5, variant=MEMORY),
    Figure("produce_cpu_s_gb", "… acknowledged from memory, broker CPU", "s/GB", variant=MEMORY),
    Figure(
        "produce_written", "… acknowledged from memory, bytes written to the disk for each byte", "", variant=MEMORY
    ),
    Figure(
        "client_limit_mb_s",
        "… limit of the client: to a server that discards the records, just afterwards",
        "MB/s",
        True,
    ),
    Figure("consume_mb_s", "catch-up read of the same by one late group", "MB/s", True, 1),
    Figure("consume_cpu_s_gb", "… broker CPU", "s/GB", reach=1),
    Figure("consume_cached_gb", "… in the page cache before", "GB", True),
    Figure("consume_disk_gb", "… read from the disk", "GB"),
    Figure(
        "loaded_resident_mb",
        "resident memory after that (4 GB with the warm-up), without the page cache",
        "MB",
        reach=200,
        absolute=True,
    ),
    Figure("produce-long_mb_s", "produce 12 GB in a row: flushed", "MB/s", True, 1.1),
    Figure("produce-long_synced_mb_s", "… until all of it is on the disk", "MB/s", True),
    Figure("produce-long_cpu_s_gb", "… broker CPU", "s/GB", reach=0.8),
    Figure("produce-long_written", "… bytes written to the disk for each byte", "", reach=1.15, absolute=True),
    Figure("produce-long_mb_s", "… acknowledged from memory", "MB/s", True, 1.5, variant=MEMORY),
    Figure("produce-slow_mb_s", "produce 0.8 GB to a disk with at most 100 MB/s: flushed", "MB/s", True),
    Figure("produce-slow_synced_mb_s", "… until all of it is on the disk", "MB/s", True),
]
for load, size in {"prepared": "2 GB", "prepared-long": "12 GB"}.items():
    FIGURES += [
        Figure(f"{load}_mb_s", f"produce {size} in prepared batches: flushed", "MB/s", True, 0.9, base=MINIMAL),
        Figure(f"{load}_synced_mb_s", "… until all of it is on the disk", "MB/s", True),
        Figure(f"{load}_cpu_s_gb", "… broker CPU", "s/GB"),
        Figure(f"{load}_mb_s", "… acknowledged from memory", "MB/s", True, variant=MEMORY),
    ]
for read, read_title, times in [
    ("late", "four late groups read 1 GB, disk with 125 MB/s", 1),
    ("evicted", "the same after an eviction", None),
]:
    FIGURES += [
        Figure(f"{read}_mb_s", f"{read_title}: all groups together", "MB/s", True, times),
        Figure(f"{read}_cpu_s_gb", "… broker CPU", "s/GB"),
        Figure(f"{read}_cached_gb", "… in the page cache before", "GB", True),
        Figure(f"{read}_disk_gb", "… read from the disk", "GB", reach=1.1, absolute=True),
    ]
for load, load_title in {
    "produce-small": "produce 1 GB in records of 100 bytes",
    "produce-lz4": "produce 2 GB, lz4",
    "produce-1": "produce 2 GB to 1 partition",
    "produce-256": "produce 2 GB to 256 partitions",
    "produce-java": "produce 2 GB with the Java client, default settings",
    "produce-java-128k": "produce 2 GB with the Java client, batches of 128 KiB",
    "produce-java-1": "produce 1 GB with the Java client, default settings, 1 partition, disk with 125 MB/s and 3,000 operations/s",
}.items():
    FIGURES += [
        Figure(f"{load}_mb_s", f"{load_title}: flushed", "MB/s", True, 1),
        Figure(f"{load}_cpu_s_gb", "… broker CPU", "s/GB"),
        Figure(f"{load}_written", "… bytes written to the disk for each byte", ""),
    ]
FIGURES += [
    Figure("single_per_s", "one record per request, acks=1, 64 connections: flushed", "1/s", True, 1),
    Figure("single_per_s", "… acknowledged from memory", "1/s", True, 3, variant=MEMORY),
    Figure("single_p99_ms", "… flushed, p99", "ms"),
    Figure("single_cpu_us", "… flushed, broker CPU per record", "µs"),
    Figure("single_cpu_us", "… acknowledged from memory, broker CPU per record", "µs", variant=MEMORY),
    Figure("paced_p50_ms", "20,000 records/s, linger 5 ms, end to end: p50", "ms"),
    Figure("paced_p99_ms", "… p99", "ms", reach=8, absolute=True),
    Figure("paced_p999_ms", "… p99.9", "ms", reach=20, absolute=True),
    Figure("paced_max_ms", "… max", "ms"),
    Figure("paced_cpu_us", "… broker CPU per record", "µs"),
    Figure("paced_written", "… bytes written to the disk for each byte", "", reach=2.2, absolute=True),
    Figure("paced_p99_ms", "… acknowledged from memory, p99", "ms", variant=MEMORY),
    Figure("start_s", "format, start, first acknowledged record", "s", reach=0.1, absolute=True),
    Figure("restart_clean_s", "restart with 3 GB, clean", "s", reach=0.15, absolute=True),
    Figure("restart_killed_s", "restart with 3 GB, after kill -9", "s", reach=1, absolute=True),
    Figure("idle_mb", "resident memory, idle", "MB", reach=24, absolute=True),
    Figure("idle_allocated_mb", "… without the pages of the program's files", "MB"),
    Figure("partition_kb", "resident memory per partition (of 2,000)", "kB", reach=10, absolute=True),
    Figure("connection_kb", "… per idle connection (of 2,000)", "kB", reach=12, absolute=True),
    Figure("create_s", "create 2,000 partitions, until all are available", "s", reach=1 / 3),
    Figure("create_answered_s", "… until the response", "s"),
    Figure(
        "tls-produce_mb_s", "TLS: produce 2 GB, 1 KiB, 16 partitions, acks=all, idempotent: flushed", "MB/s", True, 1.2
    ),
    Figure("tls-produce_cpu_s_gb", "… broker CPU", "s/GB", reach=0.8),
    Figure("tls-consume_mb_s", "TLS: catch-up read of the same", "MB/s", True, 1.2),
    Figure("tls-consume_cpu_s_gb", "… broker CPU", "s/GB", reach=1),
    Figure("handshakes_per_s", "new TLS connections with ECDSA, of 1,000 scheduled", "/s", True),
    Figure("handshakes_cpu_us", "… broker CPU for each", "µs"),
    Figure("handshakes_quiet_p99_ms", "… p99 of other clients without them", "ms"),
    Figure("handshakes_p99_ms", "… p99 of other clients with them", "ms"),
    Figure("handshakes_times", "… relative to p99 without them", "×", reach=1.5, absolute=True),
    Figure("join_ms", "100 members join a classic group, after the initial delay", "ms", reach=0.5),
    Figure("rejoin_ms", "… all members rejoin, median", "ms", reach=0.5),
    Figure(
        "groups_consumer_100_s", "100 members start a consumer group, until all have their partitions", "s", reach=0.25
    ),
    Figure("groups_consumer_1000_s", "… 1,000 members", "s", reach=0.25),
    Figure(
        "groups_classic_100_s",
        "100 members start a classic group without an initial delay, until all have their partitions",
        "s",
        reach=0.25,
    ),
    Figure("groups_classic_1000_s", "… 1,000 members", "s", reach=0.25),
    Figure("partitions_create_s", "create 10,000 partitions, until all are available", "s", reach=1 / 3),
    Figure("partitions_kb", "… resident memory per partition", "kB", reach=6, absolute=True),
    Figure("partitions_restart_s", "… restart after kill -9, first acknowledged record", "s", reach=0.1),
    Figure("behind_survived", "a replay of 1 GB with 256 MB of memory: the broker survives", YES_OR_NO, True),
    Figure("behind_quiet_p99_ms", "… 5,000 records/s until the acknowledgement, before the replay: p99", "ms"),
    Figure("behind_p99_ms", "… during the replay: p99", "ms"),
    Figure("behind_times", "… relative to p99 before the replay", "×", reach=1.5, absolute=True),
    Figure("behind_read_mb_s", "… rate of the replay", "MB/s", True),
    Figure("behind_disk_gb", "… read from the disk for each replay", "GB"),
    Figure("cleaner_mb_s", "compaction of 1 GB, which removes nine tenths", "MB/s", True, 1),
    Figure("cleaner_cpu_s_gb", "… broker CPU", "s/GB", reach=0.5),
    Figure("cleaner_from_start_s", "… from the start of the broker until the log is clean", "s"),
    Figure("tools_list_times", "topics --list over kafka-topics --list, seconds", "×", reach=1 / 50, absolute=True),
]
for shape, shape_title in {
    "1_1": "share group, 256 bytes: 1 partition, 1 consumer",
    "1_4": "… 1 partition, 4 consumers",
    "8_1": "… 8 partitions, 1 consumer",
    "8_4": "… 8 partitions, 4 consumers",
}.items():
    FIGURES += [
        Figure(f"share_{shape}_per_s", shape_title, "records/s", True, 1),
        Figure(f"share_{shape}_cpu_us", "… broker CPU per record", "µs"),
    ]
for fault, fault_title, seconds in [("kill", "kill -9", 1), ("pause", "SIGSTOP", 3), ("cut", "cut links", 3)]:
    for role, role_title in {"broker": "a leader", "controller": "a leader that is the active controller"}.items():
        FIGURES += [
            Figure(
                f"{fault}_{role}_s",
                f"three nodes: {fault_title} of {role_title}, until all partitions acknowledge",
                "s",
                reach=seconds,
                absolute=True,
            ),
            Figure(f"{fault}_{role}_max_s", "… maximum", "s"),
        ]
FIGURES += [
    Figure(
        "cluster-memory_mb",
        "three nodes: resident memory of the largest node, a minute after 3 GB",
        "MB",
        reach=200,
        absolute=True,
    ),
    Figure("cluster-memory_peak_mb", "… its peak", "MB"),
    Figure(
        "many_create_s",
        "three nodes: create 10,000 partitions with 3 replicas, until all acknowledge",
        "s",
        reach=1 / 5,
    ),
    Figure("many_created_mb", "… memory of the largest node after that", "MB", reach=100, absolute=True),
    Figure("many_write_s", "… write a record to each partition, each second: median", "s"),
    Figure("many_write_max_s", "… maximum", "s"),
    Figure("many_written_mb", "… memory after that", "MB", reach=100, absolute=True),
    Figure("many_broker_s", "… kill -9 of a node, until all partitions acknowledge", "s", reach=3, absolute=True),
    Figure(
        "many_controller_s",
        "… kill -9 of the active controller, until all partitions acknowledge",
        "s",
        reach=3,
        absolute=True,
    ),
    Figure("many_failover_mb", "… memory after a failover", "MB", reach=100, absolute=True),
    Figure("million_create_s", "100 simulated brokers: create 1,000,000 partitions with 3 replicas", "s"),
    Figure("million_controller_mb", "… peak memory of a controller", "MB", reach=2000, absolute=True),
    Figure("million_broker_mb", "… peak memory of a real broker without replicas", "MB", reach=2000, absolute=True),
    Figure(
        "million_join_s",
        "… first start of that broker, until it has fetched and applied the metadata",
        "s",
        reach=5,
        absolute=True,
    ),
    Figure(
        "million_restart_s",
        "… start of a killed controller, until it has applied the metadata",
        "s",
        reach=5,
        absolute=True,
    ),
    Figure(
        "million_failover_s",
        "… kill -9 of the active controller, until the next commits a change",
        "s",
        reach=2,
        absolute=True,
    ),
    Figure("million_fence_s", "… fence a broker with 30,000 replicas, until all brokers have the change", "s"),
    Figure("million_empty_cpu", "… CPU of the active controller for heartbeats and fetches: without partitions", "%"),
    Figure("million_full_cpu", "… with all partitions", "%"),
    Figure("million_elections", "… controller elections without a fault", "", reach=0, absolute=True),
    Figure("rolling_failed", "three nodes: rolling restart, failed writes", "", reach=0, absolute=True),
    Figure("rolling_gap_ms", "… longest time between two acknowledgements of a partition", "ms"),
    Figure("rolling_s", "… duration", "s"),
    Figure(
        "cluster-produce_mb_s",
        "three nodes: produce 12 GB, 1 KiB, 12 partitions, 3 replicas, acks=all: flushed",
        "MB/s",
        True,
        1.2,
    ),
    Figure("cluster-produce_synced_mb_s", "… until all of it is on the disk", "MB/s", True),
    Figure("cluster-produce_cpu_s_gb", "… CPU of all brokers", "s/GB", reach=0.8),
    Figure("cluster-produce_written", "… bytes written to the disk for each byte", ""),
    Figure("cluster-produce_fences", "… fenced brokers", "", reach=0, absolute=True),
    Figure("cluster-produce_leader_changes", "… leader changes", "", reach=0, absolute=True),
    Figure("cluster-produce_isr_changes", "… ISR changes", "", reach=0, absolute=True),
    Figure("cluster-produce_elections", "… controller elections", "", reach=0, absolute=True),
    Figure("cluster-produce_mb_s", "… acknowledged from memory", "MB/s", True, variant=MEMORY),
    *(
        figure
        for mode in ("throttled", "unthrottled")
        for figure in [
            Figure(f"move_{mode}_mb_s", f"10 GB move to a fourth broker, {mode}", "MB/s", True),
            Figure(f"move_{mode}_quiet_p99_ms", "… 5,000 records/s, acks=all, before the move: p99", "ms"),
            Figure(f"move_{mode}_p99_ms", "… during the move: p99", "ms"),
            Figure(f"move_{mode}_times", "… relative to p99 before the move", "×", reach=1.5, absolute=True),
        ]
    ),
    Figure("cluster-paced_p50_ms", "three nodes: 5,000 records/s, 3 replicas, acks=all, end to end: p50", "ms"),
    Figure("cluster-paced_p99_ms", "… p99", "ms", reach=1),
    Figure("cluster-paced_p999_ms", "… p99.9", "ms"),
    Figure("cluster-paced_cpu_us", "… CPU of all brokers per record", "µs"),
    Figure("cluster-paced_p99_ms", "… acknowledged from memory, p99", "ms", variant=MEMORY),
]
for row, row_title in {"transactions1": "one node", "transactions3": "three nodes"}.items():
    for phase, phase_title in {"1": "1 producer", "50": "50 producers"}.items():
        FIGURES += [
            Figure(f"{row}_{phase}_per_s", f"{row_title}: transactions of {phase_title}", "1/s", True, 2),
            Figure(f"{row}_{phase}_cpu_us", "… broker CPU per transaction", "µs"),
            Figure(f"{row}_{phase}_client_cpu_us", "… client CPU per transaction", "µs"),
            Figure(f"{row}_{phase}_read_per_s", "… records of a read_committed consumer that follows", "1/s", True, 1),
        ]
    FIGURES += [
        Figure(f"{row}_rewind_read_per_s", "… records of a read_committed consumer that catches up", "1/s", True, 1),
        Figure(f"{row}_rewind_per_s", "… transactions during that time", "1/s", True),
    ]

TOOLS = {"yeoul": "Yeoul's", "librdkafka": "librdkafka's", "kafka": "Kafka's"}
TOOL_LOADS = {"1k": "1 KiB", "100": "100 bytes", "lz4": "100 bytes, lz4"}
TOOL_COMMANDS = {"produce": "producer-perf-test", "consume": "consumer-perf-test"}
for load, load_title in TOOL_LOADS.items():
    for what, command in TOOL_COMMANDS.items():
        title = f"{command} over rdkafka_performance, {load_title}"
        FIGURES += [
            Figure(f"tools_{load}_{what}_times", f"{title}: records/s", "×", True, 1, absolute=True),
            Figure(f"tools_{load}_{what}_cpu_times", "… CPU per record", "×", reach=1, absolute=True),
        ]


def shown(value):
    """Formats a value with three significant digits."""
    if value is None:
        return "–"
    digits = 0 if value == int(value) or abs(value) >= 100 else 1 if abs(value) >= 10 else 2 if abs(value) >= 1 else 3
    return f"{value:,.{digits}f}"


def samples_of(rows):
    """Turns the {variant: [results of each round]} of several rows into {variant: {key: [value of each round]}}."""
    samples = {variant: {} for variant in (*NAMES, MEMORY)}
    for variant, rounds in (pair for row in rows for pair in row.items()):
        for key, value in (pair for results in rounds for pair in results.items()):
            samples.setdefault(variant, {}).setdefault(key, []).append(value)
    return samples


def medians_of(samples):
    """Returns {variant: {key: median of the rounds}}."""
    return {
        variant: {key: statistics.median(values) for key, values in found.items()} for variant, found in samples.items()
    }


def peers_in(variants):
    return [name for name in variants if name not in NAMES and name != MEMORY]


def names_of(samples):
    """Returns the title of each column, with the peers before Yeoul."""
    return {name: NAMES.get(name, name) for name in (KAFKA, FLUSHING, *peers_in(samples), *NAMES)}


def columns_of(figure, samples):
    """Returns {column: [value of each round]} for the variants that have this figure."""
    all_variants = {name: name for name in names_of(samples)}
    variants = all_variants if figure.variant == YEOUL else {KAFKA: KAFKA, YEOUL: figure.variant}
    columns = {
        column: samples[variant][figure.key] for column, variant in variants.items() if figure.key in samples[variant]
    }
    return columns if figure.variant == YEOUL or YEOUL in columns else {}


def ratio(columns, base):
    """Returns Yeoul's median divided by that of another column, or None."""
    divisor = statistics.median(columns.get(base, [0]))
    return statistics.median(columns[YEOUL]) / divisor if divisor and YEOUL in columns else None


def target(figure, columns):
    """Formats the target, and says if Yeoul misses it."""
    if figure.reach is None or YEOUL not in columns:
        return ""
    measured = statistics.median(columns[YEOUL]) if figure.absolute else ratio(columns, figure.base)
    is_missed = measured is not None and (measured < figure.reach if figure.more else measured > figure.reach)
    unit = f" {figure.unit}".rstrip() if figure.absolute else f"× {BASES[figure.base]}"
    if figure.leads_peers and (ratios := [ratio(columns, peer) for peer in peers_in(columns)]):
        unit += ", and each peer"
        is_missed |= any(times is not None and times < 1 for times in ratios)
    return f"{'≥' if figure.more else '≤'} {round(figure.reach, 2):g}{unit}{': **missed**' if is_missed else ''}"


def cell(figure, values):
    """Formats the median, and the range of several rounds."""
    if not values:
        return "–"
    if figure.unit == YES_OR_NO:
        return "yes" if all(values) else "**no**"
    low, high = shown(min(values)), shown(max(values))
    return shown(statistics.median(values)) + (f" ({low} to {high})" if low != high else "")


def table(samples, selected=FIGURES):
    """Formats the result of samples_of() as a Markdown table, with a column for each measured variant."""
    found = [(figure, columns) for figure in selected if (columns := columns_of(figure, samples))]
    names = {name: title for name, title in names_of(samples).items() if any(name in it for _, it in found)}
    bases = [name for name in names if name != YEOUL]
    lines = [["figure", "unit", *names.values(), *(f"Yeoul / {BASES.get(base, base)}" for base in bases), "target"]]
    lines.append(["---", "---", *["--:"] * (len(names) + len(bases)), "---"])
    for figure, columns in found:
        ratios = [None if figure.unit == YES_OR_NO else ratio(columns, base) for base in bases]
        times = ["" if value is None else f"{shown(value)}×" for value in ratios]
        lines.append(
            [
                figure.title,
                figure.unit,
                *(cell(figure, columns.get(name)) for name in names),
                *times,
                target(figure, columns),
            ]
        )
    return "\n".join(f"| {' | '.join(cells)} |" for cells in lines)


def tools_table(medians):
    """Formats the results of the tools on each broker as a Markdown table. Empty if they were not measured."""
    measured = [
        (variant, load, what)
        for variant, found in medians.items()
        for load in TOOL_LOADS
        for what in TOOL_COMMANDS
        if f"tools_{load}_{what}_yeoul_per_s" in found
    ]
    lines = ["| broker | load | command |", "|---|---|---|"]
    for title in TOOLS.values():
        lines[0] += f" {title}: records/s | CPU µs | MB |"
        lines[1] += "--:|--:|--:|"
    for variant, load, what in measured:
        cells = [variant, TOOL_LOADS[load], TOOL_COMMANDS[what]]
        for tool in TOOLS:
            name = f"tools_{load}_{what}_{tool}"
            cells += [shown(medians[variant][f"{name}_{figure}"]) for figure in ("per_s", "cpu_us", "mb")]
        lines.append(f"| {' | '.join(cells)} |")
    return "\n".join(lines) if measured else ""


def ceilings_table(medians):
    """Formats each broker's lowest ceilings of threads and locks as a Markdown table. Empty if they were not measured."""
    lines = []
    for variant, found in medians.items():
        ceilings = sorted((key for key in found if key.startswith(CEILING_PREFIX)), key=found.get)
        for key in ceilings[:SHOWN_CEILINGS]:
            lines.append(f"| {variant} | {key.removeprefix(CEILING_PREFIX)} | {shown(found[key])} |")
    return "\n".join(["| broker | thread or lock | ceiling in MB/s |", "|---|---|--:|", *lines]) if lines else ""
