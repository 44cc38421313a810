"""The real `pip install .`, which compiles an optimized broker."""

import shlex

import pytest

from tests.harness.broker import REPOSITORY
from tests.onboarding.wrappers.project import new_project

pytestmark = [pytest.mark.yeoul_only, pytest.mark.on_request]


def test_pip_the_fixture_finds_its_program_without_the_path_and_the_lake_is_installed():
    install = f"python3 -m venv venv\nvenv/bin/pip install {shlex.quote(str(REPOSITORY))} pytest confluent-kafka"

    with new_project() as project:
        project.prints(install, seconds_max=7200)
        project.prints("PATH= venv/bin/pytest examples/python", "1 passed")
        project.prints("PATH= venv/bin/yeoul-lake --help", "--location")
