//! Formats the log directories of a node that needs no `yeoul storage format`.

use std::path::Path;
use std::sync::Arc;

use config::BrokerConfig;
use host::{DirEntry, Disk, Host};
use net::{Sockets, TcpSockets};
use protocol::Uuid;
use quorum::{Formatting, VerifyError};
use server::Replacement;
use storage::files::{meta_properties, names};

use super::{denied_hint, listed};

/// Formats the log directories, if they are not formatted yet.
/// An empty node of a running cluster may have lost its volume, so it must pass the checks of `--replace` first.
pub async fn format_or_replace(
    host: &Host,
    config: &BrokerConfig,
    cluster_id: Option<String>,
    replacement: Replacement,
) -> Result<(), String> {
    let log_dirs = &config.node.log_dirs;
    // An interrupted check leaves its copy of the metadata log.
    let mut folders = log_dirs.iter().flat_map(|dir| folders_without_identity(&*host.disk, dir));
    let is_empty = folders.all(|folder| folder == names::METADATA_DIR);

    if let Some(id) = &cluster_id
        && is_empty
        && is_formatted(host, config) == Ok(false)
    {
        let sockets: Arc<dyn Sockets> = Arc::new(TcpSockets);
        let checked = server::check_empty_node(host, &sockets, config, id, replacement).await;
        checked.map_err(|error| format!("{error}{}", denied_hint(log_dirs)))?;
    }
    format_standalone(host, config, cluster_id)
        .map_err(|reason| format!("{}: {reason}{}", listed(log_dirs), denied_hint(log_dirs)))
}

/// Formats the log directories of a broker without a properties file, if they are not formatted yet.
pub fn format_standalone(host: &Host, config: &BrokerConfig, cluster_id: Option<String>) -> Result<(), String> {
    let node = &config.node;
    if is_formatted(host, config)? {
        return Ok(());
    }

    config.check_names_log_dirs().map_err(|error| error.to_string())?;
    for dir in node.log_dirs.iter() {
        refuse_lost_identity(&*host.disk, dir)?;
    }
    let cluster_id = match cluster_id {
        Some(id) => id,
        None => new_cluster_id(host, config)?,
    };

    // Another broker may format the directories at the same time.
    let locks: Result<Vec<_>, _> = node.log_dirs.iter().map(|dir| storage::lock(host, dir)).collect();
    let _locks = locks.map_err(|error| error.to_string())?;
    if is_formatted(host, config)? {
        return Ok(());
    }

    let formatting = Formatting::of(config, cluster_id);
    // `format` rejects directories of another node or cluster and does not change them.
    quorum::format(host, &formatting, false).map(drop).map_err(|error| error.to_string())
}

fn is_formatted(host: &Host, config: &BrokerConfig) -> Result<bool, String> {
    let node = &config.node;
    match quorum::load_directories(host, &node.log_dirs, &node.metadata_log_dir, node.id) {
        Ok(_) => Ok(true),
        Err(VerifyError::NotFormatted(_) | VerifyError::Damaged(_) | VerifyError::File(_)) => Ok(false),
        Err(error) => Err(error.to_string()),
    }
}

/// Fails for a directory that has records, but no valid `meta.properties`.
/// With a new directory id, its partitions would stay offline.
fn refuse_lost_identity(disk: &dyn Disk, dir: &Path) -> Result<(), String> {
    if folders_without_identity(disk, dir).is_empty() {
        return Ok(());
    }

    Err(format!(
        "the directory has records, but {} is missing or unreadable. Nothing was changed. Restore this file, or write it again: \
         see docs/how-to/operate/repair.md#a-lost-metaproperties",
        dir.join(meta_properties::NAME).display()
    ))
}

/// Returns the folders of the partitions with records, if their log directory has no valid `meta.properties`.
fn folders_without_identity(disk: &dyn Disk, dir: &Path) -> Vec<String> {
    if matches!(meta_properties::load(disk, &dir.join(meta_properties::NAME)), Ok(Some(_))) {
        return Vec::new();
    }

    let list = |dir: &Path| disk.list(dir).unwrap_or_default().into_iter();
    let is_segment = |file: DirEntry| file.name.ends_with(names::LOG) && file.len > 0;
    let folders = list(dir).map(|folder| folder.name);
    folders.filter(|name| names::partition_in(name).is_some() && list(&dir.join(name)).any(is_segment)).collect()
}

/// Only the single voter of a cluster may choose its id. Otherwise each node would choose another id.
fn new_cluster_id(host: &Host, config: &BrokerConfig) -> Result<String, String> {
    if !config.node.voters.iter().map(|voter| voter.id).eq([config.node.id]) {
        return Err("the directory is not formatted, and all nodes of a cluster need the same cluster id. Run `yeoul storage format`, \
                    or set the variable CLUSTER_ID and add `--environment`".to_owned());
    }

    let mut bytes = [0; 16];
    host.random.fill(&mut bytes);
    Ok(Uuid::from_random(bytes).to_string())
}

#[cfg(test)]
mod tests {
    use host::RealDisk;

    use super::*;
    use crate::commands::server::read_config;

    #[test]
    fn only_a_single_voter_chooses_a_cluster_id() {
        let with_voters = |voters| {
            let mut properties = BrokerConfig::standalone(Path::new("/data"));
            properties.set("controller.quorum.voters", voters);
            new_cluster_id(&Host::real(), &read_config(&properties).unwrap().0)
        };
        assert!(with_voters("1@a:9093").is_ok());
        assert!(with_voters("1@a:9093,2@b:9093,3@c:9093").unwrap_err().contains("CLUSTER_ID"));
    }

    #[test]
    fn only_a_directory_without_records_may_lack_its_identity() {
        let dir = tempfile::tempdir().unwrap();
        let segment = dir.path().join("t-0").join(names::of_offset(0, names::LOG));
        std::fs::create_dir(dir.path().join("t-0")).unwrap();
        for (bytes, is_refused) in [("", false), ("a batch", true)] {
            std::fs::write(&segment, bytes).unwrap();
            assert_eq!(refuse_lost_identity(&RealDisk::DURABLE, dir.path()).is_err(), is_refused);
        }
    }
}
