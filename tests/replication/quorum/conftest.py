"""The JVM that the tests of this suite share."""

import pytest

from tests.harness.kafka_tools import KafkaTools


@pytest.fixture(scope="package")
def tools():
    with KafkaTools() as running:
        yield running
