//! Checks that each operation has its home in `admin`. Kafka's tools, in the crate `tools`, are exempt.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use crate::repository::{root, rust_files};

/// A request with one of these words in its name changes nothing.
const READING_WORDS: [&str; 9] =
    ["Describe", "List", "Fetch", "Get", "Find", "Report", "Metadata", "ApiVersions", "ForLeaderEpoch"];
/// A method of the client changes the cluster if its name starts with one of these verbs.
const CHANGING_VERBS: [&str; 16] = [
    "abort",
    "add",
    "alter",
    "create",
    "delete",
    "elect",
    "expire",
    "fence",
    "put",
    "register",
    "remove",
    "renew",
    "request",
    "skip",
    "unregister",
    "update",
];
/// The changes that are no operation of a user.
const EXCEPTIONS: [&str; 3] = [
    // It passes on the put that `server` has parsed.
    "crates/broker/console/src/topics/put.rs",
    // The demo fills its own broker.
    "crates/yeoul/src/commands/demo",
    // A rebalance sets and removes its own throttles.
    "crates/yeoul/src/commands/rebalance/throttles.rs",
];

/// Returns the files below a folder with their code, without tests and comments.
fn sources(folder: &str) -> Vec<(PathBuf, String)> {
    let mut sources = Vec::new();
    for path in rust_files(&root().join(folder)).into_iter().filter(|path| !path.ends_with("tests.rs")) {
        let text = fs::read_to_string(&path).expect("a source file is text");
        let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
        sources.push((path, code.split_inclusive('\n').filter(|line| !line.trim_start().starts_with("//")).collect()));
    }
    sources
}

/// Returns the pieces of code that build a changing request, such as `DeleteTopicsRequest {` and `.delete_topics(`.
fn changes() -> BTreeSet<String> {
    let mut changes = BTreeSet::new();
    for entry in fs::read_dir(root().join("schemas")).expect("the schemas can be listed") {
        let text = fs::read_to_string(entry.expect("the schemas can be listed").path()).unwrap_or_default();
        for name in text.lines().filter_map(|line| line.strip_prefix("request ")?.split(' ').next()) {
            if !READING_WORDS.iter().any(|word| name.contains(word)) {
                changes.extend([format!("{name} {{"), format!("{name}::default(")]);
            }
        }
    }

    let client =
        ["admin", "erasure"].into_iter().flat_map(|module| sources(&format!("crates/base/client/src/{module}")));
    for (_, code) in client {
        for name in code.split("pub async fn ").skip(1).filter_map(|rest| rest.split(['(', '<']).next()) {
            if name.split('_').next().is_some_and(|verb| CHANGING_VERBS.contains(&verb)) {
                changes.insert(format!(".{name}("));
            }
        }
    }
    changes
}

/// Returns each of these changes in a folder, with its file.
fn uses(folder: &str, changes: &BTreeSet<String>) -> Vec<String> {
    let is_exception = |path: &Path| EXCEPTIONS.iter().any(|exception| path.starts_with(root().join(exception)));
    let mut uses = Vec::new();
    for (path, code) in sources(folder).into_iter().filter(|(path, _)| !is_exception(path)) {
        let found = changes.iter().filter(|change| code.contains(*change));
        uses.extend(found.map(|change| format!("{}: {change}", path.display())));
    }
    uses
}

#[test]
fn the_console_builds_no_request_that_changes_the_cluster() {
    let uses = uses("crates/broker/console/src", &changes());
    assert!(uses.is_empty(), "these belong in an operation of `admin`: {uses:#?}");
}

#[test]
fn a_command_builds_no_changing_request_that_admin_has() {
    let admin = sources("crates/broker/admin/src");
    let all = changes();
    let mut changes = all.clone();
    changes.retain(|change| admin.iter().any(|(_, code)| code.contains(change)));
    assert!(changes.contains("EraseRecordsRequest {") && changes.contains(".create_acls("), "{changes:?}");

    // `admin` and a command can reach one request in two ways: as its message, and by a method of the client.
    let methods = sources("crates/base/client/src/admin");
    let methods = Vec::from_iter(methods.iter().flat_map(|(_, code)| code.split("pub async fn ").skip(1)));
    for body in methods {
        let call = format!(".{}(", body.split(['(', '<']).next().unwrap_or_default());
        let ways = Vec::from_iter(all.iter().filter(|it| **it == call || (it.ends_with('{') && body.contains(*it))));
        if ways.iter().any(|way| changes.contains(*way)) {
            changes.extend(ways.into_iter().cloned());
        }
    }

    let uses = uses("crates/yeoul/src", &changes);
    assert!(uses.is_empty(), "these commands must use the operation of `admin`: {uses:#?}");
}
