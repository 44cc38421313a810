//! `yeoul storage info`.

use std::io::Write;
use std::path::{Path, PathBuf};

use ::config::BrokerConfig;
use host::Host;
use storage::files::meta_properties::{self, MetaProperties};
use storage::files::names;

use serde_json::json;

use super::directories;
use crate::terminal::failure::Failure;
use crate::terminal::output::Print;
use crate::terminal::table::{Output, Table};

/// The state of a log directory's path.
#[derive(Clone, Debug, PartialEq, Eq)]
enum DirectoryState {
    Missing,
    NotADirectory,
    NotFormatted,
    Formatted(MetaProperties),
    Unreadable(String),
}

/// Prints the metadata and the problems of the log directories. Fails if there are problems. A directory that only
/// needs a recovery has no problem: scripts use the exit code to decide whether to format.
pub fn run(host: &Host, config: &BrokerConfig, output: Output, out: &mut impl Write) -> Result<(), Failure> {
    let mut paths = directories(config);
    paths.sort();
    let found: Vec<(PathBuf, DirectoryState)> = paths
        .into_iter()
        .map(|path| {
            let found = look(host, &path);
            (path, found)
        })
        .collect();
    let unrecovered: Vec<&Path> =
        found.iter().map(|(path, _)| path.as_path()).filter(|path| needs_recovery(host, path)).collect();

    let (report, problems) = report(&found);
    match output {
        Output::Text => out.write_text(format_args!("{report}{}", recovery_advice(&unrecovered)))?,
        Output::Json => out.write_text(table(&found, &unrecovered).show(output))?,
    }
    if problems > 0 { Err(Failure::Reported) } else { Ok(()) }
}

fn look(host: &Host, path: &Path) -> DirectoryState {
    if !path.is_dir() {
        return if path.exists() { DirectoryState::NotADirectory } else { DirectoryState::Missing };
    }
    match meta_properties::load(&*host.disk, &path.join(meta_properties::NAME)) {
        Ok(Some(properties)) => DirectoryState::Formatted(properties),
        Ok(None) => DirectoryState::NotFormatted,
        Err(error) => DirectoryState::Unreadable(error.to_string()),
    }
}

/// Returns whether a Yeoul broker crashed here, and neither a broker nor a recovery has run since.
fn needs_recovery(host: &Host, path: &Path) -> bool {
    host.disk.exists(&path.join(names::JOURNAL_DIR)) && storage::lock(host, path).is_ok()
}

fn recovery_advice(unrecovered: &[&Path]) -> String {
    let lines: Vec<String> = unrecovered
        .iter()
        .map(|path| path.display())
        .map(|path| format!("{path}: before you start Apache Kafka, run `yeoul storage recover --log-dir {path}`"))
        .collect();
    section("Not closed cleanly:", "Not closed cleanly:", &lines)
}

/// Returns the text of Kafka's tool and the number of problems.
fn report(found: &[(PathBuf, DirectoryState)]) -> (String, usize) {
    let is_there = |found: &DirectoryState| !matches!(found, DirectoryState::Missing | DirectoryState::NotADirectory);
    let there: Vec<String> =
        found.iter().filter(|(_, found)| is_there(found)).map(|(path, _)| path.display().to_string()).collect();
    let properties: Vec<&MetaProperties> = found.iter().filter_map(|(_, found)| formatted(found)).collect();
    let mut problems: Vec<String> = found.iter().filter_map(|(path, found)| problem(path, found)).collect();
    problems.extend(mismatches(&properties));

    let mut text = section("Found log directory:", "Found log directories:", &there);
    if let Some(first) = properties.first() {
        text.push_str(&format!("Found metadata: {}\n\n", metadata(first)));
    }
    text.push_str(&section("Found problem:", "Found problems:", &problems));
    (text, problems.len())
}

/// Returns a row for each directory. A directory with another cluster or node ID than the first has a problem.
fn table(found: &[(PathBuf, DirectoryState)], unrecovered: &[&Path]) -> Table {
    let mut table = Table::new(&["LogDir", "ClusterId", "NodeId", "DirectoryId", "Problem", "NeedsRecovery"]);
    let first = found.iter().find_map(|(_, found)| formatted(found));
    for (path, found) in found {
        let properties = formatted(found);
        let both: Vec<&MetaProperties> = first.into_iter().chain(properties).collect();
        let problem = problem(path, found).or_else(|| mismatches(&both).pop());
        table.add([
            json!(path),
            json!(properties.map(|it| &it.cluster_id)),
            json!(properties.map(|it| it.node_id)),
            json!(properties.and_then(|it| it.directory_id).map(|id| id.to_string())),
            json!(problem),
            json!(unrecovered.contains(&path.as_path())),
        ]);
    }
    table
}

fn formatted(found: &DirectoryState) -> Option<&MetaProperties> {
    match found {
        DirectoryState::Formatted(properties) => Some(properties),
        _ => None,
    }
}

fn problem(path: &Path, found: &DirectoryState) -> Option<String> {
    let path = path.display();
    match found {
        DirectoryState::Missing => Some(format!("{path} does not exist")),
        DirectoryState::NotADirectory => Some(format!("{path} is not a directory")),
        DirectoryState::NotFormatted => Some(format!("{path} is not formatted.")),
        DirectoryState::Unreadable(why) => Some(format!("Error loading {path}/{}: {why}", meta_properties::NAME)),
        DirectoryState::Formatted(_) => None,
    }
}

/// Compares each directory with the first.
fn mismatches(all: &[&MetaProperties]) -> Vec<String> {
    let Some((first, others)) = all.split_first() else { return Vec::new() };
    let mismatch = |other: &&MetaProperties| {
        let of = |kind| format!("Mismatched {kind} IDs between storage directories.");
        if first.cluster_id != other.cluster_id {
            Some(of("cluster"))
        } else if first.node_id != other.node_id {
            Some(of("node"))
        } else {
            None
        }
    };
    others.iter().filter_map(mismatch).collect()
}

fn metadata(properties: &MetaProperties) -> String {
    let id = properties.directory_id.map_or(String::new(), |id| format!("directory.id={id}, "));
    let MetaProperties { cluster_id, node_id, .. } = properties;
    format!("{{cluster.id={cluster_id}, {id}node.id={node_id}, version=1}}")
}

fn section(one: &str, many: &str, lines: &[String]) -> String {
    let title = match lines.len() {
        0 => return String::new(),
        1 => one,
        _ => many,
    };
    let lines: String = lines.iter().map(|line| format!("  {line}\n")).collect();
    format!("{title}\n{lines}\n")
}

#[cfg(test)]
mod tests {
    use protocol::Uuid;

    use super::*;

    fn of(cluster: &str, node_id: i32) -> DirectoryState {
        let cluster_id = cluster.to_owned();
        DirectoryState::Formatted(MetaProperties {
            cluster_id,
            node_id,
            directory_id: Some(Uuid::METADATA_TOPIC_ID),
            is_from_zookeeper: false,
        })
    }

    fn report_of(found: &[(&str, DirectoryState)]) -> (String, usize) {
        report(&found.iter().map(|(path, found)| (PathBuf::from(path), found.clone())).collect::<Vec<_>>())
    }

    #[test]
    fn directories_without_problems_are_listed_with_their_metadata() {
        let expected = "Found log directories:\n  /a\n  /b\n\n\
                        Found metadata: {cluster.id=x, directory.id=AAAAAAAAAAAAAAAAAAAAAQ, node.id=1, version=1}\n\n";
        assert_eq!(report_of(&[("/a", of("x", 1)), ("/b", of("x", 1))]), (expected.to_owned(), 0));
    }

    #[test]
    fn missing_and_unformatted_directories_are_problems() {
        let expected = "Found log directory:\n  /a\n\nFound problems:\n  /a is not formatted.\n  /b does not exist\n\n";
        let found = [("/a", DirectoryState::NotFormatted), ("/b", DirectoryState::Missing)];
        assert_eq!(report_of(&found), (expected.to_owned(), 2));
        let expected = "Found problem:\n  /f is not a directory\n\n";
        assert_eq!(report_of(&[("/f", DirectoryState::NotADirectory)]), (expected.to_owned(), 1));
    }

    #[test]
    fn a_directory_that_needs_a_recovery_is_listed_with_the_command() {
        let expected =
            "Not closed cleanly:\n  /a: before you start Apache Kafka, run `yeoul storage recover --log-dir /a`\n\n";
        assert_eq!(recovery_advice(&[Path::new("/a")]), expected);
        assert_eq!(recovery_advice(&[]), "");
        let found = [(PathBuf::from("/a"), of("x", 1)), (PathBuf::from("/b"), of("x", 1))];
        let rows = table(&found, &[Path::new("/a")]).json();
        assert_eq!((&rows[0]["needsRecovery"], &rows[1]["needsRecovery"]), (&json!(true), &json!(false)));
    }

    #[test]
    fn directories_of_different_clusters_or_nodes_are_a_problem() {
        let problem = |other| report_of(&[("/a", of("x", 1)), ("/b", other)]);
        assert!(problem(of("y", 2)).0.ends_with("Mismatched cluster IDs between storage directories.\n\n"));
        assert!(problem(of("x", 2)).0.ends_with("Mismatched node IDs between storage directories.\n\n"));
        assert_eq!(problem(of("x", 2)).1, 1);
        let found = [of("x", 1), DirectoryState::NotFormatted, of("x", 2)].map(|it| (PathBuf::from("/a"), it));
        let json = table(&found, &[]).json();
        let id = "AAAAAAAAAAAAAAAAAAAAAQ";
        let row = |node: Option<i32>, problem| {
            json!({
                "logDir": "/a", "clusterId": node.map(|_| "x"), "nodeId": node, "directoryId": node.map(|_| id),
                "problem": problem, "needsRecovery": false,
            })
        };
        let different = "Mismatched node IDs between storage directories.";
        assert_eq!(
            json,
            json!([row(Some(1), None), row(None, Some("/a is not formatted.")), row(Some(2), Some(different))])
        );
    }
}
