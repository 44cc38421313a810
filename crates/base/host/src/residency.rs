//! Finds out which parts of files are in the page cache.
//!
//! The system calls for this (`cachestat`, `mincore`) need `unsafe` code, and reading the files would change the
//! result. So this module runs `fincore` from util-linux. Without that program, the result is unknown.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Number of files for each call of `fincore`.
const FILES_AT_ONCE: usize = 256;

/// Returns how many bytes of each file are in the page cache.
/// `None` for a missing file, or if the system does not report it.
pub(crate) fn resident_bytes(paths: &[PathBuf]) -> Vec<Option<u64>> {
    paths.chunks(FILES_AT_ONCE).flat_map(ask).collect()
}

fn ask(paths: &[PathBuf]) -> Vec<Option<u64>> {
    let exists: Vec<bool> = paths.iter().map(|path| path.exists()).collect();
    let existing: Vec<&Path> =
        paths.iter().zip(&exists).filter(|(_, exists)| **exists).map(|(path, _)| path.as_path()).collect();

    let answers = fincore(&existing).filter(|answers| answers.len() == existing.len());
    let mut answers = answers.unwrap_or_default().into_iter();
    exists.into_iter().map(|exists| if exists { answers.next() } else { None }).collect()
}

/// Runs `fincore`, which prints one line for each file, in the same order.
/// If a file was removed in the meantime, the result is unusable.
fn fincore(paths: &[&Path]) -> Option<Vec<u64>> {
    if paths.is_empty() {
        return Some(Vec::new());
    }
    let output = Command::new("fincore")
        .args(["--bytes", "--noheadings", "--raw", "--output", "RES", "--"])
        .args(paths)
        .stdin(Stdio::null())
        .stderr(Stdio::null())
        .output()
        .ok()?;
    numbers(&String::from_utf8_lossy(&output.stdout))
}

fn numbers(text: &str) -> Option<Vec<u64>> {
    text.lines().map(|line| line.trim().parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fincore_finds_a_new_file_in_the_page_cache_if_it_is_installed() {
        let dir = tempfile::tempdir_in(env!("CARGO_MANIFEST_DIR")).unwrap();
        let there = dir.path().join("a file");
        let absent = dir.path().join("absent");
        std::fs::write(&there, vec![7; 100_000]).unwrap();
        let found = resident_bytes(&[absent.clone(), there, absent]);
        assert_eq!((found[0], found[2]), (None, None));
        let is_installed = Command::new("fincore").arg("--version").output().is_ok();
        // A page has up to 64 KiB.
        assert_eq!(found[1].map(|resident| (100_000..=131_072).contains(&resident)), is_installed.then_some(true));
    }

    #[test]
    fn output_without_numbers_is_rejected() {
        assert_eq!(numbers("4096\n0\n"), Some(vec![4096, 0]));
        assert_eq!(numbers("fincore: failed"), None);
    }
}
