"""Gives each test the cluster of its layout."""

from contextlib import closing
from pathlib import Path

import pytest

from tests.harness.layouts import CurrentCluster, group_by_layout


def pytest_collection_modifyitems(items):
    group_by_layout(items, Path(__file__).parent)


@pytest.fixture(scope="package")
def current_cluster(tmp_path_factory):
    with closing(CurrentCluster(tmp_path_factory)) as current:
        yield current


@pytest.fixture
def cluster(request, current_cluster, has_failed):
    """A running cluster with the layout that the test names in `@on`."""
    yield from current_cluster.lend(request.param, has_failed)
