"""Compares the tools for partition reassignments, each with its own topics.

Replicas move between two log directories, and between two brokers.
"""

import json
import re
import subprocess

import pytest

from tests.harness.broker import Broker, TwoDirectories, lists_a_broker, yeoul_binary
from tests.harness.checks import wait_until

TOOL = "reassign-partitions"
TOOLS = ("kafka", "yeoul")
SECONDS_MAX = 60
# With a limit of one byte per second, data that exceeds one copy step is never copied completely. The topics contain more than that.
LINE_BYTES, LINES = 100_000, 60


class Moves:
    """The brokers, and the two tools. `{plan}` in the arguments of a case is a file."""

    def __init__(self, broker, home, kafka):
        self.broker = broker
        self.home = home
        self.kafka = kafka
        home.mkdir()

    def call(self, me, words):
        """Exit code, standard output and standard error."""
        if me == "kafka":
            return self.kafka.call(TOOL, words, "")
        done = subprocess.run(
            [f"kafka-{TOOL}.sh", *words], executable=yeoul_binary(), capture_output=True, text=True, timeout=SECONDS_MAX
        )
        return done.returncode, done.stdout, done.stderr

    def compare(self, arguments, file=None, says=False):
        """Both tools must print the same and exit with the same code. With `says`, the first line of standard error is compared too. `file`
        is the content of the file, in which `ME` stands for the tool's topic."""
        told = []
        for me in TOOLS:
            path = self.home / f"{me}.json"
            path.write_text((file if isinstance(file, str) else json.dumps(file)).replace("ME", me))
            code, out, error = self.call(
                me,
                arguments.format(
                    broker=self.broker.bootstrap, plan=path, controller=f"127.0.0.1:{self.broker.controller_port}"
                ).split(),
            )
            first = error.splitlines()[0] if says and error else ""
            told.append(
                (
                    code,
                    *(
                        own if "--list" in arguments else own.replace(f"moved-{me}", "moved")
                        for own in (without_trace(out), first)
                    ),
                )
            )
        assert told[0] == told[1], f"Kafka: {told[0]}, Yeoul: {told[1]}"

    def run_yeoul(self, tool, *words):
        """The output of Yeoul's tool, which must succeed."""
        done = subprocess.run(
            [yeoul_binary(), tool, "--bootstrap-server", self.broker.bootstrap, *words],
            capture_output=True,
            text=True,
            timeout=SECONDS_MAX,
        )
        assert done.returncode == 0, f"{tool} exited with {done.returncode}: {done.stdout}{done.stderr}"
        return done.stdout

    def create(self, *words):
        """Creates a topic for each tool, with data to copy in each partition."""
        lines = "".join("x" * LINE_BYTES + "\n" for _ in range(LINES))
        for me in TOOLS:
            self.run_yeoul("topics", "--create", "--topic", f"moved-{me}", *words)
            done = subprocess.run(
                [
                    yeoul_binary(),
                    "console-producer",
                    "--bootstrap-server",
                    self.broker.bootstrap,
                    "--topic",
                    f"moved-{me}",
                    "--partitioner",
                    "round-robin",
                ],
                input=lines,
                text=True,
                timeout=SECONDS_MAX,
            )
            assert done.returncode == 0, f"console-producer exited with {done.returncode}"

    def settle(self, plan):
        """Waits until the plans of both tools have completed, without removing the throttles."""

        def is_done(me):
            path = self.home / "settle.json"
            path.write_text(json.dumps(plan).replace("ME", me))
            told = self.run_yeoul(TOOL, "--verify", "--preserve-throttles", "--reassignment-json-file", str(path))
            return re.fullmatch(r"Status.*(\nReassignment .*(completed|successfully)\.)+\n*", told)

        for me in TOOLS:
            wait_until(lambda topic=me: is_done(topic), SECONDS_MAX, f"the plan for {me} has completed", pause=0.2)

    def describe(self):
        """Compares the descriptions of a topic."""
        for flags in ([], ["--under-replicated-partitions"]):
            words = ["--describe", "--topic", "moved-yeoul", *flags]
            _, expected, _ = self.kafka.call("topics", ["--bootstrap-server", self.broker.bootstrap, *words], "")
            found = self.run_yeoul("topics", *words)
            assert found == expected, f"Kafka: {expected}, Yeoul: {found}"

    def settings(self, *words):
        """Compares the settings of both topics, and checks some settings of a broker."""
        of_topics = [
            self.run_yeoul("configs", "--describe", "--topic", f"moved-{me}").replace(f"moved-{me}", "moved")
            for me in TOOLS
        ]
        assert of_topics[0] == of_topics[1], f"Kafka: {of_topics[0]}, Yeoul: {of_topics[1]}"
        for word in words:
            assert word in of_topics[0], f"{word} is not in {of_topics[0]}"


def without_trace(out):
    """The text before an error message, which Kafka's tool prints again with a stack trace."""
    lines = out.splitlines()
    ends = next((at for at, line in enumerate(lines) if line.startswith("Error: ")), len(lines))
    return "\n".join(lines[: ends + 1])


def plan(*entries):
    """A plan from (partition, brokers) or (partition, brokers, directories)."""
    keys = ("partition", "replicas", "log_dirs")
    return {
        "version": 1,
        "partitions": [{"topic": "moved-ME", **dict(zip(keys, entry, strict=False))} for entry in entries],
    }


PLAIN = plan((0, [1]))
WITH_PLAN = "--bootstrap-server {broker} --reassignment-json-file {plan} "
FOR_TOPICS = "--bootstrap-server {broker} --topics-to-move-json-file {plan} "
MOVED = {"topics": [{"topic": "moved-ME"}], "version": 1}

WRONG = [
    ("no action", "--bootstrap-server {broker}", PLAIN),
    ("two actions", "--bootstrap-server {broker} --list --verify", PLAIN),
    ("nowhere", "--list", PLAIN),
    ("two addresses", "--list --bootstrap-server {broker} --bootstrap-controller {controller}", PLAIN),
    ("no plan", "--execute --bootstrap-server {broker}", PLAIN),
    ("no brokers", "--generate " + FOR_TOPICS, MOVED),
    ("a flag of another action", "--verify --throttle 5 " + WITH_PLAN, PLAIN),
    ("a plan on a controller", "--execute --bootstrap-controller {controller} --reassignment-json-file {plan}", PLAIN),
    ("an empty plan", "--execute " + WITH_PLAN, plan()),
    ("no replicas", "--execute " + WITH_PLAN, plan((0, []))),
    ("a partition twice", "--execute " + WITH_PLAN, plan((0, [1]), (0, [1]))),
    ("a replica twice", "--execute " + WITH_PLAN, plan((0, [1, 1]))),
    ("fewer directories than replicas", "--execute " + WITH_PLAN, plan((0, [1], []))),
    ("another version", "--execute " + WITH_PLAN, {"version": 2}),
    ("no partition", "--execute " + WITH_PLAN, {"partitions": [{"topic": "t"}]}),
    ("a partition that is not a number", "--execute " + WITH_PLAN, plan(("0", [1]))),
    ("an unknown broker", "--execute " + WITH_PLAN, plan((0, [9]))),
    ("an unknown partition", "--execute " + WITH_PLAN, plan((0, [1]), (77, [1]), (78, [1]))),
    (
        "an unknown topic",
        "--execute " + WITH_PLAN,
        {"partitions": [{"topic": "nope", "partition": 0, "replicas": [1]}]},
    ),
    (
        "the state of an unknown topic",
        "--verify " + WITH_PLAN,
        {"partitions": [{"topic": "nope", "partition": 0, "replicas": [1]}]},
    ),
    ("no JSON", "--generate --broker-list 1 " + FOR_TOPICS, "nonsense"),
    ("a topic twice", "--generate --broker-list 1 " + FOR_TOPICS, {"topics": [{"topic": "t"}, {"topic": "t"}]}),
    ("a broker twice", "--generate --broker-list 1,1 " + FOR_TOPICS, MOVED),
    ("a broker that is not a number", "--generate --broker-list 1,x " + FOR_TOPICS, MOVED),
    ("no known broker", "--generate --broker-list 9 " + FOR_TOPICS, MOVED),
    ("a proposal for an unknown topic", "--generate --broker-list 1 " + FOR_TOPICS, {"topics": [{"topic": "nope"}]}),
]


def second(first, home):
    """A broker that joins the cluster of another."""
    more = {
        "process.roles": "broker",
        "node.id": "2",
        "broker.rack": "b",
        "controller.quorum.voters": f"1@127.0.0.1:{first.controller_port}",
    }
    broker = Broker(home, first.kind, more)
    broker.extra["listeners"] = f"PLAINTEXT://127.0.0.1:{broker.port}"
    return broker


@pytest.fixture(scope="module")
def moves(home, kafka):
    """One broker with two log directories. All replicas are in the first one."""
    with TwoDirectories(home / "two-directories") as broker:
        moves = Moves(broker, home / "directories", kafka)
        moves.create("--partitions", "2")
        here = in_first_directory(broker)
        for me in TOOLS:
            (moves.home / "here.json").write_text(json.dumps(here).replace("ME", me))
            moves.run_yeoul(TOOL, "--execute", "--reassignment-json-file", str(moves.home / "here.json"))
        moves.settle(here)
        yield moves


def in_first_directory(broker):
    return plan((0, [1], [str(broker.data)]), (1, [1], [str(broker.data)]))


@pytest.mark.parametrize(("arguments", "file"), [pytest.param(*case, id=f"{TOOL}: {title}") for title, *case in WRONG])
def test_invalid_calls(moves, arguments, file):
    moves.compare(arguments, file, says=True)


def test_lists_and_proposals_without_a_move(moves):
    # Nothing is in progress.
    moves.compare("--list --bootstrap-server {broker}", PLAIN)

    # Nothing is in progress, from a controller.
    moves.compare("--list --bootstrap-controller {controller}", PLAIN)

    # A proposal.
    moves.compare("--generate --broker-list 1 " + FOR_TOPICS, MOVED)

    # A proposal without racks.
    moves.compare("--generate --disable-rack-aware --broker-list 1,2 " + FOR_TOPICS, MOVED)


def test_throttles_of_a_plan_that_moves_nothing(moves):
    # To the current replicas, throttled.
    moves.compare("--execute --throttle 1000 " + WITH_PLAN, PLAIN)

    # The throttles.
    moves.settings("leader.replication.throttled.replicas=0:1")

    # The plan has completed.
    moves.compare("--verify --preserve-throttles " + WITH_PLAN, PLAIN)

    # The plan has completed, and remove the throttles.
    moves.compare("--verify " + WITH_PLAN, PLAIN)

    # No throttles.
    moves.settings()

    # With the same number of replicas.
    moves.compare("--execute --disallow-replication-factor-change " + WITH_PLAN, PLAIN)


def test_replicas_move_between_directories(moves):
    here = in_first_directory(moves.broker)
    there = plan((0, [1], [str(moves.broker.home / "other")]), (1, [1], ["any"]))

    # An unknown directory.
    moves.compare("--execute --timeout 1000 " + WITH_PLAN, plan((0, [1], ["/nowhere"])))

    # A move starts.
    moves.compare("--execute --replica-alter-log-dirs-throttle 1 " + WITH_PLAN, there)

    # The move is in progress.
    moves.compare("--verify " + WITH_PLAN, there)

    # Verify with another directory.
    moves.compare("--verify " + WITH_PLAN, here)

    # Cancel the move.
    moves.compare("--cancel --preserve-throttles " + WITH_PLAN, there)

    # The move was canceled.
    moves.compare("--verify " + WITH_PLAN, there)

    # Nothing to cancel.
    moves.compare("--cancel " + WITH_PLAN, there)

    # A move without a throttle.
    moves.compare("--execute --additional " + WITH_PLAN, there)

    # The moves complete.
    moves.settle(there)

    # The replicas have moved.
    moves.compare("--verify " + WITH_PLAN, there)


@pytest.fixture
def two_brokers(home, kafka):
    with Broker(home / "first", properties={"broker.rack": "a"}) as first, second(first, home / "second"):
        wait_until(lambda: lists_a_broker(first.port, 2), SECONDS_MAX, "both brokers are in the cluster")
        yield Moves(first, home / "brokers", kafka)


def test_replicas_move_between_brokers(two_brokers):
    moves = two_brokers
    apart, slowly = plan((0, [2]), (1, [2, 1])), "--throttle 1 --additional " + WITH_PLAN
    moves.create("--replica-assignment", "1,1")

    # A proposal.
    moves.compare("--generate --broker-list 2 " + FOR_TOPICS, MOVED)

    # Partitions start to move.
    moves.compare("--execute " + slowly, apart)

    # The moves in progress.
    moves.compare("--list --bootstrap-server {broker}", PLAIN)

    # The moves in progress, from a controller.
    moves.compare("--list --bootstrap-controller {controller}", PLAIN)

    # The throttles.
    moves.settings("leader.replication.throttled.replicas=0:1,1:1", "follower.replication.throttled.replicas=0:2,1:2")

    # Topics --describe shows the moves.
    moves.describe()

    # Another plan during the moves.
    moves.compare("--execute " + WITH_PLAN, PLAIN)

    # The same plan again.
    moves.compare("--execute " + slowly, apart)

    # The progress.
    moves.compare("--verify " + WITH_PLAN, apart)

    # Cancel one partition.
    moves.compare("--cancel --preserve-throttles " + WITH_PLAN, plan((0, [2])))

    # One partition was canceled.
    moves.compare("--verify " + WITH_PLAN, plan((0, [2])))

    # Cancel the rest with a controller.
    moves.compare(
        "--cancel --preserve-throttles --bootstrap-controller {controller} --reassignment-json-file {plan}",
        plan((1, [2, 1])),
    )

    # Nothing is in progress.
    moves.compare("--verify " + WITH_PLAN, apart)

    # No throttles.
    moves.settings()

    # Another number of replicas.
    moves.compare("--execute --disallow-replication-factor-change " + WITH_PLAN, plan((0, [2, 1])))

    # Without a throttle.
    moves.compare("--execute --additional " + WITH_PLAN, apart)

    # The moves complete.
    moves.settle(apart)

    # The replicas have moved.
    moves.compare("--verify " + WITH_PLAN, apart)

    # To a log directory.
    moves.compare("--execute --additional " + WITH_PLAN, plan((0, [1], [str(moves.broker.data)])))
