"""Ends the JVM of Kafka's tools with the suite."""

import pytest

from tests.harness.kafka_tools import shared_tools


@pytest.fixture(scope="package", autouse=True)
def end_tools():
    """The tools leave clients open, which would keep connecting to their stopped brokers."""
    yield
    if shared_tools.cache_info().currsize:
        shared_tools().__exit__()
        shared_tools.cache_clear()
