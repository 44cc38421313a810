"""The broker that most tests share."""

import pytest

from tests.harness.clusters import COMBINED
from tests.harness.console.web import wait_for_console
from tests.harness.tier.clusters import Directory, TieredCluster


@pytest.fixture(scope="package")
def cluster(tmp_path_factory):
    """One node with a console and a store. It compacts without delay."""
    home = tmp_path_factory.mktemp("views")
    with TieredCluster(home, [COMBINED], Directory(home, "store")) as cluster:
        wait_for_console(cluster[1])
        yield cluster


@pytest.fixture
def own_cluster(tmp_path):
    """Such a node for one test, which may change the whole cluster."""
    with TieredCluster(tmp_path, [COMBINED], Directory(tmp_path, "store")) as cluster:
        wait_for_console(cluster[1])
        yield cluster
