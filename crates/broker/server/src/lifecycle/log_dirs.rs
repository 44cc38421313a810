//! Opens and closes the log directories.

use std::path::{Path, PathBuf};

use config::BrokerConfig;
use host::Host;
use quorum::{LoadedDirectories, LoadedDirectory};
use storage::{LogDir, StorageError};

use super::ServerOptions;
use crate::log_dirs::directories::{ConfiguredDirectory, Directories, OpenDirectory};
use crate::log_dirs::log_settings;
use crate::node::StartError;
use crate::node::memory::MemoryShares;

/// Opens the log directories and the directory of the metadata log, which can be a separate one. A directory with a
/// disk error is marked offline, but an error in the metadata directory fails the start.
pub(super) fn open(
    host: &Host,
    config: &BrokerConfig,
    loaded: &LoadedDirectories,
    options: &ServerOptions,
) -> Result<Directories, StartError> {
    for (path, error) in &loaded.unreadable {
        log_offline(path, error);
    }

    let open = |path: &Path| {
        let identity = loaded.directories.iter().find(|loaded| loaded.path == path);
        identity.map(|identity| (identity.directory_id, open_directory(host, config, identity, options)))
    };

    let metadata_path = &config.node.metadata_log_dir;
    let metadata = open(metadata_path).map_or(Err(StorageError::Closed), |(_, opened)| opened);
    let metadata = metadata.map_err(|error| match error {
        StorageError::Unopened { .. } => StartError::Quorum(error.into()),
        error => error.into(),
    })?;

    let directory = |path: &PathBuf| {
        if path == metadata_path {
            return Ok(ConfiguredDirectory::opened(path, metadata.clone()));
        }
        match open(path) {
            None => Ok(ConfiguredDirectory::offline(None, path)),
            Some((_, Ok(opened))) => Ok(ConfiguredDirectory::opened(path, opened)),
            Some((id, Err(error @ StorageError::Io { .. }))) => {
                log_offline(path, &error);
                Ok(ConfiguredDirectory::offline(Some(id), path))
            }
            Some((_, Err(error))) => Err(error),
        }
    };

    let configured = config.node.log_dirs.iter().map(directory).collect::<Result<_, _>>()?;
    let directories = Directories::new(configured, metadata);

    let checked = directories.online().try_for_each(|opened| check_kind(opened, config.node.roles.witness));
    if let Err(error) = checked {
        let _ = close(&directories, -1);
        return Err(error);
    }
    Ok(directories)
}

/// A witness would discard the logs of a broker, and a broker would take the logs of a witness for complete ones.
fn check_kind(opened: &OpenDirectory, is_witness: bool) -> Result<(), StartError> {
    if opened.dir.is_of_witness() == is_witness {
        return Ok(());
    }
    let path = opened.dir.path().display();
    match (opened.partition_count(), is_witness) {
        (0, _) => Ok(opened.dir.set_of_witness(is_witness)?),
        (_, true) => Err(StartError::Join(format!(
            "{path} has the partitions of a broker, and a witness would discard them. Restore process.roles, or give the witness its own \
             node.id and an empty directory"
        ))),
        (_, false) => Err(StartError::Join(format!(
            "{path} belongs to a witness, and can have records that a broker lacks. Start this node with process.roles=witness, and \
             change its role only while the brokers are in sync"
        ))),
    }
}

fn open_directory(
    host: &Host,
    config: &BrokerConfig,
    identity: &LoadedDirectory,
    options: &ServerOptions,
) -> Result<OpenDirectory, StorageError> {
    let memory = MemoryShares::of(host::memory_bytes());
    let settings = log_settings::of_directory(config, &options.log_dirs, memory);
    let (dir, report) = LogDir::open(host.clone(), &identity.path, settings)?;
    let path = identity.path.display();
    if report.follows_a_crash() {
        tracing::warn!(dir = %path, "this log directory was not shut down cleanly: {report}");
    } else {
        tracing::info!(dir = %path, "{report}");
    }
    Ok(OpenDirectory::new(identity.directory_id, dir))
}

fn log_offline(path: &Path, error: &dyn std::fmt::Display) {
    tracing::error!(
        dir = %path.display(),
        %error,
        "a log directory is offline and its partitions are unavailable: repair the disk or free some space, then restart the \
         broker"
    );
}

/// Closes all log directories and returns the first error. Skips offline directories.
pub(super) fn close(directories: &Directories, broker_epoch: i64) -> Result<(), StorageError> {
    let mut result = Ok(());
    for opened in directories.opened().filter(|opened| opened.dir.failure().is_none()) {
        // A broker without a registration keeps the epoch of its previous process.
        if broker_epoch >= 0 {
            opened.dir.set_broker_epoch(broker_epoch);
        }
        // A log cannot close cleanly in the middle of a truncation.
        let _truncating = opened.truncating.lock();
        result = result.and(opened.dir.close());
    }
    result
}
