"""The commands with which users build the programs."""

import functools
import json
import os
import shutil
import subprocess

from tests.harness.broker import REPOSITORY


def compilations(*command):
    """{(crate, hash of its features, settings and dependencies)} that a command of Cargo would compile in a new clone."""
    # Only the unstable unit graph shows this without a build.
    graph = subprocess.check_output(
        ["cargo", *command, "--locked", "--unit-graph", "-Zunstable-options"],
        cwd=REPOSITORY,
        env=os.environ | {"RUSTC_BOOTSTRAP": "1"},
    )
    units = json.loads(graph)["units"]

    @functools.cache
    def identity(index):
        unit = units[index]
        settings = [unit["pkg_id"], unit["mode"], unit["features"], unit["profile"] | {"name": ""}]
        dependencies = frozenset(identity(one["index"]) for one in unit["dependencies"])
        return unit["target"]["name"], hash((str(settings), dependencies))

    return {identity(index) for index in range(len(units))}


def test_the_tests_reuse_all_that_the_demo_has_compiled():
    demo = compilations("build", "--bin", "yeoul")
    assert sorted(name for name, _ in demo - compilations("test", "--workspace")) == []
    assert "parquet" not in dict(demo), "the demo waits for the libraries of the lake"


def test_packaging_install_copies_both_programs_and_bench_run_refuses_one_that_is_not_optimized(clone):
    for script in ("packaging/install", "bench/run"):
        (clone.path / script).parent.mkdir()
        shutil.copy(REPOSITORY / script, clone.path / script)
    for program in ("yeoul", "yeoul-lake"):
        clone.write(f"src/bin/{program}.rs", 'fn main() { println!("yeoul 0.1.0 (not optimized)") }')

    clone.run("packaging/install", "--root", code=2)
    clone.run("packaging/install", "--debug", "--root", "my tools", CARGO_TARGET_DIR="my builds")
    assert sorted(os.listdir(clone.path / "my tools/bin")) == ["yeoul", "yeoul-lake"]

    assert "cargo build --release" in clone.run("bench/run", code=2, BEFORE="my tools/bin/yeoul"), (
        "bench/run names no remedy"
    )
