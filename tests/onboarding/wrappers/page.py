"""The page shows the code that the other areas run."""

import re
import tomllib

from tests.harness.broker import REPOSITORY
from tests.harness.checks import check, same
from tests.onboarding.wrappers.project import PAGE

EXAMPLES = {
    "python": "python/test_orders.py",
    "java": "spring/src/test/java/shop/OrdersTest.java",
    "js": "javascript/orders.test.mjs",
    "go": "go/orders_test.go",
}


def code_of(page):
    return re.findall(r"^```(\w+)\n(.*?)^```$", (REPOSITORY / page).read_text(), re.MULTILINE | re.DOTALL)


def quotes_examples():
    same(code_of(PAGE.replace(".md", ".ko.md")), code_of(PAGE))
    for language, name in EXAMPLES.items():
        example = (REPOSITORY / "examples" / name).read_text()
        same(
            [line for line in dict(code_of(PAGE))[language].splitlines() if line not in example and "…" not in line], []
        )


def versions_agree():
    version = tomllib.loads((REPOSITORY / "Cargo.toml").read_text())["workspace"]["package"]["version"]
    for name in ["packaging/node/package.json", "packaging/java/pom.xml", "examples/spring/pom.xml"]:
        check(version in (REPOSITORY / name).read_text(), f"{name} lacks the version {version}")


def run(suite, _):
    suite.step("the page and its translation quote the examples", quotes_examples)
    suite.step("the wrappers have the version of the program", versions_agree)
