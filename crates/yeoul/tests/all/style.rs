//! Checks the style rules of CONTRIBUTING.md that a program can check.

use std::fs;
use std::path::PathBuf;

use crate::repository::{root, rust_files};

const FILE_LINES_MAX: usize = 1000;

/// Returns all Rust files of the crates, the fuzzer and the benchmark driver.
fn sources() -> Vec<(PathBuf, String)> {
    let found = ["crates", "fuzz", "bench/driver"].map(|folder| rust_files(&root().join(folder))).concat();
    assert!(!found.is_empty());
    found.iter().map(|path| (path.clone(), fs::read_to_string(path).expect("sources are text"))).collect()
}

/// Fails if a file contains the word. The word is split in two, so that this file does not contain it.
fn assert_absent(first: &str, second: &str) {
    let word = format!("{first}{second}");
    let files: Vec<PathBuf> =
        sources().into_iter().filter(|(_, text)| text.contains(&word)).map(|(path, _)| path).collect();
    assert!(files.is_empty(), "`{word}` in {files:?}");
}

#[test]
fn no_file_has_1000_lines() {
    for (path, text) in sources() {
        let lines = text.lines().count();
        assert!(lines < FILE_LINES_MAX, "{} has {lines} lines", path.display());
    }
}

#[test]
fn no_test_is_ignored() {
    assert_absent("#[ign", "ore");
}

#[test]
fn no_crate_allows_unsafe_code() {
    assert_absent("allow(unsafe", "_code");
}

#[test]
fn no_code_is_unfinished() {
    assert_absent("todo", "!(");
    assert_absent("unimplemented", "!(");
}
