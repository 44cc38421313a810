"""Checks the three tools that consume in a share group. At night, it also compares their output with that of Kafka's tools."""

import json
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.compatibility.commands import events, perf
from tests.compatibility.commands.cases import ALL_FIELDS, CLASSES, KEYED_LINES, Case, each
from tests.harness.broker import java
from tests.harness.checks import wait_until

SECONDS_MAX = 60
# One partition with one batch. The value at offset 5 is not an integer.
TOPIC, RECORDS = "queued", 12
VALUES = [f"{number:04}" if number != 5 else "odd" for number in range(RECORDS)]
# A committed, an aborted and a committed transaction of two records each. The offsets 2, 5 and 8 are markers.
TRANSACTIONAL = "queued-in-transactions"
CONSOLE, VERIFIABLE, PERF = "console-share-consumer", "verifiable-share-consumer", "share-consumer-perf-test"


def case(tool, title, arguments, **more):
    return Case(f"{tool}: {title}", tool, f"--bootstrap-server {{broker}} {arguments}", **more)


# These calls end before they connect.
INVALID = [
    case(CONSOLE, "no topic", "", says=True),
    case(CONSOLE, "reject and release", "--topic t --reject --release", says=True),
    case(CONSOLE, "two groups", "--topic t --group a --command-property group.id=b", says=True),
    case(CONSOLE, "old and new flag", "--topic t --consumer-property a=b --command-property a=b", says=True),
    case(CONSOLE, "a setting of consumer groups", "--topic t --command-property auto.offset.reset=earliest"),
    case(CONSOLE, "an unknown acquire mode", "--topic t --consumer-property share.acquire.mode=none"),
    case(CONSOLE, "a flag of console-consumer", "--topic t --from-beginning"),
    case(PERF, "no number", "--topic t", says=True),
    case(PERF, "no threads", "--topic t --messages 1 --threads 0"),
    case(
        PERF,
        "a setting of consumer groups",
        "--topic t --num-records 1 --command-property group.protocol=consumer",
        says=True,
    ),
]


def of_group(tool, title, group, arguments, topic=TOPIC, **more):
    """A case in which each tool has its own group."""
    return case(
        tool,
        title,
        f"--topic {topic} {'--group-id' if tool == VERIFIABLE else '--group'} {group}-{{me}} {arguments}",
        **more,
    )


DELIVERIES = "--formatter-property print.offset=true --formatter-property print.delivery=true"
INTEGERS = "--value-deserializer org.apache.kafka.common.serialization.IntegerDeserializer"
PRINTED = [
    of_group(CONSOLE, "all fields", "fields", f"--max-messages 4 {ALL_FIELDS}"),
    of_group(CONSOLE, "the group continues and rejects", "fields", f"--max-messages 3 --reject {DELIVERIES}"),
    of_group(
        CONSOLE,
        "the rest, with old flags",
        "fields",
        "--max-messages 5 --property print.delivery=true --consumer-property client.id=x --enable-systest-events",
    ),
    of_group(CONSOLE, "nothing remains", "fields", "--timeout-ms 1000"),
    of_group(
        CONSOLE,
        "release until the delivery limit",
        "released",
        f"--max-messages {5 * RECORDS} --release {DELIVERIES}",
        shuffled=True,
    ),
    of_group(CONSOLE, "an invalid value", "invalid", INTEGERS),
    of_group(
        CONSOLE,
        "an invalid value is rejected",
        "invalid",
        f"--max-messages {RECORDS - 5} {INTEGERS} --reject-message-on-error",
    ),
    of_group(CONSOLE, "transactions", "markers", f"--max-messages 6 {DELIVERIES}", TRANSACTIONAL),
]
UNCOMMITTED = "share.isolation.level=read_uncommitted"
EARLIEST = "--offset-reset-strategy EARLIEST --max-messages"
EVENTS = [
    of_group(VERIFIABLE, "automatic acknowledgements", "auto", f"{EARLIEST} {RECORDS} --verbose"),
    of_group(VERIFIABLE, "asynchronous commits", "async", f"{EARLIEST} {RECORDS} --acknowledgement-mode async"),
    of_group(
        VERIFIABLE,
        "a pattern",
        "pattern",
        f"{EARLIEST} 20 --acknowledgement-mode SYNC --ack-pattern renew,accept,release,reject",
    ),
    of_group(
        VERIFIABLE,
        "transactions",
        "gaps",
        f"{EARLIEST} 6 --acknowledgement-mode sync --ack-pattern accept",
        TRANSACTIONAL,
    ),
    of_group(VERIFIABLE, "an unknown strategy", "unknown", "--offset-reset-strategy never"),
]
ALL = f"--num-records {RECORDS} --timeout 30000"
MEASURED = [
    of_group(PERF, "all", "measured", ALL),
    of_group(
        PERF, "two consumers", "threads", f"{ALL} --threads 2 --show-consumer-stats --hide-header --date-format HH.mm"
    ),
    of_group(PERF, "intermediate results", "detailed", f"{ALL} --show-detailed-stats --reporting-interval 1"),
    of_group(PERF, "no records", "measured", "--messages 0"),
]
METRICS = of_group(PERF, "metrics", "metered", f"{ALL} --print-metrics")

TRANSACTIONS = """
import sys
from confluent_kafka import Producer
producer = Producer({"bootstrap.servers": sys.argv[1], "transactional.id": sys.argv[2], "log_level": 3})
producer.init_transactions(60)
for end in (producer.commit_transaction, producer.abort_transaction, producer.commit_transaction):
    producer.begin_transaction()
    producer.produce(sys.argv[2], "a")
    producer.produce(sys.argv[2], "b")
    producer.flush(60)
    end(60)
"""


def call(commands, tool, *words):
    """Returns the lines of a Yeoul command, which must succeed without a warning."""
    command = commands.yeoul(tool, "--bootstrap-server", commands.broker.bootstrap, *map(str, words))
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=SECONDS_MAX)
    assert done.returncode == 0, f"{words} exited with {done.returncode}: {done.stderr[-500:]}"
    assert "WARN" not in done.stderr, f"{words} exited with {done.returncode}: {done.stderr[-500:]}"
    return done.stdout.splitlines()


def from_earliest(commands, group, *configs):
    """Configures a group that starts at the oldest record and retries as in Kafka, and returns its name."""
    retries = ["share.delivery.count.limit=5"]
    if not commands.broker.is_apache_kafka():
        retries.append("yeoul.share.retry.backoff.ms=[]")
    configs = ",".join(["share.auto.offset.reset=earliest", *retries, *configs])
    call(commands, "configs", "--alter", "--group", group, "--add-config", configs)
    return group


def deliveries(commands, group, *words, topic=TOPIC):
    """The offset and the delivery count of each printed record."""
    lines = call(commands, CONSOLE, "--topic", topic, "--group", group, "--output", "json", *words)
    return [(record["offset"], record["deliveryCount"]) for record in map(json.loads, lines)]


@pytest.fixture(scope="module")
def topics(commands):
    for topic in (TOPIC, TRANSACTIONAL):
        commands.create(topic, 1)
    commands.produce(TOPIC, [f"k:{value}" for value in VALUES], *KEYED_LINES, "--timeout", "60000")
    subprocess.run(
        [sys.executable, "-c", TRANSACTIONS, commands.broker.bootstrap, TRANSACTIONAL], check=True, timeout=SECONDS_MAX
    )


@each(INVALID)
def test_invalid_calls(commands, case):
    commands.compare(case)


def test_a_share_consumer_releases_the_records_that_it_did_not_print(commands, topics):
    group = from_earliest(commands, "continuing")
    first = deliveries(commands, group, "--max-messages", 4)
    second = deliveries(commands, group, "--max-messages", 3, "--reject")
    third = deliveries(commands, group, "--max-messages", RECORDS - 7)
    assert [offset for offset, _ in first + second + third] == list(range(RECORDS)), (
        f"it printed {first}, {second} and {third}"
    )


def test_a_released_record_returns_with_a_higher_delivery_count(commands, topics):
    group = from_earliest(commands, "releasing")
    found = deliveries(
        commands,
        group,
        "--max-messages",
        RECORDS + 1,
        "--release",
        "--command-property",
        "share.acquire.mode=record_limit",
        "--command-property",
        "max.poll.records=1",
    )
    # A release takes effect when it is durable, so later offsets can overtake a released record.
    offsets = [offset for offset, _ in found]
    expected = [(offset, offsets[: at + 1].count(offset)) for at, offset in enumerate(offsets)]
    assert len(found) == RECORDS + 1, f"it printed {found}"
    assert found == expected, f"it printed {found}"


def test_a_share_consumer_skips_markers_and_aborted_records(commands, topics):
    group = from_earliest(commands, "committed", "share.isolation.level=read_committed")
    found = deliveries(commands, group, "--max-messages", 4, topic=TRANSACTIONAL)
    assert found == [(0, 1), (1, 1), (6, 1), (7, 1)], f"it printed {found}"


def test_a_renewed_record_returns_to_its_consumer(commands, topics):
    lines = call(
        commands,
        VERIFIABLE,
        "--topic",
        TOPIC,
        "--group-id",
        "renewing",
        *EARLIEST.split(),
        RECORDS + 6,
        "--acknowledgement-mode",
        "sync",
        "--ack-pattern",
        "renew,reject",
    )
    found = events.events("\n".join(lines))
    counts = [event.get("ackTypeCounts") for event in found if event["name"] == "offsets_acknowledged"]
    assert counts == [{"RENEW": 6, "REJECT": 6}, {"REJECT": 6}], f"it printed {found}"


def test_three_share_consumers_read_one_partition(commands):
    commands.create("crowded", 1)
    commands.produce("crowded", range(5000), "--batch-size", "1000")
    group = from_earliest(commands, "crowd")
    [line] = call(
        commands,
        PERF,
        "--topic",
        "crowded",
        "--group",
        group,
        "--num-records",
        5000,
        "--threads",
        3,
        "--timeout",
        30000,
        "--output",
        "json",
    )
    assert json.loads(line)[0]["records"] == 5000, f"it printed {line}"


def test_a_share_consumer_leaves_its_group_after_a_signal(commands, topics):
    command = commands.yeoul(
        VERIFIABLE,
        "--bootstrap-server",
        commands.broker.bootstrap,
        "--topic",
        TOPIC,
        "--group-id",
        "stopping",
        *EARLIEST.split(),
        "-1",
    )
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        next(line for line in process.stdout if "offsets_acknowledged" in line)
        process.send_signal(signal.SIGTERM)
        names = [event["name"] for event in events.events(process.stdout.read())]
    assert (process.returncode, names) == (143, ["shutdown_requested", "shutdown_complete"]), (
        f"{process.returncode} after {names}"
    )

    def state():
        [line] = call(commands, "groups", "--list", "--share", "--output", "json")
        return next(row["state"] for row in json.loads(line) if row["group"] == "stopping")

    # The session of a member that does not leave lasts 45 s.
    wait_until(lambda: state() == "Empty", 20, "the group is empty")


@pytest.fixture(scope="module")
def groups(commands, topics):
    """Makes the groups of the compared consumers start at the oldest record."""
    for me in ("kafka", "yeoul"):
        for group in {one.words(me, commands.broker, commands.home)[5] for one in [*PRINTED, *MEASURED, METRICS]}:
            from_earliest(commands, group, UNCOMMITTED)
    yield
    commands.kafka.stop()


@pytest.mark.nightly
@each(PRINTED)
def test_both_consumers_print_the_same(commands, groups, case):
    commands.compare(case, among=PRINTED)


@pytest.mark.nightly
@each(EVENTS)
def test_both_consumers_print_the_same_events(commands, topics, case):
    """Both tools must print the same events, with their fields in the same order. Kafka's tool shuffles the acknowledged offsets."""

    def events_of(me):
        words = case.words(me, commands.broker, commands.home)
        from_earliest(commands, words[words.index("--group-id") + 1], UNCOMMITTED)
        command = java([CLASSES[VERIFIABLE], *words]) if me == "kafka" else commands.yeoul(VERIFIABLE, *words)
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=SECONDS_MAX)
        found = events.events(done.stdout)
        for partition in [partition for event in found for partition in event.get("partitions", [])]:
            partition["offsets"].sort()
        return done.returncode, [json.dumps({**event, "timestamp": 0}) for event in found]

    with ThreadPoolExecutor() as pool:
        kafka, yeoul = pool.map(events_of, ("kafka", "yeoul"))
    assert kafka == yeoul, f"Kafka: {kafka}, Yeoul: {yeoul}"


@pytest.mark.nightly
@each(MEASURED)
def test_results_have_the_same_form(commands, groups, case):
    perf.compare(commands, case, among=MEASURED)


@pytest.mark.nightly
def test_share_consumer_perf_test_metrics(commands, groups):
    perf.counted(commands, METRICS)
