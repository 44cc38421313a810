"""The example for Go."""

from tests.onboarding.wrappers.project import SUGGESTION, WRONG_SETTING, commands_of


def rejects_a_setting(project):
    project.prints(
        f"sed -i s/{SUGGESTION}/{WRONG_SETTING}/ examples/go/orders_test.go\n{commands_of('Go')}",
        SUGGESTION,
        exit_code=1,
    )


def run(suite, project):
    suite.step("Go: the commands of the page", project.prints, commands_of("Go"), "PASS")
    suite.step("Go: a wrong setting fails with the broker's message", rejects_a_setting, project)
