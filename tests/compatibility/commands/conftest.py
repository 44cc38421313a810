"""The broker, the JVM and the topics that several files share."""

import tempfile
from pathlib import Path

import pytest

from tests.compatibility.commands import internal_topics, kafka_internal_topics
from tests.compatibility.commands.lines import WRITTEN_AND_READ
from tests.compatibility.commands.tools import Commands, Kafka
from tests.harness import tools_page
from tests.harness.broker import Broker

# Each file works alone. In this order, `dumps` compares all records that the others have left in the shared broker,
# and the lists of all topics and groups are compared while nothing changes them. Other files come last.
ORDER = """
    topics lines storage administration line_reader groups logs internal_topics deserializers events memberships perf
    transactions group_kinds reassignments console conventions flags operators wrong_servers outputs_and_signals
    broker_restarts blocked_members fetches share_consumers kafka_internal_topics damage dumps
""".split()


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(items):
    def rank(test):
        return ORDER.index(test.path.stem) if test.path.stem in ORDER else len(ORDER)

    places = [place for place, test in enumerate(items) if test.path.parent == Path(__file__).parent]
    for place, test in zip(places, sorted((items[place] for place in places), key=rank), strict=True):
        items[place] = test


@pytest.fixture(scope="package")
def home():
    """The comparisons mask the words `kafka` and `yeoul`, so this path must not contain the name of a user or a test."""
    with tempfile.TemporaryDirectory(prefix="commands-") as folder:
        yield Path(folder)


@pytest.fixture(scope="package")
def kafka(request):
    kafka = Kafka()
    request.addfinalizer(kafka.stop)
    with tools_page.checked_at_the_end(request, kafka.called):
        yield kafka


@pytest.fixture(autouse=True)
def omit_nightly_calls(request, kafka):
    """docs/reference/reports/tools.md lists only the calls of every run."""
    count = len(kafka.called)
    yield
    if request.node.get_closest_marker("nightly"):
        del kafka.called[count:]


@pytest.fixture(scope="package")
def commands(home, kafka):
    """The tools on the shared broker."""
    write_storage_properties(home)
    with Broker(home / "broker") as broker:
        yield Commands(broker, home, kafka)


def write_storage_properties(home):
    """Writes settings files of nodes that are only formatted."""
    for me in ("kafka", "yeoul"):
        place = home / me
        place.mkdir()
        static, dynamic = "voters=1@127.0.0.1:9093", "bootstrap.servers=127.0.0.1:9093"
        for name, quorum in (
            ("static", static),
            ("dynamic", dynamic),
            ("scram", static),
            ("voter", dynamic),
            ("observer", dynamic),
            ("unformatted", dynamic),
        ):
            (place / f"{name}.properties").write_text(
                "process.roles=broker,controller\nnode.id=1\n"
                "listeners=PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093\n"
                "controller.listener.names=CONTROLLER\n"
                "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT\n"
                f"controller.quorum.{quorum}\nlog.dirs={place}/{name}\n"
            )


@pytest.fixture(scope="package")
def line_topics(commands):
    """An empty topic for each tool."""
    commands.create("lines-kafka", 1)
    commands.create("lines-yeoul", 1)


@pytest.fixture(scope="package")
def lines(commands, line_topics):
    """The records and the committed offsets of `lines.py`."""
    commands.run_once(WRITTEN_AND_READ)


@pytest.fixture(scope="package")
def many_lines(commands):
    """The lines of the topic `many`, which has six partitions."""
    lines = [str(number) for number in range(100_000)]
    commands.create("many", 6)
    commands.produce("many", lines)
    return lines


@pytest.fixture(scope="package")
def internal_records(commands):
    """A topic for each type of the generated records of `internal_topics.py`."""
    for name, records in internal_topics.RECORDS.items():
        internal_topics.write(commands, name, records)


@pytest.fixture(scope="package")
def apache_kafka(home, kafka):
    """The tools on an Apache Kafka that has written records of every type to its internal topics."""
    with Broker(home / "apache-kafka", "apache-kafka", kafka_internal_topics.ONE_PARTITION) as broker:
        commands = Commands(broker, home, kafka)
        kafka_internal_topics.write(commands)
        yield commands


@pytest.fixture(scope="package")
def apache_kafkas_files(apache_kafka):
    """Stops that broker, so its tests come after those that read from it. Returns the log directory."""
    apache_kafka.broker.stop()
    apache_kafka.kafka.stop()
    return apache_kafka.broker.data
