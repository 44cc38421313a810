"""The real `pip install .`, which compiles an optimized broker."""

import shlex

from tests.harness.broker import REPOSITORY
from tests.onboarding.wrappers.project import commands_of


def installs(project):
    commands = f"python3 -m venv venv\n. venv/bin/activate\ncd {shlex.quote(str(REPOSITORY))}\n{commands_of('Python')}"
    project.prints(commands, "1 passed", seconds_max=7200)


def run(suite, project):
    (project.folder / "bin" / "yeoul").unlink()
    project.environment["PYTEST_ADDOPTS"] = "-p no:cacheprovider"
    if suite.step("pip: the commands of the page", installs, project):
        suite.step(
            "pip: the fixture finds its program without the PATH",
            project.prints,
            "PATH= venv/bin/pytest examples/python",
            "1 passed",
        )
