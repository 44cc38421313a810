"""One JVM for Kafka's tools."""

import pytest

from tests.harness.dump_tool import Dumper
from tests.harness.kafka_tools import KafkaTools


@pytest.fixture(scope="package")
def tools():
    with KafkaTools() as tools:
        yield tools


@pytest.fixture
def dumper(tools):
    return Dumper(tools)
