"""The shared build of .ci/run, with the real Cargo."""

import os
import shutil
import time

GENERATOR = 'fn main() { std::fs::write(std::env::var("OUT_DIR").unwrap() + "/generated.rs", "").unwrap() }'


def in_copy(clone, command, code=0):
    return clone.run("python3", "-m", "tests.runner.build_folder", "ci", "sh", "-c", command, code=code)


def test_another_clone_compiles_only_what_differs(clone):
    """Another clone compiles nothing, unless a file differs, also with the same size and time."""
    clone.write("src/main.rs", 'fn main() { print!("old") }')
    assert "Compiling" in in_copy(clone, "cargo run"), "the first run compiles nothing"
    clone.path = shutil.copytree(clone.path, clone.path.with_name("other"), copy_function=shutil.copy)
    assert "Compiling" not in in_copy(clone, "cargo run"), "the other clone compiles again"
    clone.write("src/main.rs", 'fn main() { print!("new") }')
    assert in_copy(clone, "cargo run -q") == "new"


def test_a_run_sees_no_leftovers(clone):
    """Deleted modules and programs, ignored files, and the changes of an earlier run are gone."""
    clone.write("src/lib.rs", "mod deleted;")
    clone.write("src/deleted.rs", "")
    clone.write("src/bin/old.rs", "fn main() {}")
    clone.write("run/ignored", "")
    clone.commit()
    in_copy(clone, "cargo build --profile checked && $CARGO_TARGET_DIR/checked/old && touch left && echo >src/lib.rs")
    clone.run("rm", "src/deleted.rs", "src/bin/old.rs")
    in_copy(clone, "test ! -e left -a ! -e run -a ! -e $CARGO_TARGET_DIR/checked/old")
    assert "file not found for module" in in_copy(clone, "cargo build", 101), "the build fails for another reason"


def test_code_that_a_build_script_no_longer_generates_is_gone(clone):
    clone.write("src/lib.rs", 'include!(concat!(env!("OUT_DIR"), "/generated.rs"));')
    clone.write("build.rs", GENERATOR)
    in_copy(clone, "cargo build")
    clone.write("build.rs", "fn main() {}")
    in_copy(clone, "cargo build", 101)


def test_a_change_is_compiled_after_the_clock_was_set_back(clone):
    in_copy(clone, "cargo build")
    tomorrow = time.time() + 86_400
    for path in clone.cache.rglob("*"):
        os.utime(path, (tomorrow, tomorrow))
    clone.write("src/lib.rs", "invalid")
    in_copy(clone, "cargo build", 101)


def test_a_run_locks_the_folder_until_its_end(clone):
    in_copy(clone, "flock --nonblock ../lock true", 1)
    clone.run("flock", "--nonblock", clone.cache / "ci/lock", "true")
