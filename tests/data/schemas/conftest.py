"""Each module has one broker, and one lake if it needs it. A module can override `broker` and `shared_lake`."""

import os
from unittest.mock import patch

import pytest

from tests.harness.lakes import Lake
from tests.harness.registries import registry_broker
from tests.harness.sql_shell import PACKAGES, Shell


def pytest_itemcollected(item):
    item.add_marker(pytest.mark.yeoul_only)


@pytest.fixture(scope="module")
def broker():
    with registry_broker() as broker:
        yield broker


@pytest.fixture(scope="module")
def registry(broker):
    return broker.registry


@pytest.fixture(scope="module")
def shell(broker):
    return Shell(broker)


@pytest.fixture(scope="module")
def shared_lake(broker):
    with Lake(broker) as lake:
        yield lake


@pytest.fixture
def lake(broker, shared_lake):
    """The lake of the module. If an earlier test has ended it or its broker, they start again."""
    if not broker.process:
        broker.restart()
    if shared_lake.process.poll() is not None:
        shared_lake.start()
    return shared_lake


@pytest.fixture(scope="module")
def duckdb_in_path():
    """The consoles that start afterwards find DuckDB."""
    with patch.dict(os.environ, PATH=f"{PACKAGES}:{os.environ['PATH']}"):
        yield
