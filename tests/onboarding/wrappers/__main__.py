"""A user's test starts a broker, as docs/how-to/develop/testing.md describes. `--only=pip` compiles a release build in CARGO_TARGET_DIR."""

import importlib
import sys

from tests.harness.broker import default_kind
from tests.harness.suite import Suite, selected
from tests.onboarding.wrappers.project import new_project


def main():
    suite = Suite("wrappers")
    if default_kind() != "yeoul":
        print("-     the wrappers start only Yeoul", flush=True)
        return suite.end()
    for area in selected(suite, ["page", "python", "node"], long=["java", "go"], by_name=["pip"]):
        with new_project() as project:
            importlib.import_module(f"{__package__}.{area}").run(suite, project)
    return suite.end()


if __name__ == "__main__":
    sys.exit(main())
