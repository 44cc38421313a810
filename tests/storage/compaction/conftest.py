"""The JVM of the dump tool."""

import pytest

from tests.harness.kafka_tools import KafkaTools


@pytest.fixture(scope="package")
def jvm():
    with KafkaTools() as jvm:
        yield jvm
