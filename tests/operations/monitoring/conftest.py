"""The broker that most tests share, and the limit of open files that they need."""

from contextlib import ExitStack

import pytest

from tests.harness.open_files import raised_file_limit
from tests.operations.monitoring.seen import broker_with_topic


@pytest.fixture(scope="package", autouse=True)
def many_open_files():
    with raised_file_limit():
        yield


@pytest.fixture(scope="package")
def broker(tmp_path_factory):
    # With Kafka's default of 50, the system drops connections that arrive faster than the broker accepts them.
    # Clients retry after a second.
    with broker_with_topic(tmp_path_factory.mktemp("seen"), {"socket.listen.backlog.size": "4096"}) as broker:
        yield broker


@pytest.fixture
def stack():
    """Closes the connections and clients of a test, also after a failure."""
    with ExitStack() as stack:
        yield stack
