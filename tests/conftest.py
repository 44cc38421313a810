"""What applies to all suites: which tests run, what a failure shows, and how long each test takes."""

import os
import re
import signal
from collections.abc import Callable, Generator
from pathlib import Path

import pytest

from tests.harness import logs
from tests.harness.broker import default_kind
from tests.harness.scale import NIGHTLY
from tests.runner.build_folder import CACHE

# They run only if the command line names them.
LONG_SUITES = Path(__file__).with_name("long-suites.txt").read_text().split()
# The exit code with which tests/nightly records that this machine cannot run a part.
NOT_RUN = 3
HAS_FAILED = pytest.StashKey[bool]()
CPU_SECONDS_AT_START = pytest.StashKey[float]()


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--only",
        action="append",
        default=[],
        metavar="AREA,AREA",
        help="run these areas. Another word selects the tests that have it in their id",
    )
    parser.addoption("--page", action="store_true", help="write the generated pages instead of comparing them")
    parser.addoption(
        "--no-skips",
        action="store_true",
        default=NIGHTLY,
        help=f"exit with {NOT_RUN} if a test was skipped, as CI and the night demand",
    )


def pytest_configure() -> None:
    # The time limit of tests/nightly sends SIGTERM. As after Ctrl-C, the fixtures must unmount and remove their disks.
    signal.signal(signal.SIGTERM, signal.default_int_handler)

    # With this variable, pytest would ignore the limits in pyproject.toml for the difference of two values.
    os.environ.pop("CI", None)

    # tests/run installs programs here. Only its Docker takes precedence, because a machine may have a client alone.
    docker = [CACHE / "docker/usr/bin", CACHE / "docker/usr/sbin"]
    from_conda = [records.with_name("bin") for records in sorted(CACHE.glob("*/conda-meta"))]
    others = [CACHE / "prometheus/usr/bin", *from_conda]
    os.environ["PATH"] = os.pathsep.join(map(str, [*docker, os.environ["PATH"], *others]))


def suite_of(test: pytest.Item) -> str:
    """The folder `tests/GROUP/SUITE`."""
    return test.path.relative_to(Path(__file__).parent).parts[1]


def areas_of(test: pytest.Item) -> set[str]:
    """The words with which `--only` selects a test: its markers `area`, or else the name of its file."""
    marked = {name for marker in test.iter_markers("area") for name in marker.args}
    return marked or {test.path.stem.replace("_", "-")}


def plain(text: str) -> str:
    """A text whose case and punctuation do not matter."""
    return re.sub(r"[\W_]+", " ", text.lower())


def named_by(word: str, tests: list[pytest.Item]) -> list[pytest.Item]:
    """The tests that a word of `--only` selects."""
    found = [test for test in tests if word in areas_of(test)]
    if not found:
        found = [test for test in tests if plain(word) in plain(f"{test.path.stem} {test.name}")]
    if not found:
        areas = sorted({area for test in tests for area in areas_of(test)})
        raise pytest.UsageError(f"no area or test is named {word}. The areas are: {', '.join(areas)}")

    # An area that has only long tests can be requested by day.
    return [test for test in found if is_due(test)] or found


def is_due(test: pytest.Item) -> bool:
    """Whether the time of day allows a test."""
    return NIGHTLY or not test.get_closest_marker("nightly")


def kind_of(test: pytest.Item) -> str:
    """The broker of a test. A suite can choose it with the parameter `kind`."""
    is_for_kafka = hasattr(test, "callspec") and test.callspec.params.get("kind") == "apache-kafka"
    return "apache-kafka" if is_for_kafka else default_kind()


def selection(config: pytest.Config, tests: list[pytest.Item]) -> set[pytest.Item]:
    """The tests that the command line asks for, before pytest applies `-k` and `-m`."""
    tests = [test for test in tests if kind_of(test) == "yeoul" or not test.get_closest_marker("yeoul_only")]

    words = [word for option in config.getoption("only") for word in option.split(",")]
    if words:
        return {test for word in words for test in named_by(word, tests)}

    has_id = any("::" in argument for argument in config.args)
    if has_id or config.option.keyword or config.option.markexpr:
        return set(tests)

    if config.args_source != pytest.Config.ArgsSource.ARGS:
        tests = [test for test in tests if suite_of(test) not in LONG_SUITES]

    return {test for test in tests if is_due(test) and not test.get_closest_marker("on_request")}


# It comes first, because xdist reads the groups in the same hook.
@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    selected = selection(config, items)
    config.hook.pytest_deselected(items=[test for test in items if test not in selected])
    items[:] = [test for test in items if test in selected]

    # The tests of a suite stay in one process, so that they share its brokers and JVMs.
    # xdist joins the names of a test's groups, so a suite can divide itself with further markers.
    for test in items:
        test.add_marker(pytest.mark.xdist_group(suite_of(test)))


def cpu_seconds() -> float:
    """The time of this process, and of its children that have ended."""
    times = os.times()
    return times.user + times.system + times.children_user + times.children_system


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    item.stash[CPU_SECONDS_AT_START] = cpu_seconds()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield

    if report.failed:
        item.stash[HAS_FAILED] = True
        report.sections += [(f"The end of {path}", end) for path, end in logs.log_ends()]

    if call.when == "teardown":
        logs.forget_ended()
        # For tests/runner/times.py. The last test of a shared broker gets all the time of that broker.
        report.user_properties.append(("cpu", round(cpu_seconds() - item.stash[CPU_SECONDS_AT_START], 2)))
    return report


def pytest_sessionfinish(session: pytest.Session) -> None:
    """Chooses the exit code for tests/run and tests/nightly."""
    # pytest's own code for a crash is that of NOT_RUN, which would hide the crash.
    if session.exitstatus == pytest.ExitCode.INTERNAL_ERROR:
        session.exitstatus = pytest.ExitCode.INTERRUPTED

    # A test that needs root is no evidence if it was skipped.
    reporter = session.config.pluginmanager.get_plugin("terminalreporter")
    has_skips = reporter and reporter.stats.get("skipped")
    if has_skips and session.config.getoption("no_skips") and session.exitstatus == pytest.ExitCode.OK:
        session.exitstatus = NOT_RUN


@pytest.fixture
def has_failed(request: pytest.FixtureRequest) -> Callable[[], bool]:
    """A function that tells the teardown of another fixture whether the test has failed."""
    return lambda: request.node.stash.get(HAS_FAILED, False)
