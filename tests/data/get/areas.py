"""The clusters in which the tests run."""

import pytest

from tests.harness.registries import add_registry
from tests.harness.security.acls import add_logins


def add_external_registry(node):
    """The node reads its own registry over HTTP, as it would read any other."""
    add_registry(node)
    node.extra["yeoul.console.registry.url"] = node.registry.url


# The number of nodes, and what each node gets.
AREAS = {
    "basics": (1, add_registry),
    "values": (1, add_registry),
    "schemas": (1, add_registry),
    "external": (1, add_external_registry),
    "no-registry": (1, lambda node: node),
    "corrections": (1, add_registry),
    "kafka": (1, add_registry),
    "permissions": (1, add_logins),
    "tenants": (1, lambda node: add_logins(add_registry(node))),
    "losses": (1, add_registry),
    "cluster": (3, add_registry),
}


def in_areas(*areas):
    """A decorator that runs a test in the cluster of each of these areas. Only `basics` runs for each change."""
    cases = []
    for area in areas:
        marks = [pytest.mark.area(area), pytest.mark.yeoul_only]
        if area != "basics":
            marks.append(pytest.mark.nightly)
        cases.append(pytest.param(area, marks=marks))
    return pytest.mark.parametrize("shared_cluster", cases, indirect=True)
