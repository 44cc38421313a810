"""The page shows the code that the other areas run."""

import re
import tomllib

import pytest

from tests.harness.broker import REPOSITORY
from tests.onboarding.wrappers.project import PAGE

pytestmark = pytest.mark.yeoul_only

EXAMPLES = {
    "python": "python/test_orders.py",
    "java": "spring/src/test/java/shop/OrdersTest.java",
    "js": "javascript/orders.test.mjs",
    "go": "go/orders_test.go",
}


def code_of(page):
    return re.findall(r"^```(\w+)\n(.*?)^```$", (REPOSITORY / page).read_text(), re.MULTILINE | re.DOTALL)


def test_the_page_quotes_the_examples():
    for language, name in EXAMPLES.items():
        example = (REPOSITORY / "examples" / name).read_text()
        only_on_the_page = [
            line for line in dict(code_of(PAGE))[language].splitlines() if line not in example and "…" not in line
        ]
        assert only_on_the_page == []


def test_the_wrappers_have_the_version_of_the_program():
    version = tomllib.loads((REPOSITORY / "Cargo.toml").read_text())["workspace"]["package"]["version"]
    manifests = ["packaging/python/pyproject.toml", "packaging/node/package.json", "packaging/java/pom.xml"]
    for name in [*manifests, "examples/spring/pom.xml"]:
        assert version in (REPOSITORY / name).read_text(), f"{name} lacks the version {version}"
