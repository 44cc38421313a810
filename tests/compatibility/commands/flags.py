"""Compares invalid, duplicate and deprecated flags: both tools must print the same and exit with the same code.

Kafka's error messages for invalid flags come from two parsers, with a page of help. Yeoul's message is one sentence that contains the flag.
"""

from tests.compatibility.commands.cases import Case
from tests.harness.checks import check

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
    check(from_kafka[0] == from_yeoul[0] == 1 and not from_yeoul[1], f"Kafka: {from_kafka[:2]}, Yeoul: {from_yeoul}")
    first = from_yeoul[2].splitlines()[0]
    check(flag in first and "panicked" not in from_yeoul[2] and len(from_yeoul[2]) < 500, f"it printed {from_yeoul[2]}")


def unknown(commands, tool):
    refused(commands, tool, "--nonsense", "--nonsense")


def without_value(commands, tool):
    refused(commands, tool, "--bootstrap-server", "--command-config {home}/flagged --bootstrap-server")


def no_number(commands, tool, flag):
    words, _ = TOOLS[tool]
    rest = " ".join(words.split(f" {flag} 1"))
    for number in NUMBERS:
        case = Case("", tool, f"--bootstrap-server {{broker}} {rest} {flag} {number}", "a\n")
        (_, from_kafka), (_, from_yeoul) = commands.answers(case)
        is_named = flag in from_yeoul[2].splitlines()[0]
        check(from_kafka[0] == from_yeoul[0] == 1 and is_named, f"{number}: Kafka: {from_kafka}, Yeoul: {from_yeoul}")


def run(commands, suite):
    """Runs all checks of this file."""
    commands.create(TOPIC, 1)
    commands.produce(TOPIC, ["a"])
    (commands.home / "flagged").write_text("client.id=x\n")
    (commands.home / "flagged.json").write_text('{"partitions": []}')
    for tool, (_, number) in TOOLS.items():
        suite.step(f"{tool}: an unknown flag", unknown, commands, tool)
        suite.step(f"{tool}: a flag without its value", without_value, commands, tool)
        if number:
            suite.step(f"{tool}: {number} is not a number", no_number, commands, tool, number)
    for case in [*OLD_NAMES, *OTHERS]:
        suite.step(case.title, commands.compare, at(case))
