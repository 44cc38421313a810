"""Runs the example as its README says, and copies of it that have a mistake."""

import os
import shutil
import signal
import subprocess
import sys
import tempfile
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from tests.harness.broker import REPOSITORY, Broker, yeoul_binary
from tests.harness.commands import yeoul

EXAMPLE = REPOSITORY / "examples" / "inventory"
LAKE = ["lake", "--without-service"]
VIEWS = ["views", "--without-service"]


@contextmanager
def started(*words, example=EXAMPLE, **variables):
    """A run with its own folder for temporary files. Each of its processes has that folder in its environment."""
    with tempfile.TemporaryDirectory(prefix="yeoul-inventory-test-") as folder:
        os.chmod(folder, 0o755)
        environment = {**os.environ, "YEOUL": yeoul_binary(), "TMPDIR": folder, **variables}
        with subprocess.Popen(
            [example / "run", *map(str, words)],
            env=environment,
            text=True,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
        ) as run:
            try:
                yield run
            finally:
                run.terminate()
        assert not os.listdir(folder), f"files remain: {os.listdir(folder)}"
        assert not processes_in(folder), f"processes remain: {processes_in(folder)}"


def processes_in(folder):
    found = []
    for environment in Path("/proc").glob("[0-9]*/environ"):
        with suppress(OSError):
            if f"TMPDIR={folder}".encode() in environment.read_bytes():
                found.append(environment.with_name("cmdline").read_bytes())
    return found


def ends_with(code, *words, **options):
    """Returns standard output and standard error."""
    with started(*words, **options) as run:
        answer, progress = run.communicate()
    if run.returncode != code:
        print(progress)
    assert run.returncode == code, f"{words} exited with {run.returncode}, not {code}"
    return answer, progress


def prints_the_reference(count, *words):
    answer, progress = ends_with(0, *words, "--events", count)
    expected = subprocess.check_output(
        f"{sys.executable} -B events.py {count} | {sys.executable} -B reference.py", shell=True, cwd=EXAMPLE, text=True
    )
    assert answer == expected, f"the run printed {answer}"
    print(f"{progress.count('] ok ')} comparisons")


def notices(file, correct, wrong, message, *words):
    """Runs a copy of the example with a mistake in one file."""
    with tempfile.TemporaryDirectory() as folder:
        example = shutil.copytree(EXAMPLE, Path(folder, "inventory"))
        text = (example / file).read_text()
        assert correct in text, f"{file} no longer contains {correct}"
        (example / file).write_text(text.replace(correct, wrong))
        _, progress = ends_with(1, *words, example=example)
    assert message in progress, f"the run failed for another reason: {progress[-1000:]}"


@pytest.fixture
def broker(tmp_path):
    with Broker(tmp_path) as broker:
        yield broker


@pytest.mark.area("lake")
def test_the_lake_prints_the_references_lines_for_20_000_events_also_after_kills():
    prints_the_reference(20_000, *LAKE)


@pytest.mark.area("views")
def test_views_print_the_references_lines_for_20_000_events_also_after_kills():
    prints_the_reference(20_000, *VIEWS)


@pytest.mark.area("views")
def test_the_file_of_the_views_has_at_most_30_lines():
    assert len((EXAMPLE / "views/answers.sql").read_text().splitlines()) <= 30


@pytest.mark.nightly
@pytest.mark.area("views")
def test_a_view_that_adds_late_events_to_a_count_exits_with_1():
    notices("views/answers.sql", "if(hour < counted_in, 0,", "if(false, 0,", "differs from the reference", *VIEWS)


@pytest.mark.area("mistakes")
@pytest.mark.parametrize(
    "words",
    [
        pytest.param([], id="nothing"),
        pytest.param(["delta"], id="unknown architecture"),
        pytest.param(["lake", "--events", "-1"], id="negative count"),
        pytest.param(["lake", "--events", "many"], id="no number"),
        pytest.param(["lake", "--bootstrap-server", "host"], id="no port"),
        pytest.param(["lake", "--command-config", __file__], id="settings without a server"),
        pytest.param(["kappa", "--without-service"], id="kappa without its service"),
        pytest.param(["lake", "--update-pages"], id="pages of one architecture"),
        pytest.param(["serve", "--tiered"], id="serve with a tier"),
        pytest.param(["serve", "--hold-seconds", "0"], id="no time to pay"),
        pytest.param(["lake", "--hold-seconds", "5"], id="holds without the shop"),
    ],
)
def test_invalid_arguments_get_a_message(words):
    _, progress = ends_with(2, *words)

    assert "error: " in progress


@pytest.mark.area("mistakes")
def test_a_query_that_adds_late_events_to_a_count_exits_with_1():
    notices("lake/answers.sql", "if(happened < counted_at, 0, moved)", "moved", "differs from the reference", *LAKE)


@pytest.mark.area("cluster")
@pytest.mark.parametrize(
    "words", [LAKE, pytest.param(VIEWS, marks=[pytest.mark.nightly, pytest.mark.yeoul_only])], ids=["lake", "views"]
)
def test_after_sigterm_an_existing_cluster_has_only_its_earlier_topics(broker, words):
    def admin(command, *words):
        return yeoul(command, "--bootstrap-server", broker.bootstrap, *words).stdout

    admin("topics", "--create", "--topic", "inventory")
    with started(*words, "--bootstrap-server", broker.bootstrap) as run:
        next(line for line in run.stderr if "] ok " in line)
        run.terminate()
        _, progress = run.communicate()

    assert run.returncode == 128 + signal.SIGTERM, f"exit code {run.returncode} after: {progress}"

    left = admin("topics", "--list", "--exclude-internal").split() + admin("consumer-groups", "--list").split()
    assert left == ["inventory"], f"the cluster has {left}"


@pytest.mark.nightly
@pytest.mark.area("tiered")
def test_kappa_replays_a_history_that_is_only_in_the_tier():
    prints_the_reference(20_000, "kappa", "--tiered")


@pytest.mark.nightly
@pytest.mark.area("all")
def test_all_four_print_the_references_lines_also_after_kills():
    prints_the_reference(int(os.environ.get("INVENTORY_EVENTS", 2_000_000)), "all")


@pytest.mark.nightly
@pytest.mark.area("all")
@pytest.mark.parametrize("words", [LAKE, VIEWS], ids=["lake", "views"])
def test_a_single_event_works(words):
    prints_the_reference(1, *words)


@pytest.mark.nightly
@pytest.mark.area("all")
def test_a_service_that_sells_one_item_too_many_exits_with_1():
    correct, wrong = "<= stock.available()", "<= stock.available() + 1"
    notices("reservations/Reservations.java", correct, wrong, "differs from the reference", "lake")
