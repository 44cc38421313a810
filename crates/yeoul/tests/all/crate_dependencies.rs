//! Checks the dependencies between the crates against the folder rules and the tables in ARCHITECTURE.md.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

use serde::Deserialize;

use crate::repository::root;

/// The folders of `crates/`. A crate may use its own folder and the earlier ones.
const FOLDERS: [&str; 6] = ["base", "rules", "data", "broker", "tools", "yeoul"];
/// Crates outside `rules/` that work without tokio, so that any thread can call them.
const WITHOUT_TOKIO: [&str; 8] = ["config", "decoder", "host", "meter", "protocol", "sasl", "storage", "text"];

/// The crates in `crates/`, by the names of their directories.
static CRATES: LazyLock<BTreeMap<String, Crate>> =
    LazyLock::new(|| packages().iter().filter_map(Crate::of_package).collect());

/// The output of `cargo metadata`.
#[derive(Deserialize)]
struct Metadata {
    packages: Vec<Package>,
}

#[derive(Deserialize)]
struct Package {
    manifest_path: PathBuf,
    dependencies: Vec<Dependency>,
}

#[derive(Deserialize)]
struct Dependency {
    name: String,
    /// `dev`, `build`, or `None` for a normal dependency.
    kind: Option<String>,
    /// The directory, if the dependency is in the workspace.
    path: Option<PathBuf>,
}

/// A crate as Cargo or ARCHITECTURE.md describes it.
struct Crate {
    folder: String,
    uses: BTreeSet<String>,
    tests_use: BTreeSet<String>,
}

impl Crate {
    /// Returns `None` for the fuzzer, which is outside `crates/`, and for the macros inside `sim`.
    fn of_package(package: &Package) -> Option<(String, Crate)> {
        let crates = root().join("crates");
        let directory = package.manifest_path.parent()?.strip_prefix(crates).ok()?;
        let (folder, name) = match directory.iter().map(|part| part.to_str()).collect::<Option<Vec<_>>>()?[..] {
            [name] => (name, name),
            [folder, name] => (folder, name),
            ["base", "sim", "macros"] => return None,
            _ => panic!("{} is too deep for the table of crates", directory.display()),
        };
        let names = |of_tests| package.dependencies.iter().filter(move |used| used.is_of_tests() == of_tests);
        let [uses, tests_use] = [false, true].map(|of_tests| names(of_tests).map(Dependency::short_name).collect());
        Some((name.to_owned(), Crate { folder: folder.to_owned(), uses, tests_use }))
    }

    /// Reads the four cells of a row. The third cell has the form "`a`, `b`; tests: `c`".
    fn of_row(folder: &str, line: &str) -> Option<(String, Crate)> {
        let [name, _, allowed, _] = line.strip_prefix('|')?.strip_suffix('|')?.split('|').collect::<Vec<_>>()[..]
        else {
            return None;
        };
        let (uses, tests_use) = allowed.split_once("; tests:").unwrap_or((allowed, ""));
        let [uses, tests_use] = [uses, tests_use].map(|cell| quoted(cell).collect());
        Some((quoted(name).next()?, Crate { folder: folder.to_owned(), uses, tests_use }))
    }

    fn layer(&self) -> usize {
        let layer = FOLDERS.iter().position(|folder| *folder == self.folder);
        layer.unwrap_or_else(|| panic!("crates/{} is not one of {FOLDERS:?}", self.folder))
    }
}

impl Dependency {
    fn is_of_tests(&self) -> bool {
        self.kind.as_deref() == Some("dev")
    }

    /// Returns the name of the directory for a crate of the workspace, and else the name of the package.
    fn short_name(&self) -> String {
        self.path.as_deref().and_then(|path| path.file_name()?.to_str()).unwrap_or(&self.name).to_owned()
    }
}

fn packages() -> Vec<Package> {
    let arguments = ["metadata", "--format-version=1", "--no-deps", "--offline"];
    let output = Command::new(env!("CARGO")).args(arguments).current_dir(root()).output().expect("Cargo starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice::<Metadata>(&output.stdout).expect("Cargo prints its metadata as JSON").packages
}

fn text(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Returns the words between back-ticks.
fn quoted(cell: &str) -> impl Iterator<Item = String> + '_ {
    cell.split('`').skip(1).step_by(2).map(str::to_owned)
}

/// Returns the crates of ARCHITECTURE.md. The table of each folder has a heading such as "### `base/`".
fn documented() -> BTreeMap<String, Crate> {
    let page = text(&root().join("ARCHITECTURE.md"));
    let tables = page.split("\n### `").skip(1).filter_map(|section| section.split_once("/`"));
    tables.flat_map(|(folder, table)| table.lines().filter_map(move |line| Crate::of_row(folder, line))).collect()
}

/// Returns the names that are crates of the workspace.
fn in_workspace(names: &BTreeSet<String>) -> impl Iterator<Item = &String> {
    names.iter().filter(|name| CRATES.contains_key(*name))
}

/// Returns whether a crate uses a dependency outside its tests, directly or through other crates of the workspace.
fn reaches(name: &str, dependency: &str) -> bool {
    let uses = &CRATES[name].uses;
    uses.contains(dependency) || in_workspace(uses).any(|used| reaches(used, dependency))
}

#[test]
fn architecture_md_lists_every_crate_in_its_folder_and_no_other() {
    let paths = |crates: &BTreeMap<String, Crate>| -> Vec<String> {
        crates.iter().map(|(name, it)| format!("{}/{name}", it.folder)).collect()
    };
    assert_eq!(paths(&CRATES), paths(&documented()));
}

#[test]
fn a_crate_and_its_tests_use_only_the_crates_that_architecture_md_allows() {
    let documented = documented();
    for (name, it) in CRATES.iter() {
        let allowed = &documented[name];
        for used in in_workspace(&it.uses) {
            assert!(allowed.uses.contains(used), "{name} must not use {used}");
        }
        for used in in_workspace(&it.tests_use) {
            let is_allowed = allowed.uses.contains(used) || allowed.tests_use.contains(used);
            assert!(is_allowed, "the tests of {name} must not use {used}");
        }
    }
}

#[test]
fn a_crate_uses_only_its_own_folder_and_earlier_ones() {
    for (name, it) in CRATES.iter() {
        for used in in_workspace(&it.uses) {
            assert!(CRATES[used].layer() <= it.layer(), "{name} in {}/ must not use {used}", it.folder);
        }
    }
}

#[test]
fn rules_know_no_runtime_clock_disk_or_socket() {
    for (name, it) in CRATES.iter().filter(|(_, it)| it.folder == "rules") {
        assert!(!it.tests_use.contains("tokio"), "the tests of {name} use tokio");
        for impure in ["tokio", "host", "net"] {
            assert!(!reaches(name, impure), "{name} depends on {impure}");
        }
    }
}

#[test]
fn crates_that_any_thread_can_call_do_not_depend_on_tokio() {
    for name in WITHOUT_TOKIO {
        assert!(!reaches(name, "tokio"), "{name} depends on tokio");
    }
}

#[test]
fn the_tools_and_their_tests_use_neither_the_server_nor_the_console() {
    let tools = &CRATES["tools"];
    for used in in_workspace(&tools.uses).chain(in_workspace(&tools.tests_use)) {
        for forbidden in ["server", "console"] {
            assert!(used != forbidden && !reaches(used, forbidden), "the tools get {forbidden} from {used}");
        }
    }
}

#[test]
fn every_crate_of_the_server_that_logs_has_a_logger() {
    // The client, the lake and `sim` are not part of the server. In `host`, only the simulated disk logs.
    // A logger applies to all names that start with its own, so `yeoul` includes `yeoul_tools`.
    let without_logger = ["client", "host", "lake", "sim", "tools"];
    let logging = CRATES.iter().filter(|(_, it)| it.uses.contains("tracing")).map(|(name, _)| name.as_str());
    assert_eq!(logging.filter(|name| !without_logger.contains(name)).collect::<Vec<_>>(), config::LOGGERS);
}

#[test]
fn no_crate_has_a_name_that_says_nothing() {
    for name in CRATES.keys() {
        assert!(!["common", "utils", "types", "core", "helpers", "misc"].contains(&name.as_str()), "{name}");
    }
}
