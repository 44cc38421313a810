"""The real `pip install .`, which compiles an optimized broker."""

import shlex

import pytest

from tests.harness.broker import REPOSITORY
from tests.onboarding.wrappers.project import commands_of, new_project

pytestmark = [pytest.mark.yeoul_only, pytest.mark.on_request]


@pytest.fixture(scope="module")
def project():
    with new_project() as project:
        (project.folder / "bin" / "yeoul").unlink()
        project.environment["PYTEST_ADDOPTS"] = "-p no:cacheprovider"
        yield project


@pytest.fixture(scope="module")
def installed(project):
    """Runs the commands of the page, and returns their output."""
    commands = f"python3 -m venv venv\n. venv/bin/activate\ncd {shlex.quote(str(REPOSITORY))}\n{commands_of('Python')}"
    return project.prints(commands, seconds_max=7200)


def test_pip_the_commands_of_the_page(installed):
    assert "1 passed" in installed


def test_pip_the_fixture_finds_its_program_without_the_path(project, installed):
    project.prints("PATH= venv/bin/pytest examples/python", "1 passed")
