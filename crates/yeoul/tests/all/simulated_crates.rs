//! Checks that a simulation controls the threads, the time and the hash maps of the broker.

use std::fs;
use std::path::{Path, PathBuf};

use crate::repository::rust_files;

/// The crates of the broker that start threads or take locks.
const SIMULATED: [&str; 4] = ["base/tasks", "broker/storage", "broker/quorum", "broker/server"];
/// Parts of the standard library and of tokio whose behavior a seed cannot determine, and their replacements.
const REPLACED: [(&str, &str); 12] = [
    ("std::thread::spawn", "host::threads::spawn"),
    ("std::thread::Builder", "host::threads::spawn"),
    ("std::thread::sleep", "host::threads::sleep"),
    ("std::sync::mpsc::channel", "host::threads::channel"),
    ("parking_lot::", "host::threads"),
    ("SystemTime", "host::Clock"),
    ("use std::sync::Mutex", "host::threads::Mutex"),
    ("std::time::Instant", "host::threads::uptime"),
    ("std::collections::HashMap", "host::HashMap"),
    ("std::collections::HashSet", "host::HashSet"),
    ("tokio::sync::watch", "tasks::watch"),
    ("RandomState", "host::Random"),
];

fn simulated_sources() -> Vec<PathBuf> {
    let crates = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    SIMULATED.iter().flat_map(|name| rust_files(&crates.join(name).join("src"))).collect()
}

/// Returns the lines of a file before its tests, and writes grouped imports such as `std::time::{Duration, Instant}` as
/// single ones.
fn lines(path: &Path) -> Vec<String> {
    let text = fs::read_to_string(path).expect("a source file is text");
    let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    code.lines().flat_map(imports).collect()
}

fn imports(line: &str) -> Vec<String> {
    match line.strip_prefix("use ").and_then(|import| import.split_once('{')) {
        Some((path, names)) => names.split([',', '}']).map(|name| format!("use {path}{}", name.trim())).collect(),
        None => vec![line.to_owned()],
    }
}

#[test]
fn a_simulation_controls_threads_time_and_hash_maps() {
    for source in simulated_sources() {
        for line in lines(&source) {
            let replaced = REPLACED.iter().find(|(banned, _)| line.contains(banned));
            assert_eq!(replaced, None, "{}: {line}", source.display());
        }
    }
}

#[test]
fn select_never_starts_at_a_random_branch() {
    for source in simulated_sources() {
        for pair in lines(&source).windows(2).filter(|pair| pair[0].ends_with("select! {")) {
            assert_eq!(pair[1].trim(), "biased;", "{}", source.display());
        }
    }
}
