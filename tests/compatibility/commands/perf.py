"""Compares the output format of the performance tools. The measured values differ."""

import re

import pytest

from tests.compatibility.commands.cases import Case, each
from tests.compatibility.commands.tools import call_yeoul
from tests.harness.broker import Broker
from tests.harness.proxy import Proxy

LIST_OFFSETS = 2
RECORDS = 20
TOPIC = "--bootstrap-server {broker} --topic paced-{me}"
# Measured values are masked except for their decimal places. Record counts are not masked.
FIGURE = re.compile(r"(?<![\w.])-?\d+(?:\.(\d+))?(?!\w|\.\d)")
ALL_SENT = re.compile(r"^(\d+)( .*50th.*)$")


def sender(title, arguments, **more):
    return Case(f"producer-perf-test: {title}", "producer-perf-test", f"{TOPIC} {arguments}", **more)


def reader(title, arguments, **more):
    return Case(
        f"consumer-perf-test: {title}", "consumer-perf-test", f"--bootstrap-server {{broker}} {arguments}", **more
    )


def traveller(title, arguments, **more):
    return Case(f"e2e-latency: {title}", "e2e-latency", f"{TOPIC} {arguments}", **more)


SENDERS = [
    sender("random values", f"--num-records {RECORDS} --record-size 10 --throughput -1"),
    sender(
        "at a limited rate, with intermediate results",
        "--num-records 100 --record-size 10 --throughput 500 --reporting-interval 50",
    ),
    # Long enough for both tools to print a result during the warmup, even if the first record takes long in a JVM.
    sender(
        "with a warmup and intermediate results",
        "--num-records 200 --record-size 10 --throughput 200 --reporting-interval 50 --warmup-records 120",
    ),
    sender("with a warmup", f"--num-records {RECORDS} --record-size 10 --throughput -1 --warmup-records 5"),
    sender(
        "a warmup of the whole run",
        f"--num-records {RECORDS} --record-size 10 --throughput -1 --warmup-records {RECORDS}",
    ),
    sender("the lines of a file", f"--num-records {RECORDS} --throughput -1 --payload-file {{home}}/payloads"),
    sender(
        "the parts of a file",
        f"--num-records {RECORDS} --throughput -1 --payload-file {{home}}/payloads --payload-delimiter a",
    ),
    sender("an empty file", f"--num-records {RECORDS} --throughput -1 --payload-file /dev/null"),
    sender("numbers", f"--num-records {RECORDS} --throughput -1 --payload-monotonic"),
    sender(
        "settings", f"--num-records {RECORDS} --record-size 1 --throughput -1 --command-property acks=1 linger.ms=3"
    ),
    sender(
        "settings with the old flag",
        f"--num-records {RECORDS} --record-size 1 --throughput -1 --producer-props acks=1 linger.ms=3",
    ),
    sender(
        "a file of settings with the old flag",
        f"--num-records {RECORDS} --record-size 1 --throughput -1 --producer.config {{home}}/paced.properties",
    ),
    sender("a record that is too large", "--num-records 2 --record-size 2000000 --throughput -1"),
    sender("no record size", f"--num-records {RECORDS} --throughput -1"),
    sender("two sources of values", f"--num-records {RECORDS} --throughput -1 --payload-monotonic --record-size 1"),
    sender("no records", "--num-records 0 --throughput -1 --record-size 1"),
    sender("no rate", f"--num-records {RECORDS} --record-size 1"),
    sender("an invalid size", f"--num-records {RECORDS} --throughput -1 --record-size 0"),
    sender("an invalid interval", f"--num-records {RECORDS} --throughput -1 --record-size 1 --reporting-interval 0"),
    Case(
        "producer-perf-test: no broker address",
        "producer-perf-test",
        "--topic t --num-records 1 --throughput -1 --record-size 1",
    ),
]

READERS = [
    reader("all", f"--topic paced-{{me}} --num-records {RECORDS}"),
    reader("with the old flag", f"--topic paced-{{me}} --messages {RECORDS}", says=True),
    reader(
        "a file of settings with the old flag",
        f"--topic paced-{{me}} --num-records {RECORDS} --consumer.config {{home}}/paced.properties",
    ),
    reader("without the header", f"--topic paced-{{me}} --num-records {RECORDS} --hide-header"),
    reader("with a pattern", f"--include paced-{{me}}|nothing --num-records {RECORDS}"),
    reader(
        "with intermediate results",
        f"--topic paced-{{me}} --num-records {RECORDS} --show-detailed-stats --reporting-interval 1",
    ),
    reader(
        "with intermediate results, without the header",
        f"--topic paced-{{me}} --num-records {RECORDS} --show-detailed-stats --reporting-interval 1 --hide-header",
    ),
    reader(
        "in a group, with another date format",
        f"--topic paced-{{me}} --num-records {RECORDS} --group pacers-{{me}} --date-format yyyy/M/d~HH.mm --fetch-size 1000000",
    ),
    *[
        reader(f"dates as {pattern}", f"--topic paced-{{me}} --num-records {RECORDS} --date-format {pattern}")
        for pattern in (
            "EEE~d~MMM~yy",
            "EEEE~G~LLLL~D~F~u",
            "h~''a''~K~k",
            "Z~X~XX~XXX~z",
            "h~'o''clock'",
            "q",
            "'open",
            "XXXX",
        )
    ],
    reader("more than exist", "--topic paced-{me} --num-records 100000 --timeout 1000"),
    reader("new records", "--topic paced-{me} --num-records 5 --from-latest --timeout 1000"),
    reader("old and new flag", "--topic paced-{me} --num-records 5 --messages 5", says=True),
    reader("a topic and a pattern", "--topic paced-{me} --include x --num-records 5", says=True),
    reader("no number", "--topic paced-{me}", says=True),
]

TRAVELLERS = [
    traveller("acknowledged by the leader", "--num-records 5 --producer-acks 1 --record-size 10"),
    traveller("acknowledged by all replicas", "--num-records 1001 --producer-acks all --record-size 10"),
    traveller(
        "keys and headers",
        "--num-records 5 --producer-acks 1 --record-size 10 --record-key-size 4 "
        "--num-headers 2 --record-header-key-size 3 --record-header-size 5",
    ),
    Case(
        "e2e-latency: a new topic",
        "e2e-latency",
        "--bootstrap-server {broker} --topic travelled-{me} --num-records 5 --producer-acks 1 --record-size 10",
    ),
    traveller("without acknowledgement", "--num-records 5 --producer-acks 0 --record-size 10", says=True),
    traveller("no records", "--num-records 0 --producer-acks 1 --record-size 10", says=True),
]


# A separate topic, because Kafka's consumer counts a fetch only when all its records were read.
METRICS = [
    Case(
        "producer-perf-test: metrics",
        "producer-perf-test",
        f"--bootstrap-server {{broker}} --topic metered-{{me}} --num-records {RECORDS} --record-size 10 --throughput -1 --warmup-records 5 "
        "--print-metrics",
    ),
    reader("metrics", f"--topic metered-{{me}} --num-records {RECORDS} --print-metrics"),
]
COUNTED = re.compile(r"(\S+-metrics:(?:record-\w+-total|records-\w+-total|buffer-total-bytes):\{[^}]*\}) +: (\S+)")


def counted(commands, case, among=()):
    """The metrics that Yeoul counts must have the same names and values in Kafka. The table must follow the results."""
    from_kafka, from_yeoul = (answer[1].replace(me, "ME") for me, answer in commands.answers(case, among=among))
    told = {"kafka": dict(COUNTED.findall(from_kafka)), "yeoul": dict(COUNTED.findall(from_yeoul))}
    assert told["yeoul"], f"Kafka: {told['kafka']}, Yeoul: {told['yeoul']}"
    assert told["yeoul"].items() <= told["kafka"].items(), f"Kafka: {told['kafka']}, Yeoul: {told['yeoul']}"
    figures = [
        [line_form(line) for line in text.partition("\n\nMetric Name  ")[0].splitlines()]
        for text in (from_kafka, from_yeoul)
    ]
    assert figures[0] == figures[1], f"before the metrics Kafka: {figures[0]}, Yeoul: {figures[1]}"


def compare(commands, case, among=()):
    """Both tools must print lines of the same format, and exit with the same code."""
    told = [form(answer, case, me) for me, answer in commands.answers(case, among=among)]
    assert told[0] == told[1], f"Kafka: {told[0]}, Yeoul: {told[1]}"


def form(answer, case, me):
    """The output of a tool without the measured values."""
    code, out, error = answer
    first = error.splitlines()[0] if case.says and error else ""
    lines = [line_form(line.replace(me, "ME")) for line in out.splitlines()]
    # The number of intermediate results differs each time.
    return code, [line for before, line in zip([None, *lines], lines, strict=False) if line != before], first


def line_form(line):
    """A line without its measured values. The total number of records remains: the first number, or the fifth column of the last line."""
    # Both tools print this rate if all records arrive within a millisecond.
    line = line.replace("Infinity", "0.0000")
    sent, columns = ALL_SENT.match(line), line.split(", ")
    if sent:
        return sent[1] + masked(sent[2])
    if len(columns) == 10 and columns[1] != "0" and columns[4].isdigit():
        return ", ".join([*map(masked, columns[:4]), columns[4], *map(masked, columns[5:])])
    return masked(re.sub(r"\t\d+\.\d+$", "\tMS", line))


def masked(text):
    """Masks a number except for its decimal places."""
    return FIGURE.sub(lambda figure: "N" + ("." + "n" * len(figure[1]) if figure[1] else ""), text)


# The readers come before the travellers, so that their records fit into one poll of Kafka's consumer, which has at most 500.
MEASURED = [*SENDERS, *READERS, *TRAVELLERS]


@pytest.fixture(scope="module")
def topics(commands):
    """Creates topics for each tool, and the files that the cases name."""
    for me in ("kafka", "yeoul"):
        commands.create(f"paced-{me}", 1)
        commands.create(f"metered-{me}", 1)
    (commands.home / "payloads").write_text("a\nbb\nccc\n")
    (commands.home / "paced.properties").write_text("acks=1\n")


@each(MEASURED)
def test_results_have_the_same_form(commands, topics, case):
    compare(commands, case, among=MEASURED)


@each(METRICS)
def test_metrics_have_the_same_values(commands, topics, case):
    counted(commands, case, among=METRICS)


def test_e2e_latency_the_first_record_arrives_after_a_failed_listoffsets(tmp_path):
    """The tool must know the end of the topic before it sends."""
    with (
        Proxy(LIST_OFFSETS) as proxy,
        Broker(tmp_path, "yeoul", {"advertised.listeners": f"PLAINTEXT://{proxy.bootstrap}"}) as broker,
    ):
        proxy.broker_port = broker.port
        proxy.losing.add("yeoul-e2e-latency")
        words = f"--bootstrap-server {proxy.bootstrap} --topic measured --num-records 1 --producer-acks all --record-size 10"
        code, _, error = call_yeoul("e2e-latency", words.split())
        assert proxy.lost, "the proxy has dropped no response"
        assert code == 0, f"it exited with {code}: {error}"
