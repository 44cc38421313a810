"""The fixtures of several areas."""

import pytest

from tests.harness.kafka_tools import KafkaTools


@pytest.fixture(scope="module")
def kafka_tools():
    """A JVM for Apache Kafka's tools. It ends with the brokers of its file, to which its clients would keep connecting."""
    with KafkaTools() as tools:
        yield tools
