"""Compares invalid, duplicate and deprecated flags: both tools must print the same and exit with the same code.

Kafka's error messages for invalid flags come from two parsers, with a page of help. Yeoul's message is one sentence that contains the flag.
"""

import pytest

from tests.compatibility.commands.cases import Case, each

TOPIC = "flagged"
READ = f"--topic {TOPIC} --from-beginning --max-messages 1"
# For each tool: valid arguments, and a flag with a number, if there is one.
TOOLS = {
    "broker-api-versions": ("", None),
    "client-metrics": ("--list", None),
    "configs": (f"--describe --topic {TOPIC}", None),
    "console-consumer": (READ, "--max-messages"),
    "console-producer": (f"--topic {TOPIC}", "--batch-size"),
    "consumer-groups": ("--list", None),
    "consumer-perf-test": (f"--topic {TOPIC} --num-records 1", None),
    "delete-records": ("--offset-json-file {home}/flagged.json", None),
    "get-offsets": (f"--topic {TOPIC}", None),
    "groups": ("--list", None),
    "leader-election": ("--election-type preferred --all-topic-partitions", "--partition"),
    "log-dirs": ("--describe", None),
    "topics": ("--list", "--partitions"),
}
NUMBERS = ("nonsense", "99999999999999999999", "1.5")

# A flag with its deprecated name, or with both names.
OLD_NAMES = [
    Case(
        "console-producer: settings with the old flag",
        "console-producer",
        f"--topic {TOPIC} --producer-property linger.ms=1",
        "a\n",
    ),
    Case(
        "console-producer: a file with the old flag",
        "console-producer",
        f"--topic {TOPIC} --producer.config {{home}}/flagged",
        "a\n",
    ),
    Case(
        "console-producer: all old flags",
        "console-producer",
        f"--topic {TOPIC} --property parse.key=false --producer-property linger.ms=1 --max-partition-memory-bytes 100",
        "a\n",
    ),
    Case(
        "console-producer: old and new flag",
        "console-producer",
        f"--topic {TOPIC} --property a=b --reader-property a=b",
        "a\n",
        says=True,
    ),
    Case(
        "console-producer: settings with old and new flag",
        "console-producer",
        f"--topic {TOPIC} --producer-property linger.ms=1 --command-property linger.ms=1",
        "a\n",
        says=True,
    ),
    Case("console-consumer: settings with the old flag", "console-consumer", f"{READ} --consumer-property client.id=x"),
    Case(
        "console-consumer: a file with the old flag", "console-consumer", f"{READ} --consumer.config {{home}}/flagged"
    ),
    Case(
        "console-consumer: all old flags",
        "console-consumer",
        f"{READ} --property print.key=true --consumer-property client.id=x",
    ),
    Case(
        "console-consumer: old and new flag",
        "console-consumer",
        f"{READ} --property a=b --formatter-property a=b",
        says=True,
    ),
    Case(
        "leader-election: a file with the old flag",
        "leader-election",
        "--election-type preferred --all-topic-partitions --admin.config {home}/flagged",
    ),
    Case("topics: --delete-config", "topics", "--list --delete-config retention.ms", says=True),
]
# A flag of another action, an empty list, and a value that starts with a hyphen.
OTHERS = [
    *[
        Case(f"client-metrics: a list, and {flag}", "client-metrics", f"--list {flag}", says=True)
        for flag in ("--name a", "--generate-name", "--interval 5", "--match a=b", "--metrics a")
    ],
    Case(
        "leader-election: a partition without a topic",
        "leader-election",
        "--election-type preferred --all-topic-partitions --partition 0",
        says=True,
    ),
    Case("log-dirs: an empty list of topics", "log-dirs", "--describe --topic-list="),
    Case("get-offsets: an empty list of partitions", "get-offsets", f"--topic {TOPIC} --partitions="),
    Case("topics: a name that starts with a hyphen", "topics", "--create --topic -begins-{me} --partitions 1"),
    Case("topics: the topic exists", "topics", "--describe --topic -begins-{me}"),
    Case("topics: a value that looks like a flag", "topics", "--describe --topic --list-{me}"),
    Case("topics: a flag twice", "topics", f"--describe --describe --topic {TOPIC}"),
]


def at(case):
    """The case with the broker of the suite."""
    return Case(case.title, case.tool, f"--bootstrap-server {{broker}} {case.arguments}", case.stdin, says=case.says)


def refused(commands, tool, flag, more):
    """Both tools must reject the arguments with exit code 1 and no standard output. Yeoul's error must contain the flag."""
    words, _ = TOOLS[tool]
    case = Case("", tool, f"--bootstrap-server {{broker}} {words} {more}", "a\n")
    (_, from_kafka), (_, from_yeoul) = commands.answers(case)
    # Some of Kafka's tools also print the error on standard output.
    assert from_kafka[0] == from_yeoul[0] == 1, f"Kafka: {from_kafka[:2]}, Yeoul: {from_yeoul}"
    assert not from_yeoul[1], f"Kafka: {from_kafka[:2]}, Yeoul: {from_yeoul}"
    first = from_yeoul[2].splitlines()[0]
    assert flag in first, f"it printed {from_yeoul[2]}"
    assert "panicked" not in from_yeoul[2], f"it printed {from_yeoul[2]}"
    assert len(from_yeoul[2]) < 500, f"it printed {from_yeoul[2]}"


@pytest.fixture(scope="module")
def topic(commands):
    """Creates a topic with a record, and the files that the cases name."""
    commands.create(TOPIC, 1)
    commands.produce(TOPIC, ["a"])
    (commands.home / "flagged").write_text("client.id=x\n")
    (commands.home / "flagged.json").write_text('{"partitions": []}')


@pytest.mark.parametrize("tool", TOOLS)
def test_an_unknown_flag(commands, topic, tool):
    refused(commands, tool, "--nonsense", "--nonsense")


@pytest.mark.parametrize("tool", TOOLS)
def test_a_flag_without_its_value(commands, topic, tool):
    refused(commands, tool, "--bootstrap-server", "--command-config {home}/flagged --bootstrap-server")


@pytest.mark.parametrize(("tool", "flag"), [(tool, flag) for tool, (_, flag) in TOOLS.items() if flag])
def test_a_value_that_is_not_a_number(commands, topic, tool, flag):
    words, _ = TOOLS[tool]
    rest = " ".join(words.split(f" {flag} 1"))
    for number in NUMBERS:
        case = Case("", tool, f"--bootstrap-server {{broker}} {rest} {flag} {number}", "a\n")
        (_, from_kafka), (_, from_yeoul) = commands.answers(case)
        is_named = flag in from_yeoul[2].splitlines()[0]
        assert from_kafka[0] == from_yeoul[0] == 1, f"{number}: Kafka: {from_kafka}, Yeoul: {from_yeoul}"
        assert is_named, f"{number}: Kafka: {from_kafka}, Yeoul: {from_yeoul}"


UNUSUAL = [at(case) for case in OTHERS]


@each([at(case) for case in OLD_NAMES])
def test_old_names(commands, topic, case):
    commands.compare(case)


@each(UNUSUAL)
def test_unusual_flags(commands, topic, case):
    commands.compare(case, among=UNUSUAL)
