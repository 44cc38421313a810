"""Checks `share-groups`, `streams-groups` and `streams-application-reset`, and the other tools with such groups.

Nothing is masked in the comparisons. For a call that changes a group, the group is created again before each tool runs. Then the offsets
and the topics after both calls must be equal too. Only the nightly run makes all comparisons.
"""

import json

import pytest

from tests.compatibility.commands import conventions, kafka_internal_topics
from tests.compatibility.commands.cases import Case, each
from tests.compatibility.commands.tools import Commands
from tests.harness.broker import Broker
from tests.harness.checks import wait_until
from tests.harness.raw_groups import PARTITIONS, PROPERTIES, SECONDS_MAX, RawGroups

TOPIC, OTHER, RECORDS = "jobs", "jobs-of-a-topic-with-a-long-name", 10
# Share groups: with members, without members, and for changes.
WORKERS, IDLE, SHARED = "workers-with-a-long-name", "idle", "shared"
# Streams groups: running, without its source topic, stopped, and for changes.
RUNNING, WAITING, STOPPED, APP = "running", "waiting", "stopped", "app"
CLASSIC = "classic"
OFFSETS = [3, 7]
BROKER = "--bootstrap-server {broker}"


def cases(tool, lines, **more):
    return [Case(f"{tool} {line}", tool, f"{BROKER} {line}", exact=True, **more) for line in lines]


def share(*lines, **more):
    return cases("share-groups", lines, **more)


def streams(*lines, **more):
    return cases("streams-groups", lines, **more)


def resetter(*lines, **more):
    return cases("streams-application-reset", lines, **more)


POSITIONS = [
    "--to-earliest",
    "--to-latest",
    "--to-offset 4",
    "--to-offset 99",
    "--to-offset -1",
    "--to-datetime 2020-01-01T00:00:00.000",
    "--to-datetime 2099-01-01T00:00:00.000",
]
DISTANCES = ["--shift-by -4", "--shift-by 3", "--by-duration PT1H"]
VIEWS = [f"{view} {verbose}".strip() for view in ("--offsets", "--members", "--state") for verbose in ("", "--verbose")]

ALWAYS = [
    *share("--list --state", *[f"--describe --all-groups {view}" for view in VIEWS[1::2]]),
    *streams("--list --state", *[f"--describe --all-groups {view}" for view in VIEWS[1::2]]),
    *resetter(f"--application-id {STOPPED} --input-topics {TOPIC},nothing --shift-by -4 --dry-run"),
    *cases("groups", ["--list --share", "--list --streams"]),
]
READING = [
    *share(
        "--list",
        "--list --state empty",
        *[f"--describe --all-groups {view}" for view in VIEWS[::2]],
        *[f"--describe --group {group}" for group in ("nobody", CLASSIC, RUNNING)],
        *[
            f"--reset-offsets --group {IDLE} --topic {TOPIC} --topic {OTHER}:1 {to} --dry-run"
            for to in [*POSITIONS, "--to-current"]
        ],
        *[
            f"--reset-offsets --group {IDLE} {scope} --dry-run"
            for scope in (
                "--all-topics --to-latest --export",
                "--from-file {home}/kinds.csv",
                "--from-file {home}/named.csv",
                f"--topic {TOPIC}:9 --to-latest",
                "--topic nothing --to-latest",
                "--group two --all-topics --to-latest",
            )
        ],
        f"--reset-offsets --group nobody --topic {TOPIC} --to-earliest --dry-run",
        "--reset-offsets --group nobody --all-topics --to-earliest --dry-run",
        f"--reset-offsets --group {CLASSIC} --topic {TOPIC} --to-earliest --execute",
        *[f"--delete-offsets --group {group} --topic {TOPIC}" for group in (WORKERS, "nobody", CLASSIC)],
    ),
    # Kafka's tool prints a copy of a hash map, whose order depends on the version of Java.
    *share(f"--delete --group {WORKERS} --group {CLASSIC} --group nobody", shuffled=True),
    *streams(
        "--list",
        "--list --state stable,empty",
        *[f"--describe --all-groups {view}" for view in VIEWS[::2]],
        *[f"--describe --group {group}" for group in ("nobody", CLASSIC, WORKERS)],
        f"--describe --group {RUNNING} --topology",
        *[
            f"--reset-offsets --group {STOPPED} --input-topic {TOPIC} {to} --dry-run"
            for to in [*POSITIONS, *DISTANCES, "--to-current"]
        ],
        *[
            f"--reset-offsets --group {STOPPED} {scope} --dry-run"
            for scope in (
                "--all-input-topics --to-latest --export",
                "--from-file {home}/kinds.csv",
                "--from-file {home}/named.csv",
                f"--input-topic {TOPIC}:9 --to-latest",
                f"--input-topic {OTHER} --to-latest",
                "--input-topic nothing --to-latest",
            )
        ],
        *[
            f"--reset-offsets --group nobody {scope} --to-earliest --dry-run"
            for scope in (f"--input-topic {TOPIC}", "--all-input-topics")
        ],
        *[f"--delete-offsets --group {group} --input-topic {TOPIC}" for group in (RUNNING, "nobody")],
    ),
    # Kafka's client keeps the descriptions in `Map.copyOf`, whose order differs in each process.
    *streams(
        *[
            f"--reset-offsets --all-groups --all-input-topics --to-earliest --dry-run {export}"
            for export in ("", "--export")
        ],
        f"--delete --group {RUNNING} --group {CLASSIC} --group nobody",
        shuffled=True,
    ),
    *resetter(
        *[
            f"--application-id {STOPPED} --input-topics {TOPIC} {to} --dry-run"
            for to in ["", *POSITIONS, *DISTANCES, "--from-file {home}/kinds.csv"]
        ],
        f"--application-id nobody --input-topics {TOPIC},{OTHER} --shift-by -2 --dry-run",
        f"--application-id {STOPPED} --dry-run",
        f"--application-id {STOPPED} --intermediate-topics {OTHER},nothing --dry-run",
        f"--application-id {STOPPED} --internal-topics {TOPIC}",
        f"--application-id {STOPPED} --config-file {{home}}/kinds.properties --dry-run",
        f"--application-id {RUNNING} --input-topics {TOPIC}",
        f"--application-id {CLASSIC} --input-topics {TOPIC}",
    ),
    *cases("groups", ["--list", "--list --group-type share", "--list --protocol streams", "--list --consumer"]),
    *cases(
        "consumer-groups",
        [
            "--list --state --type",
            *[f"--describe --group {group}" for group in (WORKERS, RUNNING)],
            f"--delete-offsets --group {IDLE} --topic {TOPIC}",
        ],
    ),
    *cases("configs", [f"--describe --group {IDLE}", f"--describe --group {RUNNING} --all"]),
    *cases("configs", ["--describe --entity-type groups"], shuffled=True),
]
INVALID = [
    *share(
        "",
        "--list --delete --all-groups",
        "--describe",
        "--describe --all-groups --members --state",
        "--describe --all-groups --state empty",
        "--list --verbose",
        "--list --group g",
        "--delete",
        "--delete --group g --all-groups",
        "--delete --group g --topic t",
        "--delete-offsets --group g",
        "--reset-offsets",
        "--reset-offsets --execute --dry-run",
        "--reset-offsets --execute",
        *[
            f"--reset-offsets --execute --group {IDLE} {more}"
            for more in (
                "",
                "--topic t",
                "--topic t --all-topics",
                "--topic t --to-latest --to-earliest",
                "--topic t:x --to-latest",
            )
        ],
        f"--reset-offsets --group {WORKERS} --all-topics --to-latest --execute",
        says=True,
    ),
    *streams(
        "",
        "--describe",
        "--describe --all-groups --members --topology",
        "--list --topology",
        "--list --dry-run",
        "--delete",
        "--delete --group g --all-input-topics",
        "--delete-offsets --group g",
        "--delete-offsets --group g --group h --all-input-topics",
        "--reset-offsets --group g",
        "--reset-offsets --execute",
        f"--reset-offsets --execute --group {STOPPED} --to-latest",
        "--list --delete-all-internal-topics",
        "--delete --group g --delete-internal-topic t",
        "--describe --group g --input-topic t",
        "--reset-offsets --group g --dry-run --delete-all-internal-topics",
        says=True,
    ),
    *resetter(
        "",
        "--application-id a --to-latest --to-earliest",
        "--application-id a --config-file a --command-config b",
        says=True,
    ),
    # Kafka's tools list the valid states in a random order.
    *share("--list --state assigning"),
    *streams("--list --state foo"),
]
CHANGING_ALWAYS = [
    *share(f"--reset-offsets --group {SHARED} --topic {TOPIC} --topic {OTHER}:1 --to-offset 4 --execute"),
    *streams(f"--delete --group {APP} --group {RUNNING} --delete-all-internal-topics"),
    *resetter(f"--application-id {APP} --input-topics {TOPIC}"),
]
CHANGING = [
    *share(
        f"--delete-offsets --group {SHARED} --topic {TOPIC}",
        f"--delete-offsets --group {SHARED} --topic {TOPIC} --topic {OTHER} --topic nothing",
        f"--delete --group {SHARED}",
        f"--delete --group {SHARED} --group {WORKERS}",
    ),
    *streams(
        *[
            f"--reset-offsets --group {APP} --all-input-topics --to-earliest --execute {topics}"
            for topics in (
                "",
                "--delete-all-internal-topics",
                f"--delete-internal-topic {APP}-counts-changelog",
                "--delete-internal-topic nothing",
            )
        ],
        f"--delete-offsets --group {APP} --all-input-topics",
        f"--delete-offsets --group {APP} --input-topic {TOPIC}:1 --input-topic nothing",
        f"--delete --group {APP}",
    ),
    *resetter(
        f"--application-id {APP} --input-topics {TOPIC} --intermediate-topics {OTHER} --to-offset 5 --internal-topics {APP}-counts-changelog"
    ),
    *cases(
        "consumer-groups",
        [f"--delete --group {SHARED}", f"--reset-offsets --group {APP} --topic {TOPIC} --to-earliest --execute"],
    ),
]
JSON_CALLS = {
    "share-groups": [
        "--list",
        *[f"--describe --group {WORKERS} {view}" for view in VIEWS[::2]],
        f"--delete --group {WORKERS}",
        f"--reset-offsets --group {IDLE} --all-topics --to-latest --dry-run",
        f"--delete-offsets --group {WORKERS} --topic {TOPIC}",
    ],
    "streams-groups": [
        "--list",
        *[f"--describe --group {RUNNING} {view}" for view in VIEWS[::2]],
        f"--delete --group {RUNNING}",
        f"--reset-offsets --group {STOPPED} --all-input-topics --to-latest --dry-run",
        f"--delete-offsets --group {RUNNING} --all-input-topics",
    ],
}
# Only Apache Kafka with a plugin stores the description of a topology.
ABSENT_FIELDS = {"topology"}


class GroupKinds:
    """A broker with groups of each type."""

    def __init__(self, commands):
        self.commands = commands
        self.raw = RawGroups(commands.broker)

    def call(self, tool, line):
        return self.commands.call(tool, ["--bootstrap-server", self.commands.broker.bootstrap, *line.split()])

    def prepare(self):
        for topic in (TOPIC, OTHER):
            self.commands.create(topic, PARTITIONS)
            self.commands.produce(topic, range(PARTITIONS * RECORDS), "--partitioner", "round-robin")
        for group in (WORKERS, IDLE):
            self.raw.start_offsets(group, TOPIC, OFFSETS)
        self.raw.share_member(WORKERS, "second", [TOPIC, OTHER])
        self.raw.share_member(WORKERS, "first", [TOPIC])
        self.raw.commit(RUNNING, TOPIC, OFFSETS[:1], "member", self.raw.streams_member(RUNNING, "member", TOPIC))
        self.raw.streams_member(WAITING, "member", "nothing", waits=False)
        self.raw.stopped_application(STOPPED, TOPIC, OFFSETS)
        self.raw.classic_member(CLASSIC)
        self.call("configs", f"--alter --group {IDLE} --add-config share.auto.offset.reset=earliest")
        files = {
            "kinds.csv": f"{TOPIC},0,2\n{TOPIC},1,99\n",
            "named.csv": f"others,{TOPIC},0,2\n",
            "kinds.properties": "client.id=a\n",
        }
        for name, text in files.items():
            (self.commands.home / name).write_text(text)

    def recreate_changing_groups(self):
        for group in (SHARED, APP):
            self.raw.delete(group)
        self.raw.start_offsets(SHARED, TOPIC, OFFSETS)

        # Apache Kafka's coordinator can learn late that a tool has deleted the topics. Until then, it creates none.
        def has_internal_topics():
            self.raw.streams_member(APP, "stopped", TOPIC)
            return f"{APP}-words-repartition" in self.raw.topics()

        wait_until(has_internal_topics, SECONDS_MAX, f"{APP} has its internal topics")
        self.raw.stopped_application(APP, TOPIC, OFFSETS)

    def state(self):
        return self.raw.groups(), self.raw.offsets(SHARED), self.raw.offsets(APP), self.raw.topics()

    def settled_state(self):
        """The state after the coordinator has deleted the offsets of deleted topics."""
        wait_until(
            lambda: {topic for topic, _ in self.raw.offsets(APP)} <= self.raw.topics(),
            SECONDS_MAX,
            "no offset is left over",
        )
        return self.state()


@pytest.fixture(scope="module")
def kinds(home, kafka):
    with Broker(home / "group-kinds", properties=PROPERTIES) as broker:
        kinds = GroupKinds(Commands(broker, home, kafka))
        kinds.prepare()
        yield kinds


@pytest.fixture(scope="module")
def commands(kinds):
    return kinds.commands


def at_night(cases):
    return [pytest.param(case, marks=pytest.mark.nightly) for case in cases]


@each([*ALWAYS, *at_night(READING)])
def test_calls_that_change_nothing(commands, case):
    commands.compare(case)


@pytest.mark.nightly
@each(INVALID)
def test_invalid_calls(commands, case):
    """Both tools exit with 1. In the shared JVM, Kafka's tools catch their own exit and print it, so standard output differs."""
    (_, (code, _, expected)), (_, found) = commands.answers(case)
    assert code == found[0] == 1, f"Kafka: {code}, Yeoul: {found}"
    assert not found[1], f"Kafka: {code}, Yeoul: {found}"
    assert not case.says or expected.splitlines()[0].endswith(found[2].splitlines()[0]), (
        f"Kafka: {expected[:300]}, Yeoul: {found[2]}"
    )


@each([*CHANGING_ALWAYS, *at_night(CHANGING)])
def test_calls_that_change_a_group(kinds, case):
    results = []
    for me in ("kafka", "yeoul"):
        kinds.recreate_changing_groups()
        before = kinds.state()
        ((_, (code, out, _)),) = kinds.commands.answers(case, [me])
        results.append((code, out, kinds.settled_state()))
    assert results[0] == results[1], f"Kafka: {results[0]}, Yeoul: {results[1]}"
    assert results[1][2] != before, f"nothing has changed: {results[1]}"


@pytest.mark.yeoul_only
def test_the_cause_of_the_last_rebalance_of_share_groups_and_streams_groups(kinds):
    for tool, group, member in (("share-groups", WORKERS, "first"), ("streams-groups", STOPPED, "stopped")):
        error = kinds.call(tool, f"--describe --group {group} --state")[2]
        assert "Last rebalance at " in error, f"{tool} printed {error}"
        assert member in error.partition("Last rebalance")[2], f"{tool} printed {error}"


@pytest.mark.yeoul_only
@pytest.mark.parametrize("tool", JSON_CALLS)
def test_json_has_the_fields_of_the_page(kinds, tool):
    """The JSON of a tool has the fields in docs/reference/commands.md."""
    found = set().union(
        *[conventions.names(json.loads(kinds.call(tool, f"{line} --output json")[1])) for line in JSON_CALLS[tool]]
    )
    preview = kinds.commands.json(tool, "delete", IDLE if tool == "share-groups" else STOPPED)
    found |= conventions.names(json.loads(preview.stdout))

    documented = conventions.fields(tool, conventions.rows()) - ABSENT_FIELDS
    assert found == documented, f"missing on the page: {found - documented}, only on the page: {documented - found}"


def test_streams_application_reset_a_running_application(kinds):
    """Unlike Kafka's tool, the reset does not delete the internal topics of a running application."""
    code, _, error = kinds.call("streams-application-reset", f"--application-id {RUNNING}")
    assert code == 1, f"it exited with {code}: {error}"
    assert "is still active" in error, f"it exited with {code}: {error}"
    assert f"{RUNNING}-counts-changelog" in kinds.raw.topics(), "the changelog was deleted"


def test_streams_application_reset_force(kinds):
    """`--force` removes the members of a classic group, but not in a dry run."""
    for flag, state in (("--dry-run", "Stable"), ("", "Empty")):
        code, out, error = kinds.call(
            "streams-application-reset", f"--application-id {CLASSIC} --input-topics {TOPIC} --force {flag}"
        )
        assert code == 0, f"it exited with {code}: {out} {error}"
        assert out.startswith("Force deleting all active members"), f"it exited with {code}: {out} {error}"
        assert kinds.raw.groups()[CLASSIC] == state, f"the groups are {kinds.raw.groups()}"
    assert kinds.raw.offsets(CLASSIC) == {(TOPIC, 0): 0, (TOPIC, 1): 0}, f"the offsets are {kinds.raw.offsets(CLASSIC)}"


@pytest.mark.nightly
@pytest.mark.parametrize(
    ("topic", "formatter"), [pair for pair in kafka_internal_topics.FORMATTERS if pair[0] != "__transaction_state"]
)
def test_both_consumers_decode_the_records_of_these_groups(commands, topic, formatter):
    kafka_internal_topics.read(commands, commands.broker, topic, formatter)


@pytest.fixture(scope="module")
def files(commands):
    """Stops the broker, so its tests come last. Returns the log directory."""
    commands.broker.stop()
    return commands.broker.data


@pytest.mark.nightly
@pytest.mark.parametrize("topic", ["__consumer_offsets", "__share_group_state"])
def test_both_dump_tools_decode_the_records_of_these_groups(commands, files, topic):
    segment = files / f"{topic}-0" / f"{0:020}.log"

    kafka_internal_topics.compare(
        commands, "dump-log", ["--files", str(segment), kafka_internal_topics.DECODERS[topic]]
    )
