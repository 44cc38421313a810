//! Reads `meta.properties` of all log directories, and checks that they belong to the same node and cluster.

use std::path::{Path, PathBuf};

use host::{Disk, Host};
use metadata::DirectoryId;
use protocol::Uuid;
use storage::files::meta_properties::{self, MetaProperties};
use storage::files::{FileError, names};
use thiserror::Error;

/// The log directories do not belong together or to this node. The messages are Apache Kafka's, where it has the check.
#[derive(Debug, Error)]
pub enum VerifyError {
    /// A directory is not formatted.
    #[error(
        "No `meta.properties` found in {} (have you run `yeoul storage format`?)", .0.display()
    )]
    NotFormatted(PathBuf),
    /// A directory belongs to another cluster.
    #[error("Invalid cluster.id in: {}. Expected {expected}, but read {found}", path.display())]
    ClusterId {
        /// The file.
        path: PathBuf,
        /// The expected cluster id.
        expected: String,
        /// The cluster id in the file.
        found: String,
    },
    /// A directory belongs to another node.
    #[error(
        "Stored node id {found} doesn't match previous node id {expected} in {}. If you moved your data, make sure your \
         configured node id matches. If you intend to create a new node, you should remove all data in your data \
         directories.", path.display()
    )]
    NodeId {
        /// The file.
        path: PathBuf,
        /// The expected node id.
        expected: i32,
        /// The node id in the file.
        found: i32,
    },
    /// A directory has a reserved id.
    #[error("Invalid reserved directory ID {id} found in {}", path.display())]
    ReservedDirectoryId {
        /// The directory.
        path: PathBuf,
        /// Its id.
        id: Uuid,
    },
    /// Two directories have the same id.
    #[error("Duplicate directory ID {id} found. It was the ID of {}, but also of {}", first.display(), second.display())]
    DuplicateDirectoryId {
        /// The id.
        id: Uuid,
        /// The first directory.
        first: PathBuf,
        /// The second directory.
        second: PathBuf,
    },
    /// The metadata log is in the wrong directory.
    #[error(
        "Found unexpected metadata location in data directory `{}` (the configured metadata directory is `{}`).",
        found.display(), expected.display()
    )]
    UnexpectedMetadataLog {
        /// The directory that contains it.
        found: PathBuf,
        /// The configured directory.
        expected: PathBuf,
    },
    /// A directory has partitions whose topics are still in ZooKeeper.
    #[error(
        "{} has the partitions of a broker with ZooKeeper, and the node has no metadata log. Yeoul cannot read topics from ZooKeeper. \
         Nothing was changed. Use an empty directory or volume, or first migrate the cluster to KRaft: \
         see docs/how-to/operate/migration.md#if-a-step-fails", .0.display()
    )]
    NotMigrated(PathBuf),
    /// A `meta.properties` is malformed.
    #[error("{0}. Restore this file, or write it again: see docs/how-to/operate/repair.md#a-lost-metaproperties")]
    Damaged(FileError),
    /// A file cannot be read or written.
    #[error(transparent)]
    File(#[from] FileError),
}

/// A formatted log directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoadedDirectory {
    /// The path.
    pub path: PathBuf,
    /// The id of the cluster.
    pub cluster_id: String,
    /// The id of the directory.
    pub directory_id: Uuid,
}

/// The log directories of a node.
#[derive(Debug, Default)]
pub struct LoadedDirectories {
    /// The readable directories, in the order of the settings.
    pub directories: Vec<LoadedDirectory>,
    /// Directories on failed disks, with the errors.
    pub unreadable: Vec<(PathBuf, FileError)>,
}

/// Reads `meta.properties` of all log directories, including the directory of the metadata log. Checks that they are
/// formatted for this node and the same cluster, and that the metadata log is in its configured directory. Assigns an
/// id to directories of old versions.
///
/// # Errors
/// [`VerifyError::File`] if a new id cannot be stored, or the directory of the metadata log is
/// unreadable. Other unreadable directories are no error.
/// Each other variant names a failed check, and no file has changed then.
pub fn load_directories(
    host: &Host,
    log_dirs: &[PathBuf],
    metadata_log_dir: &Path,
    node_id: i32,
) -> Result<LoadedDirectories, VerifyError> {
    let (known, unreadable) = load_all(&*host.disk, &all_directories(log_dirs, metadata_log_dir), metadata_log_dir)?;
    if let Some((path, _)) = known.iter().find(|(_, properties)| properties.is_none()) {
        return Err(VerifyError::NotFormatted(path.clone()));
    }

    let mut formatted: Vec<_> = known.into_iter().filter_map(|(path, properties)| Some((path, properties?))).collect();
    check_migrated(&*host.disk, &formatted, metadata_log_dir)?;
    verify(&formatted, None, node_id)?;
    for (path, _) in &formatted {
        check_metadata_location(&*host.disk, path, metadata_log_dir)?;
    }

    assign_missing_ids(host, &mut formatted)?;
    let loaded = |(path, properties): (PathBuf, MetaProperties)| LoadedDirectory {
        path,
        cluster_id: properties.cluster_id,
        directory_id: properties.directory_id.unwrap_or_default(),
    };
    let directories = formatted.into_iter().map(loaded).collect();
    Ok(LoadedDirectories { directories, unreadable })
}

/// Lists each directory once. The directory of the metadata log can be one of the log directories.
pub(crate) fn all_directories(log_dirs: &[PathBuf], metadata_log_dir: &Path) -> Vec<PathBuf> {
    let mut all: Vec<PathBuf> = Vec::with_capacity(log_dirs.len() + 1);
    for dir in log_dirs.iter().map(PathBuf::as_path).chain([metadata_log_dir]) {
        if !all.iter().any(|known| known == dir) {
            all.push(dir.to_owned());
        }
    }
    all
}

type Known = Vec<(PathBuf, Option<MetaProperties>)>;

type Unreadable = Vec<(PathBuf, FileError)>;

fn load_all(disk: &dyn Disk, dirs: &[PathBuf], needed: &Path) -> Result<(Known, Unreadable), VerifyError> {
    let mut known = Known::new();
    let mut unreadable = Unreadable::new();
    for dir in dirs {
        match meta_properties::load(disk, &dir.join(meta_properties::NAME)) {
            Ok(properties) => known.push((dir.clone(), properties)),
            Err(error @ FileError::Io { .. }) if dir != needed => unreadable.push((dir.clone(), error)),
            Err(error @ FileError::Malformed { .. }) => return Err(VerifyError::Damaged(error)),
            Err(error) => return Err(error.into()),
        }
    }
    Ok((known, unreadable))
}

/// Checks that formatted directories belong to this node and to one cluster: `cluster_id` if it is known.
pub(crate) fn verify(
    formatted: &[(PathBuf, MetaProperties)],
    cluster_id: Option<&str>,
    node_id: i32,
) -> Result<(), VerifyError> {
    let expected = cluster_id.or(formatted.first().map(|(_, properties)| &*properties.cluster_id));
    for (index, (dir, properties)) in formatted.iter().enumerate() {
        let path = dir.join(meta_properties::NAME);
        if let Some(expected) = expected.filter(|expected| **expected != properties.cluster_id) {
            let expected = expected.to_owned();
            let found = properties.cluster_id.clone();
            return Err(VerifyError::ClusterId { path, expected, found });
        }

        if properties.node_id != node_id {
            return Err(VerifyError::NodeId { path, expected: node_id, found: properties.node_id });
        }
        check_directory_id(&formatted[..index], dir, properties.directory_id)?;
    }
    Ok(())
}

/// Refuses the partitions of a broker with ZooKeeper.
/// A new controller knows none of them, so the node would set them all aside.
///
/// A migration to KRaft keeps the version of `meta.properties`, but adds a metadata log.
/// A log that was set aside counts too.
pub(crate) fn check_migrated(
    disk: &dyn Disk,
    formatted: &[(PathBuf, MetaProperties)],
    metadata_log_dir: &Path,
) -> Result<(), VerifyError> {
    let list = |dir: &Path| disk.list(dir).unwrap_or_default().into_iter();
    let has_partitions = |dir: &Path| list(dir).any(|entry| names::partition_in(&entry.name).is_some());
    let has_metadata = |dir: &Path| list(dir).any(|entry| entry.name.starts_with(names::METADATA_DIR));
    let is_migrated = || has_metadata(metadata_log_dir) || formatted.iter().any(|(dir, _)| has_metadata(dir));

    if let Some((dir, _)) =
        formatted.iter().find(|(dir, properties)| properties.is_from_zookeeper && has_partitions(dir))
        && !is_migrated()
    {
        return Err(VerifyError::NotMigrated(dir.clone()));
    }
    Ok(())
}

fn check_directory_id(
    before: &[(PathBuf, MetaProperties)],
    dir: &Path,
    directory_id: Option<Uuid>,
) -> Result<(), VerifyError> {
    let Some(id) = directory_id else { return Ok(()) };
    if DirectoryId::is_reserved(id) {
        return Err(VerifyError::ReservedDirectoryId { path: dir.to_owned(), id });
    }
    match before.iter().find(|(_, properties)| properties.directory_id == Some(id)) {
        Some((first, _)) => Err(VerifyError::DuplicateDirectoryId { id, first: first.clone(), second: dir.to_owned() }),
        None => Ok(()),
    }
}

fn check_metadata_location(disk: &dyn Disk, dir: &Path, metadata_log_dir: &Path) -> Result<(), VerifyError> {
    let found = dir.join(names::METADATA_DIR);
    if dir != metadata_log_dir && disk.exists(&found) {
        return Err(VerifyError::UnexpectedMetadataLog { found, expected: metadata_log_dir.to_owned() });
    }
    Ok(())
}

fn assign_missing_ids(host: &Host, formatted: &mut [(PathBuf, MetaProperties)]) -> Result<(), FileError> {
    for (dir, properties) in formatted.iter_mut().filter(|(_, known)| known.directory_id.is_none()) {
        properties.directory_id = Some(new_directory_id(host));
        let path = dir.join(meta_properties::NAME);
        meta_properties::store(&*host.disk, &path, properties, host.clock.now_ms())?;
    }
    Ok(())
}

/// Creates a random id that is not reserved and does not look like a command-line option.
pub(crate) fn new_directory_id(host: &Host) -> Uuid {
    loop {
        let mut bits = [0; 16];
        host.random.fill(&mut bits);
        let id = Uuid::from_random(bits);
        if !DirectoryId::is_reserved(id) && !id.to_string().starts_with('-') {
            return id;
        }
    }
}
