"""Calls as operators type them: empty values of shell variables, flags with one hyphen, and examples from tutorials.

The errors of the cluster are compared literally, because scripts search for the exceptions of Kafka's client.
"""

import dataclasses

import pytest

from tests.compatibility.commands.cases import Case, each

TOPIC, KEYED, WIDE = "operated", "operated-keyed", "operated-wide"
LONG = "a-group-whose-name-is-long"
ADVERT = "The consumer rebalance protocol (KIP-848) is production-ready!"


def of(tool):
    """Returns a function that creates cases for a tool."""

    def case(title, arguments, stdin="", **more):
        return Case(f"{tool}: {title}", tool, "--bootstrap-server {broker} " + arguments, stdin, **more)

    return case


topics, consumer, producer, groups, configs = (
    of(tool) for tool in ("topics", "console-consumer", "console-producer", "consumer-groups", "configs")
)
ONE = f"--topic {TOPIC} --from-beginning --max-messages 1"

FLAGS = [
    Case("topics: flags with one hyphen", "topics", f"-bootstrap-server {{broker}} -list -topic={TOPIC}"),
    consumer("flags with one hyphen", f"-topic {TOPIC} -from-beginning -max-messages 1"),
    producer("an old flag with one hyphen", f"--topic {KEYED} -property parse.key=true", "k\tv\n"),
    topics("additional arguments", f"list --list now --topic {TOPIC} please"),
    groups("additional arguments", "--describe --group nobody nobody-else"),
    topics("arguments after --", f"--list --topic {TOPIC} -- --nonsense"),
    Case(
        "topics: an address with a protocol",
        "topics",
        f"--bootstrap-server PLAINTEXT://{{broker}} --list --topic {TOPIC}",
    ),
    Case(
        "cluster: a file with the old flag", "cluster", "cluster-id --bootstrap-server {broker} --config {home}/flagged"
    ),
    Case("cluster: abbreviated flags", "cluster", "list-endpoints --bootstrap-s {broker} --include"),
    Case("cluster: short flags", "cluster", "cluster-id -b {broker} -c {home}/flagged"),
    Case("cluster: a controller with a short flag", "cluster", "list-endpoints -C {controller}"),
    Case("metadata-quorum: abbreviated flags", "metadata-quorum", "--bootstrap-s {broker} describe --stat"),
    topics("a topic with the name of a tool", "--create --topic cluster --config retention.ms=5000 --if-not-exists"),
]

TOPICS = [
    topics("two settings in one argument", "--create --topic o-{me} --config retention.ms=1000,max.message.bytes=2000"),
    topics("a setting without a value", "--create --topic o-{me} --config retention.ms="),
    topics("blanks around the equals sign", "--create --topic o-{me} --config retention.ms~=~5000"),
    topics("the setting exists", "--describe --topic o-{me}"),
    topics("replicas that are not numbers", "--create --topic p-{me} --replica-assignment 1,x"),
    topics("different replication factors", "--create --topic p-{me} --replica-assignment 1,1:2"),
    topics("no name", "--create --topic="),
    topics("alter with settings", "--alter --topic o-{me} --config retention.ms=1"),
    topics("create with a topic id", "--create --topic q-{me} --topic-id a9JcJZJcTIWW7Nbwa4Bo1A"),
    topics("list with a topic id", f"--list --topic {TOPIC} --topic-id a9JcJZJcTIWW7Nbwa4Bo1A"),
    *[
        topics(f"topics with settings, and {flag}", f"--describe --topics-with-overrides --{flag}", says=True)
        for flag in (
            "under-replicated-partitions",
            "under-min-isr-partitions",
            "at-min-isr-partitions",
            "unavailable-partitions",
        )
    ],
    configs("add no settings", f"--alter --topic {TOPIC} --add-config=", says=True),
    Case(
        "log-dirs: an empty list of brokers",
        "log-dirs",
        f"--bootstrap-server {{broker}} --describe --broker-list= --topic-list {TOPIC}",
    ),
    Case(
        "features: a feature twice",
        "features",
        "--bootstrap-server {broker} upgrade --feature group.version=1 --feature group.version=1",
        says=True,
    ),
]

CONSUMED = [
    consumer("a negative number of records", f"--topic {TOPIC} --from-beginning --max-messages -5"),
    consumer("no name", "--topic="),
    consumer("an empty group name", f"--topic {TOPIC} --group="),
    consumer(
        "a partition, and a group in the settings",
        f"--topic {TOPIC} --partition 0 --command-property group.id=g",
        says=True,
    ),
    consumer("a comma in a pattern", f"--include {TOPIC},none --from-beginning --timeout-ms 1000"),
    consumer("the consumer protocol is advertised", ONE, says=True),
    consumer("not advertised with a partition", f"{ONE} --partition 0", says=True),
    consumer(
        "advertised to a member", f"{ONE} --group advertised --command-property enable.auto.commit=false", says=True
    ),
    consumer(
        "not advertised if the classic protocol is set", f"{ONE} --command-property group.protocol=CLASSIC", says=True
    ),
]

# Compared literally, because nothing in the output differs.
REFUSED = [
    groups("describe an unknown group", "--describe --group nobody"),
    groups("describe the members of an unknown group", "--describe --group nobody --members"),
    groups(
        "describe the state of two groups, one of them unknown", f"--describe --group {TOPIC} --group nobody --state"
    ),
    groups("delete an unknown group", "--delete --group nobody"),
    groups("delete offsets of an unknown group", f"--delete-offsets --group nobody --topic {TOPIC}"),
    groups("delete offsets of an unknown topic", f"--delete-offsets --group {TOPIC} --topic nothing"),
    groups("delete offsets of an unknown partition", f"--delete-offsets --group {TOPIC} --topic {TOPIC}:7"),
    groups(
        "reset to the start of an unknown topic",
        f"--reset-offsets --group {TOPIC} --topic nothing --to-earliest --dry-run",
    ),
    groups(
        "reset to the start of an invalid topic", f"--reset-offsets --group {TOPIC} --topic a,b --to-earliest --dry-run"
    ),
    *[
        groups(
            f"reset to the start of {which}",
            f"--reset-offsets --group {TOPIC} --topic {chosen} --to-earliest --dry-run",
        )
        for which, chosen in (
            ("two topics whose names have the same hash bucket", "crews --topic flights"),
            ("three", f"{WIDE} --topic {TOPIC} --topic {KEYED}"),
            ("a partition and a topic", f"{TOPIC} --topic {WIDE}:3,1"),
        )
    ],
    groups(
        "reset to the start of a topic that occurs twice",
        f"--reset-offsets --group {TOPIC} --topic {TOPIC} --topic {TOPIC} --to-earliest --dry-run",
    ),
    groups("delete offsets of two groups", f"--delete-offsets --group {TOPIC} --group {LONG} --topic {TOPIC}"),
    groups("the offsets still exist", f"--describe --group {TOPIC}"),
    topics("an invalid setting, and a name that can collide", "--create --topic o.p --config cleanup.policy=nope"),
    topics("a name that can collide, and too many replicas", "--create --topic o.p --replication-factor 9"),
    topics(
        "a limit for the size of a response, with --list",
        f"--list --topic {TOPIC} --partition-size-limit-per-response 5",
    ),
    groups("members of a group with a long name", f"--describe --group {LONG} --members"),
    groups("all members of the same group, verbose", f"--describe --group {LONG} --members --verbose"),
    Case(
        "get-offsets: more than ten partitions", "get-offsets", f"--bootstrap-server {{broker}} --topic {WIDE}|{TOPIC}"
    ),
    groups(
        "reset with a file that contains blanks",
        f"--reset-offsets --group {TOPIC} --from-file {{home}}/operated.csv --dry-run",
    ),
    Case(
        "delete-records: more than exist",
        "delete-records",
        "--bootstrap-server {broker} --offset-json-file {home}/operated.json",
    ),
]


ALL_TOPICS = configs("describe all topics", "--describe --entity-type topics")
COMPACTED = [
    configs("a topic that is only compacted", "--alter --topic crews --add-config cleanup.policy=compact"),
    Case(
        "delete-records: of a topic that is only compacted",
        "delete-records",
        "--bootstrap-server {broker} --offset-json-file {home}/compacted.json",
    ),
]


LITERAL = [dataclasses.replace(case, exact=True) for case in [*REFUSED, *COMPACTED, ALL_TOPICS]]


@pytest.fixture(scope="module")
def prepared(commands):
    """Creates the topics, groups and files that the cases name."""
    commands.create(TOPIC, 1)
    commands.create(KEYED, 1)
    commands.create(WIDE, 12)
    for topic in ("cluster", "crews", "flights"):
        commands.create(topic, 1)
    commands.produce(TOPIC, ["a", "b"])
    for group in (TOPIC, LONG):
        commands.consume(TOPIC, 2, "--group", group)
    (commands.home / "operated.csv").write_text(f"{TOPIC}, 0, 1\n")
    (commands.home / "operated.json").write_text(
        f'{{"partitions": [{{"topic": "{TOPIC}", "partition": 0, "offset": 99}}]}}'
    )
    (commands.home / "compacted.json").write_text('{"partitions": [{"topic": "crews", "partition": 0, "offset": 0}]}')
    (commands.home / "flagged").write_text("client.id=x\n")


@each(FLAGS)
def test_flags(commands, prepared, case):
    commands.compare(case)


@each(TOPICS)
def test_topics(commands, prepared, case):
    commands.compare(case, among=TOPICS)


@each(CONSUMED)
def test_consumers(commands, prepared, case):
    commands.compare(case)


@each(LITERAL)
def test_literal_errors(commands, prepared, case):
    commands.compare(case, among=LITERAL)


def test_e2e_latency_positional_arguments(commands, prepared):
    """Both tools must run with positional arguments, and print the new flags."""
    told = []
    for words in (
        f"{{broker}} {TOPIC} 2 1 8",
        f"{{broker}} {TOPIC} 2 all 8 {{home}}/flagged",
        f"{{broker}} {TOPIC} 2 7 8",
    ):
        for _, (code, out, _) in commands.answers(Case("", "e2e-latency", words)):
            warning, *figures = out.splitlines() or [""]
            told.append((words, code, warning, [line.split()[0] for line in figures[1:]]))
    assert told[::2] == told[1::2], f"they printed {told}"
    assert "Positional argument usage" in told[0][2], f"they printed {told}"


def test_console_consumer_no_advertisement_for_a_member_that_uses_the_consumer_protocol(commands, prepared):
    """Neither tool must advertise a protocol that is already used."""
    case = consumer("", f"{ONE} --timeout-ms 500 --command-property group.protocol=consumer")
    for me, (_, _, error) in commands.answers(case):
        assert ADVERT not in error, f"{me} printed {error}"


def test_consumer_groups_an_invalid_file(commands, prepared):
    """Both tools must report an invalid file on standard output, and exit with 0."""
    (commands.home / "titled.csv").write_text(f"topic,partition,offset\n{TOPIC},0,1\n")
    case = groups("", f"--reset-offsets --group {TOPIC} --from-file {{home}}/titled.csv --dry-run")
    for me, (code, out, _) in commands.answers(case):
        assert code == 0, f"{me} exited with {code}: {out}"
        assert out.startswith("\nError: Executing consumer group command failed due to"), (
            f"{me} exited with {code}: {out}"
        )
