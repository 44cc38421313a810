"""tests/nightly gate, with three parts whose commands only exit."""

import contextlib
import re
from pathlib import Path

from tests.harness.broker import REPOSITORY
from tests.harness.checks import check, same
from tests.runner import gate
from tests.runner.build_folder import File
from tests.runner.scripts.clones import run_in_clones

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
    for name in ("data/sql/__main__.py", "data/lag/__main__.py", "harness/slow_disk.py", "unsteady.md", "nightly.tsv"):
        clone.write(f"tests/{name}", "")
    clone.commit()


def started_parts(clone, *parts, **options):
    return sorted(re.findall(r"=== (\S+) writes to", clone.run("tests/nightly", "gate", *parts, **options)))


def resumption(clone):
    """the gate resumes after an interruption, and repeats a part only if its programs or tests have changed"""
    prepare(clone)
    same(started_parts(clone, code=3, INTERRUPT="overload"), ["lag", "overload", "sql"])
    clone.write("README.md", "A page")
    same(started_parts(clone), ["overload"])

    clone.write("tests/data/sql/__main__.py", "# A new check")
    same(started_parts(clone), ["sql"])

    clone.write("crates/built/yeoul-lake", "#!/bin/sh\necho yeoul 2\n")
    same(started_parts(clone, "lag", code=3), ["lag"])


def blockers(clone):
    """a failed part, a failed long run and an unexplained seed each block a release"""
    prepare(clone)
    clone.write("tests/nightly.tsv", "2020-01-01T00:00:00Z\tmacos\tabcdef12\t7\t100%\t1\tfailed\n")
    clone.write(
        "tests/failed-seeds.tsv", "date\tcommit\tvariables\tseed\tsymptom\tcause\n2020\tabcdef12\t-\t7\ta gap\t-\n"
    )
    output = clone.run("tests/nightly", "gate", code=1, FAIL="sql")
    check("block the release: sql, nightly macos, seed 7." in output, output)


def results():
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
        same((history, gate.result_of(rows, "new", unsteady)), (history, expected))


def inputs():
    used = {
        "tests/a/sql/__main__.py": b"from tests.a.lake import tables",
        "tests/a/lake/tables.py": b"from tests.harness.broker import start",
        "tests/a/lake/page.md": b"",
        "tests/harness/broker.py": b"",
    }
    others = dict.fromkeys(
        [
            "tests/a/lake/__main__.py",
            "tests/harness/wire.py",
            "docs/images/demo.png",
            "tests/README.md",
            "tests/gate.tsv",
            "crates/a/lib.rs",
        ],
        b"",
    )
    files = {name: File(content, False) for name, content in (used | others).items()}
    same(gate.input_files("sql", files), set(used))
    same(gate.input_files("kraft", files), {"crates/a/lib.rs"})


def real_parts():
    with contextlib.chdir(REPOSITORY):
        parts = set(gate.nightly("list").split())
        suites = {main.parent.name for main in Path("tests").glob("*/*/__main__.py")}
    same({*gate.OUTSIDE, *gate.ALONE, *gate.UNDER_LOAD, *gate.MINUTES, *gate.SUITES} - parts, set())
    same({suite for part in parts - gate.OUTSIDE for suite in gate.suites_of(part)} - suites, set())


def run(suite):
    run_in_clones(suite, resumption, blockers)
    suite.step("only a pass and a cause, or three passes and a row in unsteady.md, end a failure in the gate", results)
    suite.step("a part of the gate depends on the modules that it imports, and on no page", inputs)
    suite.step("the gate names only parts and suites that exist", real_parts)
