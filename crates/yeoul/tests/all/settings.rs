//! Checks that the code uses every setting that is marked as supported.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use config::{Scope, Setting, setting, settings};

fn crates() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Collects all Rust files below a directory.
fn sources(dir: &Path, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(dir).unwrap_or_else(|error| panic!("{}: {error}", dir.display())) {
        let path = entry.expect("the directory can be read").path();
        if path.is_dir() {
            sources(&path, found);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            found.push(path);
        }
    }
}

fn text(paths: &[PathBuf]) -> String {
    let read = |path: &PathBuf| fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    paths.iter().map(read).collect()
}

/// Returns the code that uses settings, without tests.
fn users() -> String {
    let mut found = Vec::new();
    for name in ["tls", "storage", "controller", "coordinator", "quorum", "server", "yeoul", "lake"] {
        sources(&crates().join(name).join("src"), &mut found);
    }
    found.retain(|path| !path.ends_with("tests.rs"));
    let mut rules = Vec::new();
    sources(&crates().join("config/src/broker"), &mut rules);
    rules.retain(|path| !path.ends_with("sections.rs") && !path.ends_with("tests.rs"));
    found.extend(rules);
    text(&found)
}

/// Returns the code that stores settings in fields.
fn fields() -> String {
    text(&["broker/sections.rs", "topic.rs"].map(|name| crates().join("config/src").join(name)))
}

/// Returns the field of each setting. The documentation of the field starts with the setting's key.
fn field_by_key(code: &str) -> BTreeMap<&str, &str> {
    let mut fields = BTreeMap::new();
    let mut key = None;
    for line in code.lines().map(str::trim) {
        if let Some(doc) = line.strip_prefix("///") {
            key = key.or_else(|| doc.trim().strip_prefix('`')?.split('`').next());
        } else if let Some(field) = line.strip_prefix("pub ").and_then(|rest| rest.split_once(':')) {
            if let Some(key) = key.take() {
                fields.insert(key, field.0);
            }
        } else {
            key = None;
        }
    }
    fields
}

/// Returns whether the code reads a field with this name.
fn reads(code: &str, field: &str) -> bool {
    let ends = |rest: &str| !rest.starts_with(|c: char| c.is_alphanumeric() || c == '_');
    code.match_indices(&format!(".{field}")).any(|(at, found)| ends(&code[at + found.len()..]))
}

#[test]
fn every_supported_setting_is_used() {
    let (users, fields) = (users(), fields());
    let field_by_key = field_by_key(&fields);
    assert!(field_by_key.len() > 50, "{}", field_by_key.len());
    let quoted = |code: &str, key: &str| code.contains(&format!("\"{key}\""));
    let is_used = |row: &&Setting| match field_by_key.get(row.name) {
        Some(field) => reads(&users, field),
        None => quoted(&users, row.name),
    };
    let unused: Vec<&str> =
        settings(Scope::Topic).iter().filter(|row| row.supported && !is_used(row)).map(|row| row.name).collect();
    assert_eq!(unused, [""; 0], "unused settings of topics");
    let of_topics = |row: &&Setting| {
        let is_synonym = |topic: &Setting| topic.supported && topic.synonyms.contains(&row.name);
        settings(Scope::Topic).iter().any(is_synonym)
    };
    // `config::validate_group_configs` derives these names from the settings of groups.
    let limits_groups = |row: &&Setting| {
        let Some((kind, rest)) = row.name.strip_prefix("group.").and_then(|rest| rest.split_once('.')) else {
            return false;
        };
        let Some(rest) = rest.strip_prefix("min.").or(rest.strip_prefix("max.")) else { return false };
        let names = [format!("{kind}.{rest}"), format!("{kind}.num.{rest}")];
        names.iter().filter_map(|name| setting(Scope::Group, name)).any(|row| row.supported)
    };
    let unused: Vec<&str> = settings(Scope::Broker)
        .iter()
        .filter(|row| row.supported && !of_topics(row) && !limits_groups(row) && !is_used(row))
        .map(|row| row.name)
        .collect();
    assert_eq!(unused, [""; 0], "unused settings of brokers");
}

#[test]
fn a_topic_setting_and_its_broker_synonyms_are_both_supported_or_not() {
    for row in settings(Scope::Topic) {
        for name in row.synonyms {
            let broker = setting(Scope::Broker, name).expect("the synonym of a topic setting is a broker setting");
            assert_eq!(broker.supported, row.supported, "{} and {name}", row.name);
        }
    }
}
