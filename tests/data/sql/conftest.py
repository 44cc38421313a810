"""One broker of each kind, and the topics that several tests read."""

import json
import tempfile

import pytest

from tests.harness.broker import Broker, default_kind
from tests.harness.flights import FLIGHTS, PARTITIONS, json_flights
from tests.harness.scale import NIGHTLY
from tests.harness.security.acls import add_logins
from tests.harness.sql_shell import Shell

KINDS = [default_kind()]
if "apache-kafka" not in KINDS:
    KINDS.append(pytest.param("apache-kafka", marks=pytest.mark.nightly))


@pytest.fixture(scope="package", params=KINDS)
def kind(request):
    return request.param


@pytest.fixture(scope="package")
def shell(kind):
    properties = {"transaction.state.log.num.partitions": 1}
    with (
        tempfile.TemporaryDirectory(prefix="yeoul-sql-suite-") as home,
        add_logins(Broker(home, kind, properties)) as broker,
    ):
        yield Shell(broker)


@pytest.fixture
def mortal_broker(shell):
    """The broker, for a test that kills it. It runs again afterwards."""
    yield shell.broker
    if not shell.broker.process:
        shell.broker.restart()


@pytest.fixture(scope="package")
def flights(shell):
    """Fills the topic `flights`, and returns the number of its records."""
    count = FLIGHTS if NIGHTLY else 5_000
    records = ({"key": carrier, "value": value} for carrier, value in json_flights(count))
    shell.fill("flights", records, PARTITIONS, **{"compression.type": "lz4"})
    return count


@pytest.fixture(scope="package")
def parts(shell):
    """The topic `parts` has a record with all parts, and an empty one."""
    full = {
        "partition": 1,
        "timestamp": 1_700_000_000_123,
        "key": "여울",
        "value": '{"header": {"key": 1}}',
        "headers": [("trace", b"a"), ("trace", b"b"), ("none", None)],
    }
    shell.fill("parts", [full, {"partition": 1, "timestamp": 5, "key": "", "value": None}], 2)


@pytest.fixture(scope="package")
def awkward_names(shell):
    """Each of these topics has one record with its name."""
    for topic in ("shop.new-orders", "Users", "users"):
        shell.fill(topic, [json.dumps({"name": topic})])
