"""Starts the cluster of each area once."""

import tempfile
from pathlib import Path

import pytest

from tests.data.get.areas import AREAS
from tests.harness.clusters import COMBINED
from tests.harness.console.web import wait_for_console
from tests.harness.tier.clusters import Directory, TieredCluster


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(items):
    """The tests of an area follow each other, although they are in several files."""
    places = [place for place, test in enumerate(items) if test.path.parent == Path(__file__).parent]
    tests = [items[place] for place in places]
    tests.sort(key=lambda test: (list(AREAS).index(test.callspec.params["shared_cluster"]), test.location[:2]))

    for place, test in zip(places, tests, strict=True):
        items[place] = test


@pytest.fixture(scope="package")
def shared_cluster(request):
    nodes, prepare = AREAS[request.param]
    with tempfile.TemporaryDirectory(prefix="yeoul-get-") as home:
        cluster = TieredCluster(home, [COMBINED] * nodes, Directory(home, "store"))
        for node in cluster.nodes:
            prepare(node)
        with cluster:
            yield cluster


@pytest.fixture
def cluster(shared_cluster, has_failed):
    """The cluster of the test's area. All its nodes run, and after a failure they are killed."""
    shared_cluster.start().wait_until_in_sync()
    for node in shared_cluster.nodes:
        wait_for_console(node)

    yield shared_cluster

    if has_failed():
        shared_cluster.kill()
