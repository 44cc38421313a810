"""tests/nightly gate, with three parts whose commands only exit."""

import contextlib
import re
from pathlib import Path

from tests.harness.broker import REPOSITORY
from tests.runner import gate
from tests.runner.build_folder import File

# With INTERRUPT, the suite `overload` interrupts the gate, whose process id the build has noted.
RUN = """#!/bin/sh
[ "$1" != alone ] || echo $PPID >"$YEOUL_CACHE/pid"
[ "$1" != "${INTERRUPT:-}" ] || { kill "$(cat "$YEOUL_CACHE/pid")"; exec sleep 900; }
[ "$1" != "${FAIL:-}" ]
"""
ARCHIVE = '#!/bin/sh\nmkdir -p "$2" && tar --create --gzip --file "$2/yeoul.tar.gz" --directory crates built\n'


def prepare(clone):
    script = (clone.path / "tests/nightly").read_text()
    clone.write("tests/nightly", re.sub(r"^parts=.*", "parts=(sql lag overload macos)", script, flags=re.M))
    clone.write("tests/run", RUN)
    clone.write("packaging/archive", ARCHIVE)
    for program in ("yeoul", "yeoul-lake"):
        clone.write(f"crates/built/{program}", "#!/bin/sh\necho yeoul 1\n")
    for name in ("data/sql/queries.py", "data/lag/queries.py", "harness/slow_disk.py", "unsteady.md", "nightly.tsv"):
        clone.write(f"tests/{name}", "")
    clone.commit()


def started_parts(clone, *parts, **options):
    return sorted(re.findall(r"=== (\S+) writes to", clone.run("tests/nightly", "gate", *parts, **options)))


def test_the_gate_resumes_and_repeats_only_changed_parts(clone):
    """The gate resumes after an interruption, and repeats a part only if its programs or tests have changed."""
    prepare(clone)
    assert started_parts(clone, code=3, INTERRUPT="overload") == ["lag", "overload", "sql"]
    clone.write("README.md", "A page")
    assert started_parts(clone) == ["overload"]

    clone.write("tests/data/sql/queries.py", "# A new check")
    assert started_parts(clone) == ["sql"]

    clone.write("crates/built/yeoul-lake", "#!/bin/sh\necho yeoul 2\n")
    assert started_parts(clone, "lag", code=3) == ["lag"]


def test_a_failed_part_a_failed_long_run_and_an_unexplained_seed_each_block_a_release(clone):
    prepare(clone)
    clone.write("tests/nightly.tsv", "2020-01-01T00:00:00Z\tmacos\tabcdef12\t7\t100%\t1\tfailed\n")
    clone.write(
        "tests/failed-seeds.tsv", "date\tcommit\tvariables\tseed\tsymptom\tcause\n2020\tabcdef12\t-\t7\ta gap\t-\n"
    )
    output = clone.run("tests/nightly", "gate", code=1, FAIL="sql")
    assert "block the release: sql, nightly macos, seed 7." in output, output


def test_only_a_pass_and_a_cause_or_three_passes_and_a_row_in_unsteady_md_end_a_failure_in_the_gate():
    """Each run is a word: an old pass, a pass, a failure, a failure with a cause, or no result."""
    runs = {
        "old": ("old", "passed", "-"),
        "pass": ("new", "passed", "-"),
        "fail": ("new", "failed", "-"),
        "old-fail": ("old", "failed", "-"),
        "fixed": ("old", "failed", "A wrong page"),
        "none": ("new", "not run", "-"),
    }
    listed = "| `tests/nightly gate sql` | Seen once, at `abcdef12` |"
    for history, unsteady, expected in [
        ("", "", "never ran"),
        ("old", "", "outdated"),
        ("none", "", "not run"),
        ("fixed", "", "failed"),
        ("fixed old", "", "outdated"),
        ("fixed pass", "", "passed"),
        ("old-fail pass", "", "unexplained"),
        ("pass fail none", listed, "failed"),
        ("fail pass pass", listed, "unexplained"),
        ("fail pass pass pass", listed.replace("abcdef12", "12345678"), "unexplained"),
        ("fail pass pass pass", listed, "passed"),
    ]:
        rows = [
            gate.Run("", "sql", "abcdef12", inputs, 1, 1, result, cause)
            for inputs, result, cause in map(runs.get, history.split())
        ]
        assert (history, gate.result_of(rows, "new", unsteady)) == (history, expected)


def test_a_part_of_the_gate_depends_on_the_modules_that_it_imports_and_on_no_page():
    used = {
        "tests/a/sql/queries.py": b"from tests.a.lake import tables",
        "tests/a/lake/tables.py": b"from tests.harness.broker import start",
        "tests/a/lake/page.md": b"",
        "tests/harness/broker.py": b"",
    }
    others = dict.fromkeys(
        [
            "tests/a/lake/queries.py",
            "tests/harness/wire.py",
            "docs/images/demo.png",
            "tests/README.md",
            "tests/gate.tsv",
            "crates/a/lib.rs",
        ],
        b"",
    )
    files = {name: File(content, False) for name, content in (used | others).items()}
    assert gate.input_files("sql", files) == set(used)
    assert gate.input_files("kraft", files) == {"crates/a/lib.rs"}


def test_the_gate_names_only_parts_and_suites_that_exist():
    with contextlib.chdir(REPOSITORY):
        parts = set(gate.nightly("list").split())
        suites = {package.parent.name for package in Path("tests").glob("*/*/__init__.py")}
    assert {*gate.OUTSIDE, *gate.ALONE, *gate.UNDER_LOAD, *gate.MINUTES, *gate.SUITES} - parts == set()
    assert {suite for part in parts - gate.OUTSIDE for suite in gate.suites_of(part)} - suites == set()
