"""The example for Go."""

import pytest

from tests.onboarding.wrappers.project import SUGGESTION, WRONG_SETTING, commands_of, new_project

pytestmark = [pytest.mark.yeoul_only, pytest.mark.nightly]


@pytest.fixture(scope="module")
def project():
    with new_project() as project:
        yield project


def test_go_the_commands_of_the_page(project):
    project.prints(commands_of("Go"), "PASS")


def test_go_a_wrong_setting_fails_with_the_brokers_message(project):
    project.prints(
        f"sed -i s/{SUGGESTION}/{WRONG_SETTING}/ examples/go/orders_test.go\n{commands_of('Go')}",
        SUGGESTION,
        exit_code=1,
    )
