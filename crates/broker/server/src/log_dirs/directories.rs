//! The log directories of this broker, and the choice of the directory for each partition.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use host::HashMap;
use host::threads::Mutex;
use metadata::DirectoryId;
use protocol::{TopicPartition, Uuid};
use storage::{LogDir, StorageError};

use crate::log_dirs::acknowledgements::Acknowledgements;
use crate::node::internal_topics::METADATA;

/// A log directory from `log.dirs`.
pub(crate) struct ConfiguredDirectory {
    /// The directory id. None if `meta.properties` could not be read.
    pub(crate) id: Option<Uuid>,
    pub(crate) path: PathBuf,
    opened: Option<OpenDirectory>,
}

/// An open log directory, with the requests that wait for its journal.
#[derive(Clone)]
pub(crate) struct OpenDirectory {
    pub(crate) id: Uuid,
    pub(crate) dir: Arc<LogDir>,
    pub(crate) acknowledgements: Arc<Acknowledgements>,
    /// Held while followers are truncated, because only a single thread may truncate a log.
    pub(crate) truncating: Arc<Mutex<()>>,
}

impl ConfiguredDirectory {
    /// Returns the path for clients, which do not know the broker's working directory.
    pub(crate) fn absolute_path(&self) -> PathBuf {
        std::path::absolute(&self.path).unwrap_or_else(|_| self.path.clone())
    }

    pub(crate) fn opened(path: &Path, opened: OpenDirectory) -> ConfiguredDirectory {
        ConfiguredDirectory { id: Some(opened.id), path: path.to_owned(), opened: Some(opened) }
    }

    /// Creates a directory that is offline because of a disk error.
    pub(crate) fn offline(id: Option<Uuid>, path: &Path) -> ConfiguredDirectory {
        ConfiguredDirectory { id, path: path.to_owned(), opened: None }
    }

    /// Returns the open directory, unless it is offline.
    pub(crate) fn online(&self) -> Option<&OpenDirectory> {
        self.opened.as_ref().filter(|opened| opened.dir.failure().is_none())
    }
}

impl OpenDirectory {
    /// Returns the number of logs without the metadata log.
    pub(crate) fn partition_count(&self) -> usize {
        self.dir.log_count() - usize::from(self.dir.log(&TopicPartition::new(METADATA, 0)).is_some())
    }

    /// Whether the partition has a log here, even one that the broker cannot open.
    fn holds(&self, partition: &TopicPartition) -> bool {
        self.dir.log(partition).is_some() || self.dir.is_unopened(partition)
    }

    /// Whether the logs reject appends until there is space.
    pub(crate) fn is_full(&self) -> bool {
        self.dir.journal().disk_full_error().is_some()
    }

    /// Must be called within a tokio runtime.
    pub(crate) fn new(id: Uuid, dir: Arc<LogDir>) -> OpenDirectory {
        super::writes_in_place::enable(&dir);
        let acknowledgements = Acknowledgements::start(Arc::clone(&dir));
        OpenDirectory { id, dir, acknowledgements, truncating: Arc::default() }
    }
}

/// The location of a partition's log.
pub(crate) enum LogLocation<'a> {
    /// The log exists in this directory.
    Found(&'a OpenDirectory),
    /// The first directory contains a complete copy that replaces the original.
    /// The second contains the original, if it still exists.
    Copied(&'a OpenDirectory, Option<&'a OpenDirectory>),
    /// The log must be created in this directory. If the directory has a log that the broker cannot open, the
    /// creation fails with the reason.
    New(&'a OpenDirectory),
}

impl<'a> LogLocation<'a> {
    fn within(directory: &'a OpenDirectory, partition: &TopicPartition) -> LogLocation<'a> {
        if directory.dir.log(partition).is_some() { LogLocation::Found(directory) } else { LogLocation::New(directory) }
    }
}

/// The records of a partition whose log is in no online directory.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum MissingRecords {
    /// The partition is new.
    None,
    /// Another broker leads the partition, and this broker can fetch the records again.
    AtLeader,
    /// Like `AtLeader`, for a replica that a reassignment adds.
    /// Without an assigned directory, it has no log in an offline directory.
    NotCopied,
    /// This broker may have had the only copy.
    Unknown,
}

/// The log directories from `log.dirs`, in order, and the directory of the metadata log, which can be a separate one.
pub(crate) struct Directories {
    configured: Vec<ConfiguredDirectory>,
    metadata: OpenDirectory,
    /// The directories that AlterReplicaLogDirs has named for replicas that this broker does not have yet (KIP-113).
    preferred: Mutex<HashMap<TopicPartition, Uuid>>,
}

impl Directories {
    pub(crate) fn new(configured: Vec<ConfiguredDirectory>, metadata: OpenDirectory) -> Directories {
        Directories { configured, metadata, preferred: Mutex::default() }
    }

    /// Returns the directories in `log.dirs`. They include the directory of the metadata log only if it is listed
    /// there.
    pub(crate) fn all(&self) -> &[ConfiguredDirectory] {
        &self.configured
    }

    /// Returns the directory of the metadata log.
    pub(crate) fn metadata(&self) -> &OpenDirectory {
        &self.metadata
    }

    /// Returns all directories that were opened, including offline ones and the directory of the metadata log.
    pub(crate) fn opened(&self) -> impl Iterator<Item = &OpenDirectory> {
        let for_partitions = self.configured.iter().filter_map(|directory| directory.opened.as_ref());
        let is_apart = self.configured.iter().all(|directory| directory.id != Some(self.metadata.id));
        for_partitions.chain(is_apart.then_some(&self.metadata))
    }

    /// Returns the online directories in `log.dirs`.
    pub(crate) fn online(&self) -> impl Iterator<Item = &OpenDirectory> {
        self.configured.iter().filter_map(ConfiguredDirectory::online)
    }

    /// Returns the ids of the online directories in `log.dirs`.
    pub(crate) fn online_ids(&self) -> Vec<Uuid> {
        self.online().map(|opened| opened.id).collect()
    }

    pub(crate) fn by_path(&self, path: &Path) -> Option<&ConfiguredDirectory> {
        self.configured.iter().find(|directory| directory.absolute_path() == path)
    }

    fn by_id(&self, id: Uuid) -> Option<&OpenDirectory> {
        self.online().find(|opened| opened.id == id)
    }

    /// Returns the ids of the directories with these paths. The path `*` selects all.
    pub(crate) fn ids_of(&self, paths: &[String]) -> Vec<Uuid> {
        let named = |directory: &&ConfiguredDirectory| {
            paths.iter().any(|path| path == "*" || directory.path == Path::new(path))
        };
        self.configured.iter().filter(named).filter_map(|directory| directory.id).collect()
    }

    /// Returns the failure that requires the broker to stop: no directory is online, or the metadata log is
    /// unavailable.
    pub(crate) fn fatal_failure(&self) -> Option<StorageError> {
        let failure = self.metadata.dir.failure();
        let none_left = || self.online().next().is_none().then_some(StorageError::Closed);
        failure.or_else(none_left)
    }

    /// Returns the location of a partition's log, or the directory in which to create it.
    ///
    /// An existing log takes precedence over the directory that the metadata assigns, unless several directories
    /// contain a log. A new log is created in the assigned directory. If none is assigned, it is created in the
    /// preferred directory, or in the directory with the fewest partitions.
    ///
    /// If the log may be in a directory that is offline or missing, the result is an error: an empty log elsewhere
    /// would hide its records. Only a follower starts again after its disk was replaced.
    pub(crate) fn locate(
        &self,
        partition: &TopicPartition,
        assigned: Uuid,
        missing: MissingRecords,
        cordoned: &[Uuid],
    ) -> Result<LogLocation<'_>, StorageError> {
        let assigned_directory = self.by_id(assigned);
        if let Some(directory) = assigned_directory.filter(|directory| directory.holds(partition)) {
            return Ok(LogLocation::within(directory, partition));
        }

        let original = self.online().find(|directory| directory.dir.log(partition).is_some());
        if let Some(copy) = assigned_directory.filter(|directory| has_complete_copy(directory, original, partition)) {
            return Ok(LogLocation::Copied(copy, original));
        }

        let holder = original.or_else(|| self.online().find(|directory| directory.holds(partition)));
        if let Some(directory) = holder {
            return Ok(LogLocation::within(directory, partition));
        }
        if let Some(directory) = assigned_directory {
            self.check_no_partial_copy(directory, partition, missing)?;
            return Ok(LogLocation::New(directory));
        }

        self.check_cannot_exist(assigned, missing)?;
        let preferred = self.preferred.lock().remove(partition).filter(|id| !cordoned.contains(id));
        let preferred = preferred.and_then(|id| self.online().find(|opened| opened.id == id));
        preferred.or_else(|| self.least_loaded(cordoned)).map(LogLocation::New).ok_or(StorageError::Closed)
    }

    /// Selects the directory for a replica that a reassignment will add.
    pub(crate) fn prefer(&self, partition: TopicPartition, directory: Uuid) {
        self.preferred.lock().insert(partition, directory);
    }

    /// Forgets the preferred directories of a deleted topic.
    pub(crate) fn forget_preferences(&self, topic: &str) {
        self.preferred.lock().retain(|partition, _| &*partition.topic != topic);
    }

    /// The original of an unfinished move has records that neither its copy nor a new log has.
    fn check_no_partial_copy(
        &self,
        directory: &OpenDirectory,
        partition: &TopicPartition,
        missing: MissingRecords,
    ) -> Result<(), StorageError> {
        let Some(copy) = directory.dir.future_log(partition) else { return Ok(()) };
        if missing == MissingRecords::None || self.can_fetch_again(missing) {
            return Ok(());
        }

        let reason = format!(
            "it is the copy of an unfinished move, and can lack the records from offset {} on. Start the broker with the \
             log directory that has the original. If that is lost for good, stop the broker cleanly, and rename the \
             copy's directory to `{partition}`",
            copy.log_end_offset()
        );
        Err(StorageError::Unopened { dir: copy.dir().to_owned(), reason: reason.into() })
    }

    /// Whether the leader has the missing records, and no offline directory can have them too.
    fn can_fetch_again(&self, missing: MissingRecords) -> bool {
        let is_at_leader = matches!(missing, MissingRecords::AtLeader | MissingRecords::NotCopied);
        is_at_leader && self.online().count() == self.configured.len()
    }

    fn check_cannot_exist(&self, assigned: Uuid, missing: MissingRecords) -> Result<(), StorageError> {
        let is_assigned = !DirectoryId::is_reserved(assigned) || assigned == DirectoryId::LOST;
        let offline = self
            .configured
            .iter()
            .find(|directory| if is_assigned { directory.id == Some(assigned) } else { directory.online().is_none() });

        let is_new = matches!(missing, MissingRecords::None | MissingRecords::NotCopied);
        if self.can_fetch_again(missing) || (!is_assigned && (is_new || offline.is_none())) {
            return Ok(());
        }

        let dir = offline.map_or_else(PathBuf::new, |directory| directory.path.clone());
        let reason = match offline {
            Some(_) => "the partition's log may be in this directory".to_owned(),
            None => format!("the partition's log is in the directory with id {assigned}, which is not in log.dirs"),
        };
        Err(StorageError::Offline { dir, reason: reason.into() })
    }

    /// Returns the online directory with the fewest partitions.
    /// Cordoned directories are chosen only if all are cordoned.
    fn least_loaded(&self, cordoned: &[Uuid]) -> Option<&OpenDirectory> {
        let open = self.online().filter(|opened| !cordoned.contains(&opened.id));
        open.min_by_key(|opened| opened.partition_count())
            .or_else(|| self.online().min_by_key(|opened| opened.partition_count()))
    }

    /// Returns the other directories that also contain a log of the partition.
    pub(crate) fn other_holders<'a>(
        &'a self,
        partition: &'a TopicPartition,
        holder: Uuid,
    ) -> impl Iterator<Item = &'a OpenDirectory> {
        self.online().filter(move |opened| opened.id != holder && opened.holds(partition))
    }
}

/// Whether the copy contains everything up to the original's end.
/// It may not: Kafka assigns the new directory before the copy is complete.
fn has_complete_copy(directory: &OpenDirectory, original: Option<&OpenDirectory>, partition: &TopicPartition) -> bool {
    let Some(copy) = directory.dir.future_log(partition) else { return false };
    match original.and_then(|original| original.dir.log(partition)) {
        Some(original) => copy.log_end_offset() >= original.log_end_offset(),
        None => directory.dir.is_future_log_finished(partition),
    }
}
