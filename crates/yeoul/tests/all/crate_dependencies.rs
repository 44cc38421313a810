//! Checks the dependencies between the crates against the table in ARCHITECTURE.md.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

/// Crates that must not depend on tokio, so that a simulation can drive them.
const WITHOUT_TOKIO: [&str; 13] = [
    "authorizer",
    "quota",
    "sasl",
    "host",
    "protocol",
    "config",
    "storage",
    "metadata",
    "controller",
    "engine",
    "coordinator",
    "replica",
    "kraft",
];

type Dependencies = BTreeMap<String, BTreeSet<String>>;

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn text(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Returns the words between back-ticks.
fn quoted(cell: &str) -> impl Iterator<Item = String> + '_ {
    cell.split('`').skip(1).step_by(2).map(str::to_owned)
}

/// Returns the four cells of a row of the table of crates. The first cell is the crate's name in back-ticks.
fn row(line: &str) -> Option<Vec<&str>> {
    let cells: Vec<&str> = line.trim().trim_matches('|').split('|').map(str::trim).collect();
    (cells.len() == 4 && cells[0].starts_with('`')).then_some(cells)
}

/// Returns the dependencies that ARCHITECTURE.md allows for each crate. "all above" means all previous rows.
fn allowed() -> Dependencies {
    let page = text(&root().join("ARCHITECTURE.md"));
    let mut dependencies = Dependencies::new();
    for cells in page.lines().filter_map(row) {
        let above: BTreeSet<String> = dependencies.keys().cloned().collect();
        let named = quoted(cells[2]).collect();
        let allowed = if cells[2].starts_with("all above") { above } else { named };
        dependencies.insert(quoted(cells[0]).next().expect("the cell starts with a back-tick"), allowed);
    }
    dependencies
}

/// Returns the names of the dependencies in the sections of a manifest that `wanted` selects.
fn dependencies(manifest: &str, wanted: impl Fn(&str) -> bool) -> BTreeSet<String> {
    let mut section = String::new();
    let mut names = BTreeSet::new();
    for line in manifest.lines().map(str::trim) {
        if let Some(title) = line.strip_prefix('[') {
            section = title.trim_end_matches(']').to_owned();
        } else if wanted(&section) && line.contains('=') && !line.starts_with('#') {
            let name = line.split(['.', '=', ' ']).next().expect("split yields at least one part");
            names.insert(name.to_owned());
        }
    }
    names
}

fn manifests() -> BTreeMap<String, String> {
    let crates = fs::read_dir(root().join("crates")).expect("the workspace has a folder crates");
    crates
        .map(|entry| entry.expect("the folder crates can be listed"))
        .filter(|entry| entry.path().join("Cargo.toml").exists())
        .map(|entry| (name(&entry), text(&entry.path().join("Cargo.toml"))))
        .collect()
}

fn name(entry: &fs::DirEntry) -> String {
    entry.file_name().into_string().expect("crates have plain names")
}

#[test]
fn architecture_md_lists_every_crate_and_no_other() {
    let crates: Vec<String> = manifests().into_keys().collect();
    let listed: Vec<String> = allowed().into_keys().collect();
    assert_eq!(crates, listed);
}

#[test]
fn a_crate_depends_only_on_the_crates_that_architecture_md_allows() {
    let allowed = allowed();
    for (name, manifest) in manifests() {
        let used = dependencies(&manifest, |section| section.ends_with("dependencies"));
        let crates = used.into_iter().filter(|used| allowed.contains_key(used));
        let forbidden: Vec<String> = crates.filter(|used| !allowed[&name].contains(used)).collect();
        assert!(forbidden.is_empty(), "{name} must not depend on {forbidden:?}");
    }
}

#[test]
fn crates_that_a_simulation_drives_do_not_depend_on_tokio() {
    let manifests = manifests();
    for name in WITHOUT_TOKIO {
        let used = dependencies(&manifests[name], |section| section == "dependencies");
        assert!(!used.contains("tokio"), "{name} depends on tokio");
    }
}

/// Returns whether a source file below a folder writes to the log.
fn logs(folder: &Path) -> bool {
    let entries = fs::read_dir(folder).expect("a folder can be listed");
    let mut paths = entries.map(|entry| entry.expect("a folder can be listed").path());
    paths.any(|path| if path.is_dir() { logs(&path) } else { text(&path).contains("tracing::") })
}

#[test]
fn every_crate_of_the_server_that_logs_has_a_logger() {
    // The client, the lake and `sim` are not part of the server. In `host`, only the simulated disk logs.
    let crates = manifests().into_keys().filter(|name| !["client", "host", "lake", "sim"].contains(&name.as_str()));
    let logging: Vec<String> = crates.filter(|name| logs(&root().join("crates").join(name).join("src"))).collect();
    assert_eq!(logging, config::LOGGERS);
}

#[test]
fn no_crate_has_a_name_that_says_nothing() {
    for name in manifests().keys() {
        assert!(!["common", "utils", "types", "core", "helpers", "misc"].contains(&name.as_str()), "{name}");
    }
}
